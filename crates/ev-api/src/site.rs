//! Standby sites: other pools that keep copies of this pool's VMs, and the copies that this pool keeps.

use std::collections::BTreeMap;
use std::net::SocketAddr;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Some VMs. Exactly one field must be given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct VmChoice {
    pub vms: Vec<String>,
    /// All VMs with this label, also future ones.
    pub label: Option<String>,
    /// All VMs, also future ones.
    pub all: bool,
}

/// The token of a standby site. It is shown only once.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyToken {
    pub token: String,
    /// The name of this pool.
    pub pool: String,
    /// API addresses of its hosts.
    pub addresses: Vec<SocketAddr>,
}

/// The settings for the copies from another pool. A field that is left out keeps its value.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SourceSettings {
    /// API addresses of its hosts.
    pub addresses: Vec<SocketAddr>,
    /// The token that it has made for this site.
    pub token: Option<String>,
    /// By default, all VMs that the token can read.
    pub choice: Option<VmChoice>,
    /// Time between two rounds. By default 300.
    pub every_s: Option<u64>,
    /// 0: no limit.
    pub limit_bytes_per_s: Option<u64>,
    /// This pool's name for a network of the source, where the names differ.
    pub networks: BTreeMap<String, String>,
    pub keep_last: Option<u16>,
    pub keep_hourly: Option<u16>,
    pub keep_daily: Option<u16>,
    pub keep_weekly: Option<u16>,
    pub keep_monthly: Option<u16>,
    /// A backup target of this pool, from which first copies begin. Empty: none.
    pub from_backups: Option<String>,
}

/// Both directions of copies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SitesView {
    /// The pools that keep copies of this pool's VMs.
    pub standbys: Vec<StandbySiteView>,
    /// The pools from which this one keeps copies.
    pub sources: Vec<SourceView>,
    /// The VMs that this site has, or should have, together with another site.
    pub vms: Vec<SiteVmView>,
}

/// A pool that keeps copies of this pool's VMs.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbySiteView {
    pub name: String,
    /// The VMs that its token can read.
    pub choice: VmChoice,
    /// Absent: it has not used its token yet.
    pub every_s: Option<u64>,
    /// Its last request. Absent: none has reached this host since it started.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub heard: Option<Timestamp>,
    /// As it has last reported them.
    pub copies: Vec<StandbyCopyView>,
}

/// A copy on a standby site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StandbyCopyView {
    pub vm: String,
    pub site: String,
    pub state: CopyState,
    /// The instant of its newest state.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub taken: Option<Timestamp>,
}

/// A pool from which this one keeps copies.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SourceView {
    pub name: String,
    pub addresses: Vec<SocketAddr>,
    pub choice: VmChoice,
    pub every_s: u64,
    /// 0: no limit.
    pub limit_bytes_per_s: u64,
    pub networks: BTreeMap<String, String>,
    /// The rules of the retention, in words.
    pub keeps: String,
    pub keep_last: u16,
    pub keep_hourly: u16,
    pub keep_daily: u16,
    pub keep_weekly: u16,
    pub keep_monthly: u16,
    pub from_backups: Option<String>,
    /// Why it does not answer. Absent: it does.
    pub trouble: Option<String>,
}

/// This site's side of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteVmView {
    pub vm: String,
    /// Absent: no source sends its changes.
    pub source: Option<String>,
    pub state: CopyState,
    /// The instant of the newest state that has arrived.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub taken: Option<Timestamp>,
    /// Its disks have the data with which it last ran on this site.
    pub has_own_data: bool,
    /// How far a long round is.
    pub percent: Option<u8>,
    /// Why the last round or step has failed.
    pub trouble: Option<String>,
    pub last_round: Option<RoundView>,
}

/// One VM on all sites.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmSitesView {
    /// Absent: the VM belongs to this site, and no other one claims it.
    pub here: Option<Box<SiteVmView>>,
    /// Its copies on standby sites, the newest first.
    pub copies: Vec<StandbyCopyView>,
}

impl VmSitesView {
    #[must_use]
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }

    /// This site may not run the VM.
    #[must_use]
    pub fn is_copy(&self) -> bool {
        self.here.as_ref().is_some_and(|here| here.state.is_copy())
    }
}

/// The state of a VM between two sites.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CopyState {
    /// No whole state has arrived.
    NoCopy,
    /// The newest state is younger than two intervals and a minute.
    Current,
    Late,
    /// It will be handed over when its guest is off.
    Leaving,
    /// Only the other site can start it.
    HandedOver,
    /// A failover is under way.
    Starting,
    /// That site may run it.
    Owner,
    /// Both sites may run it, and a person must choose.
    Conflict,
}

impl CopyState {
    /// That site may not run the VM.
    #[must_use]
    pub fn is_copy(self) -> bool {
        !matches!(self, Self::Owner | Self::Conflict | Self::Leaving)
    }
}

/// The cost of the attempt that has completed a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RoundView {
    pub changed_bytes: u64,
    /// In both directions, without TLS and TCP.
    pub sent_bytes: u64,
    /// The source has read this much to find the changes.
    pub read_bytes: u64,
    pub took_ms: u64,
}

/// Shuts VMs down, and leaves their next start to a standby site.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SiteHandOver {
    pub vms: Vec<String>,
    /// Needed only if the pool has several standby sites.
    pub to: Option<String>,
}

/// Starts VMs from their copies.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct SiteStart {
    pub vms: Vec<String>,
    /// The caller has made sure that the other site does not run these VMs. Their changes since the last round will be missing.
    pub other_site_is_off: bool,
    /// The name of an older state. It needs `other_site_is_off`, and one VM.
    pub snapshot: Option<String>,
    /// Lets a start continue although no snapshot can keep the data with which the VM last ran here.
    pub give_up_present: bool,
    /// A planned start first compares all data with the other site, and fetches what differs.
    pub compare: bool,
}
