//! The versions that members run, and upgrades of the pool.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::maintenance::LeavingVm;

/// What a member runs. A version is absent if the member has not reported it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VersionsView {
    pub member: String,
    pub evenkeel: Option<String>,
    /// The installed version. Guests keep the one with which they came to this host.
    pub qemu: Option<String>,
    /// The running kernel.
    pub linux: Option<String>,
    /// What still runs code that an upgrade has replaced, in words.
    pub old_code: Vec<String>,
    /// Absent: it is unknown.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub updates: Option<UpdatesView>,
}

/// The packages that an upgrade would change, by the host's last look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpdatesView {
    pub count: usize,
    /// The host could not fetch all lists, so there can be more.
    pub is_incomplete: bool,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub looked: jiff::Timestamp,
}

/// How the pool is upgraded.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradeBegin {
    /// VMs that can't move while they run restart on the other host, or shut down until their host is back.
    #[serde(default)]
    pub allow_restarts: bool,
}

/// What an upgrade would do. Nothing was installed.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UpgradePlan {
    /// The hosts that need the upgrade, in their order.
    pub hosts: Vec<HostUpgrade>,
    /// Why the upgrade can't begin. Each obstacle says what to do.
    pub obstacles: Vec<String>,
    pub notes: Vec<String>,
    /// The hosts that could not look for all updates. A note says why.
    #[serde(default)]
    pub unknown: Vec<String>,
    /// An earlier upgrade has stopped, and this one completes it.
    pub continues: bool,
    /// The job of an upgrade that is under way. The other fields are empty then.
    pub job: Option<u64>,
}

/// What an upgrade does on one host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostUpgrade {
    pub host: String,
    pub packages: Vec<PackageChange>,
    /// What is replaced even without new packages, in words.
    pub old_code: Vec<String>,
    /// How its present VMs leave. Empty if that depends on the upgrade of an earlier host.
    pub vms: Vec<LeavingVm>,
}

/// A package that is installed, upgraded or removed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PackageChange {
    pub name: String,
    /// Absent: the package is new.
    pub from: Option<String>,
    /// Absent: the package is removed.
    pub to: Option<String>,
}
