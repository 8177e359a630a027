//! Snapshots: when a copy is valid, what the rest of the pool does to them, and what holds whatever is asked.

use std::collections::BTreeSet;

use proptest::prelude::*;
use uuid::Uuid;

use super::super::fixtures::{H1, H2, at_level_8, place, protected, upgraded, vm_id};
use super::super::*;
use crate::authority::{AuthorityChange, Power};
use crate::ids::{Generation, HostId, MemberId, SnapshotId, StorageId};
use crate::replica_place::{ReplicaPlace, StorageFolder};
use crate::vm::{Desired, Device, Level, Presence};

fn id(number: u8) -> SnapshotId {
    SnapshotId(Uuid::from_u128(700 + u128::from(number)))
}

fn snapshot(number: u8, change: SnapshotChange) -> Command {
    Command::Snapshot { id: id(number), change }
}

fn begin(number: u8, name: &str) -> Command {
    let (name, hosts, purpose) = (name.to_owned(), BTreeSet::from([H1, H2]), SnapshotPurpose::Person);
    snapshot(number, SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose })
}

fn taken(number: u8) -> Command {
    snapshot(number, SnapshotChange::Taken { unix_ms: 5_000, not_quiesced: None, off_at: None })
}

fn gone(number: u8, host: HostId) -> Command {
    snapshot(number, SnapshotChange::Gone { host, why: "the disk is full".to_owned() })
}

/// The VM's disks go back from the state that they have now.
fn revert(state: &PoolState, number: u8) -> Command {
    snapshot(number, SnapshotChange::Revert { off_at: state.generation(1) })
}

/// Both hosts have a complete copy.
fn complete(state: &mut PoolState, number: u8, name: &str) {
    state.must(begin(number, name));
    state.must(taken(number));
    for host in [H1, H2] {
        state.must(snapshot(number, SnapshotChange::Complete { host }));
    }
}

fn disposal(state: &PoolState, host: HostId) -> Disposal {
    let owner = FilesOwner { pool: state.pool.as_ref().unwrap().id, host, vm: vm_id(1) };
    state.disposal(host, vm_id(1), Some(&owner))
}

#[test]
fn a_copy_is_valid_only_after_its_host_has_completed_it() {
    let mut state = upgraded(protected());
    state.must(begin(1, "before-upgrade"));
    assert_eq!(state.must_refuse(snapshot(1, SnapshotChange::Complete { host: H1 })), Refusal::NoSuchSnapshot);
    state.must(taken(1));
    assert_eq!(state.must_refuse(revert(&state, 1)), Refusal::SnapshotIncomplete);
    state.must(snapshot(1, SnapshotChange::Complete { host: H2 }));
    let known = &state.snapshots[&id(1)];
    assert_eq!((&known.hosts, &known.unfinished, known.unix_ms), (&[H2].into(), &[H1].into(), 5_000));
    assert!(known.is_complete() && *known.config == state.vm(1).config);
}

#[test]
fn a_snapshot_is_gone_when_no_host_has_a_copy() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    state.must(gone(1, H1));
    assert_eq!(state.snapshots[&id(1)].hosts, [H2].into());
    state.must(gone(1, H2));
    assert!(state.snapshots.is_empty());
    let last = state.events.back().unwrap();
    assert_eq!(last.severity, Severity::Warning);
    assert!(last.text.contains("before-upgrade: the disk is full; no host has it any more"), "{last:?}");
}

#[test]
fn a_deleted_snapshot_stays_known_until_each_host_has_removed_its_files() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    state.must(snapshot(1, SnapshotChange::Delete));
    assert_eq!(state.snapshots_of(vm_id(1)).count(), 0);
    assert_eq!(state.must_refuse(snapshot(1, SnapshotChange::Complete { host: H1 })), Refusal::NoSuchSnapshot);
    complete(&mut state, 2, "before-upgrade");
    state.must(gone(1, H1));
    assert!(state.snapshots[&id(1)].may_be_on(H2));
    state.must(gone(1, H2));
    assert_eq!(state.snapshots.len(), 1);
}

#[test]
fn another_pool_master_begins_an_unfinished_snapshot_again() {
    let mut state = upgraded(protected());
    state.must(begin(1, "before-upgrade"));
    state.must(begin(2, "before-upgrade"));
    assert_eq!(state.must_refuse(taken(1)), Refusal::NoSuchSnapshot, "the earlier pool master is late");
    state.must(taken(2));
    assert_eq!(state.must_refuse(begin(3, "before-upgrade")), Refusal::NameTaken("before-upgrade".to_owned()));
}

#[test]
fn a_vm_has_at_most_64_snapshots_and_evenkeels_own_do_not_count() {
    let mut state = upgraded(protected());
    let own = SnapshotChange::Begin {
        vm: vm_id(1),
        name: "(comparison)".to_owned(),
        hosts: [H1].into(),
        purpose: SnapshotPurpose::Comparison,
    };
    state.must(snapshot(200, own));
    for number in 1..=64 {
        complete(&mut state, number, &format!("s{number}"));
    }
    assert_eq!(state.must_refuse(begin(65, "s65")), Refusal::TooManySnapshots(SNAPSHOTS_OF_VM_MAX));
    assert_eq!(state.must_refuse(begin(66, "../up")), Refusal::BadName("../up".to_owned()));
}

#[test]
fn copies_that_a_start_may_have_come_between_are_refused() {
    let mut state = upgraded(protected());
    let off_at = Some(state.generation(1));
    state.must(begin(1, "before-upgrade"));
    state.start(1, H1, true);
    let late = snapshot(1, SnapshotChange::Taken { unix_ms: 5_000, not_quiesced: None, off_at });
    assert_eq!(state.must_refuse(late), Refusal::SnapshotDisturbed);
}

#[test]
fn below_feature_level_9_a_host_that_the_vm_leaves_keeps_a_copy_only_if_it_is_the_last_one() {
    let mut state = at_level_8(protected());
    complete(&mut state, 1, "on-both");
    state.must(place(1, Level::Unprotected, &[H1]));
    assert_eq!(state.snapshots[&id(1)].hosts, [H1].into());
    assert_eq!(disposal(&state, H2), Disposal::Remove);

    let mut state = at_level_8(protected());
    complete(&mut state, 1, "on-both");
    complete(&mut state, 2, "only-there");
    state.must(gone(2, H1));
    state.must(place(1, Level::Unprotected, &[H1]));
    assert_eq!(disposal(&state, H2), Disposal::KeepSnapshots);
    assert_eq!(state.snapshots_kept_on(H2, vm_id(1)).collect::<Vec<_>>(), [id(2)]);
    assert_eq!(state.must_refuse(revert(&state, 2)), Refusal::SnapshotElsewhere("vm1".to_owned()));
    state.must(snapshot(2, SnapshotChange::Delete));
    assert_eq!(disposal(&state, H2), Disposal::Remove);
}

#[test]
fn a_deleted_vm_keeps_its_snapshots_until_its_disks_are_removed() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    state.must(Command::VmDelete { id: vm_id(1) });
    assert_eq!(state.snapshots.len(), 1);
    state.must(Command::VmRestore { id: vm_id(1), name: None });
    state.must(revert(&state, 1));
    state.must(Command::VmDelete { id: vm_id(1) });
    state.must(Command::VmPurge { id: vm_id(1) });
    assert!(state.snapshots.is_empty());
}

#[test]
fn the_copies_of_a_host_that_leaves_the_pool_are_lost() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "on-both");
    complete(&mut state, 2, "only-there");
    state.must(gone(2, H1));
    state.continue_alone(9_000, H1, 5_000);
    assert_eq!(state.snapshots.keys().copied().collect::<Vec<_>>(), [id(1)]);
    assert_eq!(state.snapshots[&id(1)].hosts, [H1].into());
}

#[test]
fn a_vm_starts_only_after_its_disks_have_gone_back_and_only_those_count_that_did() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    complete(&mut state, 2, "older");
    state.start(1, H2, true);
    assert_eq!(state.must_refuse(revert(&state, 1)), Refusal::VmRuns("vm1".to_owned()));
    state.wish(1, Desired::Shutdown);
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    let before = state.generation(1);
    state.must(revert(&state, 1));
    let at = state.generation(1);
    let (_, history) = state.vm(1).history_of_revert().unwrap();
    assert!(before < history && history < at, "no record has the number of the replicas' new history");
    let reverting = Refusal::Reverting("vm1".to_owned());
    let start = Command::VmDesire { id: vm_id(1), desired: Desired::Running };
    assert_eq!(state.must_refuse(start.clone()), reverting);
    let lost = AuthorityChange::ReplicaLost { disk: state.vm(1).config.disks[0].id, host: H1 };
    assert_eq!(state.must_refuse(state.change(1, lost)), reverting);
    assert_eq!(state.must_refuse(snapshot(1, SnapshotChange::Delete)), reverting);
    assert_eq!(at_level_8(state.clone()).must_refuse(revert(&state, 2)), reverting);
    let bridge = Command::VmHardware { id: vm_id(1), change: HardwareChange::AddBridge };
    assert_eq!(state.must_refuse(bridge), reverting);
    // The host 2 died meanwhile.
    let end = |at| snapshot(1, SnapshotChange::Reverted { hosts: [H1].into(), at });
    assert!(matches!(state.must_refuse(end(before)), Refusal::Superseded(_)));
    state.must(end(at));
    let record = state.record(1);
    assert_eq!((record.active, record.standby, record.clean), (Some(H1), None, true));
    assert!(record.good.values().all(|good| *good == [H1].into()));
    state.must(start);
}

#[test]
fn a_person_ends_the_return_to_a_snapshot_whose_only_copy_is_lost_and_the_vm_starts_again() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "only-there");
    state.must(gone(1, H1));
    let kind = JobKind::RevertToSnapshot { snapshot: id(1), name: "only-there".to_owned() };
    state.must(Command::Job { vm: vm_id(1), kind, begin: None });
    let before = state.generation(1);
    state.must(revert(&state, 1));
    let end = |at| snapshot(1, SnapshotChange::EndRevert { host: H1, at });
    let at = state.generation(1);
    assert_eq!(state.must_refuse(end(at)), Refusal::SnapshotInUse(1), "the job would send the disks back again");
    state.must(Command::JobOver { number: 1, is_done: false, text: "h2 does not answer".to_owned() });

    let start = Command::VmDesire { id: vm_id(1), desired: Desired::Running };
    let refusal = state.must_refuse(start.clone()).to_string();
    assert!(refusal.contains("ev vm-revert vm1 --host"), "{refusal}");
    assert!(matches!(state.must_refuse(end(before)), Refusal::Superseded(_)));
    state.must(end(at));
    assert!(state.record(1).good.values().all(|good| *good == [H1].into()));
    assert!(state.events.iter().any(|event| event.text.contains("as they were before, on h1")), "{:?}", state.events);
    assert!(state.snapshots[&id(1)].is_complete(), "nothing is deleted");
    state.must(start);
    state.must(state.change(1, AuthorityChange::Start { host: H1, clean: true }));
}

#[test]
fn after_a_failed_return_the_disks_can_go_back_to_another_snapshot_under_a_new_history() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "damaged");
    complete(&mut state, 2, "before-revert");
    let kind = JobKind::RevertToSnapshot { snapshot: id(1), name: "damaged".to_owned() };
    state.must(Command::Job { vm: vm_id(1), kind, begin: None });
    state.must(revert(&state, 1));
    let ((_, first), at) = (state.vm(1).history_of_revert().unwrap(), state.generation(1));
    assert_eq!(state.must_refuse(revert(&state, 2)), Refusal::Reverting("vm1".to_owned()));
    state.must(Command::JobOver { number: 1, is_done: false, text: "a block can't be read".to_owned() });
    state.must(revert(&state, 2));
    assert!(state.vm(1).history_of_revert().is_some_and(|(to, history)| to == id(2) && history > first));
    state.must_refuse(snapshot(1, SnapshotChange::Reverted { hosts: [H2].into(), at }));
    state.must(snapshot(2, SnapshotChange::Reverted { hosts: [H1].into(), at: state.generation(1) }));
    state.wish(1, Desired::Running);
}

#[test]
fn a_host_with_an_older_state_can_end_the_return_to_a_snapshot_too() {
    let mut state = upgraded(protected());
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: state.vm(1).config.disks[0].id, host: H1 }));
    complete(&mut state, 1, "only-there");
    state.must(gone(1, H1));
    state.must(revert(&state, 1));
    state.must(Command::Job { vm: vm_id(1), kind: JobKind::Revert { host: H1 }, begin: None });
    let end = snapshot(1, SnapshotChange::EndRevert { host: H1, at: state.generation(1) });
    state.must(Command::JobStep { number: 1, command: Some(Box::new(end)) });
    assert!(state.record(1).holds_all_good(H1) && state.open_jobs().count() == 0);
    assert!(state.events.iter().any(|event| event.text.contains("All later writes are lost")), "{:?}", state.events);
}

#[test]
fn an_earlier_pool_master_that_is_late_cannot_send_the_disks_back_again() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    let kind = JobKind::RevertToSnapshot { snapshot: id(1), name: "before-upgrade".to_owned() };
    state.must(Command::Job { vm: vm_id(1), kind, begin: None });
    let step = |command| Command::JobStep { number: 1, command: Some(Box::new(command)) };
    let first = step(revert(&state, 1));
    state.must(first.clone());
    assert!(!state.jobs[&1].is_begun, "the next pool master finishes it");
    assert_eq!(state.must_refuse(first), Refusal::SnapshotDisturbed);
    let at = state.generation(1);
    state.must(step(snapshot(1, SnapshotChange::Reverted { hosts: [H1, H2].into(), at })));
    assert_eq!(state.must_refuse(step(revert(&state, 1))), Refusal::JobIsOver(1), "its end is not noted yet");
}

#[test]
fn disks_do_not_go_back_if_a_guest_has_written_since_their_state_was_kept() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    let late = revert(&state, 1);
    state.start(1, H1, true);
    state.wish(1, Desired::Shutdown);
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    assert_eq!(state.must_refuse(late), Refusal::SnapshotDisturbed);
    state.must(revert(&state, 1));
}

#[test]
fn a_vm_keeps_its_disks_until_a_host_has_completed_each_snapshot() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "older");
    let device = Device::Disk(state.vm(1).config.disks[0].id);
    let kind = JobKind::ChangeDevice { change: DeviceWork::Remove { device, number: 0 } };
    let remove = Command::Job { vm: vm_id(1), kind, begin: None };
    let at_next_start = Command::VmHardware { id: vm_id(1), change: HardwareChange::RemoveAtNextStart { device } };
    state.must(begin(2, "before-upgrade"));
    state.must(taken(2));
    let filled = Refusal::SnapshotIsFilled { vm: "vm1".to_owned(), name: "before-upgrade".to_owned() };
    for command in [remove.clone(), at_next_start.clone(), revert(&state, 1)] {
        assert_eq!(state.must_refuse(command), filled);
    }
    state.must(snapshot(2, SnapshotChange::Complete { host: H1 }));
    state.must(remove);
    assert_eq!(state.must_refuse(begin(3, "later")), Refusal::DevicesChange(1));
    state.must(Command::JobOver { number: 1, is_done: false, text: String::new() });

    state.start(1, H1, true);
    state.must(at_next_start);
    state.must(begin(3, "later"));
    state.must(taken(3));
    state.start(1, H1, true);
    assert_eq!(state.vm(1).config.presence_of(device), Some(Presence::UntilNextStart));
    state.must(snapshot(3, SnapshotChange::Complete { host: H1 }));
    state.start(1, H1, true);
    assert_eq!(state.vm(1).config.presence_of(device), None);
}

#[test]
fn devices_do_not_change_while_disks_go_back_and_a_request_to_run_does_not_stop_that() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    state.must(revert(&state, 1));
    let bridge = Command::VmHardware { id: vm_id(1), change: HardwareChange::AddBridge };
    assert_eq!(state.must_refuse(bridge), Refusal::Reverting("vm1".to_owned()));
    // As when the host that it was shut down for is back in service.
    state.vms.get_mut(&vm_id(1)).unwrap().desired = Desired::Running;
    assert_eq!(state.check_snapshot_revert(id(1)).map(|vm| vm.id), Ok(vm_id(1)));
}

#[test]
fn disks_can_go_back_wherever_their_replicas_lie_by_then() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    let folder = StorageFolder { id: StorageId(Uuid::from_u128(1)), path: "/srv/fast".to_owned() };
    let disk = &mut state.vms.get_mut(&vm_id(1)).unwrap().config.disks[0];
    disk.storages.insert(H2, ReplicaPlace::Storage(folder));
    state.must(revert(&state, 1));
}

#[test]
fn a_vm_goes_back_to_a_snapshot_with_a_disk_that_its_guest_has_got_since() {
    let mut state = upgraded(protected());
    let presence = |state: &mut PoolState, presence| {
        state.vms.get_mut(&vm_id(1)).unwrap().config.disks[0].presence = presence;
    };
    presence(&mut state, Presence::FromNextStart);
    complete(&mut state, 1, "before-start");
    presence(&mut state, Presence::Now);
    state.must(revert(&state, 1));
}

#[test]
fn a_snapshot_that_is_lost_because_the_vm_leaves_a_host_is_an_event() {
    let mut state = upgraded(protected());
    state.must(begin(1, "before-upgrade"));
    state.must(taken(1));
    state.must(gone(1, H1));
    state.must(place(1, Level::Unprotected, &[H1]));
    assert!(state.snapshots.is_empty());
    assert!(state.events.iter().any(|event| event.text.contains("the VM left this host before the copy was complete")));
}

#[test]
fn a_snapshot_that_a_job_uses_is_not_deleted() {
    let mut state = upgraded(protected());
    complete(&mut state, 1, "before-upgrade");
    let kind = JobKind::CloneSnapshot { snapshot: id(1), name: "test01".to_owned(), host: H1 };
    state.must(Command::Job { vm: vm_id(1), kind, begin: None });
    assert_eq!(state.must_refuse(snapshot(1, SnapshotChange::Delete)), Refusal::SnapshotInUse(1));
    state.must(Command::JobOver { number: 1, is_done: false, text: String::new() });
    state.must(snapshot(1, SnapshotChange::Delete));
}

/// A command in outline: generations are filled in from the state that it meets.
#[derive(Debug, Clone)]
enum Ask {
    Snapshot(u8, SnapshotChange),
    Revert(u8),
    Reverted(u8, BTreeSet<HostId>),
    Place(Level, BTreeSet<HostId>),
    Power(bool),
    Delete,
    Restore,
    Purge,
    Remove(HostId),
}

fn host() -> impl Strategy<Value = HostId> {
    prop_oneof![Just(H1), Just(H2)]
}

fn hosts() -> impl Strategy<Value = BTreeSet<HostId>> {
    proptest::collection::btree_set(host(), 0..3)
}

fn change() -> impl Strategy<Value = SnapshotChange> {
    let name = prop_oneof![
        3 => prop_oneof!["a", "b"].prop_map(|name| (name, SnapshotPurpose::Person)),
        1 => Just(("(comparison)".to_owned(), SnapshotPurpose::Comparison)),
    ];
    prop_oneof![
        3 => (name, hosts()).prop_map(|((name, purpose), hosts)| {
            SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose }
        }),
        4 => Just(SnapshotChange::Taken { unix_ms: 1, not_quiesced: None, off_at: None }),
        6 => host().prop_map(|host| SnapshotChange::Complete { host }),
        2 => host().prop_map(|host| SnapshotChange::Gone { host, why: String::new() }),
        1 => Just(SnapshotChange::Delete),
    ]
}

fn ask() -> impl Strategy<Value = Ask> {
    let level = prop_oneof![Just(Level::Unprotected), Just(Level::Component)];
    prop_oneof![
        16 => (1_u8..=4, change()).prop_map(|(number, change)| Ask::Snapshot(number, change)),
        2 => (1_u8..=4).prop_map(Ask::Revert),
        2 => (1_u8..=4, hosts()).prop_map(|(number, hosts)| Ask::Reverted(number, hosts)),
        3 => (level, hosts()).prop_map(|(level, hosts)| Ask::Place(level, hosts)),
        2 => any::<bool>().prop_map(Ask::Power),
        1 => Just(Ask::Delete),
        2 => Just(Ask::Restore),
        1 => Just(Ask::Purge),
        1 => host().prop_map(Ask::Remove),
    ]
}

fn command(state: &PoolState, ask: Ask) -> Command {
    let vm = state.vms.get(&vm_id(1));
    let at = vm.map_or(Generation::NONE, |vm| vm.authority.generation);
    match ask {
        Ask::Snapshot(number, change) => snapshot(number, change),
        Ask::Revert(number) => snapshot(number, SnapshotChange::Revert { off_at: at }),
        Ask::Reverted(number, hosts) => snapshot(number, SnapshotChange::Reverted { hosts, at }),
        Ask::Place(level, hosts) => Command::VmPlace { id: vm_id(1), level, hosts },
        Ask::Power(true) if vm.is_some_and(|vm| vm.desired == Desired::Running) => {
            let change = AuthorityChange::Start { host: H1, clean: true };
            Command::VmAuthority { id: vm_id(1), if_generation: at, change }
        }
        Ask::Power(false) if vm.is_some_and(|vm| vm.authority.power != Power::Off) => {
            Command::VmAuthority { id: vm_id(1), if_generation: at, change: AuthorityChange::Ended { clean: true } }
        }
        Ask::Power(is_on) => {
            let desired = if is_on { Desired::Running } else { Desired::Shutdown };
            Command::VmDesire { id: vm_id(1), desired }
        }
        Ask::Delete => Command::VmDelete { id: vm_id(1) },
        Ask::Restore => Command::VmRestore { id: vm_id(1), name: None },
        Ask::Purge => Command::VmPurge { id: vm_id(1) },
        Ask::Remove(id) => Command::MemberRemove { id },
    }
}

fn check(state: &PoolState) {
    for (id, known) in &state.snapshots {
        assert!(!known.hosts.is_empty() || !known.unfinished.is_empty(), "no host can have it: {known:?}");
        assert!(known.hosts.is_disjoint(&known.unfinished), "{known:?}");
        assert!(known.standing != SnapshotStanding::Asked || known.hosts.is_empty(), "{known:?}");
        let places: BTreeSet<MemberId> = known.hosts.union(&known.unfinished).copied().collect();
        assert!(places.iter().all(|host| state.members.contains_key(host)), "{known:?}");
        assert!(state.vms.contains_key(&known.vm) || state.deleted.contains_key(&known.vm), "{known:?}");
        if known.standing == SnapshotStanding::Deleted {
            continue;
        }
        assert_eq!(state.snapshot_named(known.vm, &known.name).map(|(id, _)| id), Some(*id), "two have this name");
        for host in &known.hosts {
            assert_ne!(disposal(state, *host), Disposal::Remove, "a listed copy would be removed: {known:?}");
        }
    }
    for vm in state.vms.values().filter(|vm| vm.reverting.is_some()) {
        assert_eq!(vm.authority.power, Power::Off, "it runs while its disks go back: {vm:?}");
    }
}

/// Only these commands may end a snapshot that somebody has asked for and that a host has.
fn may_end_snapshots(command: &Command) -> bool {
    matches!(
        command,
        Command::Snapshot { change: SnapshotChange::Delete | SnapshotChange::Gone { .. }, .. }
            | Command::VmPurge { .. }
            | Command::MemberRemove { .. }
    )
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, ..ProptestConfig::default() })]

    #[test]
    fn a_listed_snapshot_ends_only_when_it_is_deleted_or_its_last_host_has_lost_it(
        asks in proptest::collection::vec(ask(), 1..120)
    ) {
        let mut state = upgraded(protected());
        for ask in asks {
            let before = state.clone();
            let command = command(&state, ask);
            if let Outcome::Refused(refusal) = state.run(command.clone()) {
                prop_assert_eq!(&state, &before, "refused ({}) and yet changed: {:?}", refusal, command);
            }
            check(&state);
            let is_kept = |known: &Snapshot| known.is_complete() && known.purpose == SnapshotPurpose::Person;
            for (id, _) in before.snapshots.iter().filter(|(_, known)| is_kept(known)) {
                let still = state.snapshots.get(id).is_some_and(Snapshot::is_complete);
                prop_assert!(still || may_end_snapshots(&command), "{:?} has ended {:?}", command, id);
            }
        }
    }
}

#[test]
fn a_return_changes_the_generation_id_and_takes_back_the_certificates_of_2023() {
    let mut state = upgraded(protected());
    state.must(Command::VmHardware { id: vm_id(1), change: HardwareChange::AddGenerationId });
    complete(&mut state, 1, "before");
    let old = state.vm(1).devices_of_next_start().clone();
    state.must(Command::VmDevices {
        id: vm_id(1),
        devices: crate::vm::Devices { certificates_2023: true, ..old.clone() },
    });
    state.must(revert(&state, 1));
    state.must(snapshot(1, SnapshotChange::Reverted { hosts: [H1].into(), at: state.generation(1) }));
    // This caller has read the devices before the return.
    state.must(Command::VmDevices { id: vm_id(1), devices: old.clone() });
    state.start(1, H1, true);
    let new = state.vm(1).config.devices.clone();
    assert!(new.generation_seed.is_some() && new.generation_seed != old.generation_seed && !new.certificates_2023);
    let mut then = state.vm(1).config.clone();
    then.devices.certificates_2023 = true;
    assert!(
        state.snapshot_of_backup((vm_id(1), H1), String::new(), 0, &then).unwrap().config.devices.certificates_2023
    );
    state.start(1, H1, true);
    assert_eq!(state.vm(1).config.devices, new);
}
