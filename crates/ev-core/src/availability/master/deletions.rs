//! Decides when replicas and copies of snapshots that nobody uses are deleted.
//!
//! ```text
//!   not used any more ──► kept for `deleted_kept_s` ──► a person has ordered the end of this data ──► deleted
//!                                                   └─► another host reports that it has it now ───┘
//! ```
//!
//! The pool state alone proves no copy: it calls a replica good until a write to it fails, and a VM that is off writes nothing.

use std::collections::BTreeMap;
use std::time::Duration;

use super::reports::REPORT_FRESH;
use super::view::View;
use crate::features::FeatureLevel;
use crate::ids::{DiskId, HostId, SnapshotId, VmId};
use crate::pool::{Command, HardwareChange, PoolState, SnapshotChange, SnapshotStanding};
use crate::report::AmReport;
use crate::time::Instant;
use crate::vm::{LeftBy, Vm};

/// Files that are kept, although no VM uses them. `unix_ms` tells one deletion from the next, because each can be undone and
/// repeated.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deletion {
    /// A person has deleted the VM.
    Vm { id: VmId, unix_ms: u64 },
    /// A person has removed the disk.
    Disk { vm: VmId, id: DiskId, unix_ms: u64 },
    /// The VM has left this host.
    Replicas { vm: VmId, host: HostId, unix_ms: u64 },
    /// The snapshot's VM has left this host.
    Copy { id: SnapshotId, host: HostId },
}

/// Everything that is kept.
fn deletions(state: &PoolState) -> Vec<Deletion> {
    let deleted = state.deleted.values();
    let mut all: Vec<Deletion> = deleted.map(|one| Deletion::Vm { id: one.vm.id, unix_ms: one.unix_ms }).collect();
    for vm in state.vms.values() {
        let disks = vm.removed_disks.iter().filter(|removed| !removed.is_purged);
        all.extend(disks.map(|removed| Deletion::Disk { vm: vm.id, id: removed.disk.id, unix_ms: removed.unix_ms }));
        let left = vm.kept_on.iter();
        all.extend(left.map(|(host, kept)| Deletion::Replicas { vm: vm.id, host: *host, unix_ms: kept.unix_ms }));
    }
    let taken = state.snapshots.iter().filter(|(_, snapshot)| snapshot.standing == SnapshotStanding::Taken);
    for (id, snapshot) in taken.filter(|_| state.features >= FeatureLevel::PROVED_DELETIONS) {
        let left = state.vms.get(&snapshot.vm).into_iter().flat_map(|vm| snapshot.hosts.difference(&vm.hosts));
        all.extend(left.map(|host| Deletion::Copy { id: *id, host: *host }));
    }
    all
}

/// When this host first saw each set of files that are kept.
#[derive(Debug, Default)]
pub(super) struct Deletions(BTreeMap<Deletion, Instant>);

impl Deletions {
    /// Notes when this host first saw each deletion. Every host does so, because it can become pool master.
    pub(super) fn note(&mut self, now: Instant, state: &PoolState) {
        let since = |deletion| (deletion, self.0.get(&deletion).copied().unwrap_or(now));
        self.0 = deletions(state).into_iter().map(since).collect();
    }

    /// Deletes what has been kept long enough. The time of day is not used, because a wrong clock would end that time early. So
    /// the time begins again when the daemon restarts.
    pub(super) fn settle(&self, view: View<'_>, out: &mut Vec<Command>) {
        let kept = Duration::from_secs(view.state.settings.deleted_kept_s);
        let is_due = |deletion: Deletion, since| view.now.since(since) >= kept || cannot_wait(view, deletion);
        let due = self.0.iter().filter(|(deletion, since)| is_due(**deletion, **since));
        out.extend(due.filter_map(|(deletion, _)| delete(view, *deletion)));
    }
}

/// Whether a copy of data that still exists elsewhere is useless, or takes space that running VMs need.
fn cannot_wait(view: View<'_>, deletion: Deletion) -> bool {
    let is_short = |host| view.findings.storage().get(&host).is_some_and(|storage| storage.is_short());
    match deletion {
        Deletion::Replicas { vm, host, .. } => {
            let kept = view.state.vms.get(&vm).and_then(|vm| vm.kept_on.get(&host));
            is_short(host) || kept.is_some_and(|kept| kept.why == LeftBy::CancelledMove)
        }
        Deletion::Copy { host, .. } => is_short(host),
        Deletion::Vm { .. } | Deletion::Disk { .. } => false,
    }
}

/// The command that deletes these files. `None`: they may be the last good copy of something that is still wanted.
///
/// The pool master deletes no replica, and no copy of a person's snapshot, in any other way.
pub(super) fn delete(view: View<'_>, deletion: Deletion) -> Option<Command> {
    let state = view.state;
    match deletion {
        Deletion::Vm { id, .. } => {
            let vm = &state.deleted.get(&id)?.vm;
            let is_wanted = vm.config.disks.iter().any(|disk| vm.has_only_copy_of(disk));
            (!is_wanted).then_some(Command::VmPurge { id })
        }
        Deletion::Disk { vm, id, .. } => {
            let vm = state.vms.get(&vm).filter(|vm| vm.reverting.is_none())?;
            vm.removed_disks.iter().find(|removed| removed.disk.id == id && !removed.is_only_copy)?;
            Some(Command::VmHardware { id: vm.id, change: HardwareChange::PurgeDisk { disk: id } })
        }
        Deletion::Replicas { vm, host, .. } => {
            let vm = state.vms.get(&vm)?;
            let is_good = |other: &&HostId| vm.authority.holds_all_good(**other);
            vm.hosts.iter().filter(is_good).find_map(|other| proof(view, vm, *other))?;
            Some(Command::VmRelease { id: vm.id, host, if_generation: vm.authority.generation })
        }
        Deletion::Copy { id, host } => {
            // An export or a new VM may be reading this copy.
            let is_used = state.open_jobs().any(|(_, job)| job.kind.uses(id));
            let proved_on = host_with_whole_copy(view, id).filter(|_| !is_used)?;
            Some(Command::Snapshot { id, change: SnapshotChange::Release { host, proved_on } })
        }
    }
}

/// A host of the snapshot's VM that is listed, and has just reported all files of its copy.
pub(super) fn host_with_whole_copy(view: View<'_>, id: SnapshotId) -> Option<HostId> {
    let snapshot = view.state.snapshots.get(&id)?;
    let vm = view.state.vms.get(&snapshot.vm)?;
    let has_it =
        |report: &AmReport| report.snapshots.iter().any(|copy| copy.id == id && copy.is_whole(snapshot.size_bytes()));
    vm.hosts.intersection(&snapshot.hosts).copied().find(|host| proof(view, vm, *host).is_some_and(has_it))
}

/// The report of a host that has all storages of the VM now, and has opened all its disks under the present record.
fn proof<'a>(view: View<'a>, vm: &Vm, host: HostId) -> Option<&'a AmReport> {
    let (at, report) = view.reports.last(vm.id, host)?;
    let is_new = view.now.since(at) < REPORT_FRESH && report.generation == vm.authority.generation;
    let mut folders = view.findings.folders(host).into_iter().flatten();
    let has_storages = view.findings.storage_away(host) == Some(&None)
        && !folders.any(|(id, folder)| folder.away.is_some() && vm.lies_in(host, *id));
    (is_new && has_storages && report.has_opened_disks(vm)).then_some(report)
}
