//! How long flushes of a replica took in the last hour, and how long an operation may therefore take before the storage counts as hanging.

use std::collections::BTreeMap;
use std::time::Duration;

use ev_types::time::Instant;

/// Flushes of this many minutes are remembered.
const MINUTES_KEPT: u64 = 60;
const MINUTE_NS: u64 = 60_000_000_000;
/// An operation may always take this many times as long as the longest flush. Storage that is only busy must not count as hanging.
const TIMES_LONGEST: u32 = 4;

/// At Level 3 the other host can continue the guest at once, so the guest waits for storage for only this part of the storage timeout.
pub const LEVEL3_PART: u32 = 3;

/// The longest flush of each minute.
#[derive(Debug, Clone, Default)]
pub struct Flushes {
    longest: BTreeMap<u64, Duration>,
}

impl Flushes {
    /// A flush has ended.
    pub fn note(&mut self, now: Instant, took: Duration) {
        let minute = now.0 / MINUTE_NS;
        self.longest.retain(|old, _| *old + MINUTES_KEPT > minute);
        let longest = self.longest.entry(minute).or_default();
        *longest = took.max(*longest);
    }

    /// How long an operation may take: `timeout`, or longer if flushes of the last hour were slow.
    #[must_use]
    pub fn patience(&self, now: Instant, timeout: Duration) -> Duration {
        let recent = self.longest.iter().filter(|(minute, _)| **minute + MINUTES_KEPT > now.0 / MINUTE_NS);
        let longest = recent.map(|(_, longest)| *longest).max().unwrap_or_default();
        timeout.max(longest * TIMES_LONGEST)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TIMEOUT: Duration = Duration::from_secs(3);

    fn minute(number: u64) -> Instant {
        Instant(number * MINUTE_NS)
    }

    #[test]
    fn an_operation_may_take_four_times_as_long_as_the_longest_flush_of_the_last_hour() {
        let mut flushes = Flushes::default();
        assert_eq!(flushes.patience(minute(0), TIMEOUT), TIMEOUT);
        flushes.note(minute(5), Duration::from_millis(500));
        assert_eq!(flushes.patience(minute(5), TIMEOUT), TIMEOUT, "the timeout is longer");
        flushes.note(minute(6), Duration::from_secs(2));
        flushes.note(minute(6), Duration::from_secs(1));
        flushes.note(minute(40), Duration::from_secs(1));
        assert_eq!(flushes.patience(minute(65), TIMEOUT), Duration::from_secs(8));
        assert_eq!(flushes.patience(minute(66), TIMEOUT), Duration::from_secs(4), "the longest one is an hour old");
        flushes.note(minute(200), Duration::ZERO);
        assert_eq!(flushes.longest.len(), 1, "old minutes are forgotten");
    }
}
