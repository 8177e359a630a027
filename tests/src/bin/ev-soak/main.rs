//! Mixes random operations with random faults, and checks the pool after each round: `cargo xtask soak` runs it.
//!
//! ```text
//!   clients write ─► an operation, a fault, or both ─► the fault is mended ─► the pool becomes healthy ─► checks
//! ```
//!
//! The seed determines the choices. It does not determine the timing, so two runs with one seed can take different ways.

mod checks;
mod faults;
mod guest;
mod import;
mod operations;
mod pager;
mod site;
mod target;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ev_lab::RepairKind;
use ev_tests::{Server, TestLab};
use fastrand::Rng;

use faults::Fault;
use operations::Operation;
use site::Site;

/// A fault begins within this time after the command of its round, in milliseconds.
const FAULT_AFTER_MS: std::ops::Range<u64> = 100..2_500;
/// A fault lasts this long, in milliseconds. The short ones end before the pool has reacted.
const FAULT_LASTS_MS: std::ops::Range<u64> = 200..8_000;

/// `ev-soak MINUTES SEED`
fn main() {
    let number = |place: usize| std::env::args().nth(place).and_then(|text| text.parse::<u64>().ok());
    let (minutes, seed) = number(1).zip(number(2)).expect("usage: ev-soak MINUTES SEED");
    TestLab::remove_all_at_ctrl_c();
    let lab = TestLab::up(2, 1);
    let (mut site, mut rng) = (Site::build(&lab), Rng::with_seed(seed));
    let (begin, mut counts) = (Instant::now(), BTreeMap::<String, usize>::new());
    let mut number = 0;
    while begin.elapsed() < Duration::from_secs(minutes * 60) {
        number += 1;
        eprintln!("{:>4} s, round {number}:", begin.elapsed().as_secs());
        for happened in round(&mut site, &mut rng, number) {
            *counts.entry(happened).or_default() += 1;
        }
    }
    operations::restore_all(&site);
    checks::compare_replicas(&site);
    counts.insert("alerts that the pager got".to_owned(), site.pager.check());
    println!("seed {seed}: {number} rounds passed, and none of {} acknowledged writes was lost", site.written);
    for (happened, count) in counts {
        println!("{count:>5}  {happened}");
    }
}

/// Returns what has happened, for the summary.
fn round(site: &mut Site<'_>, rng: &mut Rng, number: u64) -> Vec<String> {
    let (has_operation, has_fault) =
        rng.choice([(true, false), (true, true), (true, true), (false, true)]).expect("four");
    let (mut happened, mut blank, mut has_hit_target) = (Vec::new(), None, false);
    site.begin_round();
    let operation = has_operation.then(|| Operation::begin(site, rng, number));
    if has_fault {
        std::thread::sleep(Duration::from_millis(rng.u64(FAULT_AFTER_MS)));
        // An operation changes the pool, so the forecast holds only in a round without one.
        let forecast = operation.is_none().then(|| checks::Forecast::now(site));
        let fault = Fault::choose(rng, &site.lab.outside("backups").join("nas"), forecast.as_ref());
        eprintln!("    {fault:?}");
        fault.begin(site.lab).expect("the lab can do it");
        std::thread::sleep(Duration::from_millis(rng.u64(FAULT_LASTS_MS)));
        if forecast.is_some_and(|forecast| forecast.check(site, &fault)) {
            happened.push("forecasts that came true".to_owned());
        }
        fault.end(site.lab).expect("the lab can do it");
        if matches!(&fault, Fault::PowerCut(machines) if machines.contains(&Server::MACHINE)) {
            site.pager.start_again(site.lab);
        }
        if let Fault::DeadDrive(host, _, RepairKind::Blank) = fault {
            blank = Some(host);
        }
        has_hit_target = matches!(fault, Fault::BadTarget(_));
        happened.push(format!("fault: {}", fault.name()));
    }
    happened.extend(operation.map(|operation| operation.end(site)));
    if has_hit_target {
        target::check_again(site);
    }
    checks::after_round(site, blank);
    happened
}
