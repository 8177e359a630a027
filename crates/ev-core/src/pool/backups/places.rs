//! Keeps the location and the key of a target safe from unproved callers, and knows how much room the target has.

use std::collections::BTreeMap;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::listing::ListState;
use super::news::BackupNews;
use super::{BackupAccess, BackupChange, BackupTarget};
use crate::ids::VmId;
use crate::pool::author::Author;
use crate::pool::command::Outcome;
use crate::pool::events::alert_kind::AlertKind;
use crate::pool::events::receivers::Sealed;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most removed targets that are kept. An unproved caller can't remove a further one, because that would push one out.
pub const REMOVED_TARGETS_MAX: usize = 64;
/// A target is low on space below this share of its size.
const LOW_PERCENT: u64 = 10;
/// On a very large target, that share counts only up to this size.
const LOW_BYTES_MAX: u64 = 1 << 40;
/// A target is also low on space if it has no room for this number of further backups of each VM.
const RUNS_AHEAD: u64 = 3;

/// What the guard knows of a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TargetGuard {
    /// An unproved caller has named the place, and no person has confirmed it since.
    pub is_unconfirmed: bool,
    /// The location and the key before the first change that no person has confirmed.
    pub former: Option<BackupAccess>,
    /// No person had confirmed `former` either.
    pub was_unconfirmed: bool,
    /// The folder is on a drive of a host, and no person has accepted that.
    pub local: Option<LocalDrive>,
    pub is_append_only: bool,
    /// The key that replaces the recovery key as soon as a person has shown a copy of it.
    pub next_key: Option<Sealed>,
    /// `None`: the target does not say.
    pub room: Option<TargetRoom>,
}

/// A drive that is lost together with a host's VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum LocalDrive {
    #[display("the system disk of {host}")]
    System { host: String },
    #[display("the storage {storage} of {host}")]
    Storage { host: String, storage: String },
}

/// The space of a target's file system, when it was last used.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct TargetRoom {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// What the pool master has found out about the addition or change of a target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Marks {
    pub is_proved: bool,
    /// `None`: it stays as it is.
    pub is_append_only: Option<bool>,
    /// Counts only if the location is new.
    pub local: Option<LocalDrive>,
    pub room: Option<TargetRoom>,
}

/// A target that an unproved caller has removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RemovedTarget {
    /// The name that it had.
    pub name: String,
    pub target: BackupTarget,
    pub unix_ms: u64,
    /// The end of the grace period, on the guard's clock.
    pub until_ms: u64,
}

impl BackupTarget {
    /// Whether root or a person with a fresh password has named or confirmed the place.
    #[must_use]
    pub fn is_confirmed(&self) -> bool {
        !self.guard.is_unconfirmed
    }
}

impl BackupAccess {
    /// The location, with the proxy through which it is reached.
    #[must_use]
    pub fn place(&self) -> String {
        self.proxy.as_ref().map_or_else(|| self.location.clone(), |proxy| format!("{} through {proxy}", self.location))
    }
}

impl PoolState {
    pub(super) fn target_mut(&mut self, name: &str) -> Result<&mut BackupTarget, Refusal> {
        self.backup_targets.get_mut(name).ok_or_else(|| Refusal::NoSuchBackupTarget(name.to_owned()))
    }

    pub(super) fn name_place(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        name: String,
        change: BackupChange,
        Marks { is_proved, is_append_only, local, room }: Marks,
    ) -> Result<Outcome, Refusal> {
        let old = self.backup_targets.get(&name).map(|target| target.access.clone());
        let outcome = self.change_backups(unix_ms, by, name.clone(), change)?;
        let BackupTarget { access, guard, undeleted, repository, .. } = self.target_mut(&name)?;
        guard.is_append_only = is_append_only.unwrap_or(guard.is_append_only);
        undeleted.take_if(|_| guard.is_append_only);
        let has_moved = old.as_ref().is_none_or(|old| old.location != access.location);
        if has_moved {
            guard.local = local;
        }
        guard.room = room.or(guard.room.filter(|_| !has_moved));
        // New credentials alone name no place. So they neither need a confirmation nor give one.
        if old.as_ref().is_some_and(|old| old.place() == access.place() && old.key == access.key) {
            return Ok(outcome);
        }
        if is_proved && has_moved {
            (guard.is_unconfirmed, guard.former) = (false, None);
        } else if !is_proved {
            if guard.former.is_none() {
                (guard.former, guard.was_unconfirmed) = (old, guard.is_unconfirmed);
            }
            guard.is_unconfirmed = true;
        }
        let (location, repository) = (access.place(), repository.clone());
        if is_proved && has_moved {
            self.guard.removed.retain(|_, removed| removed.target.repository != repository);
        }
        self.tell_of_backups(unix_ms, BackupNews::Named { target: name, location, is_proved });
        Ok(outcome)
    }

    pub(super) fn confirm_place(&mut self, unix_ms: u64, name: &str, location: String) -> Result<(), Refusal> {
        let BackupTarget { access, guard, repository, .. } = self.target_mut(name)?;
        if access.place() != location {
            return Err(Refusal::TargetMoved { target: name.to_owned(), location: access.place() });
        }
        (guard.is_unconfirmed, guard.former, guard.local) = (false, None, None);
        let repository = repository.clone();
        self.guard.removed.retain(|_, removed| removed.target.repository != repository);
        self.tell_of_backups(unix_ms, BackupNews::Confirmed { target: name.to_owned(), location });
        Ok(())
    }

    /// Also gives up a removed target, by its name among the removed ones.
    pub(super) fn remove_target(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        name: String,
        is_proved: bool,
    ) -> Result<(), Refusal> {
        if is_proved && let Some(removed) = self.guard.removed.remove(&name) {
            let location = removed.target.access.place();
            self.tell_of_backups(unix_ms, BackupNews::Removed { target: name, location, is_proved });
            return Ok(());
        }
        let target = self.backup_target(&name)?.clone();
        let has_backups = self.backups.values().any(|backup| backup.target == name);
        // A program can add and remove empty targets as often as it likes.
        let is_kept = !is_proved
            && (has_backups
                || target.is_confirmed()
                || (target.guard.former.is_some() && !target.guard.was_unconfirmed));
        if is_kept && self.guard.removed.len() >= REMOVED_TARGETS_MAX {
            return Err(Refusal::TooManyRemovedTargets(REMOVED_TARGETS_MAX));
        }
        self.bind_schedules(&name, &target.repository);
        self.change_backups(unix_ms, by, name.clone(), BackupChange::Remove)?;
        let news = BackupNews::Removed { target: name.clone(), location: target.access.place(), is_proved };
        let mut names = (1..=REMOVED_TARGETS_MAX).map(|number| format!("{name}~{number}"));
        if let Some(free) = names.find(|free| is_kept && !self.guard.removed.contains_key(free)) {
            let (target, until_ms) = (BackupTarget { bases: BTreeMap::new(), ..target }, self.guard.end_of_grace_ms());
            self.guard.removed.insert(free, RemovedTarget { name, target, unix_ms, until_ms });
        }
        self.tell_of_backups(unix_ms, news);
        Ok(())
    }

    /// A removed target returns with its former location, if it has one.
    pub(super) fn undo_target(&mut self, unix_ms: u64, name: &str) -> Result<(), Refusal> {
        let mut name = name.to_owned();
        if let Some(removed) = self.guard.removed.get(&name).cloned() {
            if self.backup_targets.contains_key(&removed.name) {
                return Err(Refusal::TargetReplaced(removed.name));
            }
            self.check_new_backup_target(&removed.name)?;
            let is_same = |(_, other): &(&String, &BackupTarget)| other.repository == removed.target.repository;
            if let Some((other, _)) = self.backup_targets.iter().find(is_same) {
                return Err(Refusal::RepositoryKnown(other.clone()));
            }
            self.guard.removed.remove(&name);
            name = removed.name;
            self.backup_targets.insert(name.clone(), removed.target);
        } else if self.backup_target(&name)?.guard.former.is_none() {
            return Err(Refusal::NothingToUndo(name));
        }
        let BackupTarget { access, guard, bases, list, .. } = self.target_mut(&name)?;
        *list = ListState { is_unknown: true, ..ListState::default() };
        if let Some(former) = guard.former.take() {
            *access = former;
            (guard.is_unconfirmed, guard.local, guard.room) = (guard.was_unconfirmed, None, None);
            bases.clear();
        }
        let news = BackupNews::Named { target: name.clone(), location: access.place(), is_proved: true };
        self.tell_of_backups(unix_ms, news);
        Ok(())
    }

    pub(super) fn set_next_key(&mut self, name: &str, key: Sealed) -> Result<(), Refusal> {
        self.check_key_can_change(name)?;
        self.target_mut(name)?.guard.next_key.get_or_insert(key);
        Ok(())
    }

    /// # Errors
    /// The target may be a thief's copy. A new key for that copy would not open the real repository.
    pub fn check_key_can_change(&self, name: &str) -> Result<(), Refusal> {
        if self.backup_target(name)?.is_confirmed() { Ok(()) } else { Err(Refusal::TargetUnconfirmed(name.to_owned())) }
    }

    pub(super) fn replace_key(&mut self, unix_ms: u64, name: String, key: &Sealed) -> Result<(), Refusal> {
        let BackupTarget { access, guard, is_key_stored, .. } = self.target_mut(&name)?;
        if guard.next_key.take_if(|next| next == key).is_some() {
            // A token can have moved the target while the key was being replaced at the former place.
            std::iter::once(access).chain(&mut guard.former).for_each(|access| access.key = key.clone());
            *is_key_stored = true;
            self.tell_of_backups(unix_ms, BackupNews::KeyReplaced { target: name });
        }
        Ok(())
    }

    /// Whether a target will be full soon, by its size or by what the last backups have sent.
    fn is_low_on_room(&self, name: &str, room: TargetRoom) -> bool {
        let mut runs = BTreeMap::<VmId, Vec<(u64, u64)>>::new();
        for backup in self.backups.values().filter(|backup| backup.target == name) {
            runs.entry(backup.vm).or_default().extend(backup.run.map(|run| (run.job, run.sent_bytes)));
        }
        // The first backup of a VM sends everything, so it says nothing about the next one.
        let later = runs.iter().filter(|(vm, runs)| runs.len() > 1 && self.vms.contains_key(vm));
        let sent_bytes: u64 = later.filter_map(|(_, runs)| Some(runs.iter().max()?.1)).sum();
        let share_bytes = (room.total_bytes / 100 * LOW_PERCENT).min(LOW_BYTES_MAX);
        room.free_bytes < share_bytes.max(sent_bytes.saturating_mul(RUNS_AHEAD))
    }

    /// The alerts about places, keys, room and deleted backups.
    pub(super) fn guard_alerts(&self) -> Vec<AlertKind> {
        let mut alerts = self.alerts_of_deleted();
        for (name, target) in &self.backup_targets {
            let (TargetGuard { former, local, next_key, room, .. }, location) = (&target.guard, target.access.place());
            if let Some(drive) = local {
                alerts.push(AlertKind::BackupTargetLocal { name: name.clone(), drive: drive.to_string() });
            }
            if !target.is_confirmed() {
                let former = former.as_ref().map(BackupAccess::place);
                alerts.push(AlertKind::BackupTargetUnconfirmed { name: name.clone(), location, former });
            }
            if next_key.is_some() {
                alerts.push(AlertKind::BackupKeyPending { name: name.clone() });
            }
            if room.is_some_and(|room| self.is_low_on_room(name, room)) {
                alerts.push(AlertKind::BackupTargetLow { name: name.clone() });
            }
        }
        for (name, removed) in &self.guard.removed {
            alerts.push(AlertKind::BackupTargetRemoved { name: name.clone(), location: removed.target.access.place() });
        }
        alerts
    }
}
