//! When the next checkpoint is due: at once when somebody waits for output and the guest has nothing else to do, seldom when nothing
//! happens, and never so often that the pauses eat the guest's time.

use std::time::Duration;

use ev_types::time::Instant;

use super::stretch::Stretch;

/// Limits of the pace.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PaceLimits {
    /// A guest that nobody waits for has a checkpoint this often: the most work that a takeover repeats.
    pub idle: Duration,
    /// The same for a guest that writes the same many pages again and again. Each checkpoint costs it a fault for each of them.
    pub idle_max: Duration,
    /// The guest runs at least this many times as long as its last pause took, while nobody waits for what it sends.
    pub run_per_pause: u32,
    /// The same for each client that waits, while the guest has more to do. So few clients get their answers soon, and many share a pause.
    pub run_per_pause_and_client: u32,
    /// The same with many clients. With less its pauses and page faults take it more than those gain who wait.
    pub run_per_pause_waiting: u32,
    /// It then runs for this time more. A checkpoint costs a guest more than its pause: a fault for each page, and cold caches. A database
    /// with many clients (pgbench of `cargo xtask bench checkpoint`) gains a tenth by this, and nothing by more. If only disk writes or
    /// a snapshot wait, the run is at most doubled.
    pub further_waiting_max: Duration,
    /// The same while somebody waits, and it rests: a pause takes it nothing then.
    pub run_per_pause_resting: u32,
    /// Checkpoints that the standby has not confirmed; with more, the next one waits.
    pub unconfirmed: u64,
    /// An epoch that has lasted for so long while the link or the standby is behind: the guest is slowed, so that the epoch stays small
    /// enough to be sent.
    pub epoch: Duration,
    /// The guest runs for so long between two brakes.
    pub run_per_brake: Duration,
}

impl Default for PaceLimits {
    fn default() -> Self {
        Self {
            idle: Duration::from_secs(1),
            idle_max: Duration::from_secs(4),
            run_per_pause: 9,
            run_per_pause_and_client: 4,
            run_per_pause_waiting: 7,
            further_waiting_max: Duration::from_millis(35),
            run_per_pause_resting: 1,
            unconfirmed: 2,
            epoch: Duration::from_secs(1),
            run_per_brake: Duration::from_millis(30),
        }
    }
}

/// What has been seen of the guest's present epoch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Pace {
    limits: PaceLimits,
    /// When the present epoch began, and how long the pause before it took.
    began: Instant,
    last_pause: Duration,
    output_waits: bool,
    clients: u32,
    rested: bool,
    /// When the guest was last let go on by a brake.
    braked: Option<Instant>,
    stretch: Stretch,
}

impl Pace {
    pub(super) fn new(limits: PaceLimits, now: Instant) -> Self {
        let stretch = Stretch::new(limits.idle, limits.idle_max);
        Self {
            limits,
            began: now,
            last_pause: Duration::ZERO,
            output_waits: false,
            clients: 0,
            rested: false,
            braked: None,
            stretch,
        }
    }

    /// The epoch that is being captured has so many pages.
    pub(super) fn wrote(&mut self, now: Instant, pages: u32) {
        self.stretch.ended(now.since(self.began), pages);
    }

    pub(super) fn output(&mut self) {
        self.output_waits = true;
    }

    pub(super) fn clients(&mut self, waiting: u32) {
        self.clients = waiting;
    }

    pub(super) fn rested(&mut self) {
        self.rested = true;
    }

    pub(super) fn captured(&mut self, now: Instant, pause: Duration) {
        self.began = now;
        self.last_pause = pause;
        self.output_waits = false;
        self.rested = false;
    }

    pub(super) fn braked(&mut self, now: Instant) {
        self.braked = Some(now);
    }

    /// Whether the guest is to be slowed: it runs far ahead of what the standby has confirmed.
    pub(super) fn is_ahead(&self, now: Instant, unconfirmed: u64) -> bool {
        unconfirmed >= self.limits.unconfirmed
            && now.since(self.began) >= self.limits.epoch
            && self.braked.is_none_or(|at| now.since(at) >= self.limits.run_per_brake)
    }

    /// Whether a checkpoint is due, with so many on their way.
    pub(super) fn is_due(&self, now: Instant, unconfirmed: u64) -> bool {
        let ran = now.since(self.began);
        let least = match (self.output_waits, self.rested) {
            (true, true) => self.last_pause * self.limits.run_per_pause_resting,
            (true, false) => self.busy_run(),
            (false, _) => (self.last_pause * self.limits.run_per_pause).max(self.stretch.length()),
        };
        unconfirmed < self.limits.unconfirmed && ran >= least
    }

    /// How long a busy guest runs although output waits.
    fn busy_run(&self) -> Duration {
        let PaceLimits { run_per_pause_and_client, run_per_pause_waiting, further_waiting_max, .. } = self.limits;
        let least = self.last_pause * run_per_pause_waiting;
        let wanted = match self.clients {
            0 => least * 2,
            clients => self.last_pause.saturating_mul(clients.saturating_mul(run_per_pause_and_client)),
        };
        wanted.min(least + further_waiting_max)
    }

    /// Whether a checkpoint would be due if the guest rested now, and is not otherwise.
    pub(super) fn waits_for_rest(&self, now: Instant, unconfirmed: u64) -> bool {
        let resting = Self { rested: true, ..*self };
        self.output_waits && !self.is_due(now, unconfirmed) && resting.is_due(now, unconfirmed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_guest_runs_four_pauses_for_each_waiting_client_up_to_a_limit() {
        let without_clients = [(0, 1, 14), (0, 4, 56), (0, 5, 70), (0, 100, 735)];
        let with_clients = [(1, 1, 4), (8, 1, 32), (64, 1, 42), (u32::MAX, 1, 42), (1, 100, 400), (2, 100, 735)];
        for (clients, pause_ms, run_ms) in without_clients.into_iter().chain(with_clients) {
            let (start, ms) = (Instant::default(), Duration::from_millis);
            let mut pace = Pace::new(PaceLimits::default(), start);
            pace.captured(start, ms(pause_ms));
            pace.output();
            pace.clients(clients);
            assert!(
                !pace.is_due(start.after(ms(run_ms - 1)), 0) && pace.is_due(start.after(ms(run_ms)), 0),
                "{clients} clients, {pause_ms} ms"
            );
        }
    }
}
