//! Tests of changes of hardware.

use uuid::Uuid;

use super::*;
use crate::authority::AuthorityChange;
use crate::ids::MacAddress;
use crate::pool::Command;
use crate::pool::fixtures::{H1, H2, NETWORK, disk_id, memory_held, protected, upgraded, vm_id};

const NEW: DiskId = DiskId(Uuid::from_u128(55));

fn change(change: HardwareChange) -> Command {
    Command::VmHardware { id: vm_id(1), change }
}

fn add(good: &[HostId]) -> Command {
    let disk = DiskConfig { bus: Bus::Bridge, ..DiskConfig::new(1, NEW, 512) };
    change(HardwareChange::AddDisk { disk, good: good.iter().copied().collect() })
}

fn remove(released: Option<Generation>) -> Command {
    change(HardwareChange::Remove { device: Device::Disk(NEW), released })
}

fn presence(state: &PoolState) -> Option<Presence> {
    state.vm(1).config.presence_of(Device::Disk(NEW))
}

#[test]
fn a_new_disk_is_present_at_once_if_the_vm_is_off_and_after_plugging_in_if_it_runs() {
    let mut state = upgraded(protected());
    state.must(add(&[H1, H2]));
    assert_eq!(presence(&state), Some(Presence::Now));
    assert_eq!(state.record(1).standby, Some(H2), "both hosts have the empty disk");
    assert!(state.vm(1).devices_of_next_start().has_bridge);
    state.must(add(&[H1, H2]));
    assert_eq!(state.vm(1).config.disks.len(), 2, "the second request must change nothing");

    let mut state = upgraded(protected());
    state.start(1, H1, true);
    let since = state.generation(1);
    state.must(add(&[H1, H2]));
    assert_eq!(presence(&state), Some(Presence::FromNextStart));
    let got = |since| change(HardwareChange::Plugged { device: Device::Disk(NEW), since });
    state.must(got(since.next()));
    assert_eq!(presence(&state), Some(Presence::FromNextStart), "the message is about another start of the guest");
    let before = state.generation(1);
    state.must(got(since));
    assert_eq!(presence(&state), Some(Presence::Now));
    assert!(state.generation(1) > before, "the other host must see a new record");
}

#[test]
fn a_running_guest_keeps_its_disk_until_it_has_released_it() {
    let mut state = upgraded(protected());
    state.must(add(&[H1, H2]));
    state.start(1, H1, true);
    let since = state.generation(1);
    let in_use = Refusal::DeviceInUse("vm1".to_owned());
    assert_eq!(state.must_refuse(remove(None)), in_use);
    assert_eq!(state.must_refuse(remove(Some(Generation(1)))), in_use, "only an earlier guest has released the disk");
    state.must(remove(Some(since)));
    assert_eq!((presence(&state), state.record(1).good.get(&NEW)), (None, None));
    assert_eq!(state.vm(1).removed_disks[0].good, [H1, H2].into());
    state.must(remove(Some(since)));

    state.must(change(HardwareChange::RestoreDisk { disk: NEW }));
    assert_eq!(state.record(1).good[&NEW], [H1].into(), "the other host gets a copy");
    assert_eq!((presence(&state), state.vm(1).removed_disks.len()), (Some(Presence::FromNextStart), 0));
}

#[test]
fn the_next_start_applies_removed_disks_new_disks_and_a_new_size() {
    let mut state = upgraded(protected());
    state.start(1, H1, true);
    state.must(add(&[H1]));
    let first = Device::Disk(disk_id(1, 0));
    state.must(change(HardwareChange::RemoveAtNextStart { device: first }));
    let size = Size { vcpus: 3, memory_mib: 96 };
    state.must(change(HardwareChange::Resize { size }));
    assert_eq!(state.vm(1).config.presence_of(first), Some(Presence::UntilNextStart));
    assert_eq!((state.vm(1).config.vcpus, state.vm(1).size_of_next_start()), (1, size));
    state.start(1, H1, true);
    let vm = state.vm(1);
    assert_eq!(vm.config.disks.iter().map(|disk| disk.id).collect::<Vec<_>>(), [NEW]);
    assert_eq!(vm.authority.power, Power::On { since: vm.authority.generation });
    assert_eq!((vm.config.vcpus, vm.config.memory_mib, vm.next_size), (3, 96, None));
    assert!(vm.config.devices.has_bridge && presence(&state) == Some(Presence::Now));
    assert_eq!(vm.removed_disks[0].disk.id, disk_id(1, 0));
}

#[test]
fn a_guest_at_level_3_stays_protected_while_both_hosts_have_the_new_disk() {
    let mut state = upgraded(memory_held());
    state.must(add(&[H1, H2]));
    assert_eq!(state.record(1).memory, Some(H2));
    state.must(state.change(1, AuthorityChange::Continue { host: H2 }));
    assert_eq!(presence(&state), Some(Presence::FromNextStart), "a takeover from memory is no start");

    let mut state = upgraded(memory_held());
    state.must(add(&[H1]));
    assert_eq!(state.record(1).memory, None);
}

#[test]
fn devices_without_a_free_place_and_sizes_of_zero_are_refused() {
    let mut state = upgraded(protected());
    let disk = |place, id| HardwareChange::AddDisk { disk: DiskConfig::new(place, id, 512), good: [H1].into() };
    assert_eq!(state.must_refuse(change(disk(0, NEW))), Refusal::PlaceTaken(0));
    assert_eq!(state.must_refuse(change(disk(DISKS_MAX, NEW))), Refusal::PlaceTaken(DISKS_MAX));
    assert_eq!(state.must_refuse(add(&[])), Refusal::ReplicaNotGood);
    for place in 1..DISKS_MAX {
        let id = DiskId(Uuid::from_u128(1_000 + u128::try_from(place).unwrap()));
        state.must(change(disk(place, id)));
    }
    assert!(matches!(state.must_refuse(add(&[H1])), Refusal::TooManyDevices { max: DISKS_MAX, asked: 17, .. }));

    let nic = |last| {
        let mac = MacAddress([0x52, 0x54, 0, 0, 1, last]);
        change(HardwareChange::AddNic { nic: NicConfig::new(usize::from(last), mac, NETWORK, "ekbr-vm".to_owned()) })
    };
    for last in 1..u8::try_from(NICS_MAX).unwrap() {
        state.must(nic(last));
    }
    assert!(matches!(state.must_refuse(nic(8)), Refusal::TooManyDevices { max: NICS_MAX, asked: 9, .. }));
    let nothing = Size { vcpus: 0, memory_mib: 64 };
    assert!(matches!(state.must_refuse(change(HardwareChange::Resize { size: nothing })), Refusal::TooFewDevices(_)));
}

#[test]
fn hardware_can_not_be_changed_while_a_member_has_an_older_version() {
    assert!(matches!(protected().must_refuse(add(&[H1])), Refusal::NeedsUpgrade { .. }));
}
