//! Disks, network adapters, processors and memory of an existing VM.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::storage::DiskPlaces;

/// Whether the guest has a device.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Presence {
    #[default]
    Now,
    /// It gets the device at its next start.
    FromNextStart,
    /// It loses the device at its next start.
    UntilNextStart,
}

/// A disk for a VM: an empty one, or one that exists already.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskAdd {
    /// A multiple of 512. Ignored for a disk that exists already.
    pub size_bytes: u64,
    #[serde(default)]
    pub places: DiskPlaces,
    /// A running guest gets it at its next start, not now.
    #[serde(default)]
    pub at_next_start: bool,
}

/// A larger size for a disk of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskGrow {
    /// The disk's number, which is its `index`.
    pub number: usize,
    /// Its whole size from now on. A multiple of 512.
    pub size_bytes: u64,
}

/// A network adapter for a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NicAdd {
    /// Name of the pool network.
    pub network: String,
    /// A running guest gets it at its next start, not now.
    #[serde(default)]
    pub at_next_start: bool,
}

/// One of a VM's disks or network adapters.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeviceChoice {
    /// Its number, which is its `index`.
    pub number: usize,
    /// A running guest gets or loses it at its next start, not now.
    #[serde(default)]
    pub at_next_start: bool,
}

/// Changes of a VM. What is absent stays.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmChange {
    #[serde(default)]
    pub name: Option<String>,
    /// From the next start on.
    #[serde(default)]
    pub vcpus: Option<u16>,
    /// From the next start on.
    #[serde(default)]
    pub memory_mib: Option<u32>,
    /// A processor model of QEMU, or `best` for the best one that all its hosts have. From the next start on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_model: Option<String>,
    /// A machine type of QEMU, or `newest` for the newest one that all hosts have. From the next start on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<String>,
    /// Lower starts earlier.
    #[serde(default)]
    pub start_order: Option<u32>,
    /// Replaces all labels. Roles can be for all VMs with a label. So this needs an administrator whose password was given lately, or root.
    #[serde(default)]
    pub labels: Option<Vec<String>>,
}

/// Processors and memory of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SizeView {
    pub vcpus: u16,
    pub memory_mib: u32,
}

/// A disk that was removed from its VM, and whose files are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedDiskView {
    pub uuid: Uuid,
    /// The number that it had, and gets again when it is restored.
    pub index: usize,
    pub size_bytes: u64,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub removed: jiff::Timestamp,
    /// When its files are deleted for good.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub kept_until: jiff::Timestamp,
    /// It has the only copy of data that is newer than a person's own file or device. So only a person's order removes it.
    #[serde(default)]
    pub is_only_copy: bool,
}
