//! Carries out a guest's TRIM only if no host has to write zeroes for it. NBD allows a server to ignore a TRIM.

use ev_engines::mirror::{Durability, Extent, OpId, Write, WriteKind};

use super::Thread;
use super::clients::Verdict;
use super::engine::Engine;
use super::holes;
use crate::disk::spec::DiskRole;
use crate::trim::{Trim, whole_blocks};

impl Thread {
    pub(super) fn guest_trim(&mut self, op: OpId, extent: Extent, durability: Durability) {
        match self.part_to_trim(extent).and_then(whole_blocks) {
            Some(extent) => self.guest_write(op, extent, WriteKind::Trim, durability),
            None => self.conclude(op, Verdict::Done),
        }
    }

    fn part_to_trim(&self, extent: Extent) -> Option<Extent> {
        // A snapshot that is being filled would first have to save all of the range.
        if self.store.trim == Trim::Writes || self.snapshots.are_filled() {
            return None;
        }
        let Some(DiskRole::Coordinator { partner: Some(partner), good }) = self.roles.newest() else {
            return Some(extent);
        };
        let there = self.links.partners_trim();
        if !good.contains(&self.spec.host) || there == Some(Trim::Writes) {
            return None;
        }
        if good.contains(partner) {
            return there.map(|_| extent);
        }
        // So would the target of a copy.
        if matches!(&self.engine, Engine::Coordinator(coordinator) if coordinator.is_copying()) {
            return None;
        }
        // The partner's return compares each region that is trimmed now, and guests trim all their free space again and again.
        holes::around_data(self.store.replica_file(), extent).ok().flatten()
    }

    /// Zeroes that come from the other replica become a hole, so a TRIM that this host has missed frees its room here too.
    pub(super) fn hole_for_copied_zeroes(&self, op: OpId, write: Write) -> Write {
        let is_hole = write.kind == WriteKind::Data
            && self.store.trim == Trim::Cheap
            && whole_blocks(write.extent) == Some(write.extent)
            && self.ops.copied_data(op).is_some_and(|data| data.data().iter().all(|byte| *byte == 0));
        if is_hole { Write { kind: WriteKind::Zeroes, ..write } } else { write }
    }
}
