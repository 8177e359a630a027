//! The state of a replica before a copy began to overwrite it, kept until the copy has ended.
//!
//! A copy turns its target from one consistent state into another one by way of many inconsistent ones. If the good side
//! dies halfway, a person can have the older state back: [`restore`].
//!
//! An **undo file** lists what was saved. Each block is saved before it is overwritten for the first time. Where the file system shares
//! blocks between files (XFS, Btrfs), the piece of 1 MiB around the block is cloned, which needs no room. Elsewhere the block of 64 KiB is
//! copied. So a write waits only for the piece that it touches.
//!
//! ```text
//! (superblock: good) --begin--> kept --superblock: copying--> saving --superblock: good--> finish --> nothing left
//!                                                                |  ^
//!                                                                +--+ process or host dies: begin finds what is kept
//! ```
//! - begin: nothing of the replica has changed yet; an undo file of an earlier attempt at the same copy goes on.
//! - saving: a block is durable in the undo file before it changes in the replica. Guest writes that come over the
//!   link during a copy change the target too, and are saved in the same way.
//! - finish: only after the superblock durably says good.

mod file;
mod pieces;
mod record;
#[cfg(test)]
mod tests;

use std::fs::{File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};

use ev_types::ids::{DiskId, Generation};

pub use file::UndoFile;
pub use record::UNDO_BLOCK_BYTES;

use crate::extent::Extent;
use crate::metadata::UndoMethod;

/// Which state is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UndoIdentity {
    pub disk: DiskId,
    pub size_bytes: u64,
    /// The history of the kept state.
    pub current: Generation,
}

/// Why a state could not be kept or had back.
#[derive(Debug, thiserror::Error)]
pub enum UndoError {
    #[error("can't {doing} {}: {source}; check free space and the storage under it", path.display())]
    Io { doing: &'static str, path: PathBuf, source: io::Error },
    /// Nothing that was saved before is lost.
    #[error("can't append to {}: {source}; check free space and the storage under it", path.display())]
    NotAppended { path: PathBuf, source: io::Error },
    #[error("{} is no undo file of this disk and state; move it away", path.display())]
    Other { path: PathBuf },
    #[error("{} is damaged. It can have the only copy of overwritten data; if you do not need that, move it away", path.display())]
    Damaged { path: PathBuf },
    #[error("{} has format version {version}, which is newer than this program; upgrade this host", path.display())]
    NewerVersion { path: PathBuf, version: u32 },
    #[error("neither {} nor {} exists: no older state of this replica was kept; copy it from its partner", reflink.display(), file.display())]
    NothingKept { reflink: PathBuf, file: PathBuf },
}

fn io_error(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> UndoError {
    let path = path.to_owned();
    move |source| UndoError::Io { doing, path, source }
}

/// Where the older state is kept: beside the replica (or, for a device, beside its metadata).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct UndoPaths {
    /// The whole replica at the copy's begin, as earlier versions kept it.
    pub reflink: PathBuf,
    /// Pieces that share their blocks with the replica.
    pub pieces: PathBuf,
    /// Blocks that were overwritten.
    pub file: PathBuf,
    /// Whether the replica lies on the same file system. Otherwise blocks are copied.
    pub can_share: bool,
}

impl UndoPaths {
    /// `<base>.before-copy`, `<base>.undo` and `<base>.undo-pieces`.
    #[must_use]
    pub fn beside(base: &Path) -> Self {
        let with = |end: &str| {
            let mut name = base.as_os_str().to_owned();
            name.push(end);
            PathBuf::from(name)
        };
        Self { reflink: with(".before-copy"), pieces: with(".undo-pieces"), file: with(".undo"), can_share: true }
    }
}

/// A kept state, while the copy goes on.
#[derive(Debug)]
pub enum Undo {
    Reflink { paths: UndoPaths },
    File { paths: UndoPaths, file: UndoFile },
}

impl Undo {
    /// Begins to keep the present state of the replica, or goes on with what an interrupted copy has kept.
    pub fn begin(paths: UndoPaths, identity: UndoIdentity) -> Result<Self, UndoError> {
        if paths.reflink.exists() {
            return Ok(Self::Reflink { paths });
        }
        let mut file = UndoFile::open_or_create(&paths.file, identity)?;
        if paths.can_share {
            file = file.with_pieces(&paths.pieces)?;
        }
        Ok(Self::File { paths, file })
    }

    /// Goes on with what an interrupted copy has kept; `None` if nothing is there. Nothing is begun anew: by now the replica
    /// is a mixture of two states.
    pub fn resume(paths: UndoPaths, identity: UndoIdentity) -> Result<Option<Self>, UndoError> {
        let is_there = paths.reflink.exists() || paths.file.exists();
        is_there.then(|| Self::begin(paths, identity)).transpose()
    }

    /// For the superblock.
    #[must_use]
    pub fn method(&self) -> UndoMethod {
        match self {
            Self::Reflink { .. } => UndoMethod::Reflink,
            Self::File { file, .. } if file.clones() => UndoMethod::Reflink,
            Self::File { .. } => UndoMethod::File,
        }
    }

    /// Whether `extent` may be overwritten at once; if not, [`Undo::save`] it first.
    #[must_use]
    pub fn is_saved(&self, extent: Extent) -> bool {
        match self {
            Self::Reflink { .. } => true,
            Self::File { file, .. } => file.is_saved(extent),
        }
    }

    /// Saves what `extents` hold now, durably. Blocks the caller for reads, an append and one flush; many
    /// extents in one call are cheaper.
    pub fn save(&mut self, replica: &File, extents: &[Extent]) -> Result<(), UndoError> {
        match self {
            Self::Reflink { .. } => Ok(()),
            Self::File { file, .. } => file.save(replica, extents),
        }
    }

    /// The copy has ended and the superblock says so: the older state is no longer needed.
    pub fn finish(self) -> Result<(), UndoError> {
        match self {
            Self::Reflink { paths } | Self::File { paths, .. } => discard(&paths),
        }
    }
}

/// Removes what is kept, if anything is, and what was begun. For a replica whose superblock does not speak of it: it is good
/// (a crash before [`Undo::finish`]), or the older state could not be kept to the end.
pub fn discard(paths: &UndoPaths) -> Result<(), UndoError> {
    let begun = [temporary(&paths.reflink), temporary(&paths.file)];
    for path in [&paths.reflink, &paths.file, &paths.pieces].into_iter().chain(&begun) {
        match std::fs::remove_file(path) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            Err(error) => return Err(io_error("remove", path)(error)),
        }
    }
    Ok(())
}

/// Brings the replica back to the state that was kept; nobody may use it meanwhile. Can be repeated after a crash in the
/// middle. The superblock is then to be set good with the history of the kept state, and the rest to be [`discard`]ed.
pub fn restore(replica: &Path, paths: &UndoPaths, identity: UndoIdentity) -> Result<(), UndoError> {
    if paths.reflink.exists() {
        return share_back(replica, &paths.reflink);
    }
    if !paths.file.exists() {
        return Err(UndoError::NothingKept { reflink: paths.reflink.clone(), file: paths.file.clone() });
    }
    file::restore(paths, identity, replica)
}

/// The replica shares the blocks of the reflink again. The reflink stays, so that a crash in the middle is repeated.
fn share_back(replica: &Path, reflink: &Path) -> Result<(), UndoError> {
    let kept = File::open(reflink).map_err(io_error("read", reflink))?;
    let target = OpenOptions::new().write(true).open(replica).map_err(io_error("write", replica))?;
    rustix::fs::ioctl_ficlone(&target, &kept).map_err(|errno| io_error("put back", reflink)(errno.into()))?;
    target.sync_all().map_err(io_error("flush", replica))
}

/// The name of a file that is not whole yet.
fn temporary(path: &Path) -> PathBuf {
    let mut temporary = path.as_os_str().to_owned();
    temporary.push(".new");
    PathBuf::from(temporary)
}
