//! Builds the console for browsers into `console/dist`, from where evd takes it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::SystemTime;

use anyhow::{Context, Result, ensure};

use crate::packages;
use crate::run::{in_spare_time, quiet, show, workspace};
use crate::steps::step;

/// The oldest release of Node that the tools run on.
const NODE_MIN: u32 = 26;

/// Builds the console if it is older than its source, and fails without Node. An optimised evd must be compiled after it.
pub fn require() -> Result<()> {
    require_node()?;
    build_if_old()
}

pub fn require_node() -> Result<()> {
    ensure!(
        has_node(),
        "the console needs Node {NODE_MIN} or newer, with npm. nodejs.org has it, Debian only an older one. Everything else is built without it"
    );
    Ok(())
}

/// Makes the folder of the built console. An evd that is not optimised reads the console from it while it runs, but only if the
/// folder was there when evd was compiled.
pub fn make_folder() -> Result<()> {
    std::fs::create_dir_all(workspace().join("console/dist/site")).context("making console/dist/site")
}

/// Checks the files that are newer than ESLint and Prettier in this project.
pub fn lint() -> Result<()> {
    let folder = install_tools()?;
    in_spare_time(Command::new("npm").args(["run", "--silent", "lint"]).current_dir(folder))
}

/// Checks types and runs the unit tests, and leaves the built console as it is.
pub fn check() -> Result<()> {
    show(Command::new("npm").args(["run", "--silent", "check"]).current_dir(install_tools()?))
}

/// Returns the folder of the console.
pub fn install_tools() -> Result<PathBuf> {
    require_node()?;
    let folder = workspace().join("console");
    if changed(&folder.join("package-lock.json"))? > changed(&folder.join("node_modules/.package-lock.json"))? {
        step("installing what the console is built with", 20, || {
            // No package may run a program when it is installed.
            let options = ["ci", "--ignore-scripts", "--no-audit", "--no-fund", "--silent"];
            let install = || quiet(Command::new("npm").args(options).current_dir(&folder));
            packages::with_patience(install).map(drop)
        })?;
    }
    Ok(folder)
}

/// Checks, tests and builds the console.
pub fn build() -> Result<()> {
    let folder = install_tools()?;
    step("building the console", 30, || {
        let mut build = Command::new("npm");
        build.args(["run", "--silent", "build"]).current_dir(&folder);
        // Benchmarks build it too, and what they print must be the result alone.
        show(build.stdout(std::io::stderr()))
    })
}

/// Builds the console if it is older than its source. A machine without Node gets a page that says how to build it.
pub fn build_if_old() -> Result<()> {
    if !has_node() {
        eprintln!(
            "    The console is left out, because Node {NODE_MIN} is not installed. evd serves a page that says how to get it."
        );
        return Ok(());
    }
    let folder = workspace().join("console");
    let sources = [
        "src",
        "package-lock.json",
        "package.json",
        "vite.config.ts",
        "svelte.config.js",
        "tsconfig.json",
        "index.html",
        "serial.html",
        "manual.html",
        "manual.js",
        "../docs",
        "../CHANGELOG.md",
        "../README.md",
        "../SECURITY.md",
        "../crates/ev-api/openapi.json",
    ];
    let newest = sources.iter().map(|name| newest(&folder.join(name))).collect::<Result<Vec<_>>>()?.into_iter().max();
    if newest.flatten() > changed(&folder.join("dist/site/index.html.gz"))? { build() } else { Ok(()) }
}

pub fn has_node() -> bool {
    let version = quiet(Command::new("node").arg("--version")).unwrap_or_default();
    let major = version.trim().trim_start_matches('v').split('.').next().and_then(|major| major.parse::<u32>().ok());
    major.is_some_and(|major| major >= NODE_MIN) && Command::new("npm").arg("--version").output().is_ok()
}

/// When a file was changed; `None` without a file.
fn changed(path: &Path) -> Result<Option<SystemTime>> {
    match std::fs::metadata(path) {
        Ok(found) => Ok(Some(found.modified()?)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error).with_context(|| format!("looking at {}", path.display())),
    }
}

/// When the newest file in a folder was changed, or the file itself. What the build itself makes does not count.
fn newest(path: &PathBuf) -> Result<Option<SystemTime>> {
    if !path.is_dir() {
        return changed(path);
    }
    let mut found = None;
    for entry in std::fs::read_dir(path)? {
        let entry = entry?;
        if entry.file_name() != "generated" {
            found = found.max(newest(&entry.path())?);
        }
    }
    Ok(found)
}
