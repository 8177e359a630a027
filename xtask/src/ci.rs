//! Builds, checks and tests the checkout: `cargo xtask ci` and `cargo xtask test`.

use std::path::PathBuf;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use crate::needs::{self, NotRun};
use crate::run::{cargo, show, target};
use crate::steps::{heading, step};
use crate::{
    console, dependencies, guests, kvm, net_snmp, packaging, prometheus, scenarios, second_qemu, setup, speed, tidy,
    typescript,
};

/// Which tests run.
#[derive(Debug, Clone, Copy)]
pub enum Selection<'a> {
    /// The tests that each change must pass: see [`scenarios`].
    EachChange,
    /// Every test, with all end-to-end scenarios.
    All,
    /// The tests that these arguments of cargo-nextest select.
    By(&'a [String]),
    /// The tests that need KVM or VLANs, as far as these arguments select them.
    Kvm(&'a [String]),
}

/// Whether the compiler also lints.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lints {
    /// A warning is an error.
    Deny,
    No,
}

/// Format, licences and lints, then the tests that each change must pass. The quick checks come first.
pub fn all() -> Result<()> {
    setup::run()?;
    step("checking the format", 2, || show(cargo().args(["fmt", "--all", "--check"])))?;
    step("checking sizes, first lines and leftovers", 1, tidy::run)?;
    step("checking licences, bans and sources of dependencies", 2, dependencies::check)?;
    build_and_test(Selection::EachChange, Lints::Deny)
}

/// Fails when the documentation links to something that does not exist.
fn document() -> Result<()> {
    step("building the code's documentation", 150, || {
        show(cargo().args(["doc", "--workspace", "--no-deps"]).env("RUSTDOCFLAGS", "--deny warnings"))
    })
}

/// Evenkeel leaves 10 GiB free, and the tests fill some.
const FREE_BYTES_MIN: u64 = 12 << 30;

/// The programs of the product.
pub const PROGRAMS: [&str; 4] = ["ev", "ev-am", "ev-quorumd", "evd"];

/// Builds the programs as users get them, optimised, and those that run them in a lab; returns their folder.
pub fn build_release(runners: &[&'static str]) -> Result<PathBuf> {
    console::build_if_old()?;
    step("building the programs, optimised", 600, || {
        let programs = PROGRAMS.iter().chain(runners).flat_map(|name| ["--bin", *name]);
        show(cargo().args(["build", "--release", "--workspace"]).args(programs))?;
        build_ramtrack(cargo(), &["--release"])
    })?;
    Ok(target().join("release"))
}

/// Builds the programs as the tests get them, and those that run them in a lab; returns their folder.
pub fn build_debug(runners: &[&'static str]) -> Result<PathBuf> {
    console::build_if_old()?;
    step("building the programs", 300, || {
        let programs = PROGRAMS.iter().chain(runners).flat_map(|name| ["--bin", *name]);
        show(cargo().args(["build", "--workspace"]).args(programs))?;
        build_ramtrack(cargo(), &[])
    })?;
    Ok(target().join("debug"))
}

/// Builds an example, optimised, and returns its path. For a single package, Cargo would choose other features and build its dependencies again.
pub fn build_example(name: &str) -> Result<PathBuf> {
    show(cargo().args(["build", "--release", "--workspace", "--example", name]))?;
    Ok(target().join("release/examples").join(name))
}

/// The library that QEMU loads. No program links it, so no other build makes it.
fn build_ramtrack(mut cargo: Command, options: &[&str]) -> Result<()> {
    show(cargo.args(["build", "--package", "ev-ramtrack"]).args(options))
}

/// Cargo that compiles the workspace with clippy, if it is to lint. `cargo clippy` would read all code a second time, which takes minutes.
fn compiler(lints: Lints) -> Command {
    let mut cargo = cargo();
    if lints == Lints::Deny {
        cargo.env("RUSTC_WORKSPACE_WRAPPER", "clippy-driver");
        // The form in which `cargo clippy` hands arguments to it.
        cargo.env("CLIPPY_ARGS", "--deny__CLIPPY_HACKERY__warnings__CLIPPY_HACKERY__");
    }
    cargo
}

/// Sets up, builds the tests and the programs that they run, and runs them.
pub fn test(selection: Selection<'_>) -> Result<()> {
    build_and_test(selection, Lints::No)
}

fn build_and_test(selection: Selection<'_>, lints: Lints) -> Result<()> {
    setup::run()?;
    second_qemu::ensure()?;
    net_snmp::ensure()?;
    prometheus::ensure()?;
    typescript::ensure()?;
    console::build_if_old()?;
    match selection {
        Selection::EachChange => guests::make_small()?,
        Selection::All | Selection::By(_) | Selection::Kvm(_) => guests::make()?,
    }
    step("building programs and tests", 420, || {
        build_ramtrack(compiler(lints), &[])?;
        show(compiler(lints).args(["nextest", "run", "--workspace", "--no-run"]))
    })?;
    check_room()?;
    let by_filter = |filter: &str| ["--workspace", "--filterset", filter].map(str::to_owned);
    match selection {
        Selection::EachChange => step("running the tests that each change must pass", 700, || {
            run_tests(nextest(lints)?, lints, &by_filter(&scenarios::filter()))
        }),
        Selection::All => {
            document()?;
            let mut tests = nextest(lints)?;
            tests.arg("--no-fail-fast");
            step("running all tests that need no optimised programs", 2_600, || {
                run_tests(tests, lints, &by_filter(&format!("not {}", scenarios::OPTIMISED)))
            })?;
            guests::machine::ensure()?;
            packaging::build()?;
            let programs = build_release(&["ev-lab"])?;
            let mut tests = nextest(lints)?;
            tests.arg("--no-fail-fast").env("EV_TEST_PROGRAMS", programs);
            step("running the tests with optimised programs", 2_600, || {
                run_tests(tests, lints, &by_filter(scenarios::OPTIMISED))
            })
        }
        Selection::By(arguments) => {
            let tests = nextest(lints)?;
            heading("running the selected tests");
            run_tests(tests, lints, &in_workspace(arguments))
        }
        Selection::Kvm(arguments) => kvm::test(&needs::list(compiler(lints), &in_workspace(arguments))?),
    }
}

/// These arguments of cargo-nextest, for all packages unless they name one. Cargo ignores `-p` beside `--workspace`.
fn in_workspace(arguments: &[String]) -> Vec<String> {
    let names_package = arguments.iter().any(|text| text.starts_with("-p") || text.starts_with("--package"));
    (!names_package).then(|| "--workspace".to_owned()).into_iter().chain(arguments.iter().cloned()).collect()
}

/// Runs the tests that `arguments` select, and then lists those that this machine can't run.
fn run_tests(mut nextest: Command, lints: Lints, arguments: &[String]) -> Result<()> {
    let not_run = NotRun::of(&needs::list(compiler(lints), &selecting(arguments))?);
    let has_separator = arguments.iter().any(|text| text == "--");
    let outcome = show(nextest.args(arguments).args((!has_separator).then_some("--")).args(not_run.skips()));
    eprint!("{}", not_run.report());
    outcome
}

/// The arguments that select tests. `cargo nextest list` refuses the options that only say how to run them.
fn selecting(arguments: &[String]) -> Vec<String> {
    const WITH_VALUE: [&str; 7] = ["-E", "--filterset", "-p", "--package", "--test", "--bin", "--exclude"];
    const ALONE: [&str; 3] = ["--workspace", "--lib", "--bins"];
    let (mut kept, mut follows_other_option) = (Vec::new(), false);
    let mut words = arguments.iter().cloned();
    while let Some(word) = words.next() {
        let option = word.split('=').next().unwrap_or_default();
        let is_other_option = word.starts_with('-') && !WITH_VALUE.contains(&option) && !ALONE.contains(&option);
        if WITH_VALUE.contains(&word.as_str()) {
            kept.push(word);
            kept.extend(words.next());
        } else if !is_other_option && (word.starts_with('-') || !follows_other_option) {
            // A word after an unknown option can be its value. Without that word, more tests are listed, never fewer.
            kept.push(word);
        }
        follows_other_option = is_other_option;
    }
    kept
}

/// Hosts refuse images when their disk is nearly full, and the hosts of the tests have this machine's disk.
fn check_room() -> Result<()> {
    let folder = std::env::temp_dir();
    let system =
        rustix::fs::statvfs(&folder).with_context(|| format!("asking for the room in {}", folder.display()))?;
    let free = system.f_bavail.saturating_mul(system.f_frsize);
    ensure!(
        free >= FREE_BYTES_MIN,
        "the tests need {} GiB of free disk space in {}, which has only {}: delete files there, then run this command again",
        FREE_BYTES_MIN >> 30,
        folder.display(),
        free >> 30
    );
    Ok(())
}

fn nextest(lints: Lints) -> Result<Command> {
    let mut tests = compiler(lints);
    tests.args(["nextest", "run"]).env(ev_pace::SLOWNESS_VARIABLE, speed::slowness()?.to_string());
    Ok(tests)
}

#[cfg(test)]
mod tests {
    use super::selecting;

    #[test]
    fn options_that_only_say_how_to_run_tests_do_not_reach_the_listing() {
        let kept = |line: &str| selecting(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).join(" ");
        assert_eq!(kept("--workspace --no-fail-fast -E test(ram) -j 1"), "--workspace -E test(ram)");
        assert_eq!(kept("--package=ev-vm takeover --no-capture"), "--package=ev-vm takeover");
    }
}
