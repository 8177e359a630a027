//! Brings about every fault that Evenkeel promises to survive, one after the other: `cargo xtask faults` runs it. One line of JSON for each
//! fault on standard output, progress on standard error.

mod faults;
mod trial;

use std::panic::{AssertUnwindSafe, catch_unwind};

use ev_tests::{Load, Pool, Protected, System, TestLab};

use faults::{FAULTS, Fault};
use trial::{Guest, Row};

/// The product's own setting, in milliseconds. Tests have a longer one, because their machines are slow.
const STORAGE_TIMEOUT: &str = "3000";

/// `ev-faults [WORDS [LEVEL]]`: only faults whose names contain the words, only at that level.
fn main() {
    let wanted = std::env::args().nth(1).unwrap_or_default();
    let wanted_level: Option<u8> = std::env::args().nth(2).and_then(|text| text.parse().ok());
    let mut failed = 0;
    for level in (1..=3).filter(|level| wanted_level.is_none_or(|wanted| wanted == *level)) {
        let faults: Vec<&Fault> =
            FAULTS.iter().filter(|fault| fault.levels.contains(&level) && fault.name.contains(&wanted)).collect();
        failed += try_at(level, &faults);
    }
    if failed > 0 {
        eprintln!("{failed} faults were not survived, or had a false alert");
        std::process::exit(1);
    }
}

/// All faults in one lab. After one that was not survived, or when the guest's disk fills up, the others get a new lab.
fn try_at(level: u8, faults: &[&Fault]) -> usize {
    let mut faults = faults.iter().peekable();
    let mut failed = 0;
    while faults.peek().is_some() {
        eprintln!("starting two hosts, a quorum server and a guest at Level {level}");
        let lab = TestLab::up(2, 1);
        let (pool, load) = start(&lab, level);
        pool.ok("h1", &["pool-set", "--storage-timeout", STORAGE_TIMEOUT]);
        let mut guest = Guest::new(&lab, pool, level, load);
        for fault in faults.by_ref() {
            eprintln!("Level {level}: {}", fault.name);
            let row = catch_unwind(AssertUnwindSafe(|| guest.suffer(fault)));
            let is_lost = row.is_err();
            let row = row.unwrap_or_else(|_| Row::not_survived(fault.name, level));
            failed += usize::from(!row.ok);
            println!("{}", serde_json::to_string(&row).expect("text and numbers"));
            if is_lost || !guest.has_room() {
                break;
            }
        }
    }
    failed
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
