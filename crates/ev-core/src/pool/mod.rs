//! The pool state: one Raft state machine that every member applies, command by command, to the same result.
//!
//! `state` says what it holds, `command` what can be asked, `apply` which function then does it, `refusal` why not, and `author` who
//! asked. Each kind of object has a file with its fields, its rules and its limits. A new kind of object is a new file, a field of
//! [`PoolState`], and a line for each command.
//!
//! - `vms` has VMs with their hardware, snapshots, moves and storages, and says when their files may be removed.
//! - `events` has events and alerts with their texts, their causes and their receivers.
//! - `access` has users, tokens, keys and certificates.
//!
//! Rules that concern several kinds: `authority` says which changes of a VM's record are allowed, `features` what all members
//! understand, `set_back` what an older state of a host's storage means, `signed` whether a pool master wrote a command, `alone` what
//! remains when a host continues without the others, and `once` which requests were carried out already. Times and random identities
//! come inside the commands: applying reads no clock.

mod access;
mod alone;
mod apply;
mod author;
mod authority;
mod backups;
mod command;
mod drills;
mod events;
mod features;
mod filters;
#[cfg(test)]
pub(crate) mod fixtures;
mod jobs;
mod maintenance;
mod members;
mod names;
mod networks;
mod notes;
mod once;
mod other_pools;
mod refusal;
pub(crate) mod schedules;
mod set_back;
mod settings;
mod signed;
pub(crate) mod sites;
mod state;
#[cfg(test)]
mod tests;
mod upgrade;
mod vms;

pub use access::audit::{AuditMark, MARKED_DAYS_MAX};
pub use access::exposed::SecretKind;
pub use access::keys::{Impostor, KeyHash, KnownMembers, Proof, SharedKeysInfo};
pub use access::labels::{LABELS_MAX, check_labels};
pub use access::second_factor::{FactorChange, SecondFactor, SignInCode};
pub use access::tokens::{
    ADMIN_TOKENS_MAX, AdminTokenInfo, NETWORKS_OF_TOKEN_MAX, TOKEN_ID_DIGITS, TOKENS_MAX, Token, TokenPurpose,
    TokenRights, TokenUse, UsedBy, token_id,
};
pub use access::users::{GRANTS_MAX, HandOver, Invitation, NOTED_MS, SESSIONS_OF_USER_MAX, Session, USERS_MAX, User};
pub use access::web::{API_NAMES_MAX, OwnCertificate, Web, WebAuthority, covers, is_dns_name, plain_name};
pub use alone::{Continuation, Descent, NUMBERS_LEFT_FREE};
pub use author::Author;
pub use backups::deleted::{BackupFate, Deletion, DeletionCause, OPERATORS_BACKUPS_MAX};
pub use backups::guard::{GRACE_MS, GRACE_TICK_MS, Guard, GuardChange};
pub use backups::listing::{BACKUP_UNSEALED, Flaw, ListState, Listing};
pub use backups::news::BackupNews;
pub use backups::places::{LocalDrive, Marks, REMOVED_TARGETS_MAX, RemovedTarget, TargetGuard, TargetRoom};
pub use backups::saved::{LeftOut, Missing, SavedSettings, SettingsPart};
pub use backups::work::{BackupWork, Consent, backup_snapshot_name};
pub use backups::{
    BACKUP_TARGETS_MAX, BACKUP_VANISHED, BACKUPS_MAX, Backup, BackupAccess, BackupChange, BackupId, BackupRun,
    BackupTarget,
};
pub use command::{Command, Outcome, Stamped};
pub use drills::{DRILLS_MAX, DrillChange, DrillProgress, DrillRecord, Drills};
pub use events::alert_kind::{AlertKind, ClockGap, LargeSnapshot, Left, MemoryLack, Side};
pub use events::alert_story::{Causes, Story};
pub use events::alerts::{ALERTS_MAX, Alert, Severity};
pub use events::causes::{Cause, SAME_CAUSE_MS};
pub use events::event_kind::{EventKind, Repaired};
pub use events::guard_alerts::Idleness;
pub use events::receivers::{
    Chat, ChatFormat, Mail, MailSecurity, OAuth, RECEIVERS_MAX, Receiver, Sealed, Snmp, SnmpReader, SnmpVersion,
    Target, WatchUrl, Way, Webhook, snmp_secret_fault,
};
pub use events::{EVENTS_MAX, Event};
pub use features::{Admission, FEATURES_SETTLE_MS, Support};
pub use filters::NetworkFilter;
pub use jobs::{DeviceWork, JOBS_MAX, Job, JobEnd, JobKind, When};
pub use maintenance::{Exit, Leaving, Maintenance, MaintenanceChange, Purpose, Stage, Until, needs_host};
pub use members::{CpuFacts, MEMBERS_MAX, Member, MemberKind, MemoryTracking};
pub use names::{NAME_BYTES_MAX, check_name};
pub use networks::{MTU_DEFAULT, NETWORKS_MAX, Network, NetworkSettings};
pub use notes::{NOTE_CHARACTERS_MAX, Noted, Notes};
pub use once::{DoneRequest, KEY_BYTES_MAX, KEYS_MAX};
pub use other_pools::{ADDRESSES_MAX, OTHER_POOLS_MAX, OtherPool, OtherPools, OtherPoolsChange};
pub use refusal::Refusal;
pub use settings::{Settings, SettingsFault};
pub use signed::{SignedEntries, Signer, Unsigned};
pub use state::{PoolInfo, PoolState};
pub use upgrade::{Upgrade, UpgradeChange, UpgradeStep};
pub use vms::compared::{CLOCKS_DIFFER_MS_MAX, Compared};
pub use vms::deleted::{DELETED_MAX, DeletedVm, Disposal, FilesOwner, PURGED_MAX};
pub use vms::growth::check_growth;
pub use vms::hardware::{HardwareChange, HardwareNews, REMOVED_DISKS_MAX};
pub use vms::snapshots::{
    SNAPSHOTS_MAX, SNAPSHOTS_OF_VM_MAX, Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding,
};
pub use vms::storages::{DEFAULT_STORAGE, STORAGES_MAX, Storage, StorageChange};
pub use vms::{NewVm, VMS_MAX};

pub use crate::report::Stranger;
