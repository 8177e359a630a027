//! Tells the keeper when the disks of this host fail under the guest, or work again.

use ev_core::availability::keeper::Event as KeeperEvent;
use ev_core::checkpoint::{Session, Standing};
use ev_core::ids::DiskId;
use ev_core::report::ReplicaState;

use super::{Am, Stay};

/// Whether disks of this host have failed. The keeper needs to know this.
#[derive(Debug, Default)]
pub(super) struct DiskFailure {
    /// The guest waits for a disk here, and the standby has the data.
    is_stuck: bool,
    /// The guest waits for room, and not because the disk failed.
    is_full: bool,
    /// Whether the AM last told the keeper that disks have failed.
    told: bool,
}

impl Am {
    pub(super) async fn disk_is_stuck(&mut self, disk: DiskId, session: Session) -> Stay {
        let full = self.disks.writes_wait_for_room();
        (self.disk_failure.is_stuck, self.disk_failure.is_full) = (true, full);
        tracing::warn!(%disk, %session, full, "the guest waits for a disk that is full or failed here; it continues on the standby");
        match self.config.partner {
            Some(host) => self.step(KeeperEvent::SwitchTo { host }).await,
            None => Stay::Yes,
        }
    }

    /// Tells the keeper when a disk here fails, or works again. A disk with single unreadable blocks serves the guest better than no
    /// disk, so it counts as failed only while the standby is there.
    pub(super) async fn look_at_own_disks(&mut self) -> Stay {
        let has_room_again = self.disk_failure.is_full && !self.disks.writes_wait_for_room();
        let can_be_stuck = self.part.guest().is_some() && self.standing() != Standing::Nothing && !has_room_again;
        self.disk_failure.is_stuck &= can_be_stuck;
        let broken = self.disks.reports().iter().any(|disk| disk.local == ReplicaState::Failed);
        let failed = broken || (self.disk_failure.is_stuck && self.partner.is_heard());
        if std::mem::replace(&mut self.disk_failure.told, failed) == failed {
            return Stay::Yes;
        }
        self.step(KeeperEvent::OwnDisks { failed }).await
    }
}
