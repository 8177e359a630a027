//! Devices for Windows and for guest agents, and when a change of them takes effect.

use std::collections::BTreeSet;

use uuid::Uuid;

use super::super::fixtures::{H1, H2, config, place, protected, upgraded, vm_id};
use super::super::*;
use crate::authority::AuthorityChange;
use crate::ids::DiskId;
use crate::vm::{
    Bus, DISKS_MAX, Devices, DiskConfig, GuestSystem, Level, LibraryFile, NicModel, RemovedDisk, VmConfig,
};

fn drivers() -> Devices {
    let driver_cd = LibraryFile { name: "drivers".to_owned(), blake3: "ab".repeat(32), size_bytes: 2048 };
    Devices { nic_model: NicModel::Intel, driver_cd: Some(driver_cd), ..Devices::default() }
}

fn change(devices: Devices) -> Command {
    Command::VmDevices { id: vm_id(1), devices }
}

fn for_windows() -> Command {
    let config = VmConfig { system: GuestSystem::Windows, devices: drivers(), ..config(2) };
    Command::VmCreate { id: vm_id(2), name: "vm2".to_owned(), config: Box::new(config), host: H1 }
}

#[test]
fn a_running_guest_keeps_its_devices_until_the_next_start() {
    let mut state = upgraded(protected());
    state.must(place(1, Level::System, &[H1, H2]));
    state.start(1, H1, true);
    state.must(state.change(1, AuthorityChange::MemoryHeld { host: H2 }));
    state.must(change(drivers()));
    assert_eq!(state.vm(1).config.devices, Devices::default(), "Level 3 needs the same devices on both hosts");
    assert_eq!(state.vm(1).library_files().len(), 1, "its hosts fetch the file before the next start");
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    assert_eq!(state.vm(1).config.devices, Devices::default(), "a takeover from memory is no start");
    state.start(1, H2, true);
    assert_eq!((&state.vm(1).config.devices, &state.vm(1).next_devices), (&drivers(), &None));
}

#[test]
fn a_guest_gets_a_port_for_its_agent_at_its_first_start_after_all_its_managers_know_of_it() {
    let mut state = protected();
    state.must(place(1, Level::System, &[H1, H2]));
    state.start(1, H1, true);
    state = upgraded(state);
    state.must(state.change(1, AuthorityChange::MemoryHeld { host: H2 }));
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    assert!(!state.vm(1).config.agent_port, "the guest on the other host has no such port");
    state.start(1, H2, true);
    assert!(!state.vm(1).config.agent_port, "an Availability Manager can be older than its host's daemon");
    state.must(Command::VmHardware { id: vm_id(1), change: HardwareChange::AddBridge });
    assert!(!state.vm(1).config.agent_port, "the guest runs");
    state.start(1, H2, true);
    assert!(state.vm(1).config.agent_port);
}

#[test]
fn another_level_and_other_hosts_change_no_device() {
    let mut state = upgraded(protected());
    state.must(for_windows());
    let before = state.vm(2).config.clone();
    for (level, hosts) in
        [(Level::Restart, &[H1, H2][..]), (Level::System, &[H1, H2][..]), (Level::Unprotected, &[H1][..])]
    {
        state.must(place(2, level, hosts));
        assert_eq!(state.vm(2).config, before);
    }
}

#[test]
fn a_pool_with_an_older_member_refuses_them() {
    let mut state = protected();
    assert!(matches!(state.must_refuse(change(drivers())), Refusal::NeedsUpgrade { .. }));
}

#[test]
fn a_new_device_gets_the_first_free_place_and_the_others_keep_theirs() {
    let mut vm = protected().vm(1).clone();
    assert_eq!(vm.place_for_disk(), Some((1, Bus::Bridge)));
    vm.config.disks[0].place = 1;
    assert_eq!(vm.place_for_disk(), Some((0, Bus::Bridge)));
    vm.config.system = GuestSystem::Windows;
    assert_eq!(vm.place_for_disk(), Some((0, Bus::Root)), "SATA");
    assert_eq!(vm.config.place_for_nic(), Some((1, Bus::Bridge)));

    let disk = DiskConfig::new(0, DiskId(Uuid::from_u128(1)), 512);
    vm.removed_disks.push(RemovedDisk {
        disk,
        unix_ms: 0,
        good: BTreeSet::new(),
        is_only_copy: false,
        is_purged: false,
    });
    assert_eq!(vm.place_for_disk(), Some((2, Bus::Root)), "the files of the removed disk are still there");
    vm.removed_disks[0].is_purged = true;
    assert_eq!(vm.place_for_disk(), Some((0, Bus::Root)));
    let id = DiskId(Uuid::from_u128(1));
    vm.config.disks = (0..DISKS_MAX).map(|place| DiskConfig::new(place, id, 512)).collect();
    assert_eq!(vm.place_for_disk(), None);
}
