//! A timer for less than a millisecond. Tokio's own would make one or two milliseconds of each wait for a guest's answer.

use std::os::fd::OwnedFd;
use std::time::Duration;

use rustix::time::{Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// From this time on, Tokio's timer is exact enough.
const EXACT_BELOW: Duration = Duration::from_millis(10);

/// Without a descriptor, it uses Tokio's timer.
pub struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    pub fn new() -> Self {
        let file =
            rustix::time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::CLOEXEC | TimerfdFlags::NONBLOCK);
        // SAFETY: an `OwnedFd` is always open and always the same descriptor, and this one is given to nobody else. The safe
        // constructor is deprecated, for types of which that is not true.
        Self(file.ok().and_then(|file| unsafe { AsyncFd::register_with_interest(file, Interest::READABLE) }.ok()))
    }

    /// May be dropped at any time.
    pub async fn sleep(&self, time: Duration) {
        if time >= EXACT_BELOW || self.sleep_exactly(time).await.is_none() {
            tokio::time::sleep(time).await;
        }
    }

    async fn sleep_exactly(&self, time: Duration) -> Option<()> {
        let file = self.0.as_ref()?;
        // Zero would stop the timer.
        let it_value = Timespec::try_from(time.max(Duration::from_micros(1))).ok()?;
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        rustix::time::timerfd_settime(file, TimerfdTimerFlags::empty(), &once).ok()?;
        file.async_io(Interest::READABLE, |file| Ok(rustix::io::read(file, &mut [0_u8; 8])?)).await.ok().map(drop)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use super::*;

    #[tokio::test]
    async fn it_never_ends_early_and_can_end_within_a_millisecond() {
        let (timer, time) = (Timer::new(), Duration::from_micros(200));
        let mut shortest = Duration::MAX;
        for _ in 0..500 {
            // One that was dropped, and has run out since.
            let _ = tokio::time::timeout(Duration::ZERO, timer.sleep(Duration::ZERO)).await;
            let start = Instant::now();
            timer.sleep(time).await;
            shortest = shortest.min(start.elapsed());
        }
        assert!((time..Duration::from_micros(900)).contains(&shortest), "{shortest:?}");
    }
}
