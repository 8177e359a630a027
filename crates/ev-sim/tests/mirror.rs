//! Ten thousand schedules of faults for the mirror's engines, and a power cut after each event of some calm ones.
//!
//! Which rules were broken by hand, and how that was caught: `docs/internals/simulations.md`. `EVENKEEL_SEED=n` runs one
//! schedule, `EVENKEEL_TRACE=1` tells what happens in it, `EVENKEEL_SCHEDULES=n` runs so many instead of 20,000.

use ev_sim::mirror::{
    Cut, Summary, run, run_on_hanging_storage, run_on_rotten_storage, run_protected_with_cut, run_with_aimed_faults,
    run_with_cut, run_with_snapshots, run_with_unrelated_records,
};
use ev_sim::schedules::{all_are_run, for_each_seed, schedules, seeds};

/// Events of a calm schedule after each of which the power is cut.
const CUT_STEPS: u64 = 600;

#[test]
fn what_was_acknowledged_is_never_lost_and_both_replicas_meet_again() {
    let mut total = Summary::default();
    let schedules = schedules(20_000);
    for_each_seed(schedules, |seed| total.add(run(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary { delta_copies, full_copies, entrusted, failed_disks, clean_ends, compared, came_home, .. } = total;
        for (what, count) in [
            ("delta copies", delta_copies),
            ("full copies", full_copies),
            ("disks that only the partner has", entrusted),
            ("failed disks", failed_disks),
            ("clean ends", clean_ends),
            ("comparisons", compared),
        ] {
            assert!(count > schedules / 100, "only {count} {what}: the faults do not bite");
        }
        let Summary { full_disks, left_full, .. } = total;
        assert!(full_disks > schedules / 4, "storage ran full only {full_disks} times");
        assert!(left_full > schedules / 100, "only {left_full} full replicas were left");
        assert!(came_home > schedules / 500, "only {came_home} own replicas brought back under the guest");
        let Summary { confirmed, went_on, behind, set_back, .. } = total;
        assert!(set_back > 0, "no guest ended because its only good replica lost writes");
        assert!(confirmed > schedules / 5, "only {confirmed} epochs confirmed");
        assert!(went_on > schedules / 25, "only {went_on} guests went on from memory");
        assert!(behind > schedules / 500, "only {behind} starts from a replica that was written ahead of");
    }
}

#[test]
fn a_session_begins_after_the_record_has_dropped_the_active_replica() {
    for seed in [1_799_117_374_005_757, 41_102_182] {
        assert_eq!(run(seed).behind, 1);
    }
}

#[test]
fn a_slow_read_need_not_see_a_write_that_was_asked_for_after_it() {
    _ = run(51_959_002);
}

#[test]
fn a_repair_of_rotten_storage_never_replaces_what_the_guest_wrote_later() {
    let mut total = Summary::default();
    let schedules = schedules(32_000);
    for_each_seed(schedules, |seed| total.add(run_on_rotten_storage(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary { rotten, compared, repaired, failed_disks, .. } = total;
        assert!(rotten > 10 * schedules, "only {rotten} sectors rot");
        assert!(compared > 0, "no comparison gets to its end");
        assert!(repaired > schedules / 4, "only {repaired} comparisons repair something");
        assert!(failed_disks > schedules / 20, "only {failed_disks} disks fail");
    }
}

#[test]
fn a_replica_that_fails_just_as_it_returns_gets_all_later_writes() {
    _ = run_on_rotten_storage(1_798_719_190_002_156);
}

#[test]
fn no_write_is_lost_by_faults_at_the_beginning_or_the_end_of_a_copy() {
    let mut total = Summary::default();
    let schedules = schedules(2_000);
    for_each_seed(schedules, |seed| total.add(run_with_aimed_faults(seed)));
    eprintln!("{total:?}");
    assert!(!all_are_run() || total.came_home > schedules / 8, "too few replicas of the active host return");
}

#[test]
fn records_that_change_nothing_for_a_disk_lose_no_write_and_stop_no_guest() {
    let mut total = Summary::default();
    let schedules = schedules(8_000);
    for_each_seed(schedules, |seed| total.add(run_with_unrelated_records(seed)));
    eprintln!("{total:?}");
    assert!(!all_are_run() || total.came_home > schedules / 50, "too few replicas of the active host return");
}

#[test]
fn the_guest_never_waits_long_for_storage_that_hangs_on_one_host() {
    let mut total = Summary::default();
    let schedules = schedules(2_000);
    for_each_seed(schedules, |seed| total.add(run_on_hanging_storage(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary { hangs, given_up, entrusted, came_home, delta_copies, .. } = total;
        assert!(given_up > hangs / 10, "only {given_up} partners are given up in {hangs} hangs");
        assert!(entrusted > hangs / 10, "only {entrusted} times the partner's replica serves the guest");
        assert!(came_home > hangs / 10 && delta_copies > hangs / 10, "{came_home} and {delta_copies} replicas return");
    }
}

#[test]
fn a_complete_snapshot_is_one_moment_with_every_acknowledged_write_and_the_same_on_both_hosts() {
    let mut total = Summary::default();
    let schedules = schedules(8_000);
    for_each_seed(schedules, |seed| total.add(run_with_snapshots(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary { snapshots, equal_snapshots, confirmed, .. } = total;
        assert!(snapshots > schedules, "only {snapshots} copies are completed");
        assert!(equal_snapshots > schedules / 2, "only {equal_snapshots} snapshots are completed on both hosts");
        assert!(confirmed > schedules / 5, "only {confirmed} epochs are confirmed");
    }
}

#[test]
fn a_replica_has_a_new_instance_number_after_a_power_cut_also_if_its_host_was_the_coordinator() {
    _ = run_with_snapshots(1_798_621_110_000_433);
}

#[test]
fn a_disk_that_grows_under_faults_loses_no_write_and_ends_the_same_on_both_hosts() {
    let mut total = Summary::default();
    let schedules = schedules(4_000);
    for_each_seed(schedules, |seed| total.add(ev_sim::mirror::run_on_growing_disk(seed)));
    eprintln!("{total:?}");
    if all_are_run() {
        assert!(total.grown > 2 * schedules, "replicas grew only {} times", total.grown);
        assert!(total.went_on > 0 && total.came_home > 0, "{total:?}");
    }
}

#[test]
fn power_may_be_cut_after_any_event() {
    for seed in seeds(6) {
        for step in 0..CUT_STEPS {
            for cut in [Cut::One(0), Cut::One(1), Cut::Both] {
                if std::panic::catch_unwind(|| run_with_cut(seed, step, cut)).is_err() {
                    panic!(
                        "seed {seed}, power cut ({cut:?}) after event {step}; run the seed alone with EVENKEEL_SEED={seed}"
                    );
                }
            }
        }
    }
}

#[test]
fn power_may_be_cut_after_every_second_event_of_a_protected_guest() {
    let mut total = Summary::default();
    for seed in seeds(20) {
        for step in (seed % 2..CUT_STEPS).step_by(2) {
            for cut in [Cut::One(0), Cut::One(1), Cut::Both] {
                match std::panic::catch_unwind(|| run_protected_with_cut(seed, step, cut)) {
                    Ok(summary) => total.add(summary),
                    Err(_) => panic!(
                        "seed {seed}, power cut ({cut:?}) after event {step}; run the seed alone with EVENKEEL_SEED={seed}"
                    ),
                }
            }
        }
    }
    eprintln!("{total:?}");
    if all_are_run() {
        let Summary { confirmed, went_on, behind, .. } = total;
        assert!(confirmed > 10_000 && went_on > 500 && behind > 500, "the cuts do not come while it is protected");
    }
}

#[test]
fn a_read_may_fail_if_the_only_good_storage_is_repaired_after_it_has_failed_that_read() {
    _ = run_with_aimed_faults(1_798_904_276_000_882);
}
