//! The commands for backup targets and their keys.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Wait;

#[derive(Debug, Subcommand)]
pub enum BackupTargetCommand {
    /// List the backup targets
    #[command(
        name = "backup-target-list",
        after_help = "Example:
  ev backup-target-list"
    )]
    List {
        /// List the targets that were removed without a fresh password, and can be restored
        #[arg(long)]
        removed: bool,
    },
    /// Add a backup target, and print its recovery key
    #[command(
        name = "backup-target-add",
        after_help = "Examples:
  ev backup-target-add nas /mnt/nas/evenkeel
  ev backup-target-add nas /mnt/nas/evenkeel --key-file nas.key
  ev backup-target-add far s3:https://s3.example.com/vms --user KEY_ID --secret-file s3.secret"
    )]
    Add {
        /// Name of the target
        name: String,
        /// A folder that all hosts have mounted, or a location that begins with nfs://, smb://, sftp:, s3: or rest:
        location: String,
        #[command(flatten)]
        access: Box<BackupAccessArgs>,
    },
    /// Confirm that the recovery key of a target is stored outside of the pool
    #[command(
        name = "backup-key-confirm",
        after_help = "Example:
  ev backup-key-confirm nas"
    )]
    KeyConfirm {
        /// Name of the target
        name: String,
        /// A file with your copy of the key. Without it, ev asks for the key
        #[arg(long, value_name = "FILE")]
        key_file: Option<PathBuf>,
    },
    /// Print a new recovery key, which replaces the old one when you confirm it
    #[command(
        name = "backup-key-replace",
        after_help = "Example:
  ev backup-key-replace nas > nas.key
  ev backup-key-confirm nas --key-file nas.key"
    )]
    KeyReplace {
        /// Name of the target
        name: String,
    },
    /// Change the credentials or the location of a backup target
    #[command(
        name = "backup-target-set",
        after_help = "Example:
  ev backup-target-set far --user KEY_ID --secret-file s3.secret"
    )]
    Set {
        /// Name of the target
        name: String,
        /// The new location of the same repository. Give the secret again
        #[arg(long)]
        location: Option<String>,
        #[command(flatten)]
        access: Box<BackupAccessArgs>,
    },
    /// Confirm that the location of a backup target is intended
    #[command(
        name = "backup-target-confirm",
        after_help = "Example:
  ev backup-target-confirm nas"
    )]
    Confirm {
        /// Name of the target
        name: String,
    },
    /// Restore a backup target that a token has moved or removed
    #[command(
        name = "backup-target-undo",
        after_help = "Examples:
  ev backup-target-undo nas --wait
  ev backup-target-undo nas~1 --wait"
    )]
    Undo {
        /// Name of the target. ev backup-target-list --removed shows the names of removed ones
        name: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Remove a backup target from the pool. Its backups stay where they are
    #[command(
        name = "backup-target-remove",
        after_help = "Example:
  ev backup-target-remove nas"
    )]
    Remove {
        /// Name of the target
        name: String,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
}

#[derive(Debug, Args)]
pub struct BackupAccessArgs {
    /// A file with the recovery key of a repository that exists
    #[arg(long, value_name = "FILE")]
    pub key_file: Option<PathBuf>,
    /// The access key of S3, or the user of a rest-server or an SMB share
    #[arg(long)]
    pub user: Option<String>,
    /// A file with the secret key of S3, the password of a rest-server or an SMB share, or the private key of SSH
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// A file with the SSH server's lines of known_hosts, or with the certificate of the server's authority
    #[arg(long, value_name = "FILE")]
    pub trust_file: Option<PathBuf>,
    /// The region of an S3 bucket, such as eu-central-1. An empty text removes it
    #[arg(long)]
    pub region: Option<String>,
    /// Reach S3 or a rest-server through this proxy: http://SERVER:PORT. An empty text removes it
    #[arg(long, value_name = "URL")]
    pub proxy: Option<String>,
    /// The S3 server needs the bucket in its host name
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub virtual_host: Option<bool>,
    /// The server refuses deletions, and removes old backups on its own
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub append_only: Option<bool>,
    /// Accept a folder on the system disk or on a storage of VMs. With false, refuse it
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true", value_name = "BOOL")]
    pub allow_local: Option<bool>,
}
