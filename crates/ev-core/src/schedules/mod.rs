//! Decides when schedules run, which of their copies are deleted, and which alerts they raise (ADR 80).
//!
//! ```text
//!   planned ── its time has come ──► job ── done ──► planned for the first time after now
//!                      ▲              │ failed, or can't begin
//!                      └── pause ◄────┘
//! ```
//!
//! Each VM has a run of its own, so one VM that fails holds up no other. A drill has one run for all its VMs.

mod copies;
mod retention;
#[cfg(test)]
mod tests;
mod timing;
mod weekdays;

use std::collections::BTreeSet;

pub(crate) use copies::expendable;
pub use copies::{is_low_on_space, snapshot_name};
use jiff::tz::TimeZone;
pub use retention::Keep;
pub use timing::{Every, Timing, TimingFault};

use crate::access::Scope;
use crate::ids::VmId;
pub use crate::pool::schedules::{Failure, Made, Plan, Run, Schedule, ScheduleChange, Work};
use crate::pool::{AlertKind, Idleness, JobKind, PoolState};
use crate::vm::Vm;

/// The key of a drill's run.
const ALL_VMS: VmId = VmId(uuid::Uuid::nil());
const MINUTE_MS: u64 = 60_000;
/// The pause after a failure doubles between these limits. It is never longer than the interval.
const PAUSE_MS_MIN: u64 = MINUTE_MS;
const PAUSE_MS_MAX: u64 = 60 * MINUTE_MS;
/// A run is late one interval after its time, but within these limits.
const LATE_MS_MIN: u64 = 10 * MINUTE_MS;
const LATE_MS_MAX: u64 = 12 * 60 * MINUTE_MS;
/// A clock that is set back by less than this repeats no run.
const SET_BACK_MS: u64 = MINUTE_MS;
/// A drill that has not begun this long after its time waits for the next time, at most for a day.
const DRILL_DELAY_MS_MAX: u64 = 60 * MINUTE_MS;
/// The longest pause for a drill that could not begin, so that it has several attempts within that delay.
const DRILL_PAUSE_MS_MAX: u64 = 5 * MINUTE_MS;
/// Further snapshots wait, because filling them slows the storage.
const SNAPSHOTS_AT_ONCE: usize = 2;
/// An older job may hang, so snapshots of other VMs no longer wait for it.
const AWAITED_MS_MAX: u64 = 10 * MINUTE_MS;

/// What the pool master must do for a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Begin,
    Note(Run),
}

impl Plan {
    /// The VMs that the schedule is for now.
    #[must_use]
    pub fn vms(&self, state: &PoolState) -> BTreeSet<VmId> {
        let is_chosen = |vm: &&Vm| match &self.scope {
            Scope::Pool => true,
            Scope::Label(label) => vm.labels.contains(label),
            Scope::Vm(_) => self.named_vms().any(|id| id == vm.id),
        };
        state
            .vms
            .values()
            .filter(is_chosen)
            .map(|vm| vm.id)
            .filter(|vm| self.work == Work::Drill || state.owns(*vm))
            .collect()
    }

    /// The keys of its runs.
    #[must_use]
    pub fn subjects(&self, state: &PoolState) -> BTreeSet<VmId> {
        let vms = self.vms(state);
        if self.work == Work::Drill && !vms.is_empty() { BTreeSet::from([ALL_VMS]) } else { vms }
    }

    /// A run after a failed attempt.
    #[must_use]
    pub fn failed(&self, run: &Run, why: String, unix_ms: u64) -> Run {
        let interval_ms = self.timing.every.up_to_a_day_ms();
        let pause_ms = if self.work == Work::Drill && run.job.is_some() {
            // Each drill takes VMs over, which must not happen every few minutes.
            interval_ms
        } else {
            let doubled_ms = run.failure.as_ref().map_or(0, |last| last.pause_ms.saturating_mul(2));
            let longest_ms = if self.work == Work::Drill { DRILL_PAUSE_MS_MAX } else { PAUSE_MS_MAX };
            doubled_ms.clamp(PAUSE_MS_MIN, longest_ms).min(interval_ms)
        };
        Run { job: None, failure: Some(Failure { why, unix_ms, pause_ms }), may_delete: true, ..run.clone() }
    }

    #[must_use]
    pub fn is_late(&self, run: &Run, unix_ms: u64) -> bool {
        let allowed_ms = self.timing.every.up_to_a_day_ms().clamp(LATE_MS_MIN, LATE_MS_MAX);
        run.due_unix_ms.is_some_and(|due| unix_ms.saturating_sub(due) > allowed_ms)
    }
}

impl Schedule {
    /// The time of the next run, as people are shown it. A drill that is overdue does not wait for its day.
    #[must_use]
    pub fn next_time(&self, unix_ms: u64, zone: &TimeZone) -> u64 {
        let (timing, drill) = (&self.plan.timing, self.run(ALL_VMS));
        let is_overdue = drill.job.is_none() && drill.due_unix_ms.is_some_and(|due| due <= unix_ms);
        let timing = if is_overdue { &timing.at_least_daily() } else { timing };
        timing.next_after(unix_ms, zone)
    }

    /// Why a schedule of backups makes none.
    #[must_use]
    pub fn idleness(&self, state: &PoolState) -> Option<Idleness> {
        let Work::Backup { target, .. } = &self.plan.work else { return None };
        if !self.has_lost_repository(state) {
            return self.plan.vms(state).is_empty().then_some(Idleness::NoVm);
        }
        let why =
            if state.backup_targets.contains_key(target) { Idleness::OtherRepository } else { Idleness::NoTarget };
        Some(why(target.clone()))
    }

    /// The next step of one run. `None`: the run waits.
    #[must_use]
    pub fn step(&self, vm: VmId, state: &PoolState, unix_ms: u64, zone: &TimeZone) -> Option<Step> {
        let (plan, run) = (&self.plan, self.run(vm));
        let next = |after_ms| Some(plan.timing.next_after(after_ms, zone));
        if let Some(number) = run.job {
            let Some(job) = state.jobs.get(&number) else {
                return Some(Step::Note(Run { job: None, ..run }));
            };
            let end = job.end.as_ref()?;
            return Some(Step::Note(if end.is_done {
                Run {
                    due_unix_ms: next(unix_ms),
                    last_good_unix_ms: Some(end.unix_ms),
                    may_delete: true,
                    ..Run::default()
                }
            } else {
                plan.failed(&run, end.text.clone(), unix_ms)
            }));
        }
        if run.due_unix_ms.is_none() || run.due_unix_ms > next(unix_ms.saturating_add(SET_BACK_MS)) {
            return Some(Step::Note(Run { due_unix_ms: next(unix_ms), ..run }));
        }
        let has_time_come = |since_ms: u64| plan.timing.at_least_daily().next_after(since_ms, zone) <= unix_ms;
        let is_due = match &run.failure {
            // Half of the pause is enough. After a long drill, a pause of 24 hours would miss the next day's time.
            Some(failure) if plan.work == Work::Drill && has_time_come(failure.unix_ms + failure.pause_ms / 2) => true,
            Some(failure) => unix_ms.abs_diff(failure.unix_ms) >= failure.pause_ms,
            None => run.due_unix_ms <= Some(unix_ms),
        };
        let has_turn = || match plan.work {
            Work::Snapshot { .. } => has_turn_for_snapshot(vm, state, unix_ms),
            Work::Backup { .. } => !self.has_lost_repository(state),
            // A takeover lowers the protection for a while, so a person has chosen a quiet hour for it.
            Work::Drill => has_time_come(unix_ms.saturating_sub(DRILL_DELAY_MS_MAX)),
        };
        (is_due && has_turn()).then_some(Step::Begin)
    }
}

fn has_turn_for_snapshot(vm: VmId, state: &PoolState, unix_ms: u64) -> bool {
    let jobs = || state.open_jobs().map(|(_, job)| job).filter(|job| matches!(job.kind, JobKind::Snapshot { .. }));
    let recent = jobs().filter(|job| unix_ms.abs_diff(job.begun_unix_ms) < AWAITED_MS_MAX);
    recent.count() < SNAPSHOTS_AT_ONCE && jobs().all(|job| job.vm != Some(vm))
}

/// The alerts about idle schedules and about runs that have failed or are late, each with the name of its object.
pub(crate) fn alerts(state: &PoolState, unix_ms: u64) -> Vec<(&str, AlertKind)> {
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    let mut alerts = Vec::new();
    for (name, one) in &state.schedules {
        if let Some(idleness) = one.idleness(state) {
            alerts.push((pool, AlertKind::ScheduleIdle { schedule: name.clone(), idleness }));
            continue;
        }
        let troubled = one.runs.iter().filter(|(_, run)| run.failure.is_some() || one.plan.is_late(run, unix_ms));
        let subjects = std::cell::LazyCell::new(|| one.plan.subjects(state));
        for (id, run) in troubled.filter(|(id, _)| subjects.contains(*id)) {
            let known = state.vms.get(id);
            let (schedule, vm, kept) = (name.clone(), known.map(|vm| vm.id), one.still_kept(*id, state));
            let kind = match &run.failure {
                Some(failure) => AlertKind::ScheduleFailed { schedule, vm, why: failure.why.clone(), kept },
                None => AlertKind::ScheduleLate { schedule, vm, kept },
            };
            alerts.push((known.map_or(pool, |vm| vm.name.as_str()), kind));
        }
    }
    alerts
}
