//! Writes the metadata on the ring: pages of the region maps, and the superblock. Storage that hangs must not keep the thread from serving
//! the guest from the partner's replica.

use std::io;

use ev_engines::mirror::{Action, MapWord, ReplicaInfo};

use super::Thread;
use super::engine::Told;
use super::ring::Tag;
use crate::metadata::{PAGE_BYTES, Page, PageWrite, Superblock};

/// What is on its way to the metadata file. The kernel reads these pages, so they stay here until their writes have ended.
#[derive(Default)]
pub struct MetadataWrites {
    pages: Vec<PageWrite>,
    pages_left: usize,
    pages_failed: bool,
    superblock: Option<SuperblockWrite>,
    /// While another thread replaces the file: the engine's orders that wait for it.
    waiting: Option<Vec<Action>>,
}

struct SuperblockWrite {
    superblock: Superblock,
    page: Box<Page>,
    /// The slot that is being written. The second one follows when the first one is durable.
    slot: u64,
}

impl MetadataWrites {
    pub fn are_under_way(&self) -> bool {
        self.pages_left > 0 || self.superblock.is_some() || self.waiting.is_some()
    }

    /// Another thread replaces the file. The engine's orders wait meanwhile.
    pub fn suspend(&mut self) {
        self.waiting = Some(Vec::new());
    }

    pub fn are_suspended(&self) -> bool {
        self.waiting.is_some()
    }

    /// Returns the orders that have waited.
    pub fn resume(&mut self) -> Vec<Action> {
        self.waiting.take().unwrap_or_default()
    }
}

impl Thread {
    /// Makes these words of the maps durable.
    pub fn commit_maps(&mut self, words: &[MapWord]) -> io::Result<()> {
        if let Some(waiting) = &mut self.metadata.waiting {
            waiting.push(Action::Commit(words.to_vec()));
            return Ok(());
        }
        let file = self.store.metadata();
        self.metadata.pages = self.store.pages_of(words);
        self.metadata.pages_left = self.metadata.pages.len();
        self.metadata.pages_failed = false;
        for write in &self.metadata.pages {
            self.ring.write_durably(file, &write.page.0, write.offset, Tag::Maps)?;
        }
        Ok(())
    }

    pub fn map_page_written(&mut self, result: &io::Result<u32>) {
        self.metadata.pages_left -= 1;
        self.metadata.pages_failed |= !self.is_whole_page(result);
        if self.metadata.pages_left == 0 {
            self.metadata.pages.clear();
            self.tell(Told::Committed { ok: !self.metadata.pages_failed });
        }
    }

    /// Makes the state of this host's replica durable.
    pub fn store_superblock(&mut self, info: ReplicaInfo) -> io::Result<()> {
        if let Some(waiting) = &mut self.metadata.waiting {
            waiting.push(Action::Superblock(info));
            return Ok(());
        }
        let (superblock, page) = self.store.next_superblock(info);
        self.metadata.superblock = Some(SuperblockWrite { superblock, page, slot: 0 });
        self.write_superblock_slot()
    }

    fn write_superblock_slot(&mut self) -> io::Result<()> {
        let Some(write) = &self.metadata.superblock else { return Ok(()) };
        let offset = self.store.slot_offset(write.slot);
        self.ring.write_durably(self.store.metadata(), &write.page.0, offset, Tag::Superblock)
    }

    pub fn superblock_slot_written(&mut self, result: &io::Result<u32>) -> io::Result<()> {
        let ok = self.is_whole_page(result);
        let Some(mut write) = self.metadata.superblock.take() else { return Ok(()) };
        if ok && write.slot == 0 {
            write.slot = 1;
            self.metadata.superblock = Some(write);
            return self.write_superblock_slot();
        }
        self.store.superblock_ended(ok.then_some(write.superblock));
        self.tell(Told::SuperblockStored { ok });
        Ok(())
    }

    fn is_whole_page(&self, result: &io::Result<u32>) -> bool {
        let whole = matches!(result, Ok(count) if usize::try_from(*count) == Ok(PAGE_BYTES));
        if !whole {
            tracing::error!(disk = %self.spec.disk, ?result, "the metadata of this host's replica can't be written: replace its storage");
        }
        whole
    }
}
