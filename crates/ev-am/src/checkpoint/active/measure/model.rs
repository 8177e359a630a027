//! Plays the standby for the engine of Level 3, and works out how long each frame would have waited. No I/O and no clock.
//!
//! ```text
//!   frame ── wait ──► stop ── pause ──► captured ── encoding, link ──► sent ── standby, round trip ──► confirmed
//!                                           └────────────────────────── lag ───────────────────────────────┘
//! ```

use std::collections::VecDeque;
use std::time::Duration;

use ev_core::checkpoint::{Action, Epoch, Event, PaceLimits, Primary, Session};
use ev_core::time::Instant;
use ev_wire::am::Measured;

use crate::checkpoint::stats::{micros, percentile};

pub const SESSION: Session = Session(0);
/// From a checkpoint's last byte to its confirmation, a standby is assumed to need half as long as the pause, and at least this.
/// Both grow with the number of pages, and on a slower machine.
const STANDBY_TIME_MIN: Duration = Duration::from_micros(500);
/// A sample with this many values drops every second one.
const VALUES_MAX: usize = 8_192;

/// Evenly spaced values of a series of any length, beginning with its first one.
#[derive(Default)]
pub struct Sample<T> {
    pub values: Vec<T>,
    /// The length of the series.
    pub count: u64,
    halvings: u32,
}

impl<T: Copy> Sample<T> {
    pub fn add(&mut self, value: T) {
        if self.count.trailing_zeros() >= self.halvings {
            self.values.push(value);
        }
        self.count += 1;
        if self.values.len() >= VALUES_MAX {
            self.values = self.values.iter().copied().step_by(2).collect();
            self.halvings += 1;
        }
    }
}

/// The figures of one period.
#[derive(Default)]
pub struct Tally {
    pub stood_still: Duration,
    frames: u64,
    delays: Sample<Duration>,
    waits: Sample<Duration>,
    pauses: Sample<Duration>,
    lags: Sample<Duration>,
}

impl Tally {
    pub fn has_result(&self, needs_frame: bool) -> bool {
        self.pauses.count > 0 && self.lags.count > 0 && (self.frames > 0 || !needs_frame)
    }

    /// Without the rates.
    pub fn summary(&self, time: Duration) -> Measured {
        Measured {
            frames: self.frames,
            latency_median_us: percentile(&self.delays.values, 50),
            latency_p99_us: percentile(&self.delays.values, 99),
            wait_median_us: percentile(&self.waits.values, 50),
            pause_median_us: percentile(&self.pauses.values, 50),
            lag_median_us: percentile(&self.lags.values, 50),
            epoch_us: micros(time) / self.pauses.count.max(1),
            stood_still_permille: micros(self.stood_still) * 1_000 / micros(time).max(1),
            ..Measured::default()
        }
    }
}

struct Unsent {
    epoch: Epoch,
    captured_at: Instant,
    pause: Duration,
    frames: Sample<Instant>,
}

pub struct Model {
    /// What the engine has asked for.
    pub actions: VecDeque<Action>,
    pub tally: Tally,
    engine: Primary,
    round_trip: Duration,
    unsent: VecDeque<Unsent>,
    /// When each confirmation will arrive.
    confirmations: VecDeque<(Instant, Epoch)>,
}

impl Model {
    /// Begins where a real session has sent the whole memory.
    pub fn new(now: Instant, round_trip: Duration) -> Self {
        let mut model = Self {
            actions: VecDeque::new(),
            tally: Tally::default(),
            engine: Primary::new(PaceLimits::default(), now),
            round_trip,
            unsent: VecDeque::new(),
            confirmations: VecDeque::from([(now, Epoch::NONE)]),
        };
        for event in [Event::LinkUp, Event::Wanted { session: Some(SESSION) }, Event::Filled { session: SESSION }] {
            model.tell(now, event);
        }
        model
    }

    pub fn tell(&mut self, now: Instant, event: Event) {
        let mut actions = Vec::new();
        // This standby is never silent.
        self.engine.step(now, Event::Heard, &mut actions);
        self.engine.step(now, event, &mut actions);
        self.actions.extend(actions);
    }

    pub fn tick(&mut self, now: Instant, output_waits: bool, guest_rests: bool) {
        while let Some((_, epoch)) = self.confirmations.front().copied().filter(|(at, _)| *at <= now) {
            self.confirmations.pop_front();
            self.tell(now, Event::Confirmed { session: SESSION, epoch, echo: now });
        }
        self.tell(now, if output_waits { Event::OutputWaits } else { Event::Tick });
        if self.engine.waits_for_rest(now) && guest_rests {
            self.tell(now, Event::Rested);
        }
    }

    pub fn captured(&mut self, now: Instant, epoch: Epoch, pause: Duration, frames: Sample<Instant>) {
        self.tally.pauses.add(pause);
        self.tally.stood_still += pause;
        self.unsent.push_back(Unsent { epoch, captured_at: now, pause, frames });
        self.tell(now, Event::Captured { epoch, pause });
    }

    /// The link has carried the oldest checkpoint.
    pub fn sent(&mut self, at: Instant) {
        let Some(Unsent { epoch, captured_at, pause, frames }) = self.unsent.pop_front() else { return };
        let confirmed_at = at.after(STANDBY_TIME_MIN.max(pause / 2) + self.round_trip);
        self.confirmations.push_back((confirmed_at, epoch));
        self.tally.lags.add(confirmed_at.since(captured_at));
        self.tally.frames += frames.count;
        for frame in frames.values {
            self.tally.waits.add(captured_at.since(frame).saturating_sub(pause));
            self.tally.delays.add(confirmed_at.since(frame));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Eight seconds of a guest that sends a frame in each millisecond in which it runs. A pause takes 2 ms.
    /// The sample has room for all these frames.
    fn predicted(rests: bool, round_trip: Duration) -> Measured {
        let (mut now, time) = (Instant::default(), MS * 8_000);
        let (mut model, mut frames) = (Model::new(now, round_trip), Sample::default());
        while now.since(Instant::default()) < time {
            now = now.after(MS);
            frames.add(now);
            model.tick(now, true, rests);
            while let Some(action) = model.actions.pop_front() {
                assert_ne!(action, Action::End);
                if let Action::Capture { epoch } = action {
                    assert!(model.confirmations.len() < 2, "no buffer would be free");
                    now = now.after(MS * 2);
                    model.captured(now, epoch, MS * 2, std::mem::take(&mut frames));
                    model.sent(now);
                }
            }
        }
        model.tally.summary(time)
    }

    #[test]
    fn a_frame_waits_for_half_an_epoch_of_a_busy_guest_and_hardly_for_a_resting_one() {
        let (busy, resting) = (predicted(false, MS), predicted(true, MS));
        assert!((13_000..=14_000).contains(&busy.wait_median_us), "{busy:?}");
        assert!(resting.wait_median_us <= 1_000, "{resting:?}");
        assert_eq!(busy.latency_median_us, busy.wait_median_us + 4_000, "pause, standby and round trip");
        assert!((65..=68).contains(&busy.stood_still_permille), "{busy:?}");
    }

    #[test]
    fn a_distant_standby_slows_the_pace_and_is_never_dropped() {
        let far = predicted(true, MS * 900);
        assert!(far.epoch_us > 400_000 && far.latency_median_us > 900_000, "{far:?}");
    }

    #[test]
    fn a_sample_of_a_long_series_is_small_and_has_its_median() {
        let mut sample = Sample::default();
        (0..100_000).for_each(|value| sample.add(Duration::from_micros(value)));
        assert!(sample.values.len() < VALUES_MAX && percentile(&sample.values, 50).abs_diff(50_000) < 50);
    }
}
