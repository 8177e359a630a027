//! Looks for a write to the guest's memory that no checkpoint has found. The standby would continue a damaged guest after one.
//!
//! Between two epochs, some pages are compared with what was last sent of them. A page that differs was written since, so it must be in
//! one of the next checkpoints. In time, all pages have their turn.

use std::time::Duration;

use ev_vm::ram::{GuestMemory, PAGE_BYTES, PageNumber};

use crate::sent::SentPages;

/// 4 MiB a second, which takes about a thousandth of a core.
const PAGES_PER_S: u128 = 1_024;
/// The next checkpoint may be waiting.
const PAGES_AT_ONCE_MAX: u128 = 1_024;
/// Two checkpoints can have been captured before a write, although they are sent after it. One more is for safety.
const EPOCHS_MAX: u8 = 4;

#[derive(Debug, Default)]
pub struct Check {
    next: u32,
    /// Time that has passed, and for which no page was compared yet.
    owed: Duration,
    /// Pages that differed, and how many epochs have come without them since.
    differing: Vec<(PageNumber, u8)>,
}

impl Check {
    /// An epoch was captured, and `has` says which pages are in it. Returns a page whose write was missed.
    pub fn missed(&mut self, has: impl Fn(PageNumber) -> bool) -> Option<PageNumber> {
        self.differing.retain(|(page, _)| !has(*page));
        self.differing.iter_mut().for_each(|(_, epochs)| *epochs = epochs.saturating_add(1));
        self.differing.iter().find(|(_, epochs)| *epochs >= EPOCHS_MAX).map(|(page, _)| *page)
    }

    /// Compares the pages that are due after `passed`. The guest may write meanwhile.
    pub fn compare(&mut self, memory: &GuestMemory, sent: &SentPages, passed: Duration) {
        self.owed += passed;
        let due = (self.owed.as_millis() * PAGES_PER_S / 1_000).min(PAGES_AT_ONCE_MAX);
        if due > 0 {
            self.owed = Duration::ZERO;
        }
        let mut bytes = [0; PAGE_BYTES];
        for _ in 0..due {
            // To read a page that was never used would take memory for it.
            let Some(page) = memory.next_used(PageNumber(self.next)) else {
                self.next = 0;
                return;
            };
            self.next = page.0 + 1;
            if memory.read(page, &mut bytes).is_ok() && !sent.has(page.0, &bytes) {
                self.differing.push((page, 0));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn differing(pages: &[u32]) -> Check {
        Check { differing: pages.iter().map(|page| (PageNumber(*page), 0)).collect(), ..Check::default() }
    }

    #[test]
    fn a_page_that_comes_behind_two_earlier_checkpoints_was_not_missed() {
        let mut check = differing(&[7]);
        for epoch in 1..100 {
            assert_eq!(check.missed(|page| epoch == 3 && page.0 == 7), None);
        }
    }

    #[test]
    fn a_page_that_never_comes_was_missed() {
        let mut check = differing(&[7, 9]);
        let found: Vec<_> = (0..4).map(|_| check.missed(|page| page.0 == 7)).collect();
        assert_eq!(found, [None, None, None, Some(PageNumber(9))]);
    }
}
