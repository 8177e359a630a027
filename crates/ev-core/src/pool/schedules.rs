//! Schedules in the pool state: their settings, their runs, and the copies that they have made. `crate::schedules` decides.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Author, BackupId, Command, JobKind, Outcome, PoolState, Refusal, check_name};
use crate::access::Scope;
use crate::features::FeatureLevel;
use crate::ids::{SnapshotId, VmId};
use crate::schedules::{Every, Keep, Timing};

/// Most schedules of a pool; one more is refused.
const SCHEDULES_MAX: usize = 200;

/// A schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Schedule {
    pub plan: Plan,
    pub runs: BTreeMap<VmId, Run>,
    /// The copies of each VM, in the order in which they were made. The schedule deletes no others.
    pub made: BTreeMap<VmId, Vec<Made>>,
    /// The backups that it had when its retention was last shortened. They get a grace period when they expire.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub shielded: BTreeSet<BackupId>,
    /// The repository that its target had when that was removed. `None`: the target was never removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repository: Option<String>,
}

/// The settings of a schedule.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Plan {
    pub work: Work,
    pub scope: Scope,
    /// The other VMs, if `scope` is the first of several.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub more_vms: Vec<VmId>,
    pub timing: Timing,
    pub keep: Keep,
}

/// The work of each run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, derive_more::Display)]
#[serde(rename_all = "kebab-case")]
pub enum Work {
    #[display("snapshot")]
    Snapshot { no_freeze: bool },
    #[display("backup")]
    Backup {
        target: String,
        #[serde(default)]
        no_freeze: bool,
    },
    #[display("drill")]
    Drill,
}

/// A copy that a schedule has made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Made {
    Snapshot(SnapshotId),
    Backup(BackupId),
}

/// The next or present run for one VM.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Run {
    /// `None`: the pool master has not planned it yet.
    pub due_unix_ms: Option<u64>,
    pub job: Option<u64>,
    pub failure: Option<Failure>,
    pub last_good_unix_ms: Option<u64>,
    /// An attempt has ended since a person changed the retention. Until then, the person can correct a mistake.
    pub may_delete: bool,
}

/// The last attempt of a run, if it has failed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Failure {
    pub why: String,
    pub unix_ms: u64,
    /// The time until the next attempt.
    pub pause_ms: u64,
}

/// How a schedule changes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ScheduleChange {
    Add {
        plan: Plan,
    },
    Set {
        plan: Plan,
    },
    /// Its snapshots and backups stay.
    Remove,
    /// Begins the job of a run, unless the run has changed meanwhile.
    Begin {
        vm: VmId,
        was: Run,
        kind: JobKind,
    },
    /// Replaces a run, unless it has changed meanwhile.
    Note {
        vm: VmId,
        was: Run,
        run: Run,
    },
}

impl Plan {
    /// The VMs that a person has named. They can have been deleted since.
    pub fn named_vms(&self) -> impl Iterator<Item = VmId> {
        let first = if let Scope::Vm(id) = self.scope { Some(id) } else { None };
        first.into_iter().chain(self.more_vms.iter().copied())
    }
}

impl ScheduleChange {
    pub(super) fn needs(&self) -> FeatureLevel {
        let (Self::Add { plan } | Self::Set { plan }) = self else { return FeatureLevel::SCHEDULES };
        let has_several = !plan.more_vms.is_empty() || matches!(plan.timing.every, Every::Weekdays(_));
        if has_several { FeatureLevel::FIRST_WEEK } else { FeatureLevel::SCHEDULES }
    }
}

impl Schedule {
    #[must_use]
    pub fn new(plan: Plan) -> Self {
        Self { plan, runs: BTreeMap::new(), made: BTreeMap::new(), shielded: BTreeSet::new(), repository: None }
    }

    #[must_use]
    pub fn run(&self, vm: VmId) -> Run {
        self.runs.get(&vm).cloned().unwrap_or_default()
    }

    fn set(&mut self, plan: Plan) {
        for run in self.runs.values_mut() {
            run.may_delete &= plan == self.plan;
            if plan.timing != self.plan.timing && run.job.is_none() && run.failure.is_none() {
                run.due_unix_ms = None;
            }
        }
        self.plan = plan;
    }
}

impl PoolState {
    pub(super) fn change_schedule(
        &mut self,
        unix_ms: u64,
        name: &str,
        change: ScheduleChange,
    ) -> Result<Outcome, Refusal> {
        match change {
            ScheduleChange::Add { plan } => self.add_schedule(name, plan)?,
            ScheduleChange::Set { plan } => self.schedule_mut(name)?.set(plan),
            ScheduleChange::Remove => {
                self.schedule_mut(name)?;
                self.schedules.remove(name);
                self.disown_backups(name);
            }
            ScheduleChange::Begin { vm, was, kind } => {
                let begin = Command::Job { vm, kind, begin: None };
                if self.schedule_mut(name)?.run(vm) == was
                    && let Outcome::Job(job) = self.try_apply(unix_ms, Some(&Author::Pool), begin)?
                {
                    self.schedule_mut(name)?.runs.insert(vm, Run { job: Some(job), ..was });
                }
            }
            ScheduleChange::Note { vm, was, run } => {
                let schedule = self.schedule_mut(name)?;
                if schedule.run(vm) == was {
                    schedule.runs.insert(vm, run);
                    self.update_made(name, vm);
                }
            }
        }
        Ok(Outcome::Done)
    }

    fn schedule_mut(&mut self, name: &str) -> Result<&mut Schedule, Refusal> {
        self.schedules.get_mut(name).ok_or_else(|| Refusal::NoSuchSchedule(name.to_owned()))
    }

    fn add_schedule(&mut self, name: &str, plan: Plan) -> Result<(), Refusal> {
        check_name(name)?;
        if self.schedules.contains_key(name) {
            return Err(Refusal::NameTaken(name.to_owned()));
        }
        if self.schedules.len() >= SCHEDULES_MAX {
            return Err(Refusal::TooMany(SCHEDULES_MAX));
        }
        // A job of an earlier schedule with this name can have ended after the removal.
        self.disown_backups(name);
        self.schedules.insert(name.to_owned(), Schedule::new(plan));
        Ok(())
    }

    fn disown_backups(&mut self, name: &str) {
        for backup in self.backups.values_mut().filter(|backup| backup.schedule.as_deref() == Some(name)) {
            backup.schedule = None;
        }
    }

    /// Adds the new backups of a VM, and drops the copies and VMs that no longer exist.
    pub(super) fn update_made(&mut self, name: &str, vm: VmId) {
        // The backups of a removed target can return with it.
        if self.schedules.get(name).is_some_and(|schedule| schedule.has_lost_repository(self)) {
            return;
        }
        let Some(schedule) = self.schedules.get_mut(name) else { return };
        let made = schedule.made.entry(vm).or_default();
        made.retain(|one| match one {
            Made::Snapshot(id) => self.snapshots.contains_key(id),
            Made::Backup(id) => self.backups.contains_key(id),
        });
        let own = self.backups.iter().filter(|(_, backup)| backup.vm == vm && backup.schedule.as_deref() == Some(name));
        let mut new: Vec<_> = own.map(|(id, backup)| (backup.order(), Made::Backup(id.clone()))).collect();
        new.retain(|(_, one)| !made.contains(one));
        new.sort_by_key(|(order, _)| *order);
        made.extend(new.into_iter().map(|(_, one)| one));
        let exists = |id: &VmId| *id == vm || self.vms.contains_key(id) || self.deleted.contains_key(id);
        schedule.made.retain(|id, _| exists(id));
        schedule.runs.retain(|id, _| exists(id));
        let all = &schedule.made;
        let is_own = |id: &BackupId| all.values().flatten().any(|one| matches!(one, Made::Backup(its) if its == id));
        schedule.shielded.retain(|id| self.backups.contains_key(id) || is_own(id));
    }

    /// Gives a new snapshot to the schedule whose job takes it, unless a person has asked for the same name.
    pub(super) fn note_scheduled_snapshot(&mut self, id: SnapshotId, vm: VmId, name: &str) {
        let takes_it = |kind: &JobKind| matches!(kind, JobKind::Snapshot { name: taken, .. } if taken == name);
        let jobs = self.open_jobs().filter(|(_, job)| job.vm == Some(vm) && takes_it(&job.kind));
        let jobs: Vec<u64> = jobs.map(|(number, _)| number).collect();
        let [job] = jobs[..] else { return };
        if let Some(schedule) = self.schedules.values_mut().find(|schedule| schedule.run(vm).job == Some(job)) {
            schedule.made.entry(vm).or_default().push(Made::Snapshot(id));
        }
    }
}
