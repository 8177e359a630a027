//! This host's replica and its metadata, as files. What is done here blocks the thread, and concerns only a replica that is being copied to:
//! saving the state before the copy.

use std::fs::File;
use std::os::fd::{AsRawFd, RawFd};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};

use ev_engines::mirror::{Extent, Geometry, Health, LocalReplica, MapWord, RegionLog, ReplicaInfo};
use ev_types::ids::Generation;

use super::super::spec::{DiskSpec, OpenError, ReplicaOwner};
use super::super::{create, grow, instance};
use super::room::is_no_room;
use crate::cache;
use crate::link::codec::HASH_BLOCK_BYTES;
use crate::metadata::{KeptState, MapStore, MetadataFile, Page, PageWrite, Superblock};
use crate::sharing;
use crate::trim::Trim;
use crate::undo::{self, Undo, UndoError, UndoIdentity, UndoPaths};

#[cfg(test)]
mod tests;

pub struct Store {
    replica: File,
    /// The same file, read past the page cache. `None` where the file system can't do that.
    direct: Option<File>,
    /// Whether copies for snapshots can share its blocks.
    shares_blocks: bool,
    pub trim: Trim,
    metadata: MetadataFile,
    maps: MapStore,
    spec: DiskSpec,
    undo: Option<Undo>,
    /// A superblock is being written, or the metadata is lent.
    storing: bool,
    /// What was kept is to be given up after that.
    undo_is_lost: bool,
}

/// Numbers of file systems whose buffered writes io_uring carries out without blocking: XFS and Btrfs. From Linux's `magic.h`.
const WRITES_WITHOUT_BLOCKING: [u64; 2] = [0x5846_5342, 0x9123_683e];

impl Store {
    /// Opens both files and what an interrupted copy has kept. The replica gets the size of `spec`, unless it is larger or can't grow.
    pub fn open(spec: &DiskSpec) -> Result<(Self, LocalReplica), OpenError> {
        let replica_error = |source| OpenError::Replica { path: spec.replica.clone(), source };
        let (replica, found) = create::open_replica(spec).map_err(replica_error)?;
        // A copy moves what differs from the replica, so it is read from its storage.
        let instance = instance::of_opening(spec, &replica).map_err(replica_error)?;
        let mut metadata = grow::open_metadata(spec)?;
        let expected = metadata.superblock().size_bytes;
        if !create::fits(&DiskSpec { size_bytes: expected, ..spec.clone() }, found) {
            return Err(OpenError::OtherSize { path: spec.replica.clone(), found, expected });
        }
        match grow::catch_up(spec, &mut metadata) {
            // It may be the only good replica. The thread tries again, and reports why.
            Err(_) if metadata.superblock().size_bytes == expected => {}
            caught_up => caught_up?,
        }
        let superblock = *metadata.superblock();
        let maps = metadata.load_maps();
        if maps.damaged_pages > 0 {
            tracing::warn!(
                disk = %spec.disk,
                pages = maps.damaged_pages,
                "pages of the region maps failed their check and count as all set: a copy will compare more than it need"
            );
        }
        let geometry = Geometry::new(superblock.size_bytes, superblock.region_bytes, HASH_BLOCK_BYTES);
        let log = RegionLog::new(geometry, &maps.write_intent, &maps.out_of_sync);
        let local = LocalReplica::new(spec.host, instance, superblock.info, log);
        let maps = MapStore::new(spec.disk, metadata.layout(), maps);
        let direct =
            File::options().read(true).custom_flags(libc::O_DIRECT).open(ev_storage::known::path_of(&replica)).ok();
        // The path that a person has named can be a device, or a link to another file system.
        let shares_blocks = spec.owner == ReplicaOwner::Evenkeel && sharing::can_share(&spec.replica, &spec.home);
        let mut store = Self {
            trim: Trim::of(&replica),
            replica,
            direct,
            shares_blocks,
            metadata,
            maps,
            spec: spec.clone(),
            undo: None,
            storing: false,
            undo_is_lost: false,
        };
        store.resume_undo(&superblock)?;
        Ok((store, local))
    }

    /// An interrupted copy goes on keeping what it overwrites; a finished one leaves nothing.
    fn resume_undo(&mut self, superblock: &Superblock) -> Result<(), OpenError> {
        let Some(kept) = superblock.kept else {
            self.discard_undo();
            return Ok(());
        };
        match Undo::resume(self.undo_paths(), self.undo_identity(kept.current)) {
            Ok(Some(undo)) => self.undo = Some(undo),
            Ok(None) => {
                tracing::warn!(disk = %self.spec.disk, "the state before the copy is gone; the copy goes on without it");
                self.give_up_undo();
            }
            // This is the only copy of a person's data. It must stay, because it can perhaps be read later.
            Err(error) if self.spec.is_foreign(&kept) => return Err(OpenError::Kept(error)),
            Err(error) => {
                tracing::warn!(disk = %self.spec.disk, %error, "the state before the copy can't be used any longer; the copy goes on without it");
                self.give_up_undo();
            }
        }
        Ok(())
    }

    fn undo_identity(&self, current: Generation) -> UndoIdentity {
        UndoIdentity { disk: self.spec.disk, size_bytes: self.size_bytes(), current }
    }

    fn discard_undo(&self) {
        if let Err(error) = undo::discard(&self.undo_paths()) {
            tracing::warn!(disk = %self.spec.disk, %error, "what was kept of before a copy can't be removed");
        }
    }

    /// What was kept so far no longer leads back to one state: nobody may be offered it. The superblock stops speaking of it
    /// first; a crash before the files are gone leaves files that nobody asks for, and the next opening removes them.
    fn give_up_undo(&mut self) {
        self.undo = None;
        self.undo_is_lost = self.storing;
        if self.storing {
            return;
        }
        let old = *self.metadata.superblock();
        if old.kept.is_some()
            && let Err(error) = self.metadata.update(Superblock { kept: None, ..old })
        {
            tracing::error!(disk = %self.spec.disk, %error, "the replica's state can't be stored: replace its storage");
        }
        self.discard_undo();
    }

    fn undo_paths(&self) -> UndoPaths {
        self.spec.undo_paths()
    }

    /// Begins to keep the present state. Without room for it the copy goes on all the same: the older state is a
    /// convenience for the day when the good side dies in the middle.
    fn keep(&mut self, current: Generation) {
        match Undo::begin(self.undo_paths(), self.undo_identity(current)) {
            Ok(undo) => self.undo = Some(undo),
            Err(error) => {
                tracing::warn!(disk = %self.spec.disk, %error, "the state before the copy can't be kept; the copy goes on without it");
                self.discard_undo();
            }
        }
    }

    pub fn replica(&self) -> RawFd {
        self.replica.as_raw_fd()
    }

    /// The replica, for reading what its storage holds. Where the page cache can't be passed by, it first forgets the extent.
    pub fn storage(&self, extent: Extent) -> RawFd {
        if self.direct.is_none() {
            cache::forget_clean_part(&self.replica, extent);
        }
        self.direct.as_ref().unwrap_or(&self.replica).as_raw_fd()
    }

    /// This extent could not be read past the page cache: the device wants other boundaries.
    pub fn forget_cached(&self, extent: Extent) {
        cache::forget_clean_part(&self.replica, extent);
    }

    /// The replica, for asking which parts of it are holes.
    pub fn replica_file(&self) -> &File {
        &self.replica
    }

    pub fn shares_blocks(&self) -> bool {
        self.shares_blocks
    }

    /// A file on the file system that can run full under this replica. A device has its room already, but not what is kept beside it.
    pub fn file_that_grows(&self) -> &File {
        let is_device = self.replica.metadata().is_ok_and(|metadata| metadata.file_type().is_block_device());
        if is_device { self.metadata.file() } else { &self.replica }
    }

    pub fn metadata(&self) -> RawFd {
        self.metadata.file().as_raw_fd()
    }

    /// The size of the disk, as the metadata has it.
    pub fn size_bytes(&self) -> u64 {
        self.metadata.superblock().size_bytes
    }

    /// The metadata, for another thread. Nothing may be written to it until [`Self::take_back`].
    pub fn lend_metadata(&mut self) -> std::io::Result<MetadataFile> {
        let lent = self.metadata.try_clone()?;
        self.storing = true;
        Ok(lent)
    }

    /// `metadata` may have grown. `None`: the other thread did not get it.
    pub fn take_back(&mut self, metadata: Option<MetadataFile>) {
        if let Some(metadata) = metadata {
            self.metadata = metadata;
            self.maps.grow(self.metadata.layout());
        }
        self.storing = false;
        if std::mem::take(&mut self.undo_is_lost) {
            self.give_up_undo();
        }
    }

    pub fn region_bytes(&self) -> u32 {
        self.metadata.superblock().region_bytes
    }

    /// The pages that these words stand in.
    pub fn pages_of(&mut self, words: &[MapWord]) -> Vec<PageWrite> {
        self.maps.commit(words)
    }

    pub fn slot_offset(&self, slot: u64) -> u64 {
        self.metadata.layout().slot_offset(slot)
    }

    /// Whether the kernel writes to the replica's page cache at once, or leaves that to a thread of its own, whatever the storage does.
    pub fn writes_without_blocking(&self) -> bool {
        let kind = rustix::fs::fstatfs(&self.replica).map(|stat| u64::try_from(stat.f_type));
        matches!(kind, Ok(Ok(kind)) if WRITES_WITHOUT_BLOCKING.contains(&kind))
    }

    /// The superblock for a state of the replica, as it is to be written. A copy's target first keeps what it is.
    pub fn next_superblock(&mut self, info: ReplicaInfo) -> (Superblock, Box<Page>) {
        let old = *self.metadata.superblock();
        let begins_copy = info.health == Health::Copying && self.undo.is_none() && old.kept.is_none();
        if begins_copy && old.info.health == Health::Good {
            self.keep(old.info.history.current);
        }
        let kept = match (&self.undo, info.health) {
            (Some(undo), Health::Copying) => {
                Some(old.kept.unwrap_or_else(|| KeptState::now(undo.method(), old.info.history.current)))
            }
            (None, Health::Copying) => old.kept,
            (_, Health::Empty | Health::Failed) => old.kept.filter(|kept| self.spec.is_foreign(kept)),
            (_, Health::Good) => None,
        };
        self.storing = true;
        self.metadata.next(Superblock { info, kept, ..old })
    }

    /// The superblock is durable, or (`None`) can't be written.
    pub fn superblock_ended(&mut self, stored: Option<Superblock>) {
        self.storing = false;
        let Some(superblock) = stored else { return };
        self.metadata.updated(superblock);
        if std::mem::take(&mut self.undo_is_lost) {
            self.give_up_undo();
        }
        if superblock.info.health == Health::Good
            && let Some(undo) = self.undo.take()
            && let Err(error) = undo.finish()
        {
            tracing::warn!(disk = %self.spec.disk, %error, "what was kept of before the copy can't be removed");
        }
    }

    /// To be called before `extent` is overwritten. If a copy is under way, it saves the old content, so that a person can go back to it. If there
    /// is no room for that, the call can be repeated.
    pub fn save_before_write(&mut self, extent: Extent) -> std::io::Result<()> {
        let Some(undo) = self.undo.as_mut().filter(|undo| !undo.is_saved(extent)) else { return Ok(()) };
        match undo.save(&self.replica, &[extent]) {
            Ok(()) => {}
            Err(UndoError::NotAppended { source, .. }) if is_no_room(&source) => return Err(source),
            // Data that nobody has anywhere else is not overwritten then.
            Err(error) if self.metadata.superblock().kept.is_some_and(|kept| self.spec.is_foreign(&kept)) => {
                return Err(std::io::Error::other(error));
            }
            Err(error) => {
                tracing::warn!(disk = %self.spec.disk, %error, "the state before the copy can't be kept any longer; the copy goes on without it");
                self.give_up_undo();
            }
        }
        Ok(())
    }
}
