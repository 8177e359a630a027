//! The engine, and the order in which it hears of events.

use std::collections::VecDeque;

use ev_core::checkpoint::{Epoch, Event, PaceLimits, Primary};
use ev_wire::lease::boot_time;

use super::Driver;
use crate::checkpoint::active::Origin;

pub struct Decisions {
    engine: Primary,
    /// Events that came up while the engine's last wishes were carried out.
    events: VecDeque<Event>,
    /// The standby was quicker than this host's disks. The engine ignores a confirmation of an epoch that it believes to be running.
    early_confirmation: Option<Event>,
}

impl Decisions {
    pub fn new(origin: Origin) -> Self {
        let (now, limits) = (boot_time(), PaceLimits::default());
        let engine = match origin {
            Origin::Begun => Primary::new(limits, now),
            Origin::TakenUp => Primary::taken_up(limits, now),
        };
        Self { engine, events: VecDeque::new(), early_confirmation: None }
    }
}

impl Driver {
    pub(super) fn engine(&self) -> &Primary {
        &self.decisions.engine
    }

    /// Tells the engine, and carries out what it wants, until there is nothing more.
    pub(super) fn tell(&mut self, event: Event) {
        self.decisions.events.push_back(event);
        if self.decisions.events.len() > 1 {
            // It is being worked on further up.
            return;
        }
        while let Some(event) = self.decisions.events.front().copied() {
            let (before, mut actions) = (self.engine().phase(), Vec::new());
            self.decisions.engine.step(boot_time(), event, &mut actions);
            if self.engine().phase() != before {
                tracing::info!(from = ?before, to = ?self.engine().phase(), ?event, "Level 3");
            }
            for action in actions {
                self.perform(action);
            }
            self.decisions.events.pop_front();
        }
    }

    pub(super) fn tell_confirmed(&mut self, epoch: Epoch, confirmed: Event) {
        self.decisions.early_confirmation = (epoch == self.engine().running()).then_some(confirmed);
        self.tell(confirmed);
    }

    /// Also repeats a confirmation that came before it.
    pub(super) fn tell_captured(&mut self, captured: Event) {
        self.tell(captured);
        if let Some(confirmed) = self.decisions.early_confirmation.take() {
            self.tell(confirmed);
        }
    }
}
