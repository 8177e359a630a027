//! What would become of each VM if something failed now.

use ev_core::forecast;
use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// Something that works and could fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum FailureKind {
    Host,
    /// All disks in a host that keep replicas.
    Storage,
    QuorumServer,
}

/// What one failure would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ForecastView {
    pub failure: FailureKind,
    /// Name of the host or quorum server.
    pub member: String,
    pub vms: Vec<OutlookView>,
}

/// A kind of network that works and could fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum NetworkKind {
    /// Between all members.
    Management,
    /// Between the hosts.
    PrivateLink,
    /// Between VMs and their clients.
    Vm,
    /// Of a newer version.
    #[serde(other)]
    Other,
}

/// What the failure of a network would do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NetworkForecastView {
    pub kind: NetworkKind,
    /// Such as `private link 1`, or the name of a network of VMs.
    pub network: String,
    /// The host that loses its connection to the network. Absent: the whole network fails.
    #[serde(default)]
    pub host: Option<String>,
    /// Number of VMs that continue and can be reached.
    pub unaffected: usize,
    /// All others that are to run.
    pub affected: Vec<OutlookView>,
}

/// What becomes of a VM.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Fate {
    Stops,
    /// From its disks, as after a power failure.
    Restarts,
    /// Its guest notices nothing, or a short pause.
    Continues,
}

/// What becomes of a VM that is to run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct OutlookView {
    pub vm: Uuid,
    pub name: String,
    pub fate: Fate,
    pub why: String,
    /// What would end this state. Absent: nothing is worse than before.
    pub until: Option<String>,
    /// The VM's level promises more.
    pub less_than_promised: bool,
    /// The guest runs, but its clients can't reach it over one of its networks.
    #[serde(default)]
    pub cut_off: bool,
}

/// Whether a VM could be restored from a backup.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BackupState {
    Good,
    /// It has backups, but each of them is damaged.
    Damaged,
    /// No target of the pool has a backup of it.
    None,
    /// No good backup is listed, but a target has not been listed yet.
    #[default]
    #[serde(other)]
    Unknown,
}

/// Whether a drill has proved that a backup of a VM boots.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum BootProof {
    Proved,
    /// No drill of this pool has proved it.
    Never,
    /// Drills ran before the pool recorded their boots. Their reports have the answer.
    #[default]
    #[serde(other)]
    Unknown,
}

/// What would be left of a VM if all hosts were lost now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryView {
    pub vm: Uuid,
    pub name: String,
    pub backup_state: BackupState,
    /// The instant of its last good backup.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_backup: Option<Timestamp>,
    pub boot_proof: BootProof,
    /// The end of the last drill in which one of its backups has booted.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_proven_boot: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "crate::site::VmSitesView::is_empty")]
    pub sites: crate::site::VmSitesView,
}

impl From<forecast::Fate> for Fate {
    fn from(fate: forecast::Fate) -> Self {
        match fate {
            forecast::Fate::Stops => Self::Stops,
            forecast::Fate::Restarts => Self::Restarts,
            forecast::Fate::Continues => Self::Continues,
        }
    }
}
