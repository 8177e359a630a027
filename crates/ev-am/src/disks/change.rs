//! Adds disks to the VM and removes them while this process runs.
//!
//! The files of a removed disk stay where they are until the pool state says that it is purged. No other disk gets its number before that.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_core::vm::{DiskConfig, RemovedDisk, Vm};
use ev_mirror::metadata::{self, MetadataFile};
use ev_mirror::{DeleteError, Disk, DiskSpec, Initial};

use super::missing::put_aside;
use super::{Disks, Fault, Slot, State};
use crate::location::Location;

/// How often, and after which pause, a removed disk is tried that is still in use.
const DELETE_TRIES: u32 = 60;
const DELETE_PAUSE: Duration = Duration::from_secs(1);

/// The result of creating a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Made {
    Yes,
    /// Another disk still has its place here: this host has an older record, or deletes files.
    NotYet,
}

impl Disks {
    /// Lets go of the disks that the VM has no more, and takes up new ones.
    pub(super) fn follow(&mut self, vm: &Vm) {
        let is_gone = |slot: &mut Slot| vm.config.place_of(slot.spec.disk).is_none();
        let gone: Vec<Slot> = self.slots.extract_if(.., is_gone).collect();
        for mut slot in gone {
            tracing::info!(disk = %slot.spec.disk, "this disk was removed from the VM; its files stay for now");
            slot.close();
        }
        self.config.vm.removed_disks.clone_from(&vm.removed_disks);
        self.delete_purged();
        let before = self.slots.len();
        for (place, disk) in vm.config.all_disks() {
            match self.slots.iter_mut().find(|slot| slot.spec.disk == disk.id) {
                Some(slot) => slot.follow(&self.config, disk),
                None => {
                    self.deleted.remove(&disk.id);
                    self.slots.push(Slot::new(&self.config, place, disk));
                }
            }
        }
        if self.slots.len() > before {
            // A disk that was made before any record named it is there already.
            self.open_closed();
        }
    }

    /// The removed disks that the VM can get back and whose files are here, each as if the VM had it.
    pub(super) fn removed(&self) -> Vec<Slot> {
        let kept =
            self.config.vm.removed_disks.iter().filter(|removed| !removed.is_purged).map(|removed| &removed.disk);
        let slots = kept.map(|disk| Slot::new(&self.config, disk.place, disk));
        slots.filter(|slot| slot.can_be_opened(&self.config)).collect()
    }

    /// Deletes this host's files of removed disks whose time is over. A thread does it: that can take long, and storage can hang. A person gets a
    /// file or device back at once.
    fn delete_purged(&mut self) {
        let config = self.config.clone();
        let is_over =
            |removed: &&RemovedDisk| removed.is_purged || removed.disk.given().any(|(host, _)| host == config.host);
        let over = config.vm.removed_disks.iter().filter(is_over).map(|removed| &removed.disk);
        let new = over.filter(|disk| self.deleted.insert(disk.id)).map(|disk| Slot::new(&config, disk.place, disk));
        let (places, slots): (BTreeSet<usize>, Vec<(Location, DiskSpec)>) =
            new.map(|slot| (slot.place, (slot.location, slot.spec))).unzip();
        if slots.is_empty() {
            return;
        }
        let delete_all = move || {
            for (_, spec) in slots.iter().filter(|(location, _)| location.away(&config).is_none()) {
                delete_patiently(spec);
            }
        };
        match std::thread::Builder::new().name("delete".to_owned()).spawn(delete_all) {
            Ok(thread) => self.deleting.push((places, thread)),
            Err(error) => {
                tracing::warn!(%error, "the files of removed disks are deleted by the next ev-am: check the limits on threads");
            }
        }
    }

    /// A new disk may have failed to open because of the old files in its place. When they are deleted, it is tried again.
    pub(super) fn note_finished_deletions(&mut self) {
        for (places, _) in self.deleting.extract_if(.., |(_, thread)| thread.is_finished()) {
            for slot in self.slots.iter_mut().filter(|slot| places.contains(&slot.place)) {
                if let State::Broken { fault, .. } = &mut slot.state {
                    (*fault, slot.is_tried) = (Fault::Lost, false);
                }
            }
        }
    }

    /// What makes the first replica of a disk that the VM is about to get. Blocks, so it is done on a thread of its own.
    pub fn make(&self, vm: &Vm, disk: &DiskConfig) -> impl FnOnce() -> Result<Made, String> + Send + 'static {
        let is_there = self.slots.iter().any(|slot| slot.spec.disk == disk.id);
        let is_taken = vm.is_disk_place_taken(disk.place) || self.slots.iter().any(|slot| slot.place == disk.place);
        let slot_of = |disk: &DiskConfig| Slot::new(&self.config, disk.place, disk);
        let before = vm.removed_disks.iter().filter(|removed| removed.disk.place == disk.place);
        let before: Vec<DiskSpec> = before.map(|removed| slot_of(&removed.disk).spec).collect();
        let Slot { location, spec: new, .. } = slot_of(disk);
        let config = self.config.clone();
        move || match (is_there, is_taken) {
            (true, _) => Ok(Made::Yes),
            (false, true) => Ok(Made::NotYet),
            (false, false) => {
                location.away(&config).map_or(Ok(()), Err)?;
                let initial = location.first()?;
                location.prepare(&config).map_err(|error| format!("cannot make the VM's folder: {error}"))?;
                make(&new, &before, initial)
            }
        }
    }
}

/// `before`: disks that had this place and were purged.
fn make(new: &DiskSpec, before: &[DiskSpec], initial: Initial) -> Result<Made, String> {
    for old in before {
        if delete(old)? == Made::NotYet {
            return Ok(Made::NotYet);
        }
    }
    if new.metadata.exists() {
        match MetadataFile::open(&new.metadata, (new.pool, new.vm, new.disk, new.host), new.size_bytes) {
            // By an earlier attempt.
            Ok(_) => return Ok(Made::Yes),
            Err(metadata::OpenError::InUse { .. }) => return Ok(Made::NotYet),
            Err(error) => tracing::warn!(%error, "found files of an unknown disk in the place of a new one"),
        }
    }
    put_aside(new);
    Disk::create(new, initial).map_err(|error| error.to_string())?;
    Ok(Made::Yes)
}

/// The disk may still be being closed.
fn delete_patiently(spec: &DiskSpec) {
    for _ in 0..DELETE_TRIES {
        match delete(spec) {
            Ok(Made::Yes) => return,
            Ok(Made::NotYet) => std::thread::sleep(DELETE_PAUSE),
            Err(why) => {
                tracing::warn!(disk = %spec.disk, why, "the files of a removed disk are deleted by the next ev-am");
                return;
            }
        }
    }
}

/// Deletes the files of a disk, if they are there. [`Made::NotYet`]: somebody else does it, or the disk is being closed.
fn delete(spec: &DiskSpec) -> Result<Made, String> {
    if !spec.metadata.exists() {
        return Ok(Made::Yes);
    }
    match Disk::delete(spec) {
        Ok(()) => {
            tracing::info!(disk = %spec.disk, "deleted the files of a removed disk");
            Ok(Made::Yes)
        }
        Err(DeleteError::Metadata(metadata::OpenError::InUse { .. })) => Ok(Made::NotYet),
        Err(DeleteError::Metadata(metadata::OpenError::Other { .. })) => Ok(Made::Yes),
        Err(error) => Err(error.to_string()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use ev_core::ids::{DiskId, MemberId, PoolId, VmId};
    use ev_mirror::ReplicaOwner;
    use uuid::Uuid;

    use super::*;

    fn spec(folder: &Path, disk: u128) -> DiskSpec {
        DiskSpec {
            pool: PoolId(Uuid::nil()),
            vm: VmId(Uuid::nil()),
            disk: DiskId(Uuid::from_u128(disk)),
            host: MemberId(1),
            size_bytes: 4096,
            replica: folder.join("disk-1.raw"),
            owner: ReplicaOwner::Evenkeel,
            device: None,
            home: folder.join("disk-1.raw"),
            metadata: folder.join("disk-1.meta"),
            nbd_socket: None,
            instance: None,
            copy_rate_limit: None,
            partner_timeout: Duration::from_secs(1),
            storage_timeout: Duration::from_secs(3),
        }
    }

    #[test]
    fn a_new_disk_takes_the_place_of_a_purged_one_and_of_no_other() {
        let folder = tempfile::tempdir().unwrap();
        let make = |new: &DiskSpec, before: &[DiskSpec]| super::make(new, before, Initial::EmptyOnBoth);
        let (first, second, third) = (spec(folder.path(), 1), spec(folder.path(), 2), spec(folder.path(), 3));
        assert_eq!(make(&first, &[]), Ok(Made::Yes));
        std::fs::write(&first.replica, [7; 4096]).unwrap();
        assert_eq!(make(&first, &[]), Ok(Made::Yes), "asked for once more");
        assert_eq!(std::fs::read(&first.replica).unwrap(), [7; 4096]);

        assert_eq!(make(&second, std::slice::from_ref(&first)), Ok(Made::Yes));
        assert_eq!(std::fs::read(&second.replica).unwrap(), [0; 4096]);
        assert!(!folder.path().join("disk-1.raw.lost").exists(), "nobody needs the purged one");

        std::fs::write(&second.replica, [8; 4096]).unwrap();
        assert_eq!(make(&third, std::slice::from_ref(&first)), Ok(Made::Yes));
        assert_eq!(std::fs::read(folder.path().join("disk-1.raw.lost")).unwrap(), [8; 4096], "an unknown disk is kept");
    }
}
