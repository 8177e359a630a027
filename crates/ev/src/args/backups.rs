//! The commands for backups.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::Wait;

#[derive(Debug, Subcommand)]
pub enum BackupCommand {
    /// Back a VM up, also while it runs
    #[command(
        name = "vm-backup",
        after_help = "Example:
  ev vm-backup db01 --to nas --wait"
    )]
    Make {
        vm: String,
        /// The target, if the pool has several
        #[arg(long, value_name = "TARGET")]
        to: Option<String>,
        /// Do not freeze the guest's file systems. The backup is then like the disks after a power cut
        #[arg(long)]
        no_freeze: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the backups, also those of VMs that no longer exist
    #[command(
        name = "backup-list",
        after_help = "Example:
  ev backup-list db01"
    )]
    List {
        /// Only those of this VM
        vm: Option<String>,
    },
    /// Restore a backup as a new VM, or over its VM
    #[command(
        name = "backup-restore",
        after_help = "Examples:
  ev backup-restore 5f0c2ab9 --name db01-monday --wait
  ev backup-restore 5f0c2ab9 --over --wait"
    )]
    Restore {
        /// The id of the backup, as ev backup-list shows it
        backup: String,
        /// Name of the new VM; the old name if not given
        #[arg(long)]
        name: Option<String>,
        /// The host of the new VM
        #[arg(long)]
        host: Option<String>,
        /// Give the disks of its VM this content. The VM must be off. A snapshot keeps the present state
        #[arg(long, conflicts_with_all = ["name", "host"])]
        over: bool,
        /// With --over: keep no snapshot of the present state, for example because a drive is lost
        #[arg(long, requires = "over")]
        give_up_present: bool,
        /// With --over: overwrite this disk, although it is another disk than the one in the backup
        #[arg(long, value_name = "NUMBER", requires = "over")]
        overwrite_disk: Vec<usize>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Copy files or folders of the guest from a backup into a tar file
    #[command(
        name = "backup-files",
        after_help = "Example:
  ev backup-files 5f0c2ab9 /etc/hosts /home/anna --into files.tar"
    )]
    Files {
        /// The id of the backup, as ev backup-list shows it
        backup: String,
        /// Paths in the guest
        #[arg(required = true)]
        paths: Vec<String>,
        /// The tar file
        #[arg(long, value_name = "FILE")]
        into: PathBuf,
        /// Read this file system, such as /dev/sdb1, instead of those of the installed system
        #[arg(long, value_name = "DEVICE")]
        file_system: Option<String>,
    },
    /// Restore each VM of a target that the pool lacks
    #[command(
        name = "backup-restore-all",
        after_help = "Example:
  ev backup-restore-all nas --wait"
    )]
    RestoreAll {
        /// Name of the target
        name: String,
        /// If several pools have made backups of a VM, take this pool's. Without it, ev asks at a terminal
        #[arg(long, value_name = "POOL")]
        from_pool: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Restore the users, receivers, schedules, networks and settings that the pool lacks
    #[command(
        name = "backup-restore-settings",
        after_help = "Examples:
  ev backup-restore-settings nas
  ev backup-restore-settings nas --only networks,users"
    )]
    RestoreSettings {
        /// Name of the target
        name: String,
        /// The backup whose settings are restored; the newest if not given
        #[arg(long, value_name = "BACKUP")]
        from: Option<String>,
        /// Only some of these: pool, networks, users, receivers, schedules
        #[arg(long, value_name = "PARTS", value_delimiter = ',')]
        only: Vec<String>,
        /// Do not ask
        #[arg(long)]
        yes: bool,
    },
    /// Check the backups of a target
    #[command(
        name = "backup-verify",
        after_help = "Example:
  ev backup-verify nas --wait"
    )]
    Verify {
        /// Name of the target
        name: String,
        /// The share of the data that is read
        #[arg(long, default_value_t = 100)]
        percent: u8,
        #[command(flatten)]
        wait: Wait,
    },
    /// Delete a backup in its target
    #[command(
        name = "backup-delete",
        after_help = "Example:
  ev backup-delete 5f0c2ab9"
    )]
    Delete {
        /// The id of the backup, as ev backup-list shows it
        backup: String,
        /// Also if the VM has no other good backup there
        #[arg(long)]
        force: bool,
        /// Do not ask
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the backup targets
    #[command(
        name = "backup-target-list",
        after_help = "Example:
  ev backup-target-list"
    )]
    TargetList,
    /// Add a backup target, and print its recovery key
    #[command(
        name = "backup-target-add",
        after_help = "Examples:
  ev backup-target-add nas /mnt/nas/evenkeel
  ev backup-target-add nas /mnt/nas/evenkeel --key-file nas.key
  ev backup-target-add far s3:https://s3.example.com/vms --user KEY_ID --secret-file s3.secret"
    )]
    TargetAdd {
        /// Name of the target
        name: String,
        /// A folder that all hosts have mounted, or a location that begins with sftp:, s3: or rest:
        location: String,
        #[command(flatten)]
        access: BackupAccessArgs,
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
    /// Change the credentials or the location of a backup target
    #[command(
        name = "backup-target-set",
        after_help = "Example:
  ev backup-target-set far --user KEY_ID --secret-file s3.secret"
    )]
    TargetSet {
        /// Name of the target
        name: String,
        /// The new location of the same repository. Give the secret again
        #[arg(long)]
        location: Option<String>,
        #[command(flatten)]
        access: BackupAccessArgs,
    },
    /// Remove a backup target from the pool. Its backups stay where they are
    #[command(
        name = "backup-target-remove",
        after_help = "Example:
  ev backup-target-remove nas"
    )]
    TargetRemove {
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
    /// The access key of S3, or the user of a rest-server
    #[arg(long)]
    pub user: Option<String>,
    /// A file with the secret key of S3, the password of a rest-server, or the private key of SSH
    #[arg(long, value_name = "FILE")]
    pub secret_file: Option<PathBuf>,
    /// A file with the SSH server's lines of known_hosts, or with the certificate of the server's authority
    #[arg(long, value_name = "FILE")]
    pub trust_file: Option<PathBuf>,
}
