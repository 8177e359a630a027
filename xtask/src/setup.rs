//! Installs the Debian packages and the test runner that are missing. Ends at once if nothing is.

use std::process::Command;

use anyhow::{Result, bail, ensure};

use crate::run::{cargo, quiet, target};
use crate::steps::step;
use crate::{boot_loaders, console, net_snmp, packages, prometheus, second_qemu, second_restic, typescript};

/// Packages for a lab with the tiny guest.
const OF_LAB: [&str; 10] = [
    "busybox-static",
    "e2fsprogs",
    "iproute2",
    "kmod",
    "nftables",
    "qemu-system-x86",
    "qemu-utils",
    "restic",
    "seabios",
    "xfsprogs",
];
/// Packages with which the other guests are made and checked.
const OF_GUESTS: [&str; 11] = [
    "cpio",
    "dosfstools",
    "fdisk",
    "mmdebstrap",
    "mtools",
    "postgresql-client-15",
    "postgresql-15",
    "syslinux",
    "syslinux-common",
    "xorriso",
    "zstd",
];
/// Packages that only tests and benchmarks use.
const OF_TESTS: [&str; 17] = [
    "apt-utils",
    "bzip2",
    "chromium",
    "curl",
    "fio",
    "gnupg",
    "libnbd-bin",
    "openssl",
    "ovmf",
    "python3-aiosmtpd",
    "rsync",
    "swtpm",
    "openssh-client",
    "systemd",
    "tcpdump",
    "tinyproxy-bin",
    "xz-utils",
];
/// The release of the test runner that is built if none is installed.
const NEXTEST: &str = "cargo-nextest@0.9.154";

/// The two that must come from the same suite: a newer `qemu-utils` and an older `qemu-system-x86` exclude each other.
const QEMU_PACKAGES: [&str; 2] = ["qemu-system-x86", "qemu-utils"];

pub fn require_root() -> Result<()> {
    ensure!(
        rustix::process::geteuid().is_root(),
        "this needs root: it installs packages and makes network namespaces. Run it again as root (sudo -E cargo xtask …)"
    );
    Ok(())
}

/// Installs what a lab with the tiny guest needs.
pub fn for_lab() -> Result<()> {
    require_root()?;
    install_missing(&OF_LAB)
}

/// Installs what a lab with any guest needs.
pub fn for_guests() -> Result<()> {
    require_root()?;
    install_missing(&[&OF_LAB[..], &OF_GUESTS].concat())
}

/// Installs all packages.
pub fn run() -> Result<()> {
    require_root()?;
    install_missing(&[&OF_LAB[..], &OF_GUESTS, &OF_TESTS].concat())
}

/// Installs all packages, and the other programs that tests run.
pub fn for_tests() -> Result<()> {
    run()?;
    for_listing()?;
    second_qemu::ensure()?;
    second_restic::ensure()?;
    boot_loaders::ensure()?;
    net_snmp::ensure()?;
    prometheus::ensure()?;
    if console::has_node() { typescript::ensure() } else { Ok(()) }
}

/// Installs the program that lists and runs the tests.
pub fn for_listing() -> Result<()> {
    install_tool("cargo-nextest", NEXTEST)
}

/// Gets the programs that only the slow tests run.
pub fn for_slow_tests() -> Result<()> {
    install_missing(&[
        "crun",
        "guestfish",
        "libfaketime",
        "python3-venv",
        "qemu-user",
        "skopeo",
        "swtpm-tools",
        "umoci",
    ])?;
    crate::python::ensure()?;
    // A test mounts a kernel for guestfish there, and containers lack the folder.
    std::fs::create_dir_all("/lib/modules")?;
    packages::unpack_once("backup-servers", &["openssh-server", "rclone"])?;
    packages::unpack_once("sensors", &["ipmitool", "nut-client", "nut-server", "openipmi"])?;
    let s3 = target().join("s3-server");
    // Debian's rclone is too old to serve S3.
    if has_micromamba() && !s3.join("bin/rclone").exists() {
        step("installing an S3 server", 30, || {
            let mut create = Command::new("micromamba");
            create.args(["create", "--yes", "--channel", "conda-forge", "--prefix"]).arg(&s3).arg("rclone");
            packages::with_patience(|| quiet(&mut create)).map(drop)
        })?;
    }
    Ok(())
}

pub fn has_micromamba() -> bool {
    Command::new("micromamba").arg("--version").output().is_ok()
}

/// Builds a tool for Cargo unless `program` is installed. It is not optimised, because that takes much longer.
pub fn install_tool(program: &str, release: &str) -> Result<()> {
    if Command::new(program).arg("--version").output().is_ok() {
        return Ok(());
    }
    step(&format!("building {release}"), 180, || {
        let mut install = cargo();
        install.args(["install", "--locked", "--debug", release]).env("CARGO_PROFILE_DEV_DEBUG", "false");
        // In the checkout's build folder, it would wait for the lock of another build.
        quiet(install.env_remove("CARGO_TARGET_DIR")).map(drop)
    })
}

/// Installs those of these packages that are missing.
pub fn install_missing(packages: &[&str]) -> Result<()> {
    let missing: Vec<&str> = packages.iter().copied().filter(|package| !installed(package)).collect();
    if missing.is_empty() {
        return Ok(());
    }
    step(&format!("installing {}", missing.join(" ")), 40, || install(&missing))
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
