//! From a [`GuestSpec`] to QEMU's command line. The same spec gives the same devices at the same addresses, always:
//! guests remember them, and a standby's device state only fits the same machine.
//!
//! | PCI slot on `pcie.0` | device |
//! |---|---|
//! | 0x01 | VGA (works with BIOS and UEFI; its memory is not in the guest's memory file, which Level 3 must care for) |
//! | 0x02 | virtio-rng; not for Windows |
//! | 0x03 | (Windows) USB controller with a tablet |
//! | 0x04–0x13 | disks 0–15. For Windows, SATA controllers with six disks each, in the slots of disks 0, 6 and 12 |
//! | 0x14–0x1b | NICs 0–7 |
//! | 0x1c | virtio-serial, with the port of the guest agent |
//! | 0x1d | PCI bridge. Behind it are the devices that the VM got later: disk 0 is in slot 0x01, NIC 0 in slot 0x11, and so on |
//! | 0x1e | watchdog |
//! | 0x1f | chipset, with the SATA controller of the CD-ROM drives |
//!
//! A guest with IDE has the older chipset in slot 0x01 of `pci.0`. Its VGA is in slot 0x02, and its virtio-rng in slot 0x1f.

pub(crate) mod devices;
#[cfg(test)]
pub(crate) mod tests;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_ram::prepare::OtherBlocks;
use ev_types::processor;
use ev_types::vm::{CdDrive, DiskBus, GuestSystem};
use serde_json::{Value, json};

use crate::accelerator::Accelerator;
use crate::cds;
use crate::qemu::{Qemu, machine_version};
use crate::spec::{BootSource, CHECKPOINT_SOCKET, GuestSpec, SAVE_SOCKET, StartState};

/// How long a disk request waits in QEMU for a disk server that is away (an AM that is being replaced). After that it
/// fails, which stops the guest (`werror=stop`) and does not reach it.
pub const DISK_RECONNECT_TIME_MAX: Duration = Duration::from_secs(3600);
/// How long QEMU tries at its start to reach a disk server that does not answer yet.
pub const DISK_OPEN_TIME_MAX: Duration = Duration::from_secs(20);

/// Firmware tries devices in this order. The disk comes before the CD-ROM, so that a VM that was installed from a CD does not return
/// to its installer at the next start.
const CD_FIRST_BOOT_INDEX: u32 = 0;
const DISK_BOOT_INDEX: u32 = 1;
const CD_BOOT_INDEX: u32 = 2;

const VGA_SLOT: usize = 0x01;
const RNG_SLOT: usize = 0x02;
const OLD_VGA_SLOT: usize = 0x02;
const OLD_RNG_SLOT: usize = 0x1f;

/// Interfaces of Hyper-V that Windows uses, so that it does not stop with an error when its processors have to wait. The state of
/// these is in the processors' registers and the guest's memory, which checkpoints carry. Emulated processors have none of them.
const HYPER_V: &str = ",hv-relaxed,hv-vapic,hv-spinlocks=0x1fff,hv-time";
/// With these, an idle Windows does not use emulated timers. The interrupt controller (`hv-synic`) has pages of its own, which
/// QEMU before 10.0 would leave behind.
const HYPER_V_TIMERS: &str = ",hv-vpindex,hv-synic,hv-stimer,hv-tlbflush,hv-ipi";
const HYPER_V_TIMERS_SINCE: (u32, u32) = (10, 0);

/// QEMU's name for the block node of the disk with this number.
#[must_use]
pub fn disk_node(place: usize) -> String {
    format!("disk-{place}")
}

/// QEMU's name for the NIC with this number.
#[must_use]
pub fn nic_name(place: usize) -> String {
    format!("nic-{place}")
}

/// Files that QEMU gets as open descriptors, since its user may not be able to walk to them: names under which QEMU
/// finds them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct OpenFiles {
    /// Number of the descriptor to which the guest's serial console is logged, open for appending.
    pub serial_log: i32,
    pub kernel: Option<String>,
    pub initrd: Option<String>,
    /// Number of the descriptor.
    pub iso: Option<i32>,
    /// Number of the descriptor.
    pub driver_cd: Option<i32>,
    pub uefi: Option<OpenUefi>,
    /// Number of the descriptor of tracked memory.
    pub ram: Option<i32>,
    /// Whether QEMU is to share its other RAM blocks: `None`, it can't.
    pub other_blocks: Option<OtherBlocks>,
    /// Numbers of the descriptors of TAP devices, by the places of their NICs. Other NICs have a stream socket.
    pub taps: BTreeMap<usize, i32>,
    /// Number of the descriptor of the TPM's control channel.
    pub tpm: Option<i32>,
}

/// UEFI's two flash devices.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct OpenUefi {
    pub code: String,
    pub variables: Variables,
}

/// Where UEFI's variables are.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Variables {
    /// In the first bytes of a disk that is served on this socket.
    Disk { socket: PathBuf, bytes: u64 },
    /// In a file of this host: number of the descriptor.
    File(i32),
    /// Nowhere, for a QEMU that never runs its guest.
    Empty { bytes: u64 },
}

/// Sets of descriptors (`-add-fd`), by what is in them.
const ISO_SET: u32 = 1;
const UEFI_VARIABLES_SET: u32 = 2;
const SERIAL_LOG_SET: u32 = 3;
const DRIVER_CD_SET: u32 = 4;

struct Arguments(Vec<OsString>);

impl Arguments {
    fn flag(&mut self, flag: &str) {
        self.0.push(flag.into());
    }

    fn option(&mut self, option: &str, value: impl Into<OsString>) {
        self.0.push(option.into());
        self.0.push(value.into());
    }

    /// JSON needs no escaping of commas and equals signs.
    fn json(&mut self, option: &str, value: &Value) {
        self.option(option, value.to_string());
    }
}

/// QEMU's arguments for `spec`.
pub(crate) fn command_line(
    qemu: &Qemu,
    accelerator: &Accelerator,
    spec: &GuestSpec,
    files: &OpenFiles,
) -> Vec<OsString> {
    let mut arguments = Arguments(Vec::new());
    machine(&mut arguments, qemu, accelerator, spec, files);
    consoles(&mut arguments, spec, files);
    boot(&mut arguments, spec, files);
    if spec.system == GuestSystem::Windows {
        devices::add_tablet(&mut arguments, spec);
    }
    if spec.has_bridge {
        devices::add_bridge(&mut arguments, spec);
    }
    for disk in &spec.disks {
        devices::add_disk(&mut arguments, spec, disk);
    }
    for nic in &spec.nics {
        devices::add_nic(&mut arguments, spec, *nic, files.taps.get(&nic.place).copied());
    }
    if spec.agent_port {
        devices::add_agent_port(&mut arguments, spec);
    }
    if let Some(id) = spec.generation_id {
        arguments.json("-device", &json!({"driver": "vmgenid", "guid": id}));
    }
    if spec.extras.watchdog {
        devices::add_watchdog(&mut arguments, spec);
    }
    if let Some(control) = files.tpm {
        devices::add_tpm(&mut arguments, control);
    }
    match spec.start {
        StartState::Running | StartState::Throwaway => {}
        StartState::Stopped => arguments.flag("-S"),
        StartState::Waiting | StartState::Never => {
            arguments.flag("-S");
            arguments.option("-incoming", "defer");
        }
    }
    arguments.0
}

fn machine(arguments: &mut Arguments, qemu: &Qemu, accelerator: &Accelerator, spec: &GuestSpec, files: &OpenFiles) {
    for dir in &qemu.data_dirs {
        arguments.option("-L", dir);
    }
    for flag in ["-nodefaults", "-no-user-config"] {
        arguments.flag(flag);
    }
    // Commas separate; a doubled one stands for itself.
    arguments.option("-name", format!("guest={},debug-threads=on", spec.name.replace(',', ",,")));
    arguments.option("-uuid", spec.uuid.to_string());
    let flash = if files.uefi.is_some() { ",pflash0=uefi-code,pflash1=uefi-variables" } else { "" };
    let mut machine = spec.machine_type();
    if spec.extras.secure_boot {
        // Only the firmware, in system management mode, can change the keys then.
        machine.push_str(",smm=on");
        arguments.option("-global", "driver=cfi.pflash01,property=secure,value=on");
    }
    let shared = if files.other_blocks == Some(OtherBlocks::Shared) { ",aux-ram-share=on" } else { "" };
    arguments.option("-machine", format!("{machine},memory-backend=ram,vmport=off,dump-guest-core=off{shared}{flash}"));
    arguments.option("-accel", accelerator.option());
    let (interfaces, clock) = match spec.system {
        GuestSystem::Linux => ("", "utc"),
        GuestSystem::Windows => (HYPER_V, "localtime"),
    };
    let is_new = machine_version(&spec.machine).is_some_and(|version| version >= HYPER_V_TIMERS_SINCE);
    let timers = if spec.system == GuestSystem::Windows && spec.has_timers && is_new { HYPER_V_TIMERS } else { "" };
    // The guests of a guest write memory that checkpoints do not see.
    let nested = if *accelerator == Accelerator::Kvm { ",vmx=off,svm=off" } else { "" };
    // QEMU leaves out the features that the host lacks. A guest that boots can do without them, but not one that continues.
    let continues = matches!(spec.start, StartState::Waiting | StartState::Never);
    let enforce = if continues && processor::is_exact(&spec.cpu_model) { ",enforce=on" } else { "" };
    arguments.option("-cpu", format!("{}{interfaces}{timers}{nested}{enforce}", spec.cpu_model));
    let vcpus = spec.vcpus;
    arguments.option("-smp", format!("{vcpus},maxcpus={vcpus},sockets=1,cores={vcpus},threads=1"));
    arguments.option("-m", format!("{}M", spec.memory_mib));
    add_memory(arguments, spec, files);
    arguments.option("-rtc", format!("base={clock},clock=host"));
    // Guests that suspend themselves would have to be woken by hand.
    let power = if spec.has_old_chipset() { "PIIX4_PM" } else { "ICH9-LPC" };
    for sleep in ["disable_s3=1", "disable_s4=1"] {
        arguments.option("-global", format!("{power}.{sleep}"));
    }
    if matches!(accelerator, Accelerator::Tcg { .. }) && files.ram.is_some() {
        // Each pause for a checkpoint would take these away and put them back, and the emulated processors' translations with them.
        for device in ["virtio-blk-pci", "virtio-net-pci", "virtio-rng-pci"] {
            arguments.option("-global", format!("{device}.ioeventfd=off"));
        }
    }
    // An emulated guest can miss a kick, and with an event index its queue would never go on (ADR 9). A guest that continues keeps the
    // features that it has chosen, so its QEMU must offer them all.
    if matches!(accelerator, Accelerator::Tcg { .. }) && !continues {
        arguments.option("-global", "virtio-device.event_idx=off");
    }
    if *accelerator == Accelerator::Kvm {
        serve_disks(arguments, spec);
    }
    arguments.option("-sandbox", "on,obsolete=deny,elevateprivileges=deny,spawn=deny,resourcecontrol=deny");
    arguments.option("-msg", "timestamp=on");
    if spec.system == GuestSystem::Linux {
        arguments.json("-object", &json!({"qom-type": "rng-builtin", "id": "entropy"}));
        let number = if spec.has_old_chipset() { OLD_RNG_SLOT } else { RNG_SLOT };
        devices::add_to_root(arguments, spec, number, json!({"driver": "virtio-rng-pci", "rng": "entropy"}));
    }
}

/// Chooses the thread that takes the requests of virtio disks under KVM. It is no part of the device state.
fn serve_disks(arguments: &mut Arguments, spec: &GuestSpec) {
    if spec.is_paused_often {
        // The guest's processors do it. Otherwise each pause would make seven calls into KVM for the interrupts of each disk.
        arguments.option("-global", "virtio-blk-pci.ioeventfd=off");
    } else if spec.disk_bus() == DiskBus::Virtio {
        // The main thread has the network and the screen. While a thread polls, it tells the guest not to announce requests. A
        // checkpoint could keep that order, and a QEMU without the thread would never take it back.
        arguments.option("-object", "iothread,id=disks,poll-max-ns=0");
        arguments.option("-global", "virtio-blk-pci.iothread=disks");
    }
}

/// A file that another process can map: Level 3 reads the guest's memory there.
fn add_memory(arguments: &mut Arguments, spec: &GuestSpec, files: &OpenFiles) {
    let bytes = spec.memory_bytes();
    let object = match files.ram {
        None => json!({"qom-type": "memory-backend-memfd", "id": "ram", "size": bytes, "share": true}),
        Some(fd) => {
            let path = format!("/proc/self/fd/{fd}");
            let mut file =
                json!({"qom-type": "memory-backend-file", "id": "ram", "size": bytes, "share": true, "mem-path": path});
            if spec.start == StartState::Never {
                (file["share"], file["reserve"]) = (false.into(), false.into());
            }
            file
        }
    };
    arguments.json("-object", &object);
}

/// Sockets by their names in QEMU's working directory.
fn consoles(arguments: &mut Arguments, spec: &GuestSpec, files: &OpenFiles) {
    arguments.option("-chardev", "socket,id=qmp,path=qmp.sock,server=on,wait=off");
    arguments.option("-qmp", "chardev:qmp");
    for (id, socket) in [("checkpoint", CHECKPOINT_SOCKET), ("save", SAVE_SOCKET)] {
        arguments.option("-chardev", format!("socket,id={id},path={socket},server=on,wait=off"));
        arguments.option("-qmp", format!("chardev:{id}"));
    }
    // Without `logappend`, QEMU would look for a descriptor that is not open for appending, and the log could not be cut meanwhile.
    arguments.option("-add-fd", format!("fd={},set={SERIAL_LOG_SET}", files.serial_log));
    let log = format!("logfile=/dev/fdset/{SERIAL_LOG_SET},logappend=on");
    arguments.option("-chardev", format!("socket,id=serial-0,path=serial.sock,server=on,wait=off,{log}"));
    arguments.option("-serial", "chardev:serial-0");
    let number = if spec.has_old_chipset() { OLD_VGA_SLOT } else { VGA_SLOT };
    devices::add_to_root(arguments, spec, number, json!({"driver": "VGA"}));
    arguments.option("-display", "none");
    arguments.option("-vnc", "unix:vnc.sock");
}

fn boot(arguments: &mut Arguments, spec: &GuestSpec, files: &OpenFiles) {
    arguments.option("-boot", "menu=off,strict=on");
    // A QEMU that has continued a guest from a checkpoint may lack the firmware that a reset needs. So a reset ends QEMU, and the pool
    // master starts the guest again.
    arguments.option("-action", "reboot=shutdown");
    arguments.option("-trace", crate::log::SHUTDOWN_TRACE);
    if let Some(uefi) = &files.uefi {
        let code = json!({"driver": "file", "filename": uefi.code});
        let code = json!({"driver": "raw", "node-name": "uefi-code", "read-only": true, "file": code});
        arguments.json("-blockdev", &code);
        let variables = match &uefi.variables {
            Variables::Disk { socket, bytes } => {
                let file = nbd_node("firmware-disk", socket);
                json!({"driver": "raw", "node-name": "uefi-variables", "size": bytes, "file": file})
            }
            Variables::Empty { bytes } => empty_node("uefi-variables", *bytes),
            Variables::File(fd) => {
                let file = add_fd(arguments, *fd, UEFI_VARIABLES_SET);
                json!({"driver": "raw", "node-name": "uefi-variables", "file": file})
            }
        };
        arguments.json("-blockdev", &variables);
    }
    cd_drives(arguments, spec, files);
    if let Some(kernel) = &files.kernel {
        arguments.option("-kernel", kernel);
    }
    if let Some(initrd) = &files.initrd {
        arguments.option("-initrd", initrd);
    }
    if let BootSource::Kernel { command_line, .. } = &spec.boot {
        arguments.option("-append", command_line);
    }
}

fn cd_drives(arguments: &mut Arguments, spec: &GuestSpec, files: &OpenFiles) {
    let (iso, boot_index) = match &spec.boot {
        BootSource::IsoFirst(iso) => (Some(iso), CD_FIRST_BOOT_INDEX),
        BootSource::Iso(iso) => (Some(iso), CD_BOOT_INDEX),
        BootSource::Disk | BootSource::Kernel { .. } => (None, CD_BOOT_INDEX),
    };
    let first = (CdDrive::First, files.iso, iso, "iso");
    for (drive, fd, path, fixed_node) in
        [first, (CdDrive::Second, files.driver_cd, spec.driver_cd.as_ref(), "driver-cd")]
    {
        let (has_tray, mut device) = (spec.trays.contains(&drive), json!({"driver": "ide-cd"}));
        if let Some(fd) = fd {
            let node = path.filter(|_| has_tray).map_or_else(|| fixed_node.to_owned(), |path| cds::node(drive, path));
            let file = add_fd(arguments, fd, set_of_cd(drive));
            arguments.json("-blockdev", &json!({"driver": "raw", "node-name": node, "read-only": true, "file": file}));
            device["drive"] = json!(node);
            // Firmware looks only into a drive with a boot index.
            if drive == CdDrive::First {
                device["bootindex"] = json!(boot_index);
            }
        }
        if has_tray {
            device["id"] = json!(cds::device(drive));
        }
        if has_tray || fd.is_some() {
            devices::add_cd_drive(arguments, spec, drive, device);
        }
    }
}

/// The set of descriptors with the CD that a guest is started with.
pub(crate) fn set_of_cd(drive: CdDrive) -> u32 {
    match drive {
        CdDrive::First => ISO_SET,
        CdDrive::Second => DRIVER_CD_SET,
    }
}

/// Hands over an inherited descriptor, and names the file behind it for `-blockdev`.
fn add_fd(arguments: &mut Arguments, fd: i32, set: u32) -> Value {
    arguments.option("-add-fd", format!("fd={fd},set={set}"));
    file_in_set(set.into())
}

pub(crate) fn file_in_set(set: u64) -> Value {
    json!({"driver": "file", "filename": format!("/dev/fdset/{set}"), "locking": "off"})
}

/// A block node that is a client of a disk server.
fn nbd_node(name: &str, socket: &Path) -> Value {
    json!({
        "driver": "nbd", "node-name": name, "server": {"type": "unix", "path": socket}, "discard": "unmap",
        "reconnect-delay": DISK_RECONNECT_TIME_MAX.as_secs(), "open-timeout": DISK_OPEN_TIME_MAX.as_secs(),
    })
}

/// A block node that reads as zeroes and keeps nothing.
fn empty_node(name: &str, bytes: u64) -> Value {
    json!({"driver": "null-co", "node-name": name, "size": bytes, "read-zeroes": true})
}

fn slot(number: usize) -> String {
    format!("{number:#x}")
}
