//! What hosts ask each other over HTTPS: a table of routes like the API's, which is no part of it, and the messages in it.
//!
//! Hosts of different versions speak with each other while a pool is upgraded. So fields are added to these messages, and none is renamed.

use std::collections::{BTreeMap, BTreeSet};

use ev_api::audit::{AuditVerified, AuditView};
use ev_api::diagnostics::DiagnosticsAsked;
use ev_api::history::{HistoryView, HostHistoryView};
use ev_api::library::{ImageView, UploadView};
use ev_api::measure::MeasurementView;
use ev_api::vm::{Done, Reverted, Verify};
use ev_backup::order::{Said, Work};
use ev_core::candidacy::LinkSpeed;
use ev_core::features::FeatureLevel;
use ev_core::ids::{Generation, HostId, MemberId, PoolId, SnapshotId, VmId};
use ev_core::pool::{BackupAccess, BackupId, Member as PoolMember};
use ev_core::replica_place::{GivenReplica, StorageFolder};
use ev_core::upgrade::Offer;
use ev_core::vm::{DiskFormat, VmConfig};
use ev_storage::look::Found;
use ev_wire::am::DeviceOrder;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::pool::papers::SharedKeys;
use crate::pool::reports::HostStatus;
use crate::stores::exports::ExportState;

ev_api::routes! {
    /// Takes in a host that has a one-time token.
    AdmitHost: Post "/v1/join" (request: JoinRequest) -> JoinAnswer, Open, Pool, Master;
    /// Says how a host is.
    ShowStatus: Get "/v1/local/status" -> HostStatus, ServeHost, Pool, Asked;
    /// Lists the figures of all VMs from a given second on, as far as this host has them.
    ListHistoryHere: Post "/v1/local/history" (known_s: u64) -> HistoryNews, ServeHost, Pool, Asked;
    /// Takes the shared keys that the pool is about to use.
    TakeKeys: Post "/v1/local/keys" (keys: SharedKeys) -> (), ServeHost, Pool, Asked;
    /// Shows the shared keys with this fingerprint.
    ShowKeysHere: Get "/v1/local/keys/{fingerprint}" [fingerprint] -> SharedKeys, ServeHost, Pool, Asked;
    /// Lists the newest records of this host's audit trail.
    ListAuditHere: Get "/v1/local/audit/{newest}" [newest] -> Vec<AuditView>, ServeHost, Pool, Asked;
    /// Looks whether anybody has changed this host's audit trail.
    VerifyAuditHere: Post "/v1/local/audit/verification" -> AuditVerified, ServeHost, Pool, Asked;
    /// Gives out this host's part of a file for supporters.
    DownloadDiagnosticsHere: Download "/v1/local/diagnostics" {which: DiagnosticsAsked} -> (), ServeHost, Pool, Asked;
    /// Lists what the package manager would change. With `true`, it fetches its lists first.
    ListPackagesHere: Post "/v1/local/packages" (update: bool) -> Offer, ServeHost, Pool, Asked;
    /// Measures how fast the link to another host is.
    MeasureLink: Get "/v1/local/link-speed/{host}" [host] -> LinkSpeed, ServeHost, Pool, Asked;
    /// The same for a move, which needs less exactness.
    MeasureLinkRoughly: Get "/v1/local/rough-link-speed/{host}" [host] -> LinkSpeed, ServeHost, Pool, Asked;
    /// Measures the private link with this number to another host.
    TestPrivateLink: Post "/v1/local/private-link" (link: (HostId, u8)) -> LinkSpeed, ServeHost, Pool, Asked;
    /// Gives out the file of a drill's report that has this hash.
    ShowDrillFileHere: Get "/v1/local/drills/{hash}" [hash] -> Option<String>, ServeHost, Pool, Asked;
    /// Begins to measure what Level 3 would cost a VM that runs on this host.
    BeginMeasurementHere: Post "/v1/local/vms/{vm}/measurement" [vm] (seconds: u64) -> Done, ServeHost, Pool, Asked;
    /// Shows that measurement.
    ShowMeasurementHere: Get "/v1/local/vms/{vm}/measurement" [vm] -> MeasurementView, ServeHost, Pool, Asked;
    /// Looks whether an interface can be the uplink of a network.
    CheckUplink: Post "/v1/local/uplink" (uplink: Uplink) -> (), ServeHost, Pool, Asked;
    /// Makes a converted image the replica of a new VM.
    AdoptImage: Post "/v1/local/adopt" (image: Adopt) -> (), ServeHost, Pool, Asked;
    /// Removes an image that no VM gets.
    DiscardImageHere: Delete "/v1/local/images/{id}" [id] -> (), ServeHost, Pool, Asked;
    /// Says how far the conversion of an image is.
    ShowImageHere: Get "/v1/local/images/{id}" [id] -> ImageView, ServeHost, Pool, Asked;
    /// Takes a disk image.
    UploadImageHere: Upload "/v1/local/images/{id}" [id] -> ImageView, ServeHost, Pool, Asked;
    /// Takes the rest of a disk image. Older hosts do not know this path. They would take the rest for a whole image.
    ContinueImageHere: Upload "/v1/local/images/{id}/upload" [id] {from: Offset} -> ImageView, ServeHost, Pool, Asked;
    /// Says how much of a disk image has arrived.
    ShowImageUploadHere: Get "/v1/local/images/{id}/upload" [id] -> UploadView, ServeHost, Pool, Asked;
    /// Exports a snapshot of which this host has a copy, or says how far that is.
    ExportHere: Post "/v1/local/exports" (what: Export) -> ExportState, ServeHost, Pool, Asked;
    /// Gives out a snapshot that was exported here.
    DownloadExportHere: Download "/v1/local/exports/{key}" [key] -> (), ServeHost, Pool, Asked;
    /// Removes a snapshot that was exported here.
    RemoveExportHere: Delete "/v1/local/exports/{key}" [key] -> (), ServeHost, Pool, Asked;
    /// Connects to the serial line of a VM that runs on this host.
    OpenConsoleHere: Connect "/v1/local/vms/{vm}/console" [vm] -> (), ServeHost, Pool, Asked;
    /// Connects to the screen of a VM that runs on this host.
    OpenScreenHere: Connect "/v1/local/vms/{vm}/screen" [vm] -> (), ServeHost, Pool, Asked;
    /// Compares the replicas of a VM that runs on this host.
    CompareDisksHere: Post "/v1/local/vms/{vm}/verify" [vm] (how: Verify) -> Done, ServeHost, Pool, Asked;
    /// Puts the blocks back that repairs have replaced on this host.
    PutBlocksBackHere: Post "/v1/local/vms/{vm}/put-back" [vm] -> Done, ServeHost, Pool, Asked;
    /// Has the VM's Availability Manager on this host change a device. `false`: the change is not complete, so ask again.
    ChangeDeviceHere: Post "/v1/local/vms/{vm}/device" [vm] (order: DeviceOrder) -> bool, ServeHost, Pool, Asked;
    /// Makes a folder of this host one of a storage.
    PrepareFolder: Post "/v1/local/storages" (path: String) -> PreparedFolder, ServeHost, Pool, Asked;
    /// Looks at a file or block device of this host that may become a disk.
    LookAtDisk: Post "/v1/local/disks" (path: String) -> FoundDisk, ServeHost, Pool, Asked;
    /// Looks where files and block devices that the pool knows are on this host.
    FindDisks: Post "/v1/local/disks/search" (known: Vec<GivenReplica>) -> Vec<Whereabouts>, ServeHost, Pool, Asked;
    /// Takes the replicas on this host back to an older state.
    RevertVmHere: Post "/v1/local/vms/{vm}/revert" [vm] -> Reverted, ServeHost, Pool, Asked;
    /// Reports how much space copies of a VM's disks need on this host.
    ShowSnapshotRoom: Post "/v1/local/vms/{vm}/room" [vm] (copies: NewCopiesFor) -> SnapshotRoom, ServeHost, Pool, Asked;
    /// Takes a snapshot of a VM through its Availability Manager on this host.
    TakeSnapshotHere: Post "/v1/local/vms/{vm}/snapshot" [vm] (copies: NewCopies) -> SnapshotInstant, ServeHost, Pool, Asked;
    /// Checks that this host can read its copy of a snapshot.
    CheckSnapshotHere: Post "/v1/local/vms/{vm}/check" [vm] (id: SnapshotId) -> (), ServeHost, Pool, Asked;
    /// Makes the new files of all disks beside the replicas on this host. Without a snapshot, it removes these files.
    PrepareRestoreHere: Post "/v1/local/vms/{vm}/prepare" [vm] (what: Prepare) -> (), ServeHost, Pool, Asked;
    /// Gives the replicas on this host the content of a snapshot.
    RestoreSnapshotHere: Post "/v1/local/vms/{vm}/restore" [vm] (what: Restore) -> (), ServeHost, Pool, Asked;
    /// Makes an image of a disk in a snapshot, for a new VM, or says how far that is.
    ImageSnapshotHere: Post "/v1/local/vms/{vm}/image" [vm] (disk: SnapshotDisk) -> ImageView, ServeHost, Pool, Asked;
    /// Hashes a part of a disk in a snapshot.
    HashSnapshotHere: Post "/v1/local/vms/{vm}/hashes" [vm] (part: HashedPart) -> Vec<String>, ServeHost, Pool, Asked;
    /// Says how far this host's work with a backup target is, and begins it if it is new.
    BackupHere: Post "/v1/local/backups" (order: Box<BackupOrder>) -> Said, ServeHost, Pool, Asked;
    /// Gives out the files that a job has read from a backup.
    DownloadBackupFilesHere: Download "/v1/local/backup-files/{job}" [job] -> (), ServeHost, Pool, Asked;
}

/// What a host says that joins. The one-time secret in it authorises it.
#[derive(Clone, Serialize, Deserialize)]
pub struct JoinRequest {
    pub secret: String,
    /// PEM.
    pub key_request: String,
    /// The host as it would stand in the pool state; the master sets its number.
    pub record: PoolMember,
    /// What the host's program understands.
    #[serde(default)]
    pub features: FeatureLevel,
}

/// Answer to [`JoinRequest`].
#[derive(Clone, Serialize, Deserialize)]
pub struct JoinAnswer {
    pub pool: PoolId,
    pub pool_name: String,
    pub host: MemberId,
    pub certificate: String,
    #[serde(flatten)]
    pub keys: SharedKeys,
    pub warnings: Vec<String>,
}

/// An interface that is to lead out of a bridge.
#[derive(Clone, Serialize, Deserialize)]
pub struct Uplink {
    pub interface: String,
    pub vlan: Option<u16>,
    pub bridge: String,
}

/// Where in a file a request begins.
#[derive(Clone, Serialize, Deserialize)]
pub struct Offset {
    pub offset: u64,
    /// The chosen size of an appliance.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub configuration: Option<String>,
}

/// A converted image that becomes a replica of a VM that is about to be made.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Adopt {
    pub vm: VmId,
    pub disk: usize,
    pub image: Uuid,
    pub size_bytes: u64,
}

/// Why a host is about to copy the disks of a VM.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NewCopiesFor {
    Snapshot,
    /// A snapshot keeps the present state. Then the disks get the content of this one.
    Revert(SnapshotId),
    /// A new VM gets the disks of this snapshot.
    Clone(SnapshotId),
    /// This snapshot is exported. Its data may not shrink when it is compressed.
    Export(SnapshotId),
}

/// The space that copies of a VM's disks need on a host, and the space that the host has.
#[derive(Clone, Serialize, Deserialize)]
pub struct SnapshotRoom {
    /// All file systems on which the host will create files.
    pub file_systems: Vec<NeededRoom>,
    /// When a replica of the VM there was last written to.
    pub last_write_unix_ms: Option<u64>,
}

/// The space that is needed on one file system.
#[derive(Clone, Serialize, Deserialize)]
pub struct NeededRoom {
    /// A folder on this file system.
    pub folder: String,
    /// The VM's snapshots lie there.
    pub has_snapshots: bool,
    pub needed_bytes: u64,
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// The copies that a snapshot is to have.
#[derive(Clone, Serialize, Deserialize)]
pub struct NewCopies {
    pub id: SnapshotId,
    pub hosts: BTreeSet<HostId>,
    #[serde(default)]
    pub no_freeze: bool,
}

/// When a snapshot was taken.
#[derive(Clone, Serialize, Deserialize)]
pub struct SnapshotInstant {
    pub unix_ms: u64,
    /// `None`: the guest's file systems were at rest.
    pub not_quiesced: Option<String>,
    pub last_write_unix_ms: Option<u64>,
}

/// The snapshot whose content replicas are about to get.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Prepare {
    pub id: Option<SnapshotId>,
}

/// The snapshot whose content replicas get, and the authority record under which that happens.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct Restore {
    pub id: SnapshotId,
    pub at: Generation,
}

/// A disk in a snapshot, and the image that is made of it.
#[derive(Clone, Serialize, Deserialize)]
pub struct SnapshotDisk {
    pub id: SnapshotId,
    pub place: usize,
    pub image: Uuid,
    /// All images that the job needs on this host. The host deletes them when no request has named them for some
    /// minutes. Empty: the pool master has an earlier release.
    #[serde(default)]
    pub needed: Vec<Uuid>,
}

/// Most bytes that a host hashes for one request.
pub const HASHED_BYTES_MAX: u64 = 64 << 20;

/// A part of a disk in a snapshot, which is hashed in pieces.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub struct HashedPart {
    pub id: SnapshotId,
    pub place: usize,
    pub offset: u64,
    /// At most [`HASHED_BYTES_MAX`].
    pub bytes: u64,
    pub piece_bytes: u64,
}

/// A snapshot that is exported. `key` is the hash of the secret with which it can be read.
#[derive(Clone, Serialize, Deserialize)]
pub struct Export {
    pub snapshot: SnapshotId,
    pub disks: DiskFormat,
    pub key: String,
}

/// The folder of a storage on the host that answers.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct PreparedFolder {
    pub folder: StorageFolder,
    /// Warnings for the person who adds the storage.
    pub note: Option<String>,
}

/// A file or block device that is free.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct FoundDisk {
    /// What tells the device or file from others. `None`: it is a file that is known by its path alone.
    pub device: Option<String>,
    pub found: Found,
}

/// Where a known file or block device is now.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Whereabouts {
    At(String),
    Absent,
    Unknown,
}

/// A part of the history of all VMs and hosts, in steps of a second or of a minute. Seconds are counted from 1970.
#[derive(Clone, Serialize, Deserialize)]
pub struct HistoryNews {
    pub begins_s: u64,
    /// The first second after this part. With it, the next part is asked for.
    pub ends_s: u64,
    /// Whether there is nothing newer.
    pub is_all: bool,
    pub vms: BTreeMap<VmId, HistoryView>,
    #[serde(default)]
    pub hosts: BTreeMap<HostId, HostHistoryView>,
}

/// Work of one host with a backup target. Equal orders mean the same task.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackupOrder {
    /// Stands for a job or a request. Its tasks share a folder.
    pub scope: Uuid,
    pub access: BackupAccess,
    /// The identity of the repository that must be there.
    #[serde(default)]
    pub repository: Option<String>,
    pub task: BackupTask,
}

#[derive(Clone, Serialize, Deserialize)]
pub enum BackupTask {
    /// Work that needs no files of the host.
    Plain(Work),
    Store {
        vm: Box<BackedUpVm>,
        snapshot: SnapshotId,
        unix_ms: u64,
        base: Option<(BackupId, SnapshotId)>,
        #[serde(default)]
        has_damage: bool,
    },
    /// Checks the room for a restore over this VM. `taken_bytes`: the space that each disk of the backup takes, by its number.
    CheckRoom {
        vm: VmId,
        taken_bytes: Vec<(usize, u64)>,
        keeps_present: bool,
    },
    /// Ends all tasks of the scope.
    Stop,
    /// Restores the disks into the folder.
    Fetch {
        id: BackupId,
    },
    /// Makes the fetched disks those of a new VM, or of a new snapshot.
    Place {
        vm: VmId,
        snapshot: Option<SnapshotId>,
    },
    Extract {
        id: BackupId,
        file_system: Option<String>,
        paths: Vec<String>,
    },
}

/// The file `vm.json` of a backup. All later releases must read it, so new fields need defaults.
#[derive(Clone, Serialize, Deserialize)]
pub struct BackedUpVm {
    /// The feature level of the pool that wrote it.
    pub features: FeatureLevel,
    pub id: VmId,
    pub name: String,
    pub level: u8,
    pub labels: BTreeSet<String>,
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub note: String,
    pub config: VmConfig,
    /// The name of each adapter's network.
    pub networks: Vec<String>,
    /// The space that the disks took.
    pub taken_bytes: u64,
    /// The same for each disk, by its number. Release 0.2 did not record it.
    #[serde(default)]
    pub disk_bytes: Vec<(usize, u64)>,
    /// The pool's own settings, with their secrets. They are read apart, so that a fault in them stops no restore of the VM.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pool: Option<serde_json::Value>,
}
