//! The firmware disk: UEFI variables that are mirrored like every disk, and VMs that were created without them.

use uuid::Uuid;

use super::super::fixtures::{H1, H2, config, create, disk_id, place, pool, protected, upgraded, vm_id};
use super::super::*;
use crate::authority::AuthorityChange;
use crate::ids::DiskId;
use crate::vm::{DiskConfig, FIRMWARE_DISK_PLACE, Firmware, Level, VmConfig};

const DISK: DiskConfig = DiskConfig::new(FIRMWARE_DISK_PLACE, DiskId(Uuid::from_u128(77)), 540_672);

fn with_uefi(firmware_disk: Option<DiskConfig>) -> Command {
    let config = VmConfig { firmware: Firmware::Uefi, firmware_disk, ..config(1) };
    Command::VmCreate { id: vm_id(1), name: "vm1".to_owned(), config: Box::new(config), host: H1 }
}

fn add(disk: DiskConfig) -> Command {
    Command::VmFirmwareDisk { id: vm_id(1), disk }
}

#[test]
fn a_host_without_the_newest_uefi_variables_does_not_take_over() {
    let mut state = upgraded(pool());
    state.must(with_uefi(Some(DISK)));
    state.must(place(1, Level::Component, &[H1, H2]));
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
    assert_eq!(state.record(1).standby, None, "the variables are not there yet");
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: DISK.id, host: H2 }));
    assert_eq!(state.record(1).standby, Some(H2));
    assert_eq!(state.vm(1).config.place_of(DISK.id), Some(FIRMWARE_DISK_PLACE));
    let event = state.events.back().expect("a replica is good");
    assert!(event.text.contains("disk 16"), "{event:?}");
}

#[test]
fn an_older_vm_gets_its_firmware_disk_from_the_host_that_ran_it_last() {
    let mut state = upgraded(pool());
    state.must(with_uefi(None));
    state.must(place(1, Level::Component, &[H1, H2]));
    state.must(state.change(1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
    state.start(1, H2, true);
    assert_eq!(state.must_refuse(add(DISK)), Refusal::VmRuns("vm1".to_owned()));
    state.must(state.change(1, AuthorityChange::Ended { clean: true }));
    let before = state.generation(1);
    state.must(add(DISK));
    assert_eq!(state.record(1).good[&DISK.id], [H2].into());
    assert!(state.generation(1) > before, "Availability Managers must notice");
    assert_eq!(state.must_refuse(add(DISK)), Refusal::DiskTaken { index: FIRMWARE_DISK_PLACE, disk: DISK.id });
    let second = DiskConfig { id: DiskId(Uuid::from_u128(78)), ..DISK };
    assert_eq!(state.must_refuse(add(second)), Refusal::NoFirmwareDiskNeeded);
}

#[test]
fn a_pool_with_an_older_member_takes_no_firmware_disk() {
    let mut state = pool();
    state.must(with_uefi(None));
    assert!(matches!(state.must_refuse(add(DISK)), Refusal::NeedsUpgrade { .. }));
}

#[test]
fn a_vm_with_bios_has_no_firmware_disk() {
    let mut state = upgraded(protected());
    assert_eq!(state.must_refuse(add(DISK)), Refusal::NoFirmwareDiskNeeded);
    let Command::VmCreate { mut config, .. } = create(2) else { unreachable!("it creates a VM") };
    config.firmware_disk = Some(DISK);
    let command = Command::VmCreate { id: vm_id(2), name: "vm2".to_owned(), config, host: H1 };
    assert_eq!(state.must_refuse(command), Refusal::NoFirmwareDiskNeeded);
}
