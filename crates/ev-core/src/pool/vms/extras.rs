//! Gives a VM other devices at its next start, and says which devices fit together.

use super::reverts::check_not_reverting;
use crate::ids::VmId;
use crate::pool::authority;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::vm::{Devices, DiskBus, Extras, TPM_AREA_BYTES, VmConfig, variables_part};

pub(super) fn check(config: &VmConfig, extras: Extras) -> Result<(), Refusal> {
    if (extras.tpm || extras.secure_boot) && config.firmware_disk.is_none() {
        Err(Refusal::NeedsUefi)
    } else if extras.secure_boot && extras.disk_bus == Some(DiskBus::Ide) {
        Err(Refusal::SecureBootOnIde)
    } else {
        Ok(())
    }
}

impl PoolState {
    pub(in crate::pool) fn set_devices(&mut self, id: VmId, devices: Devices) -> Result<Outcome, Refusal> {
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        // Another command may have added these since the caller looked. Devices can be behind the bridge by now.
        let before = vm.devices_of_next_start();
        let extras = Extras {
            tpm: devices.extras.tpm || before.extras.tpm,
            secure_boot: before.extras.secure_boot,
            ..devices.extras
        };
        let devices = Devices {
            has_bridge: devices.has_bridge || before.has_bridge,
            has_offloads: devices.has_offloads || before.has_offloads,
            has_timers: devices.has_timers || before.has_timers,
            trays: devices.trays.max(before.trays),
            generation_seed: before.generation_seed,
            certificates_2023: devices.certificates_2023 || before.certificates_2023,
            extras,
            ..devices
        };
        check(&vm.config, extras)?;
        if extras.tpm && !before.extras.tpm {
            check_not_reverting(vm)?;
            if let Some(disk) = &mut vm.config.firmware_disk {
                disk.size_bytes = variables_part(disk.size_bytes) + TPM_AREA_BYTES;
            }
            vm.authority = authority::with_other_devices(vm, |_| {});
        }
        vm.next_devices = Some(devices);
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::pool::fixtures::{H1, disk_id, protected, upgraded, vm_id};
    use crate::pool::{Command, HardwareChange};
    use crate::vm::{Bus, DiskConfig, FIRMWARE_DISK_PLACE, Firmware};

    fn with(extras: Extras) -> Command {
        Command::VmDevices { id: vm_id(1), devices: Devices { extras, ..Devices::default() } }
    }

    #[test]
    fn a_tpm_needs_uefi_makes_the_firmware_disk_larger_once_and_stays() {
        let tpm = || with(Extras { tpm: true, ..Extras::default() });
        assert!(matches!(protected().must_refuse(tpm()), Refusal::NeedsUpgrade { .. }));
        let mut state = upgraded(protected());
        assert_eq!(state.must_refuse(tpm()), Refusal::NeedsUefi);
        let config = &mut state.vms.get_mut(&vm_id(1)).unwrap().config;
        config.firmware = Firmware::Uefi;
        config.firmware_disk = Some(DiskConfig::new(FIRMWARE_DISK_PLACE, disk_id(1, 9), 4096));
        for command in [tpm(), tpm(), with(Extras::default())] {
            state.must(command);
            let vm = state.vm(1);
            assert_eq!(vm.config.firmware_disk.as_ref().unwrap().size_bytes, 4096 + TPM_AREA_BYTES);
            assert!(vm.devices_of_next_start().extras.tpm && !vm.config.devices.extras.tpm);
        }
    }

    #[test]
    fn disks_leave_the_bridge_at_the_start_that_gives_them_another_controller() {
        let mut state = upgraded(protected());
        let disk = DiskConfig { bus: Bus::Bridge, ..DiskConfig::new(1, disk_id(1, 9), 512) };
        let change = HardwareChange::AddDisk { disk, good: BTreeSet::from([H1]) };
        state.must(Command::VmHardware { id: vm_id(1), change });
        state.must(with(Extras { disk_bus: Some(DiskBus::Ide), ..Extras::default() }));
        assert_eq!((state.vm(1).config.disk_bus(), state.vm(1).config.disks[1].bus), (DiskBus::Virtio, Bus::Bridge));
        state.start(1, H1, true);
        assert_eq!((state.vm(1).config.disk_bus(), state.vm(1).config.disks[1].bus), (DiskBus::Ide, Bus::Root));
        assert_eq!(state.vm(1).place_for_disk(), Some((2, Bus::Root)));
    }
}
