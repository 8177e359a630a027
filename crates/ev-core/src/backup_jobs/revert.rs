//! Gives the disks of a VM the content of a snapshot.
//!
//! ```text
//! Checking ─► Keeping ─► Preparing ─► Beginning ─► Replacing ─► Ending ─► End
//!     └──────────┴───────────┴─► Discarding           │ no host can finish
//!                                 the old data        └─► Proving ─► Abandoning: the old data of an untouched host
//! ```
//! The long steps come first, and change no replica. From `Beginning` on, the VM can't start, and the hosts only rename files.
//! So the job then waits for a silent host, and a cancellation takes effect only if that host stays away.
//!
//! An earlier pool master can still be at work when the next one continues. So each command is a step of the job, and names the
//! record that it was decided by. The pool state refuses a late one. Otherwise the VM could lose what its guest has written since.

use std::collections::{BTreeMap, BTreeSet};

use super::{Answer, Cause, Deed, Fault, Outcome, Plan, Reason, Step, Success, View, Waiting, is_stopped};
use crate::features::FeatureLevel;
use crate::ids::{Generation, HostId, SnapshotId, VmId};
use crate::pool::{Command, PoolState, Refusal, SnapshotChange};
use crate::vm::Vm;

/// The job fails when the hosts or the pool state have refused this number of attempts.
const ATTEMPTS_MAX: u32 = 5;
const PAUSE_MS: u64 = 2_000;
/// If the hosts with the snapshot are silent for this time, the VM keeps the untouched disks of another host.
const SILENT_MAX_MS: u64 = 60_000;

pub struct Revert {
    job: u64,
    snapshot: SnapshotId,
    keeps_present: bool,
    attempts: u32,
    silent_since_ms: Option<u64>,
    /// The hosts that have begun to replace their disks, or could not deny it.
    touched: BTreeSet<HostId>,
    stage: Stage,
}

/// `off_at` is the record under which the present state is kept.
enum Stage {
    Begin,
    Checking { off_at: Generation },
    Keeping { off_at: Generation },
    Preparing { off_at: Generation },
    Beginning,
    Replacing { at: Generation },
    Ending,
    Discarding(Reason),
    Proving { host: HostId, at: Generation, why: Reason },
    Abandoning(Reason),
}

/// Adds to the reason of a failure that the VM can start, if that is so.
pub fn unchanged(state: &PoolState, vm: VmId, why: Reason) -> Reason {
    match state.vms.get(&vm).filter(|vm| vm.reverting.is_none()) {
        Some(vm) => Reason::Unchanged { vm: vm.name.clone(), why: Box::new(why) },
        None => why,
    }
}

impl Plan for Revert {
    fn next(&mut self, view: View<'_>, last: Outcome) -> Step {
        // An earlier pool master has finished it, or only the answer to the last command was lost.
        if view.state.jobs.get(&self.job).is_some_and(|job| job.is_begun) {
            return Step::End(Ok(Success::Reverted));
        }
        let vm = view.state.snapshots.get(&self.snapshot).and_then(|snapshot| view.state.vms.get(&snapshot.vm));
        let Some(vm) = vm else { return Step::fail(Refusal::NoSuchSnapshot) };
        match (std::mem::replace(&mut self.stage, Stage::Begin), last) {
            (Stage::Discarding(why), _) | (Stage::Abandoning(why), Ok(_)) => {
                Step::fail(unchanged(view.state, vm.id, why))
            }
            (Stage::Begin | Stage::Beginning, Ok(_)) => self.begin(view, vm),
            (Stage::Checking { off_at }, Ok(_)) if self.keeps_present && vm.reverting.is_none() => {
                self.stage = Stage::Keeping { off_at };
                Step::Do(Deed::KeepPresent { vm: vm.id, name: format!("before-revert-{}-{}", self.job, off_at.0) })
            }
            (Stage::Checking { off_at } | Stage::Keeping { off_at }, Ok(_)) => {
                self.stage = Stage::Preparing { off_at };
                Step::Do(Deed::Prepare { vm: vm.id, snapshot: self.snapshot, hosts: self.holders(view, vm) })
            }
            (Stage::Preparing { off_at }, Ok(Answer::Hosts(answers))) => match successful(answers) {
                Err(why) => self.retry_or_fail(view, vm, why),
                Ok(_) if is_stopped(view.state, self.job) => self.fail(view, vm, Reason::Cancelled),
                Ok(_) => self.commit(Stage::Beginning, SnapshotChange::Revert { off_at }),
            },
            (Stage::Replacing { at }, Ok(Answer::Hosts(answers))) => match successful(answers) {
                Ok(hosts) => self.commit(Stage::Ending, SnapshotChange::Reverted { hosts, at }),
                Err(why) => self.persist(view, vm, why),
            },
            (Stage::Proving { host, at, why }, Ok(_)) => {
                let text = Reason::Unchanged { vm: vm.name.clone(), why: Box::new(why.clone()) }.to_string();
                self.stage = Stage::Abandoning(why);
                let change = SnapshotChange::Abandon { job: self.job, host, at, text };
                Step::Commit(Box::new(Command::Snapshot { id: self.snapshot, change }))
            }
            (Stage::Proving { host, why, .. }, Err(_)) => {
                self.touched.insert(host);
                self.persist(view, vm, why)
            }
            (Stage::Ending, Ok(_)) => Step::End(Ok(Success::Reverted)),
            (Stage::Preparing { .. } | Stage::Replacing { .. }, Ok(_)) => self.fail(view, vm, Reason::Unexpected),
            (Stage::Keeping { .. }, Err(why @ Reason::Failed(Fault { cause: Cause::Refused | Cause::Other, .. }))) => {
                self.fail(view, vm, Reason::PresentNotKept(Box::new(why)))
            }
            (_, Err(why)) if vm.reverting == Some(self.snapshot) => self.persist(view, vm, why),
            (_, Err(why)) => self.retry_or_fail(view, vm, why),
        }
    }

    fn can_stop(&self) -> bool {
        matches!(self.stage, Stage::Checking { .. } | Stage::Keeping { .. } | Stage::Preparing { .. })
    }
}

/// The hosts that have succeeded. If there is none, the reason of one host, and that of a silent host first.
fn successful(answers: BTreeMap<HostId, Result<(), Fault>>) -> Result<BTreeSet<HostId>, Reason> {
    let hosts: BTreeSet<HostId> = answers.iter().filter(|(_, answer)| answer.is_ok()).map(|(host, _)| *host).collect();
    let fault = answers.into_values().filter_map(Result::err).max_by_key(|fault| fault.cause == Cause::HostAway);
    if hosts.is_empty() { Err(fault.map_or(Reason::NoHost, Reason::Failed)) } else { Ok(hosts) }
}

impl Revert {
    pub fn new(job: u64, snapshot: SnapshotId, keeps_present: bool) -> Self {
        Self {
            job,
            snapshot,
            keeps_present,
            attempts: 0,
            silent_since_ms: None,
            touched: BTreeSet::new(),
            stage: Stage::Begin,
        }
    }

    /// The hosts that can restore their copy now. Another host gets its replicas from one of them later.
    fn holders(&self, view: View<'_>, vm: &Vm) -> BTreeSet<HostId> {
        let copies = &view.state.snapshots[&self.snapshot].hosts;
        let works = |host: &HostId| view.online.contains(host) && !view.state.is_at_rest(*host);
        vm.hosts.intersection(copies).copied().filter(works).collect()
    }

    /// Continues after the last step that is committed.
    fn begin(&mut self, view: View<'_>, vm: &Vm) -> Step {
        if let Err(refusal) = view.state.check_snapshot_revert(self.snapshot) {
            return self.fail(view, vm, refusal.into());
        }
        let (snapshot, hosts, at) = (self.snapshot, self.holders(view, vm), vm.authority.generation);
        // Hosts can still be at work for an earlier attempt. All replicas must get their histories under one record.
        if vm.reverting == Some(snapshot) {
            self.stage = Stage::Replacing { at };
            return Step::Do(Deed::Replace { vm: vm.id, snapshot, hosts, at });
        }
        self.stage = Stage::Checking { off_at: at };
        Step::Do(Deed::CheckCopy { snapshot, hosts })
    }

    fn commit(&mut self, stage: Stage, change: SnapshotChange) -> Step {
        self.stage = stage;
        let command = Some(Box::new(Command::Snapshot { id: self.snapshot, change }));
        Step::Commit(Box::new(Command::JobStep { number: self.job, command }))
    }

    fn retry(&mut self, why: Reason) -> Step {
        self.attempts += 1;
        Step::Wait { ms: PAUSE_MS, waiting: Waiting::Retry(why) }
    }

    fn retry_or_fail(&mut self, view: View<'_>, vm: &Vm, why: Reason) -> Step {
        let may_pass = matches!(why.cause(), Some(Cause::Passing | Cause::HostAway));
        if may_pass && self.attempts < ATTEMPTS_MAX { self.retry(why) } else { self.fail(view, vm, why) }
    }

    /// Decides after a failure while the VM can't start.
    fn persist(&mut self, view: View<'_>, vm: &Vm, why: Reason) -> Step {
        let View { state, online, now_ms, .. } = view;
        let is_silent = why == Reason::NoHost || matches!(why.cause(), Some(Cause::HostAway | Cause::Passing));
        let is_stopped = is_stopped(state, self.job);
        if !is_silent && self.attempts < ATTEMPTS_MAX {
            self.silent_since_ms = None;
            return self.retry(why);
        }
        let is_late = now_ms - *self.silent_since_ms.get_or_insert(now_ms) >= SILENT_MAX_MS;
        // A silent host with the snapshot may be replacing its disks.
        let can_stay = |host: &HostId| {
            let has_copy = state.snapshots[&self.snapshot].may_be_on(*host);
            online.contains(host)
                && vm.authority.holds_all_good(*host)
                && !(has_copy && is_silent)
                && !self.touched.contains(host)
        };
        let is_new_pool = state.features >= FeatureLevel::SAFE_BACKUPS;
        match vm.hosts.iter().copied().find(can_stay).filter(|_| is_new_pool) {
            Some(host) if is_late || is_stopped || !is_silent => {
                self.stage = Stage::Proving { host, at: vm.authority.generation, why };
                Step::Do(Deed::CheckUntouched { vm: vm.id, host })
            }
            // Below feature level 10, nobody can cancel the job.
            _ if !is_silent || (is_late && (is_stopped || !is_new_pool)) => self.fail(view, vm, why),
            _ => Step::Wait { ms: PAUSE_MS, waiting: Waiting::Retry(why) },
        }
    }

    fn fail(&mut self, view: View<'_>, vm: &Vm, why: Reason) -> Step {
        if vm.reverting == Some(self.snapshot) {
            let snapshot = view.state.snapshots[&self.snapshot].name.clone();
            return Step::fail(Reason::Unfinished { vm: vm.name.clone(), snapshot, why: Box::new(why) });
        }
        self.stage = Stage::Discarding(why);
        Step::Do(Deed::Discard { vm: vm.id, hosts: self.holders(view, vm) })
    }
}
