//! When the next session may begin, and how the last one ended.

use std::time::{Duration, Instant};

use ev_core::checkpoint::Session;

use crate::checkpoint::active::End;

/// Pause after a session that ended, doubled each time up to the last; one that lasted for long counts as a success.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LAST: Duration = Duration::from_secs(30);
const LASTED: Duration = Duration::from_secs(10);

pub struct Attempts {
    /// When the standby opened the present session. A slow preparation does not count as a session that has lasted.
    opened_at: Option<Instant>,
    retry_at: Instant,
    retry_pause: Duration,
    last: Option<(Session, End)>,
}

impl Attempts {
    pub fn new(now: Instant) -> Self {
        Self { opened_at: None, retry_at: now, retry_pause: RETRY_FIRST, last: None }
    }

    pub fn is_due(&self, now: Instant) -> bool {
        now >= self.retry_at
    }

    /// The next session does not wait because of earlier ones.
    pub fn forgive(&mut self, now: Instant) {
        (self.retry_at, self.retry_pause) = (now, RETRY_FIRST);
    }

    pub fn opened(&mut self, now: Instant) {
        self.opened_at = Some(now);
    }

    pub fn ended(&mut self, now: Instant, session: Session, why: End) {
        if self.opened_at.take().is_some_and(|at| now - at >= LASTED) {
            self.retry_pause = RETRY_FIRST;
        }
        self.retry_at = now + self.retry_pause;
        self.retry_pause = (self.retry_pause * 2).min(RETRY_LAST);
        self.last = Some((session, why));
    }

    /// A standby that refuses also closes the links of its disks, and that can be noticed first.
    pub fn refused_late(&mut self, session: Session, why: String) {
        if self.last == Some((session, End::DiskLinkLost)) {
            self.last = Some((session, End::Refused(why)));
        }
    }

    pub fn last_end(&self) -> Option<&End> {
        self.last.as_ref().map(|(_, why)| why)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_short_session_doubles_the_pause_and_a_long_one_sets_it_back() {
        let mut now = Instant::now();
        let mut attempts = Attempts::new(now);
        for (lasted_s, pause_ms) in [(0, 500), (9, 1_000), (0, 2_000), (10, 500)] {
            attempts.opened(now);
            now += Duration::from_secs(lasted_s);
            attempts.ended(now, Session(1), End::StandbySilent);
            now += Duration::from_millis(pause_ms);
            assert!(attempts.is_due(now) && !attempts.is_due(now - Duration::from_millis(1)), "{pause_ms} ms");
        }
    }
}
