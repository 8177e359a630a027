//! The work that a disk's thread does at regular times.

use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use ev_engines::mirror::Input;

use super::Thread;
use super::engine::{Engine, Told};

pub struct Ticks {
    last: Instant,
    /// Flushes that wait for the log to be tidy as well.
    tidying: Vec<SyncSender<bool>>,
}

impl Ticks {
    pub fn new() -> Self {
        Self { last: Instant::now(), tidying: Vec::new() }
    }

    pub fn since_last(&self) -> Duration {
        self.last.elapsed()
    }

    pub fn answer_when_tidy(&mut self, done: SyncSender<bool>) {
        self.tidying.push(done);
    }

    pub fn have_waiting_flushes(&self) -> bool {
        !self.tidying.is_empty()
    }
}

impl Thread {
    pub(super) fn tick(&mut self) {
        self.ticks.last = Instant::now();
        self.tell(Told::Tick);
        self.tick_link();
        self.tick_flushes();
        self.comparisons.tick();
        self.tell_of_unanswered();
        self.renew_report();
    }

    /// A flush for the AM is done when the write-intent log is clean on disk as well.
    fn tick_flushes(&mut self) {
        if self.ticks.tidying.is_empty() {
            return;
        }
        self.coordinate(Input::Tidy);
        let tidy = matches!(&self.engine, Engine::Coordinator(coordinator) if coordinator.is_tidy());
        if tidy {
            for done in self.ticks.tidying.drain(..) {
                let _ = done.try_send(true);
            }
        }
    }
}
