//! VMs that move to the other host while a client speaks with them, and everything that can stop them.

use std::time::Duration;

use ev_pace::deadline;
use ev_tests::{Protected, Stream, System, TestLab, assert_median_below};

/// What the product promises.
const BLACKOUT_MAX: Duration = Duration::from_secs(1);
/// Leaves time for a machine that is late once. The limit is the same for a takeover at Level 3.
const LATE_BLACKOUT_MAX: Duration = Duration::from_secs(3);
const LIMIT: Duration = Duration::from_secs(180);
/// By this rate the guest's memory is on its way for some seconds.
const SLOW: &str = "4M";

/// The tiny guest, running on `h1` at Level 2, and a client that speaks with it over one connection.
fn running_at_level_2(lab: &TestLab) -> (System<'_>, Stream) {
    let (system, stream) = System::tiny_unprotected(lab);
    system.pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
    (system, stream)
}

/// Begins a move from `h1` to `h2`, and returns when the guest's memory is on its way.
pub fn begin_slowly(system: &System<'_>) {
    system.pool.ok("h1", &["pool-set", "--copy-rate", SLOW]);
    system.pool.ok("h1", &["vm-move", system.vm, "--no-wait"]);
    system.wait("h1", "the memory to be on its way", |view| view.is_on_its_way());
}

#[test]
fn a_vm_moves_at_every_level_and_its_client_misses_nothing() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny_unprotected(&lab);
    let boot_id = system.boot_id();
    let (mut from, mut blackouts) = ("h1".to_owned(), Vec::new());
    for level in ["0", "1", "2", "3"] {
        if level != "0" {
            system.pool.ok(&from, &["vm-protect", system.vm, "--level", level, "--wait"]);
        }
        let to = system.other_than(&from);
        stream.take_longest_gap();
        system.pool.ok(&from, &["vm-move", system.vm]);
        system.goes_on(&stream);
        let blackout = stream.take_longest_gap();
        println!("level {level}, from {from} to {to}: {blackout:?}");
        assert!(blackout < deadline(LATE_BLACKOUT_MAX), "{blackout:?}");
        blackouts.push(blackout);
        system.wait(&to, "the VM at its old level on its new host", |view| {
            view.is_at_home_on(&to) && view.level.to_string() == level
        });
        from = to;
    }
    assert_median_below(BLACKOUT_MAX, "no answer during a move", blackouts);
    assert_eq!(system.boot_id(), boot_id, "the guest ran on");
    system.unnoticed(stream, &["h1", "h2", "h1", "h2", "h1"]);
}

#[test]
fn a_cancelled_move_leaves_the_vm_where_it_is_until_it_moves_again() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = running_at_level_2(&lab);
    begin_slowly(&system);
    system.goes_on(&stream);
    system.pool.ok("h1", &["vm-move", system.vm, "--cancel"]);
    system.wait("h1", "the VM at home", |view| view.is_at_home_on("h1") && view.level == 2);
    system.goes_on(&stream);
    system.pool.ok("h1", &["pool-set", "--copy-rate", "0"]);
    system.pool.wait_in_sync("h1", system.vm, LIMIT);
    system.pool.ok("h1", &["vm-move", system.vm, "--to", "h2"]);
    system.wait("h2", "the VM on its new host", |view| view.is_at_home_on("h2") && view.level == 2);
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_vm_stays_where_it_is_when_the_host_that_it_moves_to_dies() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny_unprotected(&lab);
    begin_slowly(&system);
    lab.kill("h2").expect("dies");
    system.goes_on(&stream);
    system.wait("h1", "the move to be given up", |view| view.is_at_home_on("h1") && view.level == 0);
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1"]);
}

#[test]
fn a_vm_whose_host_dies_during_a_move_restarts_with_all_that_was_acknowledged() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let system = System { lab: &lab, pool: protected.pool, vm: protected.vm };
    begin_slowly(&system);
    lab.kill("h1").expect("dies");
    load.wait_for_more(50, LIMIT);
    system.wait("h2", "the VM on the other host", |view| view.is_at_home_on("h2") && view.level == 2);
    lab.start("h1").expect("starts");
    protected.in_sync("h2");
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}

#[test]
fn a_move_continues_when_the_daemons_of_both_hosts_are_killed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = running_at_level_2(&lab);
    begin_slowly(&system);
    for host in ["h1", "h2"] {
        lab.kill_program(host, "evd").expect("on");
    }
    system.wait("h2", "the VM on its new host", |view| view.is_at_home_on("h2") && view.level == 2);
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2"]);
}
