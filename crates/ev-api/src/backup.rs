//! Backups, and the targets that keep them.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// A repository outside of the pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupTargetView {
    pub name: String,
    pub location: String,
    /// A person has shown a copy of the recovery key.
    pub is_key_stored: bool,
    /// No listing has ended since the target was added, so it can have backups that the pool does not show.
    #[serde(default)]
    pub is_list_unknown: bool,
    /// The drive takes turns with others, and another one was connected when a host last looked.
    #[serde(default)]
    pub is_away: bool,
    /// When the last check ended, or the target was added.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub checked: Timestamp,
    /// No check has been completed since the target was added.
    #[serde(default)]
    pub is_unchecked: bool,
    /// What the last check found, or why it failed.
    pub trouble: Option<String>,
    /// The place was named without a fresh password, and no person has confirmed it.
    #[serde(default)]
    pub is_unconfirmed: bool,
    /// The place that an undo would restore.
    pub former_location: Option<String>,
    /// The drive of a host that the folder is on, until a person accepts that.
    pub local_drive: Option<String>,
    /// The pool tries no deletion there.
    #[serde(default)]
    pub is_append_only: bool,
    /// A new recovery key waits for its confirmation.
    #[serde(default)]
    pub is_key_pending: bool,
    pub region: Option<String>,
    pub proxy: Option<String>,
    #[serde(default)]
    pub is_virtual_host: bool,
    /// Measured when the pool last worked with the target. Absent: this kind of target does not say.
    pub free_bytes: Option<u64>,
    pub total_bytes: Option<u64>,
    /// The newest failed job of the last seven days, unless the same work has succeeded since.
    pub last_failure: Option<TargetFailure>,
}

/// A job that has failed with a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TargetFailure {
    pub job: u64,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub time: Timestamp,
    pub message: String,
}

/// A target that was removed without a fresh password. The pool still has its key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RemovedTargetView {
    /// Its former name and a number, such as `nas~1`.
    pub name: String,
    pub location: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub removed: Timestamp,
    /// How long the pool still keeps it. Absent: nobody has stored the key, so only a person removes it.
    pub left_s: Option<u64>,
}

/// The place of a target, as the caller has seen it. The pool refuses the request if it has changed since.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupPlace {
    pub location: String,
    pub proxy: Option<String>,
}

/// How hosts reach a target. In a change, an absent field keeps its value.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupTargetSet {
    /// A folder, `nfs://HOST/PATH`, `smb://HOST/SHARE/PATH`, `sftp:USER@HOST:/PATH`, `s3:https://HOST/BUCKET` or `rest:https://HOST/PATH`.
    pub location: Option<String>,
    /// The recovery key of a repository that exists. Without it, a new target gets a new repository.
    pub key: Option<String>,
    /// The access key of S3, or the user of a rest-server.
    pub user: Option<String>,
    /// The secret key of S3, the password of a rest-server, or the private key of SSH.
    pub secret: Option<String>,
    /// The server's lines of `known_hosts`, or the certificate of its authority as PEM.
    pub trust: Option<String>,
    /// The region of an S3 bucket. An empty text removes it.
    pub region: Option<String>,
    /// `http://SERVER:PORT` of the proxy for S3 or a rest-server. An empty text removes it.
    pub proxy: Option<String>,
    /// The S3 server needs the bucket in its host name.
    pub is_virtual_host: Option<bool>,
    /// The server refuses deletions, and removes old backups on its own.
    pub is_append_only: Option<bool>,
    /// Whether a folder on the system disk or on a storage of VMs is accepted. Absent: it is, but with an alert.
    pub allow_local: Option<bool>,
}

/// A new target.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupTargetAdded {
    /// The recovery key of a new repository. The pool never shows it again.
    pub key: Option<String>,
    pub notes: Vec<String>,
    /// The job that is still listing the backups of a repository that exists.
    #[serde(default)]
    pub job: Option<u64>,
}

/// A recovery key, or a person's copy of it.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct RecoveryKey {
    pub key: String,
}

/// All disks and the description of a VM at one instant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupView {
    pub id: String,
    /// The VM's name, or the name that it had.
    pub vm: String,
    pub vm_uuid: Uuid,
    pub target: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
    pub schedule: Option<String>,
    /// Why it may not be restorable.
    pub damaged: Option<String>,
    /// The name and the identity of the pool that made it. Release 0.2 did not record them.
    #[serde(default)]
    pub pool: Option<String>,
    /// Absent: the pool found this backup in the target.
    pub read_bytes: Option<u64>,
    pub sent_bytes: Option<u64>,
    /// What a person has written about it.
    #[serde(default)]
    pub note: String,
    /// No retention deletes it, and no person before it is released.
    #[serde(default)]
    pub is_kept: bool,
}

/// A deleted backup that its target still has. It can be restored and undeleted.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct DeletedBackupView {
    pub id: String,
    pub vm: String,
    pub vm_uuid: Uuid,
    pub target: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub deleted: Timestamp,
    pub because: KeptBecause,
    /// The rest of its grace period. At 0, it stays until its VM has a good backup there. Absent: the server removes it.
    pub left_s: Option<u64>,
    /// Why it may not be restorable.
    pub damaged: Option<String>,
}

/// Why a deleted backup is still in its target.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum KeptBecause {
    /// A token has deleted it, or a person without a fresh password.
    NoFreshPassword,
    /// It has expired after a change of its schedule.
    ShorterRetention,
    /// Only the target's server can remove it.
    AppendOnly,
    /// A reason of a newer version.
    #[serde(other)]
    Other,
}

/// A new backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupMake {
    /// Can be absent if the pool has only one target.
    pub target: Option<String>,
    /// The guest agent does not freeze the guest's file systems. The backup is then like the disks after a power cut.
    #[serde(default)]
    pub no_freeze: bool,
}

/// A check of a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupVerify {
    /// The share of the data that is read, from 0 to 100.
    pub percent: u8,
}

/// The deletion of a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupDelete {
    /// Also if the VM has no other good backup in the target.
    #[serde(default)]
    pub force: bool,
}

/// A new VM from a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupRestore {
    /// Absent: the name that the VM had.
    pub name: Option<String>,
    /// Absent: the pool chooses a host.
    pub host: Option<String>,
}

/// What a restore over a VM may destroy.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupOver {
    /// No snapshot keeps the present content of the disks, for example because a drive is lost.
    #[serde(default)]
    pub give_up_present: bool,
    /// The numbers of disks, with commas between them, that are overwritten although the backup is of other disks.
    pub overwrite_disks: Option<String>,
}

/// The backups that are restored from a whole target.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupsChosen {
    /// If several pools have made backups of a VM, this pool's newest backup is restored. Absent: the newest of all.
    pub from_pool: Option<String>,
}

/// The jobs that restore the VMs of a target.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupsRestoring {
    pub jobs: Vec<u64>,
    /// Names each VM that is left out.
    pub notes: Vec<String>,
    /// The VMs that the pool lacks and that have only damaged backups. No job restores them.
    #[serde(default)]
    pub without_good_backup: Vec<String>,
}

/// Files of the guest in a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupFiles {
    /// Files or folders, such as `/etc/hosts`.
    pub paths: Vec<String>,
    /// Such as `/dev/sda2`. Absent: the file systems of the installed system.
    pub file_system: Option<String>,
}

/// The restore of a pool's own settings.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsRestore {
    /// The id of a backup. Absent: the target's newest backup, and that of another pool first.
    pub backup: Option<String>,
    /// `pool`, `networks`, `users`, `receivers` or `schedules`. Empty: all of them.
    #[serde(default)]
    pub only: Vec<String>,
    /// Nothing is changed, and the answer says what would be restored.
    #[serde(default)]
    pub is_plan: bool,
}

/// The settings that were restored from a backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct SettingsRestored {
    pub backup: String,
    #[schemars(with = "crate::schemas::Timestamp")]
    pub taken: Timestamp,
    /// The pool that made the backup.
    pub pool: Option<String>,
    /// Each object in words, such as `the receiver ops`.
    pub restored: Vec<String>,
    /// Names each object that is left out, with the reason.
    pub notes: Vec<String>,
}
