//! Snapshots of VMs.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// All disks of a VM at one instant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotView {
    pub uuid: Uuid,
    /// Name of the VM.
    pub vm: String,
    pub name: String,
    /// The instant.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
    /// Why programs in the guest may find work that they had not finished, as after a power failure. Absent: the guest's file systems were at rest.
    #[serde(default)]
    pub not_quiesced: Option<String>,
    /// The hosts that have a complete copy. Without one, the snapshot can't be used yet.
    pub hosts: Vec<String>,
    /// The hosts that have not completed theirs.
    pub unfinished: Vec<String>,
    /// Size of its disks.
    pub size_bytes: u64,
    /// The space that its deletion frees on all hosts. Absent: no host has reported it yet.
    #[serde(default)]
    pub own_bytes: Option<u64>,
    /// What a person has written about it.
    #[serde(default)]
    pub note: String,
}

/// Which snapshots are listed.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotsAsked {
    /// Also those that Evenkeel takes for itself.
    #[serde(default)]
    pub all: bool,
}

/// How a snapshot is taken.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotTake {
    /// Absent: the time.
    #[serde(default)]
    pub name: Option<String>,
    /// Only on this host. Absent: on all hosts of the VM that are up to date.
    #[serde(default)]
    pub host: Option<String>,
    /// Also if the replicas on that host are out of date.
    #[serde(default)]
    pub force: bool,
    /// Do not ask the guest's agent to bring the file systems to rest.
    #[serde(default)]
    pub no_freeze: bool,
}

/// A new VM, made of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SnapshotClone {
    /// Name of the new VM.
    pub name: String,
    /// One of the hosts that have the snapshot. Absent: the pool chooses.
    #[serde(default)]
    pub host: Option<String>,
}
