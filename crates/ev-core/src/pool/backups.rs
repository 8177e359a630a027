//! Backup targets, and the backups that they have.
//!
//! ```text
//!  nothing ── Made, Found ──► good ── Leave ──► leaving ── Gone ──► nothing
//!                             │ ▲                  │
//!                     Damaged ▼ └────── Stay ──────┘
//!                           damaged (can leave too; good again by Whole)
//! ```
//! A backup is listed only after its target has all of it. It stops counting as good before its deletion begins.

pub(super) mod deleted;
pub(super) mod guard;
mod heirs;
pub(super) mod listing;
pub(super) mod news;
pub(super) mod places;
pub(super) mod saved;
mod scheduled;
pub(super) mod work;

use std::collections::{BTreeMap, BTreeSet};

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::author::Author;
use super::command::Outcome;
use super::events::alert_kind::AlertKind;
use super::events::receivers::Sealed;
use super::names::check_name;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::features::FeatureLevel;
use crate::ids::{HostId, SnapshotId, VmId};
use deleted::Deletion;
use listing::ListState;
use places::TargetGuard;
use work::BackupWork;

/// Most targets of a pool. One more is refused.
pub const BACKUP_TARGETS_MAX: usize = 16;
/// Most backups that a pool lists. It then makes no further backup.
pub const BACKUPS_MAX: usize = 10_000;
/// Most VMs that an alert names.
const NAMED_MAX: usize = 5;

/// The identity of a backup in its repository.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize, Display)]
#[serde(transparent)]
pub struct BackupId(pub String);

impl BackupId {
    /// The first digits, as restic shows them.
    #[must_use]
    pub fn short(&self) -> &str {
        self.0.get(..8).unwrap_or(&self.0)
    }
}

/// The place of a repository, and the secrets that open it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupAccess {
    pub location: String,
    /// The recovery key.
    pub key: Sealed,
    pub user: Option<String>,
    pub secret: Option<Sealed>,
    /// The server's lines of `known_hosts`, or the certificate of its authority.
    pub trust: Option<String>,
    /// The region of S3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub region: Option<String>,
    /// `http://SERVER:PORT`, without a password.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub proxy: Option<String>,
    /// S3 gets the bucket as a part of the server's name.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_virtual_host: bool,
}

impl BackupAccess {
    /// A place that needs no credentials.
    #[must_use]
    pub fn new(location: String, key: Sealed) -> Self {
        Self { location, key, user: None, secret: None, trust: None, region: None, proxy: None, is_virtual_host: false }
    }
}

/// A repository outside of the pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupTarget {
    pub access: BackupAccess,
    /// The identity of the repository.
    pub repository: String,
    /// A person has shown a copy of the recovery key.
    pub is_key_stored: bool,
    /// When the last check ended, or the target was added.
    pub checked_unix_ms: u64,
    /// No check has been completed since the target was added. Release 0.2 did not note that.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unchecked: bool,
    /// The damage that the last complete check found.
    pub damage: Option<String>,
    /// Why the last check was not completed.
    pub trouble: Option<String>,
    /// Why the last attempt to delete expired backups has failed.
    #[serde(default)]
    pub undeleted: Option<String>,
    /// The last backup of each VM, and the snapshot that it was made of. The snapshot may be gone.
    pub bases: BTreeMap<VmId, (BackupId, SnapshotId)>,
    #[serde(default)]
    pub list: ListState,
    #[serde(default)]
    pub guard: TargetGuard,
}

impl BackupTarget {
    fn new(access: BackupAccess, repository: String, is_key_stored: bool, checked_unix_ms: u64) -> Self {
        let (damage, trouble, undeleted, bases) = (None, None, None, BTreeMap::new());
        Self {
            access,
            repository,
            is_key_stored,
            checked_unix_ms,
            is_unchecked: false,
            damage,
            trouble,
            undeleted,
            bases,
            list: ListState::default(),
            guard: TargetGuard::default(),
        }
    }
}

/// All disks and the description of a VM at one instant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Backup {
    pub vm: VmId,
    /// The name that the VM had.
    pub vm_name: String,
    pub target: String,
    pub unix_ms: u64,
    pub schedule: Option<String>,
    pub damaged: Option<String>,
    /// Its deletion has begun.
    pub is_leaving: bool,
    /// `None`: it was found in the target.
    pub run: Option<BackupRun>,
    /// Of a backup that was found: its place among the VM's backups, as the target has counted them.
    #[serde(default)]
    pub number: u64,
    /// The pool that made it. Release 0.2 did not record that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<String>,
    /// It has left the list that people see, but the target still has it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deleted: Option<Deletion>,
}

/// How this pool made a backup.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BackupRun {
    pub job: u64,
    pub read_bytes: u64,
    pub sent_bytes: u64,
    /// The host whose copy of the snapshot was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostId>,
}

impl Backup {
    /// A backup that a target lists.
    #[must_use]
    pub fn found(vm: VmId, vm_name: String, target: String, unix_ms: u64) -> Self {
        Self {
            vm,
            vm_name,
            target,
            unix_ms,
            schedule: None,
            damaged: None,
            is_leaving: false,
            run: None,
            number: 0,
            pool: None,
            deleted: None,
        }
    }

    #[must_use]
    pub fn is_good(&self) -> bool {
        self.damaged.is_none() && !self.is_leaving && self.deleted.is_none()
    }

    /// Sorts the backups of a VM in one target, the newest last. The numbers of jobs and backups rise even when a clock jumps.
    #[must_use]
    pub fn order(&self) -> (u64, u64, u64) {
        (self.run.map_or(0, |run| run.job), self.number, self.unix_ms)
    }
}

/// What happens to a target or its backups.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BackupChange {
    Add {
        access: BackupAccess,
        repository: String,
        is_key_stored: bool,
    },
    Set {
        access: BackupAccess,
    },
    KeyStored,
    /// The repository keeps its data.
    Remove,
    Checked {
        damage: Option<String>,
    },
    NotChecked {
        why: String,
    },
    /// `None`: no deletion of expired backups is failing.
    NotDeleted {
        why: Option<String>,
    },
    Begin {
        work: BackupWork,
    },
    /// `base`: the snapshot that the next backup is compared with.
    Made {
        id: BackupId,
        backup: Backup,
        base: Option<SnapshotId>,
    },
    /// Backups that do not fit into the list are left out.
    Found {
        backups: Vec<(BackupId, Backup)>,
    },
    Damaged {
        ids: Vec<BackupId>,
        why: String,
    },
    /// A restore has read all data of these backups.
    Whole {
        ids: Vec<BackupId>,
    },
    /// With `force`, a VM can lose its last good backup.
    Leave {
        ids: Vec<BackupId>,
        force: bool,
    },
    /// The target still has these backups, or has them again.
    Stay {
        ids: Vec<BackupId>,
    },
    Gone {
        ids: Vec<BackupId>,
    },
    /// A listing has ended. It could not read this number of files.
    Listed {
        unreadable: usize,
    },
    /// The drive takes turns with others, and is not connected.
    Away,
    Keep {
        id: BackupId,
        is_kept: bool,
    },
}

impl BackupChange {
    /// The feature level that a member needs to apply this change.
    pub(super) fn needs(&self) -> FeatureLevel {
        let is_new = match self {
            Self::Listed { .. } | Self::Away | Self::Keep { .. } => true,
            Self::Begin { work } => work.is_new(),
            _ => false,
        };
        if is_new { FeatureLevel::SAFE_BACKUPS } else { FeatureLevel::BACKUPS }
    }
}

/// The damage of a backup that its target no longer lists.
pub const BACKUP_VANISHED: &str = "it has vanished from the target";

impl PoolState {
    #[must_use]
    pub fn last_good_backup(&self, vm: VmId) -> Option<(&BackupId, &Backup)> {
        self.newest_backup(|backup| backup.vm == vm && backup.is_good())
    }

    /// The newest of the chosen backups of one VM. Each target counts for itself, so its numbers mean nothing in another one.
    pub(crate) fn newest_backup(&self, is_chosen: impl Fn(&Backup) -> bool) -> Option<(&BackupId, &Backup)> {
        let mut of_targets = BTreeMap::<&str, (&BackupId, &Backup)>::new();
        for (id, backup) in self.backups.iter().filter(|(_, backup)| is_chosen(backup)) {
            if of_targets.get(backup.target.as_str()).is_none_or(|(_, other)| other.order() <= backup.order()) {
                of_targets.insert(&backup.target, (id, backup));
            }
        }
        of_targets.into_values().max_by_key(|(_, backup)| (backup.run.map(|run| run.job), backup.unix_ms))
    }

    /// The last good backup of each VM in a target.
    #[must_use]
    pub fn last_good_backups_in(&self, target: &str) -> BTreeMap<VmId, (&BackupId, &Backup)> {
        let mut good: Vec<_> = self.backups.iter().filter(|(_, one)| one.target == target && one.is_good()).collect();
        good.sort_by_key(|(_, backup)| backup.order());
        let mut last = BTreeMap::new();
        last.extend(good.into_iter().map(|(id, backup)| (backup.vm, (id, backup))));
        last
    }

    /// Whether the target has a newer backup of the same VM, good or not.
    #[must_use]
    pub fn has_newer_backup(&self, one: &Backup) -> bool {
        self.backups
            .values()
            .any(|other| other.vm == one.vm && other.target == one.target && other.order() > one.order())
    }

    /// Whether a new backup in this target could build on damaged data. It must then be read back before it is listed.
    #[must_use]
    pub fn has_known_damage(&self, target: &str) -> bool {
        self.backup_targets.get(target).is_some_and(|known| known.damage.is_some())
            || self.backups.values().any(|backup| backup.target == target && backup.damaged.is_some())
    }

    /// # Errors
    /// There is no such target.
    pub fn backup_target(&self, name: &str) -> Result<&BackupTarget, Refusal> {
        self.backup_targets.get(name).ok_or_else(|| Refusal::NoSuchBackupTarget(name.to_owned()))
    }

    /// # Errors
    /// Why no target can be added under this name.
    pub fn check_new_backup_target(&self, name: &str) -> Result<(), Refusal> {
        check_name(name)?;
        if self.backup_targets.contains_key(name) {
            return Err(Refusal::NameTaken(name.to_owned()));
        }
        if self.backup_targets.len() >= BACKUP_TARGETS_MAX { Err(Refusal::TooMany(BACKUP_TARGETS_MAX)) } else { Ok(()) }
    }

    /// # Errors
    /// Why the target gets no further backup.
    pub fn check_new_backup(&self, target: &str) -> Result<(), Refusal> {
        self.backup_target(target)?;
        if self.counted_backups() >= BACKUPS_MAX { Err(Refusal::TooManyBackups(BACKUPS_MAX)) } else { Ok(()) }
    }

    /// # Errors
    /// Why these backups must not be deleted.
    pub fn check_backups_can_leave(&self, ids: &[BackupId], force: bool) -> Result<(), Refusal> {
        for (id, backup) in ids.iter().filter_map(|id| self.backups.get_key_value(id)) {
            if let Some(job) = self.job_that_reads(id) {
                return Err(Refusal::BackupInUse(job));
            }
            if self.kept_backups.contains(id) {
                return Err(Refusal::BackupKept(id.short().to_owned()));
            }
            let replaces = |(id, other): (&BackupId, &Backup)| {
                // A backup that was only found can be from another pool, which has restored this VM.
                let is_same_vm = other.vm == backup.vm && (other.run.is_some() || backup.run.is_none());
                is_same_vm && other.target == backup.target && other.is_good() && !ids.contains(id)
            };
            if !force && !self.backups.iter().any(replaces) {
                return Err(Refusal::LastBackup(backup.vm_name.clone()));
            }
        }
        Ok(())
    }

    pub(super) fn change_backups(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        name: String,
        change: BackupChange,
    ) -> Result<Outcome, Refusal> {
        match (change, self.backup_targets.get_mut(&name)) {
            (BackupChange::Add { access, repository, is_key_stored }, _) => {
                self.check_new_backup_target(&name)?;
                if let Some((other, _)) = self.backup_targets.iter().find(|(_, old)| old.repository == repository) {
                    return Err(Refusal::RepositoryKnown(other.clone()));
                }
                let mut new = BackupTarget::new(access, repository, is_key_stored, unix_ms);
                if self.features_at(unix_ms) >= FeatureLevel::SAFE_BACKUPS {
                    // Only a repository that existed before is added with its key.
                    (new.list.is_unknown, new.is_unchecked) = (is_key_stored, true);
                }
                self.backup_targets.insert(name.clone(), new);
                self.note_connected(&name);
            }
            (_, None) => return Err(Refusal::NoSuchBackupTarget(name)),
            (BackupChange::Set { access }, Some(target)) => target.access = access,
            (BackupChange::KeyStored, Some(target)) => target.is_key_stored = true,
            (BackupChange::Remove, _) => {
                self.backups.retain(|_, backup| backup.target != name);
                self.backup_targets.remove(&name);
            }
            (BackupChange::Checked { damage }, Some(target)) => {
                (target.checked_unix_ms, target.damage, target.trouble) = (unix_ms, damage, None);
                target.is_unchecked = false;
            }
            (BackupChange::NotChecked { why }, Some(target)) => {
                (target.checked_unix_ms, target.trouble) = (unix_ms, Some(why))
            }
            (BackupChange::NotDeleted { why }, Some(target)) => target.undeleted = why,
            (BackupChange::Begin { work }, _) => return self.begin_backup_work(unix_ms, by, name, work),
            (BackupChange::Made { id, backup, base }, Some(target)) => {
                target.bases.retain(|vm, _| *vm != backup.vm && self.vms.contains_key(vm));
                target.bases.extend(base.map(|base| (backup.vm, (id.clone(), base))));
                self.backups.insert(id, backup);
                self.note_connected(&name);
            }
            (BackupChange::Listed { unreadable }, Some(target)) => {
                target.trouble.take_if(|_| target.list.is_unknown);
                target.list = ListState { unreadable, ..ListState::default() };
                self.note_connected(&name);
            }
            (BackupChange::Keep { id, is_kept }, _) => self.keep_backup(id, is_kept)?,
            (BackupChange::Away, Some(target)) => target.list.is_away = true,
            (BackupChange::Found { backups }, _) => {
                for (id, backup) in backups.into_iter().take(BACKUPS_MAX.saturating_sub(self.counted_backups())) {
                    self.backups.entry(id).or_insert(backup);
                }
            }
            (BackupChange::Damaged { ids, why }, _) => self.mark_backups(&ids, |one| one.damaged = Some(why.clone())),
            (BackupChange::Whole { ids }, _) => self.mark_backups(&ids, |one| one.damaged = None),
            (BackupChange::Leave { ids, force }, _) => {
                self.check_backups_can_leave(&ids, force)?;
                self.mark_backups(&ids, |backup| backup.is_leaving = true);
            }
            (BackupChange::Stay { ids }, _) => {
                let knows_flaws = self.features >= FeatureLevel::SAFE_BACKUPS;
                self.mark_backups(&ids, |backup| {
                    backup.is_leaving = false;
                    backup
                        .damaged
                        .take_if(|why| why == BACKUP_VANISHED || (knows_flaws && listing::is_of_listing(why)));
                });
            }
            (BackupChange::Gone { ids }, _) => {
                self.backups.retain(|id, one| !((one.is_leaving || one.deleted.is_some()) && ids.contains(id)))
            }
        }
        Ok(Outcome::Done)
    }

    fn mark_backups(&mut self, ids: &[BackupId], mark: impl Fn(&mut Backup)) {
        for id in ids {
            if let Some(backup) = self.backups.get_mut(id) {
                mark(backup);
            }
        }
    }

    pub(crate) fn backup_alerts(&self) -> Vec<AlertKind> {
        let mut alerts = self.guard_alerts();
        for (name, target) in &self.backup_targets {
            if !target.is_key_stored {
                alerts.push(AlertKind::BackupKeyNotStored { name: name.clone() });
            }
            alerts.extend(target.trouble.clone().map(|why| AlertKind::BackupsUnchecked { name: name.clone(), why }));
            // Damage has its own alert, and stops deletions on purpose.
            let undeleted = target.undeleted.clone().filter(|_| target.damage.is_none());
            alerts.extend(undeleted.map(|why| AlertKind::BackupsNotDeleted { name: name.clone(), why }));
            let its = || self.backups.iter().filter(|(_, one)| one.target == *name && one.deleted.is_none());
            let first = its().find_map(|(id, backup)| {
                let why = backup.damaged.as_ref()?;
                Some(format!("backup {} of {}: {why}", id.short(), backup.vm_name))
            });
            let unread = target.list.unreadable;
            let unread = (unread > 0).then(|| format!("files that can't be read, and may belong to backups: {unread}"));
            let Some(why) = target.damage.clone().or(first).or(unread) else { continue };
            let good = its().filter(|(_, backup)| backup.is_good()).count();
            let mut kept = format!("{good} of {} backups", its().count());
            if target.damage.is_some() {
                kept += ", but the damage can be in any of them";
            }
            let saved = self.last_good_backups_in(name);
            let bare = its().filter(|(_, backup)| !saved.contains_key(&backup.vm));
            let bare: BTreeSet<&str> = bare.map(|(_, backup)| backup.vm_name.as_str()).collect();
            kept.extend(bare.into_iter().take(NAMED_MAX).map(|vm| format!(", none of {vm}")));
            alerts.push(AlertKind::BackupsDamaged { name: name.clone(), why, kept });
        }
        alerts
    }
}
