//! Decides which backups have expired, and keeps deleted backups during their grace period.
//!
//! ```text
//!   listed ── Delete, Expire ──► deleted ── 7 days, or a proved caller ──► leaving
//!     ▲                            │  │
//!     └───────── Undelete ─────────┘  └── an append-only server removes it ──► nothing
//! ```
//! A deleted backup is still in its target, and can be restored. It does not count as good.

use std::collections::{BTreeMap, BTreeSet};

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use super::news::BackupNews;
use super::work::BackupWork;
use super::{BACKUPS_MAX, Backup, BackupId};
use crate::ids::VmId;
use crate::pool::author::Author;
use crate::pool::command::Outcome;
use crate::pool::events::alert_kind::AlertKind;
use crate::pool::jobs::{Job, JobEnd, JobKind};
use crate::pool::refusal::Refusal;
use crate::pool::schedules::{Made, Plan, Work};
use crate::pool::state::PoolState;

/// Most backups of one VM outside of schedules. Above it, only an administrator can make another one.
pub const OPERATORS_BACKUPS_MAX: usize = 64;

/// The deletion of a backup that is still in its target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deletion {
    pub cause: DeletionCause,
    pub unix_ms: u64,
    /// The end of the grace period, on the guard's clock.
    pub until_ms: u64,
}

/// Why a deleted backup is still in its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DeletionCause {
    /// A token has deleted it, or a person without a fresh password.
    Unproved,
    /// It has expired after a change of its schedule.
    ShorterRetention,
    /// Only the target's server can remove it.
    AppendOnly,
}

/// What the pool master must do with a backup that is no longer wanted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum BackupFate {
    /// Begin its grace period.
    Hold(DeletionCause),
    /// Delete it in its target.
    Forget,
}

impl PoolState {
    /// The backups of one VM, or of all, that have expired. No other function decides that.
    #[must_use]
    pub fn backup_fates(&self, of: Option<VmId>, zone: impl Fn(&Plan) -> TimeZone) -> BTreeMap<BackupId, BackupFate> {
        let is_chosen = |vm: &VmId| of.is_none_or(|of| of == *vm);
        let mut fates = BTreeMap::new();
        for schedule in self.schedules.values() {
            let Work::Backup { target, .. } = &schedule.plan.work else { continue };
            let (zone, vms) = (zone(&schedule.plan), schedule.plan.vms(self));
            for made in vms.into_iter().filter(is_chosen).flat_map(|vm| schedule.expired(vm, self, &zone)) {
                let Made::Backup(id) = made else { continue };
                let fate = if schedule.shielded.contains(&id) {
                    BackupFate::Hold(DeletionCause::ShorterRetention)
                } else if self.is_append_only(target) {
                    BackupFate::Hold(DeletionCause::AppendOnly)
                } else {
                    BackupFate::Forget
                };
                fates.insert(id, fate);
            }
        }
        let replacements = std::cell::LazyCell::new(|| self.replacements());
        for (id, backup) in self.backups.iter().filter(|(_, backup)| is_chosen(&backup.vm)) {
            let is_over = backup.deleted.as_ref().is_some_and(|deleted| self.guard.left_ms(deleted.until_ms) == 0);
            if is_over && !self.is_append_only(&backup.target) && replacements.contains(&kind_of(backup)) {
                fates.insert(id.clone(), BackupFate::Forget);
            }
        }
        fates
    }

    /// The kinds of backups that a good backup replaces. One that was only found can be from another pool, so it replaces
    /// none that this pool has made.
    fn replacements(&self) -> BTreeSet<(&str, VmId, bool)> {
        let good = self.backups.values().filter(|backup| backup.is_good()).map(kind_of);
        good.flat_map(|(target, vm, is_own)| [(target, vm, is_own), (target, vm, false)]).collect()
    }

    /// Those of `ids` that the pool may delete in a target now. Each VM's last good backup stays.
    #[must_use]
    pub fn spare_backups(&self, target: &str, ids: &[BackupId]) -> Vec<BackupId> {
        // A deletion moves the data of other backups, which a restore or a drill would take for damage.
        let its = || self.backups.iter().filter(|(_, backup)| backup.target == target);
        let is_read = self.running_drill().is_some() || its().any(|(id, _)| self.job_that_reads(id).is_some());
        let forbids = self.backup_targets.get(target).is_none_or(|known| known.damage.is_some());
        if is_read || forbids || self.is_append_only(target) {
            return Vec::new();
        }
        let last = self.last_good_backups_in(target);
        let is_spare = |id: &&BackupId| {
            let backup = self.backups.get(*id).filter(|backup| backup.target == target);
            backup.and_then(|backup| last.get(&backup.vm)).is_some_and(|(newest, _)| *newest != *id)
        };
        ids.iter().filter(is_spare).cloned().collect()
    }

    /// Whether the pool must try no deletion in a target.
    #[must_use]
    pub fn is_append_only(&self, target: &str) -> bool {
        self.backup_targets.get(target).is_some_and(|known| known.guard.is_append_only)
    }

    /// Whether it is no damage if the target stops listing this backup. Its server is expected to remove it.
    #[must_use]
    pub fn may_vanish(&self, id: &BackupId) -> bool {
        self.backups.get(id).is_some_and(|backup| backup.deleted.is_some() && self.is_append_only(&backup.target))
    }

    /// The number of backups that count against [`BACKUPS_MAX`]. Deleted ones have the same limit again, so that a deletion
    /// makes room at once.
    #[must_use]
    pub fn counted_backups(&self) -> usize {
        self.backups.len() - self.backups.values().filter(|backup| backup.deleted.is_some()).take(BACKUPS_MAX).count()
    }

    /// # Errors
    /// An operator can't make a further backup of this VM, because such backups never expire.
    pub fn check_operators_backup(&self, vm: VmId) -> Result<(), Refusal> {
        let is_kept =
            |one: &&Backup| one.vm == vm && one.run.is_some() && one.schedule.is_none() && one.deleted.is_none();
        let is_coming = |job: &Job| job.vm == Some(vm) && matches!(job.kind, JobKind::Backup { schedule: None, .. });
        let coming = self.open_jobs().filter(|(_, job)| is_coming(job)).count();
        if self.backups.values().filter(is_kept).count() + coming >= OPERATORS_BACKUPS_MAX {
            return Err(Refusal::TooManyBackupsOfVm(OPERATORS_BACKUPS_MAX));
        }
        Ok(())
    }

    pub(super) fn delete_slowly(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        (id, force): (BackupId, bool),
        cause: DeletionCause,
    ) -> Result<Outcome, Refusal> {
        // For a program, a deleted backup is gone.
        let found = self.backups.get(&id).filter(|one| one.deleted.is_none() || cause != DeletionCause::Unproved);
        let Backup { target, vm_name, .. } = found.ok_or_else(|| Refusal::NoSuchBackup(id.to_string()))?.clone();
        self.check_backups_can_leave(std::slice::from_ref(&id), force)?;
        self.begin_grace(unix_ms, &id, cause);
        let text = if cause == DeletionCause::AppendOnly {
            format!("it is deleted. It stays in {target} until the server removes it")
        } else {
            let news = BackupNews::Deleted { backup: id.short().to_owned(), vm: vm_name, target: target.clone() };
            self.tell_of_backups(unix_ms, news);
            format!("it is deleted. It stays in {target} for 7 days: ev backup-list --deleted")
        };
        let end = Some(JobEnd { unix_ms, is_done: true, text, replaced_by: None });
        let object = format!("backup target {target}");
        let kind = JobKind::BackupWork { target, work: BackupWork::Delete { id, force } };
        Ok(self.keep_job(Job { is_begun: true, end, ..Job::new(unix_ms, by, kind, object) }))
    }

    pub(super) fn expire_slowly(&mut self, unix_ms: u64, ids: &[BackupId], cause: DeletionCause) {
        let mut count = 0;
        for id in ids {
            // Since the pool master has decided, a person can have undeleted the backup, or deleted the newer ones.
            let made = Made::Backup(id.clone());
            let is_scheduled =
                |vm| self.schedules.values().any(|one| one.made.get(vm).is_some_and(|all| all.contains(&made)));
            let is_listed = self.backups.get(id).is_some_and(|backup| backup.is_good() && is_scheduled(&backup.vm));
            if is_listed && self.check_backups_can_leave(std::slice::from_ref(id), false).is_ok() {
                self.begin_grace(unix_ms, id, cause);
                count += 1;
            }
        }
        if count > 0 && cause == DeletionCause::ShorterRetention {
            self.tell_of_backups(unix_ms, BackupNews::Expired { count });
        }
    }

    fn begin_grace(&mut self, unix_ms: u64, id: &BackupId, cause: DeletionCause) {
        let until_ms = self.guard.end_of_grace_ms();
        if let Some(backup) = self.backups.get_mut(id) {
            backup.deleted = Some(Deletion { cause, unix_ms, until_ms });
        }
    }

    /// The backup leaves its schedule, which could let it expire again at once.
    pub(super) fn undelete(&mut self, unix_ms: u64, id: &BackupId) -> Result<(), Refusal> {
        let backup = self.backups.get_mut(id).ok_or_else(|| Refusal::NoSuchBackup(id.to_string()))?;
        if backup.deleted.is_none() {
            return Err(Refusal::BackupNotDeleted(id.short().to_owned()));
        }
        if backup.is_leaving {
            return Err(Refusal::BackupIsLeaving(id.short().to_owned()));
        }
        (backup.deleted, backup.schedule) = (None, None);
        let news = BackupNews::Undeleted { backup: id.short().to_owned(), vm: backup.vm_name.clone() };
        for made in self.schedules.values_mut().flat_map(|schedule| schedule.made.values_mut()) {
            made.retain(|one| !matches!(one, Made::Backup(its) if its == id));
        }
        self.tell_of_backups(unix_ms, news);
        Ok(())
    }

    /// One alert for each target in which a VM has only deleted backups. The pool keeps those until a person decides.
    pub(super) fn alerts_of_deleted(&self) -> Vec<AlertKind> {
        let is_in_doubt = |backup: &&Backup| {
            let is_unproved = backup.deleted.as_ref().is_some_and(|deleted| deleted.cause == DeletionCause::Unproved);
            // Damage does not end the doubt. It may only be in a copy that a token has named.
            is_unproved && !backup.is_leaving
        };
        let replacements = std::cell::LazyCell::new(|| self.replacements());
        let mut bare = BTreeMap::<&str, BTreeSet<&str>>::new();
        for backup in self.backups.values().filter(is_in_doubt).filter(|one| !replacements.contains(&kind_of(one))) {
            bare.entry(&backup.target).or_default().insert(&backup.vm_name);
        }
        let alert = |(name, vms): (&str, BTreeSet<&str>)| AlertKind::LastBackupsDeleted {
            name: name.to_owned(),
            vms: vms.into_iter().map(str::to_owned).collect(),
        };
        bare.into_iter().map(alert).collect()
    }
}

/// The target, the VM, and whether this pool has made the backup.
fn kind_of(backup: &Backup) -> (&str, VmId, bool) {
    (&backup.target, backup.vm, backup.run.is_some())
}
