//! A host whose heartbeats were punctual is missed sooner.

use super::tests::{Bench, at};
use super::tests_memory::{CONTINUE, held};
use crate::pool::fixtures::{H1, H2, vm_id};

fn steady() -> Bench {
    let mut bench = held();
    assert_eq!(bench.pass(1_000), []);
    bench
}

/// The next heartbeat comes after this gap. The guest's reports go on.
fn gap(bench: &mut Bench, gap_ms: u64) {
    bench.beating = vec![H2];
    assert_eq!(bench.pass(gap_ms - 50), []);
    bench.beating = vec![H1, H2];
}

fn dies(bench: &mut Bench) {
    bench.host_1_dies();
    bench.master.standby_heard(vm_id(1), at(bench.now_ms));
}

/// The bench looks every 50 ms.
fn detection_ms(mut bench: Bench) -> u64 {
    let died_ms = bench.now_ms;
    dies(&mut bench);
    assert_eq!(bench.pass(60_000), [(1, CONTINUE)]);
    bench.now_ms - died_ms
}

#[test]
fn the_guest_of_a_punctual_host_continues_before_the_detection_time() {
    assert_eq!(detection_ms(steady()), 300);
}

#[test]
fn a_late_heartbeat_ends_that_for_ten_minutes_and_a_death_for_seconds() {
    let after = |gap_ms, passed_ms| {
        let mut bench = steady();
        gap(&mut bench, gap_ms);
        assert_eq!(bench.pass(passed_ms), []);
        detection_ms(bench)
    };
    assert_eq!([after(150, 100), after(200, 599_000), after(200, 601_000)], [300, 400, 300]);
    assert_eq!([after(3_000, 1_500), after(3_000, 2_500)], [400, 300]);
}

/// A daemon that has just started takes one heartbeat, and then none until the other host has repeated one of its own.
#[test]
fn a_gap_right_after_a_start_does_not_count() {
    let mut bench = steady();
    for gap_ms in [3_000, 200] {
        gap(&mut bench, gap_ms);
        assert_eq!(bench.pass(100), []);
    }
    assert_eq!(bench.pass(2_500), []);
    assert_eq!(detection_ms(bench), 300);
}

#[test]
fn a_daemon_that_ends_alone_causes_no_takeover_although_reports_are_rare() {
    let mut bench = steady();
    let reports = std::mem::take(&mut bench.reporting);
    bench.beating = vec![H2];
    for step in 1..=40 {
        bench.reporting = if step % 7 == 0 { reports.clone() } else { Vec::new() };
        if step % 2 == 0 {
            bench.master.standby_heard(vm_id(1), at(bench.now_ms));
        }
        assert_eq!(bench.pass(50), [], "after {step} steps");
    }
    assert_eq!(bench.master.doubted(at(bench.now_ms), &bench.state), [vm_id(1)]);
}

/// Only the standby hears the guest's Availability Manager. Returns when the guest was taken over, if it was.
fn without_daemon_and_reports(bench: &mut Bench, time_ms: u64) -> Option<u64> {
    bench.host_1_dies();
    (50..=time_ms).step_by(50).find(|_| {
        for vm in bench.master.doubted(at(bench.now_ms + 50), &bench.state) {
            bench.master.standby_heard(vm, at(bench.now_ms));
        }
        !bench.pass(50).is_empty()
    })
}

#[test]
fn a_guest_that_its_standby_hears_stays_while_it_looks_for_the_new_pool_master() {
    for (gap_ms, detection_ms) in [(100, 400), (200, 400), (100, 1_000)] {
        let mut bench = steady();
        gap(&mut bench, gap_ms);
        assert_eq!(bench.pass(100), []);
        bench.state.settings.detection_ms = detection_ms;
        bench.master.elected(at(bench.now_ms));
        assert_eq!(without_daemon_and_reports(&mut bench, 5_000), None, "{gap_ms} and {detection_ms} ms");
        assert_eq!(bench.pass(detection_ms), [(1, CONTINUE)], "the rest of the host has died");
    }
}

#[test]
fn a_guest_that_its_standby_hears_is_taken_over_if_it_never_reports() {
    assert_eq!(without_daemon_and_reports(&mut steady(), 60_000), Some(15_000));
}

#[test]
fn without_a_recent_note_of_the_standby_the_detection_time_holds() {
    for note_ms in [None, Some(0)] {
        let mut bench = steady();
        note_ms.into_iter().for_each(|ms| bench.master.standby_heard(vm_id(1), at(ms)));
        bench.host_1_dies();
        assert_eq!(bench.pass(350), []);
    }
}

#[test]
fn a_detection_time_that_was_raised_holds() {
    let mut bench = steady();
    bench.state.settings.detection_ms = 450;
    assert_eq!(detection_ms(bench), 450);
}

#[test]
fn the_time_for_which_the_master_stood_still_does_not_count() {
    let mut bench = steady();
    dies(&mut bench);
    bench.now_ms += 100;
    assert_eq!(bench.pass(250), []);
}

#[test]
fn only_a_host_that_holds_a_guests_memory_hurries_to_replace_the_master_and_only_at_first() {
    let misses = |mut bench: Bench| {
        bench.master.deposed();
        dies(&mut bench);
        [250, 50, 200, 50]
            .map(|ms| bench.pass(ms).is_empty() && bench.master.misses(at(bench.now_ms), H1, &bench.state))
    };
    assert_eq!(misses(steady()), [false, true, true, false]);
    let mut at_level_2 = Bench::running();
    at_level_2.pass(1_000);
    assert_eq!(misses(at_level_2), [false; 4]);
}
