//! All routes of the API: one row for each. The server's router, the client, the check of rights and the OpenAPI file come from this table.
//!
//! See [`crate::routes!`] for what stands in a row.

use serde_json::Value;

use crate::VersionView;
use crate::audit::{AuditNewest, AuditVerified, AuditView};
use crate::backup::{
    BackupDelete, BackupFiles, BackupMake, BackupOver, BackupPlace, BackupRestore, BackupTargetAdded, BackupTargetSet,
    BackupTargetView, BackupVerify, BackupView, BackupsChosen, BackupsRestoring, DeletedBackupView, RecoveryKey,
    RemovedTargetView, SettingsRestore, SettingsRestored,
};
use crate::browse::{BrowseAt, BrowseView};
use crate::certificate::{CertificateSet, CertificateView};
use crate::devices::DevicesChange;
use crate::diagnostics::{DiagnosticsAsked, DiagnosticsView};
use crate::drill::{DrillBegin, DrillPage, DrillPlan, DrillReport, DrillView};
use crate::event::{AlertView, EventView, EventsSince};
use crate::export::SnapshotExport;
use crate::hardware::{DeviceChoice, DiskAdd, DiskGrow, NicAdd, VmChange};
use crate::history::{HistoryPart, HistoryView, HostHistoryView};
use crate::host::{HostRemove, HostView};
use crate::job::JobView;
use crate::keys::{KeysSend, KeysSent};
use crate::library::{ImageHome, ImageUpload, ImageView, LibraryUpload, LibraryView, OnHost, UploadView};
use crate::licence::{Licence, LicenceView};
use crate::maintenance::{MaintenanceBegin, MaintenanceEnd, MaintenancePlan};
use crate::measure::{MeasurementBegin, MeasurementView};
use crate::network::{NetworkAdd, NetworkFilter, NetworkSettings, NetworkView};
use crate::note::NoteSet;
use crate::other_pool::{OtherPoolSet, OtherPoolView};
use crate::pool::{
    JoinToken, JoinTokenRequest, JoinedPool, MemberLocation, PoolAlone, PoolCreate, PoolCreated, PoolJoin, PoolLeave,
    PoolView, QuorumAdd, QuorumMove, SettingsView, TokenCreate, TokenCreated, TokenView,
};
use crate::receiver::{ReceiverSet, ReceiverTested, ReceiverView, SnmpReaderSet, SnmpReaderView};
use crate::route::Nothing;
use crate::schedule::{ScheduleRunning, ScheduleSettings, ScheduleView};
use crate::site::{SiteHandOver, SiteStart, SitesView, SourceSettings, StandbyToken, VmChoice};
use crate::snapshot::{SnapshotClone, SnapshotTake, SnapshotView, SnapshotsAsked};
use crate::storage::{StorageRemove, StorageSet, StorageView};
use crate::stream::{Line, StreamFrom};
use crate::typed::{SizeRead, SizeTyped, VmDefaults};
use crate::upgrade::{UpgradeBegin, UpgradePlan};
use crate::user::{
    FirstCode, HandOver, InvitationAccept, PasswordAgain, Proof, RecoveryCodes, SecondFactorOffer, SignIn, SignedIn,
    UserInvited, UserSet, UserView,
};
use crate::vm::{
    CandidacyView, CdChange, CreatedVm, DeletedVmView, DesiredChange, DiskView, Done, Protect, PutBack, Revert,
    SwitchTo, Verify, VmCreate, VmMove, VmRestore, VmView,
};

crate::routes! { documented
    /// Says which program and which host answers.
    ShowVersion: Get "/v1/version" -> VersionView, Open, Pool, Asked;
    /// Describes this API.
    ShowOpenApi: Get "/v1/openapi.json" -> Value, Open, Pool, Asked;
    /// Reads a size as a person has typed it.
    ReadSize: Get "/v1/size" {typed: SizeTyped} -> SizeRead, See, Part, Asked;
    /// Says what a new VM gets if the person chooses nothing.
    ShowVmDefaults: Get "/v1/vm-defaults" -> VmDefaults, See, Part, Asked;

    /// Shows the pool with its members, and what is wrong.
    ShowPool: Get "/v1/pool" -> PoolView, See, Part, MasterIfAny;
    /// Makes a pool of the host that is asked.
    CreatePool: Post "/v1/pool" (pool: PoolCreate) -> PoolCreated, ChangeMembership, Pool, Asked;
    /// Lets the host that is asked join the pool that issued the token.
    JoinPool: Post "/v1/pool/join" (how: PoolJoin) -> JoinedPool, ChangeMembership, Pool, Asked;
    /// Tells the host that is asked where another member is now. It needs no pool master.
    LocateMember: Put "/v1/pool/members/{member}/location" [member] (at: MemberLocation) -> Done, ChangeMembership, Pool, Asked;
    /// Lets the host that is asked go on as the pool's only host, when the others are lost.
    ContinueAlone: Post "/v1/pool/continue-alone" (how: PoolAlone) -> Done, ChangeMembership, Pool, Asked;
    /// Lets the host that is asked leave its pool.
    LeavePool: Post "/v1/pool/leave" (how: PoolLeave) -> Done, ChangeMembership, Pool, Asked;
    /// Replaces the keys that all hosts share. All tokens end, and everybody is signed out.
    RenewKeys: Post "/v1/pool/renew-keys" -> Done, GrantAccess, Pool, Master;
    /// Lists what happened, or waits until something happens.
    ListEvents: Get "/v1/events" {since: EventsSince} -> Vec<EventView>, See, Part, MasterIfAny;
    /// Lists what is wrong now.
    ListAlerts: Get "/v1/alerts" -> Vec<AlertView>, See, Part, MasterIfAny;
    /// Shows the settings of the pool.
    ShowSettings: Get "/v1/settings" -> SettingsView, See, Pool, Master;
    /// Changes the settings that are given, and answers with all of them.
    ChangeSettings: Put "/v1/settings" (change: SettingsView) -> SettingsView, Administer, Pool, Master;
    /// Lists the networks of VMs.
    ListNetworks: Get "/v1/networks" -> Vec<NetworkView>, See, Pool, Master;
    /// Adds a network for VMs.
    AddNetwork: Post "/v1/networks" (network: NetworkAdd) -> NetworkView, Administer, Pool, Master;
    /// Lists the storages: folders with a name in which hosts keep the disks of VMs.
    ListStorages: Get "/v1/storages" -> Vec<StorageView>, See, Pool, Master;
    /// Gives a storage its folder on one host or on all.
    SetStorage: Put "/v1/storages/{storage}" [storage] (how: StorageSet) -> Done, GrantAccess, Pool, Master;
    /// Removes a storage that holds no disks from one host, or from all. Its folder stays.
    RemoveStorage: Delete "/v1/storages/{storage}" [storage] {from: StorageRemove} -> Done, Administer, Pool, Master;
    /// Shows a network, and how each host is connected with it.
    ShowNetwork: Get "/v1/networks/{network}" [network] -> NetworkView, See, Pool, Master;
    /// Replaces all settings of a network. Refused if VMs that run would lose their connection.
    SetNetwork: Put "/v1/networks/{network}" [network] (settings: NetworkSettings) -> NetworkView, Administer, Pool, Master;
    /// Switches the filter for forged addresses on or off, and gives VMs their IP addresses. It applies to running VMs at once.
    FilterNetwork: Put "/v1/networks/{network}/filter" [network] (filter: NetworkFilter) -> Done, Administer, Pool, Master;
    /// Removes a network that no VM uses.
    RemoveNetwork: Delete "/v1/networks/{network}" [network] -> Done, Administer, Pool, Master;

    /// Tells everything about the pool, and then each change as it happens.
    FollowPool: Follow "/v1/stream" {from: StreamFrom} -> Line, See, Part, Asked;
    /// Gives metrics of the pool, and of the VMs that run on this host, to Prometheus.
    ShowMetrics: Text "/metrics" -> String, See, Part, Asked;

    /// Shows which certificates browsers get.
    ShowCertificate: Get "/v1/certificate" -> CertificateView, See, Pool, Master;
    /// Gives the pool a certificate for browsers, or replaces it.
    SetCertificate: Put "/v1/certificate" (certificate: CertificateSet) -> Done, GrantAccess, Pool, Master;
    /// Removes the certificate that a person has given to the pool. Browsers then get one of the pool's web authority.
    RemoveCertificate: Delete "/v1/certificate" -> Done, GrantAccess, Pool, Master;
    /// Gives the pool a web authority with a new key. Browsers need its certificate.
    RenewWebAuthority: Post "/v1/certificate/authority" -> Done, GrantAccess, Pool, Master;
    /// Gives the web authority's certificate (PEM) to browsers, which offer to import it.
    ShowWebAuthority: Text "/v1/certificate/authority.pem" -> String, Open, Pool, Asked;

    /// Lists the other pools that the console shows. Requests to `/v1/pools/{pool}/v1/…` are passed on to that pool.
    ListOtherPools: Get "/v1/pools" -> Vec<OtherPoolView>, See, Pool, MasterIfAny;
    /// Lets the console show another pool, or changes where it is.
    SetOtherPool: Put "/v1/pools/{pool}" [pool] (how: OtherPoolSet) -> Done, GrantAccess, Pool, Master;
    /// Removes another pool from the console.
    RemoveOtherPool: Delete "/v1/pools/{pool}" [pool] -> Done, GrantAccess, Pool, Master;

    /// Shows the standby sites of this pool, and the copies that it keeps for other pools.
    ShowSites: Get "/v1/sites" -> SitesView, See, Pool, MasterIfAny;
    /// Makes the token with which a standby site reads some VMs. It replaces the earlier token of that site.
    AllowStandbySite: Put "/v1/sites/standbys/{site}" [site] (choice: VmChoice) -> StandbyToken, GrantAccess, Pool, Master;
    /// Revokes the token of a standby site.
    RevokeStandbySite: Delete "/v1/sites/standbys/{site}" [site] -> Done, GrantAccess, Pool, Master;
    /// Makes this pool a standby site of another one.
    AddSource: Put "/v1/sites/sources/{site}" [site] (how: SourceSettings) -> Done, GrantAccess, Pool, Master;
    /// Changes the settings for the copies from another pool.
    ChangeSource: Post "/v1/sites/sources/{site}" [site] (how: SourceSettings) -> Done, GrantAccess, Pool, Master;
    /// Stops fetching changes from another pool. The copies stay.
    RemoveSource: Delete "/v1/sites/sources/{site}" [site] -> Done, GrantAccess, Pool, Master;
    /// Shuts VMs down, and leaves their next start to a standby site.
    HandOverToSite: Post "/v1/sites/hand-over" (how: SiteHandOver) -> Done, Administer, Pool, Master;
    /// Starts VMs from their copies.
    StartCopies: Post "/v1/sites/start" (how: SiteStart) -> Done, Administer, Pool, Master;
    /// Gives up this site's claim on a VM that is off. The VM becomes a copy, and keeps its data.
    YieldToSite: Post "/v1/vms/{vm}/yield" [vm] -> Done, Administer, Vm, Master;

    /// Lists the schedules for snapshots, backups and drills.
    ListSchedules: Get "/v1/schedules" -> Vec<ScheduleView>, See, Pool, MasterIfAny;
    /// Adds a schedule.
    AddSchedule: Post "/v1/schedules/{name}" [name] (how: ScheduleSettings) -> Done, Administer, Pool, Master;
    /// Changes a schedule.
    ChangeSchedule: Put "/v1/schedules/{name}" [name] (how: ScheduleSettings) -> Done, Administer, Pool, Master;
    /// Shows how the pool would read the settings of a new schedule, with all defaults.
    PreviewSchedule: Get "/v1/schedule-preview" {how: ScheduleSettings} -> ScheduleView, See, Pool, MasterIfAny;
    /// Runs a schedule now. Its regular runs keep their times.
    RunSchedule: Post "/v1/schedules/{name}/run" [name] -> ScheduleRunning, Administer, Pool, Master;
    /// Removes a schedule. Its snapshots and backups stay.
    RemoveSchedule: Delete "/v1/schedules/{name}" [name] -> Done, Administer, Pool, Master;

    /// Lists the receivers of alerts.
    ListReceivers: Get "/v1/receivers" -> Vec<ReceiverView>, Administer, Pool, Master;
    /// Adds or changes a receiver of alerts.
    SetReceiver: Put "/v1/receivers/{name}" [name] (how: ReceiverSet) -> Done, Administer, Pool, Master;
    /// Removes a receiver of alerts.
    RemoveReceiver: Delete "/v1/receivers/{name}" [name] -> Done, Administer, Pool, Master;
    /// Lists who may query the hosts by SNMP.
    ListSnmpReaders: Get "/v1/snmp-readers" -> Vec<SnmpReaderView>, Administer, Pool, Master;
    /// Lets a monitoring system query the hosts by SNMP, or changes how.
    SetSnmpReader: Put "/v1/snmp-readers/{name}" [name] (how: SnmpReaderSet) -> Done, Administer, Pool, Master;
    /// Forbids a monitoring system to query the hosts by SNMP.
    RemoveSnmpReader: Delete "/v1/snmp-readers/{name}" [name] -> Done, Administer, Pool, Master;
    /// Sends a test to each receiver, and says what came of it.
    TestReceivers: Post "/v1/receivers-test" -> Vec<ReceiverTested>, Administer, Pool, Master;
    /// Sends a test to one receiver, and says what came of it.
    TestReceiver: Post "/v1/receivers/{name}/test" [name] -> Vec<ReceiverTested>, Administer, Pool, Master;

    /// Signs a person in.
    SignInUser: Post "/v1/sign-in" (who: SignIn) -> SignedIn, Open, Pool, MasterIfAny;
    /// Lets an invited user set a password, and signs the user in.
    AcceptInvitation: Post "/v1/invitations" (how: InvitationAccept) -> SignedIn, Open, Pool, Master;
    /// Signs a person in with the hand-over code from the page of another host. Each code works once.
    HandOverSession: Post "/v1/session/hand-over" (how: HandOver) -> SignedIn, Open, Pool, MasterIfAny;
    /// Shows the person who asks: roles, and where signed in.
    ShowSession: Get "/v1/session" -> UserView, OwnSignIn, Pool, MasterIfAny;
    /// Takes the password once more, for changes that need a fresh one.
    GivePasswordAgain: Post "/v1/session" (password: PasswordAgain) -> Done, OwnSignIn, Pool, Master;
    /// Signs the person out who asks.
    SignOut: Delete "/v1/session" -> Done, OwnSignIn, Pool, Master;
    /// Gives the person who asks a secret for a phone. Signing in needs its codes only after the first one was given.
    OfferSecondFactor: Post "/v1/second-factor" (proof: Proof) -> SecondFactorOffer, OwnSignIn, Pool, Master;
    /// Takes the first code of the new secret. From then on, signing in needs a code.
    TurnOnSecondFactor: Put "/v1/second-factor" (first: FirstCode) -> RecoveryCodes, OwnSignIn, Pool, Master;
    /// Gives the person who asks new recovery codes. The old ones are no longer accepted.
    RenewRecoveryCodes: Post "/v1/second-factor/recovery-codes" (proof: Proof) -> RecoveryCodes, OwnSignIn, Pool, Master;
    /// Lets the person who asks sign in without a second factor.
    TurnOffSecondFactor: Post "/v1/second-factor/off" (proof: Proof) -> Done, OwnSignIn, Pool, Master;
    /// Lists the users.
    ListUsers: Get "/v1/users" -> Vec<UserView>, Administer, Pool, Master;
    /// Adds a user, or changes what one may do.
    SetUser: Put "/v1/users/{name}" [name] (how: UserSet) -> Done, GrantAccess, Pool, Master;
    /// Removes a user, who is signed out everywhere.
    RemoveUser: Delete "/v1/users/{name}" [name] -> Done, GrantAccess, Pool, Master;
    /// Lets a user set a password, once.
    InviteUser: Post "/v1/users/{name}/invitation" [name] -> UserInvited, GrantAccess, Pool, Master;
    /// Removes the second factor of a user who has lost the phone and the recovery codes.
    RemoveSecondFactor: Delete "/v1/users/{name}/second-factor" [name] -> Done, GrantAccess, Pool, Master;

    /// Lists who asked for what, on all hosts.
    ListAudit: Get "/v1/audit" {which: AuditNewest} -> Vec<AuditView>, Administer, Pool, Master;
    /// Looks whether anybody has changed the audit trail of a host.
    VerifyAudit: Post "/v1/audit/verification" -> Vec<AuditVerified>, Administer, Pool, Master;
    /// Says what a file for supporters has, and which members have a part in it.
    ShowDiagnostics: Get "/v1/diagnostics" -> DiagnosticsView, See, Pool, Asked;
    /// Gives out a member's part of a file for supporters, without secrets and without data of guests. All parts, one after the other, are the file.
    DownloadDiagnostics: Download "/v1/diagnostics/{member}" [member] {which: DiagnosticsAsked} -> Nothing, Administer, Pool, Asked;
    /// Shows the licence of the pool, if it has one.
    ShowLicence: Get "/v1/licence" -> LicenceView, See, Pool, Master;
    /// Gives the pool a licence. Nothing depends on it.
    SetLicence: Put "/v1/licence" (licence: Licence) -> Done, Administer, Pool, Master;
    /// Lists the tokens of programs and administrators.
    ListTokens: Get "/v1/tokens" -> Vec<TokenView>, Administer, Pool, Master;
    /// Makes a token for a program, with a role, an object and an end.
    CreateToken: Post "/v1/tokens/api" (token: TokenCreate) -> TokenCreated, GrantAccess, Pool, Master;
    /// Revokes a token. It is named by its id.
    RevokeToken: Delete "/v1/tokens/{id}" [id] -> Done, GrantAccess, Pool, Master;
    /// Makes a token with which one host can join the pool, once.
    CreateHostToken: Post "/v1/tokens/host" (token: JoinTokenRequest) -> JoinToken, GrantAccess, Pool, Master;

    /// Lists the hosts.
    ListHosts: Get "/v1/hosts" -> Vec<HostView>, See, Part, Master;
    /// Shows the load of a host's processors, memory, storages and network adapters in the last 30 days.
    ShowHostHistory: Get "/v1/hosts/{host}/history" [host] {part: HistoryPart} -> HostHistoryView, See, Pool, MasterIfAny;
    /// Removes a host from the pool.
    RemoveHost: Delete "/v1/hosts/{host}" [host] {how: HostRemove} -> Done, GrantAccess, Pool, Master;
    /// Says what would become of each VM if a host left service. Changes nothing.
    PlanMaintenance: Post "/v1/hosts/{host}/maintenance/plan" [host] (how: MaintenanceBegin) -> MaintenancePlan, See, Pool, Master;
    /// Takes a host out of service: its VMs move to other hosts, or shut down. Then it reboots or is switched off, if that is asked for.
    BeginMaintenance: Put "/v1/hosts/{host}/maintenance" [host] (how: MaintenanceBegin) -> Done, Administer, Pool, Master;
    /// Puts a host back into service.
    EndMaintenance: Delete "/v1/hosts/{host}/maintenance" [host] {how: MaintenanceEnd} -> Done, Administer, Pool, Master;
    /// Has each host fetch its lists of packages, and shows what an upgrade would do.
    PlanUpgrade: Post "/v1/upgrade/plan" (how: UpgradeBegin) -> UpgradePlan, Administer, Pool, Master;
    /// Upgrades one host after the other by the lists that they have, or continues an upgrade that has stopped.
    BeginUpgrade: Put "/v1/upgrade" (how: UpgradeBegin) -> Done, Administer, Pool, Master;
    /// Stops the upgrade. A move or an installation that has begun runs to its end.
    StopUpgrade: Delete "/v1/upgrade" -> Done, Administer, Pool, Master;
    /// Shows what a drill would test now.
    PlanDrill: Post "/v1/drill/plan" (how: DrillBegin) -> DrillPlan, Administer, Pool, Master;
    /// Begins a drill. Its job fails if a promise is broken.
    BeginDrill: Post "/v1/drill" (how: DrillBegin) -> Done, Administer, Pool, Master;
    /// Stops the drill. A VM that was taken over returns to its host first.
    CancelDrill: Delete "/v1/drill" -> Done, Administer, Pool, Master;
    /// Lists the drills that have a report, the newest last.
    ListDrills: Get "/v1/drills" -> Vec<DrillView>, See, Pool, MasterIfAny;
    /// Shows the report of a drill. Only administrators get the screens of restored guests.
    ShowDrill: Get "/v1/drills/{drill}" [drill] -> DrillReport, See, Pool, Master;
    /// Shows the report of a drill as a page for printing.
    ShowDrillPage: Get "/v1/drills/{drill}/page" [drill] -> DrillPage, See, Pool, Master;
    /// Takes in a quorum server.
    AddQuorumServer: Post "/v1/quorum-servers" (server: QuorumAdd) -> Done, GrantAccess, Pool, Master;
    /// Tells the pool that a quorum server has another address or port now.
    MoveQuorumServer: Put "/v1/quorum-servers/{server}" [server] (to: QuorumMove) -> Done, GrantAccess, Pool, Master;
    /// Removes a quorum server from the pool.
    RemoveQuorumServer: Delete "/v1/quorum-servers/{server}" [server] -> Done, GrantAccess, Pool, Master;

    /// Lists the jobs of the last seven days, the newest last.
    ListJobs: Get "/v1/jobs" -> Vec<JobView>, See, Part, Master;
    /// Shows a job.
    ShowJob: Get "/v1/jobs/{job}" [job] -> JobView, See, Part, Master;
    /// Cancels a backup, a listing, a check, a deletion, a restore or a drill. The job ends when its work has stopped.
    CancelJob: Post "/v1/jobs/{job}/cancel" [job] -> Done, Operate, Part, Master;

    /// Lists the VMs.
    ListVms: Get "/v1/vms" -> Vec<VmView>, See, Part, Master;
    /// Makes a VM.
    CreateVm: Post "/v1/vms" (new: VmCreate) -> CreatedVm, Administer, Pool, Master;
    /// Shows a VM.
    ShowVm: Get "/v1/vms/{vm}" [vm] -> VmView, See, Vm, Master;
    /// Shows what a VM did in the last 30 days, and what its protection cost.
    ShowHistory: Get "/v1/vms/{vm}/history" [vm] {part: HistoryPart} -> HistoryView, See, Vm, MasterIfAny;
    /// Deletes a VM. Its disks are kept for a while.
    DeleteVm: Delete "/v1/vms/{vm}" [vm] -> Done, Administer, Vm, Master;
    /// Deletes a VM, although a person's own file or device lacks the newest data of a disk.
    ForceDeleteVm: Post "/v1/vms/{vm}/force-delete" [vm] -> Done, Administer, Vm, Master;
    /// Protects a VM at a level, or ends its protection.
    ProtectVm: Put "/v1/vms/{vm}/protection" [vm] (how: Protect) -> Done, Operate, Vm, Master;
    /// Says at which levels a VM can be protected, and why not.
    ShowCandidacy: Get "/v1/vms/{vm}/candidacy" [vm] -> Vec<CandidacyView>, Operate, Vm, Master;
    /// Begins to measure what Level 3 would cost a running VM.
    BeginMeasurement: Post "/v1/vms/{vm}/measurement" [vm] (how: MeasurementBegin) -> Done, Operate, Vm, Master;
    /// Shows the last measurement of a VM. It ends early if nobody asks for ten seconds.
    ShowMeasurement: Get "/v1/vms/{vm}/measurement" [vm] -> MeasurementView, See, Vm, Master;
    /// Starts a VM, shuts it down or restarts it.
    ChangePower: Put "/v1/vms/{vm}/desired" [vm] (change: DesiredChange) -> Done, Operate, Vm, Master;
    /// Changes the CD in a VM's drive, also while it runs.
    ChangeCd: Put "/v1/vms/{vm}/cd" [vm] (change: CdChange) -> Done, Administer, Vm, Master;
    /// Gives a VM another CD with drivers, or other kinds of devices from its next start on.
    ChangeDevices: Put "/v1/vms/{vm}/devices" [vm] (change: DevicesChange) -> Done, Administer, Vm, Master;
    /// Changes the name, the processors, the memory or the start order of a VM.
    ChangeVm: Put "/v1/vms/{vm}" [vm] (change: VmChange) -> Done, Administer, Vm, Master;
    /// Replaces the note of a VM.
    SetVmNote: Put "/v1/vms/{vm}/note" [vm] (note: NoteSet) -> Done, Operate, Vm, Master;
    /// Gives a VM a network adapter, also while it runs.
    AddNic: Post "/v1/vms/{vm}/nics" [vm] (nic: NicAdd) -> Done, Administer, Vm, Master;
    /// Removes a network adapter of a VM, also while it runs.
    RemoveNic: Delete "/v1/vms/{vm}/nics" [vm] {which: DeviceChoice} -> Done, Administer, Vm, Master;
    /// Lets a VM continue on its other host.
    SwitchVm: Post "/v1/vms/{vm}/switch" [vm] {to: SwitchTo} -> Done, Operate, Vm, Master;
    /// Moves a running VM to another host. It keeps its level.
    MoveVm: Post "/v1/vms/{vm}/move" [vm] (how: VmMove) -> Done, Operate, Vm, Master;
    /// Cancels the move of a VM, which stays where it is.
    CancelMove: Delete "/v1/vms/{vm}/move" [vm] -> Done, Operate, Vm, Master;
    /// Connects to the serial line of a VM. Browsers use a WebSocket.
    OpenConsole: Connect "/v1/vms/{vm}/console" [vm] -> Nothing, Operate, Vm, Master;
    /// Connects to the screen of a VM, which speaks VNC. Browsers use a WebSocket.
    OpenScreen: Connect "/v1/vms/{vm}/screen" [vm] -> Nothing, Operate, Vm, Master;
    /// Types a text on the keyboard of a VM, or presses keys such as Ctrl+Alt+Del.
    SendKeys: Post "/v1/vms/{vm}/keys" [vm] (keys: KeysSend) -> KeysSent, Operate, Vm, Master;
    /// Lists deleted VMs whose disks are kept.
    ListDeletedVms: Get "/v1/deleted-vms" -> Vec<DeletedVmView>, See, Pool, Master;
    /// Removes the disks of a deleted VM for good.
    PurgeVm: Delete "/v1/deleted-vms/{vm}" [vm] -> Done, Administer, Pool, Master;
    /// Brings a deleted VM back, with its disks.
    RestoreVm: Post "/v1/deleted-vms/{vm}/restore" [vm] (how: VmRestore) -> VmView, Administer, Pool, Master;

    /// Lists the disks of all VMs.
    ListDisks: Get "/v1/disks" -> Vec<DiskView>, See, Part, Master;
    /// Lists the disks of a VM.
    ListDisksOfVm: Get "/v1/vms/{vm}/disks" [vm] -> Vec<DiskView>, See, Vm, Master;
    /// Gives a VM a disk, also while it runs.
    AddDisk: Post "/v1/vms/{vm}/disks" [vm] (disk: DiskAdd) -> Done, Administer, Vm, Master;
    /// Removes a disk of a VM, also while it runs. Its files are kept for a while.
    RemoveDisk: Delete "/v1/vms/{vm}/disks" [vm] {which: DeviceChoice} -> Done, Administer, Vm, Master;
    /// Removes a disk of a VM, although a person's own file or device lacks its newest data.
    ForceRemoveDisk: Post "/v1/vms/{vm}/disks/force-remove" [vm] (which: DeviceChoice) -> Done, Administer, Vm, Master;
    /// Makes a disk of a VM larger, also while it runs.
    GrowDisk: Post "/v1/vms/{vm}/disks/grow" [vm] (growth: DiskGrow) -> Done, Administer, Vm, Master;
    /// Gives a VM back a disk that was removed.
    RestoreDisk: Post "/v1/vms/{vm}/removed-disks" [vm] (which: DeviceChoice) -> Done, Administer, Vm, Master;
    /// Deletes the files of a removed disk now.
    PurgeDisk: Delete "/v1/vms/{vm}/removed-disks" [vm] {which: DeviceChoice} -> Done, Administer, Vm, Master;
    /// Compares both replicas of a VM's disks, and repairs one from the other if that is asked for.
    CompareDisks: Post "/v1/vms/{vm}/verify" [vm] (how: Verify) -> Done, Operate, Vm, Master;
    /// Gives a host the blocks back that repairs have replaced there.
    PutBlocksBack: Post "/v1/vms/{vm}/put-back" [vm] (how: PutBack) -> Done, Operate, Vm, Master;
    /// Takes the disks of a VM back to an older state, when the host with the newest one is lost.
    RevertVm: Post "/v1/vms/{vm}/revert" [vm] (how: Revert) -> Done, Administer, Vm, Master;

    /// Lists the snapshots of a VM, the oldest first.
    ListSnapshots: Get "/v1/vms/{vm}/snapshots" [vm] {which: SnapshotsAsked} -> Vec<SnapshotView>, See, Vm, Master;
    /// Takes a snapshot of all disks of a VM at one instant. The VM keeps running.
    TakeSnapshot: Post "/v1/vms/{vm}/snapshots" [vm] (how: SnapshotTake) -> Done, Operate, Vm, Master;
    /// Deletes a snapshot on all hosts.
    DeleteSnapshot: Delete "/v1/snapshots/{id}" [id] -> Done, Administer, Pool, Master;
    /// Replaces the note of a snapshot.
    SetSnapshotNote: Put "/v1/snapshots/{id}/note" [id] (note: NoteSet) -> Done, Administer, Pool, Master;
    /// Gives the disks of a VM that is off the content of a snapshot. First takes a snapshot of the present state.
    RevertToSnapshot: Post "/v1/snapshots/{id}/revert" [id] -> Done, Administer, Pool, Master;
    /// Makes a new VM from a snapshot.
    CloneSnapshot: Post "/v1/snapshots/{id}/clone" [id] (how: SnapshotClone) -> Done, Administer, Pool, Master;
    /// Writes a snapshot into an OVA file, which is kept for a day.
    ExportSnapshot: Post "/v1/snapshots/{id}/export" [id] (how: SnapshotExport) -> Done, Administer, Pool, Master;
    /// Gives out an exported snapshot. The key proves that the caller may have it.
    DownloadExport: Download "/v1/exports/{key}" [key] -> Nothing, Open, Pool, Asked;
    /// Removes an exported snapshot, to free its room.
    RemoveExport: Delete "/v1/exports/{key}" [key] -> Done, Open, Pool, Asked;

    /// Lists the backup targets.
    ListBackupTargets: Get "/v1/backup-targets" -> Vec<BackupTargetView>, See, Pool, Master;
    /// Adds a backup target, with a new repository or with one that exists.
    AddBackupTarget: Post "/v1/backup-targets/{name}" [name] (how: BackupTargetSet) -> BackupTargetAdded, Administer, Pool, Master;
    /// Changes how the hosts reach a backup target.
    SetBackupTarget: Put "/v1/backup-targets/{name}" [name] (how: BackupTargetSet) -> Done, Administer, Pool, Master;
    /// Removes a backup target from the pool. Its repository keeps the backups.
    RemoveBackupTarget: Delete "/v1/backup-targets/{name}" [name] -> Done, Administer, Pool, Master;
    /// Lists the targets that were removed without a fresh password.
    ListRemovedBackupTargets: Get "/v1/removed-backup-targets" -> Vec<RemovedTargetView>, See, Pool, Master;
    /// Confirms that the place of a backup target is intended.
    ConfirmBackupPlace: Post "/v1/backup-targets/{name}/confirm" [name] (place: BackupPlace) -> Done, GrantAccess, Pool, Master;
    /// Restores a backup target that was moved or removed without a fresh password.
    UndoBackupTarget: Post "/v1/backup-targets/{name}/undo" [name] -> Done, GrantAccess, Pool, Master;
    /// Gives out a new recovery key. It replaces the old one when it is confirmed.
    ReplaceRecoveryKey: Post "/v1/backup-targets/{name}/next-key" [name] -> RecoveryKey, GrantAccess, Pool, Master;
    /// Confirms that the recovery key is stored outside of the pool.
    ConfirmRecoveryKey: Post "/v1/backup-targets/{name}/key" [name] (copy: RecoveryKey) -> Done, Administer, Pool, Master;
    /// Checks the backups of a target.
    VerifyBackups: Post "/v1/backup-targets/{name}/verify" [name] (how: BackupVerify) -> Done, Operate, Pool, Master;
    /// Restores each VM of a target that the pool lacks.
    RestoreBackups: Post "/v1/backup-targets/{name}/restore" [name] {which: BackupsChosen} -> BackupsRestoring, Administer, Pool, Master;
    /// Adds the users, receivers, schedules, networks and settings of a backup that the pool lacks.
    RestoreSettings: Post "/v1/backup-targets/{name}/settings" [name] (how: SettingsRestore) -> SettingsRestored, GrantAccess, Pool, Master;
    /// Backs a VM up. The VM keeps running.
    MakeBackup: Post "/v1/vms/{vm}/backups" [vm] (how: BackupMake) -> Done, Operate, Vm, Master;
    /// Lists the backups, the oldest first.
    ListBackups: Get "/v1/backups" -> Vec<BackupView>, See, Part, Master;
    /// Lists the deleted backups that their targets still have.
    ListDeletedBackups: Get "/v1/deleted-backups" -> Vec<DeletedBackupView>, See, Part, Master;
    /// Lists a deleted backup again.
    UndeleteBackup: Post "/v1/backups/{id}/undelete" [id] -> Done, Administer, Pool, Master;
    /// Keeps a backup from retention and from deletion.
    KeepBackup: Put "/v1/backups/{id}/keep" [id] -> Done, Administer, Pool, Master;
    /// Lets the retention of its schedule apply to a kept backup again.
    ReleaseBackup: Delete "/v1/backups/{id}/keep" [id] -> Done, Administer, Pool, Master;
    /// Replaces the note of a backup.
    SetBackupNote: Put "/v1/backups/{id}/note" [id] (note: NoteSet) -> Done, Administer, Pool, Master;
    /// Deletes a backup. Without a fresh password, it stays in its target for seven days.
    DeleteBackup: Delete "/v1/backups/{id}" [id] {how: BackupDelete} -> Done, Administer, Pool, Master;
    /// Makes a new VM from a backup.
    RestoreBackup: Post "/v1/backups/{id}/restore" [id] (how: BackupRestore) -> Done, Administer, Pool, Master;
    /// Gives the disks of a VM that is off the content of its backup. First takes a snapshot of the present state.
    RevertToBackup: Post "/v1/backups/{id}/revert" [id] {how: BackupOver} -> Done, Administer, Pool, Master;
    /// Lists the guest's file systems in a backup, or a folder.
    BrowseBackup: Get "/v1/backups/{id}/files" [id] {at: BrowseAt} -> BrowseView, Administer, Pool, Master;
    /// Writes files of the guest from a backup into a tar file, which is kept for an hour.
    ExtractBackupFiles: Post "/v1/backups/{id}/files" [id] (which: BackupFiles) -> Done, Administer, Pool, Master;
    /// Gives out the tar file that a job has written from a backup.
    DownloadBackupFiles: Download "/v1/backup-files/{job}" [job] -> Nothing, Administer, Pool, Master;

    /// Lists the files of the library that VMs use.
    ListLibrary: Get "/v1/library" -> Vec<LibraryView>, See, Pool, Master;
    /// Shows a file of the library. It is named by the BLAKE3 hash of its content.
    ShowLibraryFile: Get "/v1/library/{hash}" [hash] -> LibraryView, See, Pool, Master;
    /// Adds a file to the library: an ISO image, a kernel or an initial RAM disk.
    UploadLibraryFile: Upload "/v1/library/{hash}" [hash] {file: LibraryUpload} -> LibraryView, Administer, Pool, Master;
    /// Says how much of a file for the library has arrived.
    ShowLibraryUpload: Get "/v1/library/{hash}/upload" [hash] -> UploadView, Administer, Pool, Master;
    /// Names the host that a new VM's images are to be sent to.
    ShowImageHome: Get "/v1/images/home" {on: OnHost} -> ImageHome, Administer, Pool, Master;
    /// Says how far the conversion of an uploaded disk image is.
    ShowImage: Get "/v1/images/{id}" [id] {on: OnHost} -> ImageView, Administer, Pool, Master;
    /// Uploads a disk image for a new VM. The client draws its UUID. A job then converts the image.
    UploadImage: Upload "/v1/images/{id}" [id] {to: ImageUpload} -> ImageView, Administer, Pool, Master;
    /// Says how much of a disk image has arrived.
    ShowImageUpload: Get "/v1/images/{id}/upload" [id] {on: OnHost} -> UploadView, Administer, Pool, Master;
}
