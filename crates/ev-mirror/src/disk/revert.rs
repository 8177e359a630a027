//! Having back what a replica held before a copy began to overwrite it, or before it fell behind.
//!
//! ```text
//! superblock: copying, kept ──undo::restore──► replica as it was ──superblock: good, no history──► undo discarded
//!        ▲                                        │
//!        └──── a crash: the same again ◄──────────┘
//! ```
//! The history is dropped: what the partner's maps name counts from a state that is no more, so whichever side is brought in
//! step with the other later is compared as a whole.

use std::io;
use std::path::PathBuf;

use ev_engines::mirror::{Health, History, ReplicaInfo};

use super::spec::{DiskSpec, ReplicaOwner};
use super::{create, grow, instance};
use crate::metadata::{KeptState, MetadataFile, OpenError, Superblock, UpdateError};
use crate::undo::{self, UndoError, UndoIdentity};

/// Which state the replica has now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Reverted {
    /// The one before a copy that began at this time, in seconds since 1970.
    BeforeCopy { kept_at_unix_s: u64 },
    /// No copy had begun: as it was when it fell behind.
    AsItLay,
}

/// Why a replica has no older state to go back to. It is as it was.
#[derive(Debug, thiserror::Error)]
pub enum RevertError {
    #[error(transparent)]
    Metadata(#[from] OpenError),
    #[error(
        "a copy was overwriting this replica and nothing of before was kept (no room for it, or its storage failed): bring back the other host"
    )]
    NothingKept,
    #[error("this replica never held anything: bring back the other host")]
    Empty,
    #[error("the storage of this replica has failed: bring back the other host")]
    Failed,
    #[error("can't open {} to put the old data back: {source}", path.display())]
    Replica { path: PathBuf, source: io::Error },
    #[error(transparent)]
    Undo(#[from] UndoError),
    #[error(transparent)]
    Superblock(#[from] UpdateError),
}

/// Why a replica still has the history of its present state. It is as it was.
#[derive(Debug, thiserror::Error)]
pub enum ForgetHistoryError {
    #[error(transparent)]
    Metadata(#[from] OpenError),
    #[error(transparent)]
    Superblock(#[from] UpdateError),
}

/// See [`super::Disk::forget_history`].
pub fn forget_history(spec: &DiskSpec) -> Result<(), ForgetHistoryError> {
    let mut metadata = grow::open_metadata(spec)?;
    instance::forget(spec);
    let old = *metadata.superblock();
    let info = ReplicaInfo { history: History::NONE, ..old.info };
    metadata.update(Superblock { info, ..old })?;
    Ok(())
}

/// See [`super::Disk::revert`].
pub fn revert(spec: &DiskSpec) -> Result<Reverted, RevertError> {
    let mut metadata = grow::open_metadata(spec)?;
    instance::forget(spec);
    let old = *metadata.superblock();
    let paths = spec.undo_paths();
    let reverted = match (old.info.health, old.kept) {
        (Health::Copying, Some(kept)) => {
            put_old_data_back(spec, &kept, old.size_bytes)?;
            Reverted::BeforeCopy { kept_at_unix_s: kept.kept_at_unix_s }
        }
        (Health::Copying, None) => return Err(RevertError::NothingKept),
        (Health::Good, _) | (Health::Empty, Some(_)) => Reverted::AsItLay,
        (Health::Empty, None) => return Err(RevertError::Empty),
        (Health::Failed, _) => return Err(RevertError::Failed),
    };
    let info = ReplicaInfo { health: Health::Good, history: History::NONE };
    metadata.update(Superblock { info, kept: None, ..old })?;
    undo::discard(&paths)?;
    Ok(reverted)
}

/// See [`super::Disk::give_back`].
pub fn give_back(spec: &DiskSpec) -> Result<bool, RevertError> {
    let mut metadata = grow::open_metadata(spec)?;
    put_foreign_back(spec, &mut metadata)
}

/// The same with metadata that is open.
pub fn put_foreign_back(spec: &DiskSpec, metadata: &mut MetadataFile) -> Result<bool, RevertError> {
    let old = *metadata.superblock();
    let Some(kept) = old.kept.filter(|kept| spec.is_foreign(kept)) else { return Ok(false) };
    put_old_data_back(spec, &kept, old.size_bytes)?;
    // From here on nobody restores it again: the person may use the file or device.
    let info = ReplicaInfo { health: Health::Empty, history: History::NONE };
    metadata.update(Superblock { info, kept: None, ..old })?;
    undo::discard(&spec.undo_paths())?;
    Ok(true)
}

fn put_old_data_back(spec: &DiskSpec, kept: &KeptState, size_bytes: u64) -> Result<(), RevertError> {
    let replica_error = |source| RevertError::Replica { path: spec.replica.clone(), source };
    // While this process has a person's file or device open, no other program can use it.
    let (replica, _) = create::open_replica(spec).map_err(replica_error)?;
    let identity = UndoIdentity { disk: spec.disk, size_bytes, current: kept.current };
    let path = match spec.owner {
        ReplicaOwner::Evenkeel => spec.replica.clone(),
        ReplicaOwner::Person => ev_storage::known::path_of(&replica),
    };
    undo::restore(&path, &spec.undo_paths(), identity)?;
    Ok(())
}
