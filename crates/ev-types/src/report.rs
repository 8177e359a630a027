//! What an AM tells the pool master twice a second: what is so on its host, for decisions and for the user's eyes.
//! Reports are volatile: the pool master keeps the last one of each AM in memory and nothing on disk.
//!
//! The pool master may be older than the AM. A state that it does not know must not cost the guest its lease: each enum here has a
//! default that stands for "not known to this version".

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, SnapshotId, VmId};
use crate::tolerant::or_default;
use crate::vm::Vm;

/// Why files do not belong to this host's part in the pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[serde(rename_all = "kebab-case")]
pub enum Stranger {
    #[error("they belong to another pool")]
    OtherPool,
    #[error("they are from before this host was removed from the pool and joined it again")]
    EarlierMembership,
    #[error("the pool does not know this VM")]
    UnknownVm,
    #[error("no readable am.json says whose they are")]
    NoOwner,
}

/// Disks that a host's daemon found and put aside, because no VM of the pool has a right to them.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PutAside {
    /// Name of the VM that they belonged to, or its identity.
    pub name: String,
    /// Where they are now, on that host.
    pub folder: String,
    pub why: Stranger,
    /// Space that they take.
    pub bytes: u64,
}

/// The guest as its AM sees it.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuestState {
    /// No guest here, or one in a state that this version does not know.
    #[default]
    Absent,
    /// QEMU is being started under the record `since`.
    Starting {
        since: Generation,
    },
    Running {
        since: Generation,
    },
    /// Stopped for want of a lease.
    Paused {
        since: Generation,
    },
    /// It ran under `since` and has ended; all replicas were flushed if `clean`.
    Ended {
        since: Generation,
        #[serde(deserialize_with = "or_default")]
        cause: EndCause,
        clean: bool,
    },
}

/// Why a guest ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum EndCause {
    /// The guest powered itself off, by itself or because it was asked to.
    GuestShutdown,
    /// The guest restarted itself. Its QEMU ends then, and a new one is started.
    GuestReboot,
    /// The guest stopped feeding its watchdog. It is started again, as after a reboot.
    Hung,
    /// `ev vm-force-off`, or a forced reboot.
    Forced,
    /// QEMU died or was killed; the text says what is known.
    Crashed(String),
    /// Linux has killed QEMU for lack of memory.
    OutOfMemory,
    /// QEMU could not be started; the text says why.
    StartFailed(String),
    /// The record names another host, or another start.
    Superseded,
    /// The lease ran out and the grace time after it too.
    LeaseLost,
    /// Only the other host has a working replica of a disk, and that replica lacks writes that the guest knows of: its host lost what was
    /// not flushed, or this host was ahead of it. The guest cannot continue on an older disk than it knows: it starts again, as after a
    /// power failure.
    DiskSetBack,
}

impl Default for EndCause {
    /// A cause that this version does not know counts as a crash: a guest that is to run is then started again.
    fn default() -> Self {
        Self::Crashed("the reason is known to a newer version of Evenkeel only".to_owned())
    }
}

/// State of one replica, as seen from the AM that reports it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaState {
    /// Holds every acknowledged write.
    Online,
    /// Is being written by a copy and can't be used until that ends.
    Copying,
    /// Reads or writes on it failed.
    Failed,
    /// Reachable, lagging behind, and waiting for a copy.
    Stale,
    /// Its host can't be reached, or nothing is known of it, or this version does not know its state.
    #[serde(other)]
    Unreachable,
}

/// Progress of a delta or full copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyProgress {
    pub full: bool,
    /// Bytes to look at in all, and looked at so far.
    pub total_bytes: u64,
    pub done_bytes: u64,
    /// Bytes that differed. They are counted as soon as the host begins to send them.
    pub moved_bytes: u64,
    /// Whole seconds left at the present rate, when one can be told.
    pub left_s: Option<u64>,
}

/// Most places that are named for one comparison. More differences are only counted.
pub const DIFFERENCES_MAX: usize = 16;

/// A stretch of a disk in which both replicas differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Difference {
    /// First byte.
    pub offset: u64,
    pub bytes: u64,
}

/// Adds places to those that a comparison has found. The first [`DIFFERENCES_MAX`] stay, in order.
pub fn add_differences(known: &mut Vec<Difference>, found: impl IntoIterator<Item = Difference>) {
    known.extend(found);
    known.sort_by_key(|difference| difference.offset);
    known.dedup_by(|next, last| {
        let touches = last.offset + last.bytes == next.offset;
        last.bytes += if touches { next.bytes } else { 0 };
        touches
    });
    known.truncate(DIFFERENCES_MAX);
}

/// A comparison of both replicas: under way, or the last one since this AM started.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Comparison {
    pub total_bytes: u64,
    pub compared_bytes: u64,
    pub different_bytes: u64,
    pub repaired_bytes: u64,
    /// When it ended, in milliseconds since 1970; `None` while it is under way.
    pub ended_unix_ms: Option<u64>,
    /// Whether it got to the end; not so when the link broke, a replica failed, or the replicas were not in step to begin with.
    pub complete: bool,
    /// Where the replicas differed, at most [`DIFFERENCES_MAX`] places.
    #[serde(default)]
    pub differences: Vec<Difference>,
    /// The host whose blocks replaced those of the other one, if a repair was asked for.
    #[serde(default)]
    pub right: Option<HostId>,
}

/// Room that is missing for a replica on its host's file system.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MissingRoom {
    /// What has to be freed until the replica is written and copied to as usual.
    pub bytes: u64,
    /// Whether writes wait for it now.
    pub writes_wait: bool,
}

/// One disk in a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskReport {
    pub disk: DiskId,
    pub local: ReplicaState,
    /// The partner's replica; `None` where there is to be only one.
    pub partner: Option<ReplicaState>,
    /// The copy under way, or the last one since this AM started (then `done_bytes == total_bytes`).
    pub copy: Option<CopyProgress>,
    pub comparison: Option<Comparison>,
    /// Counters since this AM started.
    pub read_bytes: u64,
    pub write_bytes: u64,
    /// Why the disk is not fully healthy, in words, if it isn't.
    pub trouble: Option<String>,
    /// Size of the file beside this host's replica that keeps the blocks that repairs have replaced here.
    #[serde(default)]
    pub replaced_bytes: u64,
    /// `None` while there is enough room for this host's replica.
    #[serde(default)]
    pub missing_room: Option<MissingRoom>,
    /// What was written here without the partner, as whole regions.
    #[serde(default)]
    pub out_of_sync_bytes: u64,
}

impl DiskReport {
    /// Of a disk of which nothing more is known than the state of this host's replica.
    #[must_use]
    pub fn new(disk: DiskId, local: ReplicaState) -> Self {
        Self {
            disk,
            local,
            partner: None,
            copy: None,
            comparison: None,
            read_bytes: 0,
            write_bytes: 0,
            trouble: None,
            replaced_bytes: 0,
            missing_room: None,
            out_of_sync_bytes: 0,
        }
    }
}

/// How far a guest is protected at Level 3, as its active AM sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Level3State {
    /// No checkpoints are taken: why, in words.
    Simplex(String),
    /// It waits for its turn to be synchronised: 1 is the next one.
    Queued { position: u32 },
    /// The whole memory is on its way to the standby.
    Synchronising,
    /// The first checkpoint is there or on its way; the record does not name the standby yet.
    Joining,
    /// The standby can go on at any moment.
    Protected,
    /// The standby was given up; output waits for a record without it.
    Parting,
}

impl Default for Level3State {
    fn default() -> Self {
        Self::Simplex("its state is known to a newer version of Evenkeel only".to_owned())
    }
}

/// How much of the guest's memory was sent, while all of it is sent for the first time.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryProgress {
    pub done_bytes: u64,
    pub total_bytes: u64,
    /// Whole seconds left at the present rate, when one can be told.
    pub left_s: Option<u64>,
}

/// Level 3 in a report: state, and what it costs. Times are of the last seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Level3Report {
    #[serde(deserialize_with = "or_default")]
    pub state: Level3State,
    /// Newest epoch that the standby has confirmed in this session.
    pub confirmed: u64,
    /// Mean length of an epoch.
    pub epoch_us: u64,
    pub pause_median_us: u64,
    pub pause_p99_us: u64,
    /// Part of the time for which the guest stood still: in pauses, and to be slowed when it writes more than is sent.
    #[serde(default)]
    pub stood_still_permille: u64,
    /// What was sent per second.
    pub pages_per_s: u64,
    pub bytes_per_s: u64,
    /// What holding frames back adds to their latency.
    pub latency_median_us: u64,
    pub latency_p99_us: u64,
    /// From the end of a pause to the standby's confirmation.
    pub lag_median_us: u64,
    /// Why the last session ended, if one has.
    pub last_end: Option<String>,
    /// For how long the guest stood still when it went on on this host from its memory: from its last checkpoint to its first instruction
    /// here. `None`: it was started here.
    #[serde(default)]
    pub blackout_us: Option<u64>,
    /// Why the host to which the VM moves has not loaded the guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_loaded: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub memory: Option<MemoryProgress>,
    /// Whether the guest is paused by direct calls instead of QMP. `None`: it has no standby, or an older release reports.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_pauses: Option<bool>,
}

impl Level3Report {
    /// Before anything was measured.
    #[must_use]
    pub fn new(state: Level3State) -> Self {
        Self {
            state,
            confirmed: 0,
            epoch_us: 0,
            pause_median_us: 0,
            pause_p99_us: 0,
            stood_still_permille: 0,
            pages_per_s: 0,
            bytes_per_s: 0,
            latency_median_us: 0,
            latency_p99_us: 0,
            lag_median_us: 0,
            last_end: None,
            blackout_us: None,
            not_loaded: None,
            memory: None,
            short_pauses: None,
        }
    }
}

/// A host's copy of a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotCopy {
    pub id: SnapshotId,
    pub stage: SnapshotStage,
    /// The length of all files of a complete copy together, as last seen on the storage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file_bytes: Option<u64>,
}

impl SnapshotCopy {
    /// Whether the copy is complete, and its host has seen all its files. `size_bytes`: that of the snapshot's disks.
    #[must_use]
    pub fn is_whole(&self, size_bytes: u64) -> bool {
        self.stage == SnapshotStage::Complete && self.file_bytes.is_some_and(|found| found >= size_bytes)
    }
}

/// How far a host's copy of a snapshot is.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum SnapshotStage {
    Filling { done_bytes: u64 },
    Complete,
    Dropped { why: String },
}

/// A report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AmReport {
    pub vm: VmId,
    pub host: HostId,
    /// Generation of the newest record that this AM has acted on.
    pub generation: Generation,
    /// `Power` as this AM has carried it out.
    pub power: Power,
    #[serde(deserialize_with = "or_default")]
    pub guest: GuestState,
    pub disks: Vec<DiskReport>,
    /// Accelerator of the running guest: `kvm` or `tcg`.
    pub accelerator: Option<String>,
    /// The version of QEMU that runs the guest, whatever is installed by now.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qemu: Option<String>,
    /// Of a guest that runs here and whose memory is sent: at Level 3, and while it moves.
    #[serde(default)]
    pub level3: Option<Level3Report>,
    /// What a person should know and can act on.
    pub troubles: Vec<String>,
    /// The copies of snapshots that this host has, or is filling.
    #[serde(default)]
    pub snapshots: Vec<SnapshotCopy>,
    /// The feature level of the Availability Manager's program. This program can be older than the daemon on the same host.
    #[serde(default)]
    pub features: FeatureLevel,
    /// The IP addresses that the guest was seen to use.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub addresses: Vec<IpAddr>,
    /// What the agent in the guest has said lately, if one answers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inside: Option<Inside>,
}

/// A guest as its agent describes it. The texts are the guest's, and are not trusted.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Inside {
    /// The name and version of its operating system.
    pub system: Option<String>,
    /// Of the VM's network adapters.
    pub addresses: Vec<IpAddr>,
    pub file_systems: Vec<FileSystem>,
}

/// A file system in a guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FileSystem {
    /// Where it is mounted, such as `/var` or `C:\`.
    pub path: String,
    pub total_bytes: u64,
    pub free_bytes: u64,
}

impl AmReport {
    /// Whether this host has opened its replica of each disk of the VM, and can use it.
    #[must_use]
    pub fn has_opened_disks(&self, vm: &Vm) -> bool {
        let is_open = |id| self.disks.iter().any(|disk| disk.disk == id && disk.local == ReplicaState::Online);
        vm.config.all_disks().all(|(_, disk)| is_open(disk.id))
    }

    /// Whether this host can't read or write one of its replicas.
    #[must_use]
    pub fn has_failed_disk(&self) -> bool {
        self.disks.iter().any(|disk| disk.local == ReplicaState::Failed)
    }
}
