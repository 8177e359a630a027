//! Backups: made, listed, checked, deleted and restored.
//!
//! The engines of `ev_core::backup_jobs` decide each step, and `driver` runs them on the pool master. It sends `orders` to
//! hosts, whose part is in `here`, and does the other `deeds` itself.

pub mod browse;
mod deeds;
pub mod deleted;
mod description;
mod driver;
pub mod here;
mod new_vm;
mod orders;
pub mod restore;
pub mod settings;
pub mod targets;
mod tidy;

use std::collections::BTreeMap;

use ev_api::backup::{BackupMake, BackupVerify, BackupView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::backup_jobs::{Engine, Success};
use ev_core::features::FeatureLevel;
use ev_core::ids::VmId;
use ev_core::pool::{Backup, BackupChange, BackupId, BackupWork, Command, JobKind, Noted, Outcome, PoolState, Refusal};
use futures::future::BoxFuture;

pub use deleted::is_expired;
use driver::{Driver, End};
pub use orders::scope_of;
pub use restore::restore_into;
pub use tidy::{forget, note_deletion};

use super::{Call, jobs, resolve};
use crate::errors::refuse;
use crate::host::clock::timestamp;
use crate::pool::refusals;

/// Files from a backup can be downloaded for this time.
pub const FILES_KEPT_MS: u64 = 3_600_000;
/// An id with fewer digits is more likely a typing error.
const ID_DIGITS_MIN: usize = 4;
/// The request that adds a target waits this long for its list. Then it answers with the job.
const LISTING_WAIT: std::time::Duration = std::time::Duration::from_secs(20);

fn refused(refusal: Refusal) -> ApiError {
    refusals::of_state(&refusal)
}

async fn change(call: &Call, target: &str, change: BackupChange) -> Result<Done, ApiError> {
    let outcome = call.propose(Command::Backups { target: target.to_owned(), change: Box::new(change) }).await?;
    Ok(Done { notes: Vec::new(), job: if let Outcome::Job(job) = outcome { Some(job) } else { None } })
}

/// The backup whose id begins with this text.
fn find<'a>(state: &'a PoolState, text: &str) -> Result<(BackupId, &'a Backup), ApiError> {
    let start = text.trim().to_ascii_lowercase();
    let mut found = state.backups.iter().filter(|(id, _)| start.len() >= ID_DIGITS_MIN && id.0.starts_with(&start));
    match (found.next(), found.next()) {
        (Some((id, backup)), None) => Ok((id.clone(), backup)),
        _ => {
            state.backup_targets.keys().try_for_each(|target| state.check_listed(target)).map_err(refused)?;
            Err(refused(Refusal::NoSuchBackup(text.to_owned())))
        }
    }
}

pub fn list(call: &Call) -> Vec<BackupView> {
    let state = call.state();
    let mut seen: Vec<_> =
        state.backups.iter().filter(|(_, one)| one.deleted.is_none() && call.sees(&state, one.vm)).collect();
    seen.sort_by_key(|(_, backup)| backup.unix_ms);
    // A target that was added again does not say which schedule has made a backup.
    let makers: BTreeMap<&BackupId, &String> =
        state.schedules.iter().flat_map(|(name, schedule)| schedule.backups().map(move |id| (id, name))).collect();
    let view = |(id, backup): (&BackupId, &Backup)| BackupView {
        id: id.to_string(),
        vm: state.vms.get(&backup.vm).map_or(&backup.vm_name, |vm| &vm.name).clone(),
        vm_uuid: backup.vm.0,
        target: backup.target.clone(),
        taken: timestamp(backup.unix_ms),
        schedule: backup.schedule.as_ref().or(makers.get(id).copied()).cloned(),
        damaged: backup.is_leaving.then(|| "its deletion has begun".to_owned()).or_else(|| backup.damaged.clone()),
        pool: backup.pool.clone(),
        note: state.notes.of(&Noted::Backup(id.clone())),
        is_kept: state.kept_backups.contains(id),
        read_bytes: backup.run.map(|run| run.read_bytes),
        sent_bytes: backup.run.map(|run| run.sent_bytes),
    };
    seen.into_iter().map(view).collect()
}

pub async fn begin(call: &Call, vm: &str, how: BackupMake) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?.id;
    let target = deleted::target_for(call, vm, how.target)?;
    state.check_new_backup(&target).map_err(refused)?;
    let job = jobs::begin(call, vm, JobKind::Backup { target, schedule: None, no_freeze: how.no_freeze }, None).await?;
    Ok(Done { notes: Vec::new(), job })
}

pub async fn keep(call: &Call, id: &str, is_kept: bool) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    if backup.is_leaving {
        return Err(ApiError::new(
            ErrorCode::Refused,
            format!("the deletion of backup {} has begun already", id.short()),
        ));
    }
    change(call, &backup.target, BackupChange::Keep { id, is_kept }).await
}

pub async fn set_note(call: &Call, id: &str, text: &str) -> Result<Done, ApiError> {
    super::notes::set(call, Noted::Backup(find(&call.state(), id)?.0), text).await
}

pub async fn verify(call: &Call, target: &str, BackupVerify { percent }: BackupVerify) -> Result<Done, ApiError> {
    if percent > 100 {
        return refuse(ErrorCode::Invalid, format!("cannot read {percent} % of the data"), "give 0 to 100");
    }
    change(call, target, BackupChange::Begin { work: BackupWork::Verify { percent } }).await
}

/// Does the work of a job. The future is boxed, because a restore begins another job.
pub fn carry_out<'a>(
    call: &'a Call,
    vm: Option<VmId>,
    kind: &'a JobKind,
    job: u64,
) -> BoxFuture<'a, Result<Option<String>, ApiError>> {
    Box::pin(async move {
        let Some(engine) = Engine::of_job(job, vm, kind) else { return Ok(None) };
        let End { outcome, notes, .. } = Box::pin(Driver::new(call, Some(job), None).run(engine)).await;
        if let JobKind::Backup { target, .. }
        | JobKind::BackupWork { target, work: BackupWork::Verify { .. } | BackupWork::Delete { .. } } = kind
        {
            targets::note_room_after(call, target, outcome.is_ok()).await;
        }
        let text = match &outcome {
            Ok(Success::Reverted) => return Ok(None),
            Ok(success) => success.to_string(),
            Err(reason) => reason.to_string(),
        };
        let kept =
            vm.filter(|_| outcome.is_err() && matches!(kind, JobKind::Backup { .. })).map(|vm| still_kept(call, vm));
        let text = [text].into_iter().chain(notes).chain(kept).collect::<Vec<_>>().join(". ");
        if outcome.is_ok() { Ok(Some(text)) } else { Err(ApiError::new(ErrorCode::Refused, text)) }
    })
}

fn still_kept(call: &Call, vm: VmId) -> String {
    match call.state().last_good_backup(vm) {
        Some((_, last)) => format!("The last good backup is from {:.0}", timestamp(last.unix_ms)),
        None => "The VM has no good backup".to_owned(),
    }
}

/// Lists the backups of a target that was just added. Returns the job if it is still under way, and a note.
///
/// # Errors
/// The listing has failed.
async fn list_new_target(call: &Call, target: &str) -> Result<(Option<u64>, String), ApiError> {
    let call = &call.unfinished();
    // Below feature level 10, only a check lists a target.
    let is_new = call.state().features >= FeatureLevel::SAFE_BACKUPS;
    let work = if is_new { BackupWork::List } else { BackupWork::Verify { percent: 0 } };
    let begun = change(call, target, BackupChange::Begin { work }).await;
    // The pool master can have begun the job itself.
    let job =
        begun.map(|done| done.job).or_else(|error| call.state().job_that_checks(target).map(Some).ok_or(error))?;
    let (job, mut states) = (job.unwrap_or_default(), call.member.states());
    let end_of = |state: &PoolState| state.jobs.get(&job).and_then(|job| job.end.clone());
    let _ = tokio::time::timeout(LISTING_WAIT, states.wait_for(|state| end_of(state).is_some())).await;
    match end_of(&call.state()) {
        Some(end) if end.is_done => Ok((None, end.text)),
        Some(end) => {
            let hint =
                format!("the target was added. To list its backups: ev backup-verify {target} --percent 0 --wait");
            refuse(ErrorCode::Refused, end.text, hint)
        }
        None => Ok((Some(job), format!("the backups in {target} are unknown until job {job} has listed them"))),
    }
}
