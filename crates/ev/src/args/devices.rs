//! The commands for the disks, network adapters and keyboard of an existing VM.

use clap::{Args, Subcommand};
use ev_api::storage::HostPath;

use super::storages::{PlaceArgs, host_path};
use super::values::size;

#[derive(Debug, Subcommand)]
pub enum DeviceCommand {
    /// Press keys such as Ctrl+Alt+Del in a VM, or type a text
    VmKeys(KeysArgs),
    /// Add a disk to a VM, also while it runs
    #[command(
        name = "disk-add",
        after_help = "Examples:
  ev disk-add db01 --size 50G
  ev disk-add db01 --existing-disk alpha:/dev/vg0/data

In Linux guests, lsblk shows the new disk at once. A VM for Windows gets new disks at its next start:
add --at-next-start."
    )]
    DiskAdd {
        vm: String,
        /// Size of an empty disk (K, M, G, T; binary)
        #[arg(long, value_parser = size, required_unless_present = "existing")]
        size: Option<u64>,
        /// A raw file, volume or drive with data, which is used in place
        #[arg(long = "existing-disk", value_name = "HOST:PATH", value_parser = host_path, conflicts_with = "size")]
        existing: Option<HostPath>,
        #[command(flatten)]
        places: PlaceArgs,
        #[command(flatten)]
        when: When,
    },
    /// Make a disk of a VM larger, also while it runs
    #[command(
        name = "disk-grow",
        after_help = "Example:
  ev disk-grow db01 1 --size 80G
  growpart /dev/vdb 1 && resize2fs /dev/vdb1    (in the guest)

Linux sees the new size at once. In Windows, choose Rescan Disks in Disk Management. A disk can't
shrink again."
    )]
    DiskGrow {
        vm: String,
        /// As `ev disk-show` shows it
        disk: usize,
        /// Its whole new size, or the growth, such as +10G (K, M, G, T; binary)
        #[arg(long, value_parser = super::values::new_size)]
        size: super::values::NewSize,
    },
    /// Remove a disk from a VM, also while it runs; its files are kept for a day
    #[command(
        name = "disk-remove",
        after_help = "Example:
  umount /data                      (in the guest)
  ev disk-remove db01 1

`ev disk-restore` restores the disk while its files are kept. `ev disk-purge` frees their space
earlier. Disks that a VM was created with can be removed at its next start only."
    )]
    DiskRemove {
        vm: String,
        /// As `ev disk-show` shows it
        disk: usize,
        #[command(flatten)]
        when: When,
        /// Also if a file or device of your own lacks the newest data
        #[arg(long)]
        force: bool,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Restore a removed disk with its data
    #[command(name = "disk-restore")]
    DiskRestore {
        vm: String,
        /// As `ev vm-show` shows it
        disk: usize,
        #[command(flatten)]
        when: When,
    },
    /// Delete the files of a removed disk now, to free their space
    #[command(name = "disk-purge")]
    DiskPurge {
        vm: String,
        /// As `ev vm-show` shows it
        disk: usize,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Add a network adapter to a VM, also while it runs
    #[command(name = "nic-add", after_help = "Example:\n  ev nic-add db01 --network vm")]
    NicAdd {
        vm: String,
        /// The network that it is connected to, as `ev network-list` shows it
        #[arg(long)]
        network: String,
        #[command(flatten)]
        when: When,
    },
    /// Remove a network adapter from a VM, also while it runs
    #[command(name = "nic-remove")]
    NicRemove {
        vm: String,
        /// As `ev vm-show` shows it
        nic: usize,
        #[command(flatten)]
        when: When,
    },
}

#[derive(Debug, Clone, Copy, Args)]
pub struct When {
    /// Make the change at the next start of the VM, not while it runs
    #[arg(long)]
    pub at_next_start: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ev vm-keys win01 ctrl+alt+del
  ev vm-keys db01 --text 'ip address' enter
  ev vm-keys win01 --layout de --text - < password.txt

The text is typed first. A line break in it is the key Enter.")]
pub struct KeysArgs {
    /// Name of the VM
    pub vm: String,
    /// Keys or their combinations, such as f8 or ctrl+alt+del
    #[arg(required_unless_present = "text")]
    pub keys: Vec<String>,
    /// Up to 1,000 characters; `-` reads them from standard input
    #[arg(long, allow_hyphen_values = true)]
    pub text: Option<String>,
    /// The keyboard layout that is set in the guest: us (the default), gb, de or fr
    #[arg(long)]
    pub layout: Option<String>,
}
