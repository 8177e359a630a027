//! The work that the Availability Manager does at regular times.

use std::time::Duration;

use ev_core::availability::keeper::Event as KeeperEvent;

use super::{Am, Stay};
use crate::links::Pace;
use crate::{beat, started};

/// Between two looks at the NICs.
const LOOK_INTERVAL: Duration = Duration::from_secs(1);
/// Between two attempts to get a disk that can't be used into service.
const DISK_REPAIR_INTERVAL: Duration = Duration::from_secs(5);

/// How often the keeper is told that time passed, and the report is made again. The gate does not depend on it. This often coincides with the
/// moments at which the control links speak, so that it seldom wakes the process.
pub(super) fn tick_interval(pace: Pace) -> Duration {
    match pace {
        Pace::Busy => Duration::from_millis(200),
        Pace::Rest => Duration::from_millis(500),
    }
}

pub(super) struct Ticks {
    count: u32,
    pace: Pace,
}

impl Ticks {
    pub(super) fn new() -> Self {
        Self { count: 0, pace: Pace::Busy }
    }
}

impl Am {
    pub(super) async fn tick(&mut self) -> Stay {
        let interval = tick_interval(self.ticks.pace).as_millis();
        self.ticks.count = self.ticks.count.wrapping_add(1);
        let ticks = u128::from(self.ticks.count);
        if ticks.is_multiple_of(LOOK_INTERVAL.as_millis() / interval) {
            self.look_at_nics().await;
        }
        if self.reopen_closed_disks() && self.halted_guest_has_its_disk_again().await == Stay::No {
            return Stay::No;
        }
        self.look_at_halted_guest();
        self.snapshots.tick();
        let repair = ticks.is_multiple_of(DISK_REPAIR_INTERVAL.as_millis() / interval);
        if repair || self.disks.storage_was_tried() {
            self.disks.close_failed(std::time::Instant::now(), &self.keeper.vm().authority);
        }
        if repair {
            self.memory.look();
            self.disks.look_for_unlinked();
            self.disks.close_without_metadata(&self.keeper.vm().authority);
        }
        if repair && self.disks.all_open().is_none() {
            self.act_on_disks();
        }
        if self.look_at_own_disks().await == Stay::No {
            return Stay::No;
        }
        self.set_pace();
        self.step(KeeperEvent::Tick).await
    }

    /// Lets this process and its links rest while the VM does.
    pub(super) fn set_pace(&mut self) {
        let pace = if self.is_at_rest() { Pace::Rest } else { Pace::Busy };
        self.partner.set_pace(pace);
        if std::mem::replace(&mut self.ticks.pace, pace) != pace {
            self.inbox.tick = beat::interval(tick_interval(pace));
        }
    }

    /// Whether there were any.
    fn reopen_closed_disks(&mut self) -> bool {
        let reopened = self.disks.reopen_closed();
        if reopened.is_empty() {
            return false;
        }
        for disk in &reopened {
            self.troubles.forget(*disk);
        }
        self.snapshots.look();
        self.keep_marker();
        self.act_on_disks();
        true
    }

    /// New storage in the old one's place lacks the marker of the guest that runs.
    fn keep_marker(&self) {
        let Some(guest) = self.part.guest() else { return };
        let path = self.paths.started();
        if matches!(started::read(&path), Ok(None))
            && let Err(error) = started::write(&path, guest.task.since(), None)
        {
            tracing::error!(%error, "after a restart of this AM the guest will count as lost");
        }
    }
}
