//! The file in which `ev-am` gives orders to the library's thread, and finds the written pages.
//!
//! | offset | content |
//! |---|---|
//! | 0 | the bell (u32). `ev-am` raises it after an order, and wakes it as a futex |
//! | 4, 16, 28 | for `Renew`, `Start` and `Collect`, three u32: how often it was ordered, the last one that is done (a futex), its errno |
//! | 4096 | one bit for each page, in u64. They are in groups of 4,096 pages |
//! | behind them | one byte for each group: 1 if any of its bits may be set |
//!
//! The library only sets bits, and `ev-am` clears them. While `ev-am` follows the guest, it holds a shared `flock` on the file.
//! This file may hold unsafe code, for the mapping.

use core::ffi::c_int;
use core::ptr;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64};
use std::time::Duration;

use crate::sys::{self, Errno, PAGE_BYTES};

const GROUP_WORDS: usize = 64;
pub(super) const WORD_PAGES: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    /// Map QEMU's view again, which frees its page tables. What devices wrote is forgotten.
    Renew,
    /// The same, and have KVM log from now on.
    Start,
    /// Move KVM's log to the board, and have KVM note the next write to these pages.
    Collect,
}

#[repr(C)]
struct Counts {
    ordered: AtomicU32,
    done: AtomicU32,
    errno: AtomicU32,
}

#[repr(C)]
struct Head {
    bell: AtomicU32,
    renew: Counts,
    start: Counts,
    collect: Counts,
}

pub(super) struct Board {
    file: c_int,
    head: &'static Head,
    words: &'static [AtomicU64],
    groups: &'static [AtomicU8],
}

impl Board {
    pub(super) fn open(file: c_int, pages: usize) -> Result<Self, Errno> {
        let groups = pages.div_ceil(GROUP_WORDS * WORD_PAGES);
        let words = groups * GROUP_WORDS;
        let groups_offset = PAGE_BYTES + words * size_of::<u64>();
        if sys::seek(file, 0, libc::SEEK_END)? < groups_offset + groups {
            return Err(libc::ENOSPC);
        }
        let start = sys::map_shared(None, groups_offset + groups, file)?;
        // SAFETY: the mapping is long enough, aligned to a page, and never removed. It consists of atomic integers.
        let head = unsafe { &*ptr::with_exposed_provenance::<Head>(start) };
        // SAFETY: likewise.
        let words = unsafe { core::slice::from_raw_parts(ptr::with_exposed_provenance(start + PAGE_BYTES), words) };
        // SAFETY: likewise.
        let groups =
            unsafe { core::slice::from_raw_parts(ptr::with_exposed_provenance(start + groups_offset), groups) };
        Ok(Self { file, head, words, groups })
    }

    fn counts(&self, order: Order) -> &Counts {
        match order {
            Order::Renew => &self.head.renew,
            Order::Start => &self.head.start,
            Order::Collect => &self.head.collect,
        }
    }

    pub(super) fn bell(&self) -> u32 {
        self.head.bell.load(SeqCst)
    }

    /// Sleeps until the bell is no longer `bell`, and returns whether that happened in time.
    pub(super) fn wait(&self, bell: u32, time: Duration) -> bool {
        sys::futex_wait(&self.head.bell, bell, time);
        self.bell() != bell
    }

    /// The open orders and their numbers. A `Renew` whose sender gave up must not come after the next `Start`. So it is read after
    /// that one, and returned before it.
    pub(super) fn orders(&self) -> impl Iterator<Item = (Order, u32)> {
        let read =
            [Order::Collect, Order::Start, Order::Renew].map(|order| (order, self.counts(order).ordered.load(SeqCst)));
        read.into_iter().rev().filter(|(order, number)| self.counts(*order).done.load(SeqCst) != *number)
    }

    pub(super) fn answer(&self, order: Order, number: u32, result: Result<(), Errno>) {
        let counts = self.counts(order);
        counts.errno.store(result.err().map_or(0, c_int::unsigned_abs), SeqCst);
        counts.done.store(number, SeqCst);
        sys::futex_wake(&counts.done);
    }

    pub(super) fn has_reader(&self) -> bool {
        sys::flock(self.file, libc::LOCK_EX | libc::LOCK_NB)
            .and_then(|()| sys::flock(self.file, libc::LOCK_UN))
            .is_err()
    }

    /// Bit 0 of `bits` stands for the page `first`.
    pub(super) fn mark(&self, first: usize, bits: u64) {
        let (index, shift) = (first / WORD_PAGES, first % WORD_PAGES);
        let carried = if shift == 0 { 0 } else { bits >> (WORD_PAGES - shift) };
        for (index, bits) in [(index, bits << shift), (index + 1, carried)] {
            if bits != 0
                && let (Some(word), Some(group)) = (self.words.get(index), self.groups.get(index / GROUP_WORDS))
            {
                word.fetch_or(bits, SeqCst);
                group.store(1, SeqCst);
            }
        }
    }
}
