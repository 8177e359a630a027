//! Looks how much room the copies of a VM's disks need on this host, on each file system where they will lie.

use std::collections::BTreeMap;
use std::fs::Metadata;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use ev_core::availability::master::Storage;
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::replica_place::ReplicaPlace;
use ev_core::vm::DiskConfig;
use ev_storage::folder::of_vm;

use crate::between_hosts::{NeededRoom, NewCopiesFor, SnapshotRoom};
use crate::between_sites::Measured;
use crate::pool::host_status::storage;
use crate::stores::files;

/// Numbers of file systems in which files can share blocks: XFS and Btrfs. From Linux's `magic.h`.
const SHARING: [u64; 2] = [0x5846_5342, 0x9123_683e];

/// The bytes of one of a VM's disks on this host.
#[derive(Debug, PartialEq, Eq)]
pub struct Replica {
    pub place: usize,
    path: PathBuf,
    pub size_bytes: u64,
    /// A person has named the file or device. It is never replaced, and shares no blocks.
    is_given: bool,
}

impl Replica {
    /// `folder` is the VM's own one.
    fn of(folder: &Path, (host, vm): (HostId, VmId), place: usize, disk: &DiskConfig) -> Self {
        let (path, is_given) = match disk.storages.get(&host) {
            None => (files::replica(folder, place), false),
            Some(ReplicaPlace::Storage(storage)) => (files::replica(&of_vm(storage, vm), place), false),
            Some(ReplicaPlace::Given(given)) => (PathBuf::from(&given.path), true),
        };
        Self { place, path, size_bytes: disk.size_bytes, is_given }
    }

    /// Whether a file that takes the place of this replica can share the blocks of `copy`.
    pub fn can_share_with(&self, copy: &Path) -> bool {
        !self.is_given && self.path.parent().is_some_and(|folder| share_blocks(copy, folder))
    }
}

pub fn replicas(folder: &Path) -> Vec<Replica> {
    let Some(config) = files::last_config(folder) else { return Vec::new() };
    let disks = config.vm.config.all_disks();
    disks.map(|(place, disk)| Replica::of(folder, (config.host, config.vm_id), place, disk)).collect()
}

/// When a replica here was last written to. Devices do not say so.
pub fn last_write(replicas: &[Replica]) -> Option<u64> {
    let files = replicas.iter().filter_map(|replica| replica.path.metadata().ok()).filter(Metadata::is_file);
    let since_1970 = files.filter_map(|file| file.modified().ok()).max()?.duration_since(UNIX_EPOCH).ok()?;
    u64::try_from(since_1970.as_millis()).ok()
}

/// A file that will get the bytes of another one.
#[derive(Debug, PartialEq, Eq)]
struct NewCopy {
    from: PathBuf,
    size_bytes: u64,
    folder: PathBuf,
    can_share: bool,
}

impl NewCopy {
    /// Where files share their blocks, a copy needs no space before the guest writes. Nobody knows how much of a device is used.
    fn needed_bytes(&self) -> u64 {
        if self.can_share && share_blocks(&self.from, &self.folder) {
            return 0;
        }
        let file = self.from.metadata().ok().filter(Metadata::is_file);
        file.map_or(self.size_bytes, |file| files::taken_bytes(&file))
    }
}

fn share_blocks(file: &Path, folder: &Path) -> bool {
    let kind = rustix::fs::statfs(folder).map(|stat| u64::try_from(stat.f_type));
    let is_sharing = matches!(kind, Ok(Ok(kind)) if SHARING.contains(&kind));
    is_sharing && device_of(file).is_some_and(|device| device_of(folder) == Some(device))
}

fn device_of(path: &Path) -> Option<u64> {
    path.metadata().ok().map(|found| found.dev())
}

/// `folder` is the VM's own one. Snapshots lie there, wherever the replicas are. `None`: there is no such folder.
pub fn look(folder: &Path, copies: NewCopiesFor) -> Option<SnapshotRoom> {
    let replicas = replicas(folder);
    let needs = new_copies(folder, &replicas, copies).into_iter().map(|copy| (copy.needed_bytes(), copy.folder));
    sum_up(folder, &replicas, needs)
}

/// Measures the VM with this folder, which need not exist.
pub fn measure(folder: &Path) -> Option<Measured> {
    let (all, replicas) = (folder.parent()?, replicas(folder));
    let taken = |replica: &Replica| {
        let file = replica.path.metadata().ok().filter(Metadata::is_file);
        file.map_or(replica.size_bytes, |file| files::taken_bytes(&file).min(replica.size_bytes))
    };
    let room = storage(all)?;
    Some(Measured {
        has_folder: folder.try_exists().ok()?,
        taken_bytes: replicas.iter().map(taken).sum(),
        shares_blocks: share_blocks(all, all) && replicas.iter().all(|replica| replica.can_share_with(folder)),
        spare_bytes: room.free_bytes.saturating_sub(room.reserve_bytes()),
    })
}

/// The same for a backup whose disks take these bytes. It becomes a snapshot, and each replica gets a new file.
pub fn look_for_backup(folder: &Path, taken_bytes: &[(usize, u64)], keeps_present: bool) -> Option<SnapshotRoom> {
    let replicas = replicas(folder);
    let present = new_copies(folder, &replicas, NewCopiesFor::Snapshot).into_iter().filter(|_| keeps_present);
    let mut needs: Vec<(u64, PathBuf)> = present.map(|copy| (copy.needed_bytes(), copy.folder)).collect();
    for &(place, bytes) in taken_bytes {
        needs.push((bytes, folder.to_owned()));
        let own = replicas.iter().find(|replica| replica.place == place && !replica.is_given);
        // A new drive lacks the VM's folder.
        let beside = own.and_then(|replica| replica.path.ancestors().skip(1).take(2).find(|folder| folder.exists()));
        needs.extend(beside.filter(|beside| !share_blocks(folder, beside)).map(|beside| (bytes, beside.to_owned())));
    }
    sum_up(folder, &replicas, needs.into_iter())
}

fn sum_up(folder: &Path, replicas: &[Replica], needs: impl Iterator<Item = (u64, PathBuf)>) -> Option<SnapshotRoom> {
    let mut needed = BTreeMap::from([(device_of(folder)?, (folder.to_owned(), 0))]);
    for (bytes, on) in needs {
        // A storage that is away gets no file.
        let Some(device) = device_of(&on) else { continue };
        needed.entry(device).or_insert((on, 0)).1 += bytes;
    }
    let on_file_system = |(on, needed_bytes): (PathBuf, u64)| {
        let Storage { free_bytes, total_bytes } = storage(&on)?;
        let has_snapshots = on == folder;
        Some(NeededRoom { folder: on.display().to_string(), has_snapshots, needed_bytes, free_bytes, total_bytes })
    };
    let file_systems = needed.into_values().filter_map(on_file_system).collect();
    Some(SnapshotRoom { file_systems, last_write_unix_ms: last_write(replicas) })
}

fn new_copies(folder: &Path, replicas: &[Replica], copies: NewCopiesFor) -> Vec<NewCopy> {
    let saved = replicas.iter().map(|replica| NewCopy {
        from: replica.path.clone(),
        size_bytes: replica.size_bytes,
        folder: folder.to_owned(),
        can_share: !replica.is_given,
    });
    match copies {
        NewCopiesFor::Snapshot => saved.collect(),
        NewCopiesFor::Revert(id) => saved.chain(restored(folder, replicas, id)).collect(),
        NewCopiesFor::Clone(id) | NewCopiesFor::Export(id) => {
            let can_share = matches!(copies, NewCopiesFor::Clone(_));
            let disks = std::fs::read_dir(files::snapshot(folder, id)).into_iter().flatten().flatten();
            let copy = |from| NewCopy { from, size_bytes: 0, folder: folder.to_owned(), can_share };
            disks.map(|disk| copy(disk.path())).collect()
        }
    }
}

/// Each replica is replaced by a file that is made beside it.
fn restored(folder: &Path, replicas: &[Replica], id: SnapshotId) -> impl Iterator<Item = NewCopy> {
    let snapshot = files::snapshot(folder, id);
    replicas.iter().filter(|replica| !replica.is_given).filter_map(move |replica| {
        let from = files::replica(&snapshot, replica.place);
        let beside = replica.path.parent()?.to_owned();
        from.exists().then_some(NewCopy { from, size_bytes: replica.size_bytes, folder: beside, can_share: true })
    })
}

#[cfg(test)]
mod tests {
    use ev_core::ids::{DiskId, MemberId, StorageId};
    use ev_core::replica_place::{GivenReplica, StorageFolder};
    use uuid::Uuid;

    use super::*;

    const ID: SnapshotId = SnapshotId(Uuid::from_u128(7));

    /// A disk in the VM's own folder, one on a storage, and one that a person has named.
    fn three(folder: &Path, storage: &Path) -> [Replica; 3] {
        let (host, vm) = (MemberId(1), VmId(Uuid::from_u128(1)));
        let storage = StorageFolder { id: StorageId(Uuid::from_u128(1)), path: storage.display().to_string() };
        let given = GivenReplica { path: "/dev/no-such".to_owned(), device: None, overwrites: None };
        let places = [None, Some(ReplicaPlace::Storage(storage)), Some(ReplicaPlace::Given(given))];
        let mut number = 0;
        places.map(|on| {
            let mut disk = DiskConfig::new(number, DiskId(Uuid::from_u128(2)), 512);
            disk.storages.extend(on.map(|on| (host, on)));
            number += 1;
            Replica::of(folder, (host, vm), disk.place, &disk)
        })
    }

    #[test]
    fn a_revert_needs_room_for_the_present_state_and_beside_each_replica() {
        let (folder, storage) = (tempfile::tempdir().unwrap(), Path::new("/srv/no-such"));
        let replicas = three(folder.path(), storage);
        let snapshot = files::snapshot(folder.path(), ID);
        std::fs::create_dir_all(&snapshot).unwrap();
        for place in 0..3 {
            std::fs::write(files::replica(&snapshot, place), [7; 512]).unwrap();
        }
        let on_storage = replicas[1].path.parent().unwrap();
        assert!(on_storage.starts_with(storage));
        let folders = |copies| -> Vec<PathBuf> {
            new_copies(folder.path(), &replicas, copies).into_iter().map(|copy| copy.folder).collect()
        };
        assert_eq!(folders(NewCopiesFor::Snapshot), [folder.path(); 3]);
        assert_eq!(folders(NewCopiesFor::Clone(ID)), [folder.path(); 3]);
        let own = folder.path();
        assert_eq!(folders(NewCopiesFor::Revert(ID)), [own, own, own, own, on_storage]);
    }

    #[test]
    fn a_device_that_a_person_has_named_is_copied_as_a_whole() {
        let folder = tempfile::tempdir().unwrap();
        let replicas = three(folder.path(), Path::new("/srv/no-such"));
        let copies = new_copies(folder.path(), &replicas, NewCopiesFor::Snapshot);
        assert_eq!((copies[2].from.as_path(), copies[2].needed_bytes()), (Path::new("/dev/no-such"), 512));
    }

    #[test]
    fn the_room_of_the_vms_own_folder_is_always_told() {
        let folder = tempfile::tempdir().unwrap();
        let room = look(folder.path(), NewCopiesFor::Clone(ID)).unwrap();
        let [own] = room.file_systems.as_slice() else { panic!("there is one file system") };
        assert!(own.has_snapshots && own.needed_bytes == 0 && own.total_bytes > 0);
        assert!(look(&folder.path().join("no-such"), NewCopiesFor::Snapshot).is_none());
    }
}
