//! Builds the quorum server and `ev-usb` for arm64. Debian's Rust compiler does that, because it needs no source but Debian's archive (ADR 98).

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use anyhow::Result;

use crate::run::{show, target};
use crate::steps::step;
use crate::{packages, reproducible, setup};

const TRIPLE: &str = "aarch64-unknown-linux-gnu";

/// Starts the unpacked compiler with its own libraries.
const RUSTC: &str = r#"#!/bin/sh
usr=$(dirname "$0")/usr
LD_LIBRARY_PATH="$usr/lib/x86_64-linux-gnu:$usr/lib" exec "$usr/bin/rustc" --sysroot "$usr" "$@"
"#;

/// Returns the folder with the programs.
pub fn build_quorum_server() -> Result<PathBuf> {
    setup::install_missing(&["gcc-aarch64-linux-gnu", "libc6-dev-arm64-cross"])?;
    let (compiler, folder) = (target().join("arm64/compiler"), target().join("arm64/build"));
    if !compiler.exists() {
        step("unpacking a compiler for arm64", 40, || unpack(&compiler))?;
    }
    let mut build = reproducible::cargo_without_paths();
    build
        .args([
            "build",
            "--release",
            "--package",
            "ev-quorumd",
            "--package",
            "ev-usb",
            "--target",
            TRIPLE,
            "--target-dir",
        ])
        .arg(&folder);
    // Debian's compiler is older than the one that the project requires.
    build.arg("--ignore-rust-version");
    build.env("RUSTC", compiler.join("rustc")).env("CARGO_PROFILE_RELEASE_DEBUG", "false");
    build.env("CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER", "aarch64-linux-gnu-gcc");
    step("building the quorum server for arm64", 900, || show(&mut build))?;
    Ok(folder.join(TRIPLE).join("release"))
}

/// An installed compiler could take the place of the developer's own.
fn unpack(into: &Path) -> Result<()> {
    fs::create_dir_all(target().join("arm64"))?;
    let (lists, fresh) = (tempfile::tempdir()?, tempfile::tempdir_in(target())?);
    packages::update_lists(&[])?;
    let mut names = packages::with_what_they_need(&["rustc-web", "libstd-rust-web-dev"])?;
    names.push("libstd-rust-web-dev:arm64".to_owned());
    let options = packages::with_arm64(lists.path())?;
    packages::with_patience(|| packages::unpack(&names, &options, fresh.path()))?;
    let script = fresh.path().join("rustc");
    fs::write(&script, RUSTC)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    Ok(fs::rename(fresh.keep(), into)?)
}
