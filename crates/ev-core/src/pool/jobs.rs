//! Jobs: work on a VM or an image that takes more than a moment and that somebody has asked for. The pool state keeps who began what, and how it
//! ended; `crate::jobs` says how far it is.

use std::collections::{BTreeMap, BTreeSet};

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::author::Author;
use super::backups::work::BackupWork;
use super::command::{Command, Outcome};
use super::events::event_kind::EventKind;
use super::refusal::Refusal;
use super::state::PoolState;
use super::vms::snapshots::SnapshotChange;
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, ImageId, SnapshotId, VmId};
use crate::vm::{CdDrive, Device, DiskConfig, DiskFormat, LibraryFile, NicConfig};

/// Most jobs that are kept. The oldest that has ended makes room for one more.
pub const JOBS_MAX: usize = 2_000;

/// For how long a job is kept after its end.
const KEPT_MS: u64 = 7 * 24 * 3_600 * 1_000;

/// One job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Job {
    #[serde(flatten)]
    pub kind: JobKind,
    /// `None`: the job is about another object, which its kind names.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub vm: Option<VmId>,
    /// Name of the object when the job began.
    pub object: String,
    pub by: Option<Author>,
    pub begun_unix_ms: u64,
    /// The change of the pool state that brings it about is made. Nobody makes it again.
    #[serde(default)]
    pub is_begun: bool,
    /// A person has cancelled it. It stays open until its work has stopped.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_cancelled: bool,
    /// `None`: it is under way.
    pub end: Option<JobEnd>,
}

impl Job {
    /// A job that has not begun, and is about no VM.
    pub(super) fn new(unix_ms: u64, by: Option<&Author>, kind: JobKind, object: String) -> Self {
        let by = by.cloned();
        Self { kind, vm: None, object, by, begun_unix_ms: unix_ms, is_begun: false, is_cancelled: false, end: None }
    }
}

/// How a job ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct JobEnd {
    pub unix_ms: u64,
    /// The work succeeded.
    pub is_done: bool,
    pub text: String,
    /// Number of the job with which somebody asked for something else meanwhile. Members of earlier versions do not keep it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replaced_by: Option<u64>,
}

/// What is to be done, and with which object if that is no VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(tag = "kind", rename_all = "kebab-case")]
pub enum JobKind {
    #[display("start")]
    Start,
    #[display("shut down")]
    ShutDown,
    #[display("force off")]
    ForceOff,
    /// `since` is the start that the VM ran under before.
    #[display("reboot")]
    Reboot { since: Generation },
    #[display("protect at level {level}")]
    Protect { level: u8 },
    #[display("switch to its other host")]
    Switch { host: HostId },
    #[display("move to another host")]
    Move { to: HostId },
    /// The disks, and when the comparisons of each ended that were known before. Clocks of hosts differ, so any other time is that of a new one.
    #[display("compare its disks")]
    CompareDisks { disks: BTreeMap<DiskId, BTreeSet<u64>> },
    #[display("put replaced blocks back")]
    PutBlocksBack { host: HostId },
    #[display("go back to an older state")]
    Revert { host: HostId },
    /// Its VMs move to other hosts, or shut down.
    #[display("leave service")]
    LeaveService { host: HostId },
    #[display("upgrade the hosts")]
    UpgradePool,
    /// Each restored guest gets `boot_s` to boot.
    #[display("run a drill")]
    Drill { vms: BTreeSet<VmId>, boot_s: u64 },
    /// The host has the image already. A new VM can have it as its disk afterwards.
    #[display("convert for a new VM")]
    ConvertImage { image: ImageId, host: HostId },
    /// `host`: only there. With `force` also if its replicas are out of date.
    #[display("take the snapshot {name}")]
    Snapshot {
        name: String,
        host: Option<HostId>,
        force: bool,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        no_freeze: bool,
    },
    #[display("go back to the snapshot {name}")]
    RevertToSnapshot { snapshot: SnapshotId, name: String },
    /// `host` keeps a copy of the snapshot, and gets the new VM.
    #[display("make the VM {name} from a snapshot")]
    CloneSnapshot { snapshot: SnapshotId, name: String, host: HostId },
    /// `host` keeps a copy of the snapshot, and gets the files. `key` is the hash of the secret with which they can be read.
    #[display("export the snapshot {name}")]
    ExportSnapshot { snapshot: SnapshotId, name: String, host: HostId, disks: DiskFormat, key: String },
    #[display("back up to {target}")]
    Backup {
        target: String,
        schedule: Option<String>,
        #[serde(default)]
        no_freeze: bool,
    },
    #[display("{work}")]
    BackupWork { target: String, work: BackupWork },
    /// A VM has at most one such job at a time.
    #[display("{change}")]
    ChangeDevice { change: DeviceWork },
}

/// What is done with a device of a VM.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum DeviceWork {
    #[display("add disk {}", disk.place)]
    AddDisk { disk: DiskConfig, when: When },
    #[display("restore disk {number}")]
    RestoreDisk { disk: DiskId, number: usize, when: When },
    #[display("add network adapter {}", nic.place)]
    AddNic { nic: NicConfig, when: When },
    #[display("remove {} {number}", if let Device::Disk(_) = device { "disk" } else { "network adapter" })]
    Remove { device: Device, number: usize },
    #[display("grow disk {number}")]
    GrowDisk { disk: DiskId, number: usize, size_bytes: u64 },
    /// `is_forced`: also if the guest has locked the drive.
    #[display("{} the {}", if cd.is_some() { "change" } else { "eject" }, drive.holds())]
    ChangeCd { drive: CdDrive, cd: Option<LibraryFile>, is_forced: bool },
}

/// When a running guest gets a device.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum When {
    Now,
    NextStart,
}

impl JobKind {
    /// The feature level that a member needs to know a job that begins with this command.
    #[must_use]
    pub fn needs(&self, begin: Option<&Command>) -> FeatureLevel {
        let own = match self {
            Self::Snapshot { no_freeze: true, .. } => FeatureLevel::UNFROZEN_SNAPSHOTS,
            Self::Backup { .. } | Self::BackupWork { .. } => FeatureLevel::BACKUPS,
            Self::UpgradePool => FeatureLevel::UPGRADES,
            Self::Drill { .. } => FeatureLevel::DRILLS,
            Self::ChangeDevice { change: DeviceWork::GrowDisk { .. } } => FeatureLevel::GROWING_DISKS,
            Self::ChangeDevice { change: DeviceWork::ChangeCd { .. } } => FeatureLevel::CD_CHANGES,
            Self::Start
            | Self::ShutDown
            | Self::ForceOff
            | Self::Reboot { .. }
            | Self::Protect { .. }
            | Self::Switch { .. }
            | Self::CompareDisks { .. }
            | Self::PutBlocksBack { .. }
            | Self::Revert { .. }
            | Self::ConvertImage { .. }
            | Self::Snapshot { .. }
            | Self::RevertToSnapshot { .. }
            | Self::CloneSnapshot { .. }
            | Self::ExportSnapshot { .. }
            | Self::Move { .. }
            | Self::LeaveService { .. }
            | Self::ChangeDevice { .. } => FeatureLevel::FLOOR,
        };
        begin.map_or(own, |begin| begin.needs().max(own))
    }

    /// Whether the snapshot must not be deleted before the job is over.
    #[must_use]
    pub fn uses(&self, id: SnapshotId) -> bool {
        matches!(
            self,
            Self::RevertToSnapshot { snapshot, .. }
            | Self::BackupWork { work: BackupWork::Over { snapshot, .. }, .. }
            | Self::CloneSnapshot { snapshot, .. }
            | Self::ExportSnapshot { snapshot, .. } if *snapshot == id
        )
    }

    /// The snapshot whose content the VM's disks get.
    #[must_use]
    pub fn reverts_to(&self) -> Option<SnapshotId> {
        match self {
            Self::RevertToSnapshot { snapshot, .. }
            | Self::BackupWork { work: BackupWork::Over { snapshot, .. }, .. } => Some(*snapshot),
            _ => None,
        }
    }

    /// Whether `ev job-cancel` stops it.
    #[must_use]
    pub fn can_be_cancelled(&self) -> bool {
        matches!(
            self,
            Self::Backup { .. } | Self::BackupWork { .. } | Self::RevertToSnapshot { .. } | Self::Drill { .. }
        )
    }

    /// Whether the VM loses a disk.
    #[must_use]
    pub fn removes_disk(&self) -> bool {
        matches!(self, Self::ChangeDevice { change: DeviceWork::Remove { device: Device::Disk(_), .. } })
    }

    /// Whether a disk of the VM gets another size.
    #[must_use]
    pub fn grows_disk(&self) -> bool {
        matches!(self, Self::ChangeDevice { change: DeviceWork::GrowDisk { .. } })
    }

    /// Whether the work of `other` on the same VM is pointless from now on.
    fn replaces(&self, other: &Self) -> bool {
        let part = |kind: &Self| match kind {
            Self::Start | Self::ShutDown | Self::ForceOff | Self::Reboot { .. } => Some(0),
            Self::Protect { .. } => Some(1),
            Self::Switch { .. } | Self::Move { .. } => Some(2),
            Self::CompareDisks { .. } => Some(3),
            Self::PutBlocksBack { .. } | Self::Revert { .. } => Some(4),
            Self::ChangeDevice { .. } => Some(5),
            Self::LeaveService { .. } => Some(6),
            // Each does something of its own.
            Self::ConvertImage { .. }
            | Self::UpgradePool
            | Self::Drill { .. }
            | Self::Backup { .. }
            | Self::BackupWork { .. }
            | Self::Snapshot { .. }
            | Self::RevertToSnapshot { .. }
            | Self::CloneSnapshot { .. }
            | Self::ExportSnapshot { .. } => None,
        };
        part(self).is_some_and(|own| part(other) == Some(own))
    }
}

impl PoolState {
    /// The jobs that are under way.
    pub fn open_jobs(&self) -> impl Iterator<Item = (u64, &Job)> {
        self.jobs.iter().filter(|(_, job)| job.end.is_none()).map(|(number, job)| (*number, job))
    }

    /// The job that adds or removes a device of a VM. Until its end, the guest stays on its host, because that host changes the guest.
    #[must_use]
    pub fn device_job(&self, vm: VmId) -> Option<(u64, &Job)> {
        let is_it = |job: &Job| job.vm == Some(vm) && matches!(job.kind, JobKind::ChangeDevice { .. });
        self.open_jobs().find(|(_, job)| is_it(job))
    }

    /// The job that moves a VM to another host.
    #[must_use]
    pub fn move_job(&self, vm: VmId) -> Option<(u64, &Job)> {
        let is_it = |job: &Job| job.vm == Some(vm) && matches!(job.kind, JobKind::Move { .. } | JobKind::Switch { .. });
        self.open_jobs().find(|(_, job)| is_it(job))
    }

    /// # Errors
    /// A job is adding or removing a device of the VM.
    pub fn check_devices_stay(&self, vm: VmId) -> Result<(), Refusal> {
        self.device_job(vm).map_or(Ok(()), |(number, _)| Err(Refusal::DevicesChange(number)))
    }

    /// The job that brings disks on a host back to an older state. The VM can't start until the job is over.
    #[must_use]
    pub fn restoring_job(&self, host: HostId) -> Option<(u64, &Job)> {
        let is_there = |vm: VmId| self.vms.get(&vm).is_some_and(|vm| vm.hosts.contains(&host));
        let restores = |kind: &JobKind| kind.reverts_to().is_some() || matches!(kind, JobKind::Revert { .. });
        self.open_jobs().find(|(_, job)| restores(&job.kind) && job.vm.is_some_and(is_there))
    }

    /// # Errors
    /// A job is restoring the VM's disks. It would replace whatever a guest writes meanwhile.
    pub fn check_not_held(&self, vm: VmId) -> Result<(), Refusal> {
        self.check_owned(vm)?;
        let holder = self.open_jobs().find(|(_, job)| job.vm == Some(vm) && job.kind.reverts_to().is_some());
        match holder.filter(|_| self.features >= FeatureLevel::SAFE_BACKUPS) {
            Some((job, Job { object, .. })) => Err(Refusal::Restoring { vm: object.clone(), job }),
            None => Ok(()),
        }
    }

    pub(super) fn cancel_job(&mut self, number: u64) -> Result<Outcome, Refusal> {
        let job = self.jobs.get_mut(&number).filter(|job| job.end.is_none()).ok_or(Refusal::JobIsOver(number))?;
        if !job.kind.can_be_cancelled() {
            return Err(Refusal::CannotCancel { job: number, what: job.kind.to_string() });
        }
        job.is_cancelled = true;
        Ok(Outcome::Done)
    }

    /// Carries out the command that brings a job about, if there is one, and keeps the job.
    pub(super) fn begin_job(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        vm: VmId,
        kind: JobKind,
        begin: Option<Box<Command>>,
    ) -> Result<Outcome, Refusal> {
        let known = self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?;
        let changes_device = matches!(kind, JobKind::ChangeDevice { .. });
        if changes_device && known.moving.is_some() {
            return Err(Refusal::Moves(known.name.clone()));
        }
        // Two devices must not get the same number. `begin_move` checks the same for moves.
        if changes_device || matches!(kind, JobKind::Switch { .. }) {
            self.check_devices_stay(vm)?;
        }
        if matches!(kind, JobKind::Snapshot { .. }) {
            self.check_has_own_data(vm)?;
        }
        // The next start gives a copy the hardware of its source.
        if changes_device {
            self.check_owned(vm)?;
        }
        if kind.removes_disk() || kind.grows_disk() {
            self.check_snapshots_saved(vm)?;
        }
        if kind.reverts_to().is_some() || matches!(kind, JobKind::Start) {
            self.check_not_held(vm)?;
        }
        if let JobKind::Backup { target, .. } = &kind {
            self.check_owned(vm)?;
            self.check_new_backup(target)?;
        }
        if let JobKind::Backup { target, schedule: None, .. } = &kind {
            // One backup can wait behind another. More would let the operator of one VM hold up the backups of all VMs.
            let is_same =
                |other: &JobKind| matches!(other, JobKind::Backup { target: to, schedule: None, .. } if to == target);
            let mut same = self.open_jobs().filter(|(_, job)| job.vm == Some(vm) && is_same(&job.kind));
            if let Some((waiting, _)) = same.nth(1) {
                return Err(Refusal::BackupInUse(waiting));
            }
        }
        let is_begun = begin.is_some();
        if let Some(begin) = begin {
            self.try_apply(unix_ms, by, *begin)?;
        }
        if matches!(kind, JobKind::Move { .. } | JobKind::Switch { .. }) && by.is_some_and(Author::is_person) {
            self.keep_chosen_host(vm);
        }
        self.add_job(unix_ms, by, vm, kind, is_begun)
    }

    /// Keeps a job for the conversion of an image that `host` has begun. `name` is that of the uploaded file.
    pub(super) fn begin_image_job(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        (image, host): (ImageId, HostId),
        name: &str,
    ) -> Result<Outcome, Refusal> {
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        // No VM can have a name with a space. So nobody who may see a single VM only is told of an image whose file has the VM's name.
        let object = format!("image {name}");
        let kind = JobKind::ConvertImage { image, host };
        Ok(self.keep_job(Job::new(unix_ms, by, kind, object)))
    }

    /// Keeps a job for a host or for the pool. The step that ends the work also ends the job.
    pub(super) fn begin_own_job(&mut self, unix_ms: u64, by: Option<&Author>, kind: JobKind, object: String) -> u64 {
        let number = self.number_of_next_job();
        self.keep_job(Job { is_begun: true, ..Job::new(unix_ms, by, kind, object) });
        number
    }

    pub(super) fn step_job(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        number: u64,
        command: Option<Box<Command>>,
    ) -> Result<Outcome, Refusal> {
        // After this step, the hosts still have to restore the disks. If the pool master dies, the next one continues.
        let is_first =
            matches!(command.as_deref(), Some(Command::Snapshot { change: SnapshotChange::Revert { .. }, .. }));
        if self.jobs.get(&number).is_none_or(|job| job.end.is_some() || (is_first && job.is_begun)) {
            return Err(Refusal::JobIsOver(number));
        }
        let outcome = command.map_or(Ok(Outcome::Done), |command| self.try_apply(unix_ms, by, *command))?;
        if let Some(job) = self.jobs.get_mut(&number) {
            job.is_begun |= !is_first;
        }
        Ok(outcome)
    }

    fn add_job(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        vm: VmId,
        kind: JobKind,
        is_begun: bool,
    ) -> Result<Outcome, Refusal> {
        let object = self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?.name.clone();
        let next = self.number_of_next_job();
        let (vm, text) = (Some(vm), format!("replaced by job {next} ({kind})"));
        for old in self.jobs.values_mut().filter(|old| old.end.is_none() && old.vm == vm && kind.replaces(&old.kind)) {
            old.end = Some(JobEnd { unix_ms, is_done: false, text: text.clone(), replaced_by: Some(next) });
        }
        Ok(self.keep_job(Job { vm, is_begun, ..Job::new(unix_ms, by, kind, object) }))
    }

    pub(super) fn number_of_next_job(&self) -> u64 {
        self.next_job.max(1)
    }

    pub(super) fn keep_job(&mut self, job: Job) -> Outcome {
        let (number, now_unix_ms) = (self.number_of_next_job(), job.begun_unix_ms);
        self.next_job = number + 1;
        self.jobs.insert(number, job);
        self.drop_old_jobs(now_unix_ms);
        Outcome::Job(number)
    }

    pub(super) fn end_job(&mut self, number: u64, end: JobEnd) -> Outcome {
        let Some(job) = self.jobs.get_mut(&number) else { return Outcome::Done };
        // What the pool master knows of a revert comes after its end.
        let is_told_more = matches!(job.kind, JobKind::Revert { .. }) && end.is_done;
        if job.end.as_ref().is_some_and(|end| !(end.is_done && is_told_more)) {
            return Outcome::Done;
        }
        let failure = (!end.is_done).then(|| {
            let kind = EventKind::JobFailed { job: number, what: job.kind.to_string(), why: end.text.clone() };
            (end.unix_ms, job.object.clone(), kind)
        });
        job.end = Some(end);
        if let Some((unix_ms, object, kind)) = failure {
            let severity = self.severity_of_failure(&self.jobs[&number]);
            self.add_told(unix_ms, severity, object, kind.to_string(), Some(kind));
        }
        Outcome::Done
    }

    /// In one step with the record, so that a new pool master never begins it again: newer writes would be lost.
    pub(super) fn end_revert(&mut self, unix_ms: u64, vm: VmId, host: HostId) {
        if let Some(vm) = self.vms.get_mut(&vm) {
            vm.renew_generation_id();
        }
        let text =
            format!("the older state on {} is the VM's state now; start it with ev vm-start", self.member_name(host));
        let is_it = |job: &Job| job.end.is_none() && job.vm == Some(vm) && job.kind == JobKind::Revert { host };
        for job in self.jobs.values_mut().filter(|job| is_it(job)) {
            job.end = Some(JobEnd { unix_ms, is_done: true, text: text.clone(), replaced_by: None });
        }
    }

    fn drop_old_jobs(&mut self, now_unix_ms: u64) {
        let is_old = |job: &Job| job.end.as_ref().is_some_and(|end| end.unix_ms.saturating_add(KEPT_MS) < now_unix_ms);
        self.jobs.retain(|_, job| !is_old(job));
        while self.jobs.len() > JOBS_MAX {
            let ended = self.jobs.iter().find(|(_, job)| job.end.is_some()).map(|(number, _)| *number);
            let Some(oldest) = ended.or_else(|| self.jobs.keys().next().copied()) else { return };
            self.jobs.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::AuthorityChange;
    use crate::pool::Stamped;
    use crate::pool::fixtures::{H1, H2, QUORUM, disk_id, protected, upgraded, vm_id};
    use crate::vm::Desired;

    fn job(kind: JobKind, begin: Option<Command>) -> Command {
        Command::Job { vm: vm_id(1), kind, begin: begin.map(Box::new) }
    }

    fn wish(desired: Desired) -> Option<Command> {
        Some(Command::VmDesire { id: vm_id(1), desired })
    }

    #[test]
    fn a_newer_wish_ends_the_older_job_and_a_refused_one_leaves_it() {
        let mut state = upgraded(protected());
        assert_eq!(state.run(job(JobKind::Start, wish(Desired::Running))), Outcome::Job(1));
        state.must_refuse(job(JobKind::ShutDown, Some(Command::VmDelete { id: vm_id(9) })));
        assert_eq!(state.open_jobs().count(), 1);
        assert_eq!(state.run(job(JobKind::ShutDown, wish(Desired::Shutdown))), Outcome::Job(2));
        let end = state.jobs[&1].end.as_ref().expect("it is over");
        assert_eq!((end.is_done, end.text.as_str()), (false, "replaced by job 2 (shut down)"));
        assert_eq!(end.replaced_by, Some(2));
        assert_eq!(state.run(job(JobKind::Protect { level: 2 }, None)), Outcome::Job(3));
        assert_eq!(state.open_jobs().map(|(number, _)| number).collect::<Vec<_>>(), [2, 3]);
    }

    #[test]
    fn a_step_of_a_job_that_is_over_changes_nothing() {
        let mut state = upgraded(protected());
        state.must(job(JobKind::Start, None));
        assert!(!state.jobs[&1].is_begun);
        state.must(job(JobKind::ForceOff, wish(Desired::ForceOff)));
        let step = |number| Command::JobStep { number, command: wish(Desired::Running).map(Box::new) };
        assert_eq!(state.must_refuse(step(1)), Refusal::JobIsOver(1), "somebody has shut it down meanwhile");
        state.must(job(JobKind::Start, None));
        state.must(step(3));
        assert!(state.jobs[&3].is_begun && state.vm(1).desired == Desired::Running);
    }

    #[test]
    fn a_failed_job_is_an_event_and_one_that_is_over_stays_so() {
        let mut state = upgraded(protected());
        state.must(job(JobKind::Start, None));
        let events = state.events.len();
        state.must(Command::JobOver { number: 1, is_done: false, text: "no disk".to_owned() });
        state.must(Command::JobOver { number: 1, is_done: true, text: "it runs".to_owned() });
        assert_eq!(state.jobs[&1].end.as_ref().map(|end| end.text.as_str()), Some("no disk"));
        assert_eq!(state.events.len(), events + 1);
        assert_eq!(state.events.back().map(|event| event.text.as_str()), Some("job 1 (start) has failed: no disk"));
    }

    #[test]
    fn a_revert_ends_with_the_change_of_the_record_so_that_no_master_begins_it_again() {
        let mut state = upgraded(protected());
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
        state.must(job(JobKind::Revert { host: H1 }, None));
        state.must(state.change(1, AuthorityChange::Revert { host: H1 }));
        assert_eq!(state.open_jobs().count(), 0);
        state.must(job(JobKind::Revert { host: H2 }, None));
        assert_eq!(state.open_jobs().count(), 1);
    }

    #[test]
    fn a_vm_gets_one_new_device_after_the_other() {
        let mut state = upgraded(protected());
        let add = || {
            let disk = DiskConfig::new(1, disk_id(1, 9), 512);
            job(JobKind::ChangeDevice { change: DeviceWork::AddDisk { disk, when: When::Now } }, None)
        };
        state.must(add());
        assert_eq!(state.must_refuse(add()), Refusal::DevicesChange(1));
        state.must(job(JobKind::Start, None));
        state.must(Command::JobOver { number: 1, is_done: true, text: String::new() });
        state.must(add());
        assert_eq!(state.jobs[&3].kind.to_string(), "add disk 1");
    }

    #[test]
    fn the_job_of_an_image_replaces_no_other_job() {
        let mut state = upgraded(protected());
        let convert = |number, name: &str| {
            let (image, name) = (ImageId(uuid::Uuid::from_u128(number)), name.to_owned());
            Command::ImageJob { image, host: H2, name }
        };
        state.must(job(JobKind::Start, None));
        assert_eq!(state.run(convert(1, "vm1")), Outcome::Job(2));
        assert_eq!(state.run(convert(2, "web.qcow2")), Outcome::Job(3));
        assert_eq!(state.open_jobs().count(), 3);
        let begun = &state.jobs[&2];
        assert_eq!((begun.vm, begun.object.as_str(), begun.is_begun), (None, "image vm1", false));
        let elsewhere = Command::ImageJob { image: ImageId(uuid::Uuid::nil()), host: QUORUM, name: String::new() };
        assert_eq!(state.must_refuse(elsewhere), Refusal::NoSuchMember);
    }

    #[test]
    fn jobs_are_kept_for_seven_days_and_at_most_2000_of_them() {
        let mut state = upgraded(protected());
        let mut at = |unix_ms, command| state.apply(Stamped { unix_ms, by: None, command });
        for number in 1..=2_100 {
            assert_eq!(at(number, job(JobKind::Start, None)), Outcome::Job(number));
        }
        at(2_101, Command::JobOver { number: 2_100, is_done: true, text: String::new() });
        assert_eq!(at(KEPT_MS + 2_102, job(JobKind::Start, None)), Outcome::Job(2_101));
        assert_eq!(state.jobs.keys().copied().collect::<Vec<_>>(), [2_101]);
        let mut state = upgraded(protected());
        for _ in 0..2_100 {
            state.must(job(JobKind::Start, None));
        }
        assert_eq!((state.jobs.len(), state.open_jobs().count()), (JOBS_MAX, 1));
    }

    #[test]
    fn a_request_with_a_known_key_is_not_carried_out_again() {
        let mut state = upgraded(protected());
        let once = |key: &str, command| Command::Once { key: key.to_owned(), command: Box::new(command) };
        let start = once("a", job(JobKind::Start, wish(Desired::Running)));
        assert_eq!(state.run(start.clone()), Outcome::Job(1));
        assert_eq!(state.must_refuse(start), Refusal::DoneBefore { job: Some(1) });
        let refused = once("b", Command::VmDelete { id: vm_id(9) });
        assert_eq!(state.must_refuse(refused.clone()), Refusal::NoSuchVm);
        assert_eq!(state.must_refuse(refused), Refusal::NoSuchVm, "a refused request may be sent again");
        assert_eq!(state.must_refuse(once(&"x".repeat(65), job(JobKind::Start, None))), Refusal::KeyTooLong(64));
    }
}
