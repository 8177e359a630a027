//! Level 3 for a guest with the devices that Windows gets, and with UEFI. It is Linux, as there is no Windows for tests.

use ev_api::devices::NicModel;
use ev_tests::{BESIDE_LOAD, System, TestLab, TinyGuest};

use super::either_host_dies;
use crate::firmware::{another_boot, ask};

/// What is written to the disk and compared later: so many MiB, with bytes that depend on the seed.
const WRITTEN_MIB: u64 = 16;
const SEED: u64 = 7;

#[test]
fn a_host_dies_and_a_guest_with_the_devices_of_windows_does_not_notice() {
    it_survives_both_hosts(&TestLab::up(2, 1));
}

#[test]
fn a_host_dies_and_a_guest_of_qemu_10_with_the_devices_of_windows_does_not_notice() {
    it_survives_both_hosts(&TestLab::up_with_qemu_10(2, 1));
}

fn it_survives_both_hosts(lab: &TestLab) {
    let system = System::start_like_windows(lab);
    ask(lab, "the guest's first answer", TinyGuest::boot_id);
    ask(lab, "bytes on its SATA disk", |guest| guest.fill(BESIDE_LOAD.0, WRITTEN_MIB, SEED));
    // This waits for the next start, and must not reach the QEMU that takes over.
    system.pool.ok("h1", &["vm-set", system.vm, "--nic", "virtio", "--yes"]);
    either_host_dies(system.with_client());
    ask(lab, "the same bytes", |guest| guest.check(BESIDE_LOAD.0, WRITTEN_MIB, SEED));

    let model = || system.pool.vm("h1", system.vm).devices.nic_model;
    assert_eq!(model(), NicModel::Intel);
    let boot_id = system.boot_id();
    system.pool.ok("h1", &["vm-reboot", system.vm, "--force"]);
    another_boot(lab, &boot_id);
    assert_eq!(model(), NicModel::Virtio);
}
