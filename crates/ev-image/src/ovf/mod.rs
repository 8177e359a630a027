//! Reads and writes OVF files. An OVF file describes a VM so that several products can read it (DMTF DSP0243, versions
//! 1 and 2). The disks are in separate files.

mod disks;
mod guest;
mod items;
mod package;
mod read;
#[cfg(test)]
mod tests;
mod write;

use ev_types::vm::{DISKS_MAX, Extras, Firmware, GuestSystem, NICS_MAX, NicModel};

pub use read::{describe, describe_size, named_files, read};
pub use write::{ExportedFile, write};

/// Longest OVF file that is read, in bytes.
pub const OVF_BYTES_MAX: u64 = 1 << 20;
/// Most files that an OVF file may name.
pub const FILES_MAX: usize = 64;

/// A VM as an OVF file describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Machine {
    /// Virtual processors.
    pub vcpus: u16,
    /// Memory in MiB.
    pub memory_mib: u32,
    /// BIOS or UEFI.
    pub firmware: Firmware,
    /// The operating system for which the VM's devices are chosen.
    pub system: GuestSystem,
    /// The disks, in the order in which the guest sees them.
    pub disks: Vec<MachineDisk>,
    /// For each network adapter, the name of its network.
    pub networks: Vec<String>,
    /// Settings that only Evenkeel has. `None`: another product has written the OVF file.
    pub own: Option<OwnSettings>,
}

impl Machine {
    /// The names of the files that the new VM is made of.
    pub fn files(&self) -> impl Iterator<Item = &str> {
        let disks = self.disks.iter().filter_map(|disk| disk.file.as_deref());
        disks.chain(self.own.iter().filter_map(|own| own.variables.as_deref()))
    }
}

/// One disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MachineDisk {
    /// The size that the OVF file names. The disk image can have another size.
    pub size_bytes: u64,
    /// Name of the disk image. `None`: the disk is empty.
    pub file: Option<String>,
}

/// Settings in a separate section of the OVF file. Other products ignore this section.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OwnSettings {
    /// Number of the level at which the VM is protected.
    pub level: u8,
    /// VMs with a lower number start earlier.
    pub start_order: u32,
    /// Kind of all network adapters.
    pub nic_model: NicModel,
    /// Its disk controller, Secure Boot, TPM and watchdog.
    pub extras: Extras,
    /// The MAC address of each network adapter. An earlier release has not written them.
    pub macs: Vec<String>,
    /// Name of the file with UEFI's variables, and with the state of its TPM.
    pub variables: Option<String>,
}

/// Why an OVF file can't be read.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum OvfError {
    #[error("its OVF file has more than {} KiB; export the VM again, without extra settings", OVF_BYTES_MAX >> 10)]
    TooLong,
    #[error("its OVF file can't be read ({0}); repair it in an editor, or copy it again from its source")]
    NotUnderstood(String),
    #[error("its OVF file describes no VM; export a VM")]
    NoMachine,
    #[error("its OVF file describes several VMs; export each of them alone")]
    SeveralMachines,
    #[error("its OVF file names more than {FILES_MAX} files; export the VM with fewer disks")]
    TooManyFiles,
    #[error("its VM has more than {DISKS_MAX} disks or {NICS_MAX} network adapters; export it with fewer of them")]
    TooManyDevices,
    #[error("Evenkeel can't read how its OVF file describes the {0} of the VM; import the VM's disk images instead")]
    Unclear(&'static str),
    #[error(
        "its disk {disk} has only the changes since another disk; delete the VM's snapshots, then export the VM again"
    )]
    OnlyChanges { disk: String },
    #[error("it has no configurations to choose from; import it without one")]
    OneSize,
    #[error("it has no configuration {wanted:?}; choose one of these: {}", known.join(", "))]
    NoSuchSize { wanted: String, known: Vec<String> },
}
