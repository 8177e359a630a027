//! What the quick heartbeats of one host show about one path. They are so many that a loss of packets is seen within a second.

use std::collections::VecDeque;
use std::time::Duration;

use ev_core::time::Instant;
use ev_wire::heartbeat::Beat;

/// Between two quick heartbeats on one path.
pub const INTERVAL: Duration = Duration::from_millis(10);
/// One of so many is sent a second time, in a packet of the largest size.
pub(super) const LARGE_EVERY: u64 = 10;
/// A path has begun to drop large packets when so many small ones have arrived since the last large one. Three are missing then.
const SMALL_ALONE_MANY: u64 = 3 * LARGE_EVERY + LARGE_EVERY / 2;

/// A path begins to lose packets with this number of short gaps within [`GAPS_WITHIN`].
const GAPS_MANY: usize = 3;
const GAPS_WITHIN: Duration = Duration::from_secs(1);
/// More heartbeats in a row are lost by an outage, not by a bad cable.
const GAP_BEATS_MAX: u64 = 10;
/// The loss has ended after this time without a gap.
const SOUND_AFTER: Duration = Duration::from_secs(30);
/// The other host's word about its losses holds for this long. It repeats that word in each heartbeat.
const TOLD_FOR: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct QuickPath {
    last: Option<Beat>,
    /// The newest first.
    gaps: VecDeque<Instant>,
    /// Heartbeats since the last large one. `None`: no large one is expected. Hosts with different MTUs never get any, although
    /// TCP works between them. So only the trial of a path can tell that a fault lasts.
    small_alone: Option<u64>,
    loses_until: Instant,
    other_loses_until: Instant,
}

impl QuickPath {
    /// Returns whether this heartbeat is newer than all before.
    pub(super) fn note(&mut self, beat: Beat, other_loses: bool, now: Instant) -> bool {
        let before = self.last.filter(|last| last.run == beat.run);
        if before.is_some_and(|last| beat <= last) {
            return false;
        }
        self.last = Some(beat);
        if other_loses {
            self.other_loses_until = now.after(TOLD_FOR);
        }
        if before.is_some_and(|last| (2..=GAP_BEATS_MAX + 1).contains(&(beat.sequence - last.sequence))) {
            self.gaps.truncate(GAPS_MANY - 1);
            self.gaps.push_front(now);
            if self.loses(now) || self.gaps.get(GAPS_MANY - 1).is_some_and(|at| now.since(*at) < GAPS_WITHIN) {
                self.loses_until = now.after(SOUND_AFTER);
            }
        }
        self.small_alone = before.and(self.small_alone).map(|count| count + 1);
        if self.small_alone.take_if(|count| *count >= SMALL_ALONE_MANY).is_some() {
            self.loses_until = now.after(SOUND_AFTER);
        }
        true
    }

    pub(super) fn note_large(&mut self) {
        self.small_alone = Some(0);
    }

    /// Whether packets to this host are lost.
    pub(super) fn loses(&self, now: Instant) -> bool {
        now < self.loses_until
    }

    /// Whether packets are lost in either direction.
    pub(super) fn is_lossy(&self, now: Instant) -> bool {
        self.loses(now) || now < self.other_loses_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(number: u64) -> Instant {
        Instant(0).after(INTERVAL * u32::try_from(number).unwrap())
    }

    /// The numbers of the heartbeats with which the path becomes lossy, or sound again.
    fn changes(is_lost: impl Fn(u64) -> bool) -> Vec<u64> {
        changes_with(is_lost, |_| false)
    }

    fn changes_with(is_lost: impl Fn(u64) -> bool, is_large_lost: impl Fn(u64) -> bool) -> Vec<u64> {
        let (mut path, mut changes) = (QuickPath::default(), Vec::new());
        for sequence in (1..10_000).filter(|sequence| !is_lost(*sequence)) {
            assert!(path.note(Beat { run: 7, sequence }, false, at(sequence)));
            if sequence.is_multiple_of(LARGE_EVERY) && !is_large_lost(sequence) {
                path.note_large();
            }
            if path.is_lossy(at(sequence)) != (changes.len() % 2 == 1) {
                changes.push(sequence);
            }
        }
        changes
    }

    #[test]
    fn three_gaps_in_a_second_are_a_loss_until_there_is_none_for_30_s() {
        assert_eq!(changes(|number| [20, 40, 60, 2_000].contains(&number)), [61, 5_001]);
    }

    #[test]
    fn rare_gaps_and_outages_are_no_loss() {
        assert_eq!(changes(|number| number % 50 == 0), [0; 0]);
        assert_eq!(changes(|number| number % 30 > 18), [0; 0]);
    }

    #[test]
    fn three_missing_large_heartbeats_are_a_loss_for_30_s_but_only_where_one_has_arrived() {
        assert_eq!(changes_with(|_| false, |number| number > 100), [135, 3_135]);
        assert_eq!(changes_with(|_| false, |number| number % 30 > 0), [0; 0]);
        assert_eq!(changes_with(|_| false, |_| true), [0; 0]);
    }

    #[test]
    fn a_heartbeat_that_is_played_back_changes_nothing() {
        let mut path = QuickPath::default();
        assert!(path.note(Beat { run: 7, sequence: 5 }, false, at(5)));
        assert!(!path.note(Beat { run: 7, sequence: 5 }, true, at(6)));
        assert!(!path.is_lossy(at(6)));
    }

    #[test]
    fn the_loss_of_the_other_host_counts_but_is_not_repeated_to_it() {
        let mut path = QuickPath::default();
        path.note(Beat { run: 7, sequence: 1 }, true, at(1));
        assert_eq!((path.is_lossy(at(100)), path.loses(at(100)), path.is_lossy(at(101))), (true, false, false));
    }
}
