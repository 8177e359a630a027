//! Judges the restore and the boot of a backup. Both give way when real VMs need the host's space or memory.

use jiff::Timestamp;

use super::actions::{Action, Answer, Cue, Facts, Turn};
use super::{Happened, MARGIN_MIB, Skip, TestedBackup, spare_mib};
use crate::ids::VmId;

/// The restore of one backup.
#[derive(Debug)]
pub(super) struct Restore {
    vm: VmId,
    backup: TestedBackup,
    since_ms: u64,
}

impl Restore {
    pub(super) fn new(facts: &Facts<'_>, vm: VmId, backup: TestedBackup) -> Self {
        Self { vm, backup, since_ms: facts.now_ms }
    }

    pub(super) fn waits_for(&self) -> String {
        format!("waiting for the target {} to send backup {}", self.backup.target, self.backup.id.short())
    }

    fn which(&self) -> String {
        let TestedBackup { id, target, unix_ms } = &self.backup;
        let time = i64::try_from(*unix_ms).ok().and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let time = time.unwrap_or(Timestamp::MAX).strftime("%Y-%m-%d %H:%M UTC");
        format!("the backup {} of {time} from {target}", id.short())
    }

    pub(super) fn turn(&self, facts: &Facts<'_>, cue: Cue) -> Turn {
        let is_deleted = facts.state.backups.get(&self.backup.id).is_none_or(super::is_deleted);
        Turn::Over(match cue {
            Cue::Answer(Answer::Restored { .. }) => {
                let after_ms = facts.now_ms - self.since_ms;
                Happened::Restored { host: facts.own_name(), backup: self.which(), after_ms }
            }
            _ if !facts.state.vms.contains_key(&self.vm) => Skip::VmDeleted.into(),
            _ if is_deleted => Skip::BackupDeleted.into(),
            Cue::Answer(other) => {
                Happened::RestoreFailed { host: facts.own_name(), backup: self.which(), fault: other.into_fault() }
            }
            _ if facts.host.is_low_on_space => Skip::LowSpace { host: facts.own_name() }.into(),
            Cue::Announced { .. } => return Turn::Do(Action::Restore { vm: self.vm, backup: self.backup.id.clone() }),
            Cue::Tick => return Turn::Wait,
        })
    }
}

/// The boot of restored disks.
#[derive(Debug)]
pub(super) struct Boot {
    vm: VmId,
    guest_mib: u64,
    limit_s: u64,
}

impl Boot {
    pub(super) fn new(vm: VmId, guest_mib: u64, limit_s: u64) -> Self {
        Self { vm, guest_mib, limit_s }
    }

    pub(super) fn waits_for(&self) -> String {
        format!("waiting up to {} s for the guest's agent or a login prompt", self.limit_s)
    }

    /// Real VMs come first, also those that start during the test.
    fn shortage(&self, facts: &Facts<'_>, free_mib_min: u64) -> Option<Skip> {
        let (host, guest_mib) = (facts.host, self.guest_mib);
        if spare_mib(facts.state, host.id, host.memory_mib) < guest_mib
            || host.available_mib.is_some_and(|mib| mib < free_mib_min)
        {
            return Some(Skip::LowMemory { host: facts.own_name(), guest_mib });
        }
        host.is_low_on_space.then(|| Skip::LowSpace { host: facts.own_name() })
    }

    pub(super) fn turn(&self, facts: &Facts<'_>, cue: Cue) -> Turn {
        match cue {
            Cue::Announced { .. } => {
                let boot = Turn::Do(Action::Boot { vm: self.vm, limit_s: self.limit_s });
                self.shortage(facts, self.guest_mib + MARGIN_MIB).map_or(boot, Turn::skip)
            }
            Cue::Tick => self.shortage(facts, MARGIN_MIB / 2).map_or(Turn::Wait, Turn::skip),
            Cue::Answer(Answer::Booted { after_s, sign }) => Turn::Over(Happened::Booted { after_s, sign }),
            Cue::Answer(other) => Turn::Over(Happened::BootFailed(other.into_fault())),
        }
    }
}
