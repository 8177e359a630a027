//! A guest that QEMU stopped because a disk gave an error. QEMU keeps the failed requests, and repeats them when it is told to continue.
//!
//! ```text
//!                   error                    the pause is over, and no disk here failed: continue
//!   (nothing) ─────────────► Halt ──────────────────────────────────────────────────────────────► Halt, or nothing if no error came again
//!                              │ a failed replica was opened again
//!                              └──────────────────────────────────► the guest starts again
//! ```
//! Storage that failed may have lost writes that the guest was told are done. A guest that continued would rely on them. So it starts again, as after a
//! power failure.

use std::time::{Duration, Instant};

use ev_core::availability::keeper::Event as KeeperEvent;
use ev_core::report::{GuestState, ReplicaState};

use super::{Am, Stay};

/// The guest is told to continue after this time, doubled with each error that comes again, up to the last.
const PAUSE_FIRST: Duration = Duration::from_secs(2);
const PAUSE_LAST: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct HaltWatch(Option<Halt>);

impl HaltWatch {
    /// Whether a disk has stopped the guest lately.
    pub(super) fn is_on(&self) -> bool {
        self.0.is_some()
    }
}

/// Since an error stopped the guest, and until it has run for a while without another one.
#[derive(Debug)]
struct Halt {
    why: String,
    retry_at: Instant,
    pause: Duration,
    /// An error came since the guest was last told to continue.
    stands: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Next {
    Wait,
    Continue,
    Over,
}

impl Halt {
    fn new(why: String, now: Instant) -> Self {
        Self { why, retry_at: now + PAUSE_FIRST, pause: PAUSE_FIRST, stands: true }
    }

    fn again(&mut self, why: String) {
        (self.why, self.stands) = (why, true);
    }

    fn next(&mut self, now: Instant) -> Next {
        if now < self.retry_at {
            return Next::Wait;
        }
        if !std::mem::take(&mut self.stands) {
            return Next::Over;
        }
        self.pause = (self.pause * 2).min(PAUSE_LAST);
        self.retry_at = now + self.pause;
        Next::Continue
    }
}

impl Am {
    /// QEMU has stopped the guest because of a disk.
    pub(super) fn guest_halted(&mut self, why: String) {
        tracing::error!(why, "QEMU stopped the guest because a disk gave an error; it continues when the disk works");
        match &mut self.halt.0 {
            Some(halt) => halt.again(why),
            None => self.halt.0 = Some(Halt::new(why, Instant::now())),
        }
    }

    /// To be called with each tick.
    pub(super) fn look_at_halted_guest(&mut self) {
        if self.part.guest().is_none() {
            self.halt.0 = None;
        }
        if self.halt.0.is_none() {
            return;
        }
        let runs = matches!(self.keeper.guest_state(), GuestState::Running { .. });
        // A checkpoint stops the guest too, and must not find it running. At Level 3 the guest continues on the standby anyway.
        let is_whole = self.disks.reports().iter().all(|disk| disk.local != ReplicaState::Failed);
        if !runs || !is_whole || self.standby_may_go_on() {
            return;
        }
        match self.halt.0.as_mut().map(|halt| halt.next(Instant::now())) {
            Some(Next::Continue) => {
                tracing::info!("the guest is told to repeat what its disk could not do");
                if let Some(guest) = self.part.guest() {
                    guest.task.resume();
                }
            }
            Some(Next::Over) => self.halt.0 = None,
            Some(Next::Wait) | None => {}
        }
    }

    /// A replica that had failed is in service again. If the record does not count on it, the guest is served from the other host.
    pub(super) async fn halted_guest_has_its_disk_again(&mut self) -> Stay {
        let counts = self.vm().authority.holds_all_good(self.config.host);
        if self.halt.0.take_if(|_| counts).is_none() {
            return Stay::Yes;
        }
        tracing::warn!("the storage under the halted guest may have lost writes: the guest must start again");
        self.step(KeeperEvent::DiskSetBack).await
    }

    /// For people, while the guest stands still.
    pub(super) fn halt_in_words(&self) -> Option<String> {
        let halt = self.halt.0.as_ref().filter(|halt| halt.stands)?;
        Some(format!(
            "the guest stands still because {}. It continues, or starts again, automatically when the disk works: check the storage",
            halt.why
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_guest_is_told_to_continue_ever_more_rarely_while_the_error_comes_again() {
        let begin = Instant::now();
        let mut halt = Halt::new("a read failed".to_owned(), begin);
        let mut now = begin;
        for pause_s in [2, 4, 8, 16, 32, 60, 60] {
            let pause = Duration::from_secs(pause_s);
            assert_eq!(halt.next(now + pause - Duration::from_millis(1)), Next::Wait, "{pause_s} s");
            now += pause;
            assert_eq!(halt.next(now), Next::Continue, "{pause_s} s");
            halt.again("a read failed".to_owned());
        }
    }

    #[test]
    fn it_is_over_when_no_error_came_again() {
        let begin = Instant::now();
        let mut halt = Halt::new("a read failed".to_owned(), begin);
        assert_eq!(halt.next(begin + PAUSE_FIRST), Next::Continue);
        assert_eq!(halt.next(begin + PAUSE_FIRST * 2), Next::Wait);
        assert_eq!(halt.next(begin + PAUSE_FIRST * 4), Next::Over);
    }
}
