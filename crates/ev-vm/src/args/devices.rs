//! Disks, CD-ROM drives, network adapters and the pointer: which ones a guest has, and where they are on its buses.

use ev_types::vm::{Bus, CdDrive, DISKS_MAX, DiskBus, IDE_DISKS_MAX, NICS_MAX, NicModel};
use serde_json::{Value, json};

use super::{Arguments, DISK_BOOT_INDEX, disk_node, empty_node, nbd_node, nic_name, slot};
use crate::qemu::machine_version;
use crate::spec::{AGENT_SOCKET, BootSource, DiskSource, GuestSpec, NicSource, StartState, from_qemu_dir};

const USB_SLOT: usize = 0x03;
const FIRST_DISK_SLOT: usize = 0x04;
const FIRST_NIC_SLOT: usize = FIRST_DISK_SLOT + DISKS_MAX;
const AGENT_SLOT: usize = 0x1c;
const _: () = assert!(FIRST_NIC_SLOT + NICS_MAX <= AGENT_SLOT);

/// Name of the PCI bridge, and of the bus behind it.
const BRIDGE: &str = "bridge";
const BRIDGE_SLOT: usize = 0x1d;
const WATCHDOG_SLOT: usize = 0x1e;
const FIRST_DISK_SLOT_BEHIND_BRIDGE: usize = 0x01;
const FIRST_NIC_SLOT_BEHIND_BRIDGE: usize = FIRST_DISK_SLOT_BEHIND_BRIDGE + DISKS_MAX;

/// The size of a disk is no part of the device state.
const EMPTY_DISK_BYTES: u64 = 1 << 30;

/// Channel and unit of the disks on IDE, by their numbers, and of the CD.
const IDE_DISKS: [(u8, u8); IDE_DISKS_MAX] = [(0, 0), (0, 1), (1, 1)];
const IDE_CD: (u8, u8) = (1, 0);

/// Disks of one SATA controller.
const SATA_PORTS: usize = 6;

/// Machine types from this one on have an e1000e. In QEMU 7.2, that device cuts long TCP segments into fragments of IP packets, and
/// spoils those of IPv6. In QEMU 8, each `cont` can set its link back by half a second. The older e1000 does neither.
const E1000E_SINCE: (u32, u32) = (9, 0);

/// Properties of virtio NICs, by the first machine type that has them on. Packet sockets can't carry such frames, or need a newer kernel.
const UDP_OFFLOADS: [((u32, u32), &[&str]); 3] = [
    ((0, 0), &["host_ufo", "guest_ufo"]),
    ((8, 2), &["host_uso", "guest_uso4", "guest_uso6"]),
    ((10, 2), &["host_tunnel", "host_tunnel_csum", "guest_tunnel", "guest_tunnel_csum"]),
];

/// Adds fields to those that a device has already.
fn with(mut device: Value, more: Value) -> Value {
    if let (Some(fields), Value::Object(more)) = (device.as_object_mut(), more) {
        fields.extend(more);
    }
    device
}

fn on_root(spec: &GuestSpec, number: usize) -> Value {
    json!({"bus": if spec.has_old_chipset() { "pci.0" } else { "pcie.0" }, "addr": slot(number)})
}

pub(super) fn add_to_root(arguments: &mut Arguments, spec: &GuestSpec, number: usize, device: Value) {
    arguments.json("-device", &with(device, on_root(spec, number)));
}

fn on_ide((channel, unit): (u8, u8)) -> Value {
    json!({"bus": format!("ide.{channel}"), "unit": unit})
}

/// A CD-ROM drive at a port of the chipset.
pub(super) fn add_cd_drive(arguments: &mut Arguments, spec: &GuestSpec, drive: CdDrive, device: Value) {
    let port = usize::from(drive == CdDrive::Second);
    let free = (0..IDE_DISKS_MAX).rfind(|place| spec.disks.iter().all(|disk| disk.place != *place));
    let address = match (spec.has_old_chipset(), port, free) {
        (false, ..) => json!({"bus": format!("ide.{port}")}),
        (true, 0, _) => on_ide(IDE_CD),
        (true, _, Some(place)) => on_ide(IDE_DISKS[place]),
        (true, _, None) => {
            // The slot of disk 1, which is on IDE.
            add_to_root(arguments, spec, FIRST_DISK_SLOT + 1, json!({"driver": "ich9-ahci", "id": "cds"}));
            json!({"bus": "cds.0"})
        }
    };
    arguments.json("-device", &with(device, address));
}

pub(super) fn add_bridge(arguments: &mut Arguments, spec: &GuestSpec) {
    let bridge = if spec.has_old_chipset() {
        json!({"driver": "pci-bridge", "id": BRIDGE, "chassis_nr": 1})
    } else {
        json!({"driver": "pcie-pci-bridge", "id": BRIDGE})
    };
    add_to_root(arguments, spec, BRIDGE_SLOT, bridge);
}

/// It counts the time in which the guest runs, and its count is part of the device state. So no pause and no takeover sets it off.
pub(super) fn add_watchdog(arguments: &mut Arguments, spec: &GuestSpec) {
    add_to_root(arguments, spec, WATCHDOG_SLOT, json!({"driver": "i6300esb", "id": "watchdog"}));
}

/// The other kind of TPM, and the interface for physical presence, have memory that is not in the guest's memory file.
pub(super) fn add_tpm(arguments: &mut Arguments, control: i32) {
    arguments.option("-chardev", format!("socket,id=tpm-control,fd={control}"));
    arguments.option("-tpmdev", "emulator,id=tpm-state,chardev=tpm-control");
    arguments.json("-device", &json!({"driver": "tpm-tis", "id": "tpm", "tpmdev": "tpm-state", "ppi": false}));
}

/// A device, and what is behind it on the host's side. Both are what QEMU takes on its command line and, while it runs, over QMP.
pub(crate) struct Parts {
    pub behind: Value,
    pub device: Value,
}

fn address(spec: &GuestSpec, bus: Bus, of_root: usize, behind_bridge: usize) -> Value {
    match bus {
        Bus::Root => on_root(spec, of_root),
        Bus::Bridge => json!({"bus": BRIDGE, "addr": slot(behind_bridge)}),
    }
}

pub(crate) fn disk(spec: &GuestSpec, disk: &DiskSource) -> Parts {
    let (node, place) = (disk_node(disk.place), disk.place);
    let device = match bus_of(spec, place) {
        DiskBus::Virtio => {
            let address = address(spec, disk.bus, FIRST_DISK_SLOT + place, FIRST_DISK_SLOT_BEHIND_BRIDGE + place);
            with(json!({"driver": "virtio-blk-pci", "id": format!("virtio-{node}")}), address)
        }
        DiskBus::Ide => {
            let device = json!({"driver": "ide-hd", "id": format!("ide-{node}"), "discard_granularity": 0});
            with(device, on_ide(IDE_DISKS[place]))
        }
        DiskBus::Sata => {
            let (id, bus) = (format!("sata-{node}"), format!("{}.{}", controller(place), place % SATA_PORTS));
            // Without TRIM: QEMU hangs for good when it is stopped, as for each checkpoint, during a TRIM of several ranges.
            json!({"driver": "ide-hd", "id": id, "bus": bus, "discard_granularity": 0})
        }
    };
    // The guest sees a write cache and flushes it; a failed request stops the guest rather than reaching it.
    let handling =
        json!({"drive": node, "serial": disk.serial, "write-cache": "on", "werror": "stop", "rerror": "stop"});
    let behind = match spec.start {
        StartState::Never => empty_node(&node, EMPTY_DISK_BYTES),
        _ => nbd_node(&node, &from_qemu_dir(&spec.paths, &disk.nbd_socket)),
    };
    Parts { behind, device: with(device, handling) }
}

/// Disks for which IDE has no place are SATA disks.
fn bus_of(spec: &GuestSpec, place: usize) -> DiskBus {
    match spec.disk_bus() {
        DiskBus::Ide if place >= IDE_DISKS_MAX => DiskBus::Sata,
        bus => bus,
    }
}

/// The SATA controller of the disk with this number.
fn controller(place: usize) -> String {
    format!("sata-{}", place / SATA_PORTS)
}

pub(super) fn add_disk(arguments: &mut Arguments, spec: &GuestSpec, source: &DiskSource) {
    let Parts { behind, device } = disk(spec, source);
    arguments.json("-blockdev", &behind);
    let shares_controller = |other: &&DiskSource| {
        bus_of(spec, other.place) == DiskBus::Sata && other.place / SATA_PORTS == source.place / SATA_PORTS
    };
    let is_first_of = |first: Option<&DiskSource>| first.is_some_and(|first| first.place == source.place);
    if is_first_of(spec.disks.iter().find(shares_controller)) {
        let number = FIRST_DISK_SLOT + source.place / SATA_PORTS * SATA_PORTS;
        add_to_root(arguments, spec, number, json!({"driver": "ich9-ahci", "id": controller(source.place)}));
    }
    // Only the first disk is booted from.
    let boots = is_first_of(spec.disks.first()) && !matches!(spec.boot, BootSource::Kernel { .. });
    let boot_index = if boots { json!({ "bootindex": DISK_BOOT_INDEX }) } else { Value::Null };
    arguments.json("-device", &with(device, boot_index));
}

/// `tap`: the number or name by which QEMU knows the descriptor of the NIC's TAP device, if it has one.
pub(crate) fn nic(spec: &GuestSpec, nic: NicSource, tap: Option<&str>) -> Parts {
    let NicSource { mac, place, bus } = nic;
    let name = nic_name(place);
    let socket = json!({"type": "unix", "path": format!("{name}.sock")});
    let is_since = |first| machine_version(&spec.machine).is_some_and(|version| version >= first);
    let has_e1000e = is_since(E1000E_SINCE) && !spec.has_old_chipset();
    let (driver, kind) = match spec.nic_model {
        NicModel::Virtio => ("virtio-net-pci", "virtio"),
        // The e1000e is for PCI Express only.
        NicModel::Intel if has_e1000e && bus == Bus::Root => ("e1000e", "intel"),
        NicModel::Intel => ("e1000", "intel"),
        NicModel::Realtek => ("rtl8139", "realtek"),
    };
    // No option ROM: guests don't boot from the network.
    let device = json!({
        "driver": driver, "id": format!("{kind}-{name}"), "netdev": name, "mac": mac.to_string(), "romfile": "",
    });
    let device = with(device, address(spec, bus, FIRST_NIC_SLOT + place, FIRST_NIC_SLOT_BEHIND_BRIDGE + place));
    let Some(tap) = tap else {
        return Parts { behind: json!({"type": "stream", "id": name, "server": true, "addr": socket}), device };
    };
    let known = UDP_OFFLOADS.iter().filter(|(first, _)| is_since(*first)).flat_map(|(_, names)| *names);
    let switched_off = known.map(|name| ((*name).to_owned(), Value::Bool(false))).collect();
    Parts { behind: json!({"type": "tap", "id": name, "fd": tap}), device: with(device, switched_off) }
}

pub(super) fn add_nic(arguments: &mut Arguments, spec: &GuestSpec, source: NicSource, tap: Option<i32>) {
    let Parts { behind, device } = nic(spec, source, tap.map(|number| number.to_string()).as_deref());
    arguments.json("-netdev", &behind);
    arguments.json("-device", &device);
}

/// A pointer that is where the person's own one is. That of a PS/2 mouse runs away from it.
pub(super) fn add_tablet(arguments: &mut Arguments, spec: &GuestSpec) {
    // Windows has a driver for xHCI only from version 8 on.
    let driver = if spec.has_old_chipset() { "piix3-usb-uhci" } else { "qemu-xhci" };
    add_to_root(arguments, spec, USB_SLOT, json!({"driver": driver, "id": "usb"}));
    arguments.json("-device", &json!({"driver": "usb-tablet", "id": "tablet", "bus": "usb.0", "port": "1"}));
}

/// Where a guest agent in the guest listens, by the name under which it looks for it.
pub(super) fn add_agent_port(arguments: &mut Arguments, spec: &GuestSpec) {
    arguments.option("-chardev", format!("socket,id=agent,path={AGENT_SOCKET},server=on,wait=off"));
    // Port 0 is reserved for a console. Without event descriptors, of which each pause for a checkpoint would pay for two per port.
    let ports = json!({"driver": "virtio-serial-pci", "id": "ports", "max_ports": 2, "ioeventfd": false});
    add_to_root(arguments, spec, AGENT_SLOT, ports);
    let port =
        json!({"driver": "virtserialport", "bus": "ports.0", "chardev": "agent", "name": "org.qemu.guest_agent.0"});
    arguments.json("-device", &port);
}
