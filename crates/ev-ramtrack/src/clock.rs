//! The guest's clock under KVM goes on while the guest stands still. No I/O here, so that tests can include this file.
//!
//! QEMU reads the clock when it stops the guest (`KVM_GET_CLOCK`), and sets it to that reading when the guest continues
//! (`KVM_SET_CLOCK`). So each checkpoint would put the guest's clock back by the length of the pause. Here the time since the reading is
//! added.
//!
//! All times are nanoseconds; those named `now` are readings of the host's boot-time clock.

/// Readings that differ by less belong to one unbroken run of the clock. All pauses of a run are counted from its begin, so that the time
/// that each call takes does not add up over thousands of pauses.
const SAME_RUN_NS: u64 = 1_000_000;

/// A guest is told of a pause from this length on. Its detectors of lockups wait ten seconds or more.
const LONG_PAUSE_NS: u64 = 1_000_000_000;

/// The guest's clock at an instant of the host's.
#[derive(Clone, Copy)]
struct Reading {
    clock: u64,
    at: u64,
}

impl Reading {
    fn continued(self, now: u64) -> u64 {
        self.clock.saturating_add(now.saturating_sub(self.at))
    }
}

pub(crate) struct Clock {
    run: Option<Reading>,
    /// What QEMU read last.
    read: Option<u64>,
    /// The guest was continued from a checkpoint, and its age was added.
    restored: bool,
    /// The time that was added when the clock was last set.
    added: u64,
}

impl Clock {
    pub(crate) const fn new() -> Self {
        Self { run: None, read: None, restored: false, added: 0 }
    }

    /// QEMU has read the guest's clock.
    pub(crate) fn was_read(&mut self, clock: u64, now: u64) {
        self.read = Some(clock);
        if self.run.is_none_or(|run| run.continued(now).abs_diff(clock) > SAME_RUN_NS) {
            self.run = Some(Reading { clock, at: now });
        }
    }

    /// What the clock is to be set to where QEMU asks for `clock`. `checkpoint_at`: when the guest was stopped for the checkpoint that this
    /// QEMU continues.
    pub(crate) fn next_value(&mut self, clock: u64, checkpoint_at: Option<u64>, now: u64) -> u64 {
        let next = self.continued(clock, checkpoint_at, now);
        self.added = next.saturating_sub(clock);
        next
    }

    /// Whether the guest must be told that it was paused. That resets its detectors of lockups. If each checkpoint did so, they
    /// would never report anything.
    pub(crate) fn was_paused_for_long(&self) -> bool {
        self.added >= LONG_PAUSE_NS
    }

    fn continued(&mut self, clock: u64, checkpoint_at: Option<u64>, now: u64) -> u64 {
        if let Some(run) = self.run.filter(|_| self.read == Some(clock)) {
            // The guest must never see its clock go back.
            return run.continued(now).max(clock);
        }
        let from = checkpoint_at.filter(|_| !self.restored).unwrap_or(now);
        self.restored = true;
        let clock = Reading { clock, at: from }.continued(now);
        self.run = Some(Reading { clock, at: now });
        clock
    }
}
