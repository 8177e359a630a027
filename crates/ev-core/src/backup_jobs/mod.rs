//! Decides each step of the jobs that make, list, check, delete and restore backups, and of the return to a snapshot.
//!
//! The pool master runs one [`Engine`] for each job. It does the engine's [`Action`], and gives it the [`Reply`].
//!
//! ```text
//! its turn comes ─► the plan chooses a step ─► an order to a host, a deed, a command or a pause ─► End
//!                        ▲                                           │
//!                        └── the answer, or the reason of a failure ◄┘
//! ```
//! A plan (`make`, `tidy`, `restore`, `revert`) knows the steps of one kind of job. The engine follows orders and notices a
//! cancellation. A new pool master begins a new engine, which skips the steps that the pool state shows as done.

mod make;
mod order;
mod reason;
mod restore;
mod revert;
mod tidy;

use std::collections::{BTreeMap, BTreeSet};

pub use reason::{Cause, Fault, Reason, Success};

use crate::ids::{Generation, HostId, SnapshotId, VmId};
use crate::jobs::Progress;
use crate::pool::{BackupChange, BackupId, BackupWork, Command, JobKind, Listing, PoolState};
use crate::vm::VmConfig;
use make::Make;
use order::{Followed, Order};
use restore::{Goal, Restore};
use revert::Revert;
use tidy::{Purpose, Tidy};

/// Time between two looks at a job's turn.
const TURN_INTERVAL_MS: u64 = 500;

/// What the pool master knows.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub state: &'a PoolState,
    pub online: &'a BTreeSet<HostId>,
    pub master: HostId,
    /// From a clock that never jumps.
    pub now_ms: u64,
}

/// The work of one host with one target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Task {
    /// Shows that the host reaches the target's repository.
    Probe,
    /// Answer: `Listed`. It reads the target, not a cache.
    List,
    /// Answer: `Stored`. With `has_damage`, the host reads the new backup back.
    Store {
        vm: VmId,
        snapshot: SnapshotId,
        base: Option<(BackupId, SnapshotId)>,
        has_damage: bool,
    },
    /// Answer: `Described`.
    Describe {
        id: BackupId,
    },
    /// Checks that the host has room for all copies that a restore of the described backup over this VM makes.
    CheckRoom {
        vm: VmId,
        keeps_present: bool,
    },
    /// Restores the disks into the job's folder.
    Fetch {
        id: BackupId,
    },
    /// Makes the fetched disks those of a new VM, or of a new snapshot.
    Place {
        vm: VmId,
        snapshot: Option<SnapshotId>,
    },
    Extract {
        id: BackupId,
        file_system: Option<String>,
        paths: Vec<String>,
    },
    /// Deletes nothing unless the target has all data of `kept`.
    Forget {
        ids: Vec<BackupId>,
        kept: Vec<BackupId>,
        /// Deleted only if they still have no seal: an order of an earlier pool master can seal one after the listing.
        remains: Vec<BackupId>,
    },
    Verify {
        percent: u8,
    },
}

/// Work of the pool master that needs no target.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Deed {
    /// Waits until no other engine lists, checks or deletes in this target. The turn lasts until the engine ends.
    TakeTurn { target: String },
    /// Answer: `Chosen`, with those of the backups that have expired by now.
    ChooseExpired { target: String, ids: Vec<BackupId> },
    /// Answer: `Snapshot`. It uses the snapshot of an earlier attempt, if that has this name. `host`: only there.
    TakeSnapshot { vm: VmId, name: String, host: Option<HostId>, no_freeze: bool },
    /// Checks that the pool can give the described VM its networks and hardware.
    CheckHardware { vm: VmId },
    /// Adds the described VM to the pool state.
    CreateVm { vm: VmId, name: String, host: HostId, has_labels: bool },
    /// Waits for the disks of the new VM, and gives the VM its old level.
    FinishVm { vm: VmId, name: String },
    /// Waits until the host has reported the placed snapshot.
    AwaitSnapshot { vm: VmId, name: String },
    /// Checks that one of these hosts can read its copy.
    CheckCopy { snapshot: SnapshotId, hosts: BTreeSet<HostId> },
    /// Takes a snapshot for the person, and waits until it is complete.
    KeepPresent { vm: VmId, name: String },
    /// Answer: `Hosts`. Each host makes the new files of all disks beside the replicas, and changes no replica.
    Prepare { vm: VmId, snapshot: SnapshotId, hosts: BTreeSet<HostId> },
    /// Removes the files of `Prepare`, as far as the hosts answer.
    Discard { vm: VmId, hosts: BTreeSet<HostId> },
    /// Answer: `Hosts`. Each host gives its replicas the snapshot's content under the record `at`.
    Replace { vm: VmId, snapshot: SnapshotId, hosts: BTreeSet<HostId>, at: Generation },
    /// Checks that the host has not begun to replace any disk.
    CheckUntouched { vm: VmId, host: HostId },
}

/// The result of a task or a deed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Answer {
    Nothing,
    Listed(Listing),
    Stored { id: BackupId, read_bytes: u64, sent_bytes: u64, can_be_base: bool },
    Described { vm: VmId, config: Box<VmConfig> },
    Chosen(Vec<BackupId>),
    Snapshot(SnapshotId),
    Hosts(BTreeMap<HostId, Result<(), Fault>>),
}

/// What a job waits for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Waiting {
    /// An earlier job in the same queue.
    Job(u64),
    /// The host works on its order.
    Work(Progress),
    /// The host does not answer.
    Host(HostId),
    /// The next attempt after this failure.
    Retry(Reason),
}

/// What the pool master must do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Reply: `Done`.
    Wait {
        ms: u64,
        waiting: Waiting,
    },
    /// Sends a host a new order. Any reply but `Cancelled`.
    Order {
        host: HostId,
        target: String,
        task: Task,
    },
    /// Repeats the last order, which tells its progress.
    Ask,
    /// Tells the host of the last order to drop it. Reply: `Done`, also if the host is silent.
    Stop,
    /// Reply: `Done` or `Failed`. If it `can_stop`, `Cancelled` as soon as [`is_stopped`] holds.
    Do {
        deed: Deed,
        can_stop: bool,
    },
    /// Reply: `Done` or `Failed`.
    Commit(Box<Command>),
    End(Result<Success, Reason>),
}

/// What became of an action.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reply {
    Done(Answer),
    Working(Progress),
    Silent,
    Failed(Fault),
    Cancelled,
}

/// The next step of a plan.
#[derive(Debug)]
enum Step {
    Order { host: HostId, target: String, task: Task },
    Do(Deed),
    Commit(Box<Command>),
    Wait { ms: u64, waiting: Waiting },
    End(Result<Success, Reason>),
}

/// What became of a step.
type Outcome = Result<Answer, Reason>;

impl Step {
    fn change(target: &str, change: BackupChange) -> Self {
        Self::Commit(Box::new(Command::Backups { target: target.to_owned(), change: Box::new(change) }))
    }

    fn fail(reason: impl Into<Reason>) -> Self {
        Self::End(Err(reason.into()))
    }
}

trait Plan: Send {
    /// `last` is the outcome of the step before. A cancellation takes the place of one step's outcome.
    fn next(&mut self, view: View<'_>, last: Outcome) -> Step;

    /// Whether the step that the plan has just chosen may be dropped.
    fn can_stop(&self) -> bool {
        true
    }
}

/// Whether a person has cancelled the job, or it has ended in another way.
#[must_use]
pub fn is_stopped(state: &PoolState, job: u64) -> bool {
    state.jobs.get(&job).is_none_or(|job| job.is_cancelled || job.end.is_some())
}

enum Phase {
    Queued,
    Stepping,
    Following(Order),
    Stopping,
}

/// Runs one plan to its end.
pub struct Engine {
    job: Option<u64>,
    plan: Box<dyn Plan>,
    phase: Phase,
    /// The plan has learnt of the cancellation. Its remaining steps clean up.
    has_stopped: bool,
}

impl Engine {
    fn new(job: Option<u64>, plan: Box<dyn Plan>) -> Self {
        Self { job, plan, phase: Phase::Queued, has_stopped: false }
    }

    /// `None`: no engine does jobs of this kind.
    #[must_use]
    pub fn of_job(job: u64, vm: Option<VmId>, kind: &JobKind) -> Option<Self> {
        let plan: Box<dyn Plan> = match kind.clone() {
            JobKind::Backup { target, schedule, no_freeze } => {
                Box::new(Make::new(job, vm?, target, schedule, no_freeze))
            }
            JobKind::RevertToSnapshot { snapshot, .. } => Box::new(Revert::new(job, snapshot, true)),
            JobKind::BackupWork { target, work } => match work {
                BackupWork::List => Box::new(Tidy::new(target, Purpose::List)),
                BackupWork::Verify { percent } => Box::new(Tidy::new(target, Purpose::Verify { percent })),
                BackupWork::Delete { id, force } => Box::new(Tidy::new(target, Purpose::Delete { id, force })),
                BackupWork::NewVm { id, host, vm, name, without_labels } => {
                    Box::new(Restore::new(target, id, host, Goal::NewVm { vm, name, has_labels: !without_labels }))
                }
                BackupWork::Over { id, host, vm, snapshot, consent } => {
                    Box::new(Restore::new(target, id, host, Goal::Over { job, vm, snapshot, consent }))
                }
                BackupWork::Files { id, host, file_system, paths } => {
                    Box::new(Restore::new(target, id, host, Goal::Files { file_system, paths }))
                }
            },
            _ => return None,
        };
        Some(Self::new(Some(job), plan))
    }

    /// Deletes those of the backups that have still expired when the target has been listed.
    #[must_use]
    pub fn expiring(target: String, ids: Vec<BackupId>) -> Self {
        Self::new(None, Box::new(Tidy::new(target, Purpose::Expire { ids })))
    }

    /// Only fetches the disks of a backup.
    #[must_use]
    pub fn fetching(target: String, id: BackupId, host: HostId) -> Self {
        Self::new(None, Box::new(Restore::new(target, id, host, Goal::Disks)))
    }

    /// The first reply is `Done`.
    pub fn next(&mut self, view: View<'_>, reply: Reply) -> Action {
        let outcome = match std::mem::replace(&mut self.phase, Phase::Stepping) {
            Phase::Queued => match self.job_before(view.state) {
                None => Ok(Answer::Nothing),
                Some(before) => {
                    self.phase = Phase::Queued;
                    return Action::Wait { ms: TURN_INTERVAL_MS, waiting: Waiting::Job(before) };
                }
            },
            Phase::Stepping => match reply {
                Reply::Done(answer) => Ok(answer),
                Reply::Failed(fault) => Err(Reason::Failed(fault)),
                Reply::Cancelled => self.stop(),
                Reply::Working(_) | Reply::Silent => Err(Reason::Unexpected),
            },
            Phase::Following(mut order) => match order.follow(view, reply) {
                Followed::Over(outcome) => outcome,
                Followed::Next(_) if self.must_stop(view.state) => {
                    self.phase = Phase::Stopping;
                    return Action::Stop;
                }
                Followed::Next(action) => {
                    self.phase = Phase::Following(order);
                    return action;
                }
            },
            Phase::Stopping => self.stop(),
        };
        self.step(view, outcome)
    }

    fn job_before(&self, state: &PoolState) -> Option<u64> {
        state.backup_job_before(self.job.filter(|job| !is_stopped(state, *job))?)
    }

    fn can_stop(&self) -> bool {
        self.job.is_some() && !self.has_stopped && self.plan.can_stop()
    }

    fn must_stop(&self, state: &PoolState) -> bool {
        self.can_stop() && self.job.is_some_and(|job| is_stopped(state, job))
    }

    fn stop(&mut self) -> Outcome {
        self.has_stopped = true;
        Err(Reason::Cancelled)
    }

    fn step(&mut self, view: View<'_>, outcome: Outcome) -> Action {
        match self.plan.next(view, outcome) {
            Step::End(end) => Action::End(end),
            // A command notes what has happened already.
            Step::Commit(command) => Action::Commit(command),
            _ if self.must_stop(view.state) => {
                let cancelled = self.stop();
                self.step(view, cancelled)
            }
            Step::Wait { ms, waiting } => Action::Wait { ms, waiting },
            Step::Do(deed) => Action::Do { deed, can_stop: self.can_stop() },
            Step::Order { host, target, task } => {
                self.phase = Phase::Following(Order::new(host, &task, view.now_ms));
                Action::Order { host, target, task }
            }
        }
    }
}
