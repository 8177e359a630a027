//! What can be wrong in a pool. Each kind of alert has a name that stays, and fields that its text and its advice are made of.

use std::collections::BTreeSet;
use std::net::IpAddr;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::alerts::Severity;
use super::event_kind::{called, named};
use super::guard_alerts::{Idleness, of_guard};
use super::hardware_alerts::of_hardware;
use super::site_alerts::of_sites;
use crate::ids::{DiskId, HostId, MemberId, NetworkId, VmId};
use crate::pool::access::exposed::SecretKind;
use crate::pool::maintenance::Purpose;
use crate::pool::vms::compared::Compared;
use crate::size::DiskSize;
use crate::troubles::{About, DiskFault, PathFault, SensorSource};

/// What is wrong with the object of an alert. Names in the fields are those of the moment at which it began.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum AlertKind {
    #[display("the host is down or cut off from the pool master on every network")]
    HostDown { host: HostId },
    /// The host can return as the same member.
    #[display("the host is silent, so the pool continues without it. VMs that it ran restart on the other host")]
    HostAwaited { host: HostId },
    #[display("the host is out of service {purpose}. Until it is back, its VMs depend on the other hosts alone")]
    HostOutOfService { host: HostId, purpose: Purpose },
    #[display("no heartbeat arrives from the host's daemon, but its VMs report that they run")]
    DaemonSilent { host: HostId },
    /// `votes`: the member still takes part in decisions.
    #[display("its system disk {fault}{}", if *votes { "" } else { ", so it does not vote" })]
    SystemDiskFails { member: MemberId, fault: DiskFault, votes: bool },
    #[display("it answers, but its vote does not count: {why}")]
    VoteMissing { member: MemberId, why: String },
    #[display("the quorum server answers only after {ms} ms. {}", slow_text(*votes))]
    QuorumServerSlow { server: MemberId, ms: u64, votes: bool },
    #[display(
        "the quorum server has the address of the VM {vm_name} of this pool. If the host of that VM fails, the pool loses \
         its majority, and all protected VMs stop"
    )]
    QuorumServerInPool { server: MemberId, vm: VmId, vm_name: String },
    /// `host_ids` and `hosts` are the hosts between which it is so.
    #[display("{network} between {} {fault}. VMs use another path, if there is one", listed(hosts))]
    NetworkFaulty { path: u8, network: String, host_ids: BTreeSet<HostId>, hosts: Vec<String>, fault: PathFault },
    #[display("{from} can't connect to TCP port {port} of this host on any network, although heartbeats arrive")]
    LinkPortsBlocked { host: HostId, from: String, port: u16 },
    #[display("the host's firewall drops the frames of its VMs: {why}")]
    FirewallDropsFrames { host: HostId, why: String, repair: String },
    #[display(
        "two machines send heartbeats as this host. Probably its system disk was copied, and the old machine still runs"
    )]
    HostRunsTwice { host: HostId },
    #[display("the clock of {behind} {gap}. Dates of events and backups, schedules and certificates can be wrong")]
    ClockWrong { behind: String, gap: ClockGap },
    #[display("Linux has killed the QEMU of {vm_name}, because memory had run out")]
    HostOutOfMemory { host: HostId, vm_name: String },
    #[display("{manager} configures the uplink {uplink}. Each time, the VMs lose their network for a moment")]
    UplinkManaged { host: HostId, uplink: String, manager: String, repair: String },
    #[display("the drive {device} (serial number {}) reports a fault: {why}", serial.as_deref().unwrap_or("unknown"))]
    DriveUnhealthy { host: HostId, device: String, serial: Option<String>, why: String, urgent: bool },
    #[display("its UPS has switched to its battery{}", if *low { ", which is nearly empty" } else { "" })]
    OnBattery { host: HostId, low: bool },
    #[display("the host would not notice a power failure: {why}")]
    UpsSilent { host: HostId, why: String },
    #[display("the standby site {site} has no recent copy of {}", listed(vms))]
    StandbySiteLate { site: String, vms: Vec<String> },
    #[display("this site has no recent copy of {} from {site}", listed(vms))]
    CopiesLate { site: String, vms: Vec<String> },
    #[display("both this site and {site} may run {}. Nothing is copied until a person chooses", listed(vms))]
    SitesConflict { site: String, vms: Vec<String> },
    #[display("{name} reports a fault: {why}")]
    HardwareUnhealthy { host: HostId, source: SensorSource, name: String, why: String, urgent: bool },
    #[display("VMs on this host are emulated and slow, because KVM is missing")]
    GuestsEmulated { host: HostId },
    /// `why`: the host can't fetch them now.
    #[display("{}", lacking_text(why.as_deref()))]
    SnapshotsLacking { host: HostId, why: Option<String> },
    #[display("the recovery key of the backup target {name} may be only in this pool. A fire would destroy it")]
    BackupKeyNotStored { name: String },
    #[display("the backup target {name} has lost or changed data: {why}. Still kept: {kept}")]
    BackupsDamaged { name: String, why: String, kept: String },
    #[display("the backup target {name} could not be checked: {why}")]
    BackupsUnchecked { name: String, why: String },
    #[display("the backup target {name} will fill up, because its expired backups could not be deleted: {why}")]
    BackupsNotDeleted { name: String, why: String },
    #[display(
        "the last good backups of {} in {name} were deleted without a fresh password. The pool keeps them until a person decides",
        listed(vms)
    )]
    LastBackupsDeleted { name: String, vms: Vec<String> },
    #[display(
        "the place or the key of the backup target {name} was named without a fresh password. Backups go to {location}{}",
        former.as_ref().map_or_else(String::new, |former| format!(". Before, they went to {former}"))
    )]
    BackupTargetUnconfirmed { name: String, location: String, former: Option<String> },
    #[display(
        "the backup target at {location} was removed without a fresh password. The pool keeps its key for at least 7 days, as {name}"
    )]
    BackupTargetRemoved { name: String, location: String },
    #[display("the backup target {name} is on {drive}. Its backups can fill that drive, and are lost with it")]
    BackupTargetLocal { name: String, drive: String },
    #[display("the backup target {name} has less than 10 % free, or no room for three more backups of each VM")]
    BackupTargetLow { name: String },
    #[display("the new recovery key of the backup target {name} is not confirmed. Keep both keys until it is")]
    BackupKeyPending { name: String },
    #[display("the schedule {schedule} makes no backups, because {idleness}")]
    ScheduleIdle { schedule: String, idleness: Idleness },
    #[display(
        "a host that has left the pool, or somebody who has copied the pool's earlier keys, knows {secret} {name}"
    )]
    SecretKnown { secret: SecretKind, name: String },
    /// `path` is its number, as in heartbeats.
    #[display("no heartbeat has arrived from this host on {network} for {for_s} s")]
    NetworkSilent { host: HostId, path: u8, network: String, for_s: u64 },
    /// Told by any host that is asked, since there is no pool master to record it.
    #[display(
        "the pool has no master, so no VM can be started, taken over or changed: {why}. Other information from this \
         host may be out of date"
    )]
    NoPoolMaster { why: String },
    /// Told by a quorum server, since there is no pool master that could.
    #[display("the quorum server receives nothing from any host of the pool: all hosts and VMs may be down")]
    HostsSilent,
    /// Told by the host itself.
    #[display("{why}")]
    MemberStopped { why: String },
    #[display("the pool has two hosts and no quorum server: if the host that votes fails, no VM can be taken over")]
    NoQuorumServer,
    #[display(
        "the host does not reach the isolation address {address}. If the other host fails now, all protected VMs stop"
    )]
    IsolationAddressSilent { host: HostId, address: IpAddr },
    #[display(
        "{other} and this host have continued the pool without each other. VMs can run on both, with different data"
    )]
    PoolForked { other: String },
    #[display(
        "the quorum server does not answer: if a host fails now, the pool can lose its majority, and then no VM can \
         be taken over"
    )]
    QuorumServerSilent { server: MemberId },
    #[display("the administrator's token {id}{} never ends", called(name))]
    TokenWithoutEnd { id: String, name: String },
    #[display("the token {id}{} ends within a week", called(name))]
    TokenEnds { id: String, name: String },
    #[display("the token {id}{} has ended: the pool refuses programs that use it", called(name))]
    TokenEnded { id: String, name: String },
    #[display(
        "your certificate for browsers ends within 30 days. After that, browsers get a certificate of the pool's web \
         authority, and warn people who have not imported that authority"
    )]
    CertificateEnds,
    #[display("your certificate for browsers has ended: they get one of the pool's web authority instead")]
    CertificateEnded,
    #[display(
        "a host that has left the pool, or somebody who has copied the pool's earlier keys, knows the private key of \
         your certificate for browsers"
    )]
    CertificateKeyKnown,
    #[display(
        "messages do not reach the receiver {receiver}: {why}. Evenkeel keeps them and tries again at least every 10 \
         minutes"
    )]
    ReceiverAway { receiver: String, why: String },
    #[display("a drill has found broken promises: {why}")]
    DrillFailed { why: String },
    #[display("{why}. Requests are still carried out, but their records can be lost")]
    AuditTrailFails { host: HostId, why: String },
    #[display(
        "the host's processor lacks {}, which the processor model of {} has. These VMs can't continue on this host, and \
         would start there without it",
        features.join(", "),
        vms.join(", ")
    )]
    ProcessorFeatureLost { host: HostId, features: Vec<String>, vms: Vec<String> },
    #[display("KVM has worked on this host, but now a trial guest does not finish: {why}. VMs still start with KVM")]
    KvmTrialFails { host: HostId, why: String },
    #[display("{why}")]
    StorageAway {
        host: HostId,
        /// `None`: the default folder.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        storage: Option<String>,
        why: String,
    },
    #[display(
        "less than {percent} % of the storage{} for VM disks is free. When it is full, VMs wait as soon as their disks \
         need more space",
        named(storage.as_deref())
    )]
    StorageLow {
        host: HostId,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        storage: Option<String>,
        percent: u64,
        urgent: bool,
        /// Those that take the most space there.
        #[serde(default, skip_serializing_if = "Vec::is_empty")]
        snapshots: Vec<LargeSnapshot>,
    },
    #[display("disks of the VM {vm} ({}) were found on {host_name} and put aside in {folder}: {why}", DiskSize::of_mib(*mib))]
    DisksPutAside { host: HostId, host_name: String, vm: String, mib: u64, folder: String, why: String },
    /// `through` is the host that carries the frames of this one.
    #[display("{}", uplink_text(name, through.as_deref(), why))]
    UplinkDown { host: HostId, network: NetworkId, name: String, uplink: String, through: Option<String>, why: String },

    #[display("the VM ended {times} times in a row: {why}")]
    VmFailing { vm: VmId, times: u32, why: String },
    #[display("the guest was asked to shut down more than five minutes ago, and still runs")]
    ShutdownIgnored { vm: VmId },
    #[display("the pool master cannot {tried}: {why}")]
    VmStuck { vm: VmId, tried: String, why: String },
    #[display("QEMU {ends_with} and newer can't run its machine type {machine}")]
    MachineTypeOld { vm: VmId, machine: String, ends_with: String },
    /// The run of a drill has no `vm`.
    #[display("a run of the schedule {schedule} has failed: {why}. {kept}")]
    ScheduleFailed { schedule: String, vm: Option<VmId>, why: String, kept: String },
    #[display("a run of the schedule {schedule} is late. {kept}")]
    ScheduleLate { schedule: String, vm: Option<VmId>, kept: String },
    #[display(
        "the VM has two histories, because two hosts have continued it without each other. When they met, {here}, and {there}"
    )]
    VmForked { vm: VmId, here: Side, there: Side },
    #[display("{}", left_behind_text(hosts, *left))]
    HostsLeftBehind { vm: VmId, hosts: Vec<String>, left: Left },
    #[display("{}", out_of_reach_text(hosts))]
    DisksOutOfReach { vm: VmId, hosts: Vec<String> },
    #[display(
        "the VM {} without redundancy: {} lacks an up-to-date replica",
        if *runs { "runs" } else { "is" },
        hosts.join(" and ")
    )]
    NoRedundancy { vm: VmId, hosts: Vec<String>, runs: bool },
    #[display("if its host fails now, the VM will restart instead of continuing: {lack}")]
    MemoryNotHeld { vm: VmId, lack: MemoryLack },
    #[display("{host}: {trouble}")]
    VmTrouble { vm: VmId, number: usize, host: String, trouble: String },
    /// A file or device that a person has named. `why` names it, and says what to do.
    #[display("disk {index} can't use its drive on {host_name}: {why}")]
    DriveUnusable { vm: VmId, disk: DiskId, index: usize, host: HostId, host_name: String, why: String },
    #[display("{}", room_text(storage.as_deref(), host_name, *mib, *waits))]
    RoomMissing {
        vm: VmId,
        host: HostId,
        host_name: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        storage: Option<String>,
        mib: u64,
        waits: bool,
    },
    #[display("disk {index}: the replicas on {} {}", hosts.join(" and "), difference_text(outcome))]
    ReplicasDiffer { disk: DiskId, index: usize, hosts: Vec<String>, outcome: Compared },
    #[display("disk {index}: {host_name} keeps the blocks that a repair replaced there, in a file of {bytes} bytes")]
    BlocksReplaced { vm: VmId, disk: DiskId, index: usize, host: HostId, host_name: String, bytes: u64 },
}

/// Why a clock can't be right.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum ClockGap {
    #[display("shows a date before this release of Evenkeel")]
    BeforeRelease,
    #[display("is more than {more_than} behind the clock of {host}")]
    Behind { host: String, more_than: String },
}

/// What a host had done with a VM that another host has continued as well.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[display("{host} had changed about {} of its disks in {minutes} minutes", DiskSize::of_mib(*mib))]
pub struct Side {
    pub host: String,
    /// Since it continued without the other host.
    pub minutes: u64,
    pub mib: u64,
}

/// A snapshot that only a person deletes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LargeSnapshot {
    pub vm: String,
    pub name: String,
    /// The space that is free after its deletion.
    pub mib: u64,
}

/// What a VM has left when hosts of it were left behind.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Left {
    Nothing,
    OlderState,
    NewestState,
}

/// Why no other host could continue a guest from its memory.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum MemoryLack {
    #[display("the VM's memory is still being copied to {_0}")]
    BeingSent(String),
    #[display("{_0}")]
    Off(String),
    #[display("{_0} does not hold the VM's memory")]
    Missing(String),
}

impl AlertKind {
    #[must_use]
    pub fn severity(&self) -> Severity {
        match self {
            Self::HostDown { .. }
            | Self::HostAwaited { .. }
            | Self::DaemonSilent { .. }
            | Self::SystemDiskFails { .. }
            | Self::FirewallDropsFrames { .. }
            | Self::HostRunsTwice { .. }
            | Self::HostOutOfMemory { .. }
            | Self::PoolForked { .. }
            | Self::VmForked { .. }
            | Self::SitesConflict { .. }
            | Self::NoPoolMaster { .. }
            | Self::HostsSilent
            | Self::MemberStopped { .. }
            | Self::StorageAway { .. }
            | Self::StorageLow { urgent: true, .. }
            | Self::DriveUnhealthy { urgent: true, .. }
            | Self::HardwareUnhealthy { urgent: true, .. }
            | Self::OnBattery { low: true, .. }
            | Self::VmFailing { .. }
            | Self::BackupsDamaged { .. }
            | Self::LastBackupsDeleted { .. }
            | Self::VmStuck { .. }
            | Self::DrillFailed { .. }
            | Self::HostsLeftBehind { left: Left::Nothing | Left::OlderState, .. }
            | Self::DisksOutOfReach { .. }
            | Self::UplinkDown { through: None, .. }
            | Self::RoomMissing { waits: true, .. } => Severity::Error,
            Self::ReplicasDiffer { outcome, .. } if !outcome.is_repaired() => Severity::Error,
            Self::BlocksReplaced { .. } | Self::SnapshotsLacking { why: None, .. } => Severity::Info,
            // The alert about its host is the warning.
            Self::VmTrouble { trouble, .. } if About::of(trouble) == About::Emulation => Severity::Info,
            _ => Severity::Warning,
        }
    }

    /// The highest severity that this alert can have had before.
    #[must_use]
    pub fn worst(&self) -> Severity {
        match self {
            Self::StorageLow { .. }
            | Self::DriveUnhealthy { .. }
            | Self::HardwareUnhealthy { .. }
            | Self::OnBattery { .. }
            | Self::UplinkDown { .. }
            | Self::RoomMissing { .. }
            | Self::ReplicasDiffer { .. }
            | Self::HostsLeftBehind { .. } => Severity::Error,
            Self::SnapshotsLacking { .. } => Severity::Warning,
            _ => self.severity(),
        }
    }

    /// Tells this alert from all others. It stays the same while the alert gets another text.
    #[must_use]
    pub fn key(&self) -> String {
        match self {
            Self::HostDown { host } => format!("host-down/{host}"),
            Self::HostAwaited { host } => format!("host-awaited/{host}"),
            Self::HostOutOfService { host, .. } => format!("host-out/{host}"),
            Self::DaemonSilent { host } => format!("daemon-silent/{host}"),
            Self::SystemDiskFails { member, .. } => format!("system-disk/{member}"),
            Self::VoteMissing { member, .. } => format!("vote-missing/{member}"),
            Self::QuorumServerSlow { server, .. } => format!("quorum-slow/{server}"),
            Self::QuorumServerInPool { server, .. } => format!("quorum-in-pool/{server}"),
            Self::NetworkFaulty { path, .. } => format!("path-faulty/{path}"),
            Self::LinkPortsBlocked { host, .. } => format!("link-ports/{host}"),
            Self::HostOutOfMemory { host, .. } => format!("out-of-memory/{host}"),
            Self::ClockWrong { .. } => "clock-wrong".to_owned(),
            Self::HostRunsTwice { host } => format!("runs-twice/{host}"),
            Self::FirewallDropsFrames { host, .. } => format!("firewall/{host}"),
            Self::UplinkManaged { host, .. } => format!("uplink-managed/{host}"),
            Self::DriveUnhealthy { host, device, .. } => format!("drive/{host}{device}"),
            Self::GuestsEmulated { host } => format!("guests-emulated/{host}"),
            Self::SnapshotsLacking { host, .. } => format!("snapshots-lacking/{host}"),
            Self::NetworkSilent { host, path, .. } => format!("path-silent/{host}/{path}"),
            Self::NoPoolMaster { .. } => "no-master".to_owned(),
            Self::BackupKeyNotStored { name } => format!("backup-key/{name}"),
            Self::BackupsDamaged { name, .. } => format!("backups-damaged/{name}"),
            Self::BackupsUnchecked { name, .. } => format!("backups-unchecked/{name}"),
            Self::BackupsNotDeleted { name, .. } => format!("backups-not-deleted/{name}"),
            of_guard!() => self.guard_words().key,
            of_hardware!() => self.hardware_words().key,
            of_sites!() => self.site_words().key,
            Self::HostsSilent => "hosts-silent".to_owned(),
            Self::MemberStopped { .. } => "member-stopped".to_owned(),
            Self::NoQuorumServer => "quorum/none".to_owned(),
            Self::QuorumServerSilent { server } => format!("quorum-silent/{server}"),
            Self::IsolationAddressSilent { host, .. } => format!("isolation-silent/{host}"),
            Self::PoolForked { .. } => "pool-forked".to_owned(),
            Self::VmForked { vm, .. } => format!("vm-forked/{vm}"),
            Self::TokenWithoutEnd { id, .. } => format!("token-without-end/{id}"),
            Self::TokenEnds { id, .. } => format!("token-ends/{id}"),
            Self::TokenEnded { id, .. } => format!("token-ended/{id}"),
            Self::CertificateEnds => "certificate-ends".to_owned(),
            Self::CertificateEnded => "certificate-ended".to_owned(),
            Self::CertificateKeyKnown => "certificate-key-known".to_owned(),
            Self::DrillFailed { .. } => "drill-failed".to_owned(),
            Self::ReceiverAway { receiver, .. } => format!("receiver-away/{receiver}"),
            Self::AuditTrailFails { host, .. } => format!("audit-trail/{host}"),
            Self::ProcessorFeatureLost { host, .. } => format!("processor-feature/{host}"),
            Self::KvmTrialFails { host, .. } => format!("kvm-trial/{host}"),
            Self::StorageAway { host, storage, .. } => {
                format!("storage-away/{host}{}", part_of_key(storage.as_deref()))
            }
            Self::StorageLow { host, storage, .. } => format!("storage-low/{host}{}", part_of_key(storage.as_deref())),
            Self::DisksPutAside { host, folder, .. } => format!("put-aside/{host}/{folder}"),
            Self::UplinkDown { host, network, .. } => format!("uplink-down/{host}/{network}"),
            Self::ShutdownIgnored { vm } => format!("shutdown-ignored/{vm}"),
            Self::VmFailing { vm, .. } => format!("vm-failing/{vm}"),
            Self::ScheduleFailed { schedule, vm, .. } => run_key("failed", schedule, *vm),
            Self::ScheduleLate { schedule, vm, .. } => run_key("late", schedule, *vm),
            Self::MachineTypeOld { vm, .. } => format!("machine-type/{vm}"),
            Self::VmStuck { vm, .. } => format!("vm-refused/{vm}"),
            Self::HostsLeftBehind { vm, .. } => format!("vm-left-behind/{vm}"),
            Self::DisksOutOfReach { vm, .. } => format!("vm-stranded/{vm}"),
            Self::NoRedundancy { vm, .. } | Self::MemoryNotHeld { vm, .. } => format!("vm-simplex/{vm}"),
            Self::VmTrouble { vm, number, .. } => format!("vm-trouble/{vm}/{number}"),
            Self::DriveUnusable { disk, host, .. } => format!("drive-unusable/{disk}/{host}"),
            Self::RoomMissing { vm, host, .. } => format!("vm-room/{vm}/{host}"),
            Self::ReplicasDiffer { disk, .. } => format!("disk-differs/{disk}"),
            Self::BlocksReplaced { disk, host, .. } => format!("disk-replaced/{disk}/{host}"),
        }
    }
}

/// Most names that a text lists. It counts the others.
const NAMES_MAX: usize = 5;

/// `a`, `a and b`, `a, b and c`.
pub(in crate::pool) fn listed(names: &[String]) -> String {
    match names {
        [] => String::new(),
        [one] => one.clone(),
        many if many.len() > NAMES_MAX => {
            format!("{} and {} others", many[..NAMES_MAX - 1].join(", "), many.len() + 1 - NAMES_MAX)
        }
        [first @ .., last] => format!("{} and {last}", first.join(", ")),
    }
}

fn slow_text(votes: bool) -> &'static str {
    if votes {
        "From 100 ms on, its vote does not count"
    } else {
        "A vote must arrive within 100 ms. If a host fails now, all protected VMs stop"
    }
}

fn lacking_text(why: Option<&str>) -> String {
    match why {
        Some(why) => format!("the host lacks copies of snapshots, and can't fetch them: {why}"),
        None => "the host lacks copies of snapshots, and fetches them from the other host".to_owned(),
    }
}

fn left_behind_text(hosts: &[String], left: Left) -> String {
    let hosts = hosts.join(" and ");
    match left {
        Left::Nothing => format!("the VM can't run: its disks are only on {hosts}, which the pool left behind"),
        Left::OlderState => {
            format!("the VM can't run: the newest state of its disks is on {hosts}, which the pool left behind")
        }
        Left::NewestState => {
            format!("the VM is without redundancy: its second host is {hosts}, which the pool left behind")
        }
    }
}

fn out_of_reach_text(hosts: &[String]) -> String {
    match hosts {
        [] => "the VM can't run: no single host has the newest state of all its disks".to_owned(),
        hosts => {
            format!("the VM can't run: the newest state of its disks is on {}, which is down", hosts.join(" and "))
        }
    }
}

fn uplink_text(network: &str, through: Option<&str>, why: &str) -> String {
    match through {
        Some(other) => format!("{why}. {other} carries the frames of its VMs in network {network} meanwhile"),
        None => format!("its VMs can't reach network {network}: {why}"),
    }
}

fn run_key(trouble: &str, schedule: &str, vm: Option<VmId>) -> String {
    format!("schedule-{trouble}/{schedule}{}", part_of_key(vm.map(|vm| vm.to_string()).as_deref()))
}

fn part_of_key(storage: Option<&str>) -> String {
    storage.map_or_else(String::new, |name| format!("/{name}"))
}

fn room_text(storage: Option<&str>, host: &str, mib: u64, waits: bool) -> String {
    let (storage, size) = (named(storage), DiskSize::of_mib(mib));
    if waits {
        format!("the VM waits, because the storage{storage} for its disks on {host} is full: it needs {size} more")
    } else {
        format!(
            "the VM's disks on {host} are not up to date, because the storage{storage} there is full: they need {size} more"
        )
    }
}

fn difference_text(outcome: &Compared) -> String {
    let places = format!("{} bytes{}", outcome.different_bytes, outcome.places());
    if outcome.is_repaired() {
        format!("differed in {places}. Evenkeel repaired them, and has not compared them since")
    } else {
        format!("differ in {places}. Evenkeel changed nothing, because either replica can be the right one")
    }
}
