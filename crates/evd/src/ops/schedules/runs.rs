//! Begins the runs of schedules, at their time or at a person's request.

use ev_api::schedule::ScheduleRunning;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::VmId;
use ev_core::pool::{JobKind, Refusal};
use ev_core::schedules::{Run, Schedule, ScheduleChange, Step, Work, snapshot_name};

use super::{NO_VM, propose, zone};
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, drill, guard, jobs, snapshots};
use crate::pool::refusals;

const BY_HAND: &str =
    "these backups stay until you delete them. Without a fresh password, an extra run pushes out no older backup";

/// The regular runs keep their times.
pub async fn now(call: &Call, name: &str) -> Result<ScheduleRunning, ApiError> {
    let (state, call) = (call.state(), &call.unfinished());
    let schedule =
        state.schedules.get(name).ok_or_else(|| refusals::of_state(&Refusal::NoSuchSchedule(name.to_owned())))?;
    let subjects = schedule.plan.subjects(&state);
    let idleness = schedule.idleness(&state).map(|why| format!("the schedule makes no backups, because {why}"));
    if let Some(why) = idleness.or_else(|| subjects.is_empty().then(|| NO_VM.to_owned())) {
        return Err(ApiError::new(ErrorCode::Refused, why));
    }
    let mut all = ScheduleRunning::default();
    for vm in subjects {
        let was = schedule.run(vm);
        match &schedule.plan.work {
            _ if was.job.is_some() => {}
            // A stolen token could otherwise fill the retention with backups of a guest that it has ruined.
            Work::Backup { target, no_freeze } if !guard::is_proved(call) => {
                let kind = JobKind::Backup { target: target.clone(), schedule: None, no_freeze: *no_freeze };
                all.jobs.extend(jobs::begin(call, vm, kind, None).await?);
                all.notes.push(BY_HAND.to_owned());
                continue;
            }
            Work::Drill => Box::pin(begin(call, name, schedule, vm)).await?,
            Work::Backup { .. } | Work::Snapshot { .. } => {
                let run = Run { due_unix_ms: Some(unix_ms_now()), failure: None, ..was.clone() };
                propose(call, name, ScheduleChange::Note { vm, was, run }).await?;
                advance(call, name, vm).await?;
            }
        }
        let of = state.vms.get(&vm).map_or(name, |vm| &vm.name);
        match call.state().schedules.get(name).map(|now| now.run(vm)).unwrap_or_default() {
            Run { job: Some(job), .. } => all.jobs.push(job),
            Run { failure: Some(failure), .. } => {
                all.failures.push(format!("the run for {of} could not begin: {}", failure.why))
            }
            Run { .. } => all.notes.push(format!("the run for {of} begins when other snapshots are complete")),
        }
    }
    all.notes.dedup();
    Ok(all)
}

/// Takes the next step of one run, if it is due.
pub async fn advance(call: &Call, name: &str, vm: VmId) -> Result<(), ApiError> {
    let state = call.state();
    let Some(schedule) = state.schedules.get(name) else { return Ok(()) };
    let (was, step) = (schedule.run(vm), schedule.step(vm, &state, unix_ms_now(), &zone(&schedule.plan)));
    let run = match step {
        None => return Ok(()),
        Some(Step::Note(run)) => run,
        Some(Step::Begin) => {
            let Err(error) = Box::pin(begin(call, name, schedule, vm)).await else { return Ok(()) };
            let hint = error.hint.map_or_else(String::new, |hint| format!("; {hint}"));
            schedule.plan.failed(&was, format!("{}{hint}", error.message), unix_ms_now())
        }
    };
    propose(call, name, ScheduleChange::Note { vm, was, run }).await
}

async fn begin(call: &Call, name: &str, schedule: &Schedule, vm: VmId) -> Result<(), ApiError> {
    let (state, plan, was) = (call.state(), &schedule.plan, schedule.run(vm));
    let kind = match &plan.work {
        Work::Snapshot { no_freeze } => {
            let name = snapshot_name(name, unix_ms_now(), &zone(plan));
            snapshots::scheduled::check(call, vm, &name).await?;
            JobKind::Snapshot { name, host: None, force: false, no_freeze: *no_freeze }
        }
        Work::Backup { target, no_freeze } => {
            JobKind::Backup { target: target.clone(), schedule: Some(name.to_owned()), no_freeze: *no_freeze }
        }
        Work::Drill => {
            let job = drill::begin_scheduled(call, plan.vms(&state)).await?;
            let run = Run { job: Some(job), ..was.clone() };
            return propose(call, name, ScheduleChange::Note { vm, was, run }).await;
        }
    };
    propose(call, name, ScheduleChange::Begin { vm, was, kind }).await
}
