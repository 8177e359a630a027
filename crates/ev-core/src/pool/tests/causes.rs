//! Tests which events have the same cause.

use std::collections::BTreeMap;

use uuid::Uuid;

use super::super::fixtures::{H1, H2, disk_id, memory_held, protect, protected, upgraded, vm_id};
use super::super::*;
use crate::authority::AuthorityChange;
use crate::ids::HostId;
use crate::vm::Desired;

const DOWN: AlertKind = AlertKind::HostDown { host: H1 };

fn raise(object: &str, kind: AlertKind) -> Command {
    Command::AlertRaise { key: kind.key(), alert: Alert::new(1_000, object, kind) }
}

fn clear(kind: &AlertKind) -> Command {
    Command::AlertClear { key: kind.key() }
}

fn without_redundancy(number: u8) -> AlertKind {
    AlertKind::NoRedundancy { vm: vm_id(number), hosts: vec!["h1".to_owned()], runs: true }
}

fn lost(number: u8, host: HostId) -> AuthorityChange {
    AuthorityChange::ReplicaLost { disk: disk_id(number, 0), host }
}

fn in_sync(number: u8, host: HostId) -> AuthorityChange {
    AuthorityChange::ReplicaGood { disk: disk_id(number, 0), host }
}

/// The causes of all events from the number `first` on.
fn causes_from(state: &PoolState, first: u64) -> Vec<Option<u64>> {
    state.events.iter().filter(|event| event.number >= first).map(|event| event.cause).collect()
}

/// Applies a command at a time, and returns the cause of the event that it leaves.
fn cause_at(state: &mut PoolState, unix_ms: u64, command: Command) -> Option<u64> {
    let number = state.next_event;
    let outcome = state.apply(Stamped { unix_ms, by: None, command });
    assert!(!matches!(outcome, Outcome::Refused(_)), "{outcome:?}");
    assert_eq!(state.next_event, number + 1, "the command leaves one event");
    state.events.back().and_then(|event| event.cause)
}

#[test]
fn the_failure_of_a_host_has_the_same_cause_as_the_takeovers_copies_and_recoveries_after_it() {
    let mut state = upgraded(memory_held());
    protect(&mut state, 2);
    state.start(2, H1, true);
    let first = state.next_event;
    // The takeover at level 3 does not wait for the alert.
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    state.must(raise("h1", DOWN));
    state.must(state.change(2, AuthorityChange::Start { host: H2, clean: false }));
    state.must(raise("vm2", without_redundancy(2)));
    state.must(clear(&DOWN));
    state.must(state.change(1, in_sync(1, H1)));
    state.must(state.change(1, AuthorityChange::MemoryHeld { host: H1 }));
    state.must(state.change(2, in_sync(2, H1)));
    state.must(clear(&without_redundancy(2)));
    assert_eq!(causes_from(&state, first), [Some(first); 9]);
}

#[test]
fn a_copy_that_takes_hours_still_has_the_same_cause_as_the_failure_of_the_host() {
    let mut state = upgraded(protected());
    state.start(1, H2, true);
    let down = cause_at(&mut state, 1_000, raise("h1", DOWN));
    let replica_lost = state.change(1, lost(1, H1));
    assert_eq!(cause_at(&mut state, 2_000, replica_lost), down);
    assert_eq!(cause_at(&mut state, 3_000, clear(&DOWN)), down);
    let copied = state.change(1, in_sync(1, H1));
    assert_eq!(cause_at(&mut state, 3_000 + 100 * SAME_CAUSE_MS, copied), down);
}

#[test]
fn requests_of_people_and_guests_on_other_hosts_do_not_have_the_cause_of_a_failed_host() {
    let mut state = upgraded(protected());
    state.start(1, H2, true);
    state.must(raise("h1", DOWN));
    let first = state.next_event;
    // The guest has rebooted itself on the host that works.
    state.must(state.change(1, AuthorityChange::Start { host: H2, clean: true }));
    state.wish(1, Desired::Shutdown);
    state.must(Command::VmRename { id: vm_id(1), name: "other".to_owned() });
    assert_eq!(causes_from(&state, first), [None; 3]);
}

#[test]
fn a_later_loss_on_the_same_host_has_a_new_cause() {
    let mut state = upgraded(protected());
    state.start(1, H2, true);
    let replica_lost = state.change(1, lost(1, H1));
    let old = cause_at(&mut state, 1_000, replica_lost);
    let later = 1_001 + SAME_CAUSE_MS;
    let number = state.next_event;
    assert_eq!(cause_at(&mut state, later, raise("h1", DOWN)), Some(number), "the replica was lost long before");
    assert_ne!(old, Some(number));
    let copied = state.change(1, in_sync(1, H1));
    assert_eq!(cause_at(&mut state, later + 1, copied), Some(number));
    assert_eq!(cause_at(&mut state, later + 2, clear(&DOWN)), Some(number));
    let number = state.next_event;
    let replica_lost = state.change(1, lost(1, H1));
    assert_eq!(cause_at(&mut state, later + 3 + SAME_CAUSE_MS, replica_lost), Some(number));
}

#[test]
fn a_guest_that_starts_again_on_its_host_has_the_same_cause_as_the_failure_of_that_host() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    let down = cause_at(&mut state, 1_000, raise("h1", DOWN));
    assert_eq!(cause_at(&mut state, 2_000, clear(&DOWN)), down);
    let start = state.change(1, AuthorityChange::Start { host: H1, clean: false });
    assert_eq!(cause_at(&mut state, 3_000, start), down);
}

#[test]
fn the_maintenance_of_a_host_has_one_cause_from_its_beginning_to_the_last_copy() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    let first = state.next_event;
    let how = Leaving {
        purpose: Purpose::Maintenance,
        force: false,
        stay: false,
        system_stops: false,
        at_once: false,
        until: None,
    };
    let vms = BTreeMap::from([(vm_id(1), Exit::Moves { to: H2 })]);
    let change = |change| Command::Maintenance { host: H1, change };
    state.must(change(MaintenanceChange::Begin { how, boot: Uuid::nil(), vms }));
    state.must(state.change(1, AuthorityChange::Start { host: H2, clean: true }));
    state.carry_guests_of(H1);
    state.must(change(MaintenanceChange::Gone));
    state.must(state.change(1, AuthorityChange::StandbyLost { host: H1 }));
    state.must(change(MaintenanceChange::End { stay: true, why: None }));
    state.must(state.change(1, in_sync(1, H1)));
    state.must(change(MaintenanceChange::Back));
    assert_eq!(causes_from(&state, first), [Some(first); 7]);
}

#[test]
fn the_end_of_an_alert_has_the_cause_of_its_beginning() {
    let mut state = upgraded(protected());
    for _ in 0..2 {
        let first = state.next_event;
        state.must(raise("pool", AlertKind::NoQuorumServer));
        state.must(clear(&AlertKind::NoQuorumServer));
        assert_eq!(causes_from(&state, first), [Some(first); 2]);
    }
}

#[test]
fn a_pool_with_members_of_earlier_releases_keeps_no_causes() {
    let mut state = protected();
    state.start(1, H1, true);
    state.must(raise("h1", DOWN));
    state.must(state.change(1, AuthorityChange::Start { host: H2, clean: false }));
    state.must(clear(&DOWN));
    assert!(state.causes.is_empty() && state.events.iter().all(|event| event.cause.is_none()));
}

#[test]
fn a_switch_is_information_that_names_its_job_and_a_takeover_is_a_warning() {
    let newest = |state: &PoolState| state.events.back().map(|event| (event.severity, event.text.clone())).unwrap();
    let (mut planned, mut failed) = (upgraded(memory_held()), upgraded(memory_held()));
    let begin = Some(Box::new(crate::moves::switch(&planned, planned.vm(1), H2)));
    planned.must(Command::Job { vm: vm_id(1), kind: JobKind::Switch { host: H2 }, begin });
    planned.must(planned.change(1, AuthorityChange::HandOver { host: H2 }));
    failed.must(failed.change(1, AuthorityChange::Continue { host: H2 }));
    let (severity, text) = newest(&planned);
    assert!(severity == Severity::Info && text.ends_with("as planned by job 1 (switch to its other host)"), "{text}");
    assert_eq!(newest(&failed).0, Severity::Warning);
}

#[test]
fn a_receiver_gets_the_end_of_a_loss_only_if_it_got_the_loss() {
    let way = Way::Webhook(Webhook { url: "https://example.org".to_owned(), authority: None, proxy: None });
    let to = Target { way, secret: None, least: Severity::Warning };
    for is_planned in [false, true] {
        let mut state = upgraded(memory_held());
        if is_planned {
            let change = DeviceWork::GrowDisk { disk: disk_id(1, 0), number: 0, size_bytes: 1 << 40 };
            state.must(Command::Job { vm: vm_id(1), kind: JobKind::ChangeDevice { change }, begin: None });
        }
        let first = state.next_event;
        for change in
            [AuthorityChange::StandbyLost { host: H2 }, in_sync(1, H2), AuthorityChange::MemoryHeld { host: H2 }]
        {
            state.must(state.change(1, change));
        }
        let new = state.events.iter().filter(|event| event.number >= first);
        let sent: Vec<bool> = new.map(|event| crate::notify::is_news_for(&state, event, &to)).collect();
        assert_eq!(sent, [!is_planned; 3]);
    }
}

#[test]
fn a_failed_job_warns_everybody_unless_a_person_has_begun_it_and_no_data_is_at_risk() {
    let severity = |by: Author, kind: JobKind| {
        let mut state = upgraded(protected());
        let number = state.keep_job(Job::new(0, Some(&by), kind, "vm1".to_owned()));
        let Outcome::Job(number) = number else { panic!("{number:?}") };
        state.end_job(number, JobEnd { unix_ms: 1, is_done: false, text: "no".to_owned(), replaced_by: None });
        state.events.back().unwrap().severity
    };
    let backup = || JobKind::Backup { target: "nas".to_owned(), schedule: None, no_freeze: false };
    let anna = || Author::User("anna".to_owned());
    assert_eq!(severity(anna(), JobKind::Move { to: H2 }), Severity::Info);
    assert_eq!(severity(Author::Pool, JobKind::Move { to: H2 }), Severity::Warning);
    assert_eq!(severity(anna(), backup()), Severity::Warning);
}
