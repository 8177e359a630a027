//! Gives VMs disks and network adapters, and takes them away, as jobs of the pool master.
//!
//! ```text
//!   add:     (disks) each host makes an empty replica ─► the pool state names the device ─► the guest gets it ─► the state says so
//!   remove:  the guest releases the device ─► it leaves the pool state ─► the hosts close the disk
//! ```
//! Each step can be repeated. If the guest does not get a device now, it gets it at its next start.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::{Generation, HostId, VmId};
use ev_core::pool::{Command, DeviceWork, HardwareChange, PoolState, When};
use ev_core::vm::{Device, DiskConfig, Presence, Vm};
use ev_wire::am::{AmAnswer, AmCall, DeviceOrder};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::ask_am::{ask_am, wrong_answer};
use super::new_disks;
use crate::app::App;
use crate::between_hosts::ChangeDeviceHere;
use crate::ops::{Call, resolve};
use crate::pool::refusals::of_state;
use crate::remote;

/// The end of a session of Level 3, and then the guest, which may take 30 s to release a device.
pub(super) const TIME_MAX: Duration = Duration::from_secs(70);
/// Time between two requests for the progress.
pub(super) const LOOK: Duration = Duration::from_millis(200);
/// An AM answers when the files of a new disk are durable.
const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Returns what was done.
pub async fn carry_out(call: &Call, vm: VmId, work: &DeviceWork) -> Result<String, ApiError> {
    // A host makes the disks of a new VM only before anything else is changed.
    new_disks::wait(&call.member, vm).await?;
    match work {
        DeviceWork::AddDisk { disk, when } => {
            let device = Device::Disk(disk.id);
            if resolve::vm_by_id(&call.state(), vm)?.config.presence_of(device).is_none() {
                let good = make(call, vm, disk).await?;
                change(call, vm, HardwareChange::AddDisk { disk: disk.clone(), good }).await?;
            }
            plug(call, vm, device, &format!("disk {}", disk.place), *when).await
        }
        DeviceWork::RestoreDisk { disk, number, when } => {
            change(call, vm, HardwareChange::RestoreDisk { disk: *disk }).await?;
            plug(call, vm, Device::Disk(*disk), &format!("disk {number}"), *when).await
        }
        DeviceWork::AddNic { nic, when } => {
            change(call, vm, HardwareChange::AddNic { nic: nic.clone() }).await?;
            plug(call, vm, Device::Nic(nic.mac), &format!("network adapter {}", nic.place), *when).await
        }
        DeviceWork::Remove { device, number } => remove(call, vm, *device, *number).await,
        DeviceWork::ChangeCd { drive, cd, is_forced } => {
            super::cd_work::carry_out(call, vm, (*drive, cd.as_ref()), *is_forced).await
        }
        DeviceWork::GrowDisk { disk, number, size_bytes } => {
            super::grow_disk::carry_out(call, vm, (*disk, *number), *size_bytes).await
        }
    }
}

/// Refuses a request that can't be carried out while a device of the VM is added or removed.
///
/// # Errors
/// The job that does that.
pub fn check_none(state: &PoolState, vm: &Vm) -> Result<(), ApiError> {
    state.check_devices_stay(vm.id).map_err(|refusal| of_state(&refusal))
}

pub(super) async fn change(call: &Call, id: VmId, change: HardwareChange) -> Result<(), ApiError> {
    call.propose(Command::VmHardware { id, change }).await.map(drop)
}

/// Has each host of the VM make an empty replica, or the one that has the disk's data use it. Returns those that have a replica. The others get a
/// copy later.
async fn make(call: &Call, id: VmId, disk: &DiskConfig) -> Result<BTreeSet<HostId>, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, id)?;
    let mut good = BTreeSet::new();
    let mut failed = None;
    for host in &vm.hosts {
        if !disk.begins_on(*host) || !call.member.is_online(*host) || state.is_at_rest(*host) {
            continue;
        }
        match order(call, &state, *host, id, DeviceOrder::Make(disk.clone())).await {
            Ok(()) => {
                good.insert(*host);
            }
            Err(error) if vm.authority.active == Some(*host) => return Err(error),
            Err(error) => failed = Some(error),
        }
    }
    match failed {
        Some(error) if good.is_empty() => Err(error),
        Some(error) => {
            tracing::warn!(vm = %vm.name, error = error.message, "a host did not make a new disk; it gets a copy");
            Ok(good)
        }
        None => Ok(good),
    }
}

/// Gives the running guest a device that the pool state names already.
async fn plug(call: &Call, id: VmId, device: Device, what: &str, when: When) -> Result<String, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, id)?;
    let name = &vm.name;
    let (Power::On { since }, Some(Presence::FromNextStart)) = (vm.authority.power, vm.config.presence_of(device))
    else {
        return Ok(format!("{name} has {what}"));
    };
    if when == When::NextStart {
        return Ok(format!("{name} gets {what} at its next start"));
    }
    if let Err(error) = order_guest(call, &state, vm, DeviceOrder::Plug { device, since }).await {
        let message = format!("{name} gets {what} at its next start, as it was not possible now: {}", error.message);
        return Err(ApiError { message, ..error });
    }
    change(call, id, HardwareChange::Plugged { device, since }).await?;
    Ok(format!("{name} has {what}"))
}

/// Says whether a running guest may have the device. Returns the generation since which that guest has run.
///
/// The guest must release a disk before the hosts close it. Otherwise QEMU and the guest would wait for the closed
/// disk. A failed job can have given the guest a device that the pool state names only for the next start.
fn possible_user(vm: &Vm, device: Device) -> Option<Generation> {
    let Power::On { since } = vm.authority.power else { return None };
    let bus = match device {
        Device::Disk(id) => vm.config.disks.iter().find(|disk| disk.id == id)?.bus,
        Device::Nic(mac) => vm.config.nics.iter().find(|nic| nic.mac == mac)?.bus,
    };
    let is_used = vm.config.presence_of(device)?.is_now();
    (is_used || vm.config.can_plug(bus)).then_some(since)
}

async fn remove(call: &Call, id: VmId, device: Device, number: usize) -> Result<String, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, id)?;
    let with_person = vm.config.disks.iter().find(|disk| device == Device::Disk(disk.id)).and_then(|disk| {
        let (host, given) = disk.newest_given(vm.authority.good.get(&disk.id)?)?;
        Some(format!("{}:{}", state.member_name(host), given.path))
    });
    let is_only_copy = vm.config.disks.iter().any(|disk| device == Device::Disk(disk.id) && vm.has_only_copy_of(disk));
    let released = possible_user(vm, device);
    if let Some(since) = released
        && let Err(error) = order_guest(call, &state, vm, DeviceOrder::Unplug { device, since }).await
    {
        let what = match device {
            Device::Disk(_) => "disk",
            Device::Nic(_) => "network adapter",
        };
        let message = format!("{} keeps {what} {number}: {}", vm.name, error.message);
        return Err(ApiError { message, ..error });
    }
    change(call, id, HardwareChange::Remove { device, released }).await?;
    let kept_h = state.settings.deleted_kept_s.div_ceil(3600);
    Ok(match (device, with_person) {
        (Device::Disk(_), Some(place)) => format!(
            "disk {number} was removed from {}. Its data is on {place}. Copies that Evenkeel has made in its own folders are kept for {kept_h} h",
            vm.name
        ),
        (Device::Disk(_), None) if is_only_copy => format!(
            "disk {number} was removed from {0}. Your own file or device lacks its newest data. That data is kept until you \
             run ev disk-purge {0} {number}, or ev disk-restore {0} {number}",
            vm.name
        ),
        (Device::Disk(_), None) => format!(
            "disk {number} was removed from {0}. Its files are kept for {kept_h} h: to restore it, ev disk-restore {0} {number}",
            vm.name
        ),
        (Device::Nic(_), _) => format!("network adapter {number} was removed from {}", vm.name),
    })
}

pub(super) async fn order_guest(call: &Call, state: &PoolState, vm: &Vm, what: DeviceOrder) -> Result<(), ApiError> {
    let active = resolve::active_host(state, vm)?.id;
    order(call, state, active, vm.id, what).await
}

/// Has the VM's AM on a host carry out an order, and waits for the end.
pub(super) async fn order(
    call: &Call,
    state: &PoolState,
    host: HostId,
    vm: VmId,
    what: DeviceOrder,
) -> Result<(), ApiError> {
    let until = Instant::now() + TIME_MAX;
    loop {
        if order_once(call, state, host, vm, what.clone()).await? {
            return Ok(());
        }
        if Instant::now() >= until {
            let message = format!("{} did not do it within {} s", state.member_name(host), TIME_MAX.as_secs());
            return Err(ApiError::new(ErrorCode::Refused, message).hint("see ev vm-show, then try again"));
        }
        sleep(LOOK).await;
    }
}

/// `false`: the order is under way.
pub(super) async fn order_once(
    call: &Call,
    state: &PoolState,
    host: HostId,
    vm: VmId,
    order: DeviceOrder,
) -> Result<bool, ApiError> {
    let host = resolve::host(state, &format!("id={host}"))?;
    remote::ask(&call.member, host, ChangeDeviceHere { vm: vm.to_string(), order }).await
}

/// `false`: the Availability Manager has not finished.
pub async fn here(app: &App, vm: Uuid, order: DeviceOrder) -> Result<bool, ApiError> {
    match ask_am(app, VmId(vm), &AmCall::Device(order), CALL_TIMEOUT).await? {
        AmAnswer::Done => Ok(true),
        AmAnswer::UnderWay => Ok(false),
        AmAnswer::Measured(_)
        | AmAnswer::Status(_)
        | AmAnswer::Reverted { .. }
        | AmAnswer::Refused(_)
        | AmAnswer::PutBack { .. }
        | AmAnswer::Snapshot { .. } => Err(wrong_answer()),
    }
}
