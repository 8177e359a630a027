//! Lists, adds, changes and removes schedules. `background::schedules` runs them.

pub mod runs;
mod settings;
mod zones;

use ev_api::schedule::{ScheduleSettings, ScheduleView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::Scope;
use ev_core::ids::VmId;
use ev_core::pool::{Command, GuardChange, Idleness, PoolState, Refusal, SNAPSHOTS_OF_VM_MAX};
use ev_core::schedules::{Plan, Run, Schedule, ScheduleChange, Work};
use jiff::tz::TimeZone;

use super::{Call, guard};
use crate::errors::refuse;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::pool::refusals;

const NO_VM: &str = "no VM belongs to this schedule now, so it does nothing";

/// A host that does not know the time zone uses UTC, because a run at another hour is better than none.
pub fn zone(plan: &Plan) -> TimeZone {
    zones::find(&plan.timing.zone).unwrap_or(TimeZone::UTC)
}

pub fn list(call: &Call) -> Vec<ScheduleView> {
    let state = call.state();
    state.schedules.iter().map(|(name, schedule)| view(&state, name, schedule)).collect()
}

pub fn preview(call: &Call, how: &ScheduleSettings) -> Result<ScheduleView, ApiError> {
    let state = call.state();
    Ok(view(&state, "", &Schedule::new(settings::plan(&state, None, how)?)))
}

fn view(state: &PoolState, name: &str, schedule: &Schedule) -> ScheduleView {
    let (plan, now) = (&schedule.plan, unix_ms_now());
    let runs: Vec<(VmId, Run)> = plan.subjects(state).into_iter().map(|vm| (vm, schedule.run(vm))).collect();
    let mut troubles = Vec::new();
    for (vm, run) in &runs {
        let of = state.vms.get(vm).map_or_else(String::new, |vm| format!(" for {}", vm.name));
        match &run.failure {
            Some(failure) => troubles.push(format!("the run{of} has failed: {}", failure.why)),
            None if plan.is_late(run, now) => troubles.push(format!("the run{of} is late")),
            None => {}
        }
    }
    troubles.extend(runs.is_empty().then(|| NO_VM.to_owned()));
    let lost = schedule.idleness(state).filter(|idleness| *idleness != Idleness::NoVm);
    troubles.extend(lost.map(|idleness| format!("it makes no backups, because {idleness}")));
    if zones::find(&plan.timing.zone).is_none() {
        troubles.push("the pool master does not know the time zone, and uses UTC: upgrade tzdata there".to_owned());
    }
    ScheduleView {
        name: name.to_owned(),
        settings: settings::of_plan(state, plan),
        what: what(state, plan),
        when: plan.timing.to_string(),
        keeps: plan.keep.to_string(),
        next: timestamp(schedule.next_time(now, &zone(plan))),
        last_good: runs.iter().map(|(_, run)| run.last_good_unix_ms).min().flatten().map(timestamp),
        copies: runs.iter().map(|(vm, _)| schedule.good_copies(*vm, state).len()).sum(),
        is_running: runs.iter().any(|(_, run)| run.job.is_some()),
        troubles,
    }
}

fn what(state: &PoolState, plan: &Plan) -> String {
    let vms = match &plan.scope {
        Scope::Pool => "all VMs".to_owned(),
        Scope::Label(label) => format!("VMs with the label {label}"),
        Scope::Vm(_) => settings::names_of_vms(state, plan).unwrap_or_else(|| "a deleted VM".to_owned()),
    };
    match &plan.work {
        Work::Backup { target, .. } => format!("backup of {vms} to {target}"),
        work => format!("{work} of {vms}"),
    }
}

pub async fn add(call: &Call, name: &str, how: ScheduleSettings) -> Result<Done, ApiError> {
    let state = call.state();
    if state.schedules.contains_key(name) {
        let hint = format!("choose another name, or change it: ev schedule-set {name}");
        return refuse(ErrorCode::Conflict, format!("the schedule {name} exists already"), hint);
    }
    let plan = settings::plan(&state, None, &how)?;
    let notes = notes(&state, name, &plan);
    propose_for_caller(call, name, ScheduleChange::Add { plan }, true).await?;
    Ok(Done { notes, job: None })
}

pub async fn set(call: &Call, name: &str, how: ScheduleSettings) -> Result<Done, ApiError> {
    let state = call.state();
    let unknown = || refusals::of_state(&Refusal::NoSuchSchedule(name.to_owned()));
    let old = state.schedules.get(name).ok_or_else(unknown)?;
    let plan = settings::plan(&state, Some(&old.plan), &how)?;
    let mut notes = notes(&state, name, &plan);
    if plan.keep != old.plan.keep {
        notes.push("after its next run, it deletes the copies that these rules do not keep".to_owned());
        if matches!(plan.work, Work::Backup { .. }) && plan.keep.has_a_rule_below(old.plan.keep) && guard::is_on(call) {
            notes.push("its present backups then stay in the target for 7 days: ev backup-list --deleted".to_owned());
        }
    }
    propose_for_caller(call, name, ScheduleChange::Set { plan }, how.target.is_some()).await?;
    Ok(Done { notes, job: None })
}

pub async fn remove(call: &Call, name: &str) -> Result<Done, ApiError> {
    let work = call.state().schedules.get(name).map(|one| one.plan.work.clone()).filter(|work| *work != Work::Drill);
    propose_for_caller(call, name, ScheduleChange::Remove, false).await?;
    let note = work.map(|work| format!("its {work}s stay until you delete them"));
    Ok(Done { notes: note.into_iter().collect(), job: None })
}

async fn propose_for_caller(
    call: &Call,
    name: &str,
    change: ScheduleChange,
    names_target: bool,
) -> Result<(), ApiError> {
    if !guard::is_on(call) {
        return propose(call, name, change).await;
    }
    let (name, is_proved) = (name.to_owned(), guard::is_proved(call));
    guard::change(call, GuardChange::Schedule { name, change, is_proved, names_target }).await.map(drop)
}

pub async fn propose(call: &Call, name: &str, change: ScheduleChange) -> Result<(), ApiError> {
    call.propose(Command::Schedule { name: name.to_owned(), change: Box::new(change) }).await.map(drop)
}

/// Repeats the settings with their defaults, and warns of limits.
fn notes(state: &PoolState, name: &str, plan: &Plan) -> Vec<String> {
    let keeps = if plan.work == Work::Drill { String::new() } else { format!(". It keeps {}", plan.keep) };
    let mut notes = vec![format!("the schedule {name} makes a {} {}{keeps}", what(state, plan), plan.timing)];
    let vms = plan.vms(state);
    notes.extend(vms.is_empty().then(|| NO_VM.to_owned()));
    let takes_snapshots = |plan: &Plan| matches!(plan.work, Work::Snapshot { .. });
    for vm in state.vms.values().filter(|vm| takes_snapshots(plan) && vms.contains(&vm.id)) {
        let mut most = state.snapshots_of(vm.id).filter(|(_, one)| one.is_listed()).count() + plan.keep.total();
        for (other, one) in state.schedules.iter().filter(|(_, one)| takes_snapshots(&one.plan)) {
            if one.plan.vms(state).contains(&vm.id) {
                most += if other == name { 0 } else { one.plan.keep.total() };
                most = most.saturating_sub(one.good_copies(vm.id, state).len());
            }
        }
        if most >= SNAPSHOTS_OF_VM_MAX {
            notes.push(format!(
                "with its other snapshots, {} can reach the limit of {SNAPSHOTS_OF_VM_MAX}. Runs then fail, so keep fewer",
                vm.name
            ));
        }
    }
    notes
}
