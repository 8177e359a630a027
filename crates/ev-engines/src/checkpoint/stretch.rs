//! The length of an epoch for which nobody waits.
//!
//! A guest that writes the same pages again and again has no larger checkpoints if its epochs are longer. So its epochs are doubled,
//! as long as the checkpoints do not grow. A larger checkpoint would take more memory, and the next answer would wait longer.

use std::time::Duration;

/// The faults for fewer pages take less than a hundredth of a second.
const PAGES_MIN: u32 = 4_000;
/// After a longer epoch has had more pages, this many usual ones come before the next trial.
const EPOCHS_BETWEEN_TRIALS: u8 = 30;
/// The first epoch of a session lasts as long as the copy of the memory, but has only the pages that this copy has left.
const EPOCHS_BEFORE_FIRST_TRIAL: u8 = 2;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Stretch {
    usual: Duration,
    max: Duration,
    length: Duration,
    /// Of the last epoch of the usual length.
    usual_pages: u32,
    epochs_until_trial: u8,
}

impl Stretch {
    pub(super) fn new(usual: Duration, max: Duration) -> Self {
        Self {
            usual,
            max: max.max(usual),
            length: usual,
            usual_pages: 0,
            epochs_until_trial: EPOCHS_BEFORE_FIRST_TRIAL,
        }
    }

    pub(super) fn length(&self) -> Duration {
        self.length
    }

    /// An epoch has lasted for `ran`, and has this many pages.
    pub(super) fn ended(&mut self, ran: Duration, pages: u32) {
        if self.length > self.usual && pages > self.usual_pages.saturating_add(self.usual_pages / 4) {
            (self.length, self.epochs_until_trial) = (self.usual, EPOCHS_BETWEEN_TRIALS);
            return;
        }
        // An epoch that an answer has ended early says nothing about a whole one.
        if ran < self.length {
            return;
        }
        if self.length == self.usual {
            self.usual_pages = pages;
        }
        self.epochs_until_trial = self.epochs_until_trial.saturating_sub(1);
        let may_grow = pages >= PAGES_MIN && self.epochs_until_trial == 0;
        self.length = if may_grow { (self.length * 2).min(self.max) } else { self.usual };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The lengths of so many epochs, in seconds, for a guest that writes these pages in an epoch of a length.
    fn lengths(stretch: &mut Stretch, epochs: usize, pages: impl Fn(u32) -> u32) -> Vec<u32> {
        let mut next = || {
            let length = stretch.length();
            let seconds = u32::try_from(length.as_secs()).unwrap();
            stretch.ended(length, pages(seconds));
            seconds
        };
        (0..epochs).map(|_| next()).collect()
    }

    fn stretch() -> Stretch {
        Stretch::new(Duration::from_secs(1), Duration::from_secs(4))
    }

    #[test]
    fn epochs_are_longer_only_while_the_same_many_pages_are_written() {
        let mut stretch = stretch();
        assert_eq!(lengths(&mut stretch, 3, |_| 100), [1, 1, 1]);
        assert_eq!(lengths(&mut stretch, 5, |_| 20_000), [1, 2, 4, 4, 4]);
        stretch.ended(Duration::from_millis(20), 500);
        assert_eq!(lengths(&mut stretch, 3, |_| 100), [4, 1, 1]);
    }

    #[test]
    fn the_few_pages_of_a_sessions_first_epoch_do_not_keep_later_ones_short() {
        let mut stretch = stretch();
        stretch.ended(Duration::from_secs(3), 4_211);
        assert_eq!(lengths(&mut stretch, 4, |_| 24_696), [1, 2, 4, 4]);
    }

    #[test]
    fn a_guest_that_writes_ever_more_pages_seldom_has_a_longer_epoch() {
        let lengths = lengths(&mut stretch(), 63, |seconds| seconds * 20_000);
        let longer: Vec<_> = (0..).zip(lengths).filter(|(_, seconds)| *seconds > 1).collect();
        assert_eq!(longer, [(2, 2), (33, 2)]);
    }

    #[test]
    fn an_epoch_that_an_answer_ends_also_shows_that_more_pages_are_written() {
        let mut stretch = stretch();
        lengths(&mut stretch, 3, |_| 20_000);
        stretch.ended(Duration::from_secs(2), 30_000);
        assert_eq!(stretch.length(), Duration::from_secs(1));
    }
}
