//! What can happen in a pool. Each kind of event has a name that stays, and fields that its text is made of.

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::alert_kind::AlertKind;
use super::alerts::Severity;
use crate::access::Role;
use crate::features::FeatureLevel;
use crate::pool::backups::news::BackupNews;
use crate::pool::maintenance::Purpose;
use crate::pool::vms::compared::Compared;
use crate::pool::vms::hardware::HardwareNews;
use crate::vm::{Boot, Desired, Devices, Extras, NicModel};

/// What has happened to the object of an event. Fields name hosts as they were called then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum EventKind {
    #[display("pool created on {host}")]
    PoolCreated { host: String },
    #[display("joined the pool")]
    MemberJoined,
    #[display("removed from the pool")]
    MemberRemoved,
    #[display("lost its key and made a new one, which the pool's current certificate authority has signed")]
    MemberKeyChanged,
    #[display(
        "the hosts have new keys. All tokens and sessions have ended: make new ones (ev token-create, ev user-invite)"
    )]
    KeysRenewed,
    #[display(
        "continues the pool alone, as a person has decided. These members were left behind: {}",
        left_behind.join(", ")
    )]
    ContinuedAlone { left_behind: Vec<String> },
    #[display("continues the pool without {host}, which is silent, because the isolation address answers")]
    ContinuedWithout { host: String },
    #[display("is back: the pool had continued without it")]
    MemberReturned,
    #[display("leaves service {purpose}")]
    HostLeaves { purpose: Purpose },
    #[display("is out of service: no VM needs it now, so it can be switched off")]
    HostOut,
    #[display("{}", returns_text(why.as_deref()))]
    HostReturns { why: Option<String> },
    #[display("is in service again")]
    HostBack,
    #[display("all members are upgraded: functions of feature level {level} can be used")]
    MembersUpgraded { level: FeatureLevel },
    #[display("runs an older Evenkeel than the pool needs: upgrade it there")]
    MemberTooOld,
    /// It tells about its own files.
    #[display("{text}")]
    MemberFinding { text: String, needs_action: bool },
    #[display("token made{}", called(name))]
    TokenCreated { name: String },
    #[display("token {id} revoked{}", called(name))]
    TokenRevoked { id: String, name: String },
    #[display("browsers can reach the pool {}", other_names(names))]
    ApiNamesSet { names: Vec<String> },
    #[display(
        "the pool has a new web authority. Import its certificate into browsers and programs (ev certificate-authority), \
         and delete the old one from them"
    )]
    WebAuthorityMade,
    #[display(
        "the pool has renewed its web authority. Import its certificate into browsers and programs again (ev certificate-authority), \
         before the old one ends"
    )]
    WebAuthorityRenewed,
    #[display("drill {job} {summary}. The page of its report has the SHA-256 {sha256}")]
    DrillReported { job: u64, summary: String, sha256: String },
    #[display("browsers get a new certificate of your own, for {}", names.join(", "))]
    CertificateSet { names: Vec<String> },
    #[display("your own certificate for browsers was removed. They get one of the pool's web authority")]
    CertificateRemoved,
    #[display("{name} can use the pool from now on, with the role {role}")]
    UserSet { name: String, role: Role },
    #[display("{name} was invited to set a password")]
    UserInvited { name: String },
    #[display("{name} can no longer use the pool")]
    UserRemoved { name: String },
    #[display("{name} signs in with a second factor from now on")]
    SecondFactorOn { name: String },
    #[display("{name} signs in without a second factor from now on")]
    SecondFactorOff { name: String },
    #[display("{name} has signed in with a recovery code; {left} are left")]
    RecoveryCodeUsed { name: String, left: usize },
    #[display("{name} receives alerts from now on")]
    ReceiverSet { name: String },
    #[display("{name} no longer receives alerts")]
    ReceiverRemoved { name: String },
    #[display("the pool master calls the watch URL {name} every minute from now on")]
    WatchUrlSet { name: String },
    #[display("the pool master no longer calls the watch URL {name}")]
    WatchUrlRemoved { name: String },
    #[display("{name} can query the hosts by SNMP from now on")]
    SnmpReaderSet { name: String },
    #[display("{name} can no longer query the hosts by SNMP")]
    SnmpReaderRemoved { name: String },
    #[display("network added on bridge {bridge}")]
    NetworkAdded { bridge: String },
    #[display("the storage {storage} is in {folder} from now on")]
    StorageAdded { storage: String, folder: String },
    #[display("the storage {storage} was removed. Its folder stays as it is")]
    StorageRemoved { storage: String },
    /// `None`: the default folder.
    #[display("its storage{} came back in an older state, or empty{}", named(storage.as_deref()), copied(vms))]
    StorageSetBack {
        #[serde(default, skip_serializing_if = "Option::is_none")]
        storage: Option<String>,
        vms: Vec<String>,
    },
    #[display("the network has other settings")]
    NetworkChanged,
    #[display("network removed")]
    NetworkRemoved,
    #[display(
        "the only up-to-date replica of a disk was on {host}, whose storage came back in an older state: the newest \
         writes are lost"
    )]
    WritesLost { host: String },

    #[display("created on {host}")]
    VmCreated { host: String },
    #[display("its UEFI variables are mirrored from now on")]
    VmFirmwareMirrored,
    #[display("renamed from {before}")]
    VmRenamed { before: String },
    #[display("{}", labels_text(labels))]
    VmLabelled { labels: Vec<String> },
    #[display("deleted; its disks are kept for now")]
    VmDeleted,
    #[display("restored: it was deleted before, and its disks are unchanged")]
    VmRestored,
    #[display("the disks of this deleted VM were removed for good")]
    VmPurged,
    #[display("{}", desired_text(*desired))]
    VmDesired { desired: Desired },
    #[display("{}", boot_text(boot))]
    VmBootChanged { boot: Boot },
    #[display("{}", devices_text(devices))]
    VmDevicesChanged { devices: Devices },
    #[display("{news}")]
    VmHardwareChanged { news: HardwareNews },
    #[display("level {level} on {}", hosts.join(" and "))]
    VmPlaced { level: u8, hosts: Vec<String> },

    #[display("started on {host}")]
    VmStarted { host: String },
    /// It was restarted from its disks.
    #[display("started on {host}, taken over from {from}")]
    VmTakenOver { host: String, from: String },
    /// It was not restarted.
    #[display("continues from its memory on {host}, taken over from {from}")]
    VmContinued { host: String, from: String },
    #[display("moved to {host} from {from}")]
    VmMoved { host: String, from: String },
    #[display("its disks were restored to the older state on {host}. All later writes are lost")]
    VmReverted { host: String },
    #[display("{}", if *by_guest { "has switched itself off" } else if *clean { "ended" } else { "ended without a clean shutdown" })]
    VmEnded {
        clean: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        by_guest: bool,
    },
    #[display("the guest rebooted itself")]
    GuestRebooted,
    #[display("the guest hung, and its watchdog restarts it")]
    GuestHung,
    #[display("the guest rebooted itself {times} times in a row; it starts again in {pause_s} s")]
    GuestRebootsAgainAndAgain { times: u32, pause_s: u64 },

    #[display("disk {disk}: the replica on {host} is no longer up to date")]
    ReplicaLost { disk: usize, host: String },
    #[display("disk {disk}: the replica on {host} is in sync")]
    ReplicaGood { disk: usize, host: String },
    #[display(
        "disk {disk}: its drive on {host} is now {path}, and no longer {before}. Evenkeel uses it under the new name"
    )]
    DriveRenamed { disk: usize, host: String, before: String, path: String },
    #[display("protected: it can continue on {host}")]
    MemoryHeld { host: String },
    #[display("its memory and disks on {host} are no longer up to date")]
    StandbyLost { host: String },
    /// `repaired` says whose blocks replaced whose.
    #[display("disk {disk}: {outcome}{}", repair_text(outcome, repaired.as_ref()))]
    DiskCompared { disk: usize, outcome: Compared, repaired: Option<Repaired> },

    #[display("{news}")]
    SitesChanged { news: crate::sites::SiteNews },
    #[display("snapshot {name} taken")]
    SnapshotTaken { name: String },
    #[display("snapshot {name} deleted")]
    SnapshotDeleted { name: String },
    #[display("{}", lost_text(name, host, why, *is_last))]
    SnapshotLost { name: String, host: String, why: String, is_last: bool },
    #[display("its disks are as they were in the snapshot {name}")]
    SnapshotReverted { name: String },
    #[display("its disks do not go back to the snapshot. They stay as they were before, on {host}")]
    SnapshotRevertEnded { host: String },

    #[display("{news}")]
    BackupsChanged { news: BackupNews },
    #[display("the receiver {name} was removed or changed without a fresh password, so it may miss further alerts")]
    ReceiverCutOff { name: String },

    #[display("job {job} ({what}) has failed: {why}")]
    JobFailed { job: u64, what: String, why: String },

    #[display("{alert}")]
    AlertBegan { alert: AlertKind },
    #[display("over: {alert}")]
    AlertOver { alert: AlertKind },
}

/// The hosts of a repair.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repaired {
    /// Its blocks were taken.
    pub right: String,
    pub other: String,
}

impl EventKind {
    #[must_use]
    pub fn severity(&self) -> Severity {
        match self {
            Self::MemberTooOld | Self::MemberFinding { needs_action: true, .. } | Self::WritesLost { .. } => {
                Severity::Error
            }
            Self::ContinuedAlone { .. }
            | Self::ContinuedWithout { .. }
            | Self::MemberKeyChanged
            | Self::WebAuthorityRenewed
            | Self::HostReturns { why: Some(_) }
            | Self::MemberFinding { .. }
            | Self::StorageSetBack { .. }
            | Self::VmTakenOver { .. }
            | Self::GuestHung
            | Self::VmContinued { .. }
            | Self::VmReverted { .. }
            | Self::VmEnded { clean: false, .. }
            | Self::JobFailed { .. }
            | Self::ReceiverCutOff { .. }
            | Self::SitesChanged { news: crate::sites::SiteNews::Unreadable(_) }
            | Self::SnapshotLost { .. }
            | Self::DriveRenamed { .. }
            | Self::ReplicaLost { .. }
            | Self::StandbyLost { .. } => Severity::Warning,
            Self::DiskCompared { outcome, .. } if outcome.different_bytes > 0 => Severity::Warning,
            Self::BackupsChanged { news } => news.severity(),
            Self::AlertBegan { alert } => alert.severity(),
            _ => Severity::Info,
        }
    }
}

/// What something is called, if it has a name.
pub(in crate::pool) fn called(name: &str) -> String {
    if name.is_empty() { String::new() } else { format!(" ({name})") }
}

/// The name of a storage, after a word. The default folder has none.
pub(in crate::pool) fn named(storage: Option<&str>) -> String {
    storage.map_or_else(String::new, |name| format!(" {name}"))
}

fn returns_text(why: Option<&str>) -> String {
    match why {
        Some(why) => format!("stays in service: {why}"),
        None => "returns to service".to_owned(),
    }
}

fn other_names(names: &[String]) -> String {
    if names.is_empty() {
        "only by the names and addresses of its hosts".to_owned()
    } else {
        format!("as {}, too", names.join(", "))
    }
}

fn copied(vms: &[String]) -> String {
    if vms.is_empty() {
        return String::new();
    }
    format!(". Evenkeel brings the disks of these VMs up to date from the other host: {}", vms.join(", "))
}

fn repair_text(outcome: &Compared, repaired: Option<&Repaired>) -> String {
    repaired.map_or_else(String::new, |Repaired { right, other }| {
        let bytes = outcome.repaired_bytes;
        format!("; the blocks of {right} replaced {bytes} bytes on {other}, which keeps the old ones")
    })
}

fn lost_text(name: &str, host: &str, why: &str, is_last: bool) -> String {
    let left = if is_last { "no host has it any more" } else { "other hosts still have theirs" };
    format!("{host} has lost its copy of the snapshot {name}: {why}; {left}")
}

fn labels_text(labels: &[String]) -> String {
    if labels.is_empty() { "labels removed".to_owned() } else { format!("labels changed to {}", labels.join(", ")) }
}

fn boot_text(boot: &Boot) -> String {
    match boot {
        Boot::Disk => "from the next start on it has no CD-ROM".to_owned(),
        Boot::Iso(iso) => format!("from the next start on it has the CD-ROM {}", iso.name),
        Boot::IsoFirst(iso) => format!("the next start boots from the CD-ROM {}", iso.name),
        Boot::Kernel { kernel, .. } => format!("from the next start on it boots the kernel {}", kernel.name),
    }
}

fn devices_text(devices: &Devices) -> String {
    let nics = match devices.nic_model {
        NicModel::Virtio => "virtio",
        NicModel::Intel => "Intel",
        NicModel::Realtek => "Realtek",
    };
    let Extras { disk_bus, tpm, watchdog, .. } = devices.extras;
    let disks = disk_bus.map(|bus| format!("{} disks, ", bus.name())).unwrap_or_default();
    let (tpm, watchdog) = (if tpm { "a TPM, " } else { "" }, if watchdog { "a watchdog, " } else { "" });
    let cd =
        devices.driver_cd.as_ref().map_or_else(|| "no driver CD".to_owned(), |cd| format!("the driver CD {}", cd.name));
    format!("from the next start on it has {disks}{tpm}{watchdog}{nics} network adapters and {cd}")
}

fn desired_text(desired: Desired) -> &'static str {
    match desired {
        Desired::Running => "start requested",
        Desired::Shutdown => "shutdown requested",
        Desired::ForceOff => "force-off requested",
        Desired::Reboot => "reboot requested",
        Desired::ForceReboot => "forced reboot requested",
    }
}
