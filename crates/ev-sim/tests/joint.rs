//! Ten thousand schedules of faults for checkpoints, mirror and authority together. `EVENKEEL_SEED=n` runs one, `EVENKEEL_TRACE=1` tells
//! what happens in it, `EVENKEEL_SCHEDULES=n` runs so many.

use ev_core::forecast::Fate;
use ev_sim::joint::{Summary, forecast, run, run_with_late_losses};
use ev_sim::schedules::{all_are_run, for_each_seed, schedules};

#[test]
fn nothing_that_was_seen_is_undone_and_memory_and_disk_belong_together() {
    let mut total = Summary::default();
    let schedules = schedules(10_000);
    for_each_seed(schedules, |seed| total.add(run(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary {
            protections, went_on, went_on_from_frozen, boots, confirmed, seen, failed_disks, full_disks, ..
        } = total;
        assert!(protections > schedules && went_on > schedules / 10, "the faults do not bite: {total:?}");
        assert!(went_on_from_frozen > schedules / 50 && boots > schedules, "the faults do not bite: {total:?}");
        assert!(total.handed_over.min(total.released) > schedules / 5, "too few sessions are closed: {total:?}");
        assert!(total.proposed_early > schedules / 200, "quick heartbeats decide too seldom: {total:?}");
        assert!(total.not_loaded > schedules / 50, "the faults do not bite: {total:?}");
        assert!(full_disks > schedules / 10, "the faults do not bite: {total:?}");
        assert!(failed_disks > schedules / 10, "the faults do not bite: {total:?}");
        assert!(confirmed > 20 * schedules && seen > 20 * schedules, "the guest does too little: {total:?}");
    }
}

#[test]
fn a_new_process_with_an_old_record_notices_that_the_only_good_replica_has_lost_writes() {
    _ = run(1_798_621_110_004_233);
}

#[test]
fn a_guest_gets_no_answer_of_a_disk_that_was_opened_again_while_the_gate_was_closed() {
    _ = run(1_798_802_855_007_651);
}

#[test]
fn no_forecast_for_a_failed_storage_promises_too_much() {
    let mut fates = Vec::new();
    for_each_seed(schedules(1_000), |seed| fates.extend(forecast(seed)));
    let count = |fate| fates.iter().filter(|said| **said == fate).count();
    let (continues, stops) = (count(Fate::Continues), count(Fate::Stops));
    println!("{continues} continue, {} restart and {stops} stop", count(Fate::Restarts));
    assert!(!all_are_run() || (continues > fates.len() / 2 && stops > fates.len() / 50), "too little is tried");
}

#[test]
fn a_guest_continues_if_its_disk_fails_before_its_host_knows_that_it_is_protected() {
    assert_eq!(forecast(1_798_719_190_000_859), Some(Fate::Continues));
}

#[test]
fn nothing_that_was_seen_is_lost_if_the_active_replica_is_dropped_as_a_session_begins() {
    let mut total = Summary::default();
    let schedules = schedules(1_000);
    for_each_seed(schedules, |seed| total.add(run_with_late_losses(seed)));
    eprintln!("{total:?}");
    assert!(!all_are_run() || total.ahead_of_last > schedules, "the first checkpoint seldom comes before the record");
}

#[test]
fn a_disk_that_is_opened_again_knows_the_partner_that_a_copy_has_brought_in_step() {
    _ = run_with_late_losses(31_004_326);
}

#[test]
fn a_standby_whose_storage_fails_during_the_takeover_keeps_all_flushed_writes() {
    _ = run_with_late_losses(32_033_017);
}
