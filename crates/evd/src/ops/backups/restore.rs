//! Checks the requests for restores, and begins their jobs.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;

use ev_api::backup::{BackupFiles, BackupOver, BackupRestore, BackupsChosen, BackupsRestoring};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Object, may};
use ev_core::authority::Power;
use ev_core::backup_jobs::Engine;
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::pool::{
    Backup, BackupChange, BackupId, BackupWork, Consent, JobKind, Member as PoolMember, PoolState, Refusal,
};
use ev_core::vm::{Vm, VmConfig};
use uuid::Uuid;

use super::driver::{Driver, error_of, fault_of};
use super::orders::unexpected;
use super::{change, find, refused};
use crate::errors::refuse;
use crate::ops::protection::{moves, placement};
use crate::ops::vm::{device_work, last_host};
use crate::ops::{Call, resolve, snapshots};

/// A request whose paths are longer together is refused.
const PATHS_BYTES_MAX: usize = 8 << 10;

pub async fn begin_new(call: &Call, id: &str, how: BackupRestore) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    let name = how.name.map_or_else(|| backup.vm_name.clone(), |name| name.trim().to_owned());
    state.check_vm_name(&name).map_err(|refusal| refused(refusal).hint("name the new VM with --name"))?;
    let host = match &how.host {
        Some(host) => resolve::host(&state, host)?.id,
        None => placement::home(&call.member, &state)?.id,
    };
    // With its old identity, the VM continues its backups.
    let vm = if state.has_had_vm(backup.vm) { VmId(Uuid::new_v4()) } else { backup.vm };
    // A label that a person has removed since the backup would give its operators the VM again.
    let without_labels = may(&call.caller, Action::GrantAccess, Object::Pool).is_err()
        && vm != backup.vm
        && state.features >= FeatureLevel::SAFE_BACKUPS;
    let work = BackupWork::NewVm { id, host, vm, name, without_labels };
    change(call, &backup.target, BackupChange::Begin { work }).await
}

/// The newest good backup of each VM, and a note for each VM whose backups are from several pools.
fn newest<'a>(
    state: &'a PoolState,
    target: &str,
    pool: Option<&str>,
) -> (Vec<(&'a BackupId, &'a Backup)>, Vec<String>) {
    let (mut chosen, mut notes) = (Vec::new(), Vec::new());
    for (vm, last) in state.last_good_backups_in(target) {
        let of_pools = state.last_good_backups_of_pools(target, vm);
        let (id, backup) = pool.and_then(|pool| of_pools.get(pool).copied()).unwrap_or(last);
        if of_pools.len() > 1 && !pool.is_some_and(|pool| of_pools.contains_key(pool)) {
            notes.push(format!(
                "several pools have made backups of {}: {}. Backup {} is the newest, but it can be from a rehearsal. --from-pool \
                 chooses the pool",
                backup.vm_name,
                of_pools.into_keys().collect::<Vec<_>>().join(", "),
                id.short()
            ));
        }
        chosen.push((id, backup));
    }
    // If several VMs had one name, the newest gets it.
    chosen.sort_by_key(|(_, backup)| Reverse(backup.unix_ms));
    (chosen, notes)
}

/// The names of the VMs that the pool never had, and that have no good backup in a target, but one that `fits`.
fn left_out(state: &PoolState, target: &str, fits: fn(&Backup) -> bool) -> BTreeSet<String> {
    let last = state.last_good_backups_in(target);
    let is_bare = |one: &&Backup| one.target == target && !last.contains_key(&one.vm) && !state.has_had_vm(one.vm);
    state.backups.values().filter(is_bare).filter(|one| fits(one)).map(|one| one.vm_name.clone()).collect()
}

/// Names what the restore of a whole target can't vouch for.
fn doubts(state: &PoolState, target: &str, bare: &[String]) -> Vec<String> {
    let bare =
        bare.iter().map(|vm| format!("{vm} is left out: it has no good backup. Try its damaged ones: ev backup-list"));
    let deleted = left_out(state, target, |one| one.deleted.is_some()).into_iter();
    let deleted = deleted.map(|vm| format!("{vm} is left out, and has deleted backups: see ev backup-list --deleted"));
    let unreadable = state.backup_targets.get(target).map(|known| known.list.unreadable).filter(|count| *count > 0);
    let unreadable = unreadable
        .map(|count| format!("files in {target} that can't be read: {count}. They can belong to newer backups"));
    bare.chain(deleted).chain(unreadable).collect()
}

pub async fn begin_all(call: &Call, target: &str, which: BackupsChosen) -> Result<BackupsRestoring, ApiError> {
    let (state, call, pool) = (call.state(), &call.unfinished(), which.from_pool.as_deref().map(str::trim));
    state.check_listed(target).map_err(refused)?;
    if let Some(pool) = pool
        && !state.backups.values().any(|backup| backup.target == target && backup.pool.as_deref() == Some(pool))
    {
        let message = format!("{target} has no backup of the pool {pool}");
        return refuse(ErrorCode::NotFound, message, "ev backup-list --output json shows the pool of each backup");
    }
    let (last, notes) = newest(&state, target, pool);
    let without_good_backup = Vec::from_iter(left_out(&state, target, |one| one.deleted.is_none() && !one.is_leaving));
    let notes = [doubts(&state, target, &without_good_backup), notes].concat();
    let mut all = BackupsRestoring { jobs: Vec::new(), notes, without_good_backup };
    let mut used = BTreeSet::new();
    for (id, backup) in last {
        if state.has_had_vm(backup.vm) {
            all.notes.push(format!("{} is left out: the pool has this VM, or has deleted it", backup.vm_name));
            continue;
        }
        if state.has_newer_backup(backup) && (pool.is_none() || backup.pool.as_deref() != pool) {
            let doubt = "is not the newest, which is damaged or being deleted";
            all.notes.push(format!(
                "backup {} of {} {doubt}: see ev backup-list, and try that one too",
                id.short(),
                backup.vm_name
            ));
        }
        if placement::least_used(&call.member, &state, &used).is_none() {
            used.clear();
        }
        let host = placement::least_used(&call.member, &state, &used);
        used.extend(host.map(|host| host.id));
        let how = BackupRestore { name: None, host: host.map(|host| host.name.clone()) };
        match begin_new(call, &id.0, how).await {
            Ok(done) => all.jobs.extend(done.job),
            Err(error) if matches!(error.error, ErrorCode::Conflict | ErrorCode::Refused) => {
                all.notes.push(format!("backup {} of {} is left out: {}", id.short(), backup.vm_name, error.message));
            }
            Err(error) => return Err(error),
        }
    }
    Ok(all)
}

pub async fn begin_over(call: &Call, id: &str, how: BackupOver) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    let Some(vm) = state.vms.get(&backup.vm) else {
        let hint = format!("make a new VM: ev backup-restore {}", id.short());
        return refuse(ErrorCode::NotFound, "the pool does not have the VM of this backup", hint);
    };
    if vm.authority.power != Power::Off {
        return Err(refused(Refusal::VmRuns(vm.name.clone())));
    }
    if vm.reverting.is_none() && !vm.desired.is_off() {
        let hint = format!("switch it off first: ev vm-force-off {}", vm.name);
        return refuse(ErrorCode::Refused, format!("the pool is trying to start {}", vm.name), hint);
    }
    moves::check_stays(vm)?;
    device_work::check_none(&state, vm)?;
    let works = |host: &HostId| call.member.is_online(*host) && !state.is_at_rest(*host);
    let Some(host) = vm.authority.active.iter().chain(&vm.hosts).copied().find(works) else {
        return refuse(
            ErrorCode::Refused,
            format!("no host of {} answers", vm.name),
            "restore it as a new VM (--name)",
        );
    };
    let consent = consent(vm, &how)?;
    let warning = last_host::warning(&call.member, &state, vm);
    if !how.give_up_present && vm.reverting.is_none() {
        snapshots::check_present(call, &state, vm).await.map_err(|error| {
            let message = format!("no snapshot can keep the present state of {}: {}", vm.name, fault_of(error).text);
            let message = warning.as_ref().map_or(message.clone(), |warning| format!("{message}. {warning}"));
            ApiError::new(ErrorCode::Refused, message)
                .hint("if that state is lost or not needed, add --give-up-present")
        })?;
    }
    let work = BackupWork::Over { id, host, vm: vm.id, snapshot: SnapshotId(Uuid::new_v4()), consent };
    let done = change(call, &backup.target, BackupChange::Begin { work }).await?;
    let kept = if how.give_up_present {
        "the restored state stays as a snapshot"
    } else {
        "the present and the restored state stay as snapshots"
    };
    let mut notes = vec![format!("{kept}: ev snapshot-list {}", vm.name)];
    if vm.hosts.len() > 1 {
        let only = format!("when the job ends, only {} has the restored data", state.member_name(host));
        notes.push(format!("{only}. ev vm-show {} says when the other host has them too", vm.name));
    }
    notes.extend(warning);
    Ok(Done { notes, ..done })
}

/// The person names disks by their numbers. The job gets their identities, because a number can pass to another disk.
fn consent(vm: &Vm, how: &BackupOver) -> Result<Consent, ApiError> {
    let mut other_disks = BTreeSet::new();
    for word in
        how.overwrite_disks.iter().flat_map(|list| list.split(',')).map(str::trim).filter(|word| !word.is_empty())
    {
        let Some((_, disk)) = vm.config.all_disks().find(|(number, _)| word.parse() == Ok(*number)) else {
            return refuse(
                ErrorCode::NotFound,
                format!("{} has no disk {word}", vm.name),
                "ev disk-list shows the numbers",
            );
        };
        other_disks.insert(disk.id);
    }
    Ok(Consent { gives_up_present: how.give_up_present, other_disks })
}

pub async fn begin_files(
    call: &Call,
    id: &str,
    BackupFiles { paths, file_system }: BackupFiles,
) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    if paths.is_empty() || paths.iter().chain(&file_system).map(|path| path.len() + 1).sum::<usize>() > PATHS_BYTES_MAX
    {
        return refuse(
            ErrorCode::Invalid,
            "there are no paths, or too many",
            "name a few files or folders of the guest",
        );
    }
    let work = BackupWork::Files { id, host: placement::home(&call.member, &state)?.id, file_system, paths };
    change(call, &backup.target, BackupChange::Begin { work }).await
}

/// The host that has the tar file of a job.
pub fn host_with_files(call: &Call, job: &str) -> Result<PoolMember, ApiError> {
    let state = call.state();
    let known = job.parse::<u64>().ok().and_then(|job| state.jobs.get(&job));
    if let Some(done) = known.filter(|job| job.end.as_ref().is_some_and(|end| end.is_done))
        && let JobKind::BackupWork { work: BackupWork::Files { host, .. }, .. } = &done.kind
        && let Some(host) = state.members.get(host)
    {
        return Ok(host.clone());
    }
    refuse(ErrorCode::NotFound, format!("job {job} has read no files from a backup"), "see ev job-list")
}

/// Writes all disks of a backup into a folder of this host, and its kernel and initrd into this host's library.
///
/// # Errors
/// There is no room, the target fails, or the backup is damaged.
pub async fn restore_into(call: &Call, id: &BackupId, folder: &Path) -> Result<VmConfig, ApiError> {
    let engine = Engine::fetching(find(&call.state(), &id.0)?.1.target.clone(), id.clone(), call.member.host);
    let end = Box::pin(Driver::new(call, None, Some(folder.to_owned())).run(engine)).await;
    end.outcome.map_err(|reason| error_of(&reason))?;
    end.described.map(|vm| vm.config).ok_or_else(unexpected)
}
