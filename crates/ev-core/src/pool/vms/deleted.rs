//! Deleted VMs, whose disks are kept for a while, and what a host may do with the files of a VM that is not its own.
//!
//! ```text
//!   in use ──VmDelete──► deleted ──VmPurge──► purged: only the identity is remembered
//!      ▲                    │
//!      └─────VmRestore──────┘
//! ```
//!
//! A host removes a VM's files only if the pool state says that this VM was purged, or that it has left this host and the pool
//! master has released the replicas here. Files of which the pool state knows nothing may be the last copy of a disk: a host that
//! joined another pool holds such files, and so does every host of a pool whose state was lost. They are put aside.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::VMS_MAX;
use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::{Generation, HostId, PoolId, VmId};
use crate::pool::authority;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::report::Stranger;
use crate::vm::{Desired, KeptReplicas, LeftBy, Level, Vm};

/// Most deleted VMs whose disks are kept; one more is refused.
pub const DELETED_MAX: usize = 1_000;
/// Most identities of purged VMs; the oldest is forgotten for one more, and files of it are then put aside.
pub const PURGED_MAX: usize = 10_000;

/// A deleted VM whose disks are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedVm {
    /// As it was.
    pub vm: Vm,
    /// When it was deleted, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// Which VM of which pool the files in a folder belong to, by the configuration that lies beside them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct FilesOwner {
    pub pool: PoolId,
    /// The number that the host had when the files were made.
    pub host: HostId,
    pub vm: VmId,
}

/// What a host may do with the files of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Disposal {
    /// The VM runs here, could be restored, or has too few good replicas elsewhere, also of a removed disk.
    Keep,
    /// Only the snapshots that the pool state lists here are needed: no host of the VM has a copy of them.
    KeepSnapshots,
    /// Nobody needs them any more.
    Remove,
    PutAside(Stranger),
}

impl PoolState {
    /// What host `me` may do with the files of `vm`. Ask only a state that is up to date.
    #[must_use]
    pub fn disposal(&self, me: HostId, vm: VmId, owner: Option<&FilesOwner>) -> Disposal {
        let Some(owner) = owner.filter(|owner| owner.vm == vm) else { return Disposal::PutAside(Stranger::NoOwner) };
        if self.pool.as_ref().is_none_or(|pool| pool.id != owner.pool) {
            return Disposal::PutAside(Stranger::OtherPool);
        }
        if owner.host != me {
            return Disposal::PutAside(Stranger::EarlierMembership);
        }
        if let Some(vm) = self.vms.get(&vm) {
            let is_kept = vm.hosts.contains(&me) || vm.kept_on.contains_key(&me);
            return if is_kept || !has_enough_replicas(vm) || vm.keeps_removed_disk_on(me) {
                Disposal::Keep
            } else if self.snapshots_kept_on(me, vm.id).next().is_some() {
                Disposal::KeepSnapshots
            } else {
                Disposal::Remove
            };
        }
        if self.deleted.contains_key(&vm) {
            Disposal::Keep
        } else if self.purged.contains_key(&vm) {
            Disposal::Remove
        } else {
            Disposal::PutAside(Stranger::UnknownVm)
        }
    }

    /// Whether people get their files and devices on host `me` back, although the host still keeps its own files of the VM.
    #[must_use]
    pub fn gives_back_early(&self, me: HostId, vm: VmId) -> bool {
        let is_placed_elsewhere = |vm: &&Vm| vm.kept_on.get(&me).is_some_and(|kept| kept.why == LeftBy::Placement);
        self.vms.get(&vm).filter(is_placed_elsewhere).is_some_and(has_enough_replicas)
    }

    /// A VM has other hosts. Those that it has left keep their replicas until [`Self::release_replicas`].
    pub(in crate::pool) fn keep_replicas(&self, old: &Vm, new: &mut Vm, kept: KeptReplicas) {
        // All members must get the same state, and those of earlier releases keep no such list.
        if self.features >= FeatureLevel::PROVED_DELETIONS {
            new.kept_on.extend(old.hosts.iter().map(|host| (*host, kept)));
            new.kept_on.retain(|host, _| !new.hosts.contains(host) && self.members.contains_key(host));
        }
    }

    /// `seen`: the record under which another host has proved its replicas.
    pub(in crate::pool) fn release_replicas(
        &mut self,
        id: VmId,
        host: HostId,
        seen: Generation,
    ) -> Result<Outcome, Refusal> {
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        if vm.authority.generation != seen {
            return Err(Refusal::Superseded(vm.authority.clone()));
        }
        vm.kept_on.remove(&host);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn delete_vm(&mut self, id: VmId, unix_ms: u64) -> Result<Outcome, Refusal> {
        let vm = self.vms.get(&id).ok_or(Refusal::NoSuchVm)?;
        if vm.authority.power != Power::Off || vm.desired == Desired::Running {
            return Err(Refusal::VmRuns(vm.name.clone()));
        }
        if vm.moving.is_some() {
            return Err(Refusal::Moves(vm.name.clone()));
        }
        if self.deleted.len() >= DELETED_MAX {
            return Err(Refusal::TooManyDeleted(DELETED_MAX));
        }
        for (_, disk) in vm.config.all_disks() {
            self.compared.remove(&disk.id);
        }
        if let Some(vm) = self.vms.remove(&id) {
            self.deleted.insert(id, DeletedVm { vm, unix_ms });
        }
        Ok(Outcome::Done)
    }

    /// Brings a deleted VM back, off, with the replicas of those hosts that are still members.
    pub(in crate::pool) fn restore_vm(&mut self, id: VmId, name: Option<String>) -> Result<Outcome, Refusal> {
        let mut vm = self.deleted.get(&id).ok_or(Refusal::NoSuchDeletedVm)?.vm.clone();
        vm.name = name.unwrap_or(vm.name);
        self.check_vm_name(&vm.name)?;
        // A network that was removed and added again has another identity and the same bridge.
        for nic in &mut vm.config.nics {
            let network = self.networks.values().find(|network| network.bridge == nic.bridge);
            nic.network = network.ok_or_else(|| Refusal::NetworkRemoved(nic.bridge.clone()))?.id;
        }
        self.check_config(&vm.config)?;
        vm.number = self.free_number().ok_or(Refusal::TooMany(VMS_MAX))?;
        let hosts: BTreeSet<HostId> =
            vm.hosts.iter().copied().filter(|host| self.hosts().any(|member| member.id == *host)).collect();
        if hosts.is_empty() {
            return Err(Refusal::NoGoodReplicaLeft);
        }
        let level = if hosts == vm.hosts { vm.level } else { Level::Unprotected };
        let mut restored = Vm { level, hosts, desired: Desired::Shutdown, ..vm.clone() };
        restored.authority = authority::placed(&vm, &restored, self.features)?;
        self.deleted.remove(&id);
        self.vms.insert(id, restored);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn purge_vm(&mut self, id: VmId, unix_ms: u64) -> Result<Outcome, Refusal> {
        self.deleted.remove(&id).ok_or(Refusal::NoSuchDeletedVm)?;
        if self.purged.len() >= PURGED_MAX {
            let oldest = self.purged.iter().min_by_key(|(_, at)| **at).map(|(id, _)| *id);
            oldest.and_then(|id| self.purged.remove(&id));
        }
        self.purged.insert(id, unix_ms);
        self.sites.custody.remove(&id);
        self.snapshots.retain(|_, snapshot| snapshot.vm != id);
        Ok(Outcome::Done)
    }
}

/// Whether the VM has as many good replicas of each disk as its level asks for.
fn has_enough_replicas(vm: &Vm) -> bool {
    let needed = if vm.level == Level::Unprotected { 1 } else { 2 };
    vm.authority.good.values().all(|good| good.len() >= needed)
}
