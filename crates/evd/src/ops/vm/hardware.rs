//! Disks, network adapters, processors, memory, name and start order of an existing VM. Requests are checked here, before
//! anything is changed. `device_work` then adds and removes the devices.

use std::collections::BTreeMap;

use ev_api::hardware::{DeviceChoice, DiskAdd, NicAdd, VmChange};
use ev_api::storage::DiskPlaces;
use ev_api::vm::{Done, NicSpec};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::candidacy::{Obstacle, memory_left_mib};
use ev_core::features::FeatureLevel;
use ev_core::ids::DiskId;
use ev_core::pool::{Command, DeviceWork, HardwareChange, JobKind, PoolState, Refusal, When};
use ev_core::vm::{
    Bus, DISKS_MAX, Device, DiskBus, DiskConfig, NICS_MAX, NicConfig, RemovedDisk, SECTOR_BYTES, Size, Vm,
};
use uuid::Uuid;

use super::ask_am::check_manager;
use super::{cd, labels, new_disks, new_vm};
use crate::errors::refuse;
use crate::ops::disks::disk_places;
use crate::ops::disks::own_disks::{self, Outdated};
use crate::ops::protection::{moves, placement};
use crate::ops::{Call, jobs, resolve};
use crate::pool::member::Member;
use crate::pool::refusals::of_state;

pub async fn add_disk(call: &Call, vm: &str, request: DiskAdd) -> Result<Done, ApiError> {
    let (member, state) = (&call.member, call.state());
    let vm = resolve::vm(&state, vm)?;
    let Some((place, bus)) = vm.place_for_disk() else {
        let kept = vm.removed_disks.iter().filter(|removed| !removed.is_purged).count();
        return refuse(
            ErrorCode::Refused,
            format!(
                "a VM has at most {DISKS_MAX} disks: {} has {}, and {kept} removed ones are kept",
                vm.name,
                vm.config.disks.len()
            ),
            format!("to make room, delete a removed disk for good: ev disk-purge {} NUMBER", vm.name),
        );
    };
    let (storages, size_bytes) = if request.places == DiskPlaces::default() {
        (BTreeMap::new(), request.size_bytes)
    } else {
        disk_places::of_new_disk(call, resolve::active_host(&state, vm)?, &request.places, request.size_bytes).await?
    };
    if size_bytes == 0 || !size_bytes.is_multiple_of(SECTOR_BYTES) {
        return Err(of_state(&Refusal::DiskSize { index: place, size_bytes }));
    }
    let notes = check_hosts(member, &state, vm)?;
    let disk = DiskConfig { bus, storages, ..DiskConfig::new(place, DiskId(Uuid::new_v4()), size_bytes) };
    check_free(call, vm, &disk, size_bytes)?;
    let when = when(vm, bus, request.at_next_start)?;
    begin(call, vm, DeviceWork::AddDisk { disk, when }, notes).await
}

/// Checks that each host of the VM has so many bytes free where the disk lies.
pub(super) fn check_free(call: &Call, vm: &Vm, disk: &DiskConfig, needed_bytes: u64) -> Result<(), ApiError> {
    for host in call.state().hosts().filter(|host| vm.hosts.contains(&host.id)) {
        let free_bytes = disk_places::free_bytes(&call.member, host.id, disk);
        if let Some(free_bytes) = free_bytes.filter(|free| *free < needed_bytes) {
            let obstacle = Obstacle::NoRoom { host: host.name.clone(), free_bytes, needed_bytes };
            return Err(ApiError::new(ErrorCode::Refused, obstacle.to_string()));
        }
    }
    Ok(())
}

pub async fn add_nic(call: &Call, vm: &str, request: NicAdd) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let Some((place, bus)) = vm.config.place_for_nic() else {
        let message = format!("{} has {NICS_MAX} network adapters, which is the maximum", vm.name);
        return refuse(ErrorCode::Refused, message, "remove one first: ev nic-remove");
    };
    let spec = NicSpec { network: request.network, mac: None };
    let nic = NicConfig { bus, ..new_vm::nic(&state, &new_vm::macs(&state), place, &spec)? };
    let notes = check_hosts(&call.member, &state, vm)?;
    let when = when(vm, bus, request.at_next_start)?;
    begin(call, vm, DeviceWork::AddNic { nic, when }, notes).await
}

pub async fn remove_disk(call: &Call, vm: &str, which: DeviceChoice, outdated: Outdated) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let disk = vm.config.disks.iter().find(|disk| disk.place == which.number);
    let disk = disk.ok_or_else(|| missing(vm, "disk", which.number, "ev disk-show names its disks"))?;
    let notes = own_disks::check(&state, vm, [disk], outdated)?;
    let mut done = remove(call, &state, vm, (Device::Disk(disk.id), disk.bus), which).await?;
    done.notes.extend(notes);
    Ok(done)
}

pub async fn remove_nic(call: &Call, vm: &str, which: DeviceChoice) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let nic = vm.config.nics.iter().find(|nic| nic.place == which.number);
    let nic = nic.ok_or_else(|| missing(vm, "network adapter", which.number, "ev vm-show names them"))?;
    remove(call, &state, vm, (Device::Nic(nic.mac), nic.bus), which).await
}

async fn remove(
    call: &Call,
    state: &PoolState,
    vm: &Vm,
    (device, bus): (Device, Bus),
    DeviceChoice { number, at_next_start }: DeviceChoice,
) -> Result<Done, ApiError> {
    let notes = check_hosts(&call.member, state, vm)?;
    let is_used = vm.config.presence_of(device).is_some_and(|presence| presence.is_now());
    if is_used && when(vm, bus, at_next_start)? == When::NextStart {
        new_disks::wait(&call.member, vm.id).await?;
        let change = HardwareChange::RemoveAtNextStart { device };
        call.propose(Command::VmHardware { id: vm.id, change }).await?;
        return Ok(Done::noting(cd::at_next_start(vm)));
    }
    begin(call, vm, DeviceWork::Remove { device, number }, notes).await
}

pub async fn restore_disk(call: &Call, vm: &str, which: DeviceChoice) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let number = which.number;
    // One that is to be removed at the next start stays.
    let disk = match vm.config.disks.iter().find(|disk| disk.place == number) {
        Some(disk) => disk,
        None => restorable(&state, vm, removed(vm, number)?)?,
    };
    let notes = check_hosts(&call.member, &state, vm)?;
    let is_used = vm.config.presence_of(Device::Disk(disk.id)).is_some();
    let when = if is_used { When::Now } else { when(vm, disk.bus, which.at_next_start)? };
    begin(call, vm, DeviceWork::RestoreDisk { disk: disk.id, number, when }, notes).await
}

pub async fn purge_disk(call: &Call, vm: &str, which: DeviceChoice) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let change = HardwareChange::PurgeDisk { disk: removed(vm, which.number)?.disk.id };
    call.propose(Command::VmHardware { id: vm.id, change }).await?;
    Ok(Done::default())
}

fn removed(vm: &Vm, number: usize) -> Result<&RemovedDisk, ApiError> {
    let kept = vm.removed_disks.iter().find(|removed| !removed.is_purged && removed.disk.place == number);
    kept.ok_or_else(|| missing(vm, "removed disk", number, "ev vm-show names those that are kept"))
}

/// The host on which the VM runs, or ran last, must have kept the disk.
fn restorable<'a>(state: &PoolState, vm: &Vm, removed: &'a RemovedDisk) -> Result<&'a DiskConfig, ApiError> {
    if vm.authority.active.is_none_or(|active| removed.good.contains(&active)) {
        return Ok(&removed.disk);
    }
    let (name, number) = (&vm.name, removed.disk.place);
    let Some(keeper) = removed.good.first().map(|host| state.member_name(*host)) else {
        let message = format!("no host has kept the newest data of disk {number} of {name}");
        return refuse(ErrorCode::Refused, message, "add your own file or device again: ev disk-add --existing-disk");
    };
    let hint = format!("first let {name} run there: ev vm-move {name} --to {keeper}");
    refuse(ErrorCode::Refused, format!("only {keeper} has kept disk {number} of {name}"), hint)
}

pub(super) fn missing(vm: &Vm, what: &str, number: usize, hint: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("{} has no {what} {number}", vm.name)).hint(hint)
}

pub(super) async fn begin(call: &Call, vm: &Vm, change: DeviceWork, notes: Vec<String>) -> Result<Done, ApiError> {
    let job = jobs::begin(call, vm.id, JobKind::ChangeDevice { change }, None).await?;
    Ok(Done { notes, job })
}

/// When the guest gets or loses a device on this bus.
fn when(vm: &Vm, bus: Bus, at_next_start: bool) -> Result<When, ApiError> {
    if vm.authority.power == Power::Off || (vm.config.can_plug(bus) && !at_next_start) {
        return Ok(When::Now);
    }
    if at_next_start {
        return Ok(When::NextStart);
    }
    let name = &vm.name;
    let message = match (bus, vm.config.disk_bus()) {
        (Bus::Bridge, _) => format!("{name} must be restarted once before it can get or lose devices while it runs"),
        (Bus::Root, DiskBus::Virtio) => {
            format!("{name} was created with this device, which can't be removed while the VM runs")
        }
        (Bus::Root, other @ (DiskBus::Sata | DiskBus::Ide)) => {
            format!("{name} has {} disks, which can't be added or removed while the VM runs", other.name())
        }
    };
    refuse(
        ErrorCode::Refused,
        message,
        format!("add --at-next-start, then restart it when that suits you: ev vm-reboot {name}"),
    )
}

/// Returns notes about hosts that do not take part in the change now.
///
/// # Errors
/// The change needs one of them, or the VM moves or goes back to a snapshot.
pub(super) fn check_hosts(member: &Member, state: &PoolState, vm: &Vm) -> Result<Vec<String>, ApiError> {
    moves::check_stays(vm)?;
    if vm.reverting.is_some() {
        return Err(of_state(&Refusal::Reverting(vm.name.clone())));
    }
    let mut notes = Vec::new();
    for host in state.hosts().filter(|host| vm.hosts.contains(&host.id)) {
        let (name, host_name) = (&vm.name, &host.name);
        if !member.is_online(host.id) || state.is_at_rest(host.id) {
            if vm.authority.active == Some(host.id) {
                let message = format!("{host_name}, the host of {name}, is down, cut off or out of service");
                return refuse(
                    ErrorCode::Refused,
                    message,
                    "start that host, or repair the network to it. See ev host-list",
                );
            }
            notes.push(format!("{host_name} is down, cut off or out of service: it gets the change when it is back"));
        } else {
            check_manager(member, vm, host, FeatureLevel::FLOOR)?;
        }
    }
    Ok(notes)
}

pub async fn change(call: &Call, vm: &str, change: VmChange) -> Result<Done, ApiError> {
    let (member, state) = (&call.member, call.state());
    let vm = resolve::vm(&state, vm)?;
    if change == VmChange::default() {
        return refuse(ErrorCode::Invalid, "the request changes nothing", "give what is to change");
    }
    let before = vm.size_of_next_start();
    let size = Size {
        vcpus: change.vcpus.unwrap_or(before.vcpus),
        memory_mib: change.memory_mib.unwrap_or(before.memory_mib),
    };
    if size != before {
        new_vm::check_size(size.vcpus, size.memory_mib)?;
        check_room(member, &state, vm, size, before)?;
    }
    let cpu_model = change.cpu_model.map(|asked| cpu_model(member, &state, vm, &asked)).transpose()?;
    let machine = change.machine.map(|asked| machine(&state, vm, &asked)).transpose()?;
    let hardware = |change| Command::VmHardware { id: vm.id, change };
    let label = change.labels.map(|labels| labels::replace(call, vm.id, labels)).transpose()?;
    let name = change.name.filter(|name| *name != vm.name);
    // Check everything before the first change, so that the pool refuses either the whole request or nothing.
    if let Some(name) = &name {
        state.check_vm_name(name).map_err(|refusal| of_state(&refusal))?;
    }
    let (mut notes, steps) = (Vec::new(), call.unfinished());
    if let Some(label) = label {
        steps.propose(label).await?;
    }
    if let Some(start_order) = change.start_order.filter(|order| *order != vm.config.start_order) {
        steps.propose(hardware(HardwareChange::StartOrder { start_order })).await?;
    }
    if size != before {
        steps.propose(hardware(HardwareChange::Resize { size })).await?;
        notes = cd::at_next_start(vm);
    }
    if let Some(model) = cpu_model.filter(|model| model != vm.cpu_model_of_next_start()) {
        steps.propose(hardware(HardwareChange::CpuModel { model })).await?;
        notes = cd::at_next_start(vm);
    }
    if let Some(machine) = machine {
        if machine != *vm.next_machine.as_ref().unwrap_or(&vm.config.machine) {
            steps.propose(hardware(HardwareChange::Machine { machine: machine.clone() })).await?;
            notes = cd::at_next_start(vm);
        }
        notes.insert(0, format!("{} starts with the machine type {machine}", vm.name));
    }
    // The name changes last. If an earlier change fails, the client can send the same request again, and the VM still
    // has the name in that request.
    if let Some(name) = name {
        call.propose(Command::VmRename { id: vm.id, name }).await?;
    }
    Ok(Done::noting(notes))
}

fn machine(state: &PoolState, vm: &Vm, asked: &str) -> Result<String, ApiError> {
    state
        .check_features(FeatureLevel::MACHINE_TYPES, crate::host::clock::unix_ms_now())
        .map_err(|refusal| of_state(&refusal))?;
    ev_core::qemu_versions::chosen_machine(state, vm, asked).map_err(|error| placement::no_machine(&error))
}

/// An older Availability Manager could not start the guest with the new model.
fn cpu_model(member: &Member, state: &PoolState, vm: &Vm, asked: &str) -> Result<String, ApiError> {
    let model = placement::cpu_model(state, Some(vm), Some(asked))?;
    let mut hosts = state.hosts().filter(|host| vm.hosts.contains(&host.id));
    hosts.try_for_each(|host| check_manager(member, vm, host, FeatureLevel::PROCESSOR_MODELS))?;
    Ok(model)
}

/// Whether all hosts of the VM have the processors and the memory. Processors and memory that the VM has already are not checked.
fn check_room(member: &Member, state: &PoolState, vm: &Vm, size: Size, before: Size) -> Result<(), ApiError> {
    for host in state.hosts().filter(|host| vm.hosts.contains(&host.id)) {
        let Some(status) = member.live.status_of(host.id) else { continue };
        let name = &host.name;
        if size.vcpus > before.vcpus && u32::from(size.vcpus) > status.cpus {
            let message = format!("{name} has {} processors, and {} would have {}", status.cpus, vm.name, size.vcpus);
            return refuse(ErrorCode::Refused, message, format!("give at most {}", status.cpus));
        }
        let left_mib = memory_left_mib(vm, host.id, status.memory_mib, state);
        if size.memory_mib > before.memory_mib {
            new_vm::check_fits(size.memory_mib, name, status.memory_mib, left_mib)?;
        }
    }
    Ok(())
}
