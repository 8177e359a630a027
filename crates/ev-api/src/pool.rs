//! The pool as a whole: creation, joining, consensus group.

use std::net::{IpAddr, SocketAddr};

use ev_core::access;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::event::AlertView;
use crate::forecast::{ForecastView, NetworkForecastView, RecoveryView};
use crate::network::NetworkView;
use crate::upgrade::VersionsView;

/// A pool to be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolCreate {
    pub name: String,
}

/// A pool that was made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolCreated {
    pub uuid: Uuid,
    pub name: String,
    /// API address of the first host.
    pub address: SocketAddr,
    /// The administrator's token: shown once, kept only as a hash.
    pub token: String,
    /// When the token ends.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub token_expires: jiff::Timestamp,
    /// Certificates of the authorities that sign those of the API, PEM. Programs need all of them; browsers only that of `/v1/certificate`.
    pub authority_certificate: String,
}

/// How a host goes on alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolAlone {
    /// A person has made sure that no other host runs VMs of the pool.
    pub other_host_is_off: bool,
}

/// How a host leaves its pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolLeave {
    /// The pool may end with its last host.
    pub end_pool: bool,
}

/// The pool as a whole.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolView {
    pub uuid: Uuid,
    pub name: String,
    /// Name of the host that is pool master.
    pub master: Option<String>,
    /// The consensus group.
    pub members: Vec<MemberView>,
    /// What each member runs. Empty for those who may see only some VMs.
    #[serde(default)]
    pub versions: Vec<VersionsView>,
    pub networks: Vec<NetworkView>,
    pub vms: usize,
    /// In words: which failures the pool survives without a person.
    pub survives: String,
    /// What would become of each VM if something failed now. Empty: there is no pool master.
    #[serde(default)]
    pub forecast: Vec<ForecastView>,
    /// The same for networks.
    #[serde(default)]
    pub network_forecast: Vec<NetworkForecastView>,
    /// What would be left of each VM if all hosts were lost now, also of VMs that are off.
    #[serde(default)]
    pub all_hosts_lost: Vec<RecoveryView>,
    /// The isolation address. Absent: the pool has none.
    #[serde(default)]
    pub isolation: Option<IsolationView>,
    /// What is wrong now.
    pub alerts: Vec<AlertView>,
    /// Fingerprint of the authority by which hosts and programs recognise the pool: BLAKE3, 64 hexadecimal digits.
    #[serde(default)]
    pub fingerprint: String,
    /// Certificates of the authorities that sign those of the API, PEM. Programs need all of them; browsers only that of `/v1/certificate`.
    pub authority_certificate: String,
}

/// The isolation address, by which a host of a pool of two continues alone.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IsolationView {
    pub address: IpAddr,
    /// Whether the pool decides by it: it has two hosts and no quorum server.
    pub used: bool,
    /// Whether each host reaches it. Hosts that have not reported it yet are left out.
    pub hosts: Vec<IsolationReachView>,
}

/// Whether a host reaches the isolation address.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IsolationReachView {
    pub host: String,
    pub reaches: bool,
}

/// Kind of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum MemberKind {
    Host,
    QuorumServer,
}

/// One member of the consensus group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberView {
    pub id: u64,
    pub name: String,
    pub kind: MemberKind,
    pub address: SocketAddr,
    /// Whether it votes; else it only learns.
    pub votes: bool,
    pub master: bool,
    /// Whether the master hears from it.
    pub reachable: bool,
    /// Of a quorum server: how many people and programs it tells when all hosts are silent.
    #[serde(default)]
    pub tells: Option<u32>,
}

/// How a host joins a pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PoolJoin {
    pub token: String,
}

/// The pool that a host has joined.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinedPool {
    pub pool: String,
    pub uuid: Uuid,
    pub host: String,
    pub id: u64,
    /// What the user should know, such as processor features that will not be used.
    pub warnings: Vec<String>,
}

/// A token with which one host can join, once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinTokenRequest {
    /// How long the token can be used.
    pub valid_s: u64,
}

/// The token, as a person carries it to the new host.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct JoinToken {
    pub token: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub expires: jiff::Timestamp,
}

/// What somebody may do. Each role includes the ones before it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Role {
    /// Looks.
    Viewer,
    /// Does what can be undone: starts, shuts down, protects and switches VMs.
    Operator,
    /// Does the rest. Always for the whole pool.
    Administrator,
}

impl From<access::Role> for Role {
    fn from(role: access::Role) -> Self {
        match role {
            access::Role::Viewer => Self::Viewer,
            access::Role::Operator => Self::Operator,
            access::Role::Administrator => Self::Administrator,
        }
    }
}

impl From<Role> for access::Role {
    fn from(role: Role) -> Self {
        match role {
            Role::Viewer => Self::Viewer,
            Role::Operator => Self::Operator,
            Role::Administrator => Self::Administrator,
        }
    }
}

/// Who must have a second factor.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum SecondFactorFrom {
    Nobody,
    /// Everybody.
    Viewer,
    /// Operators and administrators.
    Operator,
    Administrator,
}

impl From<Option<access::Role>> for SecondFactorFrom {
    fn from(role: Option<access::Role>) -> Self {
        match role {
            None => Self::Nobody,
            Some(access::Role::Viewer) => Self::Viewer,
            Some(access::Role::Operator) => Self::Operator,
            Some(access::Role::Administrator) => Self::Administrator,
        }
    }
}

impl From<SecondFactorFrom> for Option<access::Role> {
    fn from(from: SecondFactorFrom) -> Self {
        match from {
            SecondFactorFrom::Nobody => None,
            SecondFactorFrom::Viewer => Some(access::Role::Viewer),
            SecondFactorFrom::Operator => Some(access::Role::Operator),
            SecondFactorFrom::Administrator => Some(access::Role::Administrator),
        }
    }
}

/// Hosts of earlier versions don't name the role, and have only this one.
fn administrator() -> Role {
    Role::Administrator
}

/// A token to be made for a program, or for a person without an account on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenCreate {
    /// Whose it is or what it is for.
    #[serde(default)]
    pub name: String,
    /// Absent: administrator.
    #[serde(default)]
    pub role: Option<Role>,
    /// The only VM for which the role is valid. `label=shop` means each VM while the VM has the label `shop`. Absent:
    /// the whole pool.
    #[serde(default)]
    pub vm: Option<String>,
    /// How long it is valid. Absent: 90 days.
    #[serde(default)]
    pub valid_s: Option<u64>,
    /// The only networks in which it works, such as `192.0.2.0/24`. Empty: everywhere.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub from: Vec<String>,
}

/// A token that is valid.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenView {
    /// Beginning of the hash that the pool keeps; the token itself is shown only when it is made.
    pub id: String,
    pub name: String,
    /// Absent for one that was made before that was kept.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub created: Option<jiff::Timestamp>,
    #[serde(default = "administrator")]
    pub role: Role,
    /// The only VM for which the role is valid, by name or, after it was deleted, by UUID. `label=shop` means each VM
    /// while the VM has the label `shop`. Absent: the whole pool.
    pub vm: Option<String>,
    /// When it ends. Absent for one that was made before tokens ended.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub expires: Option<jiff::Timestamp>,
    /// The only networks in which it works. Empty: everywhere.
    #[serde(default)]
    pub from: Vec<String>,
    /// When it was last used, as of some minutes ago. Absent: never, as far as the pool knows.
    #[serde(default)]
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_used: Option<jiff::Timestamp>,
    #[serde(default)]
    pub last_used_from: Option<IpAddr>,
    /// Whether it is the one that this question was asked with.
    pub yours: bool,
}

/// The token. It is shown only now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenCreated {
    pub token: String,
    /// When it ends.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub expires: jiff::Timestamp,
}

/// Settings of the pool. In a request, only those that are to change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsView {
    /// Both replicas of each disk are compared in the background this often, in seconds; 0: never.
    #[serde(default)]
    pub scrub_interval_s: Option<u64>,
    /// The disks of a deleted VM are kept this long, in seconds; 0: they are removed at once.
    #[serde(default)]
    pub deleted_kept_s: Option<u64>,
    /// Most bytes per second that a copy of a disk, or of a guest's whole memory, moves; 0: no limit.
    #[serde(default)]
    pub copy_rate_limit_bytes: Option<u64>,
    /// VMs of one host that may send their memory to their standbys at the same time.
    #[serde(default)]
    pub sync_at_once: Option<u32>,
    /// A guest at level 3 is not to stand still for longer than about this at a time, for a synchronisation or a checkpoint; 20 to 1000.
    #[serde(default)]
    pub blackout_ms: Option<u64>,
    /// How long the storage of a replica may take for an operation before the VM continues without that replica; 500 to 60000.
    #[serde(default)]
    pub storage_timeout_ms: Option<u64>,
    /// For this time, a host may run its protected VMs without an answer of the pool master; 2000 to 30000. After a failure, VMs at Levels
    /// 1 and 2 restart no earlier. It must be at least twice `detection_ms`, and 1200 more.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_ms: Option<u64>,
    /// A host that is silent on every network for this time counts as dead; 400 to 10000.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detection_ms: Option<u64>,
    /// Names and addresses under which browsers reach the API, beside those of the hosts. In a request, they replace the earlier ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub api_names: Option<Vec<String>>,
    /// Pools whose consoles can change this pool. Those of other pools can only look. In a request, they replace the earlier ones.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trusted_consoles: Option<Vec<String>>,
    /// Users with this role or a higher one must sign in with a second factor. Those who have none can only set it up.
    #[serde(default)]
    pub second_factor_from: Option<SecondFactorFrom>,
    /// Whether each host keeps enough memory free to take over the protected VMs of another one. Unprotected VMs that need it do not start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory_reserve: Option<bool>,
    /// In a pool of two hosts without a quorum server, a host continues alone if the other one is silent and this IP address answers. Empty: it does not.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolation_address: Option<String>,
}

/// A quorum server to be taken in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumAdd {
    /// What to call it.
    pub name: String,
    /// The line that `ev-quorumd invite` prints on the quorum server.
    pub invitation: String,
}

/// Where a host or quorum server is now, on the management network.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberLocation {
    pub address: std::net::IpAddr,
    /// The port for other members. `None`: as before.
    #[serde(default)]
    pub port: Option<u16>,
}

/// Where a quorum server is now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct QuorumMove {
    pub address: SocketAddr,
}

/// An address of a host, with the network that it is on.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AddressView {
    /// `management`, `private1`, …
    pub network: String,
    pub address: IpAddr,
}
