//! The engines' clock: a reading that the caller hands in.

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// A reading of one machine's boot-time clock (it counts suspended time and never steps), in nanoseconds.
/// Readings of two machines can't be compared.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Instant(pub u64);

impl Instant {
    /// This reading and `duration` later; saturates at the end of the clock, 584 years after boot.
    #[must_use]
    pub fn after(self, duration: Duration) -> Self {
        Self(self.0.saturating_add(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// This reading and `duration` earlier; saturates at the boot.
    #[must_use]
    pub fn before(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub(u64::try_from(duration.as_nanos()).unwrap_or(u64::MAX)))
    }

    /// How long ago `earlier` was; zero when it lies ahead.
    #[must_use]
    pub fn since(self, earlier: Self) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

/// 1 December 2026, when this program did not exist yet. A clock that shows an earlier time is wrong.
pub const EARLIEST_UNIX_MS: u64 = 1_796_083_200_000;
