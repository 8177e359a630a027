//! A host whose heartbeats were punctual is missed sooner.

use super::tests::{Bench, at};
use super::tests_memory::{CONTINUE, held};
use crate::pool::fixtures::{H1, H2};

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

/// The bench looks every 50 ms.
fn detection_ms(mut bench: Bench) -> u64 {
    let died_ms = bench.now_ms;
    bench.host_1_dies();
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
    assert_eq!([after(3_000, 4_000), after(3_000, 6_000)], [400, 300]);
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
    bench.host_1_dies();
    bench.now_ms += 100;
    assert_eq!(bench.pass(250), []);
}

#[test]
fn only_a_host_that_holds_a_guests_memory_hurries_to_replace_the_master_and_only_at_first() {
    let misses = |mut bench: Bench| {
        bench.master.deposed();
        bench.host_1_dies();
        [250, 50, 200, 50]
            .map(|ms| bench.pass(ms).is_empty() && bench.master.misses(at(bench.now_ms), H1, &bench.state))
    };
    assert_eq!(misses(steady()), [false, true, true, false]);
    let mut at_level_2 = Bench::running();
    at_level_2.pass(1_000);
    assert_eq!(misses(at_level_2), [false; 4]);
}
