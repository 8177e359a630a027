//! The note by which the next process knows that this host is the VM's last one, and needs no pool master (ADR 88).

use ev_core::authority::Authority;
use ev_core::features::FeatureLevel;
use ev_core::ids::Generation;

use super::Am;
use super::note::{read, remove, write};

impl Am {
    pub(super) fn follow_features(&mut self) {
        if self.config.features >= FeatureLevel::LAST_HOSTS {
            self.keeper.allow_last_host();
        }
    }

    /// Tells the keeper and the disks what an earlier process has noted. To be called before the disks have a role.
    pub(super) fn take_up_note(&mut self, since: Generation) {
        let noted = read(&self.paths.last_host()).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read whether this is the VM's last host; the guest needs a pool master");
            None
        });
        let Some(generation) = noted.and_then(|record| self.keeper.take_note(since, record)) else { return };
        tracing::info!(%generation, "this is still the VM's last host: the guest needs no lease");
        for disk in self.disks.handles().iter().filter_map(|(_, disk)| disk.upgrade()) {
            if let Err(error) = disk.nothing_proposed(generation) {
                tracing::error!(%error, "a disk takes no orders");
            }
        }
    }

    pub(super) fn note_last_host(&self, record: &Authority) {
        tracing::info!(generation = %record.generation, "this is the VM's last host: the guest needs no lease");
        if let Err(error) = write(&self.paths.last_host(), record) {
            tracing::warn!(%error, "cannot note that; after a restart of this program, the guest needs a pool master");
        }
    }

    /// Returns whether the note is gone.
    pub(super) fn forget_last_host(&self) -> bool {
        let path = self.paths.last_host();
        let Err(error) = remove(&path) else { return true };
        tracing::error!(path = %path.display(), %error, "the other replica can't count before this file is removed");
        false
    }
}
