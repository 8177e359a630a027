//! Gives a running guest another CD. The record names the CD first, and the guest's host follows it (ADR 93).

use crate::pool::authority;
use crate::vm::{Boot, CdDrive, LibraryFile, Trays, Vm};

/// False also if the guest has restarted without that drive.
pub(super) fn changes(vm: &Vm, drive: CdDrive, cd: Option<&LibraryFile>) -> bool {
    vm.config.has_tray(drive) && vm.config.cd_in(drive) != cd
}

/// What the next start gives the VM stays as it is. A person can have changed that after asking for this CD.
pub(super) fn change(vm: &mut Vm, drive: CdDrive, cd: Option<LibraryFile>) {
    if !changes(vm, drive, cd.as_ref()) {
        return;
    }
    match drive {
        CdDrive::First => {
            let next = vm.boot_of_next_start();
            vm.config.boot = cd.map_or(Boot::Disk, Boot::Iso);
            vm.next_boot = Some(next).filter(|next| *next != vm.config.boot);
        }
        CdDrive::Second => {
            let next = vm.devices_of_next_start().clone();
            vm.config.devices.trays = if cd.is_some() { Trays::Usual } else { Trays::Both };
            vm.config.devices.driver_cd = cd;
            vm.next_devices = Some(next).filter(|next| *next != vm.config.devices);
        }
    }
    vm.authority = authority::with_other_devices(vm, |_| {});
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::pool::fixtures::{H1, at_level_8, protected, upgraded, vm_id};
    use crate::pool::{Command, HardwareChange, PoolState, Refusal};
    use crate::vm::Devices;

    fn cd(number: u8) -> Option<LibraryFile> {
        let blake3 = format!("{number:02}").repeat(32);
        (number > 0).then(|| LibraryFile { name: format!("{number}.iso"), blake3, size_bytes: 2048 })
    }

    fn hardware(change: HardwareChange) -> Command {
        Command::VmHardware { id: vm_id(1), change }
    }

    fn at_next_start(state: &mut PoolState, drive: CdDrive, cd: Option<LibraryFile>) {
        let id = vm_id(1);
        state.must(match drive {
            CdDrive::First => Command::VmBoot { id, boot: cd.map_or(Boot::Disk, Boot::Iso) },
            CdDrive::Second => Command::VmDevices { id, devices: Devices { driver_cd: cd, ..Devices::default() } },
        });
    }

    proptest! {
        #[test]
        fn a_guest_keeps_its_drives_and_each_start_has_the_cds_that_were_asked_for(
            steps in prop::collection::vec((0..3, 0..2usize, 0..3u8), 1..20),
        ) {
            let mut state = upgraded(protected());
            state.must(hardware(HardwareChange::AddTrays));
            state.start(1, H1, true);
            let (mut now, mut next, mut has_drive) = ([0, 0], [0, 0], [true, false]);
            for (step, place, number) in steps {
                let drive = CdDrive::BOTH[place];
                if step == 0 {
                    at_next_start(&mut state, drive, cd(number));
                    next[place] = number;
                } else if step == 1 {
                    state.must(hardware(HardwareChange::Cd { drive, cd: cd(number) }));
                    now[place] = if has_drive[place] { number } else { 0 };
                } else {
                    state.start(1, H1, true);
                    (now, has_drive[1]) = (next, next[1] > 0);
                }
                let config = &state.vm(1).config;
                prop_assert_eq!(CdDrive::BOTH.map(|drive| config.has_tray(drive)), has_drive);
                prop_assert_eq!(CdDrive::BOTH.map(|drive| config.cd_in(drive).cloned()), now.map(cd));
            }
        }
    }

    #[test]
    fn a_guest_of_an_earlier_release_keeps_its_cd() {
        let mut state = at_level_8(protected());
        at_next_start(&mut state, CdDrive::First, cd(1));
        state.start(1, H1, true);
        let changes = [HardwareChange::AddTrays, HardwareChange::Cd { drive: CdDrive::First, cd: cd(2) }];
        for change in changes.clone() {
            assert!(matches!(state.must_refuse(hardware(change)), Refusal::NeedsUpgrade { .. }));
        }
        state = upgraded(state);
        for change in changes {
            state.must(hardware(change));
        }
        assert_eq!(state.vm(1).config.cd_in(CdDrive::First).cloned(), cd(1));
    }
}
