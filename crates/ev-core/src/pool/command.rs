//! What can be asked of the pool state, and what it answers.

use std::collections::BTreeSet;
use std::net::IpAddr;

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::access::audit::AuditMark;
use super::access::keys::{KeyHash, SharedKeysInfo};
use super::access::second_factor::{FactorChange, SignInCode};
use super::access::tokens::{Token, TokenRights};
use super::access::users::{HandOver, Invitation, Session, User};
use super::access::web::{OwnCertificate, WebAuthority};
use super::author::Author;
use super::backups::BackupChange;
use super::backups::guard::GuardChange;
use super::drills::DrillChange;
use super::events::alerts::{Alert, Severity};
use super::events::event_kind::EventKind;
use super::events::receivers::{Sealed, SnmpReader, Target};
use super::jobs::JobKind;
use super::maintenance::MaintenanceChange;
use super::members::Member;
use super::networks::{Network, NetworkSettings};
use super::other_pools::OtherPoolsChange;
use super::refusal::Refusal;
use super::schedules::ScheduleChange;
use super::settings::Settings;
use super::state::PoolInfo;
use super::upgrade::UpgradeChange;
use super::vms::NewVm;
use super::vms::compared::Compared;
use super::vms::hardware::HardwareChange;
use super::vms::snapshots::SnapshotChange;
use super::vms::storages::StorageChange;
use crate::access::Grant;
use crate::authority::{Authority, AuthorityChange};
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, ImageId, MemberId, NetworkId, SnapshotId, VmId};
use crate::tolerant::or_default;
use crate::vm::{Boot, Desired, Devices, DiskConfig, Level, Trays, VmConfig};

/// A command, who asked for it, and when the pool master proposed it: one entry of the replicated log. Applying it records what has changed
/// as an event, so none can be lost.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamped {
    /// Milliseconds since 1970.
    pub unix_ms: u64,
    /// `None`: an older release did not say.
    #[serde(default)]
    pub by: Option<Author>,
    pub command: Command,
}

/// What is asked.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Command {
    /// Brings the pool into being, with its first host, network and administrator's token (hash).
    PoolCreate {
        pool: PoolInfo,
        first: Box<Member>,
        network: Network,
        admin_token: String,
    },
    AdminTokenAdd {
        hash: String,
        /// Whose it is or what it is for.
        #[serde(default)]
        name: String,
        /// `None`: as before tokens had rights.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        rights: Option<TokenRights>,
    },
    /// Adds a token that works only in these networks.
    LimitedTokenAdd {
        hash: String,
        name: String,
        rights: TokenRights,
        networks: Vec<IpNet>,
    },
    /// A program has used a token.
    AdminTokenUse {
        hash: String,
        from: IpAddr,
    },
    /// Replaces the names that an administrator has entered for the API.
    ApiNames {
        names: BTreeSet<String>,
    },
    WebAuthoritySet {
        authority: Box<WebAuthority>,
    },
    /// Gives the pool a certificate for browsers, or takes it away.
    CertificateSet {
        certificate: Option<Box<OwnCertificate>>,
    },
    /// Changes which other pools the console shows, or which of their consoles are trusted.
    OtherPools {
        change: OtherPoolsChange,
    },
    Sites(Box<crate::sites::SitesChange>),
    /// Adds a user, or changes what one may do.
    UserSet {
        name: String,
        grants: Vec<Grant>,
    },
    /// Adds a user of a backup, with the password and the second factor.
    UserRestore {
        name: String,
        user: Box<User>,
    },
    UserInvite {
        name: String,
        invitation: Invitation,
    },
    /// An invited user sets a password.
    UserPassword {
        /// Hash of the invitation's secret.
        invitation: String,
        password: Sealed,
    },
    UserRemove {
        name: String,
    },
    /// Changes the second factor of a user.
    SecondFactor {
        user: String,
        change: FactorChange,
    },
    SessionBegin {
        hash: String,
        session: Session,
        /// As it stands in the pool state.
        password: Sealed,
        /// `None`: the user has no second factor.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        code: Option<SignInCode>,
    },
    SessionUse {
        hash: String,
        /// The password was given again.
        is_proved: bool,
    },
    SessionEnd {
        hash: String,
    },
    SessionHandOver {
        how: HandOver,
    },
    /// A host's audit trail has come so far.
    AuditMark {
        host: HostId,
        mark: AuditMark,
    },
    /// Revokes the administrator's token whose hash begins so: only one may. Nobody is locked out by it: root on
    /// any host needs no token.
    AdminTokenRevoke {
        hash_start: String,
    },
    TokenAdd {
        hash: String,
        token: Token,
    },
    /// Uses a one-time token and adds the member that brought it, in one step: a token lets in one member or none.
    /// The member's `id` is set by the state: see [`Outcome::MemberAdded`].
    MemberJoin {
        token_hash: String,
        member: Box<Member>,
        /// Hash of the new member's request for a certificate.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        request: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        key: Option<KeyHash>,
    },
    /// Adds a quorum server that was enlisted by the pool master itself.
    MemberAdd {
        member: Box<Member>,
    },
    /// A member came back with other addresses or another QEMU.
    MemberUpdate {
        member: Box<Member>,
    },
    MemberRemove {
        id: MemberId,
    },
    /// Takes a host back that the pool has continued without, by the isolation rule.
    MemberReturn {
        id: MemberId,
    },
    /// Takes a host out of service, step by step, or back into it.
    Maintenance {
        host: HostId,
        change: MaintenanceChange,
    },
    /// A member says what its public key is. From then on, nobody is taken for it who has another one.
    MemberKey {
        id: MemberId,
        key: KeyHash,
    },
    /// The hosts have new keys of the pool. Each takes them into use when it learns of it.
    KeysRenewed {
        keys: SharedKeysInfo,
    },
    /// A member says at its start which feature level its program has.
    MemberSupports {
        id: MemberId,
        level: FeatureLevel,
    },
    /// A member says which version of Evenkeel it runs.
    MemberRelease {
        id: MemberId,
        release: String,
    },
    Drill {
        change: DrillChange,
    },
    Upgrade {
        change: UpgradeChange,
    },
    /// See `PoolState::homes`.
    VmHome {
        id: VmId,
        home: Option<HostId>,
    },
    NetworkAdd {
        network: Network,
    },
    NetworkRemove {
        id: NetworkId,
    },
    /// Replaces all settings of a network. Refused if VMs that run would lose their connection.
    NetworkSet {
        id: NetworkId,
        settings: Box<NetworkSettings>,
    },
    /// Switches the filter of a network, and replaces the addresses of the VMs that `change` names.
    NetworkFilter {
        id: NetworkId,
        change: super::NetworkFilter,
    },
    SettingsSet {
        settings: Settings,
    },
    /// Changes a schedule, or one of its runs.
    Schedule {
        name: String,
        change: Box<ScheduleChange>,
    },
    /// Keeps a licence, as its file has it. Nothing depends on it.
    LicenceSet {
        text: String,
    },
    /// How many receivers a quorum server has of its own, for when all hosts are silent.
    MemberTells {
        id: MemberId,
        receivers: u32,
    },
    /// Adds a receiver of alerts, or changes one.
    ReceiverSet {
        name: String,
        to: Box<Target>,
    },
    ReceiverRemove {
        name: String,
    },
    /// Lets somebody ask hosts by SNMP, or changes how.
    SnmpReaderSet {
        name: String,
        reader: SnmpReader,
    },
    SnmpReaderRemove {
        name: String,
    },
    /// The pool master is about to send a message to a receiver, for the first time or again. If an earlier message
    /// has not arrived yet, the pool state keeps the note of the earlier message, and the master sends that one again.
    ReceiverMessage {
        name: String,
        /// The receiver was told of everything up to this event.
        told: u64,
        /// Number of the newest event in the message.
        newest: u64,
    },
    /// The receiver was told of everything up to this event.
    ReceiverTold {
        name: String,
        number: u64,
    },
    /// Creates a VM at level 0 on one host, which then makes the replicas.
    VmCreate {
        id: VmId,
        name: String,
        config: Box<VmConfig>,
        host: HostId,
    },
    /// Creates a VM with its labels and, if requested, begins the job that starts it. All of this is one step, so the
    /// pool never carries out only a part of the request.
    VmCreateWhole {
        vm: Box<NewVm>,
    },
    /// Gives a VM with UEFI its firmware disk, which it was created without. Refused while it runs. The host that ran it last has the
    /// firmware's variables, so only that host's replica counts at first.
    VmFirmwareDisk {
        id: VmId,
        disk: DiskConfig,
    },
    VmRename {
        id: VmId,
        name: String,
    },
    /// Replaces the labels of a VM.
    VmLabels {
        id: VmId,
        labels: BTreeSet<String>,
    },
    /// An empty text removes the note.
    Note {
        of: super::Noted,
        text: String,
    },
    /// Deletes the VM; its hosts keep its disks until they are purged. Refused while it runs.
    VmDelete {
        id: VmId,
    },
    /// Brings a deleted VM back, under another name if one is given.
    VmRestore {
        id: VmId,
        name: Option<String>,
    },
    /// Lets the hosts of a deleted VM remove its disks.
    VmPurge {
        id: VmId,
    },
    VmDesire {
        id: VmId,
        desired: Desired,
    },
    /// From its next start on, the VM boots from there. Only for VMs that boot from a disk or a CD-ROM.
    VmBoot {
        id: VmId,
        boot: Boot,
    },
    /// From its next start on, the VM has these devices.
    VmDevices {
        id: VmId,
        devices: Devices,
    },
    /// Changes disks, network adapters, processors, memory or the start order of a VM.
    VmHardware {
        id: VmId,
        change: HardwareChange,
    },
    /// Changes the level and the hosts (protect, unprotect, move of the standby). Hosts that are taken away lose
    /// their replicas' good standing in the same step, and the record's generation rises.
    VmPlace {
        id: VmId,
        level: Level,
        hosts: BTreeSet<HostId>,
    },
    /// Lets a running VM move to another host, where it continues from its memory. The pool master does the rest.
    VmMove {
        id: VmId,
        to: HostId,
    },
    /// Lets a running VM move to another host, where it starts again after it has shut down.
    VmMoveByRestart {
        id: VmId,
        to: HostId,
    },
    /// The move is over, because the VM has arrived, or because it stays where it is.
    VmMoveEnd {
        id: VmId,
    },
    /// A host that the VM has left may delete its replicas, if the generation of the record is still `if_generation`.
    VmRelease {
        id: VmId,
        host: HostId,
        if_generation: Generation,
    },
    /// Changes the authority record if its generation is still `if_generation`.
    VmAuthority {
        id: VmId,
        if_generation: Generation,
        change: AuthorityChange,
    },
    Snapshot {
        id: SnapshotId,
        change: SnapshotChange,
    },
    /// Changes a backup target, or the list of its backups.
    Backups {
        target: String,
        change: Box<BackupChange>,
    },
    /// Changes backups, a target or a schedule so that a stolen token does no lasting harm.
    Guard {
        change: Box<GuardChange>,
    },
    /// Both replicas of a disk were compared. One that ended no later than the last is known already.
    DiskCompared {
        vm: VmId,
        disk: DiskId,
        outcome: Compared,
    },
    /// The storage of the host's replicas shows this number now.
    StorageMark {
        host: HostId,
        mark: u64,
    },
    /// The storage of the host's replicas showed a lower number than before: it came back in an older state.
    StorageSetBack {
        host: HostId,
    },
    /// Changes the storages, or notes how they are.
    Storages {
        change: StorageChange,
    },
    /// Carries out a command that takes a while to show, and keeps a job for it. Without a command, the pool master does the work.
    Job {
        vm: VmId,
        kind: JobKind,
        begin: Option<Box<Self>>,
    },
    /// Keeps a job for the conversion of an uploaded image, which the host has begun.
    ImageJob {
        image: ImageId,
        host: HostId,
        /// Name of the uploaded file.
        name: String,
    },
    /// Carries out a part of a job, unless the job is over. From then on no other pool master begins it again.
    JobStep {
        number: u64,
        command: Option<Box<Self>>,
    },
    JobOver {
        number: u64,
        is_done: bool,
        text: String,
    },
    /// Asks the pool master to stop a job at its next safe point.
    JobCancel {
        number: u64,
    },
    /// Carries out a command, unless one with the same key was.
    Once {
        key: String,
        command: Box<Self>,
    },
    EventAdd {
        severity: Severity,
        object: String,
        text: String,
        #[serde(default, deserialize_with = "or_default")]
        kind: Option<EventKind>,
    },
    /// Raises (or rewords) the alert with this key. Raising one that is active as it stands changes nothing.
    AlertRaise {
        key: String,
        alert: Alert,
    },
    AlertClear {
        key: String,
    },
}

/// Matches the commands that every release understands. As a pattern, it keeps the match in `needs` exhaustive.
macro_rules! of_first_release {
    () => {
        Self::PoolCreate { .. }
            | Self::AdminTokenAdd { .. }
            | Self::AdminTokenRevoke { .. }
            | Self::TokenAdd { .. }
            | Self::MemberAdd { .. }
            | Self::MemberJoin { .. }
            | Self::SettingsSet { .. }
            | Self::NetworkAdd { .. }
            | Self::MemberUpdate { .. }
            | Self::MemberRemove { .. }
            | Self::MemberSupports { .. }
            | Self::NetworkRemove { .. }
            | Self::VmRename { .. }
            | Self::VmDelete { .. }
            | Self::VmRestore { .. }
            | Self::VmPurge { .. }
            | Self::VmDesire { .. }
            | Self::VmPlace { .. }
            | Self::DiskCompared { .. }
            | Self::EventAdd { .. }
            | Self::AlertRaise { .. }
            | Self::AlertClear { .. }
    };
}

/// Matches the other commands that need no more than the floor.
macro_rules! of_floor {
    () => {
        Self::NetworkSet { .. }
            | Self::VmDevices { .. }
            | Self::VmMove { .. }
            | Self::VmMoveByRestart { .. }
            | Self::VmMoveEnd { .. }
            | Self::MemberReturn { .. }
            | Self::VmFirmwareDisk { .. }
            | Self::StorageMark { .. }
            | Self::StorageSetBack { .. }
            | Self::Storages { .. }
            | Self::VmBoot { .. }
            | Self::MemberKey { .. }
            | Self::KeysRenewed { .. }
            | Self::SessionHandOver { .. }
            | Self::OtherPools { .. }
            | Self::LicenceSet { .. }
            | Self::SessionBegin { .. }
            | Self::SecondFactor { .. }
            | Self::VmLabels { .. }
            | Self::UserSet { .. }
            | Self::UserInvite { .. }
            | Self::UserRemove { .. }
            | Self::AuditMark { .. }
            | Self::UserPassword { .. }
            | Self::SessionUse { .. }
            | Self::SessionEnd { .. }
            | Self::LimitedTokenAdd { .. }
            | Self::AdminTokenUse { .. }
            | Self::ApiNames { .. }
            | Self::WebAuthoritySet { .. }
            | Self::CertificateSet { .. }
            | Self::JobStep { .. }
            | Self::JobOver { .. }
            | Self::ImageJob { .. }
            | Self::ReceiverMessage { .. }
            | Self::ReceiverRemove { .. }
            | Self::ReceiverTold { .. }
            | Self::MemberTells { .. }
            | Self::SnmpReaderSet { .. }
            | Self::SnmpReaderRemove { .. }
    };
}

impl Command {
    /// Records what happened to an object without a command of its own.
    #[must_use]
    pub fn event(object: String, kind: EventKind) -> Self {
        Self::EventAdd { severity: kind.severity(), object, text: kind.to_string(), kind: Some(kind) }
    }

    /// The feature level that a member needs to apply this command as it stands. A command, a field or a value that was added
    /// after a release must have a line of its own here: an older member would ignore the field and come to another state.
    #[must_use]
    pub fn needs(&self) -> FeatureLevel {
        match self {
            Self::VmCreate { config, .. } => config.needs(),
            Self::VmCreateWhole { vm } => vm.config.needs().max(FeatureLevel::FLOOR),
            Self::VmDevices { devices, .. } if devices.are_of_today() => FeatureLevel::GUESTS_OF_TODAY,
            Self::VmDevices { devices, .. } if devices.trays != Trays::None => FeatureLevel::CD_CHANGES,
            Self::VmDevices { devices, .. } if devices.are_extra() => FeatureLevel::EXTRA_DEVICES,
            Self::Snapshot { change, .. } => change.needs(),
            Self::Backups { change, .. } => change.needs(),
            Self::JobCancel { .. } | Self::UserRestore { .. } | Self::Guard { .. } => FeatureLevel::SAFE_BACKUPS,
            Self::VmHardware { change, .. } => change.needs(),
            Self::VmAuthority { change, .. } => change.needs(),
            Self::VmRelease { .. } => FeatureLevel::PROVED_DELETIONS,
            Self::Maintenance { change, .. } => change.needs(),
            Self::MemberRelease { .. } | Self::Upgrade { .. } => FeatureLevel::UPGRADES,
            Self::UserSet { name, .. } if name.contains(['@', '+']) => FeatureLevel::FIRST_WEEK,
            Self::Note { .. } => FeatureLevel::FIRST_WEEK,
            Self::Sites(_) => FeatureLevel::STANDBY_SITES,
            Self::VmHome { .. } => FeatureLevel::UPS_AND_SENSORS,
            Self::Drill { .. } => FeatureLevel::DRILLS,
            Self::Schedule { change, .. } => change.needs(),
            Self::Storages { change: StorageChange::AddForLost { .. } } => FeatureLevel::SAFE_BACKUPS,
            Self::Storages { change: StorageChange::Rename { .. } } => FeatureLevel::KNOWN_DRIVES,
            Self::Job { kind, begin, .. } => kind.needs(begin.as_deref()),
            Self::JobStep { command: Some(command), .. } | Self::Once { command, .. } => {
                command.needs().max(FeatureLevel::FLOOR)
            }
            Self::NetworkFilter { .. } => FeatureLevel::ADDRESS_FILTERS,
            Self::ReceiverSet { to, .. } => to.needs(),
            // A member of release 0.2 refuses these values below the floor, too.
            Self::MemberJoin { request, key, .. } if request.is_some() || key.is_some() => FeatureLevel::FLOOR,
            Self::NetworkAdd { network } if !network.settings.is_default() => FeatureLevel::FLOOR,
            Self::SettingsSet { settings } if settings.need_floor() => FeatureLevel::FLOOR,
            Self::AdminTokenAdd { rights: Some(_), .. } | of_floor!() => FeatureLevel::FLOOR,
            of_first_release!() => FeatureLevel::FIRST,
        }
    }
}

/// What became of a command.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    Done,
    MemberAdded(MemberId),
    /// The record as it stands after the change.
    Authority(Authority),
    /// A job of this number was begun.
    Job(u64),
    Refused(Refusal),
}
