//! Tells cloud-init in the copy of a VM that it runs on a new machine.
//!
//! cloud-init binds the network to a MAC address, also with DHCP, and sets it up again only for a new `instance-id`. Both values are
//! replaced in place by text of the same length. So root does not parse a file system that a guest could write to.

use std::{fs, io};

use ev_core::ids::{MacAddress, VmId};
use ev_core::vm::Vm;
use ev_mirror::{DiskSpec, Initial, ReplicaOwner};
use ev_storage::durable;

/// The size and the label of the disk that an import adds.
const DISK_BYTES: u64 = 4 << 20;
const LABEL: (usize, &[u8]) = (43, b"CIDATA     ");

/// Runs before a file becomes the first replica of a new disk.
pub(super) fn adapt(vm: &Vm, spec: &DiskSpec, initial: Initial) -> io::Result<()> {
    let is_copy = vm.config.disks.iter().any(|disk| disk.id == spec.disk && disk.begins_with_data);
    let can_be_it = initial == Initial::Source && spec.size_bytes == DISK_BYTES && spec.owner == ReplicaOwner::Evenkeel;
    let is_due = is_copy && can_be_it && vm.config.devices.has_new_macs;
    let Some(nic) = vm.config.nics.first().filter(|_| is_due) else { return Ok(()) };
    let mut disk = fs::read(&spec.replica)?;
    if rename(&mut disk, vm.id, nic.mac) { durable::replace(&spec.replica, &disk) } else { Ok(()) }
}

/// Returns whether it is the disk of an import.
fn rename(disk: &mut [u8], vm: VmId, mac: MacAddress) -> bool {
    let has_label = disk.get(LABEL.0..).is_some_and(|rest| rest.starts_with(LABEL.1));
    let is_it = has_label && replace(disk, br#"{"instance-id":""#, &vm.0.to_string());
    if is_it {
        replace(disk, br#""mac_address":""#, &mac.to_string());
    }
    is_it
}

fn replace(disk: &mut [u8], key: &[u8], value: &str) -> bool {
    let found =
        disk.windows(key.len() + value.len() + 1).position(|text| text.starts_with(key) && text.ends_with(b"\""));
    found.map(|at| disk[at + key.len()..][..value.len()].copy_from_slice(value.as_bytes())).is_some()
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_a_disk_with_the_label_gets_the_new_identity() {
        let (vm, mac) = (|number: u8| VmId(Uuid::from_u128(number.into())), |number| MacAddress([number; 6]));
        let disk = |label: &str, number| {
            format!(r#"{:43}{label:11}{{"instance-id":"{}"}}{{"mac_address":"{}"}}"#, "", vm(number).0, mac(number))
                .into_bytes()
        };
        for (label, expected) in [("CIDATA", 4), ("DATA", 2)] {
            let mut bytes = disk(label, 2);
            assert_eq!(rename(&mut bytes, vm(4), mac(4)), expected == 4);
            assert_eq!(bytes, disk(label, expected));
        }
    }
}
