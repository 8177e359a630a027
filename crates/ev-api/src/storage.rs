//! Storages, and disks that lie on files and block devices of a host.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// A folder with a name in which hosts keep replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageView {
    /// `default` is the folder that each host has anyway.
    pub name: String,
    pub folders: Vec<StorageFolderView>,
}

/// The folder of a storage on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageFolderView {
    pub host: String,
    /// Absent: the host has not said so yet.
    pub path: Option<String>,
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    /// Why the host can't use it now, if so.
    pub away: Option<String>,
}

/// Gives a storage its folder.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageSet {
    /// A folder that exists.
    pub path: String,
    /// Absent: on all hosts.
    #[serde(default)]
    pub host: Option<String>,
    /// The earlier drive is lost for good, with the only copy of some disks. Backups can then be restored over their VMs.
    #[serde(default)]
    pub disks_are_lost: bool,
}

/// From which host a storage is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StorageRemove {
    /// Empty: from all hosts.
    #[serde(default)]
    pub host: String,
}

/// A file or block device of a host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostPath {
    pub host: String,
    pub path: String,
}

/// Where the replicas of a new disk lie. By default, in the default folders of the hosts.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskPlaces {
    /// On this storage, on each host that has it.
    #[serde(default)]
    pub storage: Option<String>,
    /// A file or block device that has the disk's data already. It is used in place, and gives the disk its size.
    #[serde(default)]
    pub existing: Option<HostPath>,
    /// A file or block device of the other host.
    #[serde(default)]
    pub replica: Option<HostPath>,
    /// The copy may overwrite what `replica` has. The old content is kept until the copy has ended.
    #[serde(default)]
    pub overwrite: bool,
}
