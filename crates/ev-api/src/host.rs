//! Hosts as users see them.

use std::net::SocketAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::maintenance::MaintenanceView;
use crate::pool::AddressView;
use crate::sensor::{SensorView, SupplyView};

/// How the pool master sees a host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum HostState {
    /// Heard on at least one path.
    Online,
    /// Silent on every path for the detection time.
    Dead,
    /// The master is too new to know.
    Unknown,
}

/// A host as the pool master sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostView {
    pub id: u64,
    pub name: String,
    pub state: HostState,
    pub master: bool,
    pub votes: bool,
    pub api_address: SocketAddr,
    pub addresses: Vec<AddressView>,
    /// Processor, as its maker calls it.
    pub cpu: String,
    pub cpus: u32,
    pub memory_mib: u64,
    pub qemu_version: String,
    /// `kvm`, or `tcg` with the reason.
    pub accelerator: String,
    /// From which hosts, on which networks, this host hears.
    pub paths: Vec<PathView>,
    /// Absent: the host is silent, is of an older release, or has not checked its drives yet.
    #[serde(default)]
    pub drives: Option<DrivesView>,
    #[serde(default)]
    pub supply: SupplyView,
    /// The host's UPS, management board, software RAID, memory and multipath devices, as far as it has them.
    #[serde(default)]
    pub sensors: Vec<SensorView>,
    /// What is wrong on this host.
    pub troubles: Vec<String>,
    /// The host's identity in SNMP 3, which receivers of traps need.
    #[serde(default)]
    pub snmp_engine: String,
    /// Names of VMs whose active host this is.
    pub vms: Vec<String>,
    /// Absent: the host is in service.
    #[serde(default)]
    pub maintenance: Option<MaintenanceView>,
}

/// One direction of one network between two hosts, as the receiver sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PathView {
    pub from: String,
    pub network: String,
    pub heard: bool,
}

/// The result of a host's last check of its drives.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DrivesView {
    pub found: Vec<DriveView>,
    /// Why the host can't list its drives, if so.
    pub trouble: Option<String>,
}

/// A drive as `smartctl` describes it. Values that the drive does not report are absent.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DriveView {
    /// Such as `/dev/sda`. For a drive behind a RAID controller, its place follows: `/dev/bus/0:megaraid,2`.
    pub device: String,
    pub model: Option<String>,
    pub serial: Option<String>,
    pub size_bytes: Option<u64>,
    pub health: DriveHealth,
    /// The fault, or why the health is unknown.
    pub why: Option<String>,
    pub temperature_celsius: Option<u64>,
    /// The used part of an SSD's rated life. It can exceed 100.
    pub wear_percent: Option<u64>,
    /// Reallocated sectors (ATA), grown defects (SCSI) or media errors (NVMe) in the drive's whole life.
    pub defects: Option<u64>,
}

/// The health of a drive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DriveHealth {
    /// The drive passes its own health check.
    Good,
    /// The drive shows an early sign of failure.
    Warning,
    /// The drive fails its own health check.
    Failing,
    /// The check would have woken the drive.
    Asleep,
    /// The drive gave no verdict.
    #[default]
    #[serde(other)]
    Unknown,
}

/// How a host is removed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostRemove {
    /// Remove it although it is dead and cannot be told.
    #[serde(default)]
    pub force: bool,
}
