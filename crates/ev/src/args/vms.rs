//! New VMs, and what can be changed of a VM: the options of `vm-create`, `vm-import`, `vm-set` and `vm-move`.

use std::path::PathBuf;

use clap::Args;
use ev_api::storage::HostPath;

use super::Wait;
use super::extras::{CloudArgs, DiskBusArg, ExtraArgs, NicArg};
use super::storages::{PlaceArgs, host_path};
use super::values::{memory_mib, size};

#[derive(Debug, Args)]
#[group(id = "which", required = true, multiple = false, args = ["vms", "all"])]
pub struct PowerArgs {
    /// The VMs
    pub vms: Vec<String>,
    /// All VMs of the pool
    #[arg(long)]
    pub all: bool,
    #[command(flatten)]
    pub wait: Wait,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ev vm-create web01 --memory 2048 --vcpus 2 --disk 20G --iso debian-12.iso --nic vm
  ev vm-create tiny --disk 1G --kernel vmlinuz --initrd initrd.img --append 'console=ttyS0'
  ev vm-create win01 --windows --memory 4096 --disk 60G --iso windows.iso --driver-cd virtio.iso
  ev vm-create db01 --existing-disk alpha:/dev/vg0/db01 --memory 4096 --nic vm

With `--windows`, a new VM has UEFI firmware, too.")]
pub struct VmCreateArgs {
    /// Name of the VM
    pub name: String,
    /// A new disk of this size (K, M, G, T; binary), repeatable
    #[arg(long = "disk", value_name = "SIZE", value_parser = size)]
    pub disks: Vec<u64>,
    /// A raw file, volume or drive with data, which is used in place; repeatable. These disks come first
    #[arg(long = "existing-disk", value_name = "HOST:PATH", value_parser = host_path)]
    pub existing: Vec<HostPath>,
    #[command(flatten)]
    pub places: PlaceArgs,
    #[command(flatten)]
    pub boot: BootArgs,
    #[command(flatten)]
    pub hardware: Hardware,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ev vm-import db01 debian.qcow2 --memory 2048 --nic vm --start
  ev vm-import win01 disk.vmdk --windows --memory 4096 --nic vm
  ev vm-import web01 web01.ova --dry-run
  ev vm-import shop /mnt/esxi/shop/shop.vmx --keep-mac
  ev vm-import app01 cloud.qcow2 --nic vm --ssh-key id_ed25519.pub --address 192.0.2.7/24

Disk images can be qcow2, raw, VMDK, VDI, VHD and VHDX files, also compressed. An exported VM is an OVA
or XVA file, or an OVF or .vmx file with its disks in the same folder. It gets the hardware that it had,
unless you choose other values. Notes name all that it does not get.")]
pub struct VmImportArgs {
    /// Name of the VM
    pub name: String,
    /// Disk images, the one to boot from first. Or one exported VM
    #[arg(required = true)]
    pub images: Vec<PathBuf>,
    /// A further empty disk of this size, repeatable
    #[arg(long = "disk", value_name = "SIZE", value_parser = size)]
    pub disks: Vec<u64>,
    /// Keep the MAC addresses of an exported VM. The old VM must not run any more
    #[arg(long)]
    pub keep_mac: bool,
    /// For an appliance in several sizes: the one to import. --dry-run names them
    #[arg(long, value_name = "NAME")]
    pub configuration: Option<String>,
    /// Only show what the VM would get
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub hardware: Hardware,
    #[command(flatten)]
    pub cloud: CloudArgs,
}

#[derive(Debug, Args)]
#[group(id = "change", required = true, multiple = true, args = [
    "name", "labels", "vcpus", "cpu", "machine", "memory", "start_order", "cd", "boot_cd_once", "driver_cd", "nic",
    "disk_bus", "tpm", "secure_boot_2023", "watchdog", "note",
])]
#[command(group = clap::ArgGroup::new("a_cd").multiple(true).args(["cd", "driver_cd"]))]
#[command(after_help = "Examples:
  ev vm-set web01 --memory 4096 --vcpus 4
  ev vm-set web01 --cpu best
  ev vm-set web01 --cd none
  ev vm-set web01 --cd rescue.iso --boot-cd-once && ev vm-reboot web01
  ev vm-set win01 --nic virtio
  ev vm-set web01 --label shop --label web

A new name, labels, start order and CD take effect at once. Everything else changes at the next start of the VM.
So does a CD that the guest keeps locked: the command then says so, and still succeeds.

A VM boots from its first disk. It boots from its CD-ROM only while that disk has nothing to boot, or
after `--boot-cd-once`. If a BIOS VM stops with a blank screen because its disk was partitioned but
never got a boot loader, use `--boot-cd-once` too.")]
pub struct VmSetArgs {
    /// Name of the VM
    pub vm: String,
    /// Give it this name
    #[arg(long, value_name = "NEW_NAME")]
    pub name: Option<String>,
    /// Give it this label. People can have a role for all VMs with a label. Can be given several times, and replaces
    /// the earlier labels; `none` removes them
    #[arg(long = "label", value_name = "LABEL")]
    pub labels: Vec<String>,
    /// Virtual processors
    #[arg(long)]
    pub vcpus: Option<u16>,
    /// Processor model of QEMU, such as EPYC-Rome-v2 or Haswell-v4,-avx2; `best` for the best one that its hosts have
    #[arg(long, value_name = "best|MODEL")]
    pub cpu: Option<String>,
    /// Machine type of QEMU, such as pc-q35-10.0; `newest` for the newest one that all hosts have
    #[arg(long, value_name = "newest|TYPE")]
    pub machine: Option<String>,
    /// Memory, such as 4G. A plain number is MiB
    #[arg(long, value_name = "SIZE", value_parser = memory_mib)]
    pub memory: Option<u32>,
    /// VMs with a lower number start earlier
    #[arg(long, value_name = "NUMBER")]
    pub start_order: Option<u32>,
    /// Put this CD-ROM image into its drive, or eject the CD
    #[arg(long, value_name = "none|FILE")]
    pub cd: Option<PathBuf>,
    /// Boot from the CD-ROM at the next start only
    #[arg(long)]
    pub boot_cd_once: bool,
    /// Put this CD-ROM image with drivers into a second drive, or eject that CD
    #[arg(long, value_name = "none|FILE")]
    pub driver_cd: Option<PathBuf>,
    /// Change the CD also if the guest uses it
    #[arg(long, requires = "a_cd", conflicts_with_all = ["at_next_start", "boot_cd_once"])]
    pub force_eject: bool,
    /// Let the running guest keep its CDs
    #[arg(long)]
    pub at_next_start: bool,
    /// Kind of its network adapters. After a change, set the fixed IP addresses in Windows again
    #[arg(long, value_name = "KIND")]
    pub nic: Option<NicArg>,
    /// Controller of its disks. The guest needs a driver for it
    #[arg(long, value_name = "KIND", ignore_case = true)]
    pub disk_bus: Option<DiskBusArg>,
    /// Give it a TPM 2.0, for good. It needs UEFI
    #[arg(long)]
    pub tpm: bool,
    /// Let Secure Boot trust Microsoft's authorities of 2023. Suspend BitLocker first
    #[arg(long)]
    pub secure_boot_2023: bool,
    /// A note in any language. An empty one removes it
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub note: Option<String>,
    /// Give it a device that restarts the guest when it hangs, or remove that device
    #[arg(long, value_name = "on|off", num_args = 0..=1, default_missing_value = "on", hide_possible_values = true)]
    #[arg(value_parser = clap::builder::BoolishValueParser::new())]
    pub watchdog: Option<bool>,
    /// Do not ask for confirmation
    #[arg(long)]
    pub yes: bool,
}

#[derive(Debug, Args)]
#[command(after_help = "Examples:
  ev vm-move db01
  ev vm-move db01 --to gamma
  ev vm-move db01 --cancel

The guest continues from its memory, and its clients keep their connections. The command shows the
progress. After Ctrl+C the move continues. If the move fails, the VM keeps running where it is.")]
pub struct VmMoveArgs {
    /// Name of the VM
    pub vm: String,
    /// The new host. Without it: the VM's other host, or one that the pool chooses
    #[arg(long, value_name = "HOST")]
    pub to: Option<String>,
    /// Shut the guest down and start it on the new host, if its memory can't be sent
    #[arg(long)]
    pub restart: bool,
    /// Cancel the move that is under way
    #[arg(long, conflicts_with_all = ["to", "restart", "no_wait"])]
    pub cancel: bool,
    /// Return at once. The move continues
    #[arg(long)]
    pub no_wait: bool,
    /// It waits anyway. Other commands need this option for that.
    #[arg(long, hide = true, conflicts_with = "no_wait")]
    pub wait: bool,
}

#[derive(Debug, Args)]
pub struct BootArgs {
    /// Boot from this CD-ROM image while the first disk has nothing to boot
    #[arg(long, value_name = "FILE", conflicts_with = "kernel")]
    pub iso: Option<PathBuf>,
    /// Boot this Linux kernel directly
    #[arg(long, value_name = "FILE")]
    pub kernel: Option<PathBuf>,
    /// Its initial RAM disk
    #[arg(long, value_name = "FILE", requires = "kernel")]
    pub initrd: Option<PathBuf>,
    /// Its command line
    #[arg(long, value_name = "TEXT", requires = "kernel", default_value = "")]
    pub append: String,
}

#[derive(Debug, Clone, Args)]
pub struct Hardware {
    /// Memory, such as 4G. A plain number is MiB [default: 1024]
    #[arg(long, value_name = "SIZE", value_parser = memory_mib)]
    pub memory: Option<u32>,
    /// Virtual processors [default: 1]
    #[arg(long)]
    pub vcpus: Option<u16>,
    /// Processor model of QEMU, such as EPYC-Rome-v2 or Haswell-v4,-avx2 [default: the best one that all hosts have]
    #[arg(long, value_name = "best|MODEL")]
    pub cpu: Option<String>,
    /// A network adapter on this network, repeatable
    #[arg(long = "nic", value_name = "NETWORK[,mac=ADDRESS]")]
    pub nics: Vec<String>,
    /// UEFI firmware instead of BIOS
    #[arg(long)]
    pub uefi: bool,
    /// Devices that Windows has drivers for
    #[arg(long)]
    pub windows: bool,
    #[command(flatten)]
    pub extras: ExtraArgs,
    /// A CD-ROM image with drivers, in a second drive
    #[arg(long, value_name = "FILE")]
    pub driver_cd: Option<PathBuf>,
    /// The host that runs it first
    #[arg(long)]
    pub host: Option<String>,
    /// VMs with a lower number start earlier [default: 100]
    #[arg(long, value_name = "NUMBER")]
    pub start_order: Option<u32>,
    /// A label, repeatable. Roles can be for all VMs with a label
    #[arg(long = "label", value_name = "LABEL")]
    pub labels: Vec<String>,
    /// Start it at once
    #[arg(long)]
    pub start: bool,
}
