//! What the disk's thread tells the Availability Manager: wishes for the record, troubles, and the report.

use std::collections::VecDeque;
use std::sync::mpsc::{SyncSender, TrySendError};
use std::sync::{Arc, Mutex};

use ev_engines::mirror::{Trouble, Wish};
use ev_types::report::DiskReport;

use super::super::instance;
use super::engine::Engine;
use super::{DiskEvent, Thread};

pub struct Telling {
    report: Arc<Mutex<DiskReport>>,
    events: SyncSender<DiskEvent>,
    /// Events that the AM has no room for and that must not be lost, in order.
    kept_events: VecDeque<DiskEvent>,
    link_trouble: Option<String>,
    engine_trouble: Option<String>,
}

impl Telling {
    pub fn new(report: Arc<Mutex<DiskReport>>, events: SyncSender<DiskEvent>) -> Self {
        Self { report, events, kept_events: VecDeque::new(), link_trouble: None, engine_trouble: None }
    }

    pub fn has_kept_events(&self) -> bool {
        !self.kept_events.is_empty()
    }

    /// For the report alone.
    pub fn set_link_trouble(&mut self, text: Option<String>) {
        self.link_trouble = text;
    }
}

impl Thread {
    pub fn wish(&mut self, wish: Wish) {
        let disk = self.spec.disk;
        self.event(match wish {
            Wish::ReplicaLost { host, seen } => DiskEvent::ReplicaLost { disk, host, seen },
            Wish::ReplicaGood { host, seen } => DiskEvent::ReplicaGood { disk, host, seen },
            Wish::GuestEnd { seen } => DiskEvent::GuestEnd { disk, seen },
        });
    }

    pub fn engine_troubled(&mut self, trouble: Trouble) {
        if trouble == Trouble::StorageAnswers {
            return self.event(DiskEvent::TroubleOver { disk: self.spec.disk });
        }
        let is_out = matches!(
            trouble,
            Trouble::LocalFailed | Trouble::LocalFull | Trouble::LocalLeft | Trouble::LocalHangs { .. }
        );
        if is_out {
            // Before the partner hears of it.
            instance::forget(&self.spec);
        }
        tracing::warn!(disk = %self.spec.disk, %trouble, "the mirror is in trouble");
        self.telling.engine_trouble = Some(trouble.to_string());
        self.event(DiskEvent::Trouble { disk: self.spec.disk, text: trouble.to_string() });
    }

    pub fn trouble(&mut self, text: String) {
        tracing::warn!(disk = %self.spec.disk, "{text}");
        self.telling.link_trouble = Some(text.clone());
        self.event(DiskEvent::Trouble { disk: self.spec.disk, text });
    }

    /// One that finds the channel full is lost; wishes come again by themselves.
    pub fn event(&self, event: DiskEvent) {
        if self.telling.events.try_send(event).is_err() {
            tracing::debug!(disk = %self.spec.disk, "the AM does not take events; one is left out");
        }
    }

    /// What must not be lost: kept while the AM does not take it. At most one for each epoch that the engine holds, and each that it
    /// applies, which the AM itself has to ask for.
    pub fn event_kept(&mut self, event: DiskEvent) {
        self.telling.kept_events.push_back(event);
        self.send_kept_events();
    }

    pub fn send_kept_events(&mut self) {
        while let Some(event) = self.telling.kept_events.pop_front() {
            match self.telling.events.try_send(event) {
                Ok(()) => {}
                Err(TrySendError::Full(event)) => {
                    self.telling.kept_events.push_front(event);
                    return;
                }
                Err(TrySendError::Disconnected(_)) => return,
            }
        }
    }

    pub fn renew_report(&self) {
        let report = self.make_report();
        *self.telling.report.lock().expect("a report is only copied under the lock") = report;
    }

    pub fn make_report(&self) -> DiskReport {
        let (partner, copy) = match &self.engine {
            Engine::Coordinator(coordinator) => (coordinator.partner_state(), coordinator.copy_progress()),
            Engine::Idle(_) | Engine::Replica(_) => (None, None),
        };
        let engine_trouble = self.telling.engine_trouble.clone().filter(|_| self.engine.local().is_failed());
        let log = self.engine.local().log();
        DiskReport {
            disk: self.spec.disk,
            local: self.engine.local_state(),
            partner,
            copy,
            comparison: self.comparison(),
            read_bytes: self.clients.read_bytes(),
            write_bytes: self.clients.write_bytes(),
            trouble: engine_trouble.or_else(|| self.telling.link_trouble.clone()),
            replaced_bytes: self.comparisons.replaced_bytes(),
            missing_room: self.shortage.missing(),
            out_of_sync_bytes: log.out_of_sync().count() * u64::from(log.geometry().region_bytes()),
        }
    }
}
