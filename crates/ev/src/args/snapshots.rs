//! The commands for snapshots.

use clap::Subcommand;

use super::{SnapshotExportArgs, Wait};

#[derive(Debug, Subcommand)]
pub enum SnapshotCommand {
    /// Take a snapshot of a VM, also while it runs: all its disks at one instant
    #[command(
        name = "vm-snapshot",
        alias = "pvm-snapshot",
        after_help = "Examples:
  ev vm-snapshot web01 --name before-upgrade
  ev vm-snapshot web01 --host beta --force

The first command keeps a copy on each host of the VM. `--host1` and `--host2` name its first and
second host, as in everRun."
    )]
    Take {
        vm: String,
        /// Name of the snapshot; the time if not given
        #[arg(long)]
        name: Option<String>,
        /// Only on this host
        #[arg(long, conflicts_with_all = ["host1", "host2"])]
        host: Option<String>,
        #[arg(long, hide = true, conflicts_with = "host2")]
        host1: bool,
        #[arg(long, hide = true)]
        host2: bool,
        /// Take it even if the disks on that host are out of date
        #[arg(long)]
        force: bool,
        /// Do not bring the guest's file systems to rest. The snapshot is then like the disks after a power cut
        #[arg(long)]
        no_freeze: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// List the snapshots of a VM
    #[command(name = "snapshot-list")]
    List {
        vm: String,
        /// Also list temporary snapshots that Evenkeel takes to compare disks
        #[arg(long)]
        all: bool,
    },
    /// Let the disks of a VM go back to a snapshot. The VM must be off
    #[command(
        name = "snapshot-revert",
        after_help = "Example:
  ev vm-shutdown web01 --wait
  ev snapshot-revert web01 before-upgrade --wait

First, Evenkeel takes a snapshot of the present state, so that you can go back to that as well."
    )]
    Revert {
        vm: String,
        /// As `ev snapshot-list` shows it
        snapshot: String,
        #[command(flatten)]
        wait: Wait,
    },
    /// Make a new VM from a snapshot
    #[command(
        name = "snapshot-clone",
        after_help = "Example:
  ev snapshot-clone web01 before-upgrade test01 --wait

The new VM has network adapters and disks of its own, and no protection yet. Its system keeps the
name and the fixed IP addresses that it has in the snapshot."
    )]
    Clone {
        vm: String,
        /// As `ev snapshot-list` shows it
        snapshot: String,
        /// Name of the new VM
        name: String,
        /// The host that gets the new VM. It must have a copy of the snapshot
        #[arg(long)]
        host: Option<String>,
        #[command(flatten)]
        wait: Wait,
    },
    /// Export a snapshot into one file, from which any pool can make the VM
    #[command(name = "snapshot-export")]
    Export(SnapshotExportArgs),
    /// Give a snapshot a note
    #[command(name = "snapshot-set")]
    Set {
        vm: String,
        /// As `ev snapshot-list` shows it
        snapshot: String,
        /// A note in any language. An empty one removes it
        #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
        note: String,
    },
    /// Delete a snapshot on all hosts
    #[command(name = "snapshot-delete")]
    Delete {
        vm: String,
        /// As `ev snapshot-list` shows it
        snapshot: String,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}
