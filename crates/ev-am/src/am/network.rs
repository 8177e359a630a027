//! What the guest's network adapters need beyond one run of the guest: filters, its addresses, and frames that a standby keeps.

use std::net::IpAddr;
use std::sync::Arc;

use ev_net::OutputHold;
use ev_wire::am::AmConfig;
use tokio::sync::watch;

use super::Am;
use super::part::Part;
use crate::nics::learned::{Learned, Writer};
use crate::nics::{Filters, Nics};
use crate::paths::Paths;

pub(super) struct Network {
    filters: Filters,
    /// On a standby that holds the memory: they keep the frames that arrive for the guest.
    keeping: Option<Nics>,
    /// Tells them that the active side runs.
    alive: watch::Sender<()>,
    learned: Learned,
    writer: Writer,
}

impl Network {
    pub(super) fn new(config: &AmConfig, paths: &Paths) -> Self {
        Self {
            filters: Filters::new(&config.filters),
            keeping: None,
            alive: watch::Sender::new(()),
            learned: Learned::read(&paths.learned()),
            writer: Writer::default(),
        }
    }

    pub(super) fn reconfigure(&mut self, config: &AmConfig) {
        self.filters.set(&config.filters);
    }

    pub(super) fn alive(&self) -> watch::Sender<()> {
        self.alive.clone()
    }

    pub(super) fn learned(&self) -> &Learned {
        &self.learned
    }
}

impl Am {
    /// For a guest that starts here, or was found running.
    pub(super) async fn connect_nics(&mut self, hold: &Arc<OutputHold>) -> Nics {
        // Their TAPs have the same names.
        self.network.keeping = None;
        let gate = Arc::clone(&self.gate);
        Nics::connect(
            self.vm(),
            &self.guest_paths(),
            Arc::new(move || gate.is_open()),
            Arc::clone(hold),
            &self.network.filters,
        )
        .await
    }

    /// For a guest that continues here from its memory.
    pub(super) async fn connect_kept_nics(&mut self) -> Nics {
        let mut nics = self.network.keeping.take().unwrap_or_else(|| self.new_keeping_nics());
        nics.connect_kept(self.vm()).await;
        nics
    }

    fn new_keeping_nics(&self) -> Nics {
        let gate = Arc::clone(&self.gate);
        let Network { filters, alive, .. } = &self.network;
        Nics::keeping(
            &self.guest_paths(),
            Arc::new(move || gate.is_open()),
            OutputHold::new(),
            filters,
            alive.subscribe(),
        )
    }

    /// Frames are kept while the guest could continue here.
    pub(super) async fn settle_keeping_nics(&mut self) {
        match self.part {
            Part::Standby(_) if self.vm().authority.memory == Some(self.config.host) => {
                let mut nics = self.network.keeping.take().unwrap_or_else(|| self.new_keeping_nics());
                nics.follow(self.vm()).await;
                nics.mend().await;
                self.network.keeping = Some(nics);
            }
            Part::TakingOver { .. } => {}
            _ => self.network.keeping = None,
        }
    }

    pub(super) async fn look_at_nics(&mut self) {
        self.settle_keeping_nics().await;
        let Some(guest) = self.part.guest_mut() else { return };
        guest.nics.mend().await;
        let mut changed = false;
        for (nic, addresses) in guest.nics.newly_learned() {
            changed |= self.network.learned.set(nic, addresses.iter().copied());
            self.partner.tell_addresses(nic, addresses.into_iter().collect());
        }
        if changed {
            self.keep_learned();
        }
    }

    pub(super) fn take_partners_addresses(&mut self, nic: usize, addresses: Vec<IpAddr>) {
        if self.network.learned.set(nic, addresses) {
            self.keep_learned();
        }
    }

    fn keep_learned(&mut self) {
        self.network.writer.write(&self.network.learned, &self.paths.learned());
    }
}
