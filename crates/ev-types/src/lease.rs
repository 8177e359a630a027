//! The two messages by which a host's daemon renews leases for its Availability Managers. `ev_core::availability::lease` has the rules.

use std::time::Duration;

use crate::ids::Generation;
use crate::time::Instant;

/// The daemon asks for nobody whose last sign of life is older. Well above the Availability Manager's tick, and far below the time
/// after which the pool master takes it for dead.
pub const SIGN_OF_LIFE_MAX: Duration = Duration::from_secs(2);

/// What an Availability Manager tells its host's daemon several times a second.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SignOfLife {
    /// The newest record that it acts on.
    pub generation: Generation,
    pub at: Instant,
}

impl SignOfLife {
    /// Whether the daemon may ask for a lease on the strength of it.
    #[must_use]
    pub fn is_fresh(&self, now: Instant) -> bool {
        // One that lies ahead was written before the host's last start.
        self.at <= now && now.since(self.at) < SIGN_OF_LIFE_MAX
    }
}

/// What the pool master answered when the daemon last asked for all its VMs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostLease {
    /// The record that it holds for.
    pub generation: Generation,
    /// When the daemon asked.
    pub asked_at: Instant,
    /// `None`: no lease.
    pub lease: Option<Duration>,
    /// The pool master has no report of this Availability Manager, or a newer record for it.
    pub report_wanted: bool,
}

impl HostLease {
    /// The end of the lease for an Availability Manager that acts on the record `generation`.
    #[must_use]
    pub fn until(&self, generation: Generation) -> Option<Instant> {
        self.lease.filter(|_| self.generation == generation).map(|lease| self.asked_at.after(lease))
    }
}
