//! What members and Availability Managers find wrong when they try their disks, networks and guests.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use crate::ids::HostId;
use crate::tolerant::or_default;

/// Storage that does not answer for this time hangs, unless the pool's settings say otherwise.
pub const STORAGE_TIMEOUT_MS_DEFAULT: u64 = 3_000;

/// What is wrong with the disk that has a member's copy of the pool state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum DiskFault {
    #[display("is full")]
    Full,
    #[display("does not answer")]
    Hangs,
    /// Also a fault that only a newer release knows.
    #[display("can't be written")]
    #[serde(other)]
    Fails,
}

/// What is wrong with a path on which heartbeats arrive.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum PathFault {
    #[display("loses more than 2 % of its packets")]
    Loss,
    #[display("drops large packets")]
    LargePackets,
    #[display("lets no connection through to port {port}")]
    NoConnection { port: u16 },
}

/// A path from the host that reports it to another host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct BadPath {
    pub to: HostId,
    /// Its number, as in heartbeats.
    pub path: u8,
    pub fault: PathFault,
}

/// What a host's daemon has found. Each text says why.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct HostTroubles {
    #[serde(deserialize_with = "or_default")]
    pub paths: Vec<BadPath>,
    /// Other hosts in whose name two machines send heartbeats.
    pub doubled: BTreeSet<HostId>,
    /// The host can't fetch the snapshots that it lacks.
    pub snapshot_copies: Option<String>,
    /// The host's firewall drops frames that cross a bridge.
    pub firewall: Option<Firewall>,
    /// Another program takes an uplink out of its bridge.
    pub managed_uplink: Option<ManagedUplink>,
    /// The drives that are not known to be good. `None`: the host has no list of its drives.
    pub drives: Option<Vec<DoubtfulDrive>>,
    pub supply: Supply,
    /// Why the state of a UPS has been unknown for some time.
    pub silent_ups: Option<String>,
    /// The sensors that are not known to be good. A source that could not be read is absent.
    pub sensors: BTreeMap<SensorSource, Vec<DoubtfulSensor>>,
    /// How far its clock is ahead of the pool master's, which notes this. `None`: the host does not tell its time.
    #[serde(skip)]
    pub clock_ahead_ms: Option<i64>,
}

/// A drive that reports a fault, or whose health could not be read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoubtfulDrive {
    pub device: String,
    pub serial: Option<String>,
    /// `None`: the drive sleeps, or gave no verdict.
    pub fault: Option<String>,
    /// The drive is failing. Otherwise the fault is an early sign.
    pub urgent: bool,
}

/// Where the power of a host comes from.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Supply {
    /// The host watches no UPS. It can still be connected to one.
    Unwatched,
    Mains,
    Battery,
    LowBattery,
    #[default]
    #[serde(other)]
    Unknown,
}

impl Supply {
    #[must_use]
    pub fn is_battery(self) -> bool {
        matches!(self, Self::Battery | Self::LowBattery)
    }
}

/// The origin of a sensor's reading.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum SensorSource {
    #[display("ups")]
    Ups,
    #[display("ipmi")]
    Ipmi,
    #[display("raid")]
    Raid,
    #[display("memory")]
    Memory,
    #[display("multipath")]
    Multipath,
    /// Only a newer release knows it.
    #[display("other")]
    #[serde(other)]
    Other,
}

/// A sensor that reports a fault, or has no reading.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DoubtfulSensor {
    pub name: String,
    /// `None`: the sensor has no reading.
    pub fault: Option<String>,
    pub urgent: bool,
}

/// A firewall that drops the frames of guests.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Firewall {
    pub why: String,
    /// A command that lets the frames pass.
    pub repair: String,
}

/// An uplink that a network manager configures.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ManagedUplink {
    pub uplink: String,
    pub manager: String,
    /// A command that makes the manager leave the uplink alone.
    pub repair: String,
}

/// How another member has answered the pool master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answered {
    pub round_trip: Duration,
    /// It has lately confirmed the pool master's log, or it has no vote. A vote that does not arrive in time is worth nothing.
    pub confirms: bool,
    /// Why it takes no part in the pool.
    pub stopped: Option<String>,
    pub disk: Option<DiskFault>,
}

/// Reported for a guest that runs without KVM.
pub const EMULATED: &str = "the guest is emulated (TCG) and slow, because KVM is missing. Enable virtualisation in the host's firmware, \
                            and load kvm_amd or kvm_intel";
/// Reported while the two Availability Managers of a VM have no link.
pub const PARTNER_SILENT: &str = "the VM's Availability Managers on its two hosts have no connection";

/// Begins the trouble of an uplink whose interface does not exist.
pub const NO_INTERFACE: &str = "there is no network interface";

/// What a trouble in the report of an Availability Manager is about.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum About {
    Emulation,
    /// The storage of the reporting host fails or hangs.
    OwnStorage,
    /// That storage has unreadable blocks, and works otherwise.
    OwnBlocks,
    /// The reporting host's replica is full or out of date.
    OwnReplica,
    OtherStorage,
    Link,
    Nic,
    /// The text says what to do.
    Other,
}

impl About {
    /// Reports carry troubles as text. The Availability Manager can be of an earlier release, so its words are known too.
    #[must_use]
    pub fn of(trouble: &str) -> Self {
        let marks = [
            (Self::Emulation, &["is emulated (TCG)"][..]),
            (Self::Link, &[PARTNER_SILENT, "the partner's AM is not heard"]),
            (Self::OwnBlocks, &["of this host's replica could not be read", "of this host's replica can't be read"]),
            (Self::OwnReplica, &["this host's replica is "]),
            (Self::OwnStorage, &["or its metadata failed", "of this host's replica has not answered", "stands still"]),
            (Self::OtherStorage, &["of the other host's replica", "the other host reported a storage error"]),
            (Self::Nic, &["is not connected"]),
        ];
        let found = marks.into_iter().find(|(_, marks)| marks.iter().any(|mark| trouble.contains(mark)));
        found.map_or(Self::Other, |(about, _)| about)
    }
}
