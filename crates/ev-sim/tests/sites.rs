//! Schedules of faults and orders for two sites.

use ev_sim::schedules::{all_are_run, for_each_seed, schedules};
use ev_sim::sites::{Summary, run};

#[test]
fn a_standby_site_has_a_whole_state_and_only_a_person_makes_two_owners() {
    let (mut sum, count) = (Summary::default(), schedules(2_000));
    for_each_seed(count, |seed| run(seed, &mut sum));
    println!("{sum:?}");
    let Summary { rounds, continued, compared, lossless_starts, failbacks, seized, conflicts } = sum;
    let rare = [continued, compared, lossless_starts, failbacks, seized, 10 * conflicts];
    assert!(
        !all_are_run() || (rounds > 10 * count && rare.iter().all(|seen| *seen > count / 4)),
        "too little is tried"
    );
}

#[test]
fn the_unfinished_snapshot_of_an_earlier_attempt_holds_up_no_start() {
    run(130, &mut Summary::default());
}

#[test]
fn the_state_of_a_cancelled_start_expires() {
    run(1_380, &mut Summary::default());
}

#[test]
fn a_damaged_state_is_no_base_for_the_way_back() {
    run(385, &mut Summary::default());
}

#[test]
fn the_site_that_gave_way_starts_the_vm_if_each_state_of_the_other_is_damaged() {
    run(31_001_081, &mut Summary::default());
}
