//! The work that a disk's thread does at regular times.

use std::time::Instant;

use ev_engines::mirror::Input;

use super::Thread;
use super::engine::{Engine, Told};

impl Thread {
    pub(super) fn tick(&mut self) {
        self.ticked = Instant::now();
        self.tell(Told::Tick);
        self.tick_link();
        self.tick_flushes();
        self.replaced.look_again();
        self.tell_of_unanswered();
        let report = self.make_report();
        *self.report.lock().expect("a report is only copied under the lock") = report;
    }

    /// A flush for the AM is done when the write-intent log is clean on disk as well.
    pub(super) fn tick_flushes(&mut self) {
        if self.tidying.is_empty() {
            return;
        }
        self.coordinate(Input::Tidy);
        let tidy = matches!(&self.engine, Engine::Coordinator(coordinator) if coordinator.is_tidy());
        if tidy {
            for done in self.tidying.drain(..) {
                let _ = done.try_send(true);
            }
        }
    }
}
