//! The commands for backups.

use std::path::PathBuf;

use clap::Subcommand;

use super::{BackupTargetCommand, Wait};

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
        /// List the deleted backups that their target still has
        #[arg(long)]
        deleted: bool,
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
    /// List the guest's file systems in a backup, or a folder
    #[command(
        name = "backup-browse",
        after_help = r"Examples:
  ev backup-browse 5f0c2ab9
  ev backup-browse 5f0c2ab9 'D:\Data'
  ev backup-browse 5f0c2ab9 /anna --file-system /dev/sdb1"
    )]
    Browse {
        /// The id of the backup, as ev backup-list shows it
        backup: String,
        /// A folder in the guest
        path: Option<String>,
        /// Read this file system instead of those of the installed system
        #[arg(long, value_name = "DEVICE")]
        file_system: Option<String>,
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
    /// Give a backup a note, or keep it from retention
    #[command(
        name = "backup-set",
        after_help = "Example:
  ev backup-set 5f0c2ab9 --keep --note 'Before the annual accounts'"
    )]
    Set {
        /// The id of the backup, as ev backup-list shows it
        backup: String,
        /// A note in any language. An empty one removes it
        #[arg(long, value_name = "TEXT", allow_hyphen_values = true, required_unless_present = "keep")]
        note: Option<String>,
        /// Keep it from retention and from deletion, or release it
        #[arg(long, value_name = "on|off", num_args = 0..=1, default_missing_value = "on", hide_possible_values = true)]
        #[arg(value_parser = clap::builder::BoolishValueParser::new())]
        keep: Option<bool>,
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
    /// List a deleted backup again, while its target still has it
    #[command(
        name = "backup-undelete",
        after_help = "Examples:
  ev backup-undelete 5f0c2ab9
  ev backup-undelete --all"
    )]
    Undelete {
        /// The id of the backup, as ev backup-list --deleted shows it
        #[arg(required_unless_present = "all")]
        backup: Option<String>,
        /// All backups that were deleted without a fresh password, or by a changed schedule
        #[arg(long, conflicts_with = "backup")]
        all: bool,
    },
    #[command(flatten)]
    Target(BackupTargetCommand),
}
