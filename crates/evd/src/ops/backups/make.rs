//! Makes a backup: both hosts take a snapshot, and the standby host sends its copy to the target.

use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::Answer;
use ev_core::ids::VmId;
use ev_core::pool::{Backup, BackupChange, BackupId, BackupRun, Snapshot, backup_snapshot_name};
use ev_core::size::DiskSize;

use super::orders::{follow, scope_of, unexpected};
use super::{change, refused};
use crate::between_hosts::{BackedUpVm, BackupTask};
use crate::errors::refuse;
use crate::host::clock::timestamp;
use crate::ops::{Call, resolve, snapshots};

/// The job fails after so many attempts that faults in the pool have ended. A fault of the target ends it at once.
const ATTEMPTS_MAX: u32 = 12;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(5);

pub async fn carry_out(
    call: &Call,
    job: u64,
    vm: VmId,
    target: &str,
    schedule: Option<&str>,
) -> Result<String, ApiError> {
    let mut attempts = 0;
    let error = loop {
        let state = call.state();
        let made = state.backups.iter().find_map(|(id, backup)| Some((id, backup.run.filter(|run| run.job == job)?)));
        if let Some((id, run)) = made {
            return Ok(summary(id, run));
        }
        attempts += 1;
        match Box::pin(attempt(call, job, vm, target, schedule)).await {
            Ok(Ok(text)) => return Ok(text),
            Err(error) if attempts < ATTEMPTS_MAX && snapshots::may_pass(error.error) => {
                tracing::info!(job, why = %error.message, "a backup was interrupted; will retry");
                tokio::time::sleep(ATTEMPT_PAUSE).await;
            }
            Ok(Err(error)) | Err(error) => break error,
        }
    };
    let kept = match call.state().last_good_backup(vm) {
        Some((_, last)) => format!("The last good backup is from {:.0}", timestamp(last.unix_ms)),
        None => "The VM has no good backup".to_owned(),
    };
    Err(ApiError { message: format!("{}. {kept}", error.message), ..error })
}

fn summary(id: &BackupId, run: BackupRun) -> String {
    format!("backup {} is complete: {} read, {} sent", id.short(), DiskSize(run.read_bytes), DiskSize(run.sent_bytes))
}

/// The outer error is a fault in the pool. The inner error is a fault of the target.
async fn attempt(
    call: &Call,
    job: u64,
    vm: VmId,
    target: &str,
    schedule: Option<&str>,
) -> Result<Result<String, ApiError>, ApiError> {
    let before = call.state().backup_target(target).map_err(refused)?.clone();
    let snapshot = snapshots::take_for_backup(call, vm, &backup_snapshot_name(job)).await?;
    let state = call.state();
    let (vm, (_, taken)) = (resolve::vm_by_id(&state, vm)?, resolve::snapshot(&state, &snapshot.to_string())?);
    let base = state.backup_base(target, vm.id).cloned();
    let host = taken
        .hosts
        .iter()
        .copied()
        .filter(|host| call.member.is_online(*host))
        .min_by_key(|host| vm.authority.active == Some(*host));
    let Some(host) = host else {
        return refuse(ErrorCode::Unreachable, "no host with the snapshot answers", "see ev host-list");
    };
    let mut config = taken.config.as_ref().clone();
    // The firmware disk has room for a TPM before the guest's next start gives it one.
    config.devices.extras.tpm |= vm.devices_of_next_start().extras.tpm;
    let networks = config.nics.iter().map(|nic| state.network_name(nic.network)).collect();
    let described = BackedUpVm {
        features: state.features,
        id: vm.id,
        name: vm.name.clone(),
        level: vm.level.number(),
        labels: vm.labels.clone(),
        config,
        networks,
        taken_bytes: 0,
    };
    let has_damage = state.has_known_damage(target);
    let task = BackupTask::Store { vm: Box::new(described), snapshot, unix_ms: taken.unix_ms, base, has_damage };
    let is_kept = |now: &Snapshot| now.is_complete() && now.hosts.contains(&host);
    let answer = match follow(call, host, scope_of(job), &before.access, task).await {
        Err(fault) if fault.failure.is_some() && call.state().snapshots.get(&snapshot).is_some_and(is_kept) => {
            return Ok(Err(fault.into()));
        }
        answer => answer?,
    };
    let Answer::Stored { id, read_bytes, sent_bytes, can_be_base } = answer else { return Err(unexpected()) };
    if call.state().backup_target(target).map_err(refused)?.repository != before.repository {
        return refuse(ErrorCode::Conflict, format!("the target {target} was replaced"), "repeat the command");
    }
    let (id, run) = (BackupId(id), BackupRun { job, read_bytes, sent_bytes });
    let found = Backup::found(vm.id, vm.name.clone(), target.to_owned(), taken.unix_ms);
    let backup = Backup { schedule: schedule.map(str::to_owned), run: Some(run), ..found };
    change(call, target, BackupChange::Made { id: id.clone(), backup, base: can_be_base.then_some(snapshot) }).await?;
    Ok(Ok(summary(&id, run)))
}
