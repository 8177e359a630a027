//! Builds the packages of earlier releases from their commits, for the scenarios that upgrade them.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result};

use crate::run::{cargo, quiet, show, target, workspace};
use crate::steps::step;

/// Each release that can share a pool with this one.
const COMMITS: [&str; 2] = ["cae0c16", "68627d6"];
/// The scenarios measure nothing, so these programs are optimised only a little.
const QUICK_BUILD: [(&str, &str); 4] = [
    ("CARGO_PROFILE_RELEASE_OPT_LEVEL", "1"),
    ("CARGO_PROFILE_RELEASE_DEBUG", "false"),
    ("CARGO_PROFILE_RELEASE_LTO", "off"),
    ("RUSTC_WORKSPACE_WRAPPER", ""),
];

/// Puts them into `target/released/<commit>`, unless they are there.
pub fn ensure() -> Result<()> {
    let work = target().join("released/work");
    fs::create_dir_all(work.join("target"))?;
    COMMITS.into_iter().try_for_each(|commit| ensure_packages_of(commit, &work))?;
    Ok(fs::remove_dir_all(&work)?)
}

fn ensure_packages_of(commit: &str, work: &Path) -> Result<()> {
    let (packages, source) = (target().join("released").join(commit), work.join(commit));
    if packages.exists() {
        return Ok(());
    }
    step(&format!("building the packages of commit {commit}"), 900, || {
        fs::create_dir_all(&source)?;
        let archive = source.join("source.tar");
        quiet(Command::new("git").args(["archive", commit, "--output"]).arg(&archive).current_dir(workspace()))
            .context("this needs the whole history: git fetch --unshallow")?;
        // The commits share the builds of their dependencies. With old dates, cargo could take a crate of the other one for this one's.
        quiet(Command::new("tar").args(["--touch", "-xf"]).arg(&archive).current_dir(&source))?;
        if !source.join("target").exists() {
            symlink(work.join("target"), source.join("target"))?;
        }
        show(cargo().args(["xtask", "package"]).envs(QUICK_BUILD).env_remove("CARGO_TARGET_DIR").current_dir(&source))?;
        Ok(fs::rename(source.join("target/packages"), &packages)?)
    })
}
