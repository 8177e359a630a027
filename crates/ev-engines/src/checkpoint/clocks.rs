//! Converts readings of the active host's clock into readings of this host's.

use ev_types::time::Instant;

/// Two clocks drift apart by less than this part of the time: a thousandth.
const DRIFT_PART: i128 = 1_000;

/// What a standby knows of the active host's clock. Each reading that it receives is a little old when it arrives; the freshest one
/// since the begin is the most exact.
#[derive(Debug, Clone, Copy, Default)]
pub struct PartnerClock {
    freshest: Option<Difference>,
}

#[derive(Debug, Clone, Copy)]
struct Difference {
    /// This host's clock less the partner's, in nanoseconds.
    ahead_ns: i128,
    at: Instant,
}

impl Difference {
    /// The same difference, as far as the clocks can have drifted since.
    fn drifted(self, now: Instant) -> i128 {
        self.ahead_ns + i128::from(now.0.saturating_sub(self.at.0)) / DRIFT_PART
    }
}

impl PartnerClock {
    /// A reading of the partner's clock has arrived.
    pub fn heard(&mut self, reading: Instant, now: Instant) {
        let ahead_ns = i128::from(now.0) - i128::from(reading.0);
        if self.freshest.is_none_or(|freshest| ahead_ns <= freshest.drifted(now)) {
            self.freshest = Some(Difference { ahead_ns, at: now });
        }
    }

    /// What this host's clock showed when the partner's showed `reading`. `None`: no reading has arrived yet.
    #[must_use]
    pub fn here(&self, reading: Instant) -> Option<Instant> {
        let here = i128::from(reading.0) + self.freshest?.ahead_ns;
        u64::try_from(here).ok().map(Instant)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: u64 = 1_000_000;
    const SECOND: u64 = 1_000 * MS;

    #[test]
    fn a_late_reading_does_not_spoil_an_earlier_one() {
        let mut clock = PartnerClock::default();
        assert_eq!(clock.here(Instant(5)), None);
        // This host has run for 100 s longer.
        for (sent, delay) in [(SECOND, 30 * MS), (2 * SECOND, MS), (3 * SECOND, 200 * MS)] {
            clock.heard(Instant(sent), Instant(100 * SECOND + sent + delay));
        }
        assert_eq!(clock.here(Instant(4 * SECOND)), Some(Instant(104 * SECOND + MS)));
    }

    #[test]
    fn clocks_that_drift_apart_are_followed() {
        let mut clock = PartnerClock::default();
        // The partner's clock loses 0.2 ms each second.
        for second in 0..10_000 {
            let now = Instant(second * SECOND);
            clock.heard(Instant(second * (SECOND - MS / 5)), now);
        }
        let here = clock.here(Instant(9_999 * (SECOND - MS / 5))).unwrap();
        assert!(here.0.abs_diff(9_999 * SECOND) < MS, "{here:?}");
    }

    #[test]
    fn a_partner_that_was_started_long_before_this_host_is_converted_too() {
        let mut clock = PartnerClock::default();
        clock.heard(Instant(1_000 * SECOND), Instant(SECOND));
        assert_eq!(clock.here(Instant(1_001 * SECOND)), Some(Instant(2 * SECOND)));
        assert_eq!(clock.here(Instant(0)), None, "before this host's boot");
    }
}
