//! VMs: made, listed, shown, deleted, told to run or stop.

use std::collections::BTreeSet;

use ev_api::history::{HistoryPart, HistoryView};
use ev_api::vm::{CreatedVm, DesiredChange, DesiredState, DiskView, Done, VmCreate, VmView};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::{Generation, HostId, VmId};
use ev_core::pool::{Command, JobKind, NewVm, Outcome, PoolState};
use ev_core::reserve::Newcomer;
use ev_core::vm::{Desired, FIRMWARE_DISK_PLACE, Level, Vm};
use uuid::Uuid;

use super::{firmware, labels, last_host, new_disks, new_vm};
use crate::errors::refuse;
use crate::ops::disks::own_disks::{self, Outdated};
use crate::ops::protection::{placement, reserve};
use crate::ops::transfer::images;
use crate::ops::{Call, jobs, resolve, view};
use crate::pool::member::Member;

pub fn list(call: &Call) -> Result<Vec<VmView>, ApiError> {
    let member = &call.member;
    let state = member.state();
    let seen = state.vms.values().filter(|vm| call.sees(&state, vm.id));
    let mut views: Vec<VmView> = seen.map(|vm| vm_view(member, &state, vm)).collect();
    views.sort_by(|a, b| a.name.cmp(&b.name));
    Ok(views)
}

/// One VM as the API shows it.
pub fn shown(member: &Member, text: &str) -> Result<VmView, ApiError> {
    let state = member.state();
    let vm = resolve::vm(&state, text)?;
    Ok(vm_view(member, &state, vm))
}

fn vm_view(member: &Member, state: &PoolState, vm: &Vm) -> VmView {
    let mut view = view::vm_view(state, vm, &member.live.reports_of(vm.id));
    let missing = member.live.missing_drives_of(vm.id);
    view.troubles.extend(missing.iter().map(|(host, what)| format!("{}: {what}", state.member_name(*host))));
    view
}

pub fn show(call: &Call, vm: &str) -> Result<VmView, ApiError> {
    shown(&call.member, vm)
}

pub fn history(call: &Call, vm: &str, part: HistoryPart) -> Result<HistoryView, ApiError> {
    let vm = resolve::vm(&call.state(), vm)?.id;
    Ok(call.member.history.look(vm, part))
}

pub fn disks_of(call: &Call, vm: &str) -> Result<Vec<DiskView>, ApiError> {
    Ok(shown(&call.member, vm)?.disks)
}

pub fn disks(call: &Call) -> Result<Vec<DiskView>, ApiError> {
    let member = &call.member;
    let state = member.state();
    let seen = state.vms.values().filter(|vm| call.sees(&state, vm.id));
    let all = seen.flat_map(|vm| view::disk_views(&state, vm, &member.live.reports_of(vm.id)));
    Ok(all.collect())
}

pub async fn create(call: &Call, request: VmCreate) -> Result<CreatedVm, ApiError> {
    let member = &call.member;
    let state = member.state();
    new_vm::check_size(request.vcpus, request.memory_mib)?;
    if state.vm_named(&request.name).is_some() {
        return refuse(
            ErrorCode::Conflict,
            format!("there is a VM {} already", request.name),
            "choose another name, or delete that VM first",
        );
    }
    // A disk that exists already stays where it is.
    let host_of_data = request.disks.iter().find_map(|disk| disk.places.existing.as_ref()).map(|disk| &disk.host);
    let home = match request.host.as_ref().or(host_of_data) {
        Some(name) => resolve::host(&state, name)?.clone(),
        None => placement::home(member, &state)?.clone(),
    };
    // Other VMs may be off when this one runs.
    if let Some(status) = member.live.status_of(home.id) {
        new_vm::check_fits(request.memory_mib, &home.name, status.memory_mib, status.memory_mib)?;
    }
    let id = VmId(Uuid::new_v4());
    let labels = if request.labels.is_empty() { BTreeSet::new() } else { labels::check(call, request.labels.clone())? };
    let config = new_vm::config(call, &state, &home, &request).await?;
    if request.start {
        reserve::check(member, &state, home.id, Newcomer { vm: id, memory_mib: config.memory_mib })?;
    }
    for (index, (spec, disk)) in request.disks.iter().zip(&config.disks).enumerate() {
        if let Some(image) = spec.image {
            images::adopt(call, &home, id, index, image, disk.size_bytes).await?;
        }
    }
    if let (Some(image), Some(disk)) = (request.firmware_image, &config.firmware_disk) {
        images::adopt(call, &home, id, FIRMWARE_DISK_PLACE, image, disk.size_bytes).await?;
    }
    let (name, starts) = (request.name, request.start);
    let job = commit(call, NewVm { id, name, config, host: home.id, labels, starts }).await?;
    Ok(CreatedVm { vm: shown(member, &format!("uuid={id}"))?, job })
}

/// Adds a new VM to the pool state. Returns the number of the job that starts it.
async fn commit(call: &Call, new: NewVm) -> Result<Option<u64>, ApiError> {
    let outcome = call.propose(Command::VmCreateWhole { vm: Box::new(new) }).await?;
    Ok(if let Outcome::Job(number) = outcome { Some(number) } else { None })
}

pub async fn delete(call: &Call, vm: &str, outdated: Outdated) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let mut notes = own_disks::check(&state, vm, &vm.config.disks, outdated)?;
    call.propose(Command::VmDelete { id: vm.id }).await?;
    notes.extend(last_host::warning_after_deletion(member, &state, vm));
    notes.push(deletion_note(&state, vm));
    Ok(Done::noting(notes))
}

pub async fn desire(call: &Call, vm: &str, change: DesiredChange) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let since = if let Power::On { since } = vm.authority.power { since } else { Generation(0) };
    let (kind, desired) = match change.desired {
        DesiredState::Running => (JobKind::Start, Desired::Running),
        DesiredState::Shutdown => (JobKind::ShutDown, Desired::Shutdown),
        DesiredState::ForceOff => (JobKind::ForceOff, Desired::ForceOff),
        DesiredState::Reboot => (JobKind::Reboot { since }, Desired::Reboot),
        DesiredState::ForceReboot => (JobKind::Reboot { since }, Desired::ForceReboot),
    };
    let home = vm.hosts.first().filter(|_| vm.level == Level::Unprotected && vm.authority.power == Power::Off);
    if let Some(home) = home.filter(|_| desired == Desired::Running) {
        reserve::check(member, &state, *home, Newcomer { vm: vm.id, memory_mib: vm.config.memory_mib })?;
    }
    let command = Command::VmDesire { id: vm.id, desired };
    let needs_preparation = desired == Desired::Running && !(new_disks::are_made(member, vm) && firmware::is_there(vm));
    let job = jobs::begin(call, vm.id, kind, (!needs_preparation).then_some(command)).await?;
    let mut notes = Vec::new();
    let works = |host: &HostId| member.is_online(*host) && state.takes_vms(*host);
    if desired == Desired::Running && !vm.hosts.iter().any(works) {
        notes.push(format!("no host of {} is online and in service: the VM starts as soon as one of them is", vm.name));
    }
    Ok(Done { notes, job })
}

/// Has a VM started that may lack something for its first start.
///
/// # Errors
/// Its disks are not made.
pub async fn start(call: &Call, id: VmId, job: u64) -> Result<(), ApiError> {
    new_disks::wait(&call.member, id).await?;
    firmware::ensure(call, id).await;
    jobs::step(call, job, Some(Command::VmDesire { id, desired: Desired::Running })).await
}

/// What to tell a person who has just deleted a VM.
fn deletion_note(state: &PoolState, vm: &Vm) -> String {
    let name = &vm.name;
    let snapshots = match state.snapshots_of(vm.id).filter(|(_, snapshot)| snapshot.is_listed()).count() {
        0 => String::new(),
        count => format!(" and its snapshots ({count})"),
    };
    match state.settings.deleted_kept_s {
        _ if vm.config.disks.iter().any(|disk| vm.has_only_copy_of(disk)) => {
            format!("to restore the VM: ev vm-restore {name}. To delete its disks{snapshots}: ev vm-purge {name}")
        }
        0 => format!("the disks of {name}{snapshots} are being removed"),
        kept_s => format!(
            "the disks of {name}{snapshots} are kept for {} h. To restore the VM: ev vm-restore {name}. \
             To free the space now: ev vm-purge {name}",
            kept_s.div_ceil(3600)
        ),
    }
}
