//! The file through which the preloaded library takes orders and names written pages (`ev-ramtrack/src/log/board.rs` has the table).
//!
//! QEMU can write anything into it. That can only harm its own guest.

use std::fs::File;
use std::io;
use std::os::fd::OwnedFd;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU8, AtomicU32, AtomicU64};
use std::time::{Duration, Instant};

use rustix::fs::FlockOperation;
use rustix::thread::futex;

use super::blocks::PageNumber;
use super::sys::{self, PAGE_BYTES, SharedMapping};

pub(super) const BOARD_FILE_NAME: &str = "evenkeel-dirty-log";
pub(super) const GROUP_PAGES: u32 = 4_096;
const GROUP_WORDS: usize = 64;
const WORD_PAGES: u32 = 64;
/// The bell, and three numbers for each order.
const HEAD_NUMBERS: usize = 10;
/// The library holds the lock for an instant, to see whether anybody else has it.
const LOCK_TIME_MAX: Duration = Duration::from_secs(1);
/// How often a waiting thread looks whether QEMU has ended.
const WAIT_STEP: futex::Timespec = futex::Timespec { tv_sec: 0, tv_nsec: 20_000_000 };

/// What the library's thread is to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Order {
    Renew,
    Start,
    Collect,
}

/// An order that was given.
#[derive(Debug, Clone, Copy)]
#[must_use]
pub(super) struct Ordered(Order, u32);

#[derive(Debug)]
pub(super) struct Board {
    mapping: SharedMapping,
    pages: u32,
    /// KVM logs for as long as anybody has this lock.
    _locked: File,
}

fn groups(pages: u32) -> usize {
    PageNumber(pages.div_ceil(GROUP_PAGES)).index()
}

fn groups_offset(pages: u32) -> usize {
    PAGE_BYTES + groups(pages) * GROUP_WORDS * size_of::<u64>()
}

/// A new board, for QEMU to inherit.
pub(super) fn create(memory_bytes: u64) -> io::Result<OwnedFd> {
    let pages = u32::try_from(memory_bytes / sys::PAGE_BYTES_U64).map_err(io::Error::other)?;
    let file = sys::memory_file(BOARD_FILE_NAME)?;
    rustix::fs::ftruncate(&file, u64::try_from(groups_offset(pages) + groups(pages)).map_err(io::Error::other)?)?;
    sys::seal(&file)?;
    Ok(file)
}

impl Board {
    /// `file` must not share its lock with QEMU's descriptor.
    pub(super) fn open(file: File, pages: u32) -> io::Result<Self> {
        let mapping = SharedMapping::new(&file, groups_offset(pages) + groups(pages))?;
        let deadline = Instant::now() + LOCK_TIME_MAX;
        while let Err(error) = rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared) {
            if Instant::now() >= deadline {
                return Err(error.into());
            }
            std::thread::sleep(Duration::from_millis(1));
        }
        Ok(Self { mapping, pages, _locked: file })
    }

    /// How often the order was given, the last one that is done, and its errno.
    fn counts(&self, order: Order) -> &[AtomicU32] {
        let first = match order {
            Order::Renew => 1,
            Order::Start => 4,
            Order::Collect => 7,
        };
        &self.mapping.atomics(0, HEAD_NUMBERS)[first..first + 3]
    }

    fn words(&self) -> &[AtomicU64] {
        self.mapping.atomics(PAGE_BYTES, groups(self.pages) * GROUP_WORDS)
    }

    fn groups(&self) -> &[AtomicU8] {
        self.mapping.atomics(groups_offset(self.pages), groups(self.pages))
    }

    pub(super) fn order(&self, order: Order) -> io::Result<Ordered> {
        let number = self.counts(order)[0].fetch_add(1, SeqCst).wrapping_add(1);
        let bell: &AtomicU32 = &self.mapping.atomics(0, 1)[0];
        bell.fetch_add(1, SeqCst);
        futex::wake(bell, futex::Flags::empty(), 1)?;
        Ok(Ordered(order, number))
    }

    /// Waits until it is carried out. `lives` fails if QEMU has ended.
    pub(super) fn wait(
        &self,
        Ordered(order, number): Ordered,
        time_max: Duration,
        lives: impl Fn() -> io::Result<()>,
    ) -> io::Result<()> {
        let (counts, deadline) = (self.counts(order), Instant::now() + time_max);
        loop {
            let done = counts[1].load(SeqCst);
            if done.wrapping_sub(number).cast_signed() >= 0 {
                let errno = counts[2].load(SeqCst).cast_signed();
                return if errno == 0 { Ok(()) } else { Err(io::Error::from_raw_os_error(errno)) };
            }
            if Instant::now() >= deadline {
                return Err(io::Error::new(io::ErrorKind::TimedOut, "the tracking library in QEMU does not answer"));
            }
            if futex::wait(&counts[1], futex::Flags::empty(), done, Some(&WAIT_STEP))
                == Err(rustix::io::Errno::TIMEDOUT)
            {
                lives()?;
            }
        }
    }

    pub(super) fn mark(&self, first: PageNumber, count: u32) {
        let (mut page, end) = (first.0, first.0.saturating_add(count).min(self.pages));
        while page < end {
            let pages = (WORD_PAGES - page % WORD_PAGES).min(end - page);
            let index = PageNumber(page / WORD_PAGES).index();
            self.words()[index].fetch_or((u64::MAX >> (WORD_PAGES - pages)) << (page % WORD_PAGES), SeqCst);
            self.groups()[index / GROUP_WORDS].store(1, SeqCst);
            page += pages;
        }
    }

    /// Whether the group that begins at this page may have marks.
    pub(super) fn may_have(&self, group: PageNumber) -> bool {
        self.groups().get(PageNumber(group.0 / GROUP_PAGES).index()).is_some_and(|group| group.load(SeqCst) != 0)
    }

    /// Clears the marks of the group that begins at this page, and calls `each` with their runs.
    pub(super) fn take(&self, group: PageNumber, mut each: impl FnMut(PageNumber, u32)) {
        let index = PageNumber(group.0 / GROUP_PAGES).index();
        if self.groups().get(index).is_none_or(|group| group.swap(0, SeqCst) == 0) {
            return;
        }
        let mut hand_out = |start: u32, end: u32| {
            if start < end.min(self.pages) {
                each(PageNumber(start), end.min(self.pages) - start);
            }
        };
        let (mut start, mut end) = (0, 0);
        for (first, word) in (group.0..).step_by(GROUP_WORDS).zip(&self.words()[index * GROUP_WORDS..][..GROUP_WORDS]) {
            let mut bits = if word.load(SeqCst) == 0 { 0 } else { word.swap(0, SeqCst) };
            while bits != 0 {
                let skipped = bits.trailing_zeros();
                let count = (bits >> skipped).trailing_ones();
                bits &= u64::MAX.checked_shl(skipped + count).unwrap_or(0);
                if first + skipped != end {
                    hand_out(start, end);
                    start = first + skipped;
                }
                end = first + skipped + count;
            }
        }
        hand_out(start, end);
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;

    const PAGES: u32 = 2 * GROUP_PAGES + 70;

    fn board() -> Board {
        Board::open(create(u64::from(PAGES) * sys::PAGE_BYTES_U64).unwrap().into(), PAGES).unwrap()
    }

    fn take_all(board: &Board) -> Vec<u32> {
        let mut pages = Vec::new();
        for group in (0..PAGES).step_by(4_096).map(PageNumber) {
            board.take(group, |first, count| pages.extend(first.0..first.0 + count));
            assert!(!board.may_have(group));
        }
        pages
    }

    proptest! {
        #[test]
        fn each_marked_page_is_taken_once(runs in proptest::collection::vec((0..PAGES, 1..200_u32), 0..60)) {
            let (board, mut marked) = (board(), BTreeSet::new());
            for (first, count) in runs {
                board.mark(PageNumber(first), count);
                marked.extend(first..PAGES.min(first + count));
            }
            prop_assert_eq!(take_all(&board), Vec::from_iter(marked));
            prop_assert!(take_all(&board).is_empty());
        }
    }

    #[test]
    fn marks_behind_the_memory_are_ignored() {
        let board = board();
        board.words().iter().for_each(|word| word.store(u64::MAX, SeqCst));
        board.groups().iter().for_each(|group| group.store(1, SeqCst));
        assert_eq!(take_all(&board), Vec::from_iter(0..PAGES));
    }

    #[test]
    fn the_wait_for_a_library_that_is_gone_or_silent_ends() {
        let board = board();
        let wait = |time, lives: fn() -> io::Result<()>| board.wait(board.order(Order::Collect).unwrap(), time, lives);
        assert_eq!(wait(Duration::from_millis(1), || Ok(())).unwrap_err().kind(), io::ErrorKind::TimedOut);
        let gone = wait(Duration::from_secs(600), || Err(io::ErrorKind::NotFound.into()));
        assert_eq!(gone.unwrap_err().kind(), io::ErrorKind::NotFound);
    }

    #[test]
    fn a_file_that_is_too_short_or_could_shrink_is_refused() {
        assert!(Board::open(create(1 << 20).unwrap().into(), PAGES).is_err());
        let unsealed = File::from(sys::memory_file(BOARD_FILE_NAME).unwrap());
        unsealed.set_len(1 << 20).unwrap();
        assert!(Board::open(unsealed, PAGES).is_err());
    }
}
