//! What a VM is: its hardware as configured, its level, where it lives, what it is wished to do.

mod cds;
mod devices;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

pub use cds::{CdDrive, Trays};
pub use devices::{Bus, DISKS_MAX, Device, DiskConfig, NICS_MAX, NicConfig, Presence, RemovedDisk};

use crate::authority::{Authority, Power};
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, SnapshotId, VmId};

/// Place of the firmware disk among a VM's disks: after the last place that a disk on the guest's bus can have.
pub const FIRMWARE_DISK_PLACE: usize = DISKS_MAX;
/// Disks are addressed in sectors of this many bytes; sizes are multiples of it.
pub const SECTOR_BYTES: u64 = 512;

/// How far a VM is protected.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level {
    /// Level 0: runs on one host and stays down with it.
    Unprotected,
    /// Level 1: restarted on the other host when its host dies.
    Restart,
    /// Level 2: disks and network exist on both hosts; a failed one is served through the other.
    Component,
    /// Level 3: memory and processors too; the guest goes on at the other host when its own dies.
    System,
}

impl Level {
    /// The number by which users name the level.
    #[must_use]
    pub fn number(self) -> u8 {
        match self {
            Self::Unprotected => 0,
            Self::Restart => 1,
            Self::Component => 2,
            Self::System => 3,
        }
    }
}

/// Firmware that the guest boots with.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Firmware {
    /// SeaBIOS.
    Bios,
    /// OVMF, with its variables on a disk of their own.
    Uefi,
}

/// A file of the pool's library (ISO image, kernel, initrd), named by its content: every host that may run the VM
/// keeps a copy.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LibraryFile {
    /// Name it was uploaded under, for people.
    pub name: String,
    /// BLAKE3 of the content, 64 hexadecimal digits; also the file's name in the library folder.
    pub blake3: String,
    /// Length of the content.
    pub size_bytes: u64,
}

/// Where the guest's first instruction comes from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Boot {
    /// The first disk.
    Disk,
    /// The first disk, or this CD-ROM image while the disk has nothing to boot.
    Iso(LibraryFile),
    /// This CD-ROM image, then the first disk. Valid for one start: the next one has [`Boot::Iso`] again.
    IsoFirst(LibraryFile),
    /// A Linux kernel handed over directly.
    Kernel { kernel: LibraryFile, initrd: Option<LibraryFile>, command_line: String },
}

/// The system that a VM's devices are made for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuestSystem {
    /// Linux, or another one with drivers for virtio devices.
    #[default]
    Linux,
    /// Comes without such drivers, and keeps its hardware clock in local time.
    Windows,
}

/// Format of the disks of an exported VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskFormat {
    /// Compressed with zstd, which is several times as fast as the other one.
    Qcow2,
    /// As other products read it: with all data in one compressed stream.
    Vmdk,
}

impl DiskFormat {
    /// The ending of the files' names.
    #[must_use]
    pub fn ending(self) -> &'static str {
        match self {
            Self::Qcow2 => "qcow2",
            Self::Vmdk => "vmdk",
        }
    }
}

/// What kind of network adapter the guest sees.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NicModel {
    #[default]
    Virtio,
    /// Windows has a driver for it.
    Intel,
    /// Windows XP has a driver for it.
    Realtek,
}

/// The controller by which the guest sees its disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum DiskBus {
    Virtio,
    Sata,
    /// The guest gets the older chipset, which has it.
    Ide,
}

impl DiskBus {
    /// The one that a system gets if nobody chooses.
    #[must_use]
    pub fn of(system: GuestSystem) -> Self {
        match system {
            GuestSystem::Linux => Self::Virtio,
            GuestSystem::Windows => Self::Sata,
        }
    }

    /// For people.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Virtio => "virtio",
            Self::Sata => "SATA",
            Self::Ide => "IDE",
        }
    }
}

/// Disks with a lower number are on IDE. The fourth place there is for the CD, and further disks are SATA disks.
pub const IDE_DISKS_MAX: usize = 3;
/// The end of a firmware disk that is longer than this has the state of a TPM.
pub const TPM_AREA_BYTES: u64 = 1 << 20;

/// The part of a firmware disk of this size that has the variables of UEFI.
#[must_use]
pub fn variables_part(disk_bytes: u64) -> u64 {
    if disk_bytes > TPM_AREA_BYTES { disk_bytes - TPM_AREA_BYTES } else { disk_bytes }
}

/// Devices that a VM has only if somebody asks for them, or if it had them before its import.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Extras {
    /// `None`: the one of its system.
    pub disk_bus: Option<DiskBus>,
    /// UEFI starts only boot loaders that Microsoft has signed. It is chosen when the VM is created.
    pub secure_boot: bool,
    /// A TPM 2.0. A VM never loses it.
    pub tpm: bool,
    /// A device that restarts the guest when the guest stops feeding it.
    pub watchdog: bool,
}

/// Devices that can be changed later. A guest that runs keeps those that it was started with.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Devices {
    /// Of all NICs.
    pub nic_model: NicModel,
    /// In a CD-ROM drive of its own, so that an installer finds drivers beside its own CD-ROM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub driver_cd: Option<LibraryFile>,
    /// The guest has a PCI bridge, behind which it gets devices while it runs.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_bridge: bool,
    /// Its virtio NICs let the guest leave checksums and the cutting of TCP segments to the host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_offloads: bool,
    /// Windows gets the timers of Hyper-V, if the machine type is that of QEMU 10.0 or newer.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_timers: bool,
    #[serde(default, skip_serializing_if = "is_default")]
    pub extras: Extras,
    #[serde(default, skip_serializing_if = "is_default")]
    pub trays: Trays,
    /// The VM was created with other MAC addresses than the system on its disks knows.
    #[serde(default, skip_serializing_if = "is_default")]
    pub has_new_macs: bool,
    /// The guest's generation ID is made from this number, which changes whenever its disks go back. `None`: it has no such ID.
    #[serde(default, skip_serializing_if = "is_default")]
    pub generation_seed: Option<u64>,
    /// Each start adds those of Microsoft's certificates of 2023 that Secure Boot lacks.
    #[serde(default, skip_serializing_if = "is_default")]
    pub certificates_2023: bool,
}

impl Devices {
    /// Whether a program needs [`FeatureLevel::GUESTS_OF_TODAY`] for them.
    #[must_use]
    pub fn are_of_today(&self) -> bool {
        self.certificates_2023 || self.has_new_macs || self.generation_seed.is_some()
    }

    /// Whether a program needs [`FeatureLevel::EXTRA_DEVICES`] for them.
    #[must_use]
    pub fn are_extra(&self) -> bool {
        self.has_timers || !is_default(&self.extras) || self.nic_model == NicModel::Realtek
    }
}

/// Processors and memory.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Size {
    pub vcpus: u16,
    pub memory_mib: u32,
}

/// The guest's hardware.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct VmConfig {
    pub vcpus: u16,
    pub memory_mib: u32,
    pub firmware: Firmware,
    /// Versioned QEMU machine type, such as `pc-q35-7.2`: the same on both hosts, for life.
    pub machine: String,
    /// QEMU processor model, such as `Nehalem` or `EPYC-Rome-v2,+ibpb`: see `ev_core::processor`.
    pub cpu_model: String,
    pub boot: Boot,
    /// By their places.
    #[serde(deserialize_with = "devices::with_places")]
    pub disks: Vec<DiskConfig>,
    /// (UEFI) Holds the firmware's variables. It is mirrored like the others, and the guest sees it as flash memory. `None`: each host
    /// has variables of its own, as VMs had before feature level 2.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub firmware_disk: Option<DiskConfig>,
    /// By their places.
    #[serde(deserialize_with = "devices::with_places")]
    pub nics: Vec<NicConfig>,
    /// Lower starts earlier; VMs of one order start side by side.
    pub start_order: u32,
    /// The VM keeps this value for its whole life.
    #[serde(default, skip_serializing_if = "is_default")]
    pub system: GuestSystem,
    #[serde(default, skip_serializing_if = "is_default")]
    pub devices: Devices,
    /// The guest has a port for the QEMU guest agent, from its next start on if all members know of it.
    #[serde(default, skip_serializing_if = "is_default")]
    pub agent_port: bool,
}

/// Older members see no field that they don't know, unless it means something.
fn is_default<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

impl VmConfig {
    /// Everything that is mirrored, each disk with its place.
    pub fn all_disks(&self) -> impl Iterator<Item = (usize, &DiskConfig)> {
        let disks = self.disks.iter().map(|disk| (disk.place, disk));
        disks.chain(self.firmware_disk.iter().map(|disk| (FIRMWARE_DISK_PLACE, disk)))
    }

    /// The controller of its disks.
    #[must_use]
    pub fn disk_bus(&self) -> DiskBus {
        self.devices.extras.disk_bus.unwrap_or(DiskBus::of(self.system))
    }

    /// The place of a disk.
    #[must_use]
    pub fn place_of(&self, id: DiskId) -> Option<usize> {
        self.all_disks().find(|(_, disk)| disk.id == id).map(|(place, _)| place)
    }

    /// The feature level that a member needs to know all of it.
    #[must_use]
    pub fn needs(&self) -> FeatureLevel {
        if self.devices.trays != Trays::None {
            FeatureLevel::CD_CHANGES
        } else if self.devices.are_of_today() {
            FeatureLevel::GUESTS_OF_TODAY
        } else if self.devices.are_extra() {
            FeatureLevel::EXTRA_DEVICES
        } else if self.devices.has_offloads {
            FeatureLevel::OFFLOADS
        } else if self.cpu_model.contains(',') {
            // An older program takes all of the model for a name.
            FeatureLevel::PROCESSOR_MODELS
        } else {
            FeatureLevel::FIRST
        }
    }
}

/// What the user wants the guest to do. The pool master and the active host work towards it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Desired {
    Running,
    /// Ask the guest to power down (ACPI), and stay off.
    Shutdown,
    /// End it at once, and stay off.
    ForceOff,
    /// Ask the guest to power down, then start it anew.
    Reboot,
    /// End it at once, then start it anew.
    ForceReboot,
}

impl Desired {
    /// Whether the guest must end and not start again.
    #[must_use]
    pub fn is_off(self) -> bool {
        matches!(self, Self::Shutdown | Self::ForceOff)
    }
}

/// How a guest gets to another host.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum MoveWay {
    /// The guest's memory is sent to the other host, and the guest continues there.
    #[default]
    Memory,
    /// The guest shuts down, and starts on the other host.
    Restart,
}

/// A move that is under way. The VM keeps its level.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Moving {
    pub to: HostId,
    #[serde(default, skip_serializing_if = "is_default")]
    pub way: MoveWay,
    /// The pool accepts a `HandOver` from the active host.
    #[serde(default, skip_serializing_if = "is_default")]
    pub hands_over: bool,
}

/// The host that a VM at level 0 ran on before its last move. It keeps its old disks for a while.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MovedFrom {
    pub host: HostId,
    /// When the move ended, in milliseconds since 1970.
    pub unix_ms: u64,
}

/// The replicas on a host that a VM has left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptReplicas {
    /// When the VM left, in milliseconds since 1970.
    pub unix_ms: u64,
    pub why: LeftBy,
}

/// How a VM has left a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LeftBy {
    /// It has moved away, and may move back.
    Move,
    /// It was to move there, and did not. So the replicas are not kept for the usual time.
    CancelledMove,
    /// A person has ended its protection, or has chosen another second host.
    Placement,
}

/// A VM in the pool state: everything that its hosts need to know to run it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vm {
    pub id: VmId,
    pub name: String,
    /// Small number, unique among the pool's VMs while this one exists: its AMs listen for each other on the pool's
    /// first link port plus this.
    pub number: u16,
    pub config: VmConfig,
    pub level: Level,
    /// Hosts that hold a replica of each disk, or are to hold one. One host at level 0, two above and during a move.
    pub hosts: BTreeSet<HostId>,
    pub desired: Desired,
    /// Takes the place of `config.boot` at the next start, so that a running guest keeps the devices that it was started with.
    #[serde(default)]
    pub next_boot: Option<Boot>,
    /// Takes the place of `config.devices` likewise.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_devices: Option<Devices>,
    /// The snapshot whose content its disks are getting. It can't start until all of them have it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reverting: Option<SnapshotId>,
    /// The processors and the memory that it has from its next start on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_size: Option<Size>,
    /// The processor model that it has from its next start on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_cpu_model: Option<String>,
    /// The machine type that it has from its next start on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_machine: Option<String>,
    /// Disks that it had before, and whose files its hosts keep or delete.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub removed_disks: Vec<RemovedDisk>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moving: Option<Moving>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub moved_from: Option<MovedFrom>,
    /// Hosts that it has left, and that keep their replicas. From feature level 9 on, this replaces `moved_from`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub kept_on: BTreeMap<HostId, KeptReplicas>,
    /// A host of it that is out of service. The active host gives up the replicas there without waiting for an answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_out: Option<HostId>,
    /// A role can be for all VMs with a label, so labels give rights.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub labels: BTreeSet<String>,
    pub authority: Authority,
}

impl Boot {
    /// The files of the pool's library that it needs.
    fn library_files(&self) -> Vec<&LibraryFile> {
        match self {
            Self::Disk => Vec::new(),
            Self::Iso(iso) | Self::IsoFirst(iso) => vec![iso],
            Self::Kernel { kernel, initrd, .. } => std::iter::once(kernel).chain(initrd).collect(),
        }
    }
}

impl Vm {
    /// Gives the guest a new generation ID, because its disks have gone back. The VM must be off.
    pub fn renew_generation_id(&mut self) {
        let seed = self.devices_of_next_start().generation_seed.map(|seed| seed.wrapping_add(1));
        for devices in std::iter::once(&mut self.config.devices).chain(&mut self.next_devices) {
            devices.generation_seed = seed;
        }
    }

    /// The only host that a VM at level 0 has after its move: the one that it runs on, or ran on last. If that one lacks a disk, a VM that is
    /// off has the other one.
    #[must_use]
    pub fn home_after_move(&self) -> Option<HostId> {
        let record = &self.authority;
        let is_off = record.power == Power::Off;
        let others = self.hosts.iter().copied().filter(|_| is_off);
        let mut hosts = record.active.into_iter().chain(others);
        hosts.find(|host| self.hosts.contains(host) && record.holds_all_good(*host))
    }

    /// The snapshot that its disks go back to, and the number of the history that all their replicas then begin. No record had this number, so no other
    /// replica can have such a history: one that was not restored is copied to as a whole.
    #[must_use]
    pub fn history_of_revert(&self) -> Option<(SnapshotId, Generation)> {
        self.reverting.map(|id| (id, Generation(self.authority.generation.0.saturating_sub(1))))
    }

    /// The files of the pool's library that it needs, now and at its next start.
    #[must_use]
    pub fn library_files(&self) -> Vec<&LibraryFile> {
        let boots = std::iter::once(&self.config.boot).chain(&self.next_boot);
        let devices = std::iter::once(&self.config.devices).chain(&self.next_devices);
        boots.flat_map(Boot::library_files).chain(devices.filter_map(|devices| devices.driver_cd.as_ref())).collect()
    }

    /// Whether the guest's memory is sent to the other host: while that is wanted, and until the active host has ended it.
    #[must_use]
    pub fn sends_memory(&self) -> bool {
        self.wants_checkpoints() || self.authority.closing
    }

    /// True at level 3, and for a move until the guest runs on the new host.
    #[must_use]
    pub fn wants_checkpoints(&self) -> bool {
        let is_for_move = |moving: Moving| moving.way == MoveWay::Memory && self.authority.active != Some(moving.to);
        self.level == Level::System || self.moving.is_some_and(is_for_move)
    }

    /// The host on which the guest starts again, if it shuts down to move.
    #[must_use]
    pub fn restarts_on(&self) -> Option<HostId> {
        self.moving.filter(|moving| moving.way == MoveWay::Restart).map(|moving| moving.to)
    }

    /// The devices that the next start gives it.
    #[must_use]
    pub fn devices_of_next_start(&self) -> &Devices {
        self.next_devices.as_ref().unwrap_or(&self.config.devices)
    }

    /// The processors and the memory that the next start gives it.
    #[must_use]
    pub fn size_of_next_start(&self) -> Size {
        self.next_size.unwrap_or(Size { vcpus: self.config.vcpus, memory_mib: self.config.memory_mib })
    }

    /// The processor model that the next start gives it.
    #[must_use]
    pub fn cpu_model_of_next_start(&self) -> &str {
        self.next_cpu_model.as_deref().unwrap_or(&self.config.cpu_model)
    }

    /// Where the next start boots from.
    #[must_use]
    pub fn boot_of_next_start(&self) -> Boot {
        match (&self.next_boot, &self.config.boot) {
            (Some(next), _) => next.clone(),
            (None, Boot::IsoFirst(iso)) => Boot::Iso(iso.clone()),
            (None, boot @ (Boot::Disk | Boot::Iso(_) | Boot::Kernel { .. })) => boot.clone(),
        }
    }
}
