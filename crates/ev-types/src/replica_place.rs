//! Where a disk's replica is on a host, if it is not in the host's default folder.

use serde::{Deserialize, Serialize};

use crate::ids::{HostId, StorageId};

/// How the identity of a file begins. All others are those of block devices.
pub const FILE: &str = "file ";

/// Where one replica lies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaPlace {
    /// In the VM's folder on this storage.
    Storage(StorageFolder),
    /// The replica is this file or block device itself.
    Given(GivenReplica),
}

/// The folder of a storage on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StorageFolder {
    /// A file in the folder shows it. Without that file, the file system is not mounted there.
    pub id: StorageId,
    /// Absolute.
    pub path: String,
}

/// A file or block device that a person has named. Evenkeel writes only the guest's data to it, and never removes it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GivenReplica {
    /// Absolute.
    pub path: String,
    /// What tells the drive, volume or file from others: the path can lead to another one after a restart. `None`: it is a file that is known by its
    /// path alone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub device: Option<String>,
    /// `None`: the disk's data is here. Otherwise the data comes from another host, and this is a hash of the content that a person has agreed
    /// to overwrite.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub overwrites: Option<String>,
}

impl GivenReplica {
    /// Whether it is a block device, which is found by its identity under any path.
    #[must_use]
    pub fn is_device(&self) -> bool {
        self.device.as_ref().is_some_and(|identity| !identity.starts_with(FILE))
    }

    /// Whether a write to this replica on `host` can change the `other` one. A drive overlaps its partitions, and a loop device its file.
    #[must_use]
    pub fn overlaps(&self, host: HostId, (other_host, other): (HostId, &Self)) -> bool {
        let is_local = host == other_host;
        let contains = |outer: &Self, inner: &Self| {
            let Some(inner) = inner.device.as_deref() else { return false };
            let drive = without_partition(inner);
            outer.device.as_deref().is_some_and(|outer| outer == inner || outer == drive)
                || (is_local && drive == format!("{} (host {host})", outer.path))
        };
        // A path says nothing about a device. But a new file at a known path is probably meant for the same disk.
        let has_path = is_local && self.path == other.path && !(self.is_device() && other.is_device());
        has_path || contains(self, other) || contains(other, self)
    }
}

/// The identity of the drive that has a partition. Any other identity stays.
fn without_partition(identity: &str) -> String {
    match identity.rsplit_once(", partition ") {
        Some((drive, rest)) => format!("{drive}{}", rest.trim_start_matches(|letter: char| letter.is_ascii_digit())),
        None => identity.to_owned(),
    }
}
