//! Storages: folders with a name in which hosts keep replicas, beside the folder that each host has anyway.
//!
//! ```text
//!   unknown ──Add──► known ──Remove, when no VM has a replica there──► unknown
//!                     │  ▲
//!                     └──┘ Add for the same host: it is mounted elsewhere, or was replaced by an empty one
//! ```

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::ids::{DiskId, HostId, StorageId, VmId};
use crate::pool::command::Outcome;
use crate::pool::names::check_name;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::replica_place::{GivenReplica, ReplicaPlace, StorageFolder};
use crate::vm::{DiskConfig, Vm};

/// Most storages of a pool; one more is refused.
pub const STORAGES_MAX: usize = 64;
/// The name of the folder that each host has anyway. No storage can have it.
pub const DEFAULT_STORAGE: &str = "default";

/// A storage.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Storage {
    /// Its folder on each host that has it.
    pub folders: BTreeMap<HostId, StorageFolder>,
}

/// What can be asked about storages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum StorageChange {
    /// Gives a storage its folder on a host. If it has one there, its disks lie in the new folder from now on.
    Add { name: String, host: HostId, folder: StorageFolder },
    /// The same, although the old folder has the only copy of some disks. A person has declared them lost.
    AddForLost { name: String, host: HostId, folder: StorageFolder },
    /// Removes a storage from one host, or from all. Refused while a VM has a disk there.
    Remove { name: String, host: Option<HostId> },
    /// The folders on a host show these numbers now (`set_back`).
    Marks { host: HostId, marks: BTreeMap<StorageId, u64> },
    /// A folder showed a lower number than before: it came back in an older state.
    SetBack { host: HostId, folder: StorageId },
    /// A person has agreed that a replica overwrites what a file or device has now.
    Overwrite { vm: VmId, disk: DiskId, host: HostId, given: GivenReplica },
    /// The file or device with this identity has another path now.
    Rename { vm: VmId, disk: DiskId, host: HostId, identity: String, path: String },
}

impl PoolState {
    pub(in crate::pool) fn change_storages(&mut self, unix_ms: u64, change: StorageChange) -> Result<Outcome, Refusal> {
        match change {
            StorageChange::Add { name, host, folder } => self.add_storage(unix_ms, name, (host, folder), false),
            StorageChange::AddForLost { name, host, folder } => self.add_storage(unix_ms, name, (host, folder), true),
            StorageChange::Remove { name, host } => self.remove_storage(&name, host),
            StorageChange::Marks { host, marks } => Ok(self.raise_folder_marks(host, &marks)),
            StorageChange::SetBack { host, folder } => self.storage_set_back(unix_ms, host, Some(folder)),
            StorageChange::Overwrite { vm, disk, host, given } => self.overwrite_replica((vm, disk, host), given),
            StorageChange::Rename { vm, disk, host, identity, path } => {
                self.rename_drive(unix_ms, (vm, disk, host), (&identity, path))
            }
        }
    }

    /// The storages of a host, each with its name.
    pub fn folders_on(&self, host: HostId) -> impl Iterator<Item = (&str, &StorageFolder)> {
        self.storages.iter().filter_map(move |(name, storage)| Some((name.as_str(), storage.folders.get(&host)?)))
    }

    /// The name of the storage that has this folder.
    #[must_use]
    pub fn storage_name(&self, id: StorageId) -> Option<&str> {
        let has = |storage: &Storage| storage.folders.values().any(|folder| folder.id == id);
        self.storages.iter().find(|(_, storage)| has(storage)).map(|(name, _)| name.as_str())
    }

    /// The number that the folder must show at least, as [`Self::storage_mark`].
    #[must_use]
    pub fn folder_mark(&self, id: StorageId) -> u64 {
        self.folder_marks.get(&id).copied().unwrap_or(0)
    }

    fn add_storage(
        &mut self,
        unix_ms: u64,
        name: String,
        (host, folder): (HostId, StorageFolder),
        is_old_one_lost: bool,
    ) -> Result<Outcome, Refusal> {
        check_name(&name)?;
        if name == DEFAULT_STORAGE {
            return Err(Refusal::NameTaken(name));
        }
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        if self.storages.len() >= STORAGES_MAX && !self.storages.contains_key(&name) {
            return Err(Refusal::TooMany(STORAGES_MAX));
        }
        for (other, storage) in &self.storages {
            for (of, known) in &storage.folders {
                let is_itself = *other == name && *of == host;
                if !is_itself && (known.id == folder.id || (*of == host && known.path == folder.path)) {
                    let (path, storage, host) = (folder.path, other.clone(), self.member_name(*of));
                    return Err(Refusal::FolderTaken { path, storage, host });
                }
            }
        }
        let known = self.storages.get(&name).and_then(|storage| storage.folders.get(&host));
        if let Some(old) = known.map(|known| known.id).filter(|known| *known != folder.id) {
            if !is_old_one_lost {
                self.check_copies_elsewhere(&name, host, old)?;
            }
            // The replicas are not in the new folder, so they no longer count.
            self.storage_set_back(unix_ms, host, Some(old))?;
        }
        let before = self.storages.entry(name).or_default().folders.insert(host, folder.clone());
        if let Some(before) = before {
            if before.id != folder.id {
                self.folder_marks.remove(&before.id);
            }
            self.replace_places(before.id, Some(&folder));
        }
        Ok(Outcome::Done)
    }

    /// Checks that another host has the data of each replica in this folder.
    fn check_copies_elsewhere(&self, name: &str, host: HostId, old: StorageId) -> Result<(), Refusal> {
        let only_there = |good: &BTreeSet<HostId>| good.len() == 1 && good.contains(&host);
        let needs = |vm: &&Vm| {
            let removed = vm.removed_disks.iter().filter(|removed| !removed.is_purged).map(|removed| &removed.good);
            vm.lies_in(host, old) && vm.authority.good.values().chain(removed).any(only_there)
        };
        let vms: Vec<&str> = self.all_vms().filter(needs).map(|vm| vm.name.as_str()).collect();
        if !vms.is_empty() {
            return Err(Refusal::OnlyCopyOnStorage { storage: name.to_owned(), vms: vms.join(", ") });
        }
        Ok(())
    }

    /// Removes the folder of one host, or of all.
    fn remove_storage(&mut self, name: &str, host: Option<HostId>) -> Result<Outcome, Refusal> {
        let no_such = || Refusal::NoSuchStorage(name.to_owned());
        let storage = self.storages.get(name).ok_or_else(no_such)?;
        let is_meant = |of: &HostId| host.is_none_or(|host| host == *of);
        let gone: BTreeMap<HostId, StorageId> =
            storage.folders.iter().filter(|(of, _)| is_meant(of)).map(|(of, folder)| (*of, folder.id)).collect();
        if gone.is_empty() {
            return Err(no_such());
        }
        let uses = |vm: &&Vm| gone.iter().any(|(of, id)| vm.hosts.contains(of) && vm.lies_in(*of, *id));
        let vms: Vec<&str> = self.all_vms().filter(uses).map(|vm| vm.name.as_str()).collect();
        if !vms.is_empty() {
            return Err(Refusal::StorageInUse { storage: name.to_owned(), vms: vms.join(", ") });
        }
        self.forget_folders(|of, id| gone.get(&of) == Some(&id));
        Ok(Outcome::Done)
    }

    /// Forgets these folders. A VM that gets a replica on such a host later has it in the host's default folder.
    pub(in crate::pool) fn forget_folders(&mut self, is_gone: impl Fn(HostId, StorageId) -> bool) {
        let mut gone = Vec::new();
        for storage in self.storages.values_mut() {
            storage.folders.retain(|host, folder| {
                let goes = is_gone(*host, folder.id);
                gone.extend(goes.then_some(folder.id));
                !goes
            });
        }
        self.storages.retain(|_, storage| !storage.folders.is_empty());
        for id in gone {
            self.folder_marks.remove(&id);
            self.replace_places(id, None);
        }
    }

    /// Lets all disks that lie in one folder lie in another one, or nowhere in particular.
    fn replace_places(&mut self, id: StorageId, by: Option<&StorageFolder>) {
        let deleted = self.deleted.values_mut().map(|deleted| &mut deleted.vm);
        for vm in self.vms.values_mut().chain(deleted) {
            let removed = vm.removed_disks.iter_mut().map(|removed| &mut removed.disk);
            for disk in vm.config.disks.iter_mut().chain(&mut vm.config.firmware_disk).chain(removed) {
                disk.storages.retain(|_, place| match place {
                    ReplicaPlace::Storage(folder) if folder.id == id => {
                        if let Some(by) = by {
                            folder.clone_from(by);
                        }
                        by.is_some()
                    }
                    ReplicaPlace::Storage(_) | ReplicaPlace::Given(_) => true,
                });
            }
        }
    }

    /// Whether the replicas of disks, each with its number, can lie where their configurations say.
    pub(in crate::pool) fn check_places<'a>(
        &self,
        disks: impl Iterator<Item = (usize, &'a DiskConfig)>,
    ) -> Result<(), Refusal> {
        let disks: Vec<_> = disks.collect();
        for (host, place) in disks.iter().flat_map(|(_, disk)| &disk.storages) {
            let ReplicaPlace::Storage(folder) = place else { continue };
            if !self.folders_on(*host).any(|(_, known)| known == folder) {
                return Err(Refusal::NoSuchStorage(folder.path.clone()));
            }
        }
        self.check_new_drives(&disks)
    }

    /// All VMs, also the deleted ones whose disks are kept.
    pub(super) fn all_vms(&self) -> impl Iterator<Item = &Vm> {
        self.vms.values().chain(self.deleted.values().map(|deleted| &deleted.vm))
    }
}
