//! QEMU 10.0 beside the installed 7.2: unpacked from Debian's backports, not installed, so that both can be tested.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Result, ensure};

use crate::packages::{self, debian_source, private_apt};
use crate::run::{quiet, target};
use crate::steps::step;

pub const SUITE: &str = "bookworm-backports";
const SUITES: [&str; 2] = ["bookworm", SUITE];
/// QEMU itself first.
pub const PACKAGES: [&str; 6] =
    ["qemu-system-x86", "qemu-system-common", "qemu-system-data", "qemu-utils", "seabios", "ipxe-qemu"];

/// Where it is: a program of the usual name, which finds its own data and modules.
pub fn program() -> PathBuf {
    folder().join("qemu-system-x86_64")
}

/// The folders with its firmware.
pub fn firmware_folders() -> [PathBuf; 2] {
    ["qemu", "seabios"].map(|name| folder().join("root/usr/share").join(name))
}

fn folder() -> PathBuf {
    target().join("qemu-10.0")
}

/// Unpacks it if it is not there.
pub fn ensure() -> Result<()> {
    // An earlier version of this program did not unpack `qemu-img`.
    if program().exists() && folder().join("root/usr/bin/qemu-img").exists() {
        return Ok(());
    }
    step("unpacking a second QEMU beside the installed one", 10, unpack)
}

fn unpack() -> Result<()> {
    let source = debian_source()?;
    let fresh = folder().with_extension("new");
    if fresh.exists() {
        fs::remove_dir_all(&fresh)?;
    }
    let options = private_apt(&fresh.join("apt"), &source, &SUITES)?;
    packages::update_lists(&options)?;
    let names = PACKAGES.map(|name| available(name, &options));
    ensure!(
        names[0].ends_with(SUITE),
        "the package source {source} has no {} in {SUITE}: name one in /etc/apt that has",
        PACKAGES[0]
    );
    packages::with_patience(|| packages::unpack(&names, &options, &fresh.join("root")))?;
    fs::remove_dir_all(fresh.join("apt"))?;
    if folder().exists() {
        fs::remove_dir_all(folder())?;
    }
    fs::rename(&fresh, folder())?;
    write_program()
}

/// The backports' package if there is one, else the usual one.
fn available(name: &str, options: &[String]) -> String {
    let list = quiet(Command::new("apt-cache").args(options).args(["madison", name])).unwrap_or_default();
    if list.contains(SUITE) { format!("{name}/{SUITE}") } else { name.to_owned() }
}

/// One line of shell that starts the unpacked program with its own data, modules and libraries.
fn write_program() -> Result<()> {
    let text = "#!/bin/sh\nroot=$(dirname \"$0\")/root; QEMU_MODULE_DIR=\"$root/usr/lib/x86_64-linux-gnu/qemu\" exec \
                \"$root/usr/bin/qemu-system-x86_64\" -L \"$root/usr/share/qemu\" -L \"$root/usr/share/seabios\" \"$@\"\n";
    fs::write(program(), text)?;
    fs::set_permissions(program(), fs::Permissions::from_mode(0o755))?;
    Ok(())
}
