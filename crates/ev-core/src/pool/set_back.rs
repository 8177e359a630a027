//! Storage that came back in an older state: a snapshot was reverted, a backup restored, or an old drive put in place of the new one.
//!
//! The storage of each host's replicas holds a number, the *storage mark*. The host raises it every minute, first there and then in the pool
//! state. So a storage that shows a lower number than the pool state was set back. Its replicas lack writes that no map names, while
//! records may still call them good.
//!
//! ```text
//!   shows the known number or more ── StorageMark ──► the pool state knows the new number
//!   shows less ── StorageSetBack ──► a replica there counts only if it is the last good one
//! ```
//! The folder of each storage (`storages`) has a number of its own, since it can be set back alone.

use std::collections::BTreeMap;

use super::authority::without_replicas_on;
use super::command::Outcome;
use super::events::event_kind::EventKind;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::ids::{HostId, StorageId};
use crate::vm::Vm;

impl PoolState {
    /// The number that the storage of this host's replicas must show at least.
    #[must_use]
    pub fn storage_mark(&self, host: HostId) -> u64 {
        self.storage_marks.get(&host).copied().unwrap_or(0)
    }

    pub(super) fn raise_storage_mark(&mut self, host: HostId, mark: u64) -> Result<Outcome, Refusal> {
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        let known = self.storage_marks.entry(host).or_default();
        *known = mark.max(*known);
        Ok(Outcome::Done)
    }

    /// The same for the folders of storages on a host. Marks of folders that were removed meanwhile are ignored.
    pub(super) fn raise_folder_marks(&mut self, host: HostId, marks: &BTreeMap<StorageId, u64>) -> Outcome {
        let known: Vec<StorageId> = self.folders_on(host).map(|(_, folder)| folder.id).collect();
        for (id, mark) in marks.iter().filter(|(id, _)| known.contains(id)) {
            let known = self.folder_marks.entry(*id).or_default();
            *known = (*mark).max(*known);
        }
        Outcome::Done
    }

    /// Replicas on the host no longer count if the other host has good ones. A last good one still counts: nobody has a newer state. With a
    /// folder of a storage, this concerns only the VMs that have a disk there, but all disks of these: one host still holds all of them then.
    pub(super) fn storage_set_back(
        &mut self,
        unix_ms: u64,
        host: HostId,
        folder: Option<StorageId>,
    ) -> Result<Outcome, Refusal> {
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        let name = self.member_name(host);
        let storage = folder.and_then(|id| self.storage_name(id)).map(str::to_owned);
        let has_replica =
            |vm: &&mut Vm| vm.hosts.contains(&host) && folder.is_none_or(|folder| vm.lies_in(host, folder));
        let (mut copied, mut alone) = (Vec::new(), Vec::new());
        let deleted = self.deleted.values_mut().map(|deleted| &mut deleted.vm);
        for vm in self.vms.values_mut().chain(deleted).filter(has_replica) {
            if let Some(record) = without_replicas_on(vm, host) {
                vm.authority = record;
                copied.push(vm.name.clone());
            }
            for removed in vm.removed_disks.iter_mut().filter(|removed| removed.good.len() > 1) {
                removed.good.remove(&host);
            }
            if vm.authority.has_last_good(host) {
                alone.push(vm.name.clone());
            }
        }
        self.add_event(unix_ms, name.clone(), EventKind::StorageSetBack { storage, vms: copied });
        for vm in alone {
            self.add_event(unix_ms, vm, EventKind::WritesLost { host: name.clone() });
        }
        Ok(Outcome::Done)
    }
}
