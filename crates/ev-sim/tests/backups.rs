//! Schedules of backups and restores with a faulty target and dying hosts.

use ev_sim::backups::{Summary, run};
use ev_sim::schedules::{all_are_run, for_each_seed, schedules};

fn backups_keep_their_promises(count: u64) {
    let (schedules, mut sum) = (schedules(count), Summary::default());
    for_each_seed(schedules, |seed| sum.add(run(seed)));
    eprintln!("{sum:?}");
    if all_are_run() {
        let is_common =
            [sum.made, sum.deleted, sum.restored, sum.cancelled, sum.unchanged].map(|count| count > schedules / 5);
        let is_seen = [sum.remains, sum.abandoned].map(|count| count > schedules / 500);
        assert!(is_common == [true; 5] && is_seen == [true; 2], "too little happens: {sum:?}");
    }
}

#[test]
fn good_backups_restore_and_a_failed_restore_leaves_a_vm_that_starts() {
    backups_keep_their_promises(5_000);
}

#[test]
fn the_same_holds_in_100_000_schedules() {
    backups_keep_their_promises(100_000);
}

#[test]
fn a_copy_that_is_sealed_after_the_listing_is_not_deleted_as_remains() {
    assert_eq!(run(1_798_572_639_066_282).remains, 0);
}

#[test]
fn a_copy_that_is_sealed_after_the_first_listing_is_good_after_the_next_one() {
    assert!(run(1_798_939_852_006_027).made > 0);
}
