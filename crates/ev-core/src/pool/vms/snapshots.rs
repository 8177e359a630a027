//! Snapshots: all disks of a VM at one instant. The pool state knows each one, and which hosts have a complete copy.
//!
//! ```text
//!  nothing ── Begin ──► Asked ── Taken: writes continue ──► Taken ── Complete{host}: it can be used ──┐
//!                         │                                 │  ▲                                      │
//!       Begin of another  │                          Delete │  └──────────────────────────────────────┘
//!       one of its name   ▼                                 ▼
//!                       Deleted: each host removes its files ── Gone{host} of the last host ──► nothing
//! ```
//!
//! - A snapshot is in the pool state before any host is asked for it. So a host has no copy that nobody knows.
//! - A copy is valid only after its host has reported it complete and that is committed.
//! - A snapshot without any copy is gone. Hosts that can have files of it, complete or not, are named until they say that they have none.
//! - A host of the VM that lacks a copy fetches it from another host.
//! - Only a person deletes a snapshot that somebody has asked for. A host that the VM leaves keeps its copy until the pool
//!   master releases it.
//! - While the disks go back to a snapshot, the VM can't start, and its authority record stays as it is. If that fails, a person
//!   can send the disks back to another snapshot, or end the return if no disk was changed.
//! - While no host has completed a snapshot, the VM keeps the disks that are being copied for it.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, SnapshotId, VmId};
use crate::pool::command::Outcome;
use crate::pool::events::event_kind::EventKind;
use crate::pool::jobs::JobEnd;
use crate::pool::names::check_name;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::vm::{Vm, VmConfig};

/// Most snapshots of one VM that people and schedules have asked for; one more is refused.
pub const SNAPSHOTS_OF_VM_MAX: usize = 64;
/// Most snapshots of a pool, with those that are being deleted; one more is refused.
pub const SNAPSHOTS_MAX: usize = 4_096;

/// A snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub vm: VmId,
    /// No other snapshot of the VM has it.
    pub name: String,
    /// The instant, in milliseconds since 1970. While it is only asked for: when that was.
    pub unix_ms: u64,
    /// `None`: the guest's file systems were at rest. Some: why not.
    pub not_quiesced: Option<String>,
    /// The VM's configuration at that instant.
    pub config: Arc<VmConfig>,
    /// The hosts whose copy is complete.
    pub hosts: BTreeSet<HostId>,
    /// The hosts that were asked for a copy and have not completed it. They can have files of it.
    pub unfinished: BTreeSet<HostId>,
    pub standing: SnapshotStanding,
    #[serde(default)]
    pub purpose: SnapshotPurpose,
    /// A person has asked for one copy only.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_single: bool,
}

/// See the module's picture.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SnapshotStanding {
    Asked,
    Taken,
    Deleted,
}

/// The purpose of a snapshot.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SnapshotPurpose {
    /// A person or a schedule has asked for it.
    #[default]
    Person,
    /// Evenkeel compares its copies, and then deletes it.
    Comparison,
    /// Evenkeel backs it up. It may stay until the next backup, which then reads only the changes.
    Backup,
    /// A standby site reads it. It stays until the next round, which then sends only the changes.
    Standby,
}

/// What happens to a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SnapshotChange {
    /// These hosts are about to be asked for a copy.
    Begin {
        vm: VmId,
        name: String,
        hosts: BTreeSet<HostId>,
        purpose: SnapshotPurpose,
    },
    /// The instant is fixed. `off_at` is the record under which the VM was off when its hosts were asked, one after the other. Under another
    /// record it may have been started in between, and their copies may differ.
    Taken {
        unix_ms: u64,
        not_quiesced: Option<String>,
        off_at: Option<Generation>,
    },
    /// The host has reported a complete copy.
    Complete {
        host: HostId,
    },
    /// The host has restored a backup with the disks of `config`, and is about to put it in its place.
    Restored {
        vm: VmId,
        name: String,
        host: HostId,
        unix_ms: u64,
        config: Box<VmConfig>,
    },
    /// One copy of it is enough.
    KeepSingle,
    /// The host has fetched a copy from another host, and is about to put it in its place.
    Fetched {
        host: HostId,
    },
    /// The host has no files of it.
    Gone {
        host: HostId,
        why: String,
    },
    Delete,
    /// A host that the VM has left may delete its copy, because `proved_on` has just reported its own.
    Release {
        host: HostId,
        proved_on: HostId,
    },
    /// The VM's disks are about to get the snapshot's content. `off_at` is the record under which their present state was kept. Under another record, a
    /// guest may have written since.
    Revert {
        off_at: Generation,
    },
    /// The replicas of these hosts have it. `at`: the record under which they got it.
    Reverted {
        hosts: BTreeSet<HostId>,
        at: Generation,
    },
    /// A person ends the return to the snapshot. The VM keeps the disks of this host as they are. `at`: the record
    /// under which that was decided.
    EndRevert {
        host: HostId,
        at: Generation,
    },
    /// The same, decided by the job of the return, which fails with this text.
    Abandon {
        job: u64,
        host: HostId,
        at: Generation,
        text: String,
    },
}

impl SnapshotChange {
    /// The feature level that a member needs to apply this change.
    pub(in crate::pool) fn needs(&self) -> FeatureLevel {
        match self {
            Self::Begin { purpose: SnapshotPurpose::Backup, .. } | Self::Restored { .. } => FeatureLevel::BACKUPS,
            Self::Begin { purpose: SnapshotPurpose::Standby, .. } => FeatureLevel::STANDBY_SITES,
            Self::Release { .. } => FeatureLevel::PROVED_DELETIONS,
            Self::KeepSingle | Self::Fetched { .. } => FeatureLevel::FETCHED_SNAPSHOTS,
            Self::Abandon { .. } => FeatureLevel::SAFE_BACKUPS,
            Self::Begin { .. }
            | Self::Taken { .. }
            | Self::Complete { .. }
            | Self::Gone { .. }
            | Self::Delete
            | Self::Revert { .. }
            | Self::EndRevert { .. }
            | Self::Reverted { .. } => FeatureLevel::FLOOR,
        }
    }
}

impl Snapshot {
    /// Whether the host can have files of it.
    #[must_use]
    pub fn may_be_on(&self, host: HostId) -> bool {
        self.hosts.contains(&host) || self.unfinished.contains(&host)
    }

    /// Whether it can be used.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.standing == SnapshotStanding::Taken && !self.hosts.is_empty()
    }

    /// Whether it was taken for a person or a schedule.
    #[must_use]
    pub fn is_listed(&self) -> bool {
        self.standing == SnapshotStanding::Taken && self.purpose == SnapshotPurpose::Person
    }

    /// Size of its disks.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.config.all_disks().map(|(_, disk)| disk.size_bytes).sum()
    }
}

impl PoolState {
    /// The snapshots of a VM, without deleted ones.
    pub fn snapshots_of(&self, vm: VmId) -> impl Iterator<Item = (SnapshotId, &Snapshot)> {
        let is_its = move |snapshot: &Snapshot| snapshot.vm == vm && snapshot.standing != SnapshotStanding::Deleted;
        self.snapshots.iter().filter(move |(_, snapshot)| is_its(snapshot)).map(|(id, snapshot)| (*id, snapshot))
    }

    #[must_use]
    pub fn snapshot_named(&self, vm: VmId, name: &str) -> Option<(SnapshotId, &Snapshot)> {
        self.snapshots_of(vm).find(|(_, snapshot)| snapshot.name == name)
    }

    /// The complete snapshots that a host keeps of a VM.
    pub fn snapshots_kept_on(&self, host: HostId, vm: VmId) -> impl Iterator<Item = SnapshotId> {
        self.snapshots_of(vm).filter(move |(_, snapshot)| snapshot.hosts.contains(&host)).map(|(id, _)| id)
    }

    /// The snapshots that a host must fetch from another one. While a VM moves, it is not certain which hosts it will have.
    pub fn snapshots_lacking_on(&self, host: HostId) -> impl Iterator<Item = (SnapshotId, &Snapshot)> {
        let lacks = move |snapshot: &Snapshot| {
            let Some(vm) = self.vms.get(&snapshot.vm).filter(|vm| vm.moving.is_none()) else { return false };
            let is_wanted = if snapshot.is_single {
                vm.hosts.first() == Some(&host) && !vm.hosts.iter().any(|host| snapshot.may_be_on(*host))
            } else {
                vm.hosts.contains(&host) && !snapshot.may_be_on(host)
            };
            is_wanted && snapshot.is_listed() && snapshot.is_complete()
        };
        let known = self.snapshots.iter().filter(|_| self.features >= FeatureLevel::FETCHED_SNAPSHOTS);
        known.filter(move |(_, snapshot)| lacks(snapshot)).map(|(id, snapshot)| (*id, snapshot))
    }

    /// Whether somebody can have a snapshot of this name taken. One that was only asked for gives its name away.
    ///
    /// # Errors
    /// Why not.
    pub fn check_new_snapshot(&self, vm: VmId, name: &str) -> Result<(), Refusal> {
        check_name(name)?;
        if self.snapshot_named(vm, name).is_some_and(|(_, known)| known.standing == SnapshotStanding::Taken) {
            return Err(Refusal::NameTaken(name.to_owned()));
        }
        // The copies of the disk would be lost with it, or would have different sizes.
        if let Some((job, _)) = self.device_job(vm).filter(|(_, job)| job.kind.removes_disk() || job.kind.grows_disk())
        {
            return Err(Refusal::DevicesChange(job));
        }
        let is_other = |known: &Snapshot| known.purpose == SnapshotPurpose::Person && known.name != name;
        if self.snapshots_of(vm).filter(|(_, known)| is_other(known)).count() >= SNAPSHOTS_OF_VM_MAX {
            return Err(Refusal::TooManySnapshots(SNAPSHOTS_OF_VM_MAX));
        }
        Ok(())
    }

    /// Whether all disks of a VM can be closed: no snapshot that somebody has asked for would be lost, because a host has completed each one.
    ///
    /// # Errors
    /// The snapshot that would be lost.
    pub fn check_snapshots_saved(&self, vm: VmId) -> Result<(), Refusal> {
        let is_open = |known: &Snapshot| known.purpose == SnapshotPurpose::Person && known.hosts.is_empty();
        let Some((_, open)) = self.snapshots_of(vm).find(|(_, known)| is_open(known)) else { return Ok(()) };
        let vm = self.vms.get(&vm).map_or_else(|| vm.to_string(), |vm| vm.name.clone());
        Err(Refusal::SnapshotIsFilled { vm, name: open.name.clone() })
    }

    pub(in crate::pool) fn change_snapshot(
        &mut self,
        unix_ms: u64,
        id: SnapshotId,
        change: SnapshotChange,
    ) -> Result<Outcome, Refusal> {
        match change {
            SnapshotChange::Begin { vm, name, hosts: unfinished, purpose } => {
                self.check_has_own_data(vm)?;
                let config = Arc::new(self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?.config.clone());
                let (hosts, standing) = (BTreeSet::new(), SnapshotStanding::Asked);
                let (not_quiesced, is_single) = (None, false);
                self.begin_snapshot(
                    id,
                    Snapshot {
                        vm,
                        name,
                        unix_ms,
                        not_quiesced,
                        config,
                        hosts,
                        unfinished,
                        standing,
                        purpose,
                        is_single,
                    },
                )?;
            }
            SnapshotChange::Taken { unix_ms: at_unix_ms, not_quiesced, off_at } => {
                self.check_instant(id, off_at)?;
                let snapshot = self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?;
                snapshot.standing = SnapshotStanding::Taken;
                (snapshot.unix_ms, snapshot.not_quiesced) = (at_unix_ms, not_quiesced);
                self.add_snapshot_event(unix_ms, id, |name| EventKind::SnapshotTaken { name });
            }
            SnapshotChange::Restored { vm, name, host, unix_ms, config } => {
                self.check_owned(vm)?;
                self.begin_snapshot(id, self.snapshot_of_backup((vm, host), name, unix_ms, &config)?)?;
            }
            SnapshotChange::Complete { host } => self.complete_snapshot(id, host)?,
            SnapshotChange::KeepSingle => self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?.is_single = true,
            SnapshotChange::Fetched { host } => self.fetched_snapshot(id, host)?,
            SnapshotChange::Gone { host, why } => self.lose_snapshot(unix_ms, id, host, &why)?,
            SnapshotChange::Delete => {
                self.check_unused(id)?;
                self.add_snapshot_event(unix_ms, id, |name| EventKind::SnapshotDeleted { name });
                self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?.standing = SnapshotStanding::Deleted;
            }
            SnapshotChange::Release { host, proved_on } => self.release_snapshot(id, host, proved_on)?,
            SnapshotChange::Revert { off_at } => self.begin_snapshot_revert(id, off_at)?,
            SnapshotChange::Reverted { hosts, at } => {
                self.end_snapshot_revert(id, &hosts, at)?;
                self.add_snapshot_event(unix_ms, id, |name| EventKind::SnapshotReverted { name });
            }
            SnapshotChange::EndRevert { host, at } => self.give_up_snapshot_revert(unix_ms, id, (host, at), None)?,
            SnapshotChange::Abandon { job, host, at, text } => {
                self.give_up_snapshot_revert(unix_ms, id, (host, at), Some(job))?;
                self.end_job(job, JobEnd { unix_ms, is_done: false, text, replaced_by: None });
            }
        }
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn begin_snapshot(&mut self, id: SnapshotId, new: Snapshot) -> Result<(), Refusal> {
        if new.purpose == SnapshotPurpose::Person {
            self.check_new_snapshot(new.vm, &new.name)?;
        }
        if self.snapshots.len() >= SNAPSHOTS_MAX {
            return Err(Refusal::TooMany(SNAPSHOTS_MAX));
        }
        let has_hosts = self.vms.get(&new.vm).is_some_and(|vm| new.unfinished.is_subset(&vm.hosts));
        if new.unfinished.is_empty() || !has_hosts {
            return Err(Refusal::NotAHostOfTheVm);
        }
        if self.snapshots.contains_key(&id) {
            return Err(Refusal::NameTaken(id.to_string()));
        }
        // An earlier pool master has begun it and did not get further.
        let is_older = |old: &&mut Snapshot| (old.vm, old.purpose) == (new.vm, new.purpose) && old.name == new.name;
        for old in self.snapshots.values_mut().filter(is_older) {
            old.standing = SnapshotStanding::Deleted;
        }
        self.note_scheduled_snapshot(id, new.vm, &new.name);
        self.snapshots.insert(id, new);
        Ok(())
    }

    /// Whether all copies show the same instant, with the disks that the record of the snapshot names.
    fn check_instant(&self, id: SnapshotId, off_at: Option<Generation>) -> Result<(), Refusal> {
        let asked = self.snapshots.get(&id).filter(|snapshot| snapshot.standing == SnapshotStanding::Asked);
        let snapshot = asked.ok_or(Refusal::NoSuchSnapshot)?;
        let vm = self.vms.get(&snapshot.vm).ok_or(Refusal::NoSuchVm)?;
        let stayed_off = off_at.is_none_or(|off_at| vm.authority.generation == off_at);
        if stayed_off && has_disks_of(vm, snapshot) { Ok(()) } else { Err(Refusal::SnapshotDisturbed) }
    }

    fn complete_snapshot(&mut self, id: SnapshotId, host: HostId) -> Result<(), Refusal> {
        let taken = self.snapshots.get_mut(&id).filter(|snapshot| snapshot.standing == SnapshotStanding::Taken);
        let snapshot = taken.ok_or(Refusal::NoSuchSnapshot)?;
        let vm = self.vms.get(&snapshot.vm).filter(|vm| vm.hosts.contains(&host)).ok_or(Refusal::NotAHostOfTheVm)?;
        snapshot.unfinished.remove(&host);
        snapshot.hosts.insert(host);
        // All members must get the same state, and those of earlier releases give up the copy on a host that the VM has left.
        if self.features < FeatureLevel::PROVED_DELETIONS {
            snapshot.hosts.retain(|host| vm.hosts.contains(host));
        }
        Ok(())
    }

    fn fetched_snapshot(&mut self, id: SnapshotId, host: HostId) -> Result<(), Refusal> {
        if !self.snapshots_lacking_on(host).any(|(lacking, _)| lacking == id) {
            return Err(Refusal::SnapshotDisturbed);
        }
        self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?.unfinished.insert(host);
        Ok(())
    }

    fn release_snapshot(&mut self, id: SnapshotId, host: HostId, proved_on: HostId) -> Result<(), Refusal> {
        let snapshot = self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?;
        let vm = self.vms.get(&snapshot.vm).ok_or(Refusal::NoSuchVm)?;
        if vm.hosts.contains(&host) || !vm.hosts.contains(&proved_on) || !snapshot.hosts.contains(&proved_on) {
            return Err(Refusal::SnapshotDisturbed);
        }
        snapshot.hosts.remove(&host);
        Ok(())
    }

    fn lose_snapshot(&mut self, unix_ms: u64, id: SnapshotId, host: HostId, why: &str) -> Result<(), Refusal> {
        let host_name = self.member_name(host);
        let snapshot = self.snapshots.get_mut(&id).ok_or(Refusal::NoSuchSnapshot)?;
        if !(snapshot.hosts.remove(&host) | snapshot.unfinished.remove(&host)) {
            return Ok(());
        }
        let is_last = snapshot.hosts.is_empty() && snapshot.unfinished.is_empty();
        let (host, why) = (host_name, why.to_owned());
        self.add_snapshot_event(unix_ms, id, |name| EventKind::SnapshotLost { name, host, why, is_last });
        if is_last {
            self.snapshots.remove(&id);
        }
        Ok(())
    }

    pub(crate) fn check_unused(&self, id: SnapshotId) -> Result<(), Refusal> {
        let known = self.snapshots.get(&id).filter(|snapshot| snapshot.standing != SnapshotStanding::Deleted);
        let snapshot = known.ok_or(Refusal::NoSuchSnapshot)?;
        if let Some((job, _)) = self.open_jobs().find(|(_, job)| job.kind.uses(id)) {
            return Err(Refusal::SnapshotInUse(job));
        }
        if let Some(drill) = self.running_drill().filter(|drill| drill.copies.get(&snapshot.vm) == Some(&id)) {
            return Err(Refusal::SnapshotInUse(drill.job));
        }
        match self.vms.get(&snapshot.vm).filter(|vm| vm.reverting == Some(id) || self.starts_from(vm.id, id)) {
            Some(vm) => Err(Refusal::Reverting(vm.name.clone())),
            None => Ok(()),
        }
    }

    /// A VM has other hosts now. A host that it has left completes no copy. Below feature level 9, that host keeps a copy
    /// only if no host of the VM has one.
    pub(in crate::pool) fn place_snapshots(&mut self, unix_ms: u64, vm: VmId, hosts: &BTreeSet<HostId>) {
        let mut lost = Vec::new();
        let awaits_proof = self.features >= FeatureLevel::PROVED_DELETIONS;
        for (id, snapshot) in self.snapshots.iter_mut().filter(|(_, snapshot)| snapshot.vm == vm) {
            if snapshot.standing != SnapshotStanding::Taken || !(awaits_proof || snapshot.hosts.is_disjoint(hosts)) {
                snapshot.hosts.retain(|host| hosts.contains(host));
            }
            let left = snapshot.unfinished.difference(hosts).next().copied();
            snapshot.unfinished.retain(|host| hosts.contains(host));
            if snapshot.hosts.is_empty() && snapshot.unfinished.is_empty() {
                lost.extend(left.map(|host| (*id, host)));
            }
        }
        for (id, host) in lost {
            let (host, why) = (self.member_name(host), "the VM left this host before the copy was complete".to_owned());
            self.add_snapshot_event(unix_ms, id, |name| EventKind::SnapshotLost { name, host, why, is_last: true });
        }
        self.drop_lost_snapshots();
    }

    /// A host has left the pool, and its copies with it.
    pub(in crate::pool) fn forget_snapshots_on(&mut self, host: HostId) {
        for snapshot in self.snapshots.values_mut() {
            snapshot.hosts.remove(&host);
            snapshot.unfinished.remove(&host);
        }
        self.drop_lost_snapshots();
    }

    fn drop_lost_snapshots(&mut self) {
        self.snapshots.retain(|_, snapshot| !(snapshot.hosts.is_empty() && snapshot.unfinished.is_empty()));
    }

    /// No event reports a snapshot that Evenkeel takes for its own use, or a snapshot that was requested but not taken.
    fn add_snapshot_event(&mut self, unix_ms: u64, id: SnapshotId, kind: impl FnOnce(String) -> EventKind) {
        let listed = self.snapshots.get(&id).filter(|snapshot| snapshot.is_listed());
        let Some((vm, name)) = listed.map(|snapshot| (snapshot.vm, snapshot.name.clone())) else { return };
        let deleted = || self.deleted.get(&vm).map(|deleted| &deleted.vm);
        let object = self.vms.get(&vm).or_else(deleted).map_or_else(|| vm.to_string(), |vm| vm.name.clone());
        self.add_event(unix_ms, object, kind(name));
    }
}

/// Where the replicas lie, and whether a running guest has the disks, makes no difference.
fn has_disks_of(vm: &Vm, snapshot: &Snapshot) -> bool {
    let disks = |config: &VmConfig| -> Vec<(usize, DiskId, u64)> {
        config.all_disks().map(|(place, disk)| (place, disk.id, disk.size_bytes)).collect()
    };
    disks(&vm.config) == disks(&snapshot.config)
}
