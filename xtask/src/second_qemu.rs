//! QEMU 10.0 beside the installed 7.2: unpacked from Debian's backports, not installed, so that both can be tested.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::packages;
use crate::run::{quiet, target};
use crate::steps::step;

const SUITE: &str = "bookworm-backports";
const SUITES: [&str; 2] = ["bookworm", SUITE];
/// QEMU itself first.
const PACKAGES: [&str; 6] =
    ["qemu-system-x86", "qemu-system-common", "qemu-system-data", "qemu-utils", "seabios", "ipxe-qemu"];
const KEYRING: &str = "/usr/share/keyrings/debian-archive-keyring.gpg";

/// Where it is: a program of the usual name, which finds its own data and modules.
pub fn program() -> PathBuf {
    folder().join("qemu-system-x86_64")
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

/// Downloads the packages that take the system in `root` to this QEMU.
pub fn download_for(root: &Path, into: &Path) -> Result<()> {
    let scratch = tempfile::tempdir()?;
    let mut options = private_apt(scratch.path(), &debian_source()?, &SUITES)?;
    options.push(format!("--option=Dir::State::Status={}", root.join("var/lib/dpkg/status").display()));
    packages::update_lists(&options)?;
    let mut download = Command::new("apt-get");
    download.args(options).arg(format!("--option=Dir::Cache::Archives={}", into.display()));
    download
        .args(["install", "--yes", "--download-only", "--no-install-recommends", "--target-release", SUITE])
        .args(PACKAGES);
    packages::with_patience(|| quiet(&mut download)).map(drop)
}

/// The backports' package if there is one, else the usual one.
fn available(name: &str, options: &[String]) -> String {
    let list = quiet(Command::new("apt-cache").args(options).args(["madison", name])).unwrap_or_default();
    if list.contains(SUITE) { format!("{name}/{SUITE}") } else { name.to_owned() }
}

/// The address of the Debian archive that this machine installs from.
pub fn debian_source() -> Result<String> {
    let targets = quiet(Command::new("apt-get").args([
        "indextargets",
        "--format",
        "$(CODENAME) $(COMPONENT) $(SITE) $(REPO_URI)",
    ]))?;
    let uri = targets.lines().find_map(|line| {
        let words: Vec<&str> = line.split(' ').collect();
        match words[..] {
            ["bookworm", "main", _, uri] => Some(uri.to_owned()),
            _ => None,
        }
    });
    uri.context("the tests need packages from Debian's archive: add a package source for bookworm in /etc/apt")
}

/// Apt's options for lists of its own, so that the machine's set-up stays as it is.
pub fn private_apt(folder: &Path, source: &str, suites: &[&str]) -> Result<Vec<String>> {
    for name in ["lists/partial", "cache/archives/partial"] {
        fs::create_dir_all(folder.join(name))?;
    }
    let list = folder.join("sources.list");
    let lines: String =
        suites.iter().map(|suite| format!("deb [signed-by={KEYRING}] {source} {suite} main\n")).collect();
    fs::write(&list, lines).with_context(|| format!("writing {}", list.display()))?;
    let option = |name: &str, path: &Path| format!("--option={name}={}", path.display());
    Ok(vec![
        option("Dir::Etc::SourceList", &list),
        option("Dir::Etc::SourceParts", Path::new("/dev/null")),
        option("Dir::State::Lists", &folder.join("lists")),
        option("Dir::Cache", &folder.join("cache")),
        "--option=APT::Sandbox::User=root".to_owned(),
        // Else apt calls it a success when it got none of these lists. Of the machine's own, some may be out of order and not matter.
        "--option=APT::Update::Error-Mode=any".to_owned(),
    ])
}

/// One line of shell that starts the unpacked program with its own data, modules and libraries.
fn write_program() -> Result<()> {
    let text = "#!/bin/sh\nroot=$(dirname \"$0\")/root; QEMU_MODULE_DIR=\"$root/usr/lib/x86_64-linux-gnu/qemu\" exec \
                \"$root/usr/bin/qemu-system-x86_64\" -L \"$root/usr/share/qemu\" -L \"$root/usr/share/seabios\" \"$@\"\n";
    fs::write(program(), text)?;
    fs::set_permissions(program(), fs::Permissions::from_mode(0o755))?;
    Ok(())
}
