//! The guest's held frames: since when they wait, and until when they may leave.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_core::checkpoint::{Epoch, Event, Output};
use ev_failpoint::{Step, reach};
use ev_mirror::gate::Gate;
use ev_net::OutputHold;
use tokio::sync::Notify;

use super::Driver;

pub struct Outlet {
    begins_to_wait: Arc<Notify>,
    /// Since when output of the present epoch waits.
    waits_since: Option<Instant>,
    /// Open while the standby can't have taken over.
    heard: Arc<Gate>,
}

impl Outlet {
    pub fn of(hold: &OutputHold) -> Self {
        let (begins_to_wait, heard) = (Arc::new(Notify::new()), Arc::new(Gate::new()));
        let (notify, gate) = (Arc::clone(&begins_to_wait), Arc::clone(&heard));
        hold.on_waiting(move |_| notify.notify_one());
        hold.leave_while(move || gate.is_open());
        Self { begins_to_wait, waits_since: None, heard }
    }

    pub async fn frame_waits(&self) {
        self.begins_to_wait.notified().await;
    }

    /// For how long output of the present epoch has waited.
    pub fn waited(&self) -> Option<Duration> {
        self.waits_since.map(|since| since.elapsed())
    }

    pub fn epoch_ends(&mut self) {
        self.waits_since = None;
    }
}

impl Driver {
    pub(super) fn output_waits(&mut self) {
        self.outlet.waits_since.get_or_insert_with(Instant::now);
        self.count_clients();
        self.tell(Event::OutputWaits);
    }

    pub(super) fn count_clients(&mut self) {
        self.tell(Event::Clients { waiting: self.spec.hold.waiting_clients() });
    }

    pub(super) fn let_out_until(&self, deadline: ev_core::time::Instant) {
        self.outlet.heard.open_until(deadline);
        self.spec.hold.look_again();
    }

    pub(super) fn release(&mut self, output: Output) {
        match output {
            Output::Through(Epoch::NONE) => self.spec.hold.hold_from(Epoch::FIRST),
            Output::Through(epoch) => {
                self.spec.hold.release_through(epoch);
                self.snapshots.confirmed(epoch);
                reach(Step::ActiveReleased);
                self.stats.confirmed(epoch);
            }
            Output::Free => {
                for disk in self.spec.disks.iter().filter_map(|(_, disk)| disk.upgrade()) {
                    if let Err(error) = disk.end_ahead() {
                        tracing::error!(%error, "a disk takes no orders");
                    }
                }
                self.spec.hold.free();
                self.snapshots.guest_stays();
            }
        }
    }
}
