//! Makes a VM of the fetched disks of a backup.

use std::collections::BTreeSet;

use ev_api::vm::Protect;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Command, NewVm, PoolState};
use ev_core::qemu_versions::newest_machine;
use ev_core::vm::{Boot, VmConfig};

use crate::between_hosts::BackedUpVm;
use crate::errors::refuse;
use crate::ops::Call;
use crate::ops::protection::{placement, protect};
use crate::ops::vm::new_disks;
use crate::ops::vm::new_vm::{copied, macs};

fn is_copy(state: &PoolState, old: &BackedUpVm, vm: VmId) -> bool {
    vm != old.id && state.vms.contains_key(&old.id)
}

/// Adds the VM to the pool state. The notes name each difference from the backup.
pub async fn create(
    call: &Call,
    old: &BackedUpVm,
    (id, name, host): (VmId, String, HostId),
    has_labels: bool,
) -> Result<Vec<String>, ApiError> {
    let mut notes = Vec::new();
    let config = hardware(call, old, id, &mut notes)?;
    let mut labels = if is_copy(&call.state(), old, id) { BTreeSet::new() } else { old.labels.clone() };
    if !has_labels && !std::mem::take(&mut labels).is_empty() {
        notes.push(format!(
            "It has no labels, because labels give rights. root or a user can add them: ev vm-set {name} --label"
        ));
    }
    let new = NewVm { id, name, config, host, labels, starts: false };
    call.propose(Command::VmCreateWhole { vm: Box::new(new) }).await.map(|_| notes)
}

/// Waits until the VM's host has opened the disks, and protects the VM as it was.
pub async fn finish(
    call: &Call,
    old: &BackedUpVm,
    (vm, name): (VmId, &str),
    notes: &mut Vec<String>,
) -> Result<(), ApiError> {
    if !old.note.is_empty()
        && let Err(error) = crate::ops::notes::of_vm(call, name, &old.note).await
    {
        notes.push(format!("It lacks its note: {}", error.message));
    }
    new_disks::wait(&call.member, vm).await?;
    if is_copy(&call.state(), old, vm) {
        notes.push(format!("It is not protected, and its system has the name and fixed IP addresses of {}", old.name));
    } else if old.level > 0 {
        let how = Protect { level: old.level, host: None, overwrite: Vec::new() };
        if let Err(error) = Box::pin(protect::protect(call, name, how)).await {
            let message = format!("{name} is restored. But it is not protected: {}", error.message);
            let hint = format!("remove the cause. Then: ev vm-protect {name} --level {}", old.level);
            return refuse(ErrorCode::Refused, message, hint);
        }
    }
    Ok(())
}

/// The hardware of a backup, as far as this pool can give it. The notes name each difference.
pub fn hardware(call: &Call, old: &BackedUpVm, vm: VmId, notes: &mut Vec<String>) -> Result<VmConfig, ApiError> {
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
    config.devices.has_new_macs &= config.nics.first().map(|nic| nic.mac) != old.config.nics.first().map(|nic| nic.mac);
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
