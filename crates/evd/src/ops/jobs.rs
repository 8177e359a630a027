//! Jobs: begun, listed, and carried out where the pool master itself has work to do.

use std::collections::BTreeMap;

use ev_api::job::{JobProgress, JobResult, JobState, JobView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Scope, may};
use ev_core::ids::VmId;
use ev_core::jobs::{Look, Progress, look};
use ev_core::pool::{BackupWork, Command, Job, JobKind, Outcome, PoolState};
use ev_core::snapshots::Wanted;
use uuid::Uuid;

use super::alerts::events;
use super::disks::{compare, revert};
use super::transfer::{exports, images};
use super::vm::{device_work, vms};
use super::{Call, backups, snapshots, view};
use crate::between_hosts::Export;
use crate::errors::lacking;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::pool::member::Member;

/// Begins a job, with the command that brings it about; without one, the pool master does the work. Returns the job's number.
///
/// # Errors
/// The command is refused, or can't be committed now.
pub async fn begin(call: &Call, vm: VmId, kind: JobKind, begin: Option<Command>) -> Result<Option<u64>, ApiError> {
    let outcome = call.propose(Command::Job { vm, kind, begin: begin.map(Box::new) }).await?;
    Ok(if let Outcome::Job(number) = outcome { Some(number) } else { None })
}

/// Does the pool master's part of a job. Until its change of the pool state is committed, another master does it again. Returns how the job ended, unless that shows by
/// itself.
///
/// # Errors
/// The job has failed: why.
pub async fn carry_out(call: &Call, vm: Option<VmId>, kind: &JobKind, job: u64) -> Result<Option<String>, ApiError> {
    match (kind, vm) {
        (JobKind::ConvertImage { image, host }, _) => images::follow(call, *image, *host).await.map(Some),
        (JobKind::ExportSnapshot { snapshot, host, disks, key, .. }, _) => {
            let what = Export { snapshot: *snapshot, disks: *disks, key: key.clone() };
            exports::follow(call, what, *host).await.map(Some)
        }
        (JobKind::Drill { vms, boot_s }, _) => super::drill::carry_out(call, vms, *boot_s).await.map(|()| None),
        (JobKind::Start, Some(vm)) => vms::start(call, vm, job).await.map(|()| None),
        (JobKind::PutBlocksBack { host }, Some(vm)) => {
            // Old blocks that are put back late could undo a newer repair.
            step(call, job, None).await?;
            compare::carry_out_put_back(call, vm, *host).await.map(Some)
        }
        (JobKind::Revert { host }, Some(vm)) => revert::carry_out(call, vm, *host, job).await.map(Some),
        (JobKind::Snapshot { name, host, force, no_freeze }, Some(vm)) => {
            let wanted = Wanted { host: *host, force: *force, no_freeze: *no_freeze };
            snapshots::carry_out_take(call, vm, name, wanted, job).await.map(|()| None)
        }
        (JobKind::CloneSnapshot { snapshot, name, host }, _) => {
            snapshots::carry_out_copy(call, *snapshot, (name, *host), job).await.map(|()| None)
        }
        (JobKind::Backup { .. } | JobKind::BackupWork { .. } | JobKind::RevertToSnapshot { .. }, _) => {
            backups::carry_out(call, vm, kind, job).await
        }
        (JobKind::ChangeDevice { change }, Some(vm)) => device_work::carry_out(call, vm, change).await.map(Some),
        (
            JobKind::ShutDown
            | JobKind::ForceOff
            | JobKind::Reboot { .. }
            | JobKind::Protect { .. }
            | JobKind::Switch { .. }
            | JobKind::Move { .. }
            | JobKind::LeaveService { .. }
            | JobKind::UpgradePool
            | JobKind::CompareDisks { .. },
            _,
        )
        | (
            JobKind::Start
            | JobKind::PutBlocksBack { .. }
            | JobKind::Revert { .. }
            | JobKind::Snapshot { .. }
            | JobKind::ChangeDevice { .. },
            None,
        ) => Ok(None),
    }
}

/// Commits a part of a job, unless the job is over: somebody may have asked for something else meanwhile.
///
/// # Errors
/// The job is over, or the command is refused or can't be committed now.
pub async fn step(call: &Call, job: u64, command: Option<Command>) -> Result<(), ApiError> {
    call.propose(Command::JobStep { number: job, command: command.map(Box::new) }).await.map(drop)
}

/// Whether the change of the pool state that brings a job about is made. An earlier pool master may have been late.
pub fn is_begun(call: &Call, job: u64) -> bool {
    call.state().jobs.get(&job).is_some_and(|job| job.is_begun)
}

/// How far a job is, by what this host has heard lately.
pub fn how_far(member: &Member, state: &PoolState, job: &Job) -> Look {
    let worked_at = match &job.kind {
        JobKind::ConvertImage { image, .. } => Some(image.0),
        JobKind::CloneSnapshot { snapshot, .. } if !job.is_begun => Some(snapshot.0),
        JobKind::Backup { .. } | JobKind::BackupWork { .. } | JobKind::RevertToSnapshot { .. } if !job.is_begun => {
            state.open_jobs().find(|(_, open)| *open == job).map(|(number, _)| backups::scope_of(number))
        }
        JobKind::ExportSnapshot { snapshot, .. } => Some(snapshot.0),
        _ => None,
    };
    if let Some(progress) = worked_at.and_then(|what| member.live.progress_of(what)) {
        return Look::UnderWay(progress);
    }
    let reports = job.vm.map_or_else(BTreeMap::new, |vm| member.live.reports_of(vm));
    look(job, state, &reports, unix_ms_now())
}

/// Jobs about other objects than VMs are for those who may see the whole pool.
fn sees(call: &Call, state: &PoolState, job: &Job) -> bool {
    job.vm.map_or_else(|| call.sees_all(), |vm| call.sees(state, vm))
}

pub fn list(call: &Call) -> Result<Vec<JobView>, ApiError> {
    let state = call.state();
    let seen = state.jobs.iter().filter(|(_, job)| sees(call, &state, job));
    Ok(seen.map(|(number, job)| job_view(call, &state, *number, job)).collect())
}

pub fn show(call: &Call, number: &str) -> Result<JobView, ApiError> {
    let state = call.state();
    let known = number.parse().ok().and_then(|number: u64| Some((number, state.jobs.get(&number)?)));
    let (number, job) = known.filter(|(_, job)| sees(call, &state, job)).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no job {number}"))
            .hint("ev job-list shows those of the last seven days")
    })?;
    Ok(job_view(call, &state, number, job))
}

pub async fn cancel(call: &Call, number: &str) -> Result<Done, ApiError> {
    let (number, state) = (show(call, number)?.number, call.state());
    if let Some(job) = state.jobs.get(&number) {
        // The role that can begin a job can also cancel it.
        let is_operated =
            matches!(job.kind, JobKind::Backup { .. } | JobKind::BackupWork { work: BackupWork::Verify { .. }, .. });
        let scope = job.vm.map_or(Scope::Pool, Scope::Vm);
        may(&call.caller, if is_operated { Action::Operate } else { Action::Administer }, state.object(&scope))
            .map_err(lacking)?;
    }
    call.propose(Command::JobCancel { number }).await?;
    Ok(Done { notes: Vec::new(), job: Some(number) })
}

fn job_view(call: &Call, state: &PoolState, number: u64, job: &Job) -> JobView {
    let (kind, _) = view::kind_and_details(Some(&job.kind));
    let (job_state, message, progress) = match &job.end {
        Some(end) => (if end.is_done { JobState::Done } else { JobState::Failed }, end.text.clone(), None),
        None => match how_far(&call.member, state, job) {
            Look::UnderWay(Progress { done_bytes, total_bytes, left_s, text }) => {
                let progress = JobProgress { done_bytes, total_bytes, left_s };
                (JobState::UnderWay, text, (total_bytes > 0).then_some(progress))
            }
            // It is noted in a moment.
            Look::Done(text) | Look::Failed(text) => (JobState::UnderWay, text, None),
        },
    };
    JobView {
        number,
        kind: kind.unwrap_or_default(),
        what: job.kind.to_string(),
        vm: job.vm.map_or_else(Uuid::nil, |vm| vm.0),
        image: if let JobKind::ConvertImage { image, .. } = job.kind { Some(image.0) } else { None },
        object: job.object.clone(),
        by: job.by.as_ref().map(|by| events::author(call, state, by)),
        begun: timestamp(job.begun_unix_ms),
        state: job_state,
        message,
        progress,
        ended: job.end.as_ref().map(|end| timestamp(end.unix_ms)),
        can_be_cancelled: job.end.is_none() && !job.is_cancelled && job.kind.can_be_cancelled(),
        is_cancelled: job.is_cancelled,
        replaced_by: job.end.as_ref().and_then(|end| end.replaced_by),
        result: result_of(state, number, job),
    }
}

fn result_of(state: &PoolState, number: u64, job: &Job) -> Option<JobResult> {
    if state.drills.records.contains_key(&number) {
        return Some(JobResult { has_report: true, ..JobResult::default() });
    }
    let end = job.end.as_ref().filter(|end| end.is_done)?;
    match &job.kind {
        JobKind::CloneSnapshot { name, .. } | JobKind::BackupWork { work: BackupWork::NewVm { name, .. }, .. } => {
            Some(JobResult { new_vm: Some(name.clone()), ..JobResult::default() })
        }
        JobKind::BackupWork { work: BackupWork::Files { .. }, .. } => {
            let files_until = Some(timestamp(end.unix_ms + backups::FILES_KEPT_MS));
            Some(JobResult { files_until, ..JobResult::default() })
        }
        _ => None,
    }
}
