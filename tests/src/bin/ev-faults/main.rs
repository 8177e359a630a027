//! Brings about every fault that Evenkeel promises to survive, one after the other: `cargo xtask faults` runs it. One line of JSON for each
//! fault on standard output, progress on standard error.

mod faults;
mod trial;

use std::collections::VecDeque;
use std::panic::{AssertUnwindSafe, catch_unwind};

use ev_tests::{Load, Pool, Protected, System, TestLab};

use faults::{FAULTS, Fault};
use trial::{Guest, Row};

/// The product's own setting, in milliseconds. Tests have a longer one, because their machines are slow.
const STORAGE_TIMEOUT: &str = "3000";

/// `ev-faults --list` prints the names, and `ev-faults NAME…` tries those faults.
fn main() {
    let wanted: Vec<String> = std::env::args().skip(1).collect();
    TestLab::remove_all_at_ctrl_c();
    for level in 1..=3 {
        let all = FAULTS.iter().filter(|fault| fault.levels.contains(&level));
        if wanted == ["--list"] {
            all.for_each(|fault| println!("{}", name(fault, level)));
            continue;
        }
        let mut left: VecDeque<&Fault> = all.filter(|fault| wanted.contains(&name(fault, level))).collect();
        while !left.is_empty() {
            if catch_unwind(AssertUnwindSafe(|| try_in_one_lab(level, &mut left))).is_err() {
                let fault = left.pop_front().expect("the last lab could not be removed");
                print(fault, level, &Row::not_survived(fault.name, level));
            }
        }
    }
}

fn name(fault: &Fault, level: u8) -> String {
    format!("Level {level}: {}", fault.name)
}

fn print(fault: &Fault, level: u8, row: &Row) {
    println!("{}", serde_json::json!([name(fault, level), row]));
}

/// Ends when the guest's disk fills up. A fault that is not survived causes a panic, and stays the first one of `left`.
fn try_in_one_lab(level: u8, left: &mut VecDeque<&Fault>) {
    eprintln!("starting two hosts, a quorum server and a guest at Level {level}");
    let lab = TestLab::up(2, 1);
    let (pool, load) = start(&lab, level);
    pool.ok("h1", &["pool-set", "--storage-timeout", STORAGE_TIMEOUT]);
    let mut guest = Guest::new(&lab, pool, level, load);
    while let Some(fault) = left.front() {
        eprintln!("{}", name(fault, level));
        print(fault, level, &guest.suffer(fault));
        left.pop_front();
        if !guest.has_room() {
            break;
        }
    }
}

fn start(lab: &TestLab, level: u8) -> (Pool<'_>, Load) {
    if level == 3 {
        let (system, load) = System::tiny_with_writes(lab);
        return (system.pool, load);
    }
    let (protected, load) = Protected::tiny(lab);
    if level == 1 {
        protected.pool.ok("h1", &["vm-protect", protected.vm, "--level", "1", "--wait"]);
    }
    (protected.pool, load)
}
