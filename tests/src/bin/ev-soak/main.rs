//! Mixes random operations with random faults, and checks the pool after each round: `cargo xtask soak` runs it.
//!
//! ```text
//!   clients write ─► an operation, a fault, or both ─► the fault is mended ─► the pool becomes healthy ─► checks
//! ```
//!
//! The seed determines the choices. It does not determine the timing, so two runs with one seed can take different ways.

mod checks;
mod drives;
mod faults;
mod guest;
mod import;
mod operations;
mod pager;
mod second_fault;
mod site;
mod standby;
mod target;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ev_api::vm::DesiredState;
use ev_lab::{Network, RepairKind};
use ev_tests::{Server, TestLab};
use fastrand::Rng;

use drives::Drives;
use faults::{Fault, QUORUM_SERVER};
use operations::Operation;
use site::{HOSTS, Site};

/// A fault begins within this time after the command of its round, in milliseconds.
const FAULT_AFTER_MS: std::ops::Range<u64> = 100..2_500;
/// A fault lasts this long, in milliseconds. The short ones end before the pool has reacted.
const FAULT_LASTS_MS: std::ops::Range<u64> = 200..8_000;

/// `ev-soak MINUTES SEED`
fn main() {
    let number = |place: usize| std::env::args().nth(place).and_then(|text| text.parse::<u64>().ok());
    let (minutes, seed) = number(1).zip(number(2)).expect("usage: ev-soak MINUTES SEED");
    TestLab::remove_all_at_ctrl_c();
    let lab = TestLab::up(3, 1);
    let (mut site, mut rng) = (Site::build(&lab), Rng::with_seed(seed));
    let (begin, mut counts) = (Instant::now(), BTreeMap::<String, usize>::new());
    let mut number = 0;
    while begin.elapsed() < Duration::from_secs(minutes * 60) {
        number += 1;
        eprintln!("{:>4} s, round {number}:", begin.elapsed().as_secs());
        for happened in round(&mut site, &mut rng, number) {
            *counts.entry(happened).or_default() += 1;
        }
        *counts.entry("copies on the standby site that were checked".to_owned()).or_default() += standby::check(&site);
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
    match rng.u8(..10) {
        0..=2 => round_with_dead_host(site, rng, number),
        _ => mixed_round(site, rng, number),
    }
}

/// One host dies, and one more thing is wrong before or after that.
fn round_with_dead_host(site: &mut Site<'_>, rng: &mut Rng, number: u64) -> Vec<String> {
    let (host, kind) = (rng.choice(HOSTS).expect("two"), rng.u8(..3));
    site.begin_round();
    // The tiny guest has no program that would power it down.
    let ignores = (kind == 0).then(|| site.guests[rng.usize(..site.guests.len())].name);
    ignores.into_iter().for_each(|name| _ = site.pool.ok("h1", &["vm-shutdown", name]));
    let drives = (kind == 1).then(|| Drives::add(site, host, number));
    let unplugged = (kind == 2)
        .then(|| rng.choice(HOSTS.into_iter().filter(|one| *one != host).chain([QUORUM_SERVER]).collect::<Vec<_>>()))
        .flatten();
    let what = ["ignored shutdown", "swapped drives", "second fault"][usize::from(kind)];
    let (forecast, fault) = (checks::Forecast::now(site), Fault::PowerCut(vec![host]));
    eprintln!("    {fault:?} with {what} {}", ignores.unwrap_or_default());
    fault.begin(site.lab).expect("the lab can do it");
    assert!(forecast.check(site, &fault), "the pool has no forecast for a dead host");
    drives.iter().for_each(Drives::swap);
    unplugged.into_iter().for_each(|machine| second_fault::begin(site, host, machine));
    let plug = || unplugged.into_iter().try_for_each(|machine| site.lab.plug(machine, Network::Management));
    let mended = if rng.bool() { plug().and(fault.end(site.lab)) } else { fault.end(site.lab).and(plug()) };
    mended.expect("the lab can do it");
    drives.into_iter().for_each(|drives| drives.check_and_remove(site));
    if let Some(name) = ignores {
        site.insist(&["vm-start", name], || site.vm(name).desired != DesiredState::Running);
    }
    checks::after_round(site, None);
    vec![format!("fault: power cut of one machine, with {what}"), "forecasts that came true".to_owned()]
}

fn mixed_round(site: &mut Site<'_>, rng: &mut Rng, number: u64) -> Vec<String> {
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
