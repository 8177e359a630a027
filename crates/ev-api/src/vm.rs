//! VMs, their protection, their disks.

use ev_core::report::Level3Report;
pub use ev_core::vm::FIRMWARE_DISK_PLACE;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::devices::{DevicesView, Extras, NicModel};
use crate::forecast::{BackupState, BootProof};
use crate::hardware::{Presence, RemovedDiskView, SizeView};
use crate::library::LibraryView;
use crate::storage::{DiskPlaces, HostPath};

/// Where a new VM boots from.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case", tag = "from")]
pub enum BootSpec {
    Disk,
    /// The first disk, or this CD-ROM image while the disk has nothing to boot.
    Iso {
        iso: LibraryView,
    },
    /// This CD-ROM image first, at one start. Not for new VMs: their disks are empty.
    IsoOnce {
        iso: LibraryView,
    },
    Kernel {
        kernel: LibraryView,
        initrd: Option<LibraryView>,
        command_line: String,
    },
}

/// One disk of a new VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskSpec {
    /// A multiple of 512. With an image: at least the image's size. Ignored for a disk that exists already.
    pub size_bytes: u64,
    /// A converted image on the home host that becomes this disk.
    #[serde(default)]
    pub image: Option<Uuid>,
    #[serde(default)]
    pub places: DiskPlaces,
}

impl DiskSpec {
    /// An empty disk, or an image, in the default folders.
    #[must_use]
    pub fn new(size_bytes: u64, image: Option<Uuid>) -> Self {
        Self { size_bytes, image, places: DiskPlaces::default() }
    }
}

/// One NIC of a new VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NicSpec {
    /// Name of the pool network.
    pub network: String,
    /// Drawn if absent.
    #[serde(default)]
    pub mac: Option<String>,
}

/// A VM to be made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmCreate {
    pub name: String,
    pub vcpus: u16,
    pub memory_mib: u32,
    /// A processor model of QEMU, such as `EPYC-Rome-v2` or `Haswell-v4,-avx2`. Absent or `best`: the best one that all hosts have.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cpu_model: Option<String>,
    pub uefi: bool,
    /// Give it devices that Windows has drivers for. They stay for the VM's life.
    #[serde(default)]
    pub windows: bool,
    pub boot: BootSpec,
    pub disks: Vec<DiskSpec>,
    pub nics: Vec<NicSpec>,
    /// Kind of its network adapters. Absent: the one that its system has a driver for.
    #[serde(default)]
    pub nic_model: Option<NicModel>,
    #[serde(default, skip_serializing_if = "Extras::are_none")]
    pub extras: Extras,
    /// Drivers, in a second CD-ROM drive.
    #[serde(default)]
    pub driver_cd: Option<LibraryView>,
    /// (UEFI) A converted image on the home host with the firmware's variables.
    #[serde(default)]
    pub firmware_image: Option<Uuid>,
    /// The home host; chosen by the pool if absent.
    #[serde(default)]
    pub host: Option<String>,
    /// Lower starts earlier.
    #[serde(default)]
    pub start_order: u32,
    /// Roles can be for all VMs with a label. So this needs an administrator whose password was given lately, or root.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub labels: Vec<String>,
    /// Start the guest at once.
    #[serde(default)]
    pub start: bool,
}

/// What is in a VM's CD-ROM drive.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CdView {
    /// There is no CD.
    None,
    Iso(LibraryView),
}

/// When a running guest gets another CD. The VM has that CD after its next start in each case.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum CdTime {
    /// Now, unless the guest keeps its drive locked.
    #[default]
    Now,
    /// Now, also if the guest uses its CD.
    Forced,
    /// Not before the next start.
    NextStart,
}

/// Another CD.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CdChange {
    /// Absent: as it is.
    #[serde(default)]
    pub cd: Option<CdView>,
    /// The next start boots from the CD-ROM, and those after it from the disk again.
    #[serde(default)]
    pub boot_once: bool,
    /// Absent: now. A CD with `boot_once` always waits for the next start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<CdTime>,
}

/// How a VM is to be protected.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Protect {
    /// 0, 1, 2 or 3.
    pub level: u8,
    /// The other host; chosen by the pool if absent.
    #[serde(default)]
    pub host: Option<String>,
    /// Files and block devices of the VM's disks on that host whose present content may be overwritten.
    #[serde(default)]
    pub overwrite: Vec<HostPath>,
}

/// Whether a VM can be protected at a level.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CandidacyView {
    pub level: u8,
    pub candidate: bool,
    /// Why not, or what to know.
    pub reasons: Vec<String>,
}

/// How a running VM moves to another host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmMove {
    /// Absent: its other host, or one that the pool chooses.
    #[serde(default)]
    pub host: Option<String>,
    /// Shut the guest down, and start it there, instead of sending its memory.
    #[serde(default)]
    pub restart: bool,
}

/// The host on which a VM is to continue.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SwitchTo {
    /// Absent: the one on which it does not run now. A request that is sent twice then switches it back.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<String>,
}

/// What the guest is to do.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DesiredChange {
    pub desired: DesiredState,
}

/// What a user wants of a guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum DesiredState {
    Running,
    Shutdown,
    ForceOff,
    Reboot,
    ForceReboot,
}

/// What a guest does.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum PowerState {
    Off,
    Starting,
    Running,
    Paused,
    Stopping,
    /// It is to run and nothing is heard of it.
    Unknown,
}

/// How well a VM is as a whole.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Health {
    /// As protected as its level says.
    Good,
    /// Served, but a further failure may stop it.
    Degraded,
    /// Not served although it should be.
    Down,
}

/// A VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmView {
    pub uuid: Uuid,
    pub name: String,
    pub number: u16,
    pub level: u8,
    pub power: PowerState,
    pub desired: DesiredState,
    pub health: Health,
    /// Names of hosts.
    pub active: Option<String>,
    pub standby: Option<String>,
    /// (Level 3, or during a move) The host that can go on from the guest's memory at any moment.
    #[serde(default)]
    pub memory: Option<String>,
    /// The host to which it moves.
    #[serde(default)]
    pub moving_to: Option<String>,
    /// Of a guest that runs at Level 3, or moves.
    #[serde(default)]
    pub level3: Option<Level3View>,
    pub hosts: Vec<String>,
    /// Of the authority record.
    pub generation: u64,
    pub vcpus: u16,
    pub memory_mib: u32,
    pub firmware: String,
    pub machine: String,
    pub cpu_model: String,
    /// The processor model that its next start gives it, if that is another one.
    #[serde(default)]
    pub next_cpu_model: Option<String>,
    /// The machine type from the next start on, if that is another one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub next_machine: Option<String>,
    /// The version of QEMU that runs the guest. A move or a restart brings it to the installed one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub qemu_version: Option<String>,
    /// A better processor model that all its hosts have. Set `cpu_model` to `best` to get it.
    #[serde(default)]
    pub better_cpu_model: Option<String>,
    pub boot: BootSpec,
    /// What the next start boots from, if that is something else.
    #[serde(default)]
    pub next_boot: Option<BootSpec>,
    /// Its disks and other devices are those that Windows has drivers for.
    #[serde(default)]
    pub windows: bool,
    #[serde(default)]
    pub devices: DevicesView,
    /// Those that its next start gives it, if they are others.
    #[serde(default)]
    pub next_devices: Option<DevicesView>,
    /// The processors and the memory that its next start gives it, if it is not what it has.
    #[serde(default)]
    pub next_size: Option<SizeView>,
    /// `kvm`, `tcg`, or unknown.
    pub accelerator: Option<String>,
    pub disks: Vec<DiskView>,
    /// Disks that it had before. Their files are kept for a while.
    #[serde(default)]
    pub removed_disks: Vec<RemovedDiskView>,
    pub nics: Vec<NicView>,
    pub start_order: u32,
    /// Roles can be for all VMs with one of these.
    #[serde(default)]
    pub labels: Vec<String>,
    #[serde(default)]
    pub inside: crate::inside::InsideView,
    /// What a person should know and can act on.
    pub troubles: Vec<String>,
    /// The instant of its last good backup.
    #[serde(default)]
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_backup: Option<jiff::Timestamp>,
    #[serde(default)]
    pub backup_state: BackupState,
    #[serde(default)]
    pub boot_proof: BootProof,
    /// The end of the last drill in which one of its backups has booted.
    #[serde(default)]
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub last_proven_boot: Option<jiff::Timestamp>,
    #[serde(default, skip_serializing_if = "crate::site::VmSitesView::is_empty")]
    pub sites: crate::site::VmSitesView,
    /// What a person has written about it.
    #[serde(default)]
    pub note: String,
}

/// How far a running guest is protected at Level 3.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Level3State {
    /// Not at all for now: why, in words.
    Simplex(String),
    /// It waits for its turn to be synchronised: 1 is the next one.
    Queued { position: u32 },
    /// Its memory is on its way to the standby.
    Synchronising,
    /// The standby has it; the pool has not confirmed that yet.
    Joining,
    /// The standby can go on at any moment.
    Protected,
    /// The standby was given up; what the guest sends waits until the pool has confirmed that.
    Parting,
}

/// State and cost of Level 3, as of the last seconds.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Level3View {
    pub state: Level3State,
    /// Number of the newest checkpoint that the standby has confirmed.
    pub confirmed: u64,
    /// Mean time between checkpoints.
    pub epoch_us: u64,
    /// For how long the guest stands still for one.
    pub pause_median_us: u64,
    pub pause_p99_us: u64,
    /// Part of the time for which it stands still: for checkpoints, and to be slowed when it writes more than can be sent.
    #[serde(default)]
    pub stood_still_permille: u64,
    /// What is sent to the standby.
    pub pages_per_s: u64,
    pub bytes_per_s: u64,
    /// What holding frames back until their checkpoint is confirmed adds to their way.
    pub latency_median_us: u64,
    pub latency_p99_us: u64,
    /// From the end of a pause to the confirmation.
    pub lag_median_us: u64,
    /// Why the last session with a standby ended.
    pub last_end: Option<String>,
    /// For how long the guest stood still when it went on on its active host from its memory; `None`: it was started there.
    #[serde(default)]
    pub blackout_us: Option<u64>,
    /// Whether the guest has the short pauses, for which its QEMU must pass a self-test. Missing while the guest has no standby, and
    /// with a host of an older release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub short_pauses: Option<bool>,
}

impl Level3View {
    /// Its state, without what changes all the time.
    #[must_use]
    pub fn without_figures(&self) -> Self {
        let nothing = Self::from(Level3Report::new(ev_core::report::Level3State::default()));
        let Self { blackout_us, short_pauses, .. } = *self;
        Self { state: self.state.clone(), last_end: self.last_end.clone(), blackout_us, short_pauses, ..nothing }
    }
}

impl From<Level3Report> for Level3View {
    fn from(report: Level3Report) -> Self {
        use ev_core::report::Level3State as Reported;
        Self {
            state: match report.state {
                Reported::Simplex(why) => Level3State::Simplex(why),
                Reported::Queued { position } => Level3State::Queued { position },
                Reported::Synchronising => Level3State::Synchronising,
                Reported::Joining => Level3State::Joining,
                Reported::Protected => Level3State::Protected,
                Reported::Parting => Level3State::Parting,
            },
            confirmed: report.confirmed,
            epoch_us: report.epoch_us,
            pause_median_us: report.pause_median_us,
            pause_p99_us: report.pause_p99_us,
            stood_still_permille: report.stood_still_permille,
            pages_per_s: report.pages_per_s,
            bytes_per_s: report.bytes_per_s,
            latency_median_us: report.latency_median_us,
            latency_p99_us: report.latency_p99_us,
            lag_median_us: report.lag_median_us,
            last_end: report.last_end,
            blackout_us: report.blackout_us,
            short_pauses: report.short_pauses,
        }
    }
}

/// One NIC.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NicView {
    pub mac: String,
    pub network: String,
    pub bridge: String,
    /// Its number, from 0.
    #[serde(default)]
    pub index: usize,
    #[serde(default)]
    pub presence: Presence,
}

/// State of one replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaView {
    Online,
    Copying,
    Failed,
    Unreachable,
    Stale,
}

/// One replica of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskReplica {
    pub host: String,
    pub state: ReplicaView,
    /// Whether the record counts it as holding every acknowledged write.
    pub good: bool,
    /// Where it is: the name of a storage, or the path of a file or block device that a person has named. Empty: the host is of an older version.
    #[serde(default)]
    pub place: String,
    /// Size of the file on that host that keeps the blocks that repairs have replaced there; 0 without one.
    #[serde(default)]
    pub replaced_bytes: u64,
}

/// A copy under way, or the last one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CopyView {
    /// Full mirror copy; else delta copy.
    pub full: bool,
    pub running: bool,
    pub total_bytes: u64,
    pub done_bytes: u64,
    pub moved_bytes: u64,
    pub left_s: Option<u64>,
}

/// A disk of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DiskView {
    pub uuid: Uuid,
    pub vm: String,
    /// Place on the guest's bus, from 0. [`FIRMWARE_DISK_PLACE`] is the disk with UEFI's variables, which is not on that bus.
    pub index: usize,
    pub size_bytes: u64,
    pub replicas: Vec<DiskReplica>,
    /// Whether as many replicas are good as the level asks for.
    pub in_sync: bool,
    pub copy: Option<CopyView>,
    /// None since this disk was mirrored, or it has one replica.
    pub comparison: Option<ComparisonView>,
    /// Set when the last whole comparison is overdue, or was never made: since then nobody knows whether the replicas are still alike.
    #[serde(default)]
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub not_compared_since: Option<jiff::Timestamp>,
    pub read_bytes: u64,
    pub write_bytes: u64,
    pub trouble: Option<String>,
    #[serde(default)]
    pub presence: Presence,
}

/// A comparison of both replicas: under way, or the last one.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ComparisonView {
    pub running: bool,
    pub total_bytes: u64,
    pub compared_bytes: u64,
    pub different_bytes: u64,
    pub repaired_bytes: u64,
    /// Whether it got to the end.
    pub complete: bool,
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub ended: Option<jiff::Timestamp>,
    /// Where the replicas differed: the first places.
    #[serde(default)]
    pub differences: Vec<DifferenceView>,
    /// The host whose blocks replaced those of the other one, if a repair was asked for.
    #[serde(default)]
    pub repaired_from: Option<String>,
}

/// A stretch of a disk in which both replicas differ.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DifferenceView {
    pub offset: u64,
    pub bytes: u64,
}

/// A comparison. It changes nothing unless `repair_from` or `repair` is given.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Verify {
    /// Repair if the right host is known, because the other one has unreadable blocks. Otherwise only compare, or refuse if the
    /// replicas are known to differ.
    #[serde(default)]
    pub repair: bool,
    /// The host that has the right blocks. They replace those of the other host, which keeps the old ones.
    #[serde(default)]
    pub repair_from: Option<String>,
    /// Repair only the disk with this number; without it all disks.
    #[serde(default)]
    pub disk: Option<usize>,
}

/// The host that gets back the blocks that repairs have replaced there.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PutBack {
    pub host: String,
}

/// The host whose replicas go back to the older state that was kept of them. They are the only good ones then.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Revert {
    pub host: String,
    /// Must be said: what was written since is lost.
    pub give_up_newer_writes: bool,
}

/// Answer between daemons.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Reverted {
    /// When the oldest of the states was kept, if it was kept for a copy.
    #[schemars(with = "Option<crate::schemas::Timestamp>")]
    pub kept_at: Option<jiff::Timestamp>,
}

/// Answer of calls that only do or don't.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Done {
    /// What the user should know.
    #[serde(default)]
    pub notes: Vec<String>,
    /// The job that goes on. Absent: everything is done.
    #[serde(default)]
    pub job: Option<u64>,
}

impl Done {
    /// With no job.
    #[must_use]
    pub fn noting(notes: Vec<String>) -> Self {
        Self { notes, job: None }
    }
}

/// A VM that was made.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CreatedVm {
    #[serde(flatten)]
    pub vm: VmView,
    /// The job that starts it.
    #[serde(default)]
    pub job: Option<u64>,
}

/// A deleted VM whose disks are kept.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedVmView {
    pub uuid: Uuid,
    pub name: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub deleted: jiff::Timestamp,
    /// When the disks are removed for good.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub kept_until: jiff::Timestamp,
    /// It has the only copy of data that is newer than a person's own file or device. So only a person's order removes it.
    #[serde(default)]
    pub is_only_copy: bool,
    pub hosts: Vec<String>,
    /// Space that its disks take on all hosts; absent: no host has said so yet.
    pub bytes: Option<u64>,
}

/// How a deleted VM is restored.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct VmRestore {
    /// A new name; absent: the old one.
    #[serde(default)]
    pub name: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_for_a_vm_without_labels_has_no_field_that_hosts_of_earlier_releases_refuse() {
        let text =
            r#"{"name":"db01","vcpus":1,"memory_mib":64,"uefi":false,"boot":{"from":"disk"},"disks":[],"nics":[]}"#;
        let new: VmCreate = serde_json::from_str(text).unwrap();
        assert_eq!(serde_json::to_value(&new).unwrap().get("labels"), None);
    }
}
