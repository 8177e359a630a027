//! No replica and no copy of a snapshot is deleted only because the pool state names another one.

use std::collections::BTreeSet;

use proptest::prelude::*;
use uuid::Uuid;

use super::tests::{at, report};
use super::{Master, Storage};
use crate::authority::AuthorityChange;
use crate::ids::{Generation, SnapshotId};
use crate::pool::fixtures::{H1, H2, disk_id, place, protected, upgraded, vm_id};
use crate::pool::{Command, Disposal, FilesOwner, HardwareChange, PoolState, Refusal, SnapshotChange, SnapshotPurpose};
use crate::replica_place::{GivenReplica, ReplicaPlace};
use crate::report::{AmReport, DiskReport, GuestState, ReplicaState, SnapshotCopy, SnapshotStage};
use crate::vm::{Device, Level};

const DAY_MS: u64 = 24 * 3_600 * 1_000;
const SNAPSHOT: SnapshotId = SnapshotId(Uuid::from_u128(7));

struct Bench {
    state: PoolState,
    master: Master,
}

impl Bench {
    fn new(state: PoolState) -> Self {
        let mut master = Master::new(H2);
        master.elected(at(0));
        master.host_storage_away(H1, None);
        let mut bench = Self { state, master };
        bench.tick(0);
        bench
    }

    /// The VM has a snapshot on both hosts, and has left host 2.
    fn unprotected() -> Self {
        let mut state = upgraded(protected());
        let (name, hosts, purpose) = ("monday".to_owned(), BTreeSet::from([H1, H2]), SnapshotPurpose::Person);
        for change in [
            SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose },
            SnapshotChange::Taken { unix_ms: 5, not_quiesced: None, off_at: None },
            SnapshotChange::Complete { host: H1 },
            SnapshotChange::Complete { host: H2 },
        ] {
            state.must(Command::Snapshot { id: SNAPSHOT, change });
        }
        state.must(place(1, Level::Unprotected, &[H1]));
        Self::new(state)
    }

    /// What a sound host 1 reports.
    fn sound(&self) -> AmReport {
        AmReport {
            disks: vec![DiskReport::new(disk_id(1, 0), ReplicaState::Online)],
            snapshots: vec![SnapshotCopy { id: SNAPSHOT, stage: SnapshotStage::Complete, file_bytes: Some(1 << 30) }],
            ..report(&self.state, 1, H1, GuestState::Absent)
        }
    }

    fn tick(&mut self, now_ms: u64) {
        let mut out = Vec::new();
        self.master.tick(at(now_ms), DAY_MS, &self.state, &mut out);
        for command in out {
            self.state.run(command);
        }
    }

    /// What host 2 may do with its files after this report.
    fn after(&mut self, now_ms: u64, report: AmReport) -> Disposal {
        self.master.report(at(now_ms), report, &self.state);
        self.tick(now_ms);
        self.disposal()
    }

    fn disposal(&self) -> Disposal {
        let owner = FilesOwner { pool: self.state.pool.as_ref().unwrap().id, host: H2, vm: vm_id(1) };
        self.state.disposal(H2, vm_id(1), Some(&owner))
    }
}

#[test]
fn a_host_keeps_the_files_of_a_vm_that_has_left_it_for_a_day() {
    let mut bench = Bench::unprotected();
    assert_eq!(bench.after(DAY_MS - 1, bench.sound()), Disposal::Keep);
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H1, H2].into());
    assert_eq!(bench.after(DAY_MS, bench.sound()), Disposal::Remove);
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H1].into());
}

#[test]
fn a_snapshot_stays_on_the_old_host_if_the_remaining_one_does_not_report_its_copy() {
    let mut bench = Bench::unprotected();
    for now_ms in [DAY_MS, DAY_MS + 60_000] {
        let without_copy = AmReport { snapshots: Vec::new(), ..bench.sound() };
        assert_eq!(bench.after(now_ms, without_copy), Disposal::KeepSnapshots);
    }
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H2].into());
}

#[test]
fn a_copy_that_is_too_short_or_was_not_measured_proves_nothing() {
    for file_bytes in [Some(1), None] {
        let mut bench = Bench::unprotected();
        let mut said = bench.sound();
        said.snapshots[0].file_bytes = file_bytes;
        assert_eq!(bench.after(DAY_MS, said), Disposal::KeepSnapshots);
    }
}

#[test]
fn a_copy_that_is_too_short_stays_listed_until_the_other_host_has_reported_a_whole_one() {
    let mut bench = Bench::unprotected();
    bench.state.must(place(1, Level::Component, &[H1, H2]));
    let mut short = AmReport { host: H2, ..bench.sound() };
    short.snapshots[0].file_bytes = Some(1);
    bench.after(1_000, short);
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H1, H2].into());
    bench.after(2_000, bench.sound());
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H1].into());
}

#[test]
fn a_release_that_comes_late_is_refused() {
    let mut bench = Bench::unprotected();
    let release = Command::VmRelease { id: vm_id(1), host: H2, if_generation: bench.state.generation(1) };
    bench.state.start(1, H1, true);
    assert!(matches!(bench.state.must_refuse(release), Refusal::Superseded(_)));
    let snapshot = |change| Command::Snapshot { id: SNAPSHOT, change };
    bench.state.must(snapshot(SnapshotChange::Gone { host: H1, why: String::new() }));
    bench.state.must_refuse(snapshot(SnapshotChange::Release { host: H2, proved_on: H1 }));
    assert_eq!(bench.disposal(), Disposal::Keep);
}

#[test]
fn a_host_that_gets_the_vm_again_keeps_its_files_for_good() {
    let mut bench = Bench::unprotected();
    bench.state.must(place(1, Level::Component, &[H1, H2]));
    assert!(bench.state.vm(1).kept_on.is_empty());
    assert_eq!(bench.after(2 * DAY_MS, bench.sound()), Disposal::Keep);
    assert_eq!(bench.state.snapshots[&SNAPSHOT].hosts, [H1, H2].into());
}

/// The VM's disk is a person's file on host 1, which lacks writes unless `is_newest`.
fn with_own_file(is_newest: bool) -> PoolState {
    let mut state = upgraded(protected());
    let given = GivenReplica { path: "/srv/disk.raw".to_owned(), device: None, overwrites: None };
    state.vms.get_mut(&vm_id(1)).unwrap().config.disks[0].storages.insert(H1, ReplicaPlace::Given(given));
    if !is_newest {
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
    }
    state
}

#[test]
fn only_a_person_purges_the_writes_that_a_persons_own_file_lacks() {
    let full = Storage { total_bytes: 100 << 30, free_bytes: 0 };
    let remove = HardwareChange::Remove { device: Device::Disk(disk_id(1, 0)), released: None };
    for is_newest in [true, false] {
        for command in
            [Command::VmDelete { id: vm_id(1) }, Command::VmHardware { id: vm_id(1), change: remove.clone() }]
        {
            let mut state = with_own_file(is_newest);
            state.must(command);
            let mut bench = Bench::new(state);
            bench.master.host_storage(H2, full);
            bench.tick(365 * DAY_MS);
            let has_disk = bench.state.vms.values().flat_map(|vm| &vm.removed_disks).any(|disk| !disk.is_purged);
            assert_eq!(has_disk || !bench.state.deleted.is_empty(), !is_newest);
        }
    }
}

proptest! {
    #[test]
    fn files_are_released_only_for_a_fresh_report_of_open_disks(
        local in prop_oneof![3 => Just(ReplicaState::Online), 1 => Just(ReplicaState::Failed), 1 => Just(ReplicaState::Copying)],
        age_ms in 0_u64..8_000,
        [has_disk, knows_record, has_storage, is_over] in proptest::array::uniform4(proptest::bool::weighted(0.8)),
        is_short: bool,
    ) {
        let mut bench = Bench::unprotected();
        let now_ms = if is_over { 2 * DAY_MS } else { DAY_MS / 2 };
        let mut said = bench.sound();
        said.disks[0].local = local;
        said.disks.retain(|_| has_disk);
        if !knows_record {
            said.generation = Generation(1);
        }
        bench.master.report(at(now_ms - age_ms), said, &bench.state);
        bench.master.host_storage_away(H1, (!has_storage).then(|| "it is not mounted".to_owned()));
        let free_bytes = if is_short { 0 } else { 50 << 30 };
        bench.master.host_storage(H2, Storage { total_bytes: 100 << 30, free_bytes });
        bench.tick(now_ms);
        let is_proved = local == ReplicaState::Online && age_ms < 5_000 && has_disk && knows_record && has_storage;
        let expected = if is_proved && (is_over || is_short) { Disposal::Remove } else { Disposal::Keep };
        prop_assert_eq!(bench.disposal(), expected);
    }
}
