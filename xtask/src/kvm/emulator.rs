//! Builds the emulator of the machine: Debian's QEMU 10.0 with one repair (ADR 57). No guest of a test runs in this build.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::packages::{self, debian_source};
use crate::run::{quiet, target};
use crate::steps::step;
use crate::{second_qemu, setup};

const PROGRAM: &str = "qemu-system-x86_64";
const BUILD_PACKAGES: [&str; 8] = [
    "build-essential",
    "libattr1-dev",
    "libglib2.0-dev",
    "ninja-build",
    "pkg-config",
    "python3-setuptools",
    "python3-venv",
    "zlib1g-dev",
];
const FEATURES: [&str; 8] = [
    "--target-list=x86_64-softmmu",
    "--without-default-features",
    "--enable-attr",
    "--enable-tcg",
    "--enable-virtfs",
    "--disable-debug-info",
    "--disable-download",
    "--disable-install-blobs",
];
/// This file emulates writes to CR8.
const FAULTY_FILE: &str = "target/i386/tcg/system/misc_helper.c";
/// This call aborts QEMU unless the caller has the big lock.
const UNLOCKED_CALL: &str = "cpu_interrupt(cs, CPU_INTERRUPT_VIRQ);";

/// Builds it if it is not there, and returns its path.
pub fn ensure() -> Result<PathBuf> {
    let program = target().join("emulator").join(PROGRAM);
    if !program.exists() {
        setup::install_missing(&BUILD_PACKAGES)?;
        step("building the emulator of the machine", 300, || build(&program))?;
    }
    Ok(program)
}

fn build(program: &Path) -> Result<()> {
    let scratch = tempfile::tempdir_in(target())?;
    let archive = debian_source()?;
    let source = packages::unpack_source("qemu", (&archive, second_qemu::SUITE), scratch.path())?;
    let modules = unpack_meson(&archive, &scratch.path().join("meson"))?;
    let faulty = source.join(FAULTY_FILE);
    fs::write(&faulty, with_lock(&fs::read_to_string(&faulty).with_context(|| format!("reading {FAULTY_FILE}"))?)?)?;
    let built = scratch.path().join("build");
    fs::create_dir(&built)?;
    quiet(Command::new(source.join("configure")).args(FEATURES).env("PYTHONPATH", &modules).current_dir(&built))?;
    quiet(Command::new("ninja").arg(PROGRAM).env("PYTHONPATH", &modules).current_dir(&built))?;
    fs::create_dir_all(program.parent().context("a program has a folder")?)?;
    Ok(fs::rename(built.join(PROGRAM), program)?)
}

/// That of Debian 12 itself is too old. Returns the folder with its modules for Python.
fn unpack_meson(archive: &str, folder: &Path) -> Result<PathBuf> {
    let options = packages::private_apt(&folder.join("apt"), archive, &[second_qemu::SUITE])?;
    packages::update_lists(&options)?;
    packages::with_patience(|| packages::unpack(&[format!("meson/{}", second_qemu::SUITE)], &options, folder))?;
    Ok(folder.join("usr/lib/python3/dist-packages"))
}

fn with_lock(source: &str) -> Result<String> {
    ensure!(
        source.matches(UNLOCKED_CALL).count() == 1,
        "Debian's QEMU has changed {FAULTY_FILE}: check whether it still needs the repair of ADR 57"
    );
    // The guard does nothing if the thread has the lock already.
    Ok(source.replace(UNLOCKED_CALL, &format!("{{ BQL_LOCK_GUARD(); {UNLOCKED_CALL} }}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_source_without_the_known_call_is_refused() {
        assert!(with_lock(UNLOCKED_CALL).unwrap().contains("BQL_LOCK_GUARD"));
        for changed in [String::new(), UNLOCKED_CALL.repeat(2)] {
            assert!(with_lock(&changed).unwrap_err().to_string().contains("ADR 57"));
        }
    }
}
