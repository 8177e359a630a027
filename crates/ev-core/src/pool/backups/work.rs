//! Decides when and where the jobs of backups run, and which snapshots they still need.

use std::collections::BTreeSet;
use std::sync::Arc;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::{BackupChange, BackupId};
use crate::features::FeatureLevel;
use crate::ids::{DiskId, HostId, SnapshotId, VmId};
use crate::pool::author::Author;
use crate::pool::command::{Command, Outcome};
use crate::pool::jobs::{Job, JobKind};
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::pool::vms::snapshots::{Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding};
use crate::vm::{Vm, VmConfig};

/// The pool checks each target this often.
const CHECK_INTERVAL_MS: u64 = 7 * 24 * 3_600_000;
/// A check that was not completed is repeated after this time.
const CHECK_AGAIN_MS: u64 = 6 * 3_600_000;
/// The share of the data that a regular check reads.
const CHECK_PERCENT: u8 = 10;

/// A job with the backups of a target. `host` gets the restored disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum BackupWork {
    #[display("list the backups")]
    List,
    #[display("check the backups")]
    Verify { percent: u8 },
    #[display("delete the backup {}", id.short())]
    Delete { id: BackupId, force: bool },
    #[display("make the VM {name} from the backup {}", id.short())]
    NewVm {
        id: BackupId,
        host: HostId,
        vm: VmId,
        name: String,
        /// Labels give rights, and the caller may not give any.
        #[serde(default)]
        without_labels: bool,
    },
    /// The backup becomes `snapshot`, and the VM goes back to that snapshot.
    #[display("restore the backup {}", id.short())]
    Over {
        id: BackupId,
        host: HostId,
        vm: VmId,
        snapshot: SnapshotId,
        #[serde(default)]
        consent: Consent,
    },
    #[display("read files from the backup {}", id.short())]
    Files { id: BackupId, host: HostId, file_system: Option<String>, paths: Vec<String> },
}

/// What a person has agreed to lose in a restore over a VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Consent {
    /// No snapshot keeps the present content of the disks.
    pub gives_up_present: bool,
    /// These disks get the backup's content, although the backup is of other disks.
    pub other_disks: BTreeSet<DiskId>,
}

impl BackupWork {
    /// Whether release 0.2 would misread it.
    pub(super) fn is_new(&self) -> bool {
        match self {
            Self::List | Self::NewVm { without_labels: true, .. } => true,
            Self::Over { consent, .. } => *consent != Consent::default(),
            _ => false,
        }
    }

    /// The backup that the job reads, and the host that reads it.
    fn reads(&self) -> Option<(&BackupId, HostId)> {
        match self {
            Self::NewVm { id, host, .. } | Self::Over { id, host, .. } | Self::Files { id, host, .. } => {
                Some((id, *host))
            }
            Self::List | Self::Verify { .. } | Self::Delete { .. } => None,
        }
    }
}

/// The name of the snapshot that a job backs up. People can't give a name with spaces.
#[must_use]
pub fn backup_snapshot_name(job: u64) -> String {
    format!("backup of job {job}")
}

impl PoolState {
    fn backup_works(&self) -> impl Iterator<Item = (u64, &str, &BackupWork)> {
        self.open_jobs().filter_map(|(number, job)| match &job.kind {
            JobKind::BackupWork { target, work } => Some((number, target.as_str(), work)),
            _ => None,
        })
    }

    /// The open job that restores this backup.
    #[must_use]
    pub fn job_that_reads(&self, id: &BackupId) -> Option<u64> {
        self.backup_works().find_map(|(number, _, work)| (work.reads()?.0 == id).then_some(number))
    }

    /// The open job that lists or checks this target.
    #[must_use]
    pub fn job_that_checks(&self, target: &str) -> Option<u64> {
        let lists = |work: &BackupWork| matches!(work, BackupWork::List | BackupWork::Verify { .. });
        self.backup_works().find(|(_, of, work)| *of == target && lists(work)).map(|(number, ..)| number)
    }

    pub(super) fn begin_backup_work(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        target: String,
        work: BackupWork,
    ) -> Result<Outcome, Refusal> {
        if let Some((id, _)) = work.reads().filter(|(id, _)| !self.backups.contains_key(*id)) {
            return Err(Refusal::NoSuchBackup(id.to_string()));
        }
        let rival = |vm: VmId, name: &str| {
            let is_rival = |other: &BackupWork| match other {
                BackupWork::NewVm { vm: its, name: called, .. } => *its == vm || called == name,
                BackupWork::Over { vm: its, .. } => *its == vm,
                _ => false,
            };
            self.backup_works().find(|(_, _, other)| is_rival(other)).map(|(number, ..)| number)
        };
        let rival = match &work {
            BackupWork::List | BackupWork::Verify { .. } => self.job_that_checks(&target),
            BackupWork::Delete { id, force } => {
                self.check_backups_can_leave(std::slice::from_ref(id), *force)?;
                None
            }
            BackupWork::NewVm { vm, name, .. } => {
                self.check_vm_name(name)?;
                if self.has_had_vm(*vm) {
                    return Err(Refusal::VmKnown(*vm));
                }
                rival(*vm, name)
            }
            BackupWork::Over { vm, .. } => rival(*vm, ""),
            BackupWork::Files { .. } => None,
        };
        if let Some(job) = rival {
            return Err(Refusal::BackupInUse(job));
        }
        if let BackupWork::Over { vm, .. } = work {
            return self.begin_job(unix_ms, by, vm, JobKind::BackupWork { target, work }, None);
        }
        let object = format!("backup target {target}");
        Ok(self.keep_job(Job::new(unix_ms, by, JobKind::BackupWork { target, work }, object)))
    }

    /// The snapshot of a VM that a backup with the disks of `then` becomes.
    ///
    /// # Errors
    /// The VM's disks can't hold those of the backup.
    pub fn snapshot_of_backup(
        &self,
        (vm, host): (VmId, HostId),
        name: String,
        unix_ms: u64,
        then: &VmConfig,
    ) -> Result<Snapshot, Refusal> {
        let known = self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?;
        let mut config = known.config.clone();
        config.devices.certificates_2023 = then.devices.certificates_2023;
        let mut fits = config.all_disks().map(|(place, _)| place).eq(then.all_disks().map(|(place, _)| place));
        for (now, (_, then)) in config.disks.iter_mut().chain(&mut config.firmware_disk).zip(then.all_disks()) {
            fits &= now.size_bytes >= then.size_bytes;
            now.size_bytes = then.size_bytes;
        }
        if !fits {
            return Err(Refusal::BackupHasOtherDisks(known.name.clone()));
        }
        Ok(Snapshot {
            vm,
            name,
            unix_ms,
            not_quiesced: Some("not known for a restored backup".to_owned()),
            config: Arc::new(config),
            hosts: BTreeSet::new(),
            unfinished: BTreeSet::from([host]),
            standing: SnapshotStanding::Taken,
            purpose: SnapshotPurpose::Person,
            is_single: true,
        })
    }

    /// Whether hosts can have a folder of a VM with this identity.
    #[must_use]
    pub fn has_had_vm(&self, vm: VmId) -> bool {
        self.vms.contains_key(&vm) || self.deleted.contains_key(&vm) || self.purged.contains_key(&vm)
    }

    /// The earlier job that this one waits for. For each target, a host has one queue for backups and one for restores.
    #[must_use]
    pub fn backup_job_before(&self, number: u64) -> Option<u64> {
        let queue = |job: &Job| match &job.kind {
            JobKind::Backup { target, .. } => {
                let vm = self.vms.get(&job.vm?)?;
                Some((
                    "backups",
                    target.clone(),
                    vm.hosts.iter().copied().min_by_key(|host| vm.authority.active == Some(*host))?,
                ))
            }
            JobKind::BackupWork { target, work } => Some(("restores", target.clone(), work.reads()?.1)),
            _ => None,
        };
        let own = queue(self.jobs.get(&number)?)?;
        self.open_jobs()
            .find(|(other, job)| *other < number && queue(job).as_ref() == Some(&own))
            .map(|(other, _)| other)
    }

    /// The backup that the next one of this VM is compared with, and its snapshot.
    #[must_use]
    pub fn backup_base(&self, target: &str, vm: VmId) -> Option<&(BackupId, SnapshotId)> {
        let base = self.backup_targets.get(target)?.bases.get(&vm)?;
        let (snapshot, vm) = (self.snapshots.get(&base.1)?, self.vms.get(&vm)?);
        let is_usable = snapshot.is_complete() && snapshot.hosts.is_subset(&vm.hosts);
        let mut compared = vm.config.all_disks().filter_map(|(_, disk)| self.compared.get(&disk.id));
        let is_repaired = compared.any(|last| last.repaired_bytes > 0 && last.unix_ms >= snapshot.unix_ms);
        (is_usable && !is_repaired && self.backups.get(&base.0)?.is_good()).then_some(base)
    }

    /// The base, if this host has read it. The copy of another host can have other bytes that no comparison has found yet.
    #[must_use]
    pub fn base_on(&self, target: &str, vm: VmId, host: HostId) -> Option<&(BackupId, SnapshotId)> {
        let base = self.backup_base(target, vm)?;
        let reader = self.backups.get(&base.0)?.run?.host;
        (reader == Some(host) || self.features < FeatureLevel::SAFE_BACKUPS).then_some(base)
    }

    /// The only host with the guest's bytes, if the replicas are known to have differed at this time. A later repair changes no snapshot.
    #[must_use]
    pub fn only_right_host(&self, vm: &Vm, unix_ms: u64) -> Option<HostId> {
        let mut compared = vm.config.all_disks().filter_map(|(_, disk)| self.compared.get(&disk.id));
        let last =
            compared.find(|last| last.different_bytes > 0 && (!last.is_repaired() || last.unix_ms >= unix_ms))?;
        last.right.or(vm.authority.active).filter(|_| vm.hosts.len() > 1)
    }

    /// Deletes the snapshots that no backup needs, and begins the listings and checks that are due.
    pub fn backup_chores(&self, unix_ms: u64, out: &mut Vec<Command>) {
        let is_own =
            |one: &Snapshot| one.purpose == SnapshotPurpose::Backup && one.standing != SnapshotStanding::Deleted;
        for (id, snapshot) in self.snapshots.iter().filter(|(_, snapshot)| is_own(snapshot)) {
            let is_base = |target: &String| self.backup_base(target, snapshot.vm).is_some_and(|base| base.1 == *id);
            let is_needed = self.backup_targets.keys().any(is_base)
                || self.open_jobs().any(|(job, _)| snapshot.name == backup_snapshot_name(job));
            if !is_needed {
                out.push(Command::Snapshot { id: *id, change: SnapshotChange::Delete });
            }
        }
        for (name, target) in &self.backup_targets {
            let interval_ms = if target.trouble.is_some() { CHECK_AGAIN_MS } else { CHECK_INTERVAL_MS };
            let is_due = unix_ms.abs_diff(target.checked_unix_ms) >= interval_ms;
            let work = match (target.list.is_unknown, is_due) {
                _ if target.list.is_away || self.job_that_checks(name).is_some() => continue,
                (true, _) if is_due || target.trouble.is_none() => BackupWork::List,
                (false, true) => BackupWork::Verify { percent: CHECK_PERCENT },
                _ => continue,
            };
            out.push(Command::Backups { target: name.clone(), change: Box::new(BackupChange::Begin { work }) });
        }
    }
}
