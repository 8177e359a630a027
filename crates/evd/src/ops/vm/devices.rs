//! Another disk controller, network adapters of another kind, a TPM, a watchdog, and the CD-ROM with drivers. Only the CD changes before the next start.

use ev_api::devices::{DevicesChange, NicModel as Asked};
use ev_api::vm::{CdView, Done};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::features::FeatureLevel;
use ev_core::ids::MacAddress;
use ev_core::pool::Command;
use ev_core::vm::{CdDrive, Devices, GuestSystem, NicModel};

use super::ask_am::check_manager;
use super::{cd, cd_work, new_disks};
use crate::ops::{Call, resolve};
use crate::pool::refusals::of_state;

const BITLOCKER: &str =
    "suspend BitLocker before the next start, or it will ask for its recovery key: manage-bde -protectors -disable C:";

pub async fn change(call: &Call, vm: &str, change: DevicesChange) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let before = vm.devices_of_next_start();
    let mut devices = before.clone();
    match &change.driver_cd {
        Some(CdView::Iso(iso)) => devices.driver_cd = Some(cd::image(member, iso)?),
        Some(CdView::None) => devices.driver_cd = None,
        None => {}
    }
    if let Some(asked) = change.nic_model {
        devices.nic_model = nic_model(asked);
    }
    let extras = &mut devices.extras;
    extras.disk_bus = change.disk_bus.map(Into::into).or(extras.disk_bus);
    (extras.tpm, extras.watchdog) = (extras.tpm || change.add_tpm, change.watchdog.unwrap_or(extras.watchdog));
    devices.certificates_2023 |= change.add_certificates_2023;
    if change.add_certificates_2023 && !devices.extras.secure_boot {
        return Err(ApiError::new(
            ErrorCode::Refused,
            format!("{} has no Secure Boot, so it needs no certificates", vm.name),
        ));
    }
    let cd = devices.driver_cd.clone();
    let has_or_gets_cd = cd.is_some() || vm.config.devices.driver_cd.is_some();
    let changes_cd = change.driver_cd.is_some() && has_or_gets_cd && vm.authority.power != Power::Off;
    if devices == *before && !changes_cd {
        return Ok(Done::noting(vec![format!("{} has these devices already: nothing was changed", vm.name)]));
    }
    if devices.are_extra() {
        // An older Availability Manager would start the guest without them.
        let mut hosts = state.hosts().filter(|host| vm.hosts.contains(&host.id));
        let level =
            if change.add_certificates_2023 { FeatureLevel::GUESTS_OF_TODAY } else { FeatureLevel::EXTRA_DEVICES };
        hosts.try_for_each(|host| check_manager(member, vm, host, level))?;
    }
    if devices.extras.tpm && !before.extras.tpm {
        // The firmware disk grows.
        new_disks::wait(member, vm.id).await?;
        state.check_snapshots_saved(vm.id).map_err(|refusal| of_state(&refusal))?;
    }
    let is_only_cd = devices == Devices { driver_cd: cd.clone(), ..before.clone() };
    let mut notes = if is_only_cd { Vec::new() } else { cd::at_next_start(vm) };
    if let Some(bus) = devices.extras.disk_bus.filter(|bus| *bus != vm.config.disk_bus()) {
        let (name, old) = (&vm.name, vm.config.disk_bus().name().to_lowercase());
        notes.push(format!(
            "the guest boots only if it has a driver for {} disks. To go back: ev vm-set {name} --disk-bus {old}",
            bus.name()
        ));
    }
    if vm.config.system == GuestSystem::Windows && devices.nic_model != before.nic_model {
        notes.extend(vm.config.nics.iter().map(|nic| address_again(&state.network_name(nic.network), nic.mac)));
    }
    notes.extend((change.add_certificates_2023 && devices.extras.tpm).then(|| BITLOCKER.to_owned()));
    call.propose(Command::VmDevices { id: vm.id, devices }).await?;
    if !changes_cd {
        return Ok(Done::noting(notes));
    }
    let begun = cd_work::begin(call, vm, CdDrive::Second, cd, change.driver_cd_when.unwrap_or_default()).await;
    notes.extend(begun.notes);
    notes.dedup();
    Ok(Done { notes, job: begun.job })
}

pub fn nic_model(asked: Asked) -> NicModel {
    match asked {
        Asked::Virtio => NicModel::Virtio,
        Asked::Intel => NicModel::Intel,
        Asked::Realtek => NicModel::Realtek,
    }
}

/// What gives a new network adapter of Windows the fixed address of the old one.
fn address_again(network: &str, mac: MacAddress) -> String {
    let mac = mac.to_string().to_uppercase().replace(':', "-");
    format!(
        "to give the new adapter on network {network} its fixed address again, run this in Windows, in PowerShell: \
         $nic = (Get-NetAdapter | Where-Object MacAddress -eq {mac}).ifIndex; \
         New-NetIPAddress -InterfaceIndex $nic -IPAddress ADDRESS -PrefixLength 24 -DefaultGateway GATEWAY; \
         Set-DnsClientServerAddress -InterfaceIndex $nic -ServerAddresses SERVER"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn windows_finds_the_adapter_by_its_address_in_windows_own_form() {
        let text = address_again("office", MacAddress([0x52, 0x54, 0, 0xab, 0xcd, 0xef]));
        assert!(text.contains("MacAddress -eq 52-54-00-AB-CD-EF)"), "{text}");
    }
}
