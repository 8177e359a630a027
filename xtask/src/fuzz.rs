//! `cargo xtask fuzz`: searches for input that makes a parser panic or hang. The targets are in `fuzz/`.

use std::fs;
use std::process::Command;
use std::sync::{Mutex, PoisonError};

use anyhow::{Result, bail, ensure};

use crate::run::{cargo, show, target, together, workspace};
use crate::setup;
use crate::steps::{Parts, step};

/// Longest input, in bytes.
const INPUT_BYTES_MAX: u32 = 16 << 10;
/// An input that takes longer counts as a hang.
const INPUT_SECONDS_MAX: u32 = 20;
/// The last lines of libFuzzer's output that are shown after a finding.
const LINES_SHOWN_MAX: usize = 60;

/// Runs each target that `only` names, or each of all, for this time. Two run at once.
pub fn run(minutes: u64, only: &[String]) -> Result<()> {
    let all = targets()?;
    if let Some(unknown) = only.iter().find(|name| !all.contains(name)) {
        bail!("there is no fuzz target {unknown}: choose among {}", all.join(", "));
    }
    build()?;
    let waiting = Mutex::new(all.into_iter().filter(|name| only.is_empty() || only.contains(name)));
    let parts = Parts::default();
    let next = || waiting.lock().unwrap_or_else(PoisonError::into_inner).next();
    let work = || {
        while let Some(name) = next() {
            parts.run(&format!("fuzzing {name}"), minutes * 60, || search(&name, minutes));
        }
    };
    together(work, work);
    parts.end()
}

pub fn build() -> Result<()> {
    setup::install_missing(&["g++"])?;
    setup::install_tool("cargo-fuzz", "cargo-fuzz@^0.13")?;
    step("building the fuzz targets", 400, || show(&mut cargo_fuzz("build")))
}

pub fn targets() -> Result<Vec<String>> {
    let mut names = Vec::new();
    for entry in fs::read_dir(workspace().join("fuzz/fuzz_targets"))? {
        names.extend(entry?.path().file_stem().map(|name| name.to_string_lossy().into_owned()));
    }
    names.sort();
    Ok(names)
}

/// Sanitizers need a nightly compiler. Assertions and checks for overflow are on.
fn cargo_fuzz(command: &str) -> Command {
    let mut cargo = cargo();
    cargo.args(["fuzz", command, "--sanitizer", "none", "--features", "libfuzzer", "--codegen-units", "16"]);
    cargo.arg("--target-dir").arg(target().join("fuzz"));
    cargo
}

/// The corpus stays in the build folder, so that the next search continues this one.
pub fn search(name: &str, minutes: u64) -> Result<()> {
    let (corpus, found) = (target().join("fuzz/corpus").join(name), workspace().join("fuzz/found").join(name));
    fs::create_dir_all(&corpus)?;
    fs::create_dir_all(&found)?;
    let mut fuzz = cargo_fuzz("run");
    fuzz.arg(name).arg(&corpus).arg("--").env("EVENKEEL_FUZZ_CORPUS", &corpus).env("RUST_BACKTRACE", "0");
    fuzz.arg(format!("-max_total_time={}", minutes * 60)).arg(format!("-artifact_prefix={}/", found.display()));
    fuzz.args([format!("-max_len={INPUT_BYTES_MAX}"), format!("-timeout={INPUT_SECONDS_MAX}")]);
    let output = fuzz.output()?;
    let said = String::from_utf8_lossy(&output.stderr);
    let lines: Vec<&str> = said.lines().collect();
    let shown = if output.status.success() { 2 } else { LINES_SHOWN_MAX };
    lines[lines.len().saturating_sub(shown)..].iter().for_each(|line| eprintln!("    {name}: {line}"));
    ensure!(output.status.success(), "the input is in {}. Mend the parser, and commit the input", found.display());
    Ok(())
}
