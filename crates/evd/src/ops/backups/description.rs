//! Writes and reads the description of a VM in a backup, which is its file `vm.json`.

use ev_api::ApiError;
use ev_backup::order::{Answer, Failure};
use ev_core::features::FeatureLevel;
use ev_core::ids::{SnapshotId, VmId};
use ev_core::pool::BackupTarget;

use crate::between_hosts::BackedUpVm;
use crate::ops::{Call, guard, resolve};
use crate::stores::backups::failure;

/// Describes the VM of a snapshot, and returns the snapshot's time. The host that has the files adds their sizes.
pub fn of(call: &Call, vm: VmId, snapshot: SnapshotId, target: &BackupTarget) -> Result<(BackedUpVm, u64), ApiError> {
    let state = call.state();
    let (vm, (_, taken)) = (resolve::vm_by_id(&state, vm)?, resolve::snapshot(&state, &snapshot.to_string())?);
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
        note: state.notes.of(&ev_core::pool::Noted::Vm(vm.id)),
        config,
        networks,
        taken_bytes: 0,
        disk_bytes: Vec::new(),
        // The settings have the pool's secrets, which a token must not be able to send to its own target.
        pool: (guard::is_on(call) && target.is_confirmed()).then(|| super::settings::save(call)).transpose()?,
    };
    Ok((described, taken.unix_ms))
}

pub fn read(answer: Answer) -> Result<BackedUpVm, Failure> {
    let Answer::Described { description, .. } = answer else { return Err(failure("the backup has no description")) };
    match serde_json::from_str::<BackedUpVm>(&description) {
        Ok(vm) if vm.features <= FeatureLevel::SUPPORTED => Ok(vm),
        Ok(_) => Err(failure("a newer release of Evenkeel made this backup: upgrade the pool (ev pool-upgrade)")),
        Err(error) => Err(failure(format!("this release can't read the description of the backup: {error}"))),
    }
}

/// The space that each disk takes, by its number. If only their sum is known, each disk gets a share by its size.
pub fn disk_bytes(vm: &BackedUpVm) -> Vec<(usize, u64)> {
    if !vm.disk_bytes.is_empty() {
        return vm.disk_bytes.clone();
    }
    let total_bytes: u128 = vm.config.all_disks().map(|(_, disk)| u128::from(disk.size_bytes)).sum();
    let share = |size_bytes: u64| (u128::from(vm.taken_bytes) * u128::from(size_bytes)).checked_div(total_bytes);
    let bytes = |size_bytes| share(size_bytes).and_then(|bytes| u64::try_from(bytes).ok()).unwrap_or(size_bytes);
    vm.config.all_disks().map(|(place, disk)| (place, bytes(disk.size_bytes))).collect()
}
