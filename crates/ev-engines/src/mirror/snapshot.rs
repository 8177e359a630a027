//! A snapshot of one replica: the instant that the snapshot shows, and the pieces of the replica that are not saved yet.
//!
//! A snapshot is marked at one instant and saved piece by piece afterwards. Until a piece is saved, no write may change it. A write therefore waits for
//! the pieces that it touches, and these pieces are saved before all others:
//!
//! ```text
//!   marked ─► next_piece ─► the piece is saved ─► saved ─► … ─► all saved
//!                 ▲
//!   a write to a piece that is not saved: wait_for, and the write begins after `saved`
//! ```

use std::collections::VecDeque;
use std::ops::Range;

use ev_types::ids::SnapshotId;

use super::extent::Extent;
use super::region::{Geometry, RegionSet};

/// The instant that a snapshot shows. All disks of the VM have the same mark, on both hosts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct SnapshotMark {
    pub snapshot: SnapshotId,
    /// By the clock of the host that marks, in milliseconds since 1970. Another attempt at the same snapshot has another time.
    pub unix_ms: u64,
    /// How many disks are marked. The VM can get and lose disks while the copies are filled.
    pub disks: u16,
}

/// What keeps the disks still while a snapshot is marked.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standstill {
    /// Writes are held.
    Hold,
    /// The guest is paused for a checkpoint. The end of its epoch is marked next.
    Pause,
}

/// Why a disk takes no snapshot now. Its writes continue.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotRefusal {
    #[error("the disks were too busy to hold the guest's writes for a moment: try again")]
    Busy,
    #[error("the other host's replica is behind this one, because the guest is protected by checkpoints: try again")]
    Ahead,
    #[error("blocks of a replica are being repaired: wait until that has ended (ev disk-show)")]
    Repairing,
    #[error("no replica with the newest state of the disk can take a snapshot")]
    NoReplica,
}

/// A piece that is to be saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Piece {
    pub number: u64,
    pub extent: Extent,
    /// A write waits for it.
    pub is_awaited: bool,
}

/// The pieces of one replica for one snapshot.
#[derive(Debug)]
pub struct Pieces {
    grid: Geometry,
    /// Pieces that are not saved yet, and their number.
    left: RegionSet,
    left_count: u64,
    /// Where the walk over the disk is.
    next: u64,
    /// What writes wait for, oldest first: at most one entry for each write under way.
    awaited: VecDeque<Extent>,
}

impl Pieces {
    /// Nothing is saved yet.
    ///
    /// # Panics
    /// If a size is 0.
    #[must_use]
    pub fn new(size_bytes: u64, piece_bytes: u32) -> Self {
        let grid = Geometry::new(size_bytes, piece_bytes, piece_bytes);
        let mut left = RegionSet::empty(grid.regions());
        left.fill();
        Self { grid, left, left_count: grid.regions(), next: 0, awaited: VecDeque::new() }
    }

    /// Whether a write may change the extent now.
    #[must_use]
    pub fn may_write(&self, extent: Extent) -> bool {
        self.left_count == 0 || !self.grid.regions_of(extent).any(|piece| self.left.contains(piece))
    }

    /// A write waits for the pieces of this extent.
    pub fn wait_for(&mut self, extent: Extent) {
        self.awaited.push_back(extent);
    }

    /// The piece to save now; `None` when all are saved.
    pub fn next_piece(&mut self) -> Option<Piece> {
        while let Some(extent) = self.awaited.front().copied() {
            match self.grid.regions_of(extent).find(|piece| self.left.contains(*piece)) {
                Some(number) => return Some(self.piece(number, true)),
                None => {
                    self.awaited.pop_front();
                }
            }
        }
        let number = self.left.next_from(self.next).or_else(|| self.left.next_from(0))?;
        self.next = number;
        Some(self.piece(number, false))
    }

    fn piece(&self, number: u64, is_awaited: bool) -> Piece {
        Piece { number, extent: self.grid.extent_of(number), is_awaited }
    }

    /// These pieces are saved, or hold nothing that has to be.
    pub fn saved(&mut self, pieces: Range<u64>) {
        for piece in pieces {
            self.left_count -= u64::from(self.left.remove(piece));
        }
    }

    /// Whether writes wait for pieces.
    #[must_use]
    pub fn are_awaited(&self) -> bool {
        self.awaited.iter().any(|extent| !self.may_write(*extent))
    }

    /// Size of the disk.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.grid.size_bytes()
    }

    /// Size of the saved pieces.
    #[must_use]
    pub fn saved_bytes(&self) -> u64 {
        let left = self.left_count.saturating_mul(u64::from(self.grid.region_bytes()));
        self.grid.size_bytes().saturating_sub(left)
    }

    /// Number of the piece that holds this byte; at the end of the disk the number of pieces.
    #[must_use]
    pub fn piece_at(&self, offset: u64) -> u64 {
        if offset >= self.grid.size_bytes() {
            self.grid.regions()
        } else {
            offset / u64::from(self.grid.region_bytes())
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const PIECE: u32 = 4;
    const SIZE: u64 = 30;

    fn extent(offset: u64, length: u32) -> Extent {
        Extent { offset, length }
    }

    #[test]
    fn pieces_that_writes_wait_for_come_first_and_in_the_order_of_the_writes() {
        let mut pieces = Pieces::new(SIZE, PIECE);
        let next = |pieces: &mut Pieces| {
            let piece = pieces.next_piece().expect("some are left");
            pieces.saved(piece.number..piece.number + 1);
            (piece.number, piece.is_awaited)
        };
        assert_eq!(next(&mut pieces), (0, false));
        pieces.wait_for(extent(19, 6));
        pieces.wait_for(extent(8, 1));
        assert!(pieces.are_awaited() && !pieces.may_write(extent(19, 6)));
        assert_eq!([next(&mut pieces), next(&mut pieces), next(&mut pieces)], [(4, true), (5, true), (6, true)]);
        assert!(pieces.may_write(extent(19, 6)) && !pieces.may_write(extent(8, 1)));
        assert_eq!([next(&mut pieces), next(&mut pieces)], [(2, true), (1, false)]);
        assert!(!pieces.are_awaited());
    }

    #[test]
    fn the_last_piece_is_shorter_and_the_end_of_the_disk_ends_it() {
        let mut pieces = Pieces::new(SIZE, PIECE);
        assert_eq!((pieces.piece_at(0), pieces.piece_at(5), pieces.piece_at(SIZE)), (0, 1, 8));
        pieces.saved(0..7);
        assert_eq!(pieces.next_piece().map(|piece| piece.extent), Some(extent(28, 2)));
        pieces.saved(7..8);
        assert_eq!((pieces.next_piece(), pieces.saved_bytes()), (None, SIZE));
    }

    proptest! {
        /// Writes come in any order between the pieces, and each waits as long as it must.
        #[test]
        fn what_is_saved_is_the_disk_at_the_mark(
            events in prop::collection::vec(prop::option::of((0..SIZE, 1..12_u32)), 1..200),
        ) {
            let range = |extent: Extent| {
                let at = |offset: u64| usize::try_from(offset.min(SIZE)).unwrap();
                at(extent.offset)..at(extent.end())
            };
            let mut disk: Vec<u32> = (0..).take(range(extent(0, 30)).len()).collect();
            let (at_mark, mut copy) = (disk.clone(), vec![u32::MAX; disk.len()]);
            let mut pieces = Pieces::new(SIZE, PIECE);
            let mut waiting: Vec<Extent> = Vec::new();
            for event in events.into_iter().map(Some).chain((0..20).map(|_| None)) {
                match event.flatten() {
                    Some((offset, length)) if pieces.may_write(extent(offset, length)) => {
                        disk[range(extent(offset, length))].fill(1_000);
                    }
                    Some((offset, length)) => {
                        pieces.wait_for(extent(offset, length));
                        waiting.push(extent(offset, length));
                    }
                    None => {
                        let Some(piece) = pieces.next_piece() else { continue };
                        copy[range(piece.extent)].copy_from_slice(&disk[range(piece.extent)]);
                        pieces.saved(piece.number..piece.number + 1);
                        waiting.retain(|write| {
                            let may = pieces.may_write(*write);
                            if may {
                                disk[range(*write)].fill(2_000);
                            }
                            !may
                        });
                    }
                }
            }
            prop_assert!(waiting.is_empty() && pieces.next_piece().is_none());
            prop_assert_eq!(copy, at_mark);
        }
    }
}
