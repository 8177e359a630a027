//! What a guest is made of, with every file and socket named: what QEMU's command line is made of.

use std::path::{Path, PathBuf};

use ev_types::ids::MacAddress;
use ev_types::vm::{
    Boot, Bus, CdDrive, DiskBus, DiskConfig, Extras, FIRMWARE_DISK_PLACE, Firmware, GuestSystem, Level, NicConfig,
    NicModel, Vm,
};
use uuid::Uuid;

use crate::ram::TrackedMemory;
use crate::user::QemuUser;

/// Folder, below the VM's run folder, that belongs to QEMU's user: QEMU makes its sockets there, and it is QEMU's
/// working directory. QEMU can't touch anything else in the run folder, `am.sock` among it.
pub const QEMU_DIR: &str = "qemu";

/// Process id of QEMU, in the run folder.
pub const PID_FILE: &str = "qemu.pid";
/// Checkpoints' own QMPs, in [`QEMU_DIR`]: to stop the guest and let it go on, and to have its devices saved.
pub(crate) const CHECKPOINT_SOCKET: &str = "ckpt.sock";
pub(crate) const SAVE_SOCKET: &str = "save.sock";
/// Where a waiting QEMU listens for its device state, in [`QEMU_DIR`].
pub(crate) const INCOMING_SOCKET: &str = "incoming.sock";

/// The port of the guest agent, in [`QEMU_DIR`].
pub(crate) const AGENT_SOCKET: &str = "agent.sock";

/// Where a VM's files and sockets are on this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestPaths {
    /// Volatile folder: sockets, `qemu.pid`, QEMU's log.
    pub run_dir: PathBuf,
    /// Durable folder: replicas of the disks, and UEFI variables that are not on a firmware disk.
    pub state_dir: PathBuf,
    /// Folder of library files, named by their hash.
    pub library_dir: PathBuf,
}

impl GuestPaths {
    /// QEMU's own folder, owned by QEMU's user.
    #[must_use]
    pub fn qemu_dir(&self) -> PathBuf {
        self.run_dir.join(QEMU_DIR)
    }

    /// QMP. This and the other sockets of QEMU are links in the run folder to sockets in [`Self::qemu_dir`].
    #[must_use]
    pub fn qmp(&self) -> PathBuf {
        self.run_dir.join("qmp.sock")
    }

    /// A second QMP, for checkpoints alone, so that they don't wait for other commands.
    #[must_use]
    pub fn checkpoint_qmp(&self) -> PathBuf {
        self.run_dir.join(CHECKPOINT_SOCKET)
    }

    /// A third one, on which the command that saves the devices can lie ready while others are carried out.
    #[must_use]
    pub fn save_qmp(&self) -> PathBuf {
        self.run_dir.join(SAVE_SOCKET)
    }

    /// Serial console; one client at a time.
    #[must_use]
    pub fn serial(&self) -> PathBuf {
        self.run_dir.join("serial.sock")
    }

    /// What the guest wrote to its serial console, the last part of it. QEMU gets it as an open descriptor.
    #[must_use]
    pub fn serial_log(&self) -> PathBuf {
        self.run_dir.join("serial.log")
    }

    /// Screen (RFB protocol).
    #[must_use]
    pub fn vnc(&self) -> PathBuf {
        self.run_dir.join("vnc.sock")
    }

    /// Where a QEMU that waits listens for the device state.
    #[must_use]
    pub fn incoming(&self) -> PathBuf {
        self.run_dir.join(INCOMING_SOCKET)
    }

    /// Port of the guest agent ([`crate::agent`]); one client at a time.
    #[must_use]
    pub fn agent(&self) -> PathBuf {
        self.run_dir.join(AGENT_SOCKET)
    }

    /// Frames of NIC `index`; QEMU listens.
    #[must_use]
    pub fn nic(&self, index: usize) -> PathBuf {
        self.run_dir.join(format!("nic-{index}.sock"))
    }

    /// NBD server of disk `index`; `ev-am` listens and lets QEMU's user connect (see
    /// [`crate::guest::allow_connect`]).
    #[must_use]
    pub fn nbd(&self, index: usize) -> PathBuf {
        self.run_dir.join(format!("nbd-{index}.sock"))
    }

    /// Process id of QEMU; locked (flock) for as long as that process lives.
    #[must_use]
    pub fn pid_file(&self) -> PathBuf {
        self.run_dir.join(PID_FILE)
    }

    /// What QEMU itself says.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.run_dir.join("qemu.log")
    }

    /// UEFI variables of a VM without a firmware disk.
    #[must_use]
    pub fn uefi_vars(&self) -> PathBuf {
        self.state_dir.join("uefi-vars.fd")
    }

    /// A file of the pool's library.
    #[must_use]
    pub fn library(&self, blake3: &str) -> PathBuf {
        self.library_dir.join(blake3)
    }
}

/// Where the guest's first instruction comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BootSource {
    /// The first disk.
    Disk,
    /// The first disk, then a CD-ROM image: firmware goes on to it while the disk has nothing to boot.
    Iso(PathBuf),
    /// A CD-ROM image, then the first disk.
    IsoFirst(PathBuf),
    /// A Linux kernel handed over directly.
    #[allow(missing_docs)]
    Kernel { kernel: PathBuf, initrd: Option<PathBuf>, command_line: String },
}

/// Whether the guest's processors run from the start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StartState {
    /// At once.
    Running,
    /// Only after [`crate::Qmp::cont`].
    Stopped,
    /// Only after a device state was loaded and [`crate::Qmp::cont`]: the guest continues from a checkpoint
    /// ([`crate::checkpoint::Standby`]), and its memory is left as it is.
    Waiting,
    /// Never. This QEMU only shows that a device state can be loaded ([`crate::checkpoint::Spare`]). Its disks are empty, and it
    /// can't change the memory file.
    Never,
    /// At once, and QEMU ends with the thread that has started it ([`crate::throwaway`]).
    Throwaway,
}

/// One virtual disk, served over NBD on a unix socket.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DiskSource {
    /// The server's socket.
    pub nbd_socket: PathBuf,
    /// Serial number that the guest sees: at most [`DISK_SERIAL_MAX`] bytes.
    pub serial: String,
    /// Its number among the VM's disks, which decides its slot.
    pub place: usize,
    /// Where its slot is.
    pub bus: Bus,
}

impl DiskSource {
    pub(crate) fn of(disk: &DiskConfig, paths: &GuestPaths) -> Self {
        Self {
            nbd_socket: paths.nbd(disk.place),
            serial: disk.id.0.simple().to_string().chars().take(DISK_SERIAL_MAX).collect(),
            place: disk.place,
            bus: disk.bus,
        }
    }
}

/// One virtual NIC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct NicSource {
    /// Its address.
    pub mac: MacAddress,
    /// Its number among the VM's NICs, which decides its slot and names its socket.
    pub place: usize,
    /// Where its slot is.
    pub bus: Bus,
}

impl From<&NicConfig> for NicSource {
    fn from(nic: &NicConfig) -> Self {
        Self { mac: nic.mac, place: nic.place, bus: nic.bus }
    }
}

/// The disk with the variables of UEFI, served over NBD. QEMU shows them to the guest as flash memory. The state of a TPM can follow them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FirmwareDisk {
    /// The server's socket.
    pub nbd_socket: PathBuf,
    /// Says which firmware it belongs to.
    pub size_bytes: u64,
}

/// Longest serial number of a virtio disk, in bytes (Virtio 1.2, 5.2.6: `VIRTIO_BLK_ID_BYTES`). SATA disks have the same limit.
pub const DISK_SERIAL_MAX: usize = 20;

/// What a guest's memory is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Memory {
    /// A memory file that QEMU makes for itself.
    Own,
    /// A memory file of ours, whose written pages the kernel notes: what Level 3 needs.
    Tracked(TrackedMemory),
}

/// A guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GuestSpec {
    /// Name, for people (`ps`, window titles).
    pub name: String,
    /// The VM's id; the guest sees it as its SMBIOS UUID.
    pub uuid: Uuid,
    /// Versioned machine type, such as `pc-q35-7.2`.
    pub machine: String,
    /// QEMU's name of the processor model.
    pub cpu_model: String,
    /// Virtual processors.
    pub vcpus: u16,
    /// Memory.
    pub memory_mib: u32,
    /// How that memory is held.
    pub memory: Memory,
    /// Firmware.
    pub firmware: Firmware,
    /// (UEFI) Its variables. `None`: they are in [`GuestPaths::uefi_vars`], on this host alone.
    pub firmware_disk: Option<FirmwareDisk>,
    /// Where it boots from.
    pub boot: BootSource,
    /// The system that its devices are made for.
    pub system: GuestSystem,
    /// Whether it has a PCI bridge, behind which it can get devices while it runs.
    pub has_bridge: bool,
    /// Disks, by their places.
    pub disks: Vec<DiskSource>,
    /// NICs, by their places.
    pub nics: Vec<NicSource>,
    /// What kind of NICs.
    pub nic_model: NicModel,
    /// Whether virtio NICs have offloads, where the host allows that.
    pub has_offloads: bool,
    /// Whether Windows gets the timers of Hyper-V, where the machine type allows that.
    pub has_timers: bool,
    /// Tells Windows that its disks have gone back, by a new value.
    pub generation_id: Option<Uuid>,
    /// Whether Secure Boot gets Microsoft's certificates of 2023 before the guest boots.
    pub certificates_2023: bool,
    /// Its disk controller, Secure Boot, TPM and watchdog.
    pub extras: Extras,
    /// The CD-ROM image in a second drive, from which it never boots.
    pub driver_cd: Option<PathBuf>,
    /// The drives that can get another CD while it runs. It has them also without a CD.
    pub trays: Vec<CdDrive>,
    /// Whether a guest agent finds a port.
    pub agent_port: bool,
    /// Whether it is at Level 3 from its start. Short pauses then count more than the speed of its disks.
    pub is_paused_often: bool,
    /// Whether it runs at once.
    pub start: StartState,
    /// Its files.
    pub paths: GuestPaths,
    /// Unprivileged user that QEMU runs as. `root` is refused.
    pub user: QemuUser,
    /// The control group below which QEMU gets one with limits. `None`: QEMU has no limits.
    pub control_group: Option<PathBuf>,
}

impl GuestSpec {
    /// Size of the memory, in bytes.
    #[must_use]
    pub fn memory_bytes(&self) -> u64 {
        u64::from(self.memory_mib) << 20
    }

    /// Names its control group. A throw-away guest must not share the limits of the VM that it copies.
    pub(crate) fn group(&self) -> Uuid {
        if self.start == StartState::Throwaway { crate::throwaway::GROUP } else { self.uuid }
    }

    pub(crate) fn disk_bus(&self) -> DiskBus {
        self.extras.disk_bus.unwrap_or(DiskBus::of(self.system))
    }

    /// Whether it has the chipset i440FX instead of Q35. Only that one has IDE, and Windows XP knows no other.
    pub(crate) fn has_old_chipset(&self) -> bool {
        self.disk_bus() == DiskBus::Ide
    }

    /// The machine type that QEMU is told: that of the guest's chipset, in the VM's version.
    pub(crate) fn machine_type(&self) -> String {
        if self.has_old_chipset() { self.machine.replace("q35", "i440fx") } else { self.machine.clone() }
    }

    /// The guest of `vm` on this host, with the devices that it has now.
    #[must_use]
    pub fn of_vm(vm: &Vm, paths: GuestPaths, user: QemuUser) -> Self {
        let config = &vm.config;
        let disks = config.disks.iter().filter(|disk| disk.presence.is_now());
        let nics = config.nics.iter().filter(|nic| nic.presence.is_now());
        Self {
            name: vm.name.clone(),
            uuid: vm.id.0,
            machine: config.machine.clone(),
            cpu_model: config.cpu_model.clone(),
            vcpus: config.vcpus,
            memory_mib: config.memory_mib,
            memory: Memory::Own,
            firmware: config.firmware,
            firmware_disk: config
                .firmware_disk
                .as_ref()
                .map(|disk| FirmwareDisk { nbd_socket: paths.nbd(FIRMWARE_DISK_PLACE), size_bytes: disk.size_bytes }),
            boot: boot_source(&config.boot, &paths),
            system: config.system,
            has_bridge: config.devices.has_bridge,
            disks: disks.map(|disk| DiskSource::of(disk, &paths)).collect(),
            nics: nics.map(NicSource::from).collect(),
            nic_model: config.devices.nic_model,
            has_offloads: config.devices.has_offloads,
            has_timers: config.devices.has_timers,
            generation_id: config.devices.generation_seed.map(|seed| generation_id(vm.id.0, seed)),
            certificates_2023: config.devices.certificates_2023,
            extras: config.devices.extras,
            driver_cd: config.devices.driver_cd.as_ref().map(|cd| paths.library(&cd.blake3)),
            trays: CdDrive::BOTH.into_iter().filter(|drive| config.has_tray(*drive)).collect(),
            agent_port: config.agent_port,
            is_paused_often: vm.level == Level::System,
            start: StartState::Running,
            user,
            control_group: None,
            paths,
        }
    }
}

/// Guests also seed their random numbers with it, so each bit must change with the seed.
fn generation_id(vm: Uuid, seed: u64) -> Uuid {
    let mut id = [0; 16];
    blake3::Hasher::new().update(vm.as_bytes()).update(&seed.to_le_bytes()).finalize_xof().fill(&mut id);
    Uuid::from_bytes(id)
}

fn boot_source(boot: &Boot, paths: &GuestPaths) -> BootSource {
    match boot {
        Boot::Disk => BootSource::Disk,
        Boot::Iso(iso) => BootSource::Iso(paths.library(&iso.blake3)),
        Boot::IsoFirst(iso) => BootSource::IsoFirst(paths.library(&iso.blake3)),
        Boot::Kernel { kernel, initrd, command_line } => BootSource::Kernel {
            kernel: paths.library(&kernel.blake3),
            initrd: initrd.as_ref().map(|initrd| paths.library(&initrd.blake3)),
            command_line: command_line.clone(),
        },
    }
}

/// `path` relative to QEMU's working directory if it lies in the run folder: unix socket paths are limited to 107
/// bytes, and QEMU's user need not be able to walk down to the run folder.
pub(crate) fn from_qemu_dir(paths: &GuestPaths, path: &Path) -> PathBuf {
    match path.strip_prefix(&paths.run_dir) {
        Ok(below) => Path::new("..").join(below),
        Err(_) => path.to_owned(),
    }
}
