//! A small Debian with systemd and USB/IP. It is both the machine that has the devices and the guest that uses them.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use super::cache::{self, Inputs};
use super::cpio::Archive;
use super::debian;
use super::kernel::{self, Kernel, PC};
use crate::run::quiet;

const PACKAGES: &str = "systemd-sysv,kmod,usbip,busybox,procps";
const AT_BOOT: [&str; 10] = [
    "virtio_pci",
    "virtio_blk",
    "virtio_net",
    "crc32c_generic",
    "crc64_rocksoft_generic",
    "ext4",
    "xhci_pci",
    "sd_mod",
    "usb_storage",
    "ftdi_sio",
];
/// The product and the manual must load these.
const LATER: [&str; 2] = ["usbip_host", "vhci_hcd"];

/// The kernel's command line sets `address`.
const INIT: &str = "#!/busybox sh
/busybox mount -t proc proc /proc; mount -t devtmpfs dev /dev
for module in /modules/*; do insmod $module; done
ip address add $address/24 dev eth0; ip link set eth0 up
mount -t ext4 /dev/vda /new; exec switch_root /new /sbin/init
";
const SHELL: &str = "[Service]\nExecStart=busybox nc -ll -p 7001 -e /bin/sh\n[Install]\nWantedBy=multi-user.target\n";

pub fn ensure() -> Result<()> {
    let kernel = kernel::ensure(PC)?;
    let inputs = Inputs::default().text(&kernel.release).path("xtask/src/guests/usb.rs")?;
    cache::ensure("usb", &inputs, |folder| build(&kernel, folder)).map(drop)
}

fn build(kernel: &Kernel, folder: &Path) -> Result<()> {
    let root = folder.join("root");
    debian::bootstrap(&root, PACKAGES)?;
    let modules = root.join("usr/lib/modules").join(&kernel.release);
    fs::create_dir_all(&modules)?;
    quiet(Command::new("cp").args(kernel.modules(&LATER)?).arg(&modules))?;
    fs::write(root.join("etc/systemd/system/shell.service"), SHELL)?;
    let script = r#"depmod "$0"; systemctl enable shell; systemctl mask getty.target "$@""#;
    quiet(Command::new("chroot").arg(&root).args(["sh", "-ec", script, &kernel.release]).args(debian::MASKED_UNITS))?;
    quiet(Command::new("mkfs.ext4").args(["-q", "-d", "root", "disk.raw", "320M"]).current_dir(folder))?;
    let mut archive = Archive::default();
    ["dev", "proc", "modules", "new"].iter().for_each(|name| archive.folder(name));
    archive.character_device("dev/console", 5, 1);
    archive.program("init", INIT.as_bytes());
    archive.program("busybox", &fs::read("/bin/busybox")?);
    for (number, module) in kernel.modules(&AT_BOOT)?.iter().enumerate() {
        archive.program(&format!("modules/{number:02}.ko"), &fs::read(module)?);
    }
    fs::write(folder.join("initrd"), archive.finish())?;
    fs::copy(kernel.image(), folder.join("vmlinuz"))?;
    debian::remove(&root)
}
