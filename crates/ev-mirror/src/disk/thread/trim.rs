//! Carries out a guest's TRIM only if no host has to write for it. NBD allows a server to ignore a TRIM.

use ev_engines::mirror::{Durability, Extent, OpId, WriteKind};

use super::Thread;
use super::clients::Verdict;
use crate::disk::spec::DiskRole;
use crate::trim::{Trim, whole_blocks};

impl Thread {
    pub(super) fn guest_trim(&mut self, op: OpId, extent: Extent, durability: Durability) {
        match whole_blocks(extent).filter(|_| self.is_trim_cheap()) {
            Some(extent) => self.guest_write(op, extent, WriteKind::Trim, durability),
            None => self.conclude(op, Verdict::Done),
        }
    }

    fn is_trim_cheap(&self) -> bool {
        let is_cheap_there = match self.roles.newest() {
            // A partner that is away or behind would get the zeroes by a copy, and would first save what they replace.
            Some(DiskRole::Coordinator { partner: Some(partner), good }) => {
                let told = self.links.partners_trim();
                told == Some(Trim::Cheap) && good.contains(partner) && good.contains(&self.spec.host)
            }
            Some(_) | None => true,
        };
        // A snapshot that is being filled would first have to save all of the range.
        is_cheap_there && self.store.trim == Trim::Cheap && !self.snapshots.are_filled()
    }
}
