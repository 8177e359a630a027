//! Schedules in which a drill meets dying hosts, a new pool master, bad backups and a cancellation.

use ev_sim::drill::{Summary, run};
use ev_sim::schedules::{all_are_run, for_each_seed, schedules};

fn drills_keep_their_invariants(count: u64) {
    let (schedules, mut sum) = (schedules(count), Summary::default());
    for_each_seed(schedules, |seed| run(seed, &mut sum));
    eprintln!("{sum:?}");
    if all_are_run() {
        let Summary { passed, incomplete, failed, cancelled, interrupted, hand_overs, stopped_tests } = sum;
        let counts = [passed, incomplete, failed, cancelled, interrupted, hand_overs, stopped_tests];
        assert!(counts.iter().all(|count| *count > schedules / 50), "too little happens: {sum:?}");
    }
}

#[test]
fn a_drill_is_safe_ends_leaves_nothing_and_passes_only_if_it_has_proved_each_vm() {
    drills_keep_their_invariants(5_000);
}

#[test]
fn the_same_holds_in_100_000_schedules() {
    drills_keep_their_invariants(100_000);
}
