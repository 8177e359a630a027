//! Keeps the time and the folders of a build out of the packages, and checks that with a second build.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result};

use crate::packaging;
use crate::programs::Build;
use crate::run::{cargo, quiet, show, target, workspace};

/// Each file of a package gets this time: `SOURCE_DATE_EPOCH`, or that of the commit.
pub fn unix_s() -> Result<u64> {
    let of_commit = |_| quiet(Command::new("git").args(["log", "-1", "--format=%ct"]).current_dir(workspace()));
    let text = std::env::var("SOURCE_DATE_EPOCH").or_else(of_commit).context("without git, set SOURCE_DATE_EPOCH")?;
    text.trim().parse().context("SOURCE_DATE_EPOCH must be a number of seconds")
}

/// A `cargo` whose programs name no folder of this machine.
pub fn cargo_without_paths() -> Command {
    let home = std::env::var_os("CARGO_HOME").map(PathBuf::from);
    let home = home.unwrap_or_else(|| std::env::home_dir().unwrap_or_default().join(".cargo"));
    // The last one that fits applies.
    let maps = [(home, "cargo"), (workspace().to_owned(), "evenkeel"), (target(), "target")]
        .map(|(from, to)| format!("{}=/{to}", from.display()));
    let [of_rust, of_c] = ["RUSTFLAGS", "CFLAGS"].map(|name| std::env::var(name).unwrap_or_default());
    let mut flags: Vec<String> = of_rust.split_whitespace().map(str::to_owned).collect();
    flags.extend(maps.iter().map(|map| format!("--remap-path-prefix={map}")));
    let mut cargo = cargo();
    cargo.env("CARGO_ENCODED_RUSTFLAGS", flags.join("\x1f")).env("CC_SHELL_ESCAPED_FLAGS", "1");
    cargo.env("CFLAGS", of_c + &maps.map(|map| format!(" \"-ffile-prefix-map={map}\"")).concat());
    // Cargo hashes the wrapper's path into the names of symbols.
    cargo.env("RUSTC_WORKSPACE_WRAPPER", "");
    cargo
}

/// Builds the Debian packages of this checkout, and those of a copy from nothing. A build that fails is an error.
pub fn are_two_builds_equal() -> Result<bool> {
    let work = tempfile::Builder::new().prefix("evenkeel-second-build-").tempdir()?;
    let (own, copy, unix_s) = (work.path().join("packages"), work.path().join("checkout"), unix_s()?);
    fs::create_dir_all(copy.join("target/arm64"))?;
    let script = r#"git ls-files -z --cached --others --exclude-standard | tar -c --null --ignore-failed-read -T - | tar -xmC "$0""#;
    quiet(Command::new("sh").args(["-ec", script]).arg(&copy).current_dir(workspace()))?;
    // Those in `target/packages` can be of an earlier commit, which has another time and another manual.
    packaging::make_debs(Build::Release, &own, unix_s)?;
    symlink(target().join("arm64/compiler"), copy.join("target/arm64/compiler"))?;
    let mut build = cargo();
    build.args(["xtask", "package"]).env("SOURCE_DATE_EPOCH", unix_s.to_string()).env_remove("CARGO_TARGET_DIR");
    show(build.current_dir(&copy))?;
    let sums = |folder: PathBuf| quiet(Command::new("sh").args(["-c", "sha256sum *.deb"]).current_dir(folder));
    let (first, second) = (sums(own)?, sums(copy.join("target/packages"))?);
    if first != second {
        eprintln!("The packages in {} differ:\n{first}\n{second}", work.keep().display());
    }
    Ok(first == second)
}
