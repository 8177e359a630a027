//! KVM's slots for the guest's main memory, and their dirty logs. System management mode has slots of its own, which count too.

use core::ffi::c_int;

use super::board::{Board, WORD_PAGES};
use super::kvm::{self, MEM_LOG_DIRTY_PAGES, Region};
use super::views::Views;
use crate::sys::{Errno, PAGE_BYTES};

/// Words of the log that one call clears: 1 GiB. The guest's page faults wait meanwhile.
const CLEAR_WORDS_MAX: usize = 4_096;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum State {
    #[default]
    Off,
    Logging,
    /// A write may have been missed. Only a new start helps.
    Spoiled(Errno),
}

struct Slot {
    vm: c_int,
    /// With QEMU's flags, and the address in KVM's view.
    region: Region,
    /// The number of its first page in the memory file.
    first: usize,
}

#[derive(Default)]
pub(super) struct Slots {
    slots: Vec<Slot>,
    state: State,
    bits: Vec<u64>,
}

fn logged(region: Region) -> Region {
    let mut region = region;
    region.flags |= MEM_LOG_DIRTY_PAGES;
    region
}

fn is_logged(region: &Region) -> bool {
    region.flags & MEM_LOG_DIRTY_PAGES != 0
}

impl Slots {
    /// QEMU makes, changes or removes a slot. `call` tells KVM.
    pub(super) fn set(
        &mut self,
        vm: c_int,
        mut region: Region,
        views: &Views,
        board: &Board,
        call: impl Fn(Region) -> Result<(), Errno>,
    ) -> Result<(), Errno> {
        let offset = views.offset_of(region.address, region.bytes).filter(|_| region.bytes > 0);
        if let Some(offset) = offset {
            region.address = views.kvms() + offset;
            if self.state == State::Logging && is_logged(&region) {
                // QEMU would clear bits that it has read for itself.
                self.state = State::Spoiled(libc::EBUSY);
            }
        }
        if offset.is_none() || self.state != State::Logging {
            call(region)?;
        } else if let Err(errno) = call(logged(region)) {
            // QEMU ends if its call fails.
            self.state = State::Spoiled(errno);
            call(region)?;
        }
        for old in self.slots.extract_if(.., |old| old.region.slot == region.slot) {
            if self.state == State::Logging {
                // Its log has gone with it.
                mark_all(&old, board);
            }
        }
        self.slots.extend(offset.map(|offset| Slot { vm, region, first: offset / PAGE_BYTES }));
        Ok(())
    }

    pub(super) fn start(&mut self) -> Result<(), Errno> {
        let start = |slot: &Slot| {
            if is_logged(&slot.region) { Err(libc::EBUSY) } else { kvm::set_region(slot.vm, logged(slot.region)) }
        };
        let started = self.slots.iter().try_for_each(start);
        self.state = started.map_or_else(State::Spoiled, |()| State::Logging);
        started
    }

    pub(super) fn stop(&mut self) {
        for slot in &self.slots {
            // A slot that goes on logging only costs time.
            let _ = kvm::set_region(slot.vm, slot.region);
        }
        self.state = State::Off;
    }

    pub(super) fn collect(&mut self, board: &Board) -> Result<(), Errno> {
        match self.state {
            State::Off => return Err(libc::ENODATA),
            State::Spoiled(errno) => return Err(errno),
            State::Logging => {}
        }
        let collected = self.slots.iter().try_for_each(|slot| collect(slot, &mut self.bits, board));
        collected.inspect_err(|errno| self.state = State::Spoiled(*errno))
    }
}

fn mark_all(slot: &Slot, board: &Board) {
    let pages = slot.region.pages();
    for first in (0..pages).step_by(WORD_PAGES) {
        board.mark(slot.first + first, u64::MAX >> WORD_PAGES.saturating_sub(pages - first));
    }
}

/// A page is on the board only after KVM has begun to note its next write. So a copy that is made then misses nothing.
fn collect(slot: &Slot, bits: &mut Vec<u64>, board: &Board) -> Result<(), Errno> {
    let words = slot.region.pages().div_ceil(WORD_PAGES);
    bits.resize(words.max(bits.len()), 0);
    let bits = bits.get_mut(..words).ok_or(libc::EINVAL)?;
    kvm::get_log(slot.vm, &slot.region, bits)?;
    for (first, words) in (0..).step_by(CLEAR_WORDS_MAX * WORD_PAGES).zip(bits.chunks(CLEAR_WORDS_MAX)) {
        // Without a branch for each word, so that it is done with vector instructions.
        if words.iter().fold(0, |any, word| any | word) == 0 {
            continue;
        }
        kvm::clear_log(slot.vm, &slot.region, first, words)?;
        for (first, word) in (slot.first + first..).step_by(WORD_PAGES).zip(words).filter(|(_, word)| **word != 0) {
            // KVM begins with all bits set, also those behind the end of the slot.
            let left = (slot.first + slot.region.pages()).saturating_sub(first);
            board.mark(first, word & (u64::MAX >> WORD_PAGES.saturating_sub(left)));
        }
    }
    Ok(())
}
