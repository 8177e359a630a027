//! Installs the Debian packages and the test runner that are missing. Ends at once if nothing is.

use std::process::Command;

use anyhow::{Result, bail, ensure};

use crate::packages;
use crate::run::{cargo, quiet, show};
use crate::steps::step;

/// Packages that the product, its guests, its tests and its benchmarks use.
const PACKAGES: [&str; 29] = [
    "busybox-static",
    "chromium",
    "cpio",
    "curl",
    "dosfstools",
    "e2fsprogs",
    "fdisk",
    "fio",
    "iproute2",
    "kmod",
    "libnbd-bin",
    "mmdebstrap",
    "mtools",
    "nftables",
    "openssl",
    "ovmf",
    "postgresql-client-15",
    "postgresql-15",
    "python3-aiosmtpd",
    "qemu-system-x86",
    "qemu-utils",
    "seabios",
    "syslinux",
    "syslinux-common",
    "systemd",
    "tcpdump",
    "tinyproxy-bin",
    "xfsprogs",
    "zstd",
];

/// The two that must come from the same suite: a newer `qemu-utils` and an older `qemu-system-x86` exclude each other.
const QEMU_PACKAGES: [&str; 2] = ["qemu-system-x86", "qemu-utils"];

/// Installs what is missing.
pub fn run() -> Result<()> {
    ensure!(
        is_root(),
        "this needs root: it installs packages and makes network namespaces. Run it again as root (sudo -E cargo xtask …)"
    );
    install_missing(&PACKAGES)?;
    if Command::new("cargo-nextest").arg("--version").output().is_err() {
        step("building cargo-nextest", 300, || show(cargo().args(["install", "--locked", "cargo-nextest"])))?;
    }
    Ok(())
}

/// Installs those of these packages that are missing.
pub fn install_missing(packages: &[&str]) -> Result<()> {
    let missing: Vec<&str> = packages.iter().copied().filter(|package| !installed(package)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    step(&format!("installing {}", missing.join(" ")), 40, || install(&missing))
}

fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

fn installed(package: &str) -> bool {
    Command::new("dpkg-query")
        .args(["-W", "-f=${db:Status-Status}", package])
        .output()
        .is_ok_and(|output| output.status.success() && output.stdout == b"installed")
}

/// Installs packages without a question. When QEMU is among them, both of its packages are asked for at the version that
/// `qemu-system-x86` would have: a newer `qemu-utils` from another suite is replaced.
fn install(missing: &[&str]) -> Result<()> {
    packages::update_lists(&[])?;
    let mut wanted: Vec<String> =
        missing.iter().filter(|name| !QEMU_PACKAGES.contains(name)).map(|name| (*name).to_owned()).collect();
    if missing.iter().any(|name| QEMU_PACKAGES.contains(name)) {
        let version = candidate("qemu-system-x86")?;
        wanted.extend(QEMU_PACKAGES.map(|name| format!("{name}={version}")));
    }
    let mut arguments = vec!["install", "--yes", "--no-install-recommends", "--allow-downgrades"];
    arguments.extend(wanted.iter().map(String::as_str));
    let mut apt = Command::new("apt-get");
    apt.args(arguments).env("DEBIAN_FRONTEND", "noninteractive");
    packages::with_patience(|| quiet(&mut apt)).map(drop)
}

/// The version of a package that apt would install.
fn candidate(package: &str) -> Result<String> {
    let policy = quiet(Command::new("apt-cache").args(["policy", package]).env("LC_ALL", "C"))?;
    let line = policy.lines().find_map(|line| line.trim().strip_prefix("Candidate: "));
    match line {
        Some(version) if version != "(none)" => Ok(version.to_owned()),
        _ => bail!("no package source offers {package}: check /etc/apt/sources.list.d"),
    }
}
