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
    pub checked: Timestamp,
    /// What the last check found, or why it failed.
    pub trouble: Option<String>,
}

/// How hosts reach a target. In a change, an absent field keeps its value.
#[derive(Clone, Default, Serialize, Deserialize, JsonSchema)]
pub struct BackupTargetSet {
    /// A folder, `sftp:USER@HOST:/PATH`, `s3:https://HOST/BUCKET` or `rest:https://HOST/PATH`.
    pub location: Option<String>,
    /// The recovery key of a repository that exists. Without it, a new target gets a new repository.
    pub key: Option<String>,
    /// The access key of S3, or the user of a rest-server.
    pub user: Option<String>,
    /// The secret key of S3, the password of a rest-server, or the private key of SSH.
    pub secret: Option<String>,
    /// The server's lines of `known_hosts`, or the certificate of its authority as PEM.
    pub trust: Option<String>,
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

/// The copy of a recovery key that a person has stored.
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
    pub taken: Timestamp,
    /// The pool that made the backup.
    pub pool: Option<String>,
    /// Each object in words, such as `the receiver ops`.
    pub restored: Vec<String>,
    /// Names each object that is left out, with the reason.
    pub notes: Vec<String>,
}
