//! Makes backups outlast a stolen token (ADR 86).
//!
//! A caller is *proved* if it is root, or a person who has just given the password. Other callers are not refused. The pool
//! keeps the backups, keys and locations that they delete for seven days, and warns of each such change.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::deleted::DeletionCause;
use super::news::BackupNews;
use super::places::{Marks, RemovedTarget, TargetRoom};
use super::{BackupChange, BackupId};
use crate::features::FeatureLevel;
use crate::ids::VmId;
use crate::pool::author::Author;
use crate::pool::command::Outcome;
use crate::pool::events::event_kind::EventKind;
use crate::pool::events::receivers::Sealed;
use crate::pool::refusal::Refusal;
use crate::pool::schedules::ScheduleChange;
use crate::pool::state::PoolState;

/// Deleted backups and removed targets are kept for at least this time.
pub const GRACE_MS: u64 = 7 * 24 * 3_600_000;
/// The pool master measures this time on its monotonic clock before each [`GuardChange::Tick`].
pub const GRACE_TICK_MS: u64 = 10 * 60_000;

/// The part of the pool state that belongs to no present target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Guard {
    /// The sum of all ticks. The time of day has no part in it, so a jump of a clock shortens no grace period.
    pub clock_ms: u64,
    /// By names such as `nas~1`, which no present target can have.
    pub removed: BTreeMap<String, RemovedTarget>,
}

impl Guard {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// The end of a grace period that begins now. The next tick has begun already, so it does not count.
    pub(super) fn end_of_grace_ms(&self) -> u64 {
        self.clock_ms + GRACE_MS + GRACE_TICK_MS
    }

    /// The rest of a grace period.
    #[must_use]
    pub fn left_ms(&self, until_ms: u64) -> u64 {
        until_ms.saturating_sub(self.clock_ms)
    }
}

/// A change of backups, targets or schedules that depends on the guard.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuardChange {
    /// Adds a tick, unless the clock has left `from_ms` already.
    Tick {
        from_ms: u64,
    },
    /// Takes a backup off the list, and leaves it in its target. The outcome is a job that is over.
    Delete {
        id: BackupId,
        force: bool,
        cause: DeletionCause,
    },
    /// The same for expired backups, without a job.
    Expire {
        ids: Vec<BackupId>,
        cause: DeletionCause,
    },
    Undelete {
        id: BackupId,
    },
    /// `change` adds or sets the target.
    Name {
        target: String,
        change: BackupChange,
        marks: Marks,
    },
    /// A proved caller has seen `location`, and accepts it.
    Confirm {
        target: String,
        location: String,
    },
    /// Restores a removed target, or the former location and key of a present one.
    Undo {
        target: String,
    },
    Remove {
        target: String,
        is_proved: bool,
    },
    /// The key that will replace the recovery key. An earlier next key stays, because it may be in use already.
    NextKey {
        target: String,
        key: Sealed,
    },
    /// The repository opens with `key` now, which was the next key.
    KeyReplaced {
        target: String,
        key: Sealed,
    },
    Room {
        target: String,
        room: TargetRoom,
    },
    /// `names_target`: the caller has chosen the present repository of the schedule's target.
    Schedule {
        name: String,
        change: ScheduleChange,
        is_proved: bool,
        names_target: bool,
    },
}

impl PoolState {
    pub(in crate::pool) fn change_guard(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        change: GuardChange,
    ) -> Result<Outcome, Refusal> {
        match change {
            GuardChange::Tick { from_ms } => self.tick(from_ms),
            GuardChange::Delete { id, force, cause } => return self.delete_slowly(unix_ms, by, (id, force), cause),
            GuardChange::Expire { ids, cause } => self.expire_slowly(unix_ms, &ids, cause),
            GuardChange::Undelete { id } => self.undelete(unix_ms, &id)?,
            GuardChange::Name { target, change, marks } => return self.name_place(unix_ms, by, target, change, marks),
            GuardChange::Confirm { target, location } => self.confirm_place(unix_ms, &target, location)?,
            GuardChange::Undo { target } => self.undo_target(unix_ms, &target)?,
            GuardChange::Remove { target, is_proved } => self.remove_target(unix_ms, by, target, is_proved)?,
            GuardChange::NextKey { target, key } => self.set_next_key(&target, key)?,
            GuardChange::KeyReplaced { target, key } => self.replace_key(unix_ms, target, &key)?,
            GuardChange::Room { target, room } => self.target_mut(&target)?.guard.room = Some(room),
            GuardChange::Schedule { name, change, is_proved, names_target } => {
                return self.change_guarded_schedule(unix_ms, name, change, (is_proved, names_target));
            }
        }
        Ok(Outcome::Done)
    }

    /// Whether a grace period is running. The pool master proposes ticks only then.
    #[must_use]
    pub fn has_running_grace(&self) -> bool {
        let of_backups = self.backups.values().filter_map(|backup| Some(backup.deleted.as_ref()?.until_ms));
        let of_targets = self.guard.removed.values().map(|removed| removed.until_ms);
        of_backups.chain(of_targets).any(|until_ms| self.guard.left_ms(until_ms) > 0)
    }

    fn tick(&mut self, from_ms: u64) {
        let Guard { clock_ms, removed } = &mut self.guard;
        if *clock_ms == from_ms {
            *clock_ms += GRACE_TICK_MS;
            // The pool may have the only copy of the key. Then only a person gives it up.
            removed.retain(|_, one| one.until_ms > *clock_ms || !one.target.is_key_stored);
        }
    }

    /// After a token has purged a VM, its backups are all that is left. So receivers must learn of it.
    pub(in crate::pool) fn purge_vm_loudly(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        id: VmId,
    ) -> Result<Outcome, Refusal> {
        let name = self.deleted.get(&id).map(|deleted| deleted.vm.name.clone());
        let outcome = self.purge_vm(id, unix_ms)?;
        let is_loud = self.features >= FeatureLevel::SAFE_BACKUPS && matches!(by, Some(Author::Token(_)));
        if let Some(vm) = name.filter(|_| is_loud) {
            self.tell_of_backups(unix_ms, BackupNews::VmPurged { vm });
        }
        Ok(outcome)
    }

    pub(in crate::pool) fn tell_of_backups(&mut self, unix_ms: u64, news: BackupNews) {
        let pool = self.pool.as_ref().map_or_else(String::new, |pool| pool.name.clone());
        self.add_event(unix_ms, pool, EventKind::BackupsChanged { news });
    }
}
