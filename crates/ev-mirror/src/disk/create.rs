//! Creating a replica and its metadata.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::path::Path;

use ev_engines::mirror::{Health, History, ReplicaInfo};
use ev_storage::alone;
use ev_storage::durable::sync_folder_of;
use ev_storage::known::KnownDisk;
use ev_types::ids::Generation;

use super::spec::{CreateError, DiskSpec, Initial, ReplicaOwner};
use super::{grow, instance};
use crate::metadata::{KeptState, MetadataFile, REGION_BYTES_DEFAULT, Superblock};
use crate::undo::{Undo, UndoError, UndoIdentity};

/// See [`super::Disk::create`].
pub fn create(spec: &DiskSpec, initial: Initial) -> Result<(), CreateError> {
    if spec.size_bytes == 0 || !spec.size_bytes.is_multiple_of(512) {
        return Err(CreateError::BadSize { size_bytes: spec.size_bytes });
    }
    let replica_error = |source| CreateError::Replica { path: spec.replica.clone(), source };
    match open_replica(spec) {
        Ok((_, found)) if !fits(spec, found) => {
            return Err(CreateError::OtherSize { path: spec.replica.clone(), found, expected: spec.size_bytes });
        }
        Ok(_) => {}
        Err(error) if error.kind() == ErrorKind::NotFound && spec.owner == ReplicaOwner::Evenkeel => {
            make_sparse(&spec.replica, spec.size_bytes).map_err(replica_error)?;
        }
        Err(error) => return Err(replica_error(error)),
    }
    instance::forget(spec);
    let new = |health| ReplicaInfo { health, history: History::NONE };
    let (info, kept) = match initial {
        Initial::Source => (new(Health::Good), None),
        Initial::Target => (new(Health::Empty), kept_before(spec)?),
        Initial::Overwritten => (new(Health::Empty), Some(keep(spec)?)),
        Initial::SeemsBlank => (new(Health::Empty), keep_unless_replica(spec)?),
        Initial::EmptyOnBoth => {
            let first = History { current: Generation::NONE.next(), bitmap_base: Generation::NONE };
            (ReplicaInfo { health: Health::Good, history: first.shared() }, None)
        }
    };
    let superblock = Superblock {
        sequence: 0,
        pool: spec.pool,
        vm: spec.vm,
        disk: spec.disk,
        host: spec.host,
        size_bytes: spec.size_bytes,
        region_bytes: REGION_BYTES_DEFAULT,
        info,
        kept,
    };
    MetadataFile::create(&spec.metadata, superblock)?;
    Ok(())
}

/// Opens the file or device of the replica for reading and writing, and says how long it is.
pub fn open_replica(spec: &DiskSpec) -> io::Result<(File, u64)> {
    let file = match spec.owner {
        ReplicaOwner::Evenkeel => File::options().read(true).write(true).open(&spec.replica)?,
        ReplicaOwner::Person => {
            let known = KnownDisk { path: &spec.replica, identity: spec.device.as_deref(), host: spec.host };
            alone::after_last_user(|| known.open())?
        }
    };
    let bytes = alone::bytes(&file)?;
    Ok((file, bytes))
}

/// Whether the disk can lie in a file or device of this length.
pub fn fits(spec: &DiskSpec, found: u64) -> bool {
    match spec.owner {
        ReplicaOwner::Evenkeel => found == spec.size_bytes || (found > spec.size_bytes && grow::marker(spec).exists()),
        ReplicaOwner::Person => found >= spec.size_bytes,
    }
}

/// Begins to keep what the copy will overwrite. If an earlier copy has begun to overwrite it, this goes on with what was kept then.
fn keep(spec: &DiskSpec) -> Result<KeptState, UndoError> {
    let current = History::NONE.current;
    let undo = Undo::begin(spec.undo_paths(), UndoIdentity { disk: spec.disk, size_bytes: spec.size_bytes, current })?;
    Ok(KeptState::now(undo.method(), current))
}

/// Finds the old data of a person's file or device that an earlier copy has begun to overwrite. If the metadata is
/// lost, only the undo file shows that there is such data.
fn kept_before(spec: &DiskSpec) -> Result<Option<KeptState>, UndoError> {
    if spec.owner == ReplicaOwner::Evenkeel || !spec.undo_paths().file.exists() {
        return Ok(None);
    }
    keep_unless_replica(spec)
}

fn keep_unless_replica(spec: &DiskSpec) -> Result<Option<KeptState>, UndoError> {
    match keep(spec) {
        // The undo file has an older state of the disk, not a person's old data.
        Err(UndoError::Other { .. }) => Ok(None),
        kept => kept.map(Some),
    }
}

fn make_sparse(path: &Path, size_bytes: u64) -> std::io::Result<()> {
    let file = File::create_new(path)?;
    file.set_len(size_bytes)?;
    file.sync_all()?;
    sync_folder_of(path)
}
