//! Restores a backup: as a new VM, over its VM, as single files, or into a folder.
//!
//! ```text
//! Describing ─► Checking ─► Fetching ─┬► Placing ─► Creating ─► Inheriting ─► Finishing       a new VM
//!                                     └► Noting ─► Placing ─► Completing ─► Reverting         over its VM
//! ```
//! Everything that can refuse the restore is checked before the disks are fetched, which can take hours.

use super::revert::Revert;
use super::{Answer, Deed, Outcome, Plan, Reason, Step, Success, Task, View};
use crate::features::FeatureLevel;
use crate::ids::{HostId, SnapshotId, VmId};
use crate::pool::{BACKUP_UNSEALED, BackupChange, BackupId, Command, Consent, PoolState, Refusal, SnapshotChange};
use crate::vm::VmConfig;

#[derive(Clone)]
pub enum Goal {
    NewVm { vm: VmId, name: String, has_labels: bool },
    Over { job: u64, vm: VmId, snapshot: SnapshotId, consent: Consent },
    Files { file_system: Option<String>, paths: Vec<String> },
    Disks,
}

pub struct Restore {
    target: String,
    id: BackupId,
    host: HostId,
    goal: Goal,
    /// The VM of the backup, and its hardware.
    described: Option<(VmId, Box<VmConfig>)>,
    stage: Stage,
}

enum Stage {
    Begin,
    Describing,
    Checking,
    Fetching,
    NotingWhole,
    Noting,
    Placing,
    Creating,
    Finishing,
    Completing,
    Reverting(Revert),
    Extracting,
    NotingDamage(Reason),
}

impl Plan for Restore {
    fn next(&mut self, view: View<'_>, last: Outcome) -> Step {
        let step = match (std::mem::replace(&mut self.stage, Stage::Begin), last) {
            (Stage::Reverting(revert), last) => Ok(self.revert(view, revert, last)),
            (Stage::NotingDamage(reason), _) => Err(reason),
            (_, Err(reason)) => match reason.damage() {
                None => Err(reason.or_away(view.state, &self.target)),
                Some(why) => {
                    self.stage = Stage::NotingDamage(reason);
                    Ok(Step::change(&self.target, BackupChange::Damaged { ids: vec![self.id.clone()], why }))
                }
            },
            (Stage::Describing, Ok(Answer::Described { vm, config })) => {
                self.described = Some((vm, config));
                self.check(view.state)
            }
            (stage, Ok(_)) => self.after(view, &stage),
        };
        let Goal::Over { vm, snapshot, .. } = &self.goal else { return step.unwrap_or_else(Step::fail) };
        let step = step.unwrap_or_else(|why| Step::fail(super::revert::unchanged(view.state, *vm, why)));
        match (step, view.state.snapshots.get(snapshot)) {
            (Step::End(Err(Reason::Unchanged { vm, why })), Some(left)) => {
                let why = Box::new(Reason::SnapshotStays { vm: vm.clone(), snapshot: left.name.clone(), why });
                Step::fail(Reason::Unchanged { vm, why })
            }
            (step, _) => step,
        }
    }

    fn can_stop(&self) -> bool {
        match &self.stage {
            Stage::Reverting(revert) => revert.can_stop(),
            // These steps are short, and would leave half of a VM or of a snapshot.
            Stage::Placing | Stage::Creating | Stage::Finishing => false,
            _ => true,
        }
    }
}

impl Restore {
    pub fn new(target: String, id: BackupId, host: HostId, goal: Goal) -> Self {
        Self { target, id, host, goal, described: None, stage: Stage::Begin }
    }

    fn order(&mut self, stage: Stage, task: Task) -> Step {
        self.stage = stage;
        Step::Order { host: self.host, target: self.target.clone(), task }
    }

    fn deed(&mut self, stage: Stage, deed: Deed) -> Step {
        self.stage = stage;
        Step::Do(deed)
    }

    fn snapshot_name(&self, job: u64) -> String {
        format!("backup-{}-{job}", self.id.short())
    }

    /// The step after one that has succeeded.
    fn after(&mut self, view: View<'_>, stage: &Stage) -> Result<Step, Reason> {
        let (state, id) = (view.state, self.id.clone());
        // Without its seal, a backup can't be the one that a deletion relies on.
        let is_marked =
            state.backups.get(&id).and_then(|one| one.damaged.as_ref()).is_some_and(|why| why != BACKUP_UNSEALED);
        Ok(match (stage, self.goal.clone()) {
            (Stage::Begin, Goal::Files { file_system, paths }) => {
                self.order(Stage::Extracting, Task::Extract { id, file_system, paths })
            }
            (Stage::Extracting, _) => Step::End(Ok(Success::Extracted)),
            (Stage::Begin, Goal::Over { job, vm, snapshot, consent }) if state.snapshots.contains_key(&snapshot) => {
                if state.snapshots[&snapshot].is_complete() {
                    return Ok(self.revert(
                        view,
                        Revert::new(job, snapshot, !consent.gives_up_present),
                        Ok(Answer::Nothing),
                    ));
                }
                self.order(Stage::Placing, Task::Place { vm, snapshot: Some(snapshot) })
            }
            (Stage::Begin, _) => self.order(Stage::Describing, Task::Describe { id }),
            (Stage::Checking, _) => self.order(Stage::Fetching, Task::Fetch { id }),
            (Stage::Fetching, _) if is_marked => {
                self.stage = Stage::NotingWhole;
                Step::change(&self.target, BackupChange::Whole { ids: vec![id] })
            }
            (Stage::Fetching | Stage::NotingWhole, Goal::Disks) => Step::End(Ok(Success::Fetched)),
            (Stage::Fetching | Stage::NotingWhole, Goal::NewVm { vm, .. }) => {
                self.order(Stage::Placing, Task::Place { vm, snapshot: None })
            }
            (Stage::Fetching | Stage::NotingWhole, Goal::Over { job, vm, snapshot, consent }) => {
                let (unix_ms, config) = self.check_disks(state, vm, &consent)?;
                let change =
                    SnapshotChange::Restored { vm, name: self.snapshot_name(job), host: self.host, unix_ms, config };
                self.stage = Stage::Noting;
                Step::Commit(Box::new(Command::Snapshot { id: snapshot, change }))
            }
            (Stage::Noting, Goal::Over { vm, snapshot, .. }) => {
                self.order(Stage::Placing, Task::Place { vm, snapshot: Some(snapshot) })
            }
            (Stage::Placing, Goal::Over { job, vm, .. }) => {
                self.deed(Stage::Completing, Deed::AwaitSnapshot { vm, name: self.snapshot_name(job) })
            }
            (Stage::Completing, Goal::Over { job, snapshot, consent, .. }) => {
                self.revert(view, Revert::new(job, snapshot, !consent.gives_up_present), Ok(Answer::Nothing))
            }
            (Stage::Placing, Goal::NewVm { vm, name, has_labels }) => {
                self.deed(Stage::Creating, Deed::CreateVm { vm, name, host: self.host, has_labels })
            }
            (Stage::Creating, Goal::NewVm { vm, name, .. }) => self.inherit(state, vm, name),
            (Stage::Finishing, Goal::NewVm { name, .. }) => Step::End(Ok(Success::NewVm { name })),
            _ => return Err(Reason::Unexpected),
        })
    }

    fn check(&mut self, state: &PoolState) -> Result<Step, Reason> {
        match self.goal.clone() {
            // An earlier pool master has made the VM.
            Goal::NewVm { vm, name, .. } if state.has_had_vm(vm) => Ok(self.inherit(state, vm, name)),
            Goal::NewVm { vm, .. } => Ok(self.deed(Stage::Checking, Deed::CheckHardware { vm })),
            Goal::Over { job, vm, consent, .. } => {
                state.check_new_snapshot(vm, &self.snapshot_name(job))?;
                self.check_disks(state, vm, &consent)?;
                if state.features < FeatureLevel::SAFE_BACKUPS {
                    return Ok(self.order(Stage::Fetching, Task::Fetch { id: self.id.clone() }));
                }
                Ok(self.order(Stage::Checking, Task::CheckRoom { vm, keeps_present: !consent.gives_up_present }))
            }
            Goal::Files { .. } | Goal::Disks => Ok(self.order(Stage::Fetching, Task::Fetch { id: self.id.clone() })),
        }
    }

    /// Checks that the restore overwrites only the backup's own disks, and those that the person has named.
    /// Returns the time and the hardware of the backup.
    fn check_disks(&self, state: &PoolState, vm: VmId, consent: &Consent) -> Result<(u64, Box<VmConfig>), Reason> {
        let (_, then) = self.described.clone().ok_or(Reason::Unexpected)?;
        let unix_ms = state.backups.get(&self.id).ok_or_else(|| Refusal::NoSuchBackup(self.id.to_string()))?.unix_ms;
        let now = state.snapshot_of_backup((vm, self.host), String::new(), unix_ms, &then)?.config;
        for ((number, now), (_, then)) in now.all_disks().zip(then.all_disks()) {
            if now.id != then.id && !consent.other_disks.contains(&now.id) {
                return Err(Reason::OtherDisk { vm: state.vms[&vm].name.clone(), number });
            }
        }
        Ok((unix_ms, then))
    }

    /// Gives the new VM one schedule after the other, so that its backups continue.
    fn inherit(&mut self, state: &PoolState, vm: VmId, name: String) -> Step {
        match self.described.as_ref().and_then(|(old, _)| state.schedule_to_inherit(*old, vm)) {
            Some(command) => {
                self.stage = Stage::Creating;
                Step::Commit(Box::new(command))
            }
            None => self.deed(Stage::Finishing, Deed::FinishVm { vm, name }),
        }
    }

    fn revert(&mut self, view: View<'_>, mut revert: Revert, last: Outcome) -> Step {
        let step = revert.next(view, last);
        self.stage = Stage::Reverting(revert);
        step
    }
}
