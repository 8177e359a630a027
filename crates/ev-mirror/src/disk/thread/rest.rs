//! A disk that nobody uses wakes its thread a few times a second only. Each time costs more than what the thread then does.
//!
//! ```text
//!   busy: a tick every 50 ms
//!     │ nothing was done for a second, and nothing waits      ▲ anything is to be done
//!     ▼                                                       │
//!   rest: a tick three times in the time for which the partner may be silent
//! ```
//!
//! At rest, the active side's keep-alive is the standby's occasion for its own tick, so that no timer wakes it as well.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use super::partner::link_silence_max;
use super::{DiskEvent, GATE_LOOK, TICK, Thread};

/// For how long nothing must have been done.
const REST_AFTER: Duration = Duration::from_secs(1);
/// Longest time between two ticks at rest.
const REST_TICK_MAX: Duration = Duration::from_millis(250);

/// When the thread last had something to do, and whether the AM knows that it rests.
#[derive(Debug)]
pub struct Rest {
    stirred: Instant,
    told: Arc<AtomicBool>,
}

impl Rest {
    pub fn new(told: Arc<AtomicBool>) -> Self {
        Self { stirred: Instant::now(), told }
    }

    pub fn stir(&mut self) {
        self.stirred = Instant::now();
    }
}

/// Between two ticks at rest. The partner must hear of this side several times before it gives the link up.
fn rest_tick(partner_timeout: Duration) -> Duration {
    (link_silence_max(partner_timeout) / 3).clamp(TICK, REST_TICK_MAX)
}

impl Thread {
    fn is_at_rest(&self) -> bool {
        self.ops.is_empty()
            && self.locals.is_empty()
            && !self.epochs.have_open_marks()
            && !self.ticks.have_waiting_flushes()
            && (self.links.is_up() || !self.wants_link())
            && !self.shortage.is_on()
            && self.rest.stirred.elapsed() >= REST_AFTER
    }

    /// Tells the AM before the thread sleeps: while all disks rest, it may watch the partner less closely.
    pub fn tell_of_rest(&mut self) {
        let is_at_rest = self.is_at_rest();
        if self.rest.told.swap(is_at_rest, Ordering::Relaxed) != is_at_rest {
            self.event_kept(DiskEvent::Rest { disk: self.spec.disk });
        }
    }

    /// How long the thread may sleep.
    pub fn wait_max(&self) -> Duration {
        if self.clients.have_held_answers() || self.telling.has_kept_events() {
            GATE_LOOK
        } else if self.is_at_rest() {
            rest_tick(self.spec.partner_timeout).saturating_sub(self.ticks.since_last())
        } else {
            TICK
        }
    }

    pub fn is_tick_due(&self) -> bool {
        let interval = if self.is_at_rest() { rest_tick(self.spec.partner_timeout) / 2 } else { TICK };
        self.ticks.since_last() >= interval
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partner_at_rest_is_heard_several_times_before_it_counts_as_silent() {
        for timeout_ms in [1_000, 3_000, 30_000] {
            let timeout = Duration::from_millis(timeout_ms);
            assert!(rest_tick(timeout) * 3 <= link_silence_max(timeout), "{timeout_ms} ms");
        }
        assert!(rest_tick(Duration::from_millis(200)) * 2 <= link_silence_max(Duration::from_millis(200)));
    }
}
