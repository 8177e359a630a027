//! The return of a VM's disks to a snapshot: when it can begin, and how it ends.

use std::collections::BTreeSet;

use super::snapshots::Snapshot;
use crate::authority::{AuthorityChange, Power};
use crate::features::FeatureLevel;
use crate::ids::{Generation, HostId, SnapshotId};
use crate::pool::authority;
use crate::pool::events::event_kind::EventKind;
use crate::pool::jobs::JobKind;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::sites::Role;
use crate::vm::Vm;

impl PoolState {
    /// Whether the disks of its VM can get the content of a snapshot now.
    ///
    /// # Errors
    /// Why not.
    pub fn check_snapshot_revert(&self, id: SnapshotId) -> Result<&Vm, Refusal> {
        let snapshot = self.snapshots.get(&id).ok_or(Refusal::NoSuchSnapshot)?;
        let vm = self.vms.get(&snapshot.vm).ok_or(Refusal::NoSuchVm)?;
        if self.role_of(vm.id) != (Role::Taking { id, is_fitted: true }) {
            self.check_owned(vm.id)?;
        }
        if !snapshot.is_complete() {
            return Err(Refusal::SnapshotIncomplete);
        }
        // While its disks go back, it can't start. So it can be asked to run again meanwhile, for example because its host is back in service.
        let can_change = self.features >= FeatureLevel::CHANGED_REVERTS;
        let stays_off = vm.reverting.is_some_and(|other| other == id || can_change) || vm.desired.is_off();
        if vm.authority.power != Power::Off || !stays_off {
            return Err(Refusal::VmRuns(vm.name.clone()));
        }
        if !can_hold_disks_of(vm, snapshot) {
            return Err(Refusal::OtherDisks(vm.name.clone()));
        }
        if snapshot.hosts.is_disjoint(&vm.hosts) {
            return Err(Refusal::SnapshotElsewhere(vm.name.clone()));
        }
        // A job that is still open would begin its own return again. Members of earlier releases wait until the other snapshot is lost.
        let is_under_way = |other: &SnapshotId| {
            if can_change {
                self.job_of_revert(*other).is_some()
            } else {
                self.snapshots.get(other).is_some_and(Snapshot::is_complete)
            }
        };
        if vm.reverting.is_some_and(|other| other != id && is_under_way(&other)) {
            return Err(Refusal::Reverting(vm.name.clone()));
        }
        Ok(vm)
    }

    /// The open job that sends disks back to this snapshot.
    fn job_of_revert(&self, id: SnapshotId) -> Option<u64> {
        let returns = |kind: &JobKind| kind.reverts_to() == Some(id);
        self.open_jobs().find(|(_, job)| returns(&job.kind)).map(|(number, _)| number)
    }

    pub(super) fn begin_snapshot_revert(&mut self, id: SnapshotId, off_at: Generation) -> Result<(), Refusal> {
        let vm = self.check_snapshot_revert(id)?;
        if vm.authority.generation != off_at {
            return Err(Refusal::SnapshotDisturbed);
        }
        let vm = vm.id;
        self.check_snapshots_saved(vm)?;
        if let Some(vm) = self.vms.get_mut(&vm) {
            vm.reverting = Some(id);
            // Leaves out the number of `Vm::history_of_revert`.
            vm.authority.generation = vm.authority.generation.next().next();
        }
        Ok(())
    }

    pub(in crate::pool) fn end_snapshot_revert(
        &mut self,
        id: SnapshotId,
        hosts: &BTreeSet<HostId>,
        at: Generation,
    ) -> Result<(), Refusal> {
        let vm = self.vms.values_mut().find(|vm| vm.reverting == Some(id)).ok_or(Refusal::NoSuchSnapshot)?;
        if vm.authority.generation != at {
            return Err(Refusal::Superseded(vm.authority.clone()));
        }
        if hosts.is_empty() || !hosts.is_subset(&vm.hosts) {
            return Err(Refusal::NotAHostOfTheVm);
        }
        vm.authority = authority::restored(vm, hosts);
        vm.renew_generation_id();
        // BitLocker in the snapshot would ask for its recovery key if the next start added certificates.
        let had_them = self.snapshots.get(&id).is_some_and(|snapshot| snapshot.config.devices.certificates_2023);
        for devices in std::iter::once(&mut vm.config.devices).chain(&mut vm.next_devices) {
            devices.certificates_2023 = had_them;
        }
        vm.reverting = None;
        Ok(())
    }

    /// Ends the return to a snapshot. The VM keeps the disks of `host` as they are. The snapshot and its copies stay,
    /// so the VM can go back to the snapshot later.
    pub(super) fn give_up_snapshot_revert(
        &mut self,
        unix_ms: u64,
        id: SnapshotId,
        (host, at): (HostId, Generation),
        by_job: Option<u64>,
    ) -> Result<(), Refusal> {
        // Another job that is still open would begin the return again.
        match (self.job_of_revert(id), by_job) {
            (Some(open), _) if by_job != Some(open) => return Err(Refusal::SnapshotInUse(open)),
            (None, Some(job)) => return Err(Refusal::JobIsOver(job)),
            _ => {}
        }
        let host_name = self.member_name(host);
        let vm = self.vms.values_mut().find(|vm| vm.reverting == Some(id)).ok_or(Refusal::NoSuchSnapshot)?;
        if vm.authority.generation != at {
            return Err(Refusal::Superseded(vm.authority.clone()));
        }
        let loses_writes = !vm.authority.holds_all_good(host);
        vm.authority = authority::changed(vm, &AuthorityChange::Revert { host }, false)?;
        vm.reverting = None;
        let (vm, name) = (vm.id, vm.name.clone());
        let kind = if loses_writes {
            EventKind::VmReverted { host: host_name }
        } else {
            EventKind::SnapshotRevertEnded { host: host_name }
        };
        self.add_event(unix_ms, name, kind);
        self.end_revert(unix_ms, vm, host);
        Ok(())
    }
}

/// # Errors
/// The VM's disks are going back to a snapshot.
pub(in crate::pool) fn check_not_reverting(vm: &Vm) -> Result<(), Refusal> {
    if vm.reverting.is_some() { Err(Refusal::Reverting(vm.name.clone())) } else { Ok(()) }
}

/// Whether the VM has the same disks. They may have grown since.
fn can_hold_disks_of(vm: &Vm, snapshot: &Snapshot) -> bool {
    let mut pairs = vm.config.all_disks().zip(snapshot.config.all_disks());
    vm.config.all_disks().count() == snapshot.config.all_disks().count()
        && pairs
            .all(|((here, now), (there, then))| (here, now.id) == (there, then.id) && now.size_bytes >= then.size_bytes)
}
