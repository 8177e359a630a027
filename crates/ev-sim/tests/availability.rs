//! Ten thousand schedules of faults for the engines that decide who may run a guest.
//!
//! Rules that were broken by hand, one at a time, and seen to fail here:
//!
//! | rule broken | caught as |
//! |---|---|
//! | the master does not wait for the lease | two open gates |
//! | a new master does not wait for its predecessor's leases | two open gates |
//! | the lease counts from the answer's arrival instead of the asking | two open gates |
//! | a lease is granted while a takeover may yet be committed | two open gates |
//! | a proposal that was not answered is taken for lost | two open gates |
//! | a host needs no lease as soon as it proposes to lose the other replica | acts without a lease against the record |
//! | the last host needs no lease although it has proposed a good replica | no lease under a record with a standby |
//! | it keeps its note after that proposal, or trusts the first record that it hears | the same, in the model check |
//! | the durable marker is ignored | a second start under one record |
//! | a new process lets out before what an earlier one asked for is ruled out | a start without what was acknowledged |
//! | old confirmations are acted on | frames long after the guest was seen elsewhere |
//! | a guest that goes on lets out without a lease | acts without a lease against the record |
//! | a guest at level 3 whose memory nobody holds needs no lease | acts without a lease against the record |
//! | its takeover waits for no lease | two open gates |
//! | a wish that the memory be on record outlives the record | goes on without what was seen |
//! | from level 3 to 2 the standby's replicas stay good | a start without what was acknowledged |
//! | a lost standby's disks or memory stay | nobody acts at the end: output waits for ever |

use ev_sim::availability::{
    Deletions, Forecasts, Moves, Summary, batteries_with_faults, check_model, deletions, flickers, forecast,
    forecast_after_faults, leaving, moves, one_battery_runs_empty, power_failure, run, second_fault,
};
use ev_sim::schedules::{all_are_run, for_each_seed, schedules};

#[test]
fn never_two_owners_and_always_back() {
    let mut sum = Summary::default();
    let schedules = schedules(10_000);
    for_each_seed(schedules, |seed| sum.add(run(seed)));
    if all_are_run() {
        assert!(sum.takeovers > schedules / 5, "the faults do not bite: {sum:?}");
        assert!(
            sum.went_on > schedules / 10 && sum.went_on_from_frozen > schedules / 50,
            "too little happens at level 3: {sum:?}"
        );
        assert!(sum.unleased_steps > 10 * schedules, "too few last hosts lose the majority: {sum:?}");
    }
}

#[test]
fn the_guest_of_the_last_host_does_not_notice_that_the_majority_is_lost() {
    let (schedules, mut restarts) = (schedules(1_000), 0);
    for_each_seed(schedules, |seed| restarts += second_fault(seed));
    assert!(restarts > schedules || !all_are_run(), "too few Availability Managers crash: {restarts}");
}

#[test]
fn no_order_of_events_lets_the_last_host_run_without_a_lease_while_the_other_replica_can_become_good() {
    let visited = check_model(9);
    println!("{visited:?}");
    assert!(visited.unleased > 100, "the rule is hardly used: {visited:?}");
}

#[test]
fn what_is_forecast_comes_true() {
    let mut sum = Forecasts::default();
    let schedules = schedules(3_000);
    for_each_seed(schedules, |seed| sum.add(forecast(seed)));
    if all_are_run() {
        assert!(
            sum.continues > schedules / 10 && sum.restarts > schedules / 25 && sum.stops > schedules / 10,
            "too little is tried: {sum:?}"
        );
        assert!(sum.networks > schedules / 5, "too few networks fail: {sum:?}");
        assert!(sum.saved_from_shutdown > 0, "no guest that ignores a shutdown was taken over: {sum:?}");
    }
}

#[test]
fn after_random_faults_one_host_answers_and_no_forecast_promises_too_much() {
    let mut sum = Forecasts::default();
    let schedules = schedules(1_000);
    for_each_seed(schedules, |seed| sum.add(forecast_after_faults(seed)));
    println!("{sum:?}");
    if all_are_run() {
        assert!(sum.continues > schedules / 10 && sum.restarts > schedules / 100, "too little is tried: {sum:?}");
        assert!(sum.without_uplink > 0 && sum.without_memory > 0, "no guest meets a weak host: {sum:?}");
    }
}

#[test]
fn a_vm_that_moves_has_one_owner_and_arrives_or_stays() {
    let mut sum = Moves::default();
    let schedules = schedules(3_000);
    for_each_seed(schedules, |seed| sum.add(moves(seed)));
    if all_are_run() {
        assert!(sum.arrived > schedules / 3 && sum.others > schedules / 6, "too little is tried: {sum:?}");
    }
}

#[test]
fn a_replica_is_deleted_only_when_another_host_has_shown_its_own() {
    let mut sum = Deletions::default();
    let schedules = schedules(2_000);
    for_each_seed(schedules, |seed| sum.add(deletions(seed)));
    if all_are_run() {
        assert!(sum.deleted > schedules / 4 && sum.left_without_drive > schedules / 40, "too little is tried: {sum:?}");
    }
}

#[test]
fn a_host_gives_up_its_part_only_when_the_other_one_runs_the_guest() {
    let mut carried = 0;
    let schedules = schedules(2_000);
    for_each_seed(schedules, |seed| carried += leaving(seed).carried);
    assert!(carried > schedules / 4 || !all_are_run(), "too few hosts leave: {carried}");
}

#[test]
fn a_new_process_that_frees_the_held_output_keeps_a_replica_that_it_has_just_copied() {
    _ = leaving(1_798_614_359_001_567);
}

#[test]
fn after_a_power_failure_the_guest_runs_on_whichever_host_returns() {
    for_each_seed(schedules(1_000), power_failure);
}

#[test]
fn a_guest_leaves_a_host_on_battery_and_returns_without_a_restart() {
    for_each_seed(schedules(50), one_battery_runs_empty);
}

#[test]
fn a_hundred_flickers_of_the_mains_move_a_guest_at_most_once() {
    let (schedules, mut moves) = (schedules(25), 0);
    for_each_seed(schedules, |seed| moves += flickers(seed));
    assert!(moves > schedules / 4 || !all_are_run(), "too few failures last long enough: {moves}");
}

#[test]
fn a_guest_survives_all_faults_while_it_leaves_a_host_on_battery() {
    for_each_seed(schedules(200), batteries_with_faults);
}
