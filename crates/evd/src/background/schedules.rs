//! On the pool master: begins the runs of schedules, notes how they ended, and deletes expired copies.

use std::sync::Arc;
use std::time::Duration;

use ev_api::ApiError;
use ev_core::ids::VmId;
use ev_core::pool::{Author, Command, JobKind, SnapshotChange};
use ev_core::schedules::{Made, Run, Schedule, ScheduleChange, Step, Work, snapshot_name};

use super::expiry::Expiry;
use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::ops::schedules::{propose, zone};
use crate::ops::{Call, drill, snapshots};
use crate::pool::member::Member;

/// Time between two looks at the schedules.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let call = Call::of_master(app, Arc::clone(&member), Author::Pool);
    let mut expiry = Expiry::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !member.is_master() || !member.node.is_up_to_date() {
            expiry = Expiry::default();
            continue;
        }
        let (state, mut runs) = (call.state(), Vec::new());
        for (name, schedule) in &state.schedules {
            runs.extend(schedule.plan.subjects(&state).into_iter().map(|vm| (schedule.run(vm).due_unix_ms, name, vm)));
            thin_out(&call, name).await;
        }
        expiry.look(&call).await;
        // The run that has waited longest gets the next turn.
        runs.sort_unstable();
        for (_, name, vm) in runs {
            if let Err(error) = advance(&call, name, vm).await {
                tracing::debug!(schedule = %name, %error, "could not note a run; will retry");
            }
        }
    }
}

async fn advance(call: &Call, name: &str, vm: VmId) -> Result<(), ApiError> {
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

/// Deletes the expired snapshots of a schedule.
async fn thin_out(call: &Call, name: &str) {
    let state = call.state();
    let Some(schedule) = state.schedules.get(name).filter(|one| matches!(one.plan.work, Work::Snapshot { .. })) else {
        return;
    };
    let zone = zone(&schedule.plan);
    for vm in schedule.plan.vms(&state) {
        let expired = schedule.expired(vm, &call.state(), &zone);
        for made in expired {
            if let Made::Snapshot(id) = made
                && let Err(error) = call.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await
            {
                tracing::debug!(snapshot = %id, %error, "could not delete an expired snapshot; will retry");
            }
        }
    }
}
