//! Why the pool state refuses a command, in the words that people read.

use serde::{Deserialize, Serialize};

use super::maintenance::Stage;
use super::settings::SettingsFault;
use crate::authority::Authority;
use crate::ids::{DiskId, VmId};

/// Why a command changed nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Refusal {
    #[error(
        "this host already belongs to pool {0}, and a host can be in one pool only: remove it from that pool first \
         (ev host-remove)"
    )]
    PoolExists(String),
    #[error("there is no pool yet: make one with ev pool-create")]
    NoPool,
    #[error(
        "{0:?} is no valid name: use 1 to 63 letters from A to Z, digits, dots, dashes or underscores, \
         beginning with a letter or digit"
    )]
    BadName(String),
    #[error("the name {0} is taken: choose another one")]
    NameTaken(String),
    #[error("the token is not known to this pool: ask for a new one (ev host-token)")]
    TokenUnknown,
    #[error("the token was used already; it works once: ask for a new one (ev host-token)")]
    TokenUsed,
    #[error("no token has the id {0}, or several ids begin with it: ev token-list shows the ids")]
    NoSuchAdminToken(String),
    #[error(
        "{0:?} is no name of a machine, and no IP address: give one as people type it into a browser, without https://"
    )]
    BadApiName(String),
    #[error("the console does not show a pool {0}: ev other-pool-list shows those that it knows")]
    NoSuchOtherPool(String),
    #[error("there is no schedule {0}: ev schedule-list shows all")]
    NoSuchSchedule(String),
    #[error("nobody has given the pool a certificate, so there is none to remove")]
    NoCertificate,
    #[error("there is no backup target {0}: ev backup-target-list shows them")]
    NoSuchBackupTarget(String),
    #[error("no backup has the id {0}, or several ids begin with it: ev backup-list shows the ids")]
    NoSuchBackup(String),
    #[error("the pool has this repository already, as the target {0}: use that name")]
    RepositoryKnown(String),
    #[error("the pool lists {0} backups, which is its limit: delete some with ev backup-delete")]
    TooManyBackups(usize),
    #[error("job {0} is working with these backups: wait for it with ev job-show {0} --wait")]
    BackupInUse(u64),
    #[error("{0} has no other good backup in this target: make one first, or use ev backup-delete --force")]
    LastBackup(String),
    #[error("backup {0} is kept: release it first (ev backup-set {0} --keep off)")]
    BackupKept(String),
    #[error("the disks of {0} differ from those of the backup: restore it as a new VM (ev backup-restore --name)")]
    BackupHasOtherDisks(String),
    #[error(
        "the VM has {0} backups outside of schedules, which is the limit for operators: let an administrator delete some"
    )]
    TooManyBackupsOfVm(usize),
    #[error("the backup {0} is not deleted: ev backup-list --deleted shows those that are")]
    BackupNotDeleted(String),
    #[error("the target is removing the data of backup {0} already: ev backup-list --deleted shows the other backups")]
    BackupIsLeaving(String),
    #[error("the target {target} is at {location} now: check that place, and repeat the command")]
    TargetMoved { target: String, location: String },
    #[error("no person has confirmed the place of {0}: run ev backup-target-confirm {0}, or ev backup-target-undo {0}")]
    TargetUnconfirmed(String),
    #[error("the target {0} has no former place: ev backup-target-list --removed shows the names of removed targets")]
    NothingToUndo(String),
    #[error(
        "another target is named {0} now: remove it first (ev backup-target-remove {0}). Its backups stay in their place"
    )]
    TargetReplaced(String),
    #[error("the pool keeps {0} removed targets, which is its limit: remove this one as root or with a fresh password")]
    TooManyRemovedTargets(usize),
    #[error("there is no user {0}: ev user-list shows them")]
    NoSuchUser(String),
    #[error("the invitation was used already, or has ended: ask for a new one (ev user-invite)")]
    InvitationUnknown,
    #[error("you are signed out: sign in again (ev login)")]
    SignedOut,
    #[error(
        "this link works once. It was used already, or you have signed out since: sign in with your name and \
         password"
    )]
    HandOverUnknown,
    #[error("this code was used already, and each code works once: wait until your phone shows the next one")]
    CodeUsed,
    #[error("there is no new second factor to turn on: begin again (ev second-factor-on)")]
    NoOffer,
    #[error("{0} has no second factor: nothing was changed")]
    NoSecondFactor(String),
    #[error("a user needs at least one role, and the role administrator is always for the whole pool")]
    BadGrants,
    #[error("there is no receiver {0}: ev notify-list shows them")]
    NoSuchReceiver(String),
    #[error("no monitoring system named {0} can query the hosts by SNMP: ev snmp-list shows the names")]
    NoSuchReader(String),
    #[error("this request was already carried out{}", job_text(*job))]
    DoneBefore { job: Option<u64> },
    #[error("job {0} is over: ev job-show {0} says how it ended")]
    JobIsOver(u64),
    #[error("job {job} ({what}) can't be cancelled: ev job-cancel stops only backups, checks, restores and drills")]
    CannotCancel { job: u64, what: String },
    #[error(
        "job {job} is restoring the disks of {vm}: wait for it (ev job-show {job} --wait), or cancel it (ev job-cancel {job})"
    )]
    Restoring { vm: String, job: u64 },
    #[error(
        "the backups in {0} are unknown, because the target has not been listed yet: ev job-list shows the progress. If that job has \
         failed, repeat it: ev backup-verify {0} --percent 0 --wait"
    )]
    BackupsUnknown(String),
    #[error(
        "the storage {storage} has the only copy of disks of {vms}: mount its earlier drive. If that drive is lost, add --disks-are-lost, \
         and then restore backups (ev backup-restore --over --give-up-present)"
    )]
    OnlyCopyOnStorage { storage: String, vms: String },
    #[error("a drill is under way: wait for it (ev job-show {0} --wait), or stop it (ev drill --cancel)")]
    DrillRuns(u64),
    #[error("the key of a request has at most {0} bytes: give a shorter one")]
    KeyTooLong(usize),
    #[error("a token's name has at most {0} bytes and no control characters: give a shorter one")]
    BadTokenName(usize),
    #[error("the token has expired: ask for a new one (ev host-token)")]
    TokenExpired,
    #[error("the token is for another kind of member: ask for one of the right kind (ev host-token, ev quorum-add)")]
    TokenForOther,
    #[error("this machine is already a member, under the name {0}: remove that member first (ev host-remove)")]
    MemberKnown(String),
    #[error("this machine is not the one that joined the pool as {0}: nothing was changed")]
    OtherMember(String),
    #[error("the pool has {0} members, the most that it can have: remove one first")]
    TooManyMembers(usize),
    #[error(
        "another renewal of the pool's keys finished first: nothing more is needed, unless a host was removed since"
    )]
    KeysRenewedMeanwhile,
    #[error("no such member: ev host-list shows them")]
    NoSuchMember,
    #[error(
        "{host} still holds replicas of {vms}. Unprotect each VM that has another host (ev vm-unprotect). Move each other one \
         (ev vm-move), or end and delete it (ev vm-force-off, ev vm-delete)"
    )]
    HostInUse { host: String, vms: String },
    #[error(
        "{0} is the only host of the pool, so it can't be removed. To end the pool, run ev host-leave on that host"
    )]
    LastHost(String),
    #[error(
        "{0} is leaving or out of service, so it gets no VMs: choose another host, or wait until {0} is back (ev host-list)"
    )]
    HostAway(String),
    #[error(
        "{host} {stage}, and only one host can leave at a time, because its VMs need the others: wait until {host} is \
         back and in sync (ev host-list)"
    )]
    OtherHostAway { host: String, stage: Stage },
    #[error("{0} is in service already, or on its way back: nothing was changed")]
    HostInService(String),
    #[error("{0} has reached another state meanwhile: ev host-list shows it")]
    OtherStage(String),
    #[error("the pool cannot do this before all members are upgraded: upgrade Evenkeel on {members}")]
    NeedsUpgrade { members: String },
    #[error(
        "a member was upgraded less than an hour ago and may still be downgraded: try again an hour after the last \
         upgrade"
    )]
    UpgradeSettles,
    #[error("{0} boots a kernel directly, so it has no CD-ROM drive")]
    BootsKernel(String),
    #[error("no such network: ev network-list shows them")]
    NoSuchNetwork,
    #[error(
        "network {network} is used by {vms}: remove their adapters on this network (ev nic-remove), or delete those VMs (ev \
         vm-delete) first"
    )]
    NetworkInUse { network: String, vms: String },
    #[error("no such storage: {0}. ev storage-list shows them")]
    NoSuchStorage(String),
    #[error(
        "the storage {storage} holds disks of {vms}: remove those disks first (ev disk-remove, ev disk-purge), or the VMs (ev \
         vm-delete, ev vm-purge)"
    )]
    StorageInUse { storage: String, vms: String },
    #[error(
        "{path} is the storage {storage} on {host} already. Replicas in one folder would be lost together: choose \
         a folder on another drive"
    )]
    FolderTaken { path: String, storage: String, host: String },
    #[error("disk {index} has data on two hosts: name only the host whose data the VM needs")]
    TwoSources { index: usize },
    #[error("the data of disk {index} is on {host}: create the VM there")]
    SourceElsewhere { index: usize, host: String },
    #[error(
        "both replicas of disk {index} would be on one device ({device}), which two hosts would write to: name another \
         device for the second replica"
    )]
    OneDevice { index: usize, device: String },
    #[error("{path} belongs to a disk of {vm} already: name another file or device")]
    ReplicaTaken { path: String, vm: String },
    #[error("that host has an up-to-date replica of this disk: nothing may overwrite it")]
    ReplicaIsGood,
    #[error(
        "running VMs use network {network}, and would lose their connection: {vms}. Shut them down first (ev vm-shutdown), or \
         add another network (ev network-add)"
    )]
    NetworkBusy { network: String, vms: String },
    #[error(
        "the interface {uplink} already carries network {network}: choose another interface, or another VLAN (--vlan)"
    )]
    UplinkTaken { uplink: String, network: String },
    #[error("{0} is no VLAN: give a number from 1 to 4094")]
    BadVlan(u16),
    #[error("a network with a VLAN needs an uplink: name the interface that carries the VLAN (--uplink)")]
    VlanWithoutUplink,
    #[error("an MTU of {mtu} bytes is not possible: give {min} to {max}")]
    BadMtu { mtu: u32, min: u32, max: u32 },
    #[error("the pool already has {0} of these, which is the maximum: remove one first")]
    TooMany(usize),
    #[error("no such VM: ev vm-list shows them")]
    NoSuchVm,
    #[error("{0} is running: shut it down first (ev vm-shutdown)")]
    VmRuns(String),
    #[error("the pool has or had another VM with the UUID {0}: choose another UUID")]
    VmKnown(VmId),
    #[error("no such snapshot: ev snapshot-list shows those of a VM")]
    NoSuchSnapshot,
    #[error("the VM has {0} snapshots, which is the maximum: delete one first (ev snapshot-delete)")]
    TooManySnapshots(usize),
    #[error("the VM was started or changed while the snapshot was taken: try again")]
    SnapshotDisturbed,
    #[error(
        "no host has completed the snapshot {name} of {vm} yet: wait until one has (ev snapshot-list {vm}), or delete the snapshot (ev \
         snapshot-delete {vm} {name})"
    )]
    SnapshotIsFilled { vm: String, name: String },
    #[error("no host has a complete copy of this snapshot yet: ev snapshot-list shows how far it is")]
    SnapshotIncomplete,
    #[error("job {0} uses this snapshot: wait until that job is over (ev job-show {0} --wait)")]
    SnapshotInUse(u64),
    #[error(
        "{0} has other disks now than in this snapshot: make a new VM from the snapshot instead (ev snapshot-clone)"
    )]
    OtherDisks(String),
    #[error("no host of {0} has a copy of this snapshot: make a new VM from the snapshot instead (ev snapshot-clone)")]
    SnapshotElsewhere(String),
    #[error(
        "the disks of {0} are going back to a snapshot: wait until that is done (ev job-list). If the job has failed, run ev \
         snapshot-revert again. If all hosts with a copy of the snapshot are lost for good, choose the host whose \
         disks {0} keeps as they are now: ev vm-revert {0} --host HOST"
    )]
    Reverting(String),
    #[error("no such deleted VM: ev vm-list --deleted shows those whose disks are still kept")]
    NoSuchDeletedVm,
    #[error(
        "the pool keeps the disks of {0} deleted VMs, which is the maximum: remove the disks of some of them first \
         (ev vm-purge)"
    )]
    TooManyDeleted(usize),
    #[error("the VM used a network on bridge {0}, which was removed: add it again first (ev network-add --bridge {0})")]
    NetworkRemoved(String),
    #[error("disk {index} has {size_bytes} bytes, which is not a multiple of 512: round it up")]
    DiskSize { index: usize, size_bytes: u64 },
    #[error(
        "disk {index} has {} already, and a disk can't shrink to {asked_bytes} bytes: give a larger size with its unit, such as 80G \
         or +10G, or add a smaller disk (ev disk-add)",
        crate::size::DiskSize(*size_bytes)
    )]
    DiskShrinks {
        index: usize,
        size_bytes: u64,
        #[serde(default)]
        asked_bytes: u64,
    },
    #[error("disk {index} can grow to {} at most: add another disk (ev disk-add)", crate::size::DiskSize(*max_bytes))]
    DiskTooLarge { index: usize, max_bytes: u64 },
    #[error("disk {0} lies on your own file or device, and can't grow: add another disk (ev disk-add)")]
    GivenDiskGrows(usize),
    #[error("Secure Boot and a TPM need UEFI firmware, with its variables on a disk: create the VM with --uefi")]
    NeedsUefi,
    #[error("a VM with Secure Boot can't have IDE disks: choose SATA (--disk-bus sata)")]
    SecureBootOnIde,
    #[error("another disk of the pool has the UUID {disk}: choose another UUID for disk {index}")]
    DiskTaken { index: usize, disk: DiskId },
    #[error("a VM has at most {max} {what}: this one would have {asked}")]
    TooManyDevices { what: String, max: usize, asked: usize },
    #[error("another device of the VM has the number {0} by now: try again")]
    PlaceTaken(usize),
    #[error("the guest of {0} still has this device: try again")]
    DeviceInUse(String),
    #[error("job {0} is changing the devices of this VM: wait for its end first (ev job-show {0} --wait)")]
    DevicesChange(u64),
    #[error("only a VM with UEFI can have a firmware disk, and only one: nothing was changed")]
    NoFirmwareDiskNeeded,
    #[error("a VM needs at least one {0}")]
    TooFewDevices(String),
    #[error("the MAC address {0} is used by another NIC of the pool: choose another one")]
    MacTaken(String),
    #[error("level {level} needs {needed} hosts, and {given} were given")]
    WrongHostCount { level: u8, needed: usize, given: usize },
    #[error("the VM is running on {0}, so {0} must remain one of its hosts")]
    ActiveHostLeftOut(String),
    #[error("the VM would have no host with an up-to-date replica of each disk: ev disk-show shows the replicas")]
    NoGoodReplicaLeft,
    #[error("the VM's authority record was changed at the same time (generation {}): try again", .0.generation)]
    Superseded(Authority),
    #[error("this host has the last up-to-date replica of a disk, so the VM must keep it")]
    LastGoodReplica,
    #[error("that host is not one of the VM's hosts")]
    NotAHostOfTheVm,
    #[error("that host has no up-to-date replica of at least one disk, so it can't run the VM")]
    ReplicaNotGood,
    #[error(
        "that host has the newest state of every disk, so it has no older state to restore: start the VM (ev vm-start)"
    )]
    NothingToRevert,
    #[error(
        "the VM's memory is sent to no other host: protect the VM at level 3 (ev vm-protect), or move it (ev vm-move)"
    )]
    MemoryNotSent,
    #[error("{0} is moving to another host: wait until it has arrived, or cancel the move (ev vm-move {0} --cancel)")]
    Moves(String),
    #[error("at level 3 a VM continues on its other host without a restart: ev vm-move")]
    NeedsNoRestart,
    #[error("that host is the VM's active host already")]
    IsActive,
    #[error("that host does not hold the guest's memory, so the guest can't continue there")]
    MemoryNotHeld,
    #[error(
        "the other host holds the guest's memory, so the guest must continue there instead of restarting from its disks"
    )]
    MemoryIsElsewhere,
    #[error("the VM has no such disk")]
    NoSuchDisk,
    #[error("nobody has asked for the VM to run: start it with ev vm-start")]
    NotDesired,
    #[error("the VM is not running")]
    NotRunning,
    #[error("{0}")]
    BadSettings(SettingsFault),
    #[error("cannot shorten the lease while protected VMs are running ({0} is): shut them down first (ev vm-shutdown)")]
    LeasesOut(String),
    #[error(transparent)]
    Site(#[from] crate::sites::SiteRefusal),
}

fn job_text(job: Option<u64>) -> String {
    job.map_or_else(String::new, |job| format!(", as job {job}"))
}
