//! Whether anything may reach the guest or the network now: the lease, as the data plane sees it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use ev_types::ids::Generation;
use ev_types::time::Instant;
use ev_wire::lease::{LeaseFiles, boot_time};

use crate::barriers::Barriers;

const CLOSED: u64 = 0;
const ALWAYS: u64 = u64::MAX;

/// Shared by the AM, which opens it, and the threads that look at it before each acknowledgement and each frame.
///
/// It closes by itself: it holds the deadline, not a state. After a host was frozen and thawed the deadline has passed
/// on the boot-time clock, so nothing gets out before the lease was renewed.
///
/// When the deadline has passed, the gate itself looks whether the host's daemon has renewed the lease. So the guest's disks and network
/// do not wait for an AM that gets no processor.
#[derive(Debug)]
pub struct Gate {
    /// Reading of the boot-time clock, in nanoseconds, from which on the gate is closed.
    until: AtomicU64,
    /// See [`Self::staged_bytes`].
    staged: AtomicU64,
    barriers: Barriers,
    /// The record for which the AM has opened it. A lease for another one does not extend it.
    generation: AtomicU64,
    host_leases: Option<Arc<LeaseFiles>>,
}

impl Default for Gate {
    /// A closed gate.
    fn default() -> Self {
        Self {
            until: AtomicU64::new(CLOSED),
            generation: AtomicU64::new(Generation::NONE.0),
            host_leases: None,
            staged: AtomicU64::new(0),
            barriers: Barriers::default(),
        }
    }
}

impl Gate {
    /// A closed gate.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    /// A closed gate that finds there what the host's daemon has renewed.
    #[must_use]
    pub fn with_host_leases(files: Option<Arc<LeaseFiles>>) -> Self {
        Self { host_leases: files, ..Self::default() }
    }

    /// Open until that reading of the boot-time clock; replaces what was set before.
    pub fn open_until(&self, deadline: Instant) {
        self.open_for(Generation::NONE, deadline);
    }

    /// The same for a guest that runs by the record `generation`, and for as long as the host's daemon renews the lease for this record.
    pub fn open_for(&self, generation: Generation, deadline: Instant) {
        // The generation comes first. A thread that sees the new deadline must never compare a lease with the old generation.
        self.generation.store(generation.0, Ordering::Release);
        self.until.store(deadline.0, Ordering::Release);
    }

    /// Open until it is closed: level 0 needs no lease.
    pub fn open_always(&self) {
        self.until.store(ALWAYS, Ordering::Release);
    }

    /// Closed from now on.
    pub fn close(&self) {
        self.until.store(CLOSED, Ordering::Release);
    }

    /// Bytes of checkpoints that all disks of the VM hold back here. Like the gate, this counter is common to them.
    pub(crate) fn staged_bytes(&self) -> &AtomicU64 {
        &self.staged
    }

    /// The flushes that the writes of all disks of the VM wait for.
    pub(crate) fn barriers(&self) -> &Barriers {
        &self.barriers
    }

    /// Whether something may get out at this moment.
    #[must_use]
    pub fn is_open(&self) -> bool {
        match self.until.load(Ordering::Acquire) {
            CLOSED => false,
            ALWAYS => true,
            deadline => boot_time().0 < deadline || self.is_renewed(deadline),
        }
    }

    /// Whether the daemon has renewed a lease whose end has passed.
    fn is_renewed(&self, deadline: u64) -> bool {
        let Some(lease) = self.host_leases.as_ref().and_then(|files| files.lease()) else { return false };
        let generation = Generation(self.generation.load(Ordering::Acquire));
        let Some(until) = lease.until(generation).filter(|until| boot_time() < *until) else { return false };
        // Only the AM opens a gate that it has closed meanwhile.
        self.until.compare_exchange(deadline, until.0, Ordering::AcqRel, Ordering::Acquire).is_ok() || self.is_open()
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use ev_types::lease::HostLease;

    use super::*;

    #[test]
    fn a_gate_whose_deadline_has_passed_finds_what_the_daemon_renewed_for_its_record() {
        let folder = tempfile::tempdir().unwrap();
        let files = Arc::new(LeaseFiles::make(folder.path()).unwrap());
        let gate = Gate::with_host_leases(Some(files));
        let renew = |generation| {
            let lease = Some(Duration::from_secs(100));
            let lease = HostLease { generation, asked_at: boot_time(), lease, report_wanted: false };
            ev_wire::lease::pass_on(folder.path(), &lease).unwrap();
        };
        renew(Generation(7));
        assert!(!gate.is_open(), "the AM has not opened it");
        gate.open_for(Generation(7), boot_time());
        assert!(gate.is_open());
        gate.close();
        assert!(!gate.is_open());
        gate.open_for(Generation(8), boot_time());
        assert!(!gate.is_open(), "that lease is for an older record");
        renew(Generation(8));
        assert!(gate.is_open());
    }

    #[test]
    fn closes_by_itself_at_the_deadline_and_at_once_when_told() {
        let gate = Gate::new();
        assert!(!gate.is_open());
        gate.open_until(boot_time().after(Duration::from_secs(100)));
        assert!(gate.is_open());
        gate.open_until(boot_time());
        assert!(!gate.is_open());
        gate.open_always();
        assert!(gate.is_open());
        gate.close();
        assert!(!gate.is_open());
    }
}
