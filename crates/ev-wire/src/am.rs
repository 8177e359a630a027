//! Between `evd` and the AMs on its host: the configuration file that `evd` writes, and calls on the AM's local socket.

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;

use ev_types::features::FeatureLevel;
use ev_types::ids::{DiskId, Generation, HostId, MemberId, PoolId, SnapshotId, VmId};
use ev_types::input::{Burst, InputEvent, Position};
use ev_types::keys::KnownMembers;
use ev_types::report::AmReport;
use ev_types::vm::{CdDrive, Device, DiskConfig, LibraryFile, Vm};
use serde::{Deserialize, Serialize};

/// `am.json` in the VM's state folder: all that an AM needs to start without asking anyone. `evd` replaces it
/// (write, fsync, rename) when something in it changes and then sends [`AmCall::Reload`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AmConfig {
    /// 1. A newer program reads 1 as well.
    pub version: u32,
    pub pool: PoolId,
    pub host: HostId,
    /// The VM as `evd` last knew it. The AM prefers a newer record from the pool master.
    pub vm: Vm,
    pub vm_id: VmId,
    /// Durable folder of this VM on this host: replicas, their metadata, `started` marker.
    pub state_dir: PathBuf,
    /// Volatile folder of this VM (sockets, pid files); gone after a reboot.
    pub run_dir: PathBuf,
    /// A file that is missing while the storage of `state_dir` is not mounted. Nothing is created there then.
    #[serde(default)]
    pub storage: Option<PathBuf>,
    /// Folder of library files (named by their hash).
    pub library_dir: PathBuf,
    /// Where every member's peer port is, hosts and quorum servers: the AM looks for the pool master there.
    pub members: Vec<MemberEndpoint>,
    /// Whom the AM accepts on its connections. Older programs write nothing here: then the pool's authority decides.
    #[serde(default)]
    pub known: KnownMembers,
    /// Addresses on which this AM listens for its partner's AM, private links first, then management.
    pub link_listen: Vec<SocketAddr>,
    /// The partner's addresses in the order of preference; empty without a partner.
    pub link_partner: Vec<SocketAddr>,
    /// Those of `link_partner` on which the hosts have found a fault. Streams use them only if no other path works.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub link_avoided: Vec<SocketAddr>,
    /// The partner host, if the VM has two hosts.
    pub partner: Option<HostId>,
    /// This host's certificate chain and key and the pool's certificate authority, in PEM files.
    pub certificate: PathBuf,
    pub key: PathBuf,
    pub authority_certificate: PathBuf,
    /// The QEMU program, the account that it runs as if there is no `user_id`, and its data folder if not the default one.
    pub qemu: PathBuf,
    pub qemu_user: String,
    /// Number of the user, and of its group, that the QEMU of this VM alone runs as.
    #[serde(default)]
    pub user_id: Option<u32>,
    /// The control group below which this VM's QEMU gets one with limits. `None`: QEMU has no limits.
    #[serde(default)]
    pub control_group: Option<PathBuf>,
    pub qemu_data_dir: Option<PathBuf>,
    pub times: Times,
    /// Most bytes per second that a copy of a disk, or of the guest's whole memory, moves; `None`: as fast as it goes.
    pub copy_rate_limit: Option<u64>,
    pub turns: Turns,
    /// The folder in which `evd` records the builds of QEMU that have passed the self-test. `None`: all pauses use QMP.
    #[serde(default)]
    pub self_tests: Option<PathBuf>,
    /// A guest at level 3 is not to stand still for longer than about this at a time, for a synchronisation or a checkpoint.
    pub blackout_ms: u64,
    /// The pool knows this host as one with KVM. Then the AM does not try it.
    #[serde(default)]
    pub has_kvm: bool,
    /// What all members of the pool understand.
    #[serde(default)]
    pub features: FeatureLevel,
    /// What the guest may send in each network that has a filter.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub filters: std::collections::BTreeMap<ev_types::ids::NetworkId, ev_types::address_filter::AddressFilter>,
}

/// How the VMs of a host take turns at sending their memory to their standbys.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Turns {
    /// Folder of those that wait or have their turn, common to all AMs of the host.
    pub folder: PathBuf,
    pub at_once: u32,
}

/// One member's peer port.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberEndpoint {
    pub member: MemberId,
    pub address: SocketAddr,
}

/// The pool's times, in milliseconds; `docs/internals/arbitration.md` has the limits that keep the rules true.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Times {
    /// How long a lease counts from the moment of asking.
    pub lease_ms: u64,
    /// How often an AM reports (and so renews).
    pub report_interval_ms: u64,
    /// How long after the end of its lease a guest stays paused before it is ended.
    pub grace_ms: u64,
    /// How long the partner's AM may be silent on all links before the active AM asks for a record without it.
    pub partner_timeout_ms: u64,
    /// How long the storage of a replica may take for an operation before the VM continues without that replica.
    #[serde(default = "storage_timeout_ms")]
    pub storage_timeout_ms: u64,
}

fn storage_timeout_ms() -> u64 {
    ev_types::troubles::STORAGE_TIMEOUT_MS_DEFAULT
}

impl Default for Times {
    fn default() -> Self {
        Self {
            lease_ms: 2_000,
            report_interval_ms: 400,
            grace_ms: 10_000,
            partner_timeout_ms: 1_000,
            storage_timeout_ms: storage_timeout_ms(),
        }
    }
}

/// What `evd` asks of an AM over `am.sock` in the VM's run folder (frames of `ev-wire`, one call at a time).
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AmCall {
    /// The configuration file was replaced.
    Reload,
    /// A newer record, straight from this host's copy of the pool state.
    Vm(Box<Vm>),
    /// The present report.
    Status,
    /// Compare both replicas of all disks, at most so many bytes a second each. `repair` is always false and is ignored: older versions
    /// repaired without a person's choice.
    Verify { repair: bool, bytes_per_s: Option<u64> },
    /// Bring this host's replicas back to the older state that was kept of them. Refused while the guest is on.
    Revert,
    /// Stop serving and exit. The guest must have ended; refused otherwise.
    Quit,
    /// Compare both replicas of one disk or all disks. Where they differ, the blocks of `right` replace those of the other host, which
    /// keeps the old ones.
    Repair { disk: Option<DiskId>, right: HostId },
    /// Put back the blocks that repairs have replaced in this host's replicas.
    PutBack,
    /// Take a snapshot of all disks on these hosts. To the AM that has the guest; if the guest is off, to the AM of each host. The answer
    /// comes as soon as writes continue.
    Snapshot {
        id: SnapshotId,
        hosts: BTreeSet<HostId>,
        /// The guest's file systems are left as they are.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_freeze: bool,
    },
    /// Delete this host's copy of a snapshot, complete or not. Done also if there is none.
    SnapshotDelete { id: SnapshotId },
    /// Give this host's replicas the content of a snapshot. The guest is off. Can be repeated.
    SnapshotRestore { id: SnapshotId },
    /// Make the files for `SnapshotRestore` beside the replicas, and change no replica. `None`: remove such files. From feature level 10.
    SnapshotPrepare { id: Option<SnapshotId> },
    /// The host reaches the network in another way: tell switches and neighbours where the guest is.
    Announce,
    /// Change a device of the guest.
    Device(DeviceOrder),
    /// Begin to measure what Level 3 would cost.
    Measure(MeasureOrder),
    /// The outcome of the last measurement, or [`AmAnswer::UnderWay`]. A measurement ends early if nobody asks for it.
    Measurement,
}

/// How long a measurement takes, and the link that checkpoints would use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct MeasureOrder {
    pub seconds: u64,
    pub link_mbit_per_s: u64,
    pub round_trip_us: u64,
}

/// What Level 3 would cost. `ev_api::measure::Level3Cost` describes the fields.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Measured {
    pub frames: u64,
    pub latency_median_us: u64,
    pub latency_p99_us: u64,
    pub wait_median_us: u64,
    pub pause_median_us: u64,
    pub lag_median_us: u64,
    pub epoch_us: u64,
    pub stood_still_permille: u64,
    pub pages_per_s: u64,
    pub bytes_per_s: u64,
    pub disk_bytes_per_s: u64,
}

/// What an AM does with a device of its VM. Each order except `Input` can be given again.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeviceOrder {
    /// Make an empty replica of a disk that the VM is about to get. Each of its hosts makes one.
    Make(DiskConfig),
    /// Give the guest that has run since then a device that the pool state names.
    Plug { device: Device, since: Generation },
    /// Ask that guest to release a device.
    Unplug { device: Device, since: Generation },
    /// Extend the replica of a disk that is about to get this size. Each of its hosts does so.
    Extend { disk: DiskId, size_bytes: u64 },
    /// Tell the running guest that a disk has this size in the pool state.
    ShowSize { disk: DiskId, size_bytes: u64 },
    /// From feature level 10.
    Cd(CdOrder),
    /// From feature level 10.
    Input(InputOrder),
}

/// A step of the job that changes a CD. The change itself follows the VM's record.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum CdOrder {
    /// Done when this host's library has the file.
    Find(LibraryFile),
    /// Ask the guest to unlock the drive. Done when it has.
    Release(CdDrive),
    /// Close the tray as soon as it has this CD, or none.
    Close(CdDrive, Option<LibraryFile>),
}

/// Keys and buttons for the guest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum InputOrder {
    /// As fast as the guest reads them.
    Type(Vec<Burst>),
    /// What a person does at the screen right now.
    Pass { event: InputEvent, at: Option<Position> },
}

/// Answers of an AM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum AmAnswer {
    Done,
    Status(Box<AmReport>),
    /// All replicas hold an older state; when the oldest one was kept, in seconds since 1970, if it was kept for a copy.
    Reverted {
        kept_at_unix_s: Option<u64>,
    },
    Refused(String),
    /// What became of the blocks that repairs had replaced.
    PutBack {
        restored_bytes: u64,
        left_bytes: u64,
    },
    /// A snapshot was taken at this time, and its copies are being filled.
    Snapshot {
        unix_ms: u64,
        /// `None`: the guest's file systems were at rest. Some: why not.
        not_quiesced: Option<String>,
    },
    /// It is being done: ask again for the outcome.
    UnderWay,
    Measured(Box<Measured>),
}
