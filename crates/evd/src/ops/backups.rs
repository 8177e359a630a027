//! Backups: made, listed, checked, deleted and restored.
//!
//! The pool master decides and keeps the list. It sends `orders` to hosts, whose part is in `here`. A new pool master
//! begins each open job again, and skips the steps that the pool state shows as done.

pub mod here;
mod make;
mod orders;
pub mod restore;
pub mod targets;
mod tidy;

use ev_api::backup::{BackupDelete, BackupMake, BackupVerify, BackupView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::VmId;
use ev_core::pool::{Backup, BackupChange, BackupId, BackupWork, Command, JobKind, Outcome, PoolState, Refusal};
use futures::future::BoxFuture;

pub use orders::scope_of;
pub use restore::restore_into;
pub use tidy::{forget, is_expired, note_deletion};

use super::{Call, jobs, resolve};
use crate::errors::refuse;
use crate::host::clock::timestamp;
use crate::pool::refusals;

/// An id with fewer digits is more likely a typing error.
const ID_DIGITS_MIN: usize = 4;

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
        _ => Err(refused(Refusal::NoSuchBackup(text.to_owned()))),
    }
}

pub fn list(call: &Call) -> Vec<BackupView> {
    let state = call.state();
    let mut seen: Vec<_> = state.backups.iter().filter(|(_, backup)| call.sees(&state, backup.vm)).collect();
    seen.sort_by_key(|(_, backup)| backup.unix_ms);
    let view = |(id, backup): (&BackupId, &Backup)| BackupView {
        id: id.to_string(),
        vm: state.vms.get(&backup.vm).map_or(&backup.vm_name, |vm| &vm.name).clone(),
        vm_uuid: backup.vm.0,
        target: backup.target.clone(),
        taken: timestamp(backup.unix_ms),
        schedule: backup.schedule.clone(),
        damaged: backup.is_leaving.then(|| "its deletion has begun".to_owned()).or_else(|| backup.damaged.clone()),
        read_bytes: backup.run.map(|run| run.read_bytes),
        sent_bytes: backup.run.map(|run| run.sent_bytes),
    };
    seen.into_iter().map(view).collect()
}

pub async fn begin(call: &Call, vm: &str, how: BackupMake) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?.id;
    let names: Vec<String> = state.backup_targets.keys().cloned().collect();
    let target = match (how.target, &names[..]) {
        (Some(target), _) => target.trim().to_owned(),
        (None, [only]) => only.clone(),
        (None, []) => {
            return refuse(ErrorCode::Refused, "the pool has no backup target", "add one: ev backup-target-add");
        }
        (None, _) => {
            let hint = format!("name one with --to: {}", names.join(", "));
            return refuse(ErrorCode::Invalid, "the pool has several backup targets", hint);
        }
    };
    state.check_new_backup(&target).map_err(refused)?;
    let job = jobs::begin(call, vm, JobKind::Backup { target, schedule: None, no_freeze: how.no_freeze }, None).await?;
    Ok(Done { notes: Vec::new(), job })
}

pub async fn delete(call: &Call, id: &str, BackupDelete { force }: BackupDelete) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    change(call, &backup.target, BackupChange::Begin { work: BackupWork::Delete { id, force } }).await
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
    job: Option<u64>,
) -> BoxFuture<'a, Result<Option<String>, ApiError>> {
    Box::pin(async move {
        let Some(job) = job else { return Ok(None) };
        orders::wait_for_turn(call, job).await?;
        let text = match (kind, vm) {
            (JobKind::Backup { target, schedule, no_freeze }, Some(vm)) => {
                let asked = make::Asked { job, vm, target, schedule: schedule.as_deref(), no_freeze: *no_freeze };
                Box::pin(make::carry_out(call, asked)).await
            }
            (JobKind::BackupWork { target, work }, _) => match work {
                BackupWork::Verify { percent } => tidy::verify(call, job, target, *percent).await,
                BackupWork::Delete { id, force } => {
                    tidy::delete(call, target, vec![id.clone()], *force).await.map(|()| "it is deleted".to_owned())
                }
                BackupWork::List => tidy::relist(call, target).await.map(|()| "it is listed".to_owned()),
                BackupWork::NewVm { id, host, vm, name, .. } => {
                    Box::pin(restore::new_vm(call, (job, id, *host), *vm, name)).await
                }
                BackupWork::Over { id, host, vm, snapshot, .. } => {
                    return Box::pin(restore::over(call, (job, id, *host), *vm, *snapshot)).await.map(|()| None);
                }
                BackupWork::Files { id, host, file_system, paths } => {
                    restore::files(call, (job, id, *host), file_system.clone(), paths.clone()).await
                }
            },
            _ => return Ok(None),
        };
        text.map(Some)
    })
}
