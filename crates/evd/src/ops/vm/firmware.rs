//! Firmware disks: VMs with UEFI get one when they are created, and older ones before their next start.

use std::time::Duration;

use ev_core::authority::Power;
use ev_core::ids::{DiskId, VmId};
use ev_core::pool::Command;
use ev_core::vm::{DiskConfig, FIRMWARE_DISK_PLACE, Firmware, Vm};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::ops::Call;

/// How long a start waits for the second replica of a new firmware disk. It has half a megabyte.
const COPY_TIMEOUT: Duration = Duration::from_secs(5);
const LOOK: Duration = Duration::from_millis(50);

/// A new firmware disk. `None`: this host has no UEFI firmware. The VM then gets its firmware disk later.
pub fn new_disk() -> Option<DiskConfig> {
    Some(DiskConfig::new(FIRMWARE_DISK_PLACE, DiskId(Uuid::new_v4()), ev_vm::firmware::variables_bytes()?))
}

/// Gives a VM that is about to start its firmware disk, if it has none. The start goes ahead in any case.
pub async fn ensure(call: &Call, id: VmId) {
    let member = &call.member;
    let state = member.state();
    let Some(vm) = state.vms.get(&id).filter(|vm| needs_one(vm)) else { return };
    // The other host may have to start the VM, and would then need a copy of this disk.
    if !vm.hosts.iter().all(|host| member.is_online(*host)) {
        return;
    }
    let Some(disk) = new_disk() else { return };
    let disk_id = disk.id;
    if let Err(error) = call.propose(Command::VmFirmwareDisk { id, disk }).await {
        tracing::warn!(vm = %vm.name, %error, "this VM starts without mirrored UEFI variables");
        return;
    }
    let until = Instant::now() + COPY_TIMEOUT;
    while Instant::now() < until {
        let state = member.state();
        let is_whole = |vm: &Vm| vm.authority.good.get(&disk_id).is_some_and(|good| *good == vm.hosts);
        if state.vms.get(&id).is_none_or(is_whole) {
            return;
        }
        sleep(LOOK).await;
    }
}

/// Whether nothing has to be done before the VM's next start.
pub fn is_there(vm: &Vm) -> bool {
    !needs_one(vm)
}

fn needs_one(vm: &Vm) -> bool {
    vm.config.firmware == Firmware::Uefi && vm.config.firmware_disk.is_none() && vm.authority.power == Power::Off
}
