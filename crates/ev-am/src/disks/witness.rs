//! Notices that the metadata of a person's file or device is gone. It lies on another drive than the data, and a standby seldom writes it.
//! So the replica would count as good until a takeover needs its metadata.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::sync::Arc;

use ev_core::authority::Authority;
use ev_mirror::{DiskSpec, ReplicaOwner};

use super::{Disks, State};
use crate::storage::Trial;

/// The metadata of a person's file or device that this process has opened as a replica.
pub(super) struct Witness {
    /// `None` while the replica is closed, so that its drive can be unmounted.
    file: Option<Arc<File>>,
    trial: Trial,
}

impl Witness {
    /// `None`: it is no person's replica, or it is not open.
    pub(super) fn of(spec: &DiskSpec, state: &State) -> Option<Self> {
        let is_watched = spec.owner == ReplicaOwner::Person && matches!(state, State::Open(_));
        is_watched.then(|| Self { file: File::open(&spec.metadata).ok().map(Arc::new), trial: Trial::default() })
    }

    pub(super) fn release(&mut self) {
        self.file = None;
    }
}

impl Disks {
    /// Begins to close each replica whose metadata was on a drive that has been replaced or mounted again. It is then opened again.
    pub fn close_without_metadata(&mut self, record: &Authority) {
        for slot in &mut self.slots {
            let (State::Open(disk), Some(Witness { file: Some(file), trial })) = (&slot.state, &mut slot.witness)
            else {
                continue;
            };
            // The last good replica serves the guest for as long as it can.
            let has_other =
                record.good.get(&slot.spec.disk).is_some_and(|good| good.iter().any(|host| *host != self.host));
            let (file, path, probe) = (Arc::clone(file), slot.spec.metadata.clone(), slot.location.probe());
            let (location, config) = (slot.location.clone(), self.config.clone());
            let is_replaced = move || {
                let identity = |found: fs::Metadata| (found.dev(), found.ino());
                let is_there =
                    file.metadata().is_ok_and(|open| fs::metadata(path).ok().map(identity) == Some(identity(open)));
                if is_there || location.away(&config).is_some() { Err(io::Error::other("not now")) } else { probe() }
            };
            let is_due = has_other && Arc::strong_count(disk) == 1;
            if is_due && matches!(trial.outcome(is_replaced), Some(Ok(()))) {
                tracing::warn!(disk = %slot.spec.disk, "the drive with the metadata of this replica has changed: opening it again");
                slot.close();
            }
        }
    }
}
