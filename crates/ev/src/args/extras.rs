//! The options for kinds of devices, for devices that a VM gets only on request, and for cloud images.

use std::path::PathBuf;

use clap::{Args, ValueEnum};
use ev_api::devices::{DiskBus, Extras, NicModel};

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum NicArg {
    Virtio,
    Intel,
    Realtek,
}

impl From<NicArg> for NicModel {
    fn from(kind: NicArg) -> Self {
        match kind {
            NicArg::Virtio => Self::Virtio,
            NicArg::Intel => Self::Intel,
            NicArg::Realtek => Self::Realtek,
        }
    }
}

#[derive(Debug, Clone, Copy, ValueEnum)]
pub enum DiskBusArg {
    Virtio,
    Sata,
    Ide,
}

impl From<DiskBusArg> for DiskBus {
    fn from(kind: DiskBusArg) -> Self {
        match kind {
            DiskBusArg::Virtio => Self::Virtio,
            DiskBusArg::Sata => Self::Sata,
            DiskBusArg::Ide => Self::Ide,
        }
    }
}

#[derive(Debug, Clone, Copy, Args)]
pub struct ExtraArgs {
    /// Controller of its disks. Windows XP and Server 2003 need ide [default: virtio; for Windows: sata]
    #[arg(long, value_name = "KIND", ignore_case = true)]
    pub disk_bus: Option<DiskBusArg>,
    /// Kind of its network adapters. Windows XP needs realtek [default: virtio; for Windows: intel]
    #[arg(long, value_name = "KIND", ignore_case = true)]
    pub nic_kind: Option<NicArg>,
    /// UEFI firmware that starts only boot loaders which Microsoft has signed
    #[arg(long)]
    pub secure_boot: bool,
    /// A TPM 2.0, and UEFI firmware
    #[arg(long)]
    pub tpm: bool,
    /// A device that restarts the guest when it hangs
    #[arg(long)]
    pub watchdog: bool,
}

impl ExtraArgs {
    /// The command line counts for more than what an exported VM had.
    pub fn over(self, had: Extras) -> Extras {
        Extras {
            disk_bus: self.disk_bus.map(Into::into).or(had.disk_bus),
            secure_boot: self.secure_boot || had.secure_boot,
            tpm: self.tpm || had.tpm,
            watchdog: self.watchdog || had.watchdog,
        }
    }
}

#[derive(Debug, Args)]
pub struct CloudArgs {
    /// For a cloud image: a public key of SSH for its usual user, repeatable
    #[arg(long = "ssh-key", value_name = "FILE")]
    pub ssh_keys: Vec<PathBuf>,
    /// For a cloud image: a file that begins with #cloud-config, or a script
    #[arg(long, value_name = "FILE")]
    pub cloud_init: Option<PathBuf>,
    /// For a cloud image: the address of its first network adapter, such as 192.0.2.7/24 [default: by DHCP]
    #[arg(long, value_name = "ADDRESS/PREFIX")]
    pub address: Option<String>,
    /// Its router
    #[arg(long, value_name = "ADDRESS", requires = "address")]
    pub gateway: Option<String>,
    /// Its name server, repeatable
    #[arg(long, value_name = "ADDRESS", requires = "address")]
    pub dns: Vec<String>,
}
