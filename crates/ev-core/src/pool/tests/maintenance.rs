//! Hosts that leave service, go, and come back.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::super::fixtures::{
    H1, H2, QUORUM, at_level_8, create, disk_id, memory_held, place, pool, protect, protected, upgraded, vm_id,
};
use super::super::*;
use crate::authority::{AuthorityChange, Power};
use crate::ids::HostId;
use crate::maintenance::{OwnStep, own_step};
use crate::vm::{Desired, Level};

const FOR_MAINTENANCE: Leaving = Leaving {
    purpose: Purpose::Maintenance,
    force: false,
    stay: false,
    system_stops: false,
    at_once: false,
    until: None,
};

fn change(host: HostId, change: MaintenanceChange) -> Command {
    Command::Maintenance { host, change }
}

fn begin(host: HostId, how: Leaving, vms: &[(u8, Exit)]) -> Command {
    let vms = vms.iter().map(|(number, exit)| (vm_id(*number), *exit)).collect();
    change(host, MaintenanceChange::Begin { how, boot: Uuid::nil(), vms })
}

fn end(host: HostId) -> Command {
    change(host, MaintenanceChange::End { stay: false, why: None })
}

fn end_guest(host: HostId, number: u8, by_force: bool) -> Command {
    change(host, MaintenanceChange::EndGuest { vm: vm_id(number), by_force })
}

/// A VM at level 2 that runs on host 2, while host 1 leaves.
fn moved_away() -> PoolState {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    state.must(begin(H1, FOR_MAINTENANCE, &[(1, Exit::Moves { to: H2 })]));
    state.must(state.change(1, AuthorityChange::Start { host: H2, clean: true }));
    state
}

#[test]
fn a_host_can_go_when_no_vm_needs_it_and_none_waits_for_its_replicas_then() {
    let mut state = upgraded(memory_held());
    state.must(begin(H1, FOR_MAINTENANCE, &[(1, Exit::Moves { to: H2 })]));
    assert_eq!(state.must_refuse(change(H1, MaintenanceChange::Gone)), Refusal::OtherStage("h1".to_owned()));
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H1 }));
    state.must(state.change(1, AuthorityChange::MemoryHeld { host: H1 }));
    let mut older = at_level_8(state.clone());
    older.must(change(H1, MaintenanceChange::Gone));
    assert_eq!((older.record(1).memory, &older.record(1).good[&disk_id(1, 0)]), (None, &[H2].into()));
    assert!(!state.can_go(H1), "h2 has not shown that it runs the guest");
    state.carry_guests_of(H1);
    assert!(state.can_go(H1) && state.is_at_rest(H1));
    state.must(change(H1, MaintenanceChange::Gone));
    assert_eq!((state.stage_of(H1), state.vm(1).host_out), (Some(Stage::Out), Some(H1)));
    let job = state.jobs.values().next().and_then(|job| job.end.as_ref());
    assert!(job.is_some_and(|end| end.is_done), "{job:?}");
    // Its Availability Manager may have asked for this just before it ended.
    let late = state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H1 });
    assert_eq!(state.must_refuse(late), Refusal::HostAway("h1".to_owned()));
}

#[test]
fn a_vm_whose_only_good_replica_is_on_a_host_keeps_it() {
    let mut state = upgraded(protected());
    state.start(1, H2, true);
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
    state.must(begin(H1, FOR_MAINTENANCE, &[]));
    assert!(!state.can_go(H1));
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
    state.carry_guests_of(H1);
    assert!(state.can_go(H1));
    state.must(state.change(1, AuthorityChange::Start { host: H2, clean: true }));
    assert!(!state.can_go(H1), "that proof was for an earlier start");
}

#[test]
fn a_leaving_host_gets_no_new_vms() {
    let mut state = upgraded(pool());
    state.must(create(1));
    state.must(begin(H2, FOR_MAINTENANCE, &[]));
    let away = Refusal::HostAway("h2".to_owned());
    assert_eq!(state.must_refuse(place(1, Level::Component, &[H1, H2])), away);
    assert_eq!(state.must_refuse(Command::VmMove { id: vm_id(1), to: H2 }), away);
    state.must(end(H2));
    state.must(place(1, Level::Component, &[H1, H2]));
}

#[test]
fn one_host_leaves_at_a_time_and_the_next_one_when_the_first_is_in_sync() {
    let mut state = moved_away();
    let refused = |state: &mut PoolState, how, stage| {
        let other = Refusal::OtherHostAway { host: "h1".to_owned(), stage };
        assert_eq!(state.must_refuse(begin(H2, how, &[])), other);
    };
    refused(&mut state, FOR_MAINTENANCE, Stage::Leaving);
    state.carry_guests_of(H1);
    state.must(change(H1, MaintenanceChange::Gone));
    state.must(state.change(1, AuthorityChange::StandbyLost { host: H1 }));
    refused(&mut state, FOR_MAINTENANCE, Stage::Out);
    state.must(end(H1));
    refused(&mut state, FOR_MAINTENANCE, Stage::Returning);
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H1 }));
    state.must(begin(H2, FOR_MAINTENANCE, &[]));
    assert_eq!(state.must_refuse(begin(QUORUM, FOR_MAINTENANCE, &[])), Refusal::NoSuchMember);
}

#[test]
fn a_system_that_shuts_down_waits_for_a_host_that_reboots_and_for_no_other_one() {
    let stops = |purpose| Leaving { purpose, system_stops: true, ..FOR_MAINTENANCE };
    let mut state = upgraded(pool());
    state.must(begin(H1, stops(Purpose::Reboot), &[]));
    let refusal = state.must_refuse(begin(H2, stops(Purpose::PowerOff), &[]));
    assert!(matches!(refusal, Refusal::OtherHostAway { .. }), "{refusal}");
    state.must(begin(H2, Leaving { at_once: true, ..stops(Purpose::PowerOff) }, &[]));
    let mut state = upgraded(pool());
    state.must(begin(H1, stops(Purpose::PowerOff), &[]));
    state.must(begin(H2, stops(Purpose::PowerOff), &[]));
}

#[test]
fn hosts_that_are_switched_off_together_go_when_all_vms_have_ended() {
    let off = Leaving { purpose: Purpose::PowerOff, system_stops: true, ..FOR_MAINTENANCE };
    let mut state = upgraded(protected());
    state.start(1, H2, true);
    state.must(begin(H1, off, &[]));
    state.carry_guests_of(H1);
    assert!(state.can_go(H1), "h2 stays");
    state.must(begin(H2, off, &[(1, Exit::ShutsDown)]));
    assert!(!state.can_go(H1), "the pool could not note the end of the VM without its vote");
    state.must(end_guest(H2, 1, false));
    assert_eq!(state.vm(1).desired, Desired::Shutdown);
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    assert!(state.can_go(H1) && state.can_go(H2));
    for host in [H1, H2] {
        state.must(change(host, MaintenanceChange::Gone));
    }
    assert_eq!(state.record(1).good[&disk_id(1, 0)], [H1, H2].into(), "either host can start it");
    state.must(end(H2));
    assert_eq!(state.vm(1).desired, Desired::Running, "it starts when the power is back");
}

#[test]
fn what_a_person_decides_about_a_vm_replaces_what_its_host_would_do_later() {
    let mut state = upgraded(pool());
    for number in [1, 2, 3] {
        state.must(create(number));
        state.start(number, H1, true);
    }
    let shut_down = [1, 2, 3].map(|number| (number, Exit::ShutsDown));
    state.must(begin(H1, FOR_MAINTENANCE, &shut_down));
    for number in [1, 2] {
        state.must(end_guest(H1, number, false));
        state.must(state.change(number, AuthorityChange::Ended { clean: true }));
    }
    state.must(end_guest(H1, 3, false));
    state.wish(2, Desired::Shutdown);
    assert_eq!([1, 2].map(|number| state.shut_down_for(vm_id(number))), [Some(H1), None]);
    state.must(end(H1));
    let desired = [1, 2, 3].map(|number| state.vm(number).desired);
    assert_eq!(desired, [Desired::Running, Desired::Shutdown, Desired::Reboot], "the third is still shutting down");
}

#[test]
fn only_vms_that_moved_without_a_restart_go_back() {
    let exits = [(1, Exit::Moves { to: H2 }), (2, Exit::Restarts { to: H2 })];
    let left = |how, stay| {
        let mut state = upgraded(protected());
        protect(&mut state, 2);
        state.must(begin(H1, how, &exits));
        state.must(change(H1, MaintenanceChange::End { stay, why: None }));
        state.maintenance[&H1].vms.clone()
    };
    assert_eq!(left(FOR_MAINTENANCE, false), BTreeMap::from([(vm_id(1), Exit::Moves { to: H2 })]));
    assert_eq!(left(FOR_MAINTENANCE, true), BTreeMap::new());
    assert_eq!(left(Leaving { stay: true, ..FOR_MAINTENANCE }, false), BTreeMap::new());
}

#[test]
fn a_host_that_stays_says_why_in_its_job_and_in_an_event() {
    let mut state = moved_away();
    let why = "db01 can't leave".to_owned();
    state.must(change(H1, MaintenanceChange::End { stay: false, why: Some(why.clone()) }));
    assert_eq!(state.stage_of(H1), Some(Stage::Returning));
    let over = state.jobs.values().next().and_then(|job| job.end.clone()).expect("it is over");
    assert_eq!((over.is_done, over.text), (false, why));
    let told = |text: &str| state.events.iter().any(|event| event.object == "h1" && event.text == text);
    assert!(told("stays in service: db01 can't leave"), "{:?}", state.events);
    state.must(change(H1, MaintenanceChange::Back));
    assert_eq!(state.stage_of(H1), None);
    assert_eq!(state.must_refuse(end(H1)), Refusal::HostInService("h1".to_owned()));
}

#[test]
fn a_reboot_in_the_middle_of_maintenance_does_not_end_it() {
    let mut state = upgraded(pool());
    state.must(begin(H1, FOR_MAINTENANCE, &[]));
    state.must(begin(H1, Leaving { purpose: Purpose::Reboot, system_stops: true, ..FOR_MAINTENANCE }, &[]));
    assert_eq!(state.maintenance[&H1].how.purpose, Purpose::Maintenance);
    assert_eq!(state.jobs.len(), 1);
    state.must(begin(H1, Leaving { purpose: Purpose::Reboot, ..FOR_MAINTENANCE }, &[]));
    assert_eq!(state.maintenance[&H1].how.purpose, Purpose::Reboot, "a person has asked for it");
}

#[test]
fn a_host_that_was_restarted_during_its_maintenance_is_rebooted_when_a_person_asks_for_it() {
    let [first, second] = [1, 2].map(Uuid::from_u128);
    let begin = |purpose, boot| {
        let how = Leaving { purpose, ..FOR_MAINTENANCE };
        change(H1, MaintenanceChange::Begin { how, boot, vms: BTreeMap::new() })
    };
    let mut state = upgraded(pool());
    state.must(begin(Purpose::Maintenance, first));
    state.must(change(H1, MaintenanceChange::Gone));
    state.must(begin(Purpose::Reboot, second));
    assert_eq!(own_step(&state.maintenance[&H1], second, true), OwnStep::EndSystem);
}

#[test]
fn a_host_that_continues_alone_starts_what_was_shut_down() {
    let mut state = upgraded(pool());
    state.must(create(1));
    state.start(1, H1, true);
    state.must(begin(H1, FOR_MAINTENANCE, &[(1, Exit::ShutsDown)]));
    state.must(end_guest(H1, 1, true));
    assert_eq!(state.vm(1).desired, Desired::ForceOff);
    state.must(state.change(1, AuthorityChange::Ended { clean: false }));
    state.continue_alone(1_000, H1, 5_000);
    assert_eq!((state.stage_of(H1), state.vm(1).desired), (None, Desired::Running));
    assert_eq!(state.record(1).power, Power::Off);
}

#[test]
fn a_vm_that_was_shut_down_for_a_host_does_not_wait_for_it_after_it_was_removed() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    state.must(begin(H1, FOR_MAINTENANCE, &[(1, Exit::ShutsDown)]));
    state.must(end_guest(H1, 1, false));
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    state.must(place(1, Level::Unprotected, &[H2]));
    state.must(Command::MemberRemove { id: H1 });
    assert_eq!((state.vm(1).desired, state.vm(1).kept_on.len()), (Desired::Running, 0));
}
