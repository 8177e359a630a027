//! Restores a backup: as a new VM, over its VM, or as single files.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use ev_api::backup::{BackupFiles, BackupRestore, BackupsRestoring};
use ev_api::vm::{Done, Protect};
use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Work};
use ev_core::authority::Power;
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::pool::{
    BackupChange, BackupId, BackupWork, Command, JobKind, Member as PoolMember, NewVm, PoolState, Refusal,
    SnapshotChange,
};
use ev_core::qemu_versions::newest_machine;
use ev_core::vm::{Boot, VmConfig};
use futures::TryFutureExt;
use uuid::Uuid;

use super::here::{Worker, described};
use super::orders::{Fault, access, follow, scope_of};
use super::{change, find, refused};
use crate::between_hosts::{BackedUpVm, BackupTask};
use crate::errors::refuse;
use crate::ops::protection::{moves, placement, protect};
use crate::ops::vm::new_vm::{copied, macs};
use crate::ops::vm::{device_work, new_disks};
use crate::ops::{Call, resolve, snapshots};
use crate::stores::backups::teller;

/// A request whose paths are longer together is refused.
const PATHS_BYTES_MAX: usize = 8 << 10;

/// A job, the backup that it reads, and the host that reads it.
type Reading<'a> = (u64, &'a BackupId, HostId);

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
    change(
        call,
        &backup.target,
        BackupChange::Begin { work: BackupWork::NewVm { id, host, vm, name, without_labels: false } },
    )
    .await
}

pub async fn begin_all(call: &Call, target: &str) -> Result<BackupsRestoring, ApiError> {
    let (state, call) = (call.state(), &call.unfinished());
    state.backup_target(target).map_err(refused)?;
    let last = state.last_good_backups_in(target);
    let bare: BTreeSet<String> = state
        .backups
        .values()
        .filter(|backup| backup.target == target && !last.contains_key(&backup.vm))
        .map(|backup| format!("{} is left out: it has no good backup", backup.vm_name))
        .collect();
    let mut all = BackupsRestoring { jobs: Vec::new(), notes: bare.into_iter().collect() };
    // If several VMs had one name, the newest gets it.
    let mut last: Vec<_> = last.into_values().collect();
    last.sort_by_key(|(_, backup)| Reverse(backup.unix_ms));
    let mut used = BTreeSet::new();
    for (id, backup) in last {
        if state.has_had_vm(backup.vm) {
            all.notes.push(format!("{} is left out: the pool has this VM, or has deleted it", backup.vm_name));
            continue;
        }
        if state.has_newer_backup(backup) {
            let doubt = "is not the newest, which is damaged or being deleted";
            all.notes.push(format!("backup {} of {} {doubt}: see ev backup-list", id.short(), backup.vm_name));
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

pub async fn begin_over(call: &Call, id: &str) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    let Some(vm) = state.vms.get(&backup.vm) else {
        let hint = format!("make a new VM: ev backup-restore {}", id.short());
        return refuse(ErrorCode::NotFound, "the pool does not have the VM of this backup", hint);
    };
    if vm.authority.power != Power::Off {
        return Err(refused(Refusal::VmRuns(vm.name.clone())));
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
    let work =
        BackupWork::Over { id, host, vm: vm.id, snapshot: SnapshotId(Uuid::new_v4()), consent: Default::default() };
    let done = change(call, &backup.target, BackupChange::Begin { work }).await?;
    let note = format!("the present and the restored state stay as snapshots: ev snapshot-list {}", vm.name);
    Ok(Done { notes: vec![note], ..done })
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

/// Reads a backup, and notes in the pool state whether it is damaged. `reads_all`: a success proves that it is whole.
async fn read_and_note<T, F: Future<Output = Result<T, Fault>>>(
    call: &Call,
    (target, id): (&str, &BackupId),
    reads_all: bool,
    read: impl Fn() -> F,
) -> Result<T, ApiError> {
    let mut outcome = read().await;
    // It also looks like damage if the target is unmounted, or if a deletion moves data during the restore.
    if outcome.as_ref().is_err_and(|fault| fault.damage().is_some()) {
        outcome = read().await;
    }
    let is_marked = call.state().backups.get(id).is_some_and(|backup| backup.damaged.is_some());
    if let Some(why) = outcome.as_ref().err().and_then(Fault::damage) {
        change(call, target, BackupChange::Damaged { ids: vec![id.clone()], why }).await?;
    } else if reads_all && is_marked && outcome.is_ok() {
        change(call, target, BackupChange::Whole { ids: vec![id.clone()] }).await?;
    }
    outcome.map_err(ApiError::from)
}

async fn order(call: &Call, (job, id, host): Reading<'_>, task: BackupTask) -> Result<Answer, ApiError> {
    let target = find(&call.state(), &id.0)?.1.target.clone();
    let (access, reads_all) = (access(call, &target)?, matches!(task, BackupTask::Fetch { .. }));
    read_and_note(call, (&target, id), reads_all, || follow(call, host, scope_of(job), &access, task.clone())).await
}

async fn describe(call: &Call, reading: Reading<'_>) -> Result<BackedUpVm, ApiError> {
    let answer = order(call, reading, BackupTask::Plain(Work::Describe { id: reading.1.to_string() })).await?;
    described(answer).map_err(|failure| ApiError::new(ErrorCode::Refused, failure.text))
}

/// Writes all disks of a backup into a folder of this host, and its kernel and initrd into this host's library.
///
/// # Errors
/// There is no room, the target fails, or the backup is damaged.
pub async fn restore_into(call: &Call, id: &BackupId, folder: &Path) -> Result<VmConfig, ApiError> {
    let target = find(&call.state(), &id.0)?.1.target.clone();
    let worker = Worker { app: Arc::clone(&call.app), access: access(call, &target)?, tell: teller() };
    let fault = |failure| Fault { host: call.app.config.name.clone(), failure: Some(failure) };
    read_and_note(call, (&target, id), true, || Box::pin(worker.fetch(id, folder)).map_err(fault)).await
}

pub(super) async fn files(
    call: &Call,
    reading: Reading<'_>,
    file_system: Option<String>,
    paths: Vec<String>,
) -> Result<String, ApiError> {
    order(call, reading, BackupTask::Extract { id: reading.1.clone(), file_system, paths }).await?;
    Ok("the files can be downloaded for an hour".to_owned())
}

pub(super) async fn over(call: &Call, reading: Reading<'_>, vm: VmId, snapshot: SnapshotId) -> Result<(), ApiError> {
    let ((job, id, host), state) = (reading, call.state());
    let name = format!("backup-{}-{job}", id.short());
    if !state.snapshots.contains_key(&snapshot) {
        let (unix_ms, config) = (find(&state, &id.0)?.1.unix_ms, Box::new(describe(call, reading).await?.config));
        // Before the disks are read, which can take hours.
        state.check_new_snapshot(vm, &name).map_err(refused)?;
        state.snapshot_of_backup((vm, host), name.clone(), unix_ms, &config).map_err(refused)?;
        order(call, reading, BackupTask::Fetch { id: id.clone() }).await?;
        let change = SnapshotChange::Restored { vm, name: name.clone(), host, unix_ms, config };
        call.propose(Command::Snapshot { id: snapshot, change }).await?;
    }
    order(call, reading, BackupTask::Place { vm, snapshot: Some(snapshot) }).await?;
    snapshots::completed(call, vm, &name, "the restored state").await?;
    snapshots::carry_out_revert(call, snapshot, Some(job)).await
}

pub(super) async fn new_vm(call: &Call, reading: Reading<'_>, vm: VmId, name: &str) -> Result<String, ApiError> {
    let old = describe(call, reading).await?;
    let is_copy = vm != old.id && call.state().vms.contains_key(&old.id);
    let mut notes = vec![format!("{name} is restored. To start it: ev vm-start {name}")];
    if !call.state().has_had_vm(vm) {
        // Before the disks are read, which can take hours.
        hardware(call, &old, vm, &mut Vec::new())?;
        order(call, reading, BackupTask::Fetch { id: reading.1.clone() }).await?;
        order(call, reading, BackupTask::Place { vm, snapshot: None }).await?;
        let config = hardware(call, &old, vm, &mut notes)?;
        let labels = if is_copy { BTreeSet::new() } else { old.labels.clone() };
        let new = NewVm { id: vm, name: name.to_owned(), config, host: reading.2, labels, starts: false };
        call.propose(Command::VmCreateWhole { vm: Box::new(new) }).await?;
    }
    new_disks::wait(&call.member, vm).await?;
    if is_copy {
        notes.push(format!("It is not protected, and its system has the name and fixed IP addresses of {}", old.name));
    } else if old.level > 0 {
        let how = Protect { level: old.level, host: None, overwrite: Vec::new() };
        if let Err(error) = Box::pin(protect::protect(call, name, how)).await {
            notes.push(format!("But it is not protected: {}", error.message));
            let hint = format!("remove the cause. Then: ev vm-protect {name} --level {}", old.level);
            return refuse(ErrorCode::Refused, notes.join(". "), hint);
        }
    }
    Ok(notes.join(". "))
}

/// The hardware of a backup, as far as this pool can give it. The notes name each difference.
fn hardware(call: &Call, old: &BackedUpVm, vm: VmId, notes: &mut Vec<String>) -> Result<VmConfig, ApiError> {
    let state = call.state();
    let mut config = copied(&state, &in_networks(&state, old)?)?;
    let taken = macs(&state);
    for (nic, then) in config.nics.iter_mut().zip(&old.config.nics) {
        if state.vms.contains_key(&old.id) || taken.contains(&then.mac) {
            notes.push(format!("Adapter {} has a new MAC address", nic.place));
        } else {
            nic.mac = then.mac;
        }
    }
    for (disk, (place, then)) in config.disks.iter_mut().chain(&mut config.firmware_disk).zip(old.config.all_disks()) {
        if vm == old.id {
            disk.id = then.id;
        }
        if !then.storages.is_empty() {
            notes.push(format!("Disk {place} is now on the storage default"));
        }
    }
    if !state.hosts().all(|host| host.machines.contains(&config.machine)) {
        config.machine = newest_machine(&state).map_err(|error| placement::no_machine(&error))?;
        notes.push(format!("A host lacks the machine type {}, so it has {}", old.config.machine, config.machine));
    }
    if placement::cpu_model(&state, None, Some(&config.cpu_model)).is_err() {
        config.cpu_model = placement::cpu_model(&state, None, None)?;
        notes.push(format!("A host lacks the processor {}, so it has {}", old.config.cpu_model, config.cpu_model));
    }
    let mut lost: Vec<_> =
        config.devices.driver_cd.take_if(|cd| !call.app.library.has(&cd.blake3)).into_iter().collect();
    if let Boot::Iso(cd) | Boot::IsoFirst(cd) = config.boot.clone()
        && !call.app.library.has(&cd.blake3)
    {
        lost.push(cd);
        config.boot = Boot::Disk;
    }
    notes.extend(lost.iter().map(|cd| format!("It lacks the CD-ROM {}, which is not in the backup", cd.name)));
    Ok(config)
}

/// A guest in a wrong network can do harm. So only a network of the same name will do.
fn in_networks(state: &PoolState, old: &BackedUpVm) -> Result<VmConfig, ApiError> {
    let mut config = old.config.clone();
    for (nic, name) in config.nics.iter_mut().zip(&old.networks) {
        let Some(network) = state.networks.values().find(|network| network.name == *name) else {
            let message = format!("{} needs the network {name}, which this pool lacks", old.name);
            return refuse(ErrorCode::NotFound, message, format!("add it (ev network-add {name}), and restore again"));
        };
        nic.bridge.clone_from(&network.bridge);
    }
    Ok(config)
}
