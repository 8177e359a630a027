//! What the pool state holds.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::access::audit::AuditMark;
use super::access::keys::{KeyHash, SharedKeysInfo};
use super::access::tokens::{AdminTokenInfo, Token, admin_tokens};
use super::access::users::{Session, User};
use super::access::web::Web;
use super::alone::Continuation;
use super::backups::guard::Guard;
use super::backups::{Backup, BackupId, BackupTarget};
use super::drills::Drills;
use super::events::Event;
use super::events::alerts::Alert;
use super::events::causes::Cause;
use super::events::receivers::{Receiver, SnmpReader};
use super::features::Support;
use super::jobs::Job;
use super::maintenance::Maintenance;
use super::members::Member;
use super::networks::Network;
use super::once::DoneRequest;
use super::other_pools::OtherPools;
use super::schedules::Schedule;
use super::settings::Settings;
use super::signed::SignedEntries;
use super::sites::Sites;
use super::upgrade::Upgrade;
use super::vms::compared::Compared;
use super::vms::deleted::DeletedVm;
use super::vms::snapshots::Snapshot;
use super::vms::storages::Storage;
use crate::features::FeatureLevel;
use crate::ids::{DiskId, HostId, MemberId, NetworkId, PoolId, SnapshotId, StorageId, VmId};
use crate::vm::Vm;

/// The whole state. `Default` is a pool that does not exist yet.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct PoolState {
    pub pool: Option<PoolInfo>,
    pub members: BTreeMap<MemberId, Member>,
    /// The number that the next member gets; never given twice.
    pub next_member: u64,
    /// The public keys of each member, the newest last, and those of former members.
    #[serde(default)]
    pub member_keys: BTreeMap<MemberId, Vec<KeyHash>>,
    #[serde(default)]
    pub shared_keys: SharedKeysInfo,
    #[serde(default)]
    pub signed_entries: SignedEntries,
    /// The last times that a host continued the pool alone, oldest first.
    #[serde(default)]
    pub continued: Vec<Continuation>,
    /// Hosts that were left behind when another one continued alone, as they were.
    #[serde(default)]
    pub left_behind: BTreeMap<MemberId, Member>,
    /// Those of them that come back as what they were.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub awaited: BTreeSet<HostId>,
    /// Hosts that are not in service.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub maintenance: BTreeMap<HostId, Maintenance>,
    pub networks: BTreeMap<NetworkId, Network>,
    pub vms: BTreeMap<VmId, Vm>,
    /// Deleted VMs whose disks are kept on their hosts.
    #[serde(default)]
    pub deleted: BTreeMap<VmId, DeletedVm>,
    /// VMs that were deleted for good, and when, in milliseconds since 1970: their files may be removed wherever they are.
    #[serde(default)]
    pub purged: BTreeMap<VmId, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub snapshots: BTreeMap<SnapshotId, Snapshot>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_targets: BTreeMap<String, BackupTarget>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backups: BTreeMap<BackupId, Backup>,
    #[serde(default, skip_serializing_if = "Guard::is_empty")]
    pub guard: Guard,
    /// Fingerprints of the secrets that the pool had when its shared keys were last renewed.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub exposed: BTreeSet<u64>,
    /// One-time tokens, by the BLAKE3 hash (hexadecimal) of their secret.
    pub tokens: BTreeMap<String, Token>,
    /// API tokens of administrators, by the BLAKE3 hash (hexadecimal) of their secret. Older states have the hashes alone.
    #[serde(deserialize_with = "admin_tokens")]
    pub admin_tokens: BTreeMap<String, AdminTokenInfo>,
    /// The people who use the pool, by name.
    #[serde(default)]
    pub users: BTreeMap<String, User>,
    /// Where they are signed in, by the BLAKE3 hash (hexadecimal) of each session's secret.
    #[serde(default)]
    pub sessions: BTreeMap<String, Session>,
    pub settings: Settings,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub licence: Option<String>,
    #[serde(default)]
    pub web: Web,
    #[serde(default)]
    pub other_pools: OtherPools,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub schedules: BTreeMap<String, Schedule>,
    /// Who is told of alerts, by name.
    #[serde(default)]
    pub receivers: BTreeMap<String, Receiver>,
    /// How many receivers each quorum server has of its own.
    #[serde(default)]
    pub tells: BTreeMap<MemberId, u32>,
    /// Who may ask hosts by SNMP, by name.
    #[serde(default)]
    pub snmp_readers: BTreeMap<String, SnmpReader>,
    /// Of each host's audit trail, the last mark of each day.
    #[serde(default)]
    pub audit_marks: BTreeMap<HostId, VecDeque<AuditMark>>,
    /// Work that somebody has asked for, by number.
    #[serde(default)]
    pub jobs: BTreeMap<u64, Job>,
    /// The number that the next job gets.
    #[serde(default)]
    pub next_job: u64,
    /// Requests that are not to be carried out a second time, by their key.
    #[serde(default)]
    pub done_requests: BTreeMap<String, DoneRequest>,
    /// Shared, so that a copy of the state costs little.
    pub events: VecDeque<Arc<Event>>,
    /// The number that the next event gets.
    pub next_event: u64,
    /// The causes of present losses, by the host on which VMs have lost something.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub causes: BTreeMap<HostId, Cause>,
    /// When the replicas of each disk were last compared as a whole, and what came of it.
    #[serde(default)]
    pub compared: BTreeMap<DiskId, Compared>,
    /// The number that the storage of each host's replicas showed last. It only rises.
    #[serde(default)]
    pub storage_marks: BTreeMap<HostId, u64>,
    /// Folders beside the hosts' default ones in which replicas lie, by the names of the storages.
    #[serde(default)]
    pub storages: BTreeMap<String, Storage>,
    /// The number that each of these folders showed last. It only rises.
    #[serde(default)]
    pub folder_marks: BTreeMap<StorageId, u64>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub filters: BTreeMap<NetworkId, super::NetworkFilter>,
    /// Active alerts, by their key.
    pub alerts: BTreeMap<String, Alert>,
    /// The highest feature level that was used. It never falls. [`Self::features_at`] gives the present level.
    #[serde(default)]
    pub features: FeatureLevel,
    /// What each member understands. A member that has reported nothing has [`FeatureLevel::FIRST`].
    #[serde(default)]
    pub supports: BTreeMap<MemberId, Support>,
    /// The version of Evenkeel that each member has reported.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub releases: BTreeMap<MemberId, String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub upgrade: Option<Upgrade>,
    #[serde(default, skip_serializing_if = "Drills::is_empty")]
    pub drills: Drills,
    #[serde(default, skip_serializing_if = "super::Notes::is_empty")]
    pub notes: super::Notes,
    /// People keep these from retention and from deletion. A mark outlasts the removal of the target, which can return.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub kept_backups: BTreeSet<super::BackupId>,
    /// VMs that have left a host on battery, each with the host to which it will go back.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub homes: BTreeMap<VmId, HostId>,
    #[serde(default, skip_serializing_if = "Sites::is_empty")]
    pub sites: Sites,
}

/// The pool itself.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolInfo {
    pub id: PoolId,
    pub name: String,
}
