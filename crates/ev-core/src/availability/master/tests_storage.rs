//! A host's storage that runs full is an alert, and so is a VM that waits for room.

use super::tests::at;
use super::{FolderView, Master, Storage};
use crate::features::FeatureLevel;
use crate::ids::{SnapshotId, StorageId};
use crate::pool::fixtures::{H1, H2, disk_id, protect, protected, upgraded, vm_id};
use crate::pool::{Alert, Command, PoolState, Severity, SnapshotChange, SnapshotPurpose, StorageChange};
use crate::replica_place::StorageFolder;
use crate::report::{AmReport, DiskReport, GuestState, MissingRoom, ReplicaState};
use std::collections::BTreeSet;
use uuid::Uuid;

const TOTAL: u64 = 1 << 40;

fn free(percent: u64) -> Storage {
    Storage { free_bytes: TOTAL / 100 * percent, total_bytes: TOTAL }
}

/// The alerts that a master wants now, committed.
pub(super) fn alerts(master: &mut Master, state: &mut PoolState, prefix: &str) -> Vec<Alert> {
    let mut out = Vec::new();
    for host in [H1, H2] {
        master.heartbeat(at(10_000), host, super::Path(0));
    }
    master.tick(at(10_000), 5, state, &mut out);
    for command in out {
        if let Command::AlertRaise { .. } | Command::AlertClear { .. } = command {
            state.must(command);
        }
    }
    state.alerts.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(_, alert)| alert.clone()).collect()
}

#[test]
fn storage_that_runs_full_is_a_warning_then_an_error_and_the_alert_ends_with_some_distance() {
    let (mut state, mut master) = (protected(), Master::new(H2));
    master.elected(at(0));
    let steps = [
        (11, None),
        (9, Some(Severity::Warning)),
        (10, Some(Severity::Warning)),
        (4, Some(Severity::Error)),
        (5, Some(Severity::Error)),
        (7, Some(Severity::Warning)),
        (12, None),
    ];
    for (percent, expected) in steps {
        master.host_storage(H1, free(percent));
        let found = alerts(&mut master, &mut state, "storage-low/");
        assert_eq!(found.first().map(|alert| alert.severity), expected, "{percent} %: {found:?}");
    }
    master.host_storage(H1, free(1));
    alerts(&mut master, &mut state, "storage-low/");
    let mut next = Master::new(H1);
    next.elected(at(0));
    assert_eq!(alerts(&mut next, &mut state, "storage-low/").len(), 1, "a new master has not heard of that host yet");
}

#[test]
fn the_reserve_is_5_percent_and_at_least_4_gib_but_on_a_small_storage() {
    const GIB: u64 = 1 << 30;
    for (total_gib, expected_gib) in [(1_000, 50), (80, 4), (50, 4), (20, 2)] {
        let reserve = Storage { free_bytes: 0, total_bytes: total_gib * GIB }.reserve_bytes();
        assert_eq!(reserve.div_ceil(GIB), expected_gib, "{total_gib} GiB");
    }
}

#[test]
fn the_alert_of_a_full_storage_names_the_command_that_deletes_the_largest_snapshot() {
    let (mut state, mut master) = (upgraded(protected()), Master::new(H2));
    master.elected(at(0));
    let id = |number| SnapshotId(Uuid::from_u128(number));
    for number in 1..=2 {
        let (name, hosts) = (format!("s{number}"), BTreeSet::from([H1]));
        let begin = SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose: SnapshotPurpose::Person };
        let taken = SnapshotChange::Taken { unix_ms: 5, not_quiesced: None, off_at: None };
        for change in [begin, taken] {
            state.must(Command::Snapshot { id: id(number), change });
        }
    }
    master.host_storage(H1, free(4));
    master.host_snapshots(H1, [(id(1), 5 << 20), (id(2), 9 << 20), (id(3), 99 << 20)].into());
    let found = alerts(&mut master, &mut state, "storage-low/");
    let [alert] = found.as_slice() else { panic!("{found:?}") };
    let expected = "To free 9 MiB: ev snapshot-delete vm1 s2. To free 5 MiB: ev snapshot-delete vm1 s1";
    assert!(alert.action.ends_with(expected), "{alert:?}");
}

#[test]
fn a_full_storage_costs_own_snapshots_then_the_oldest_deleted_vm_and_no_snapshot_of_a_person() {
    let mut state = upgraded(protected());
    protect(&mut state, 2);
    let snapshot = |number, vm, purpose| {
        let (name, hosts) = (format!("s{number}"), BTreeSet::from([H1]));
        Command::Snapshot {
            id: SnapshotId(Uuid::from_u128(number)),
            change: SnapshotChange::Begin { vm: vm_id(vm), name, hosts, purpose },
        }
    };
    state.must(snapshot(1, 2, SnapshotPurpose::Person));
    state.must(snapshot(2, 2, SnapshotPurpose::Comparison));
    state.must(Command::VmDelete { id: vm_id(1) });
    let mut master = Master::new(H2);
    master.elected(at(0));
    let mut removed = |state: &mut PoolState, percent, now_ms| {
        master.host_storage(H1, free(percent));
        let mut out = Vec::new();
        master.tick(at(now_ms), 2_000, state, &mut out);
        out.retain(|command| matches!(command, Command::VmPurge { .. } | Command::Snapshot { .. }));
        for command in out.clone() {
            state.must(command);
        }
        out
    };
    assert_eq!(removed(&mut state, 6, 10_000), []);
    let id = SnapshotId(Uuid::from_u128(2));
    assert_eq!(removed(&mut state, 4, 10_000), [Command::Snapshot { id, change: SnapshotChange::Delete }]);
    assert_eq!(removed(&mut state, 4, 30_000), [], "the host still has the snapshot");
    state.must(Command::Snapshot { id, change: SnapshotChange::Gone { host: H1, why: String::new() } });
    assert_eq!(removed(&mut state, 4, 31_000), [], "the host's report can be older than the deletion");
    assert_eq!(removed(&mut state, 4, 40_000), [Command::VmPurge { id: vm_id(1) }]);
    assert_eq!(removed(&mut state, 4, 40_000), []);
}

#[test]
fn a_vm_that_waits_for_room_is_an_alert_that_says_where_and_how_much_is_missing() {
    let (mut state, mut master) = (protected(), Master::new(H2));
    master.elected(at(0));
    let mut report = |missing_room: Option<MissingRoom>, state: &mut PoolState| {
        let disk = DiskReport { missing_room, ..DiskReport::new(disk_id(1, 0), ReplicaState::Online) };
        let record = &state.vms[&vm_id(1)].authority;
        let report = AmReport {
            vm: vm_id(1),
            host: H1,
            generation: record.generation,
            power: record.power,
            guest: GuestState::Absent,
            disks: vec![disk],
            accelerator: None,
            level3: None,
            troubles: Vec::new(),
            addresses: Vec::new(),
            inside: None,
            qemu: None,
            snapshots: Vec::new(),
            features: FeatureLevel::SUPPORTED,
        };
        master.report(at(10_000), report, state);
        alerts(&mut master, state, "vm-room/")
    };
    let missing = MissingRoom { bytes: 35 << 20, writes_wait: true };
    let found = report(Some(missing), &mut state);
    let [alert] = found.as_slice() else { panic!("{found:?}") };
    assert_eq!(alert.severity, Severity::Error);
    assert!(alert.text.contains("the VM waits") && alert.text.contains("needs 48 MiB more"), "{alert:?}");
    assert!(alert.text.contains(&state.member_name(H1)), "{alert:?}");
    assert_eq!(report(Some(MissingRoom { writes_wait: false, ..missing }), &mut state), [], "it runs again");
    assert_eq!(report(None, &mut state), []);
}

#[test]
fn each_storage_of_a_host_has_its_own_alerts() {
    let (mut state, mut master) = (upgraded(protected()), Master::new(H2));
    let id = StorageId(Uuid::from_u128(1));
    let folder = StorageFolder { id, path: "/srv/fast".to_owned() };
    state.must(Command::Storages { change: StorageChange::Add { name: "fast".to_owned(), host: H1, folder } });
    master.elected(at(0));
    master.host_storage(H1, free(50));
    master.host_storage_away(H1, None);
    let mut look = |away: Option<&str>, percent| {
        let view = FolderView { away: away.map(str::to_owned), room: Some(free(percent)) };
        master.host_folders(H1, [(id, view)].into());
        let low = alerts(&mut master, &mut state, "storage-low/");
        let away = alerts(&mut master, &mut state, "storage-away/");
        low.into_iter().chain(away).map(|alert| alert.text).collect::<Vec<_>>()
    };
    let found = look(None, 4);
    assert!(matches!(found.as_slice(), [text] if text.contains("the storage fast")), "{found:?}");
    assert_eq!(look(Some("not mounted"), 50), ["not mounted"]);
    assert_eq!(look(None, 50), [""; 0]);
}

#[test]
fn a_snapshot_that_its_host_does_not_remove_holds_up_a_purge_for_a_minute() {
    let (mut state, mut master) = (upgraded(protected()), Master::new(H2));
    protect(&mut state, 2);
    let (name, hosts, purpose) = ("own".to_owned(), BTreeSet::from([H1]), SnapshotPurpose::Comparison);
    let change = SnapshotChange::Begin { vm: vm_id(2), name, hosts, purpose };
    state.must(Command::Snapshot { id: SnapshotId(Uuid::nil()), change });
    state.must(Command::VmDelete { id: vm_id(1) });
    master.elected(at(0));
    master.host_storage(H1, free(4));
    let purges = |second: &u64| {
        let mut out = Vec::new();
        master.tick(at(second * 1_000), 2_000, &state, &mut out);
        out.contains(&Command::VmPurge { id: vm_id(1) })
    };
    assert_eq!((10..200).find(purges), Some(70));
}
