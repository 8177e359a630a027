//! Gives a replica the content of a snapshot.
//!
//! ```text
//! copied beside the replica, flushed ─► superblock: no history ─► renamed over the replica ─► maps empty ─► superblock: good, a new history
//!    ▲                                                                                                           │
//!    └──────────────────────────── a crash at any moment: the same again ◄───────────────────────────────────────┘
//! ```
//! A file or device that a person has named is not replaced. Its blocks are overwritten while the superblock says that it holds nothing.
//! A disk that has grown since the snapshot keeps its size. Its new part becomes zero.
//!
//! All hosts that restore the snapshot begin the same history, so that their replicas count as equal and nothing is copied between them. The number
//! of this history must be one that no record had. Otherwise a replica that was not restored could have it too.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use ev_engines::mirror::{Health, History, RegionMap, ReplicaInfo};
use ev_storage::durable::sync_folder_of;
use ev_types::ids::{Generation, SnapshotId};
use rustix::fs::{SeekFrom, seek};

use super::spec::{CreateError, DiskSpec, Initial, ReplicaOwner};
use super::{create, grow, instance};
use crate::extent::Extent;
use crate::metadata::{MetadataFile, OpenError, Superblock, UpdateError};
use crate::replaced::ReplacedBlocks;
use crate::undo::{self, UndoError};
use crate::{cache, snapshot};

/// A copy reads and writes the disk in parts of this size.
const PART_BYTES: usize = 1 << 20;
/// Sizes of files are told in blocks of this size.
const BLOCK_BYTES: u64 = 512;

/// Why a replica did not get the content of a snapshot. It has its old content or the new one. Only a person's file or device can have a part of each. It
/// then counts as empty.
#[derive(Debug, thiserror::Error)]
pub enum RestoreError {
    #[error("this host has no copy of the snapshot: {} is missing", path.display())]
    NoCopy { path: PathBuf },
    #[error("the disk had {found} bytes then and has {expected} now: make a new VM from the snapshot instead")]
    OtherSize { found: u64, expected: u64 },
    #[error(
        "{needed} bytes have to be copied, and only {free} are free beside {}: delete snapshots, or add storage",
        path.display()
    )]
    NoRoom { path: PathBuf, needed: u64, free: u64 },
    #[error("{}: {source}; check free space and the storage", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Metadata(#[from] OpenError),
    #[error(transparent)]
    Create(#[from] CreateError),
    #[error(transparent)]
    Superblock(#[from] UpdateError),
    #[error(transparent)]
    Undo(#[from] UndoError),
    #[error(transparent)]
    Grow(#[from] grow::GrowError),
}

fn open_copy(spec: &DiskSpec, snapshot: SnapshotId) -> Result<(File, u64), RestoreError> {
    let path = snapshot::folder(&spec.home, snapshot).join(spec.home.file_name().unwrap_or_default());
    let copy = match File::open(&path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Err(RestoreError::NoCopy { path }),
        copy => copy.map_err(io_error(&path))?,
    };
    let found = copy.metadata().map_err(io_error(&path))?.len();
    Ok((copy, found))
}

/// See [`super::Disk::prepare_restore`].
pub fn prepare(spec: &DiskSpec, snapshot: SnapshotId, is_dropped: &AtomicBool) -> Result<(), RestoreError> {
    let (copy, found) = open_copy(spec, snapshot)?;
    if found > spec.size_bytes {
        return Err(RestoreError::OtherSize { found, expected: spec.size_bytes });
    }
    match spec.owner {
        ReplicaOwner::Evenkeel => copy_whole(&copy, &spec.replica, spec.size_bytes, is_dropped),
        ReplicaOwner::Person => Ok(()),
    }
}

/// See [`super::Disk::discard_restore`].
pub fn discard(spec: &DiskSpec) -> io::Result<()> {
    match spec.owner {
        ReplicaOwner::Evenkeel => remove(&beside(&spec.replica)),
        ReplicaOwner::Person => Ok(()),
    }
}

/// See [`super::Disk::restore`]. `is_prepared`: [`prepare`] has just succeeded for this snapshot.
pub fn restore(
    spec: &DiskSpec,
    snapshot: SnapshotId,
    history: Generation,
    is_prepared: bool,
) -> Result<(), RestoreError> {
    let (copy, found) = open_copy(spec, snapshot)?;
    let mut metadata = open_metadata(spec)?;
    let old = *metadata.superblock();
    if found > old.size_bytes {
        return Err(RestoreError::OtherSize { found, expected: old.size_bytes });
    }
    let restored = ReplicaInfo { health: Health::Good, history: History { current: history, bitmap_base: history } };
    if old.info == restored {
        // By an earlier call, whose answer was lost.
        return discard(spec).map_err(io_error(&spec.replica));
    }
    let new = match spec.owner {
        ReplicaOwner::Evenkeel => Some(beside(&spec.replica)),
        ReplicaOwner::Person => None,
    };
    let is_ready = |new: &PathBuf| is_prepared && new.metadata().is_ok_and(|found| found.len() == old.size_bytes);
    if new.as_ref().is_some_and(|new| !is_ready(new)) {
        copy_whole(&copy, &spec.replica, old.size_bytes, &AtomicBool::new(false))?;
    }
    instance::forget(spec);
    // The old data that was kept for an unfinished copy is of no use any more.
    let health = if old.info.health == Health::Good && new.is_some() { Health::Good } else { Health::Empty };
    metadata.update(Superblock { info: ReplicaInfo { health, history: History::NONE }, kept: None, ..old })?;
    undo::discard(&spec.undo_paths())?;
    // Blocks that a repair has replaced belong to the old content.
    let repaired = ReplacedBlocks::beside(&spec.beside(), spec.disk);
    remove(repaired.path()).map_err(io_error(repaired.path()))?;
    let replaced = match &new {
        Some(new) => fs::rename(new, &spec.replica).and_then(|()| sync_folder_of(&spec.replica)),
        None => overwrite(&copy, spec),
    };
    replaced.map_err(io_error(&spec.replica))?;
    let none = vec![0; metadata.layout().words()];
    for map in [RegionMap::WriteIntent, RegionMap::OutOfSync] {
        metadata.store_map(map, 0, &none).map_err(io_error(&spec.metadata))?;
    }
    metadata.update(Superblock { info: restored, kept: None, ..old })?;
    Ok(())
}

/// A host that has lost its replica gets one again.
fn open_metadata(spec: &DiskSpec) -> Result<MetadataFile, RestoreError> {
    if !spec.metadata.exists() {
        create::create(spec, Initial::Target)?;
    }
    let mut metadata = grow::open_metadata(spec)?;
    grow::catch_up(spec, &mut metadata)?;
    Ok(metadata)
}

/// Durably, under a name that nobody looks at.
fn copy_whole(from: &File, replica: &Path, size_bytes: u64, is_dropped: &AtomicBool) -> Result<(), RestoreError> {
    let to = &beside(replica);
    remove(to).map_err(io_error(to))?;
    let copied = File::create_new(to).and_then(|new| {
        if rustix::fs::ioctl_ficlone(&new, from).is_err() {
            let (needed, free) = (from.metadata()?.blocks() * BLOCK_BYTES, snapshot::room_left(&new)?);
            if needed > free {
                return Ok(Some(RestoreError::NoRoom { path: replica.to_owned(), needed, free }));
            }
            new.set_len(from.metadata()?.len())?;
            copy_data(from, &new, is_dropped)?;
        }
        new.set_len(size_bytes)?;
        new.sync_all()?;
        Ok(None)
    });
    let failed = copied.unwrap_or_else(|source| Some(io_error(to)(source)));
    if failed.is_some() {
        // What can't be removed is replaced by the next attempt.
        let _ = remove(to);
    }
    failed.map_or(Ok(()), Err)
}

/// Holes stay holes. The files can be on different file systems.
fn copy_data(from: &File, to: &File, is_dropped: &AtomicBool) -> io::Result<()> {
    let mut buffer = vec![0; PART_BYTES];
    let mut at = 0;
    loop {
        at = match seek(from, SeekFrom::Data(at)) {
            Err(rustix::io::Errno::NXIO) => return Ok(()),
            data => data?,
        };
        let end = seek(from, SeekFrom::Hole(at))?;
        while at < end {
            if is_dropped.load(Ordering::Relaxed) {
                return Err(io::Error::other("the copy was cancelled"));
            }
            let bytes = part_of(&mut buffer, end - at);
            from.read_exact_at(bytes, at)?;
            write(to, bytes, at)?;
            at += length(bytes);
        }
    }
}

/// Gives a person's file or device the content of the copy. Equal parts are not written: most of the disk is as it was.
fn overwrite(from: &File, spec: &DiskSpec) -> io::Result<()> {
    let (to, _) = create::open_replica(spec)?;
    let (mut new, mut old) = (vec![0; PART_BYTES], vec![0; PART_BYTES]);
    let (mut at, copy_bytes) = (0, from.metadata()?.len());
    while at < spec.size_bytes {
        let (new, old) = (part_of(&mut new, spec.size_bytes - at), part_of(&mut old, spec.size_bytes - at));
        new.fill(0);
        from.read_exact_at(part_of(new, copy_bytes.saturating_sub(at)), at)?;
        // What can't be read may still be written.
        if to.read_exact_at(old, at).is_err() || new != old {
            write(&to, new, at)?;
        }
        at += length(new);
    }
    to.sync_all()
}

fn part_of(buffer: &mut [u8], left: u64) -> &mut [u8] {
    let length = usize::try_from(left).map_or(buffer.len(), |left| left.min(buffer.len()));
    &mut buffer[..length]
}

/// The kernel begins to write it to the storage at once. Otherwise the last flush could take minutes.
fn write(to: &File, bytes: &[u8], at: u64) -> io::Result<()> {
    to.write_all_at(bytes, at)?;
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    cache::forget_clean_part(to, Extent { offset: at, length });
    Ok(())
}

fn length(bytes: &[u8]) -> u64 {
    u64::try_from(bytes.len()).expect("a part is short")
}

/// The path of the file that gets the snapshot's content. When this file is complete, it replaces the replica.
pub fn beside(replica: &Path) -> PathBuf {
    let mut name = replica.as_os_str().to_owned();
    name.push(".restored");
    name.into()
}

fn remove(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

fn io_error(path: &Path) -> impl FnOnce(io::Error) -> RestoreError {
    let path = path.to_owned();
    move |source| RestoreError::Io { path, source }
}
