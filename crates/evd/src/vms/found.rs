//! Keeps what this host has found on its storages and drives, for its status.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, MutexGuard, PoisonError};

use ev_core::availability::master::FolderView;
use ev_core::ids::VmId;
use ev_core::report::PutAside;

/// What was found in the folder of a storage.
#[derive(Debug, Clone, Default)]
pub struct Found {
    pub view: FolderView,
    pub put_aside: Vec<PutAside>,
    /// Those that have a folder there.
    pub vms: BTreeSet<VmId>,
    /// Space that the disks of deleted VMs take.
    pub deleted_bytes: BTreeMap<VmId, u64>,
}

/// For each VM whose old data can't be restored now: why, and what a person can do.
#[derive(Debug, Default)]
pub struct MissingDrives(Mutex<BTreeMap<VmId, String>>);

impl MissingDrives {
    /// All VMs of this host whose old data can't be restored now.
    #[must_use]
    pub fn all(&self) -> BTreeMap<VmId, String> {
        self.known().clone()
    }

    pub(super) fn known(&self) -> MutexGuard<'_, BTreeMap<VmId, String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
