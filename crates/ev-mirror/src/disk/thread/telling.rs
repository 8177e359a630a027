//! What the disk's thread tells the Availability Manager: wishes for the record, troubles, and the report.

use ev_engines::mirror::{Trouble, Wish};
use ev_types::report::DiskReport;

use super::super::instance;
use super::engine::Engine;
use super::{DiskEvent, Thread};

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
        self.engine_trouble = Some(trouble.to_string());
        self.event(DiskEvent::Trouble { disk: self.spec.disk, text: trouble.to_string() });
    }

    pub fn trouble(&mut self, text: String) {
        tracing::warn!(disk = %self.spec.disk, "{text}");
        self.link_trouble = Some(text.clone());
        self.event(DiskEvent::Trouble { disk: self.spec.disk, text });
    }

    /// One that finds the channel full is lost; wishes come again by themselves.
    pub fn event(&self, event: DiskEvent) {
        if self.events.try_send(event).is_err() {
            tracing::debug!(disk = %self.spec.disk, "the AM does not take events; one is left out");
        }
    }

    pub fn make_report(&self) -> DiskReport {
        let (partner, copy) = match &self.engine {
            Engine::Coordinator(coordinator) => (coordinator.partner_state(), coordinator.copy_progress()),
            Engine::Idle(_) | Engine::Replica(_) => (None, None),
        };
        let engine_trouble = self.engine_trouble.clone().filter(|_| self.engine.local().is_failed());
        let log = self.engine.local().log();
        DiskReport {
            disk: self.spec.disk,
            local: self.engine.local_state(),
            partner,
            copy,
            comparison: self.comparison(),
            read_bytes: self.clients.read_bytes(),
            write_bytes: self.clients.write_bytes(),
            trouble: engine_trouble.or_else(|| self.link_trouble.clone()),
            replaced_bytes: self.replaced.bytes(),
            missing_room: self.shortage.missing(),
            out_of_sync_bytes: log.out_of_sync().count() * u64::from(log.geometry().region_bytes()),
        }
    }
}
