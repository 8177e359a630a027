//! Level 3: a host, or a part of one, fails in any way, and neither the guest nor its client on one connection notices.

mod boot;
mod database;
mod links;
mod measure;
pub mod memtest;
mod power;
mod programs;
pub mod proof;
mod queue;
mod reboot;
mod self_test;
mod slow;
pub mod steps;
mod switch;
mod windows;

use std::time::{Duration, Instant};

use ev_pace::deadline;
use ev_tests::{Stream, System, TestLab};

/// How long a client may be without an answer on a machine with few processors that runs all of the lab; `cargo xtask bench checkpoint`
/// measures it properly.
const BLACKOUT_MAX: Duration = Duration::from_secs(3);
/// What a slow link carries: less than the guest writes.
const SLOW_BITS_PER_S: u64 = 100_000_000;
/// Kills in turn without being asked for more.
const KILLS: usize = 10;

#[test]
fn a_host_dies_and_the_guest_does_not_notice() {
    either_host_dies(System::tiny(&TestLab::up(2, 1)));
}

#[test]
fn a_host_dies_and_a_guest_of_qemu_10_does_not_notice() {
    either_host_dies(System::tiny(&TestLab::up_with_qemu_10(2, 1)));
}

#[test]
fn a_host_dies_and_a_guest_with_four_processors_does_not_notice() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::start_tiny_with(&lab, 4).with_client();
    assert_eq!(stream.memory().threads, 4, "each processor verifies memory");
    either_host_dies((system, stream));
}

#[test]
fn a_guest_that_has_ignored_a_shutdown_continues_as_forecast() {
    let lab = TestLab::up(2, 1);
    let ((system, stream), pool) = (System::tiny(&lab), ev_tests::Pool::of(&lab));
    let boot_id = system.boot_id();
    pool.ok("h1", &["vm-shutdown", "tiny"]);
    let forecast = pool.json::<ev_api::pool::PoolView>("h2", &["pool-show"]).forecast;
    assert!(forecast.iter().flat_map(|one| &one.vms).all(|vm| vm.fate == ev_api::forecast::Fate::Continues));
    lab.kill("h1").unwrap();
    system.wait("h2", "the takeover", |view| view.active.as_deref() == Some("h2"));
    system.goes_on(&stream);
    assert_eq!(system.boot_id(), boot_id, "the guest ran on");
    pool.ok("h2", &["vm-start", "tiny", "--wait"]);
    system.unnoticed(stream, &["h1", "h2"]);
}

fn either_host_dies((system, stream): (System<'_>, Stream)) {
    let boot_id = system.boot_id();
    let seen = stream.memory();
    let mut asked = "h1".to_owned();
    for round in 1..=2 {
        system.assert_has_short_pauses(&asked);
        let gone_on = system.kill_active(&stream, &asked);
        println!("round {round}: {gone_on:?}");
        assert!(gone_on.blackout < deadline(BLACKOUT_MAX), "{gone_on:?}");
        let back = system.bring_back(&stream, &gone_on);
        println!("round {round}: protected again after {back:?}");
        asked = gone_on.to;
    }
    assert_eq!(system.boot_id(), boot_id, "the guest ran on");
    assert!(stream.memory().rounds > seen.rounds);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}

/// How many hosts die in turn: `EVENKEEL_KILLS=50` for more of them.
pub fn kills() -> usize {
    std::env::var("EVENKEEL_KILLS").map_or(KILLS, |text| text.parse().expect("EVENKEEL_KILLS is a number"))
}

#[test]
fn hosts_die_in_turn_again_and_again() {
    hosts_die_in_turn(&TestLab::up(2, 1));
}

#[test]
fn hosts_with_qemu_10_die_in_turn_again_and_again() {
    hosts_die_in_turn(&TestLab::up_with_qemu_10(2, 1));
}

fn hosts_die_in_turn(lab: &TestLab) {
    let kills = kills();
    let (system, stream) = System::tiny(lab);
    let (mut asked, mut blackouts) = ("h1".to_owned(), Vec::new());
    for _ in 0..kills {
        system.assert_has_short_pauses(&asked);
        let gone_on = system.kill_active(&stream, &asked);
        system.bring_back(&stream, &gone_on);
        blackouts.push(gone_on.blackout);
        asked = gone_on.to;
    }
    blackouts.sort_unstable();
    println!("blackouts: median {:?}, worst {:?}", blackouts[kills / 2], blackouts[kills - 1]);
    let owners: Vec<&str> = ["h1", "h2"].into_iter().cycle().take(kills + 1).collect();
    system.unnoticed(stream, &owners);
}

#[test]
fn a_dead_standby_costs_redundancy_and_nothing_else() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let (active, standby) = ("h1", "h2");
    stream.take_longest_gap();
    lab.kill(standby).expect("dies");
    system.goes_on(&stream);
    let blackout = stream.take_longest_gap();
    assert!(blackout < deadline(BLACKOUT_MAX), "{blackout:?}");
    let alone = system.simplex(active);
    system.goes_on(&stream);
    lab.start(standby).expect("starts");
    system.protected_anew(active, &alone);
    // The redundancy is a true one.
    system.kill_active(&stream, active);
    system.unnoticed(stream, &[active, standby]);
}

#[test]
fn levels_change_under_a_running_guest_and_its_connection() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    for level in ["2", "3", "2", "3"] {
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", level, "--wait"]);
        system.goes_on(&stream);
        system.wait("h1", "the level", |view| view.level.to_string() == level);
    }
    let gone_on = system.kill_active(&stream, "h1");
    system.bring_back(&stream, &gone_on);
    system.pool.ok("h2", &["vm-unprotect", system.vm, "--wait"]);
    system.goes_on(&stream);
    system.wait("h2", "one host to be left", |view| view.level == 0 && view.standby.is_none());
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_level_that_is_raised_again_and_again_is_reached_as_quickly_each_time() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    // If these counted as failed attempts, the last one would come after 30 s.
    for number in 1..=7 {
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
        system.wait("h1", "the standby to be released", |view| view.level == 2 && view.memory.is_none());
        system.pool.wait_in_sync("h1", system.vm, Duration::from_secs(60));
        let start = Instant::now();
        system.pool.ok("h1", &["vm-protect", system.vm, "--level", "3", "--wait"]);
        assert!(start.elapsed() < deadline(Duration::from_secs(12)), "{number}: {:?}", start.elapsed());
    }
    system.unnoticed(stream, &["h1"]);
}
