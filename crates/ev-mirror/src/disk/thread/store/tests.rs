//! What is kept of before a copy when keeping it fails.

use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::Duration;

use ev_engines::mirror::History;
use ev_storage::{alone, device};
use ev_types::ids::{DiskId, MemberId, PoolId, VmId};
use tempfile::TempDir;
use uuid::Uuid;

use super::*;
use crate::disk::{Disk, Initial, RevertError};
use crate::undo::UndoFile;

const SIZE_BYTES: u64 = 4 << 20;
const KEPT: Generation = Generation(7);
const BLOCK: Extent = Extent { offset: 0, length: 64 << 10 };
const NEXT: Extent = Extent { offset: 1 << 20, length: 64 << 10 };

fn spec(folder: &Path) -> DiskSpec {
    DiskSpec {
        pool: PoolId(Uuid::from_u128(1)),
        vm: VmId(Uuid::from_u128(2)),
        disk: DiskId(Uuid::from_u128(3)),
        host: MemberId(1),
        size_bytes: SIZE_BYTES,
        replica: folder.join("disk-0.raw"),
        owner: ReplicaOwner::Evenkeel,
        device: None,
        home: folder.join("disk-0.raw"),
        metadata: folder.join("disk-0.meta"),
        nbd_socket: None,
        instance: None,
        copy_rate_limit: None,
        partner_timeout: Duration::from_secs(1),
        storage_timeout: Duration::from_secs(60),
    }
}

/// As the disk's thread does it on its ring.
fn store(store: &mut Store, info: ReplicaInfo) {
    let (superblock, _) = store.next_superblock(info);
    store.metadata.update(superblock).unwrap();
    store.superblock_ended(Some(superblock));
}

fn info(health: Health) -> ReplicaInfo {
    ReplicaInfo { health, history: History { current: KEPT, bitmap_base: KEPT } }
}

/// A replica with data in it that a copy is about to overwrite, kept in an undo file whatever the file system can do.
fn copying() -> (TempDir, Store) {
    let folder = tempfile::tempdir().unwrap();
    let spec = spec(folder.path());
    Disk::create(&spec, Initial::Source).unwrap();
    std::fs::write(&spec.replica, vec![0x5a; usize::try_from(SIZE_BYTES).unwrap()]).unwrap();
    let (mut store, _) = Store::open(&spec).unwrap();
    self::store(&mut store, info(Health::Good));
    UndoFile::open_or_create(&store.undo_paths().file, store.undo_identity(KEPT)).unwrap();
    self::store(&mut store, info(Health::Copying));
    assert!(store.undo.is_some() && store.metadata.superblock().kept.is_some());
    store.save_before_write(BLOCK).unwrap();
    assert!(store.undo.as_ref().unwrap().is_saved(BLOCK));
    (folder, store)
}

fn nothing_is_kept(store: &Store) {
    let paths = store.undo_paths();
    assert!(store.undo.is_none() && store.metadata.superblock().kept.is_none());
    assert!(!paths.file.exists() && !paths.reflink.exists());
}

#[test]
fn what_can_not_be_kept_to_the_end_is_not_offered() {
    let (folder, mut store) = copying();
    // Reading what is about to be overwritten fails.
    store.replica = File::options().write(true).open(&store.spec.replica).unwrap();
    store.save_before_write(NEXT).unwrap();
    nothing_is_kept(&store);
    drop(store);
    let (mut store, _) = Store::open(&spec(folder.path())).unwrap();
    nothing_is_kept(&store);
    // The copy continues, and does not begin to keep anything.
    self::store(&mut store, info(Health::Copying));
    nothing_is_kept(&store);
}

#[test]
fn a_copy_that_is_taken_up_again_goes_on_with_what_was_kept() {
    let (folder, store) = copying();
    drop(store);
    let (store, _) = Store::open(&spec(folder.path())).unwrap();
    assert!(store.undo.as_ref().unwrap().is_saved(BLOCK));
    assert_eq!(store.metadata.superblock().kept.unwrap().current, KEPT);
}

#[test]
fn kept_data_that_has_gone_is_not_begun_anew_in_the_middle_of_a_copy() {
    for rubbish in [None, Some(vec![0x41; 8192])] {
        let (folder, store) = copying();
        let file = store.undo_paths().file;
        drop(store);
        match rubbish {
            None => std::fs::remove_file(&file).unwrap(),
            Some(rubbish) => std::fs::write(&file, rubbish).unwrap(),
        }
        let (store, _) = Store::open(&spec(folder.path())).unwrap();
        nothing_is_kept(&store);
    }
}

#[test]
fn what_is_lost_while_a_superblock_is_on_its_way_is_given_up_after_it() {
    let (_folder, mut store) = copying();
    let (superblock, _) = store.next_superblock(info(Health::Copying));
    store.replica = File::options().write(true).open(&store.spec.replica).unwrap();
    store.save_before_write(NEXT).unwrap();
    assert!(store.undo_paths().file.exists(), "the superblock speaks of it");
    store.metadata.update(superblock).unwrap();
    store.superblock_ended(Some(superblock));
    nothing_is_kept(&store);
}

fn whole_disk(byte: u8) -> Vec<u8> {
    vec![byte; usize::try_from(SIZE_BYTES).unwrap()]
}

/// A person's file, full of 0x5a, that a copy has begun to overwrite. No process has it open.
fn overwritten() -> (TempDir, DiskSpec) {
    let folder = tempfile::tempdir().unwrap();
    let replica = folder.path().join("given.raw");
    std::fs::write(&replica, whole_disk(0x5a)).unwrap();
    let device = device::name(&replica, MemberId(1)).unwrap();
    let spec = DiskSpec { replica, device, owner: ReplicaOwner::Person, ..spec(folder.path()) };
    Disk::create(&spec, Initial::Overwritten).unwrap();
    let (mut store, _) = Store::open(&spec).unwrap();
    self::store(&mut store, info(Health::Copying));
    store.save_before_write(BLOCK).unwrap();
    store.replica.write_all_at(&[0; 4096], BLOCK.offset).unwrap();
    (folder, spec)
}

fn gets_old_data_back(spec: &DiskSpec) {
    assert!(std::fs::read(&spec.replica).unwrap() != whole_disk(0x5a));
    assert!(Disk::give_back(spec).unwrap());
    assert!(std::fs::read(&spec.replica).unwrap() == whole_disk(0x5a));
}

#[test]
fn a_persons_old_data_is_put_back_only_into_the_same_file_and_while_nobody_else_uses_it() {
    let (folder, spec) = overwritten();
    let is_refused = || matches!(Disk::give_back(&spec), Err(RevertError::Replica { .. }));
    let user = alone::open(&spec.replica).unwrap();
    assert!(is_refused(), "another program uses the file");
    drop(user);

    // The next file must have a later creation time. File systems store that time in steps of up to 10 ms.
    std::thread::sleep(Duration::from_millis(20));
    let unmounted = folder.path().join("unmounted");
    std::fs::rename(&spec.replica, &unmounted).unwrap();
    std::fs::write(&spec.replica, whole_disk(7)).unwrap();
    assert!(is_refused(), "another file is at this path");
    assert!(std::fs::read(&spec.replica).unwrap() == whole_disk(7));
    std::fs::rename(&unmounted, &spec.replica).unwrap();
    gets_old_data_back(&spec);
}

#[test]
fn a_persons_old_data_that_cannot_be_read_now_is_not_deleted() {
    let (_folder, spec) = overwritten();
    let file = spec.undo_paths().file;
    let whole = std::fs::read(&file).unwrap();
    std::fs::write(&file, [0x41; 8192]).unwrap();
    assert!(matches!(Store::open(&spec), Err(OpenError::Kept(_))));
    std::fs::write(&file, whole).unwrap();
    gets_old_data_back(&spec);
}

#[test]
fn a_persons_old_data_is_kept_when_the_metadata_is_lost_and_the_copy_begins_again() {
    let (_folder, spec) = overwritten();
    std::fs::remove_file(&spec.metadata).unwrap();
    // A file with blank ends counts as empty, so it becomes a plain target. Here, the copy itself can have written the
    // blank ends.
    Disk::create(&spec, Initial::Target).unwrap();
    drop(Store::open(&spec).unwrap());
    gets_old_data_back(&spec);
}

#[test]
fn a_persons_old_data_is_kept_when_the_metadata_is_lost_and_the_header_of_the_undo_file_is_damaged() {
    let (_folder, spec) = overwritten();
    let file = spec.undo_paths().file;
    let whole = std::fs::read(&file).unwrap();
    File::options().write(true).open(&file).unwrap().write_all_at(b"rubbish", 16).unwrap();
    std::fs::remove_file(&spec.metadata).unwrap();
    let refused = Disk::create(&spec, Initial::Target).unwrap_err().to_string();
    assert!(refused.contains("is damaged"), "{refused}");
    assert_eq!(std::fs::read(&file).unwrap().len(), whole.len());
    std::fs::write(&file, whole).unwrap();
    Disk::create(&spec, Initial::Target).unwrap();
    gets_old_data_back(&spec);
}
