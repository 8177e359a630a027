//! Makes a backup: both hosts take a snapshot, and the standby host sends its copy to the target.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Work};
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Backup, BackupAccess, BackupChange, BackupId, BackupRun, Snapshot, backup_snapshot_name};
use ev_core::size::DiskSize;
use ev_core::vm::Vm;
use uuid::Uuid;

use super::orders::{Fault, follow, scope_of, unexpected};
use super::{change, refused};
use crate::between_hosts::{BackedUpVm, BackupTask};
use crate::errors::refuse;
use crate::host::clock::timestamp;
use crate::ops::{Call, resolve, snapshots};

/// The job fails after so many attempts that faults in the pool have ended. A fault of the target ends it at once.
const ATTEMPTS_MAX: u32 = 12;
const ATTEMPT_PAUSE: Duration = Duration::from_secs(5);

/// The job of one backup.
#[derive(Clone, Copy)]
pub struct Asked<'a> {
    pub job: u64,
    pub vm: VmId,
    pub target: &'a str,
    pub schedule: Option<&'a str>,
    pub no_freeze: bool,
}

pub async fn carry_out(call: &Call, asked: Asked<'_>) -> Result<String, ApiError> {
    let (Asked { job, vm, .. }, mut attempts) = (asked, 0);
    let error = loop {
        let state = call.state();
        let made = state.backups.iter().find_map(|(id, backup)| Some((id, backup.run.filter(|run| run.job == job)?)));
        if let Some((id, run)) = made {
            return Ok(summary(id, run));
        }
        attempts += 1;
        match Box::pin(attempt(call, asked)).await {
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

/// The host that does the work: the standby, if it answers.
fn worker(call: &Call, vm: &Vm, hosts: &BTreeSet<HostId>) -> Option<HostId> {
    let online = hosts.iter().copied().filter(|host| call.member.is_online(*host));
    online.min_by_key(|host| vm.authority.active == Some(*host))
}

/// A schedule repeats a failed run many times, and each snapshot would freeze the guest. So a repetition tries the target first.
async fn lasting_fault(call: &Call, Asked { vm, schedule, .. }: Asked<'_>, access: &BackupAccess) -> Option<Fault> {
    let state = call.state();
    state.schedules.get(schedule?)?.run(vm).failure?;
    let vm = state.vms.get(&vm)?;
    // Listing is as patient with a slow target as a backup is.
    let (host, list) = (worker(call, vm, &vm.hosts)?, BackupTask::Plain(Work::List));
    follow(call, host, Uuid::new_v4(), access, list).await.err().filter(|fault| fault.failure.is_some())
}

/// The outer error is a fault in the pool. The inner error is a fault of the target.
async fn attempt(call: &Call, asked: Asked<'_>) -> Result<Result<String, ApiError>, ApiError> {
    let Asked { job, vm, target, schedule, no_freeze } = asked;
    let before = call.state().backup_target(target).map_err(refused)?.clone();
    if let Some(fault) = Box::pin(lasting_fault(call, asked, &before.access)).await {
        return Ok(Err(fault.into()));
    }
    let snapshot = snapshots::take_for_backup(call, vm, &backup_snapshot_name(job), no_freeze).await?;
    let state = call.state();
    let (vm, (_, taken)) = (resolve::vm_by_id(&state, vm)?, resolve::snapshot(&state, &snapshot.to_string())?);
    let base = state.backup_base(target, vm.id).cloned();
    let Some(host) = worker(call, vm, &taken.hosts) else {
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
    let (id, run) = (BackupId(id), BackupRun { job, read_bytes, sent_bytes, host: None });
    let found = Backup::found(vm.id, vm.name.clone(), target.to_owned(), taken.unix_ms);
    let backup = Backup { schedule: schedule.map(str::to_owned), run: Some(run), ..found };
    change(call, target, BackupChange::Made { id: id.clone(), backup, base: can_be_base.then_some(snapshot) }).await?;
    Ok(Ok(summary(&id, run)))
}
