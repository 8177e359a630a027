//! The tiny guest: a kernel of Debian and an initramfs with busybox, a few modules and our program as its init.

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

use super::cache::{self, Inputs};
use super::cpio::Archive;
use super::kernel::{self, CLOUD, Kernel, Kind, PC};
use crate::run::{cargo, quiet};

/// Drivers of every guest.
const VIRTIO: [&str; 3] = ["virtio_pci", "virtio_blk", "virtio_net"];
/// Drivers of the devices that Windows gets, and of the watchdog.
const PC_DEVICES: [&str; 12] = [
    "ahci",
    "ata_piix",
    "sd_mod",
    "sr_mod",
    "evdev",
    "e1000",
    "e1000e",
    "8139cp",
    "xhci_pci",
    "usbhid",
    "hid_generic",
    "i6300esb",
];
/// Loaded only in a guest with UEFI.
const UEFI_MODULE: &str = "efivarfs";
const BUSYBOX: &str = "/bin/busybox";
/// glibc's loader, which tells the processor's level as a distribution sees it.
const LOADER: &str = "/lib64/ld-linux-x86-64.so.2";
const TRIPLE: &str = "x86_64-unknown-linux-gnu";

/// Makes `vmlinuz` and `initrd` in the folder that it returns, `target/guests/tiny`.
pub fn ensure() -> Result<PathBuf> {
    make("tiny", CLOUD, &VIRTIO)
}

/// The same in `target/guests/tiny-pc`, for VMs with the devices that Windows gets.
pub fn ensure_for_pc() -> Result<PathBuf> {
    make("tiny-pc", PC, &[&VIRTIO[..], &PC_DEVICES].concat())
}

fn make(name: &str, kind: Kind, drivers: &[&str]) -> Result<PathBuf> {
    let kernel = kernel::ensure(kind)?;
    let inputs = Inputs::default()
        .text(&kernel.release)
        .path("guests/tiny/Cargo.toml")?
        .path("guests/tiny/src")?
        .path("xtask/src/guests/tiny.rs")?;
    cache::ensure(name, &inputs, |folder| build(&kernel, drivers, folder))
}

fn build(kernel: &Kernel, drivers: &[&str], folder: &Path) -> Result<()> {
    let program = read(&build_program()?)?;
    let mut archive = Archive::default();
    for name in ["dev", "proc", "sys", "bin", "modules", "uefi"] {
        archive.folder(name);
    }
    // Without it the kernel gives its first program no standard output.
    archive.character_device("dev/console", 5, 1);
    archive.program("init", &program);
    archive.program("bin/busybox", &read(Path::new(BUSYBOX))?);
    archive.program("bin/ld.so", &read(Path::new(LOADER))?);
    // The guest loads them in the order of their names.
    for (number, module) in kernel.modules(drivers)?.iter().enumerate() {
        let name = module.file_name().unwrap_or_default().to_string_lossy();
        archive.program(&format!("modules/{number:02}-{name}"), &read(module)?);
    }
    for module in kernel.modules(&[UEFI_MODULE])? {
        archive.program("uefi/efivarfs.ko", &read(&module)?);
    }
    fs::write(folder.join("initrd"), archive.finish())?;
    fs::copy(kernel.image(), folder.join("vmlinuz"))?;
    Ok(())
}

/// Our program, linked statically, because the guest has no libraries. Optimised, because its processor is emulated.
pub fn build_program() -> Result<PathBuf> {
    let target = super::folder().join("build");
    let mut cargo = cargo();
    cargo.args(["build", "--quiet", "--release", "--package", "ev-guest-tiny"]);
    cargo.args(["--target", TRIPLE, "--target-dir"]).arg(&target);
    cargo.env("RUSTFLAGS", "-C target-feature=+crt-static -C strip=symbols").env_remove("CARGO_ENCODED_RUSTFLAGS");
    quiet(&mut cargo)?;
    Ok(target.join(TRIPLE).join("release/ev-guest-tiny"))
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).with_context(|| format!("could not read {}; `cargo xtask setup` puts it there", path.display()))
}
