//! Makes a backup: the VM's hosts take a snapshot, and one of them sends its copy to the target.
//!
//! ```text
//! Begin ─► Probing ─► Snapshotting ─► Storing ─► Noting ─► End
//!   ▲  └──────────────────▲              │ the host does not reach the target: the other host stores
//!   └── a fault in the pool, after a pause
//! ```

use super::{Answer, Cause, Deed, Outcome, Plan, Reason, Step, Success, Task, View, Waiting};
use crate::features::FeatureLevel;
use crate::ids::{HostId, SnapshotId, VmId};
use crate::pool::{Backup, BackupChange, BackupRun, Command, PoolState, Refusal, SnapshotChange, backup_snapshot_name};
use crate::vm::Vm;

/// The job fails after this number of attempts that faults in the pool have ended. A fault of the target ends it at once.
const ATTEMPTS_MAX: u32 = 12;
const ATTEMPT_PAUSE_MS: u64 = 5_000;
/// Time between two looks at a job that changes a disk.
const DEVICE_INTERVAL_MS: u64 = 1_000;

pub struct Make {
    job: u64,
    vm: VmId,
    /// Of drives that take turns, the one that is tried or was found.
    target: String,
    repository: String,
    schedule: Option<String>,
    no_freeze: bool,
    attempts: u32,
    stage: Stage,
}

enum Stage {
    Begin,
    /// `left`: the targets and hosts that are tried next, the first one last.
    Probing {
        left: Vec<(String, HostId)>,
    },
    Snapshotting,
    /// The snapshot has a copy with wrong bytes.
    Dropping,
    Storing {
        snapshot: SnapshotId,
        unix_ms: u64,
        host: HostId,
        other: Option<HostId>,
    },
    Noting(Success),
}

impl Plan for Make {
    fn next(&mut self, view: View<'_>, last: Outcome) -> Step {
        let step = match (std::mem::replace(&mut self.stage, Stage::Begin), last) {
            (_, Err(Reason::Cancelled)) => Err(Reason::Cancelled),
            (Stage::Begin, _) => self.begin(view),
            (Stage::Probing { .. }, Ok(_)) => self.take_snapshot(view.state),
            (Stage::Probing { left }, Err(reason)) if is_out_of_reach(&reason) && !left.is_empty() => self.probe(left),
            (Stage::Probing { .. }, Err(reason)) if reason.cause() == Some(Cause::HostAway) => self.retry(reason),
            (Stage::Probing { .. }, Err(reason)) => Err(reason.or_away(view.state, &self.target)),
            (Stage::Snapshotting, Ok(Answer::Snapshot(snapshot))) => self.choose_host(view, snapshot),
            (Stage::Storing { snapshot, unix_ms, host, .. }, Ok(stored)) => {
                self.note(view.state, (snapshot, unix_ms), host, stored)
            }
            (Stage::Storing { snapshot, unix_ms, other: Some(other), .. }, Err(reason)) if is_out_of_reach(&reason) => {
                Ok(self.store(view.state, (snapshot, unix_ms), other, None))
            }
            (Stage::Storing { snapshot, host, .. }, Err(reason)) => {
                let kept =
                    view.state.snapshots.get(&snapshot).filter(|now| now.is_complete() && now.hosts.contains(&host));
                if kept.is_some() && reason.cause() != Some(Cause::HostAway) { Err(reason) } else { self.retry(reason) }
            }
            (Stage::Dropping, _) => self.retry(Reason::ReplicasDiffer),
            (Stage::Noting(success), Ok(_)) => Ok(Step::End(Ok(success))),
            (Stage::Snapshotting | Stage::Noting(_), Err(reason)) if may_pass(&reason) => self.retry(reason),
            (Stage::Snapshotting | Stage::Noting(_), Err(reason)) => Err(reason),
            (Stage::Snapshotting, Ok(_)) => Err(Reason::Unexpected),
        };
        step.unwrap_or_else(Step::fail)
    }
}

fn is_out_of_reach(reason: &Reason) -> bool {
    matches!(reason.cause(), Some(Cause::Absent | Cause::Unreachable))
}

fn may_pass(reason: &Reason) -> bool {
    matches!(reason.cause(), Some(Cause::HostAway | Cause::Passing | Cause::Refused))
}

impl Make {
    pub fn new(job: u64, vm: VmId, target: String, schedule: Option<String>, no_freeze: bool) -> Self {
        Self { job, vm, target, repository: String::new(), schedule, no_freeze, attempts: 0, stage: Stage::Begin }
    }

    fn vm<'a>(&self, state: &'a PoolState) -> Result<&'a Vm, Reason> {
        Ok(state.vms.get(&self.vm).ok_or(Refusal::NoSuchVm)?)
    }

    fn begin(&mut self, View { state, online, .. }: View<'_>) -> Result<Step, Reason> {
        let mut runs = state.backups.iter().filter_map(|(id, backup)| Some((id, backup.run?)));
        if let Some((id, run)) = runs.find(|(_, run)| run.job == self.job) {
            return Ok(Step::End(Ok(Success::Made { id: id.clone(), run })));
        }
        // The snapshot's files could have other sizes than its description.
        if let Some((job, _)) =
            state.device_job(self.vm).filter(|(_, job)| job.kind.grows_disk() || job.kind.removes_disk())
        {
            return Ok(Step::Wait { ms: DEVICE_INTERVAL_MS, waiting: Waiting::Job(job) });
        }
        self.attempts += 1;
        let (vm, targets) = (self.vm(state)?, state.targets_in_turn(&self.target));
        // A schedule repeats a failed run many times, and each snapshot would freeze the guest.
        let schedule = self.schedule.as_ref().and_then(|name| state.schedules.get(name));
        let is_repeated = schedule.is_some_and(|schedule| schedule.run(self.vm).failure.is_some());
        let hosts = || vm.hosts.intersection(online).copied();
        let left: Vec<_> =
            targets.iter().rev().flat_map(|name| hosts().map(|host| ((*name).to_owned(), host))).collect();
        if (is_repeated || targets.len() > 1) && !left.is_empty() {
            self.probe(left)
        } else {
            self.take_snapshot(state)
        }
    }

    fn probe(&mut self, mut left: Vec<(String, HostId)>) -> Result<Step, Reason> {
        let (target, host) = left.pop().ok_or(Reason::NoHost)?;
        (self.target, self.stage) = (target.clone(), Stage::Probing { left });
        Ok(Step::Order { host, target, task: Task::Probe })
    }

    fn take_snapshot(&mut self, state: &PoolState) -> Result<Step, Reason> {
        self.repository.clone_from(&state.backup_target(&self.target)?.repository);
        self.stage = Stage::Snapshotting;
        // A copy that is known to be wrong must not exist, because a later attempt could no longer tell.
        let (name, host) = (backup_snapshot_name(self.job), state.only_right_host(self.vm(state)?, u64::MAX));
        Ok(Step::Do(Deed::TakeSnapshot { vm: self.vm, name, host, no_freeze: self.no_freeze }))
    }

    /// The host that can read only the changes comes first, then the standby.
    fn choose_host(&mut self, View { state, online, .. }: View<'_>, snapshot: SnapshotId) -> Result<Step, Reason> {
        let Some(taken) = state.snapshots.get(&snapshot) else { return self.retry(Reason::NoHost) };
        let vm = self.vm(state)?;
        let mut hosts: Vec<HostId> = taken.hosts.intersection(online).copied().collect();
        let is_active = |host: &HostId| vm.authority.active == Some(*host);
        // A comparison has ended since the snapshot was requested.
        let right = state.only_right_host(vm, taken.unix_ms);
        if right.is_some_and(|right| taken.hosts.iter().any(|host| *host != right)) {
            self.stage = Stage::Dropping;
            return Ok(Step::Commit(Box::new(Command::Snapshot { id: snapshot, change: SnapshotChange::Delete })));
        }
        hosts.sort_by_key(|host| (state.base_on(&self.target, self.vm, *host).is_none(), is_active(host)));
        let Some(host) = hosts.first() else { return self.retry(Reason::NoHost) };
        Ok(self.store(state, (snapshot, taken.unix_ms), *host, hosts.get(1).copied()))
    }

    fn store(
        &mut self,
        state: &PoolState,
        (snapshot, unix_ms): (SnapshotId, u64),
        host: HostId,
        other: Option<HostId>,
    ) -> Step {
        self.stage = Stage::Storing { snapshot, unix_ms, host, other };
        let (base, has_damage) =
            (state.base_on(&self.target, self.vm, host).cloned(), state.has_known_damage(&self.target));
        Step::Order { host, target: self.target.clone(), task: Task::Store { vm: self.vm, snapshot, base, has_damage } }
    }

    fn note(
        &mut self,
        state: &PoolState,
        (snapshot, unix_ms): (SnapshotId, u64),
        host: HostId,
        stored: Answer,
    ) -> Result<Step, Reason> {
        let Answer::Stored { id, read_bytes, sent_bytes, can_be_base } = stored else { return Err(Reason::Unexpected) };
        if state.backup_target(&self.target)?.repository != self.repository {
            return Err(Reason::TargetReplaced(self.target.clone()));
        }
        let is_known = state.features >= FeatureLevel::SAFE_BACKUPS;
        let run = BackupRun { job: self.job, read_bytes, sent_bytes, host: is_known.then_some(host) };
        let found = Backup::found(self.vm, self.vm(state)?.name.clone(), self.target.clone(), unix_ms);
        let pool = state.backup_author().filter(|_| is_known);
        let backup = Backup { schedule: self.schedule.clone(), run: Some(run), pool, ..found };
        self.stage = Stage::Noting(Success::Made { id: id.clone(), run });
        Ok(Step::change(&self.target, BackupChange::Made { id, backup, base: can_be_base.then_some(snapshot) }))
    }

    fn retry(&mut self, reason: Reason) -> Result<Step, Reason> {
        if self.attempts >= ATTEMPTS_MAX {
            return Err(reason);
        }
        Ok(Step::Wait { ms: ATTEMPT_PAUSE_MS, waiting: Waiting::Retry(reason) })
    }
}
