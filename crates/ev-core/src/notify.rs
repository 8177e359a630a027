//! Decides when receivers of alerts get a message. The first message leaves soon after the first event. Later messages
//! have all events that happened meanwhile.
//!
//! ```text
//! an alert begins ─ 3 s ─► first message ─ 30 s ─► one more, with all that happened meanwhile
//! ```
//!
//! For each receiver, a [`Schedule`] decides when a message leaves, and a [`Progress`] decides which events are in the
//! message.

mod all_clear;
mod progress;

use std::time::Duration;

pub use progress::{Progress, noted_message};

use crate::pool::{AlertKind, Event, EventKind, PoolState, Severity, Target, Way};
use crate::time::Instant;

/// Events that happen within this time after the first event are in the same message.
const FIRST_WAIT: Duration = Duration::from_secs(3);
/// Least time between two messages.
const NEXT_WAIT: Duration = Duration::from_secs(30);
/// Before a failed message is tried again. It doubles with each failure, up to the last one.
const RETRY_FIRST: Duration = Duration::from_secs(5);
const RETRY_LAST: Duration = Duration::from_secs(600);
/// Time between two calls of a watch URL.
const CALL_INTERVAL: Duration = Duration::from_secs(60);
/// Failures in a row from which on people are told in another way.
const FAILURES_WORTH_AN_ALERT: u32 = 3;
/// A message that is refused this often is replaced by a summary, so that newer events do not wait behind it for ever.
const REFUSALS_MAX: u32 = 3;
/// A server that asks for a longer pause is tried again after this time.
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// What a server has said about another attempt.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Retry {
    #[default]
    Usual,
    NotBefore(Duration),
    /// It will not take this message, but perhaps another one.
    Refused,
}

/// Whether an event is sent to this receiver. A receiver who was told of an alert is also told of its end. A watch URL gets no events.
#[must_use]
pub fn concerns(event: &Event, to: &Target) -> bool {
    match &event.kind {
        _ if matches!(to.way, Way::WatchUrl(_)) => false,
        // A pager needs the end of every alert. Other events have no end, so they open an incident only if a person must act.
        Some(EventKind::AlertOver { .. }) if to.is_pager() => true,
        Some(EventKind::AlertBegan { .. }) if to.is_pager() => event.severity >= to.least,
        _ if to.is_pager() => event.severity == Severity::Error,
        // The messages that waited arrive now, which says it. Another message could fail, and raise the alert again.
        Some(EventKind::AlertOver { alert: AlertKind::ReceiverAway { .. } }) => false,
        Some(EventKind::AlertOver { alert }) => alert.worst() >= to.least,
        Some(EventKind::DrillReported { .. }) => to.least < crate::pool::Severity::Error,
        _ => event.severity >= to.least,
    }
}

/// As [`concerns`], but also for the good news that ends a warning which this receiver got.
#[must_use]
pub fn is_news_for(state: &PoolState, event: &Event, to: &Target) -> bool {
    let takes_events = !to.is_pager() && !matches!(to.way, Way::WatchUrl(_));
    concerns(event, to) || (takes_events && all_clear::ended_by(state, event).is_some_and(|ended| ended >= to.least))
}

/// Whether all hosts of a pool are silent, as a quorum server hears them.
#[derive(Debug, Clone, Copy, Default)]
pub struct Silence {
    since: Option<Instant>,
    is_told: bool,
}

impl Silence {
    /// Notes whether any host is heard. People are told when none was for `tell_after`.
    pub fn hear(&mut self, now: Instant, is_heard: bool, tell_after: Duration) {
        if is_heard {
            *self = Self::default();
        } else {
            let since = *self.since.get_or_insert(now);
            self.is_told |= now.since(since) >= tell_after;
        }
    }

    /// Whether people are to know that the hosts are silent.
    #[must_use]
    pub fn is_told(&self) -> bool {
        self.is_told
    }
}

/// When one receiver is told next.
#[derive(Debug, Default)]
pub struct Schedule {
    /// Since when something waits.
    waits_since: Option<Instant>,
    sent_at: Option<Instant>,
    failures: u32,
    /// When the last message failed, and why.
    failed: Option<(Instant, String)>,
    /// How many of the failures were [`Retry::Refused`].
    refusals: u32,
    /// The pause that the server has asked for at the last failure.
    asked_pause: Duration,
}

impl Schedule {
    /// Whether a message is due. `waits`: whether there is an event that was not sent.
    pub fn is_due(&mut self, now: Instant, waits: bool) -> bool {
        if !waits {
            *self = Self { sent_at: self.sent_at, ..Self::default() };
            return false;
        }
        let since = *self.waits_since.get_or_insert(now);
        let from_last = |at: Instant, wait| now.since(at) >= wait;
        match &self.failed {
            Some((at, _)) => from_last(*at, retry_wait(self.failures).max(self.asked_pause)),
            None => from_last(since, FIRST_WAIT) && self.sent_at.is_none_or(|at| from_last(at, NEXT_WAIT)),
        }
    }

    /// Whether a watch URL must be called now. The first call is due at once, and the others every minute. After a
    /// failed call, the next one is due sooner.
    pub fn is_call_due(&mut self, now: Instant) -> bool {
        self.waits_since.get_or_insert(now);
        match &self.failed {
            Some((at, _)) => now.since(*at) >= retry_wait(self.failures).min(CALL_INTERVAL).max(self.asked_pause),
            None => self.sent_at.is_none_or(|at| now.since(at) >= CALL_INTERVAL),
        }
    }

    /// The message arrived.
    pub fn sent(&mut self, now: Instant) {
        *self = Self { sent_at: Some(now), ..Self::default() };
    }

    pub fn failed(&mut self, now: Instant, why: String) {
        self.failed_with(now, why, Retry::Usual);
    }

    pub fn failed_with(&mut self, now: Instant, why: String, retry: Retry) {
        self.failures += 1;
        self.failed = Some((now, why));
        self.refusals += u32::from(retry == Retry::Refused);
        self.asked_pause = match retry {
            Retry::NotBefore(pause) => pause.min(ASKED_PAUSE_MAX),
            Retry::Usual | Retry::Refused => Duration::ZERO,
        };
    }

    /// Whether a summary must follow at once if the next attempt is refused too.
    #[must_use]
    pub fn is_last_attempt(&self) -> bool {
        self.refusals + 1 >= REFUSALS_MAX
    }

    /// Whether the last message arrived, as far as this schedule knows.
    #[must_use]
    pub fn is_well(&self) -> bool {
        self.failed.is_none() && (self.sent_at.is_some() || self.waits_since.is_none())
    }

    /// Why messages don't arrive, once that has lasted.
    #[must_use]
    pub fn trouble(&self) -> Option<&str> {
        let (_, why) = self.failed.as_ref()?;
        (self.failures >= FAILURES_WORTH_AN_ALERT).then_some(why)
    }
}

fn retry_wait(failures: u32) -> Duration {
    RETRY_FIRST.saturating_mul(2_u32.saturating_pow(failures.saturating_sub(1))).min(RETRY_LAST)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn at(s: u64) -> Instant {
        Instant(s * 1_000_000_000)
    }

    #[test]
    fn the_first_message_leaves_after_3_s_and_the_next_one_30_s_later() {
        let mut schedule = Schedule::default();
        assert!(!schedule.is_due(at(100), false));
        assert!(!schedule.is_due(at(200), true) && !schedule.is_due(at(202), true) && schedule.is_due(at(203), true));
        schedule.sent(at(203));
        assert!(!schedule.is_due(at(204), true) && !schedule.is_due(at(232), true) && schedule.is_due(at(233), true));
        schedule.sent(at(233));
        assert!(!schedule.is_due(at(234), false));
        assert!(!schedule.is_due(at(300), true) && schedule.is_due(at(303), true), "a quiet time is over");
    }

    #[test]
    fn a_message_that_fails_is_tried_again_ever_more_rarely_and_is_an_alert_after_three_times() {
        let mut schedule = Schedule::default();
        let (mut now, mut waits) = (0, Vec::new());
        for failure in 1..=10 {
            let since = now;
            while !schedule.is_due(at(now), true) {
                now += 1;
            }
            waits.push(now - since);
            schedule.failed(at(now), "the server is away".to_owned());
            assert_eq!(schedule.trouble().is_some(), failure >= 3);
        }
        assert_eq!(waits, [3, 5, 10, 20, 40, 80, 160, 320, 600, 600]);
        schedule.sent(at(now));
        assert_eq!(schedule.trouble(), None);
    }

    #[test]
    fn a_watch_url_is_called_every_minute_and_sooner_after_a_failure() {
        let mut schedule = Schedule::default();
        assert!(schedule.is_call_due(at(100)) && !schedule.is_well(), "it was never called");
        schedule.sent(at(100));
        assert!(!schedule.is_call_due(at(159)) && schedule.is_well() && schedule.is_call_due(at(160)));
        let (mut now, mut waits) = (160, Vec::new());
        for failure in 1..=6 {
            schedule.failed(at(now), "the service is away".to_owned());
            assert_eq!(schedule.trouble().is_some(), failure >= 3);
            let since = now;
            while !schedule.is_call_due(at(now)) {
                now += 1;
            }
            waits.push(now - since);
        }
        assert_eq!(waits, [5, 10, 20, 40, 60, 60]);
        schedule.sent(at(now));
        assert!(schedule.is_well() && !schedule.is_call_due(at(now + 59)) && schedule.is_call_due(at(now + 60)));
    }

    #[test]
    fn people_are_told_of_silence_that_lasts() {
        let (mut silence, two_minutes) = (Silence::default(), Duration::from_secs(120));
        let mut hear = |now, is_heard| {
            silence.hear(at(now), is_heard, two_minutes);
            silence.is_told()
        };
        assert!(!hear(0, false) && !hear(119, false) && !hear(119, true), "a host was heard in time");
        assert!(!hear(130, false) && !hear(249, false) && hear(250, false) && hear(900, false));
        assert!(!hear(901, true) && !hear(902, false));
    }

    proptest! {
        /// Events come at any time; each is sent, in order, and no two messages are closer than 30 s.
        #[test]
        fn nothing_waits_for_longer_than_33_s(gaps in proptest::collection::vec(0_u64..100, 1..50)) {
            let times: Vec<u64> = gaps.iter().scan(0, |now, gap| { *now += gap; Some(*now) }).collect();
            let (mut schedule, mut told, mut last) = (Schedule::default(), 0, None);
            for now in 0..=times.last().unwrap() + 40 {
                let there = times.iter().filter(|time| **time <= now).count();
                if schedule.is_due(at(now), there > told) {
                    prop_assert!(now - times[told] <= 33, "event {told} waited from {} to {now}", times[told]);
                    prop_assert!(last.is_none_or(|last| now - last >= 30));
                    schedule.sent(at(now));
                    (told, last) = (there, Some(now));
                }
            }
            prop_assert_eq!(told, times.len());
        }
    }

    #[test]
    fn a_server_gets_the_pause_that_it_asks_for_up_to_an_hour() {
        for (asked_s, waited_s) in [(1, 5), (120, 120), (86_400, 3_600)] {
            let mut schedule = Schedule::default();
            schedule.failed_with(at(0), "busy".to_owned(), Retry::NotBefore(Duration::from_secs(asked_s)));
            assert_eq!((0..4_000).find(|now| schedule.is_due(at(*now), true)), Some(waited_s));
            assert_eq!((0..4_000).find(|now| schedule.is_call_due(at(*now))), Some(waited_s));
        }
    }

    #[test]
    fn only_the_third_refusal_of_a_message_leads_to_a_summary() {
        let mut schedule = Schedule::default();
        let is_last = [Retry::Refused, Retry::Usual, Retry::Usual, Retry::Refused].map(|retry| {
            schedule.failed_with(at(0), "no".to_owned(), retry);
            schedule.is_last_attempt()
        });
        assert_eq!(is_last, [false, false, false, true]);
        schedule.sent(at(1));
        assert!(!schedule.is_last_attempt());
    }
}
