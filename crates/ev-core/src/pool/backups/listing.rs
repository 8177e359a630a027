//! Makes the pool's list of backups agree with a listing of their target.
//!
//! A file that could not be read proves nothing. So a backup has vanished only if all files of the target could be read.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::work::backup_snapshot_name;
use super::{BACKUP_VANISHED, BACKUPS_MAX, Backup, BackupChange, BackupId};
use crate::features::FeatureLevel;
use crate::ids::VmId;
use crate::pool::jobs::{Job, JobKind};
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// The damage of a backup whose disks are listed without their seal.
pub const BACKUP_UNSEALED: &str = "it has no readable seal, so it may be incomplete. A restore checks its disks";
const BACKUP_EMPTY: &str = "the target has its seal, but the list of its disks is missing or unreadable";
const BACKUP_UNREAD: &str = "it was not found, and the target has files that can't be read";
/// Most backups in one command. More take several commands.
const IN_COMMAND_MAX: usize = 200;

/// Which half of a backup the target does not show.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Flaw {
    /// The seal is lost, or the backup is under way, or it was interrupted.
    NoSeal,
    NoDisks,
}

/// What a target has.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Listing {
    pub backups: BTreeMap<BackupId, (Backup, Option<Flaw>)>,
    /// The number of files that may belong to further backups.
    pub unreadable: usize,
}

/// What the pool knows of a target's list.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct ListState {
    /// The repository existed before it was added, and no listing has ended yet.
    pub is_unknown: bool,
    /// The number of files that the last listing could not read.
    pub unreadable: usize,
    /// The drive takes turns with others, and was not connected when a host last looked.
    pub is_away: bool,
}

/// Whether a listing has found this damage, so that a later listing can end it.
pub(super) fn is_of_listing(damage: &str) -> bool {
    [BACKUP_VANISHED, BACKUP_UNSEALED, BACKUP_EMPTY, BACKUP_UNREAD].contains(&damage)
}

fn damage_of(flaw: Flaw) -> &'static str {
    match flaw {
        Flaw::NoSeal => BACKUP_UNSEALED,
        Flaw::NoDisks => BACKUP_EMPTY,
    }
}

impl PoolState {
    /// Whether each target has been listed. Until then, a VM can have backups that the pool does not know.
    #[must_use]
    pub fn are_backups_known(&self) -> bool {
        !self.backup_targets.values().any(|target| target.list.is_unknown)
    }

    /// # Errors
    /// There is no such target, or it has not been listed yet.
    pub fn check_listed(&self, target: &str) -> Result<(), Refusal> {
        if self.backup_target(target)?.list.is_unknown {
            Err(Refusal::BackupsUnknown(target.to_owned()))
        } else {
            Ok(())
        }
    }

    /// The name under which this pool appears in its backups. Two pools can have one name, but not one identity.
    #[must_use]
    pub fn backup_author(&self) -> Option<String> {
        self.pool.as_ref().map(|pool| format!("{}-{:.8}", pool.name, pool.id.0.simple().to_string()))
    }

    /// The last good backup that each pool has made of a VM in a target. A rehearsal restores VMs with their identities.
    #[must_use]
    pub fn last_good_backups_of_pools(&self, target: &str, vm: VmId) -> BTreeMap<&str, (&BackupId, &Backup)> {
        let mut good: Vec<_> =
            self.backups.iter().filter(|(_, one)| one.target == target && one.vm == vm && one.is_good()).collect();
        good.sort_by_key(|(_, backup)| backup.order());
        good.into_iter().filter_map(|(id, backup)| Some((backup.pool.as_deref()?, (id, backup)))).collect()
    }

    /// The changes that make the pool's list agree with the target's. `before`: the backups that the pool knew when the listing began.
    #[must_use]
    pub fn changes_by_listing(&self, target: &str, before: &BTreeSet<BackupId>, listing: Listing) -> Vec<BackupChange> {
        let Listing { mut backups, unreadable } = listing;
        let (mut stay, mut gone, mut damaged) = (Vec::new(), Vec::new(), BTreeMap::<&str, Vec<BackupId>>::new());
        for (id, backup) in self.backups.iter().filter(|(_, backup)| backup.target == target) {
            let found = backups.remove(id).map(|(_, flaw)| flaw);
            let damage = match found {
                _ if !before.contains(id) => continue,
                Some(flaw) => flaw.map(damage_of),
                None if unreadable > 0 => Some(BACKUP_UNREAD),
                None if backup.is_leaving || self.may_vanish(id) => {
                    gone.push(id.clone());
                    continue;
                }
                None => Some(BACKUP_VANISHED),
            };
            let old = backup.damaged.as_deref();
            match damage {
                // Damage that a restore has found says more.
                Some(new) if old.is_none_or(|old| old != new && is_of_listing(old)) => {
                    damaged.entry(new).or_default().push(id.clone());
                }
                None if backup.is_leaving || old.is_some_and(is_of_listing) => stay.push(id.clone()),
                Some(_) | None => {}
            }
        }
        let mut changes = Vec::new();
        for (why, ids) in damaged {
            let change = |ids: &[BackupId]| BackupChange::Damaged { ids: ids.to_vec(), why: why.to_owned() };
            changes.extend(ids.chunks(IN_COMMAND_MAX).map(change));
        }
        changes.extend(stay.chunks(IN_COMMAND_MAX).map(|ids| BackupChange::Stay { ids: ids.to_vec() }));
        changes.extend(gone.chunks(IN_COMMAND_MAX).map(|ids| BackupChange::Gone { ids: ids.to_vec() }));
        let found = self.newly_found(target, backups);
        changes.extend(found.chunks(IN_COMMAND_MAX).map(|some| BackupChange::Found { backups: some.to_vec() }));
        let listed = ListState { unreadable, ..ListState::default() };
        let is_news = self.backup_targets.get(target).is_some_and(|known| known.list != listed);
        changes.extend(
            (is_news && self.features >= FeatureLevel::SAFE_BACKUPS).then_some(BackupChange::Listed { unreadable }),
        );
        changes
    }

    /// If the pool's list becomes full, it has the newest backups of every VM, because they come first.
    fn newly_found(&self, target: &str, listed: BTreeMap<BackupId, (Backup, Option<Flaw>)>) -> Vec<(BackupId, Backup)> {
        // Later on, an unknown backup without a seal is under way or was interrupted.
        let is_first = self.backup_targets.get(target).is_some_and(|known| known.list.is_unknown);
        let keeps_pools = self.features >= FeatureLevel::SAFE_BACKUPS;
        let new = listed.into_iter().filter(|(id, (backup, flaw))| {
            (is_first || flaw.is_none()) && !self.backups.contains_key(id) && !self.may_be_in_the_making(backup)
        });
        let marked = |(id, (backup, flaw)): (BackupId, (Backup, Option<Flaw>))| {
            let damaged = flaw.map(|flaw| damage_of(flaw).to_owned());
            (id, Backup { damaged, pool: backup.pool.filter(|_| keeps_pools), ..backup })
        };
        let mut found: Vec<_> = new.map(marked).collect();
        found.sort_by_key(|(_, backup)| Reverse(backup.order()));
        let (mut counts, mut ranks) = (BTreeMap::<VmId, usize>::new(), BTreeMap::new());
        for (id, backup) in &found {
            ranks.insert(id.clone(), *counts.entry(backup.vm).and_modify(|count| *count += 1).or_default());
        }
        found.sort_by_key(|(id, _)| ranks[id]);
        found
    }

    /// Only its job may list such a backup. Otherwise a person could delete it, and the job would then list it as good.
    fn may_be_in_the_making(&self, backup: &Backup) -> bool {
        let makes_it = |(number, job): (u64, &Job)| {
            let snapshot = self.snapshot_named(backup.vm, &backup_snapshot_name(number));
            let is_its_time =
                job.begun_unix_ms <= backup.unix_ms || snapshot.is_some_and(|(_, one)| one.unix_ms == backup.unix_ms);
            job.vm == Some(backup.vm) && matches!(job.kind, JobKind::Backup { .. }) && is_its_time
        };
        backup.pool == self.backup_author() && self.open_jobs().any(makes_it)
    }

    /// The disks that this pool's interrupted backups have left in the target. The pool has never listed them as backups.
    #[must_use]
    pub fn remains_in(&self, target: &str, listing: &Listing) -> Vec<BackupId> {
        if self.check_listed(target).is_err() || self.backups.len() >= BACKUPS_MAX || listing.unreadable > 0 {
            return Vec::new();
        }
        let (author, last) = (self.backup_author(), self.last_good_backups_in(target));
        let is_busy =
            |vm| self.open_jobs().any(|(_, job)| job.vm == Some(vm) && matches!(job.kind, JobKind::Backup { .. }));
        // A backup that has ended during the listing was listed without its seal, but the pool knows it by now.
        let is_remains = |id: &BackupId, backup: &Backup| {
            let is_replaced =
                last.get(&backup.vm).is_some_and(|(_, good)| good.run.is_some() && good.unix_ms >= backup.unix_ms);
            backup.pool.is_some()
                && backup.pool == author
                && !self.backups.contains_key(id)
                && is_replaced
                && !is_busy(backup.vm)
        };
        let unsealed = listing.backups.iter().filter(|(_, (_, flaw))| *flaw == Some(Flaw::NoSeal));
        unsealed.filter(|(id, (backup, _))| is_remains(id, backup)).map(|(id, _)| id.clone()).collect()
    }

    /// The drives that take turns at the folder of this target. The one that was connected last comes first.
    #[must_use]
    pub fn targets_in_turn(&self, target: &str) -> Vec<&str> {
        let Some(own) = self.backup_targets.get(target) else { return Vec::new() };
        let takes_turns = |name: &str, location: &str| {
            name == target
                || (location == own.access.location
                    && location.starts_with('/')
                    && self.features >= FeatureLevel::SAFE_BACKUPS)
        };
        let mut all: Vec<_> =
            self.backup_targets.iter().filter(|(name, one)| takes_turns(name, &one.access.location)).collect();
        all.sort_by_key(|(name, one)| (one.list.is_away, *name != target));
        all.into_iter().map(|(name, _)| name.as_str()).collect()
    }

    /// A host has just found this drive, so the others that take turns with it are away.
    pub(super) fn note_connected(&mut self, target: &str) {
        for name in self.targets_in_turn(target).into_iter().map(str::to_owned).collect::<Vec<_>>() {
            if let Some(one) = self.backup_targets.get_mut(&name) {
                one.list.is_away = name != target;
            }
        }
    }
}
