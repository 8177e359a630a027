//! Checks and tests the checkout, in tiers: `cargo xtask ci` and `cargo xtask test`.
//!
//! A tier has parts. Each part runs although another one has failed. Parts that only compute run beside the others with the lowest
//! priority, because most other tests wait for daemons and guests.

use std::path::PathBuf;
use std::process::Command;
use std::time::{SystemTime, UNIX_EPOCH};

use anyhow::{Context, Result, ensure};

use crate::needs::{self, Need};
use crate::nextest::{self, Run};
use crate::programs::{self, Build};
use crate::repository::Repository;
use crate::run::{cargo, in_spare_time, show, target, together, workspace};
use crate::steps::{self, Parts, heading};
use crate::{
    advisories, changes, console, dependencies, guests, junit, kvm, old_labs, packaging, released, setup, speed, tidy,
    tiers,
};

/// Which tests run.
#[derive(Debug, Clone, Copy)]
pub enum Selection<'a> {
    /// The tests that each change must pass: see [`tiers`].
    EachChange,
    /// All tests but the long ones, with new seeds.
    All,
    /// The long tests, with the programs as users get them.
    Long,
    /// The tests that these arguments of cargo-nextest select.
    By(&'a [String]),
    /// The tests that need KVM or VLANs, as far as these arguments select them.
    Kvm(&'a [String]),
}

/// Evenkeel leaves 10 GiB free, and the tests fill some.
const FREE_BYTES_MIN: u64 = 12 << 30;
/// The share of their schedules that simulations run, unless their code has changed.
const USUAL_SCHEDULES_PERCENT: &str = "20";

/// Format, licences and lints, and the tests that each change must pass. The quick checks come first.
pub fn all() -> Result<()> {
    console::require_node()?;
    with_report(|parts| {
        parts.run("checking the format", 2, check_format);
        parts.run("checking sizes, first lines, imports and leftovers", 1, tidy::run);
        parts.run("checking licences, bans and sources of dependencies", 2, dependencies::check);
        each_change(parts, prepare(guests::make_small)?, || {
            parts.run("checking the console's lints and format", 10, console::lint);
            parts.run("checking lints", 400, lint);
        })
    })
}

/// Sets up, builds the tests and the programs that they run, and runs them.
pub fn test(selection: Selection<'_>) -> Result<()> {
    if !matches!(selection, Selection::Kvm(_)) {
        needs::announce();
    }
    match selection {
        Selection::EachChange => with_report(|parts| each_change(parts, prepare(guests::make_small)?, || ())),
        Selection::All => with_report(all_but_long),
        Selection::Long => with_report(long),
        Selection::By(arguments) => {
            let run = Run::of("selected", arguments, prepare(for_any_test)?)?;
            heading("running the selected tests");
            run.show()
        }
        Selection::Kvm(arguments) => {
            prepare(guests::make)?;
            kvm::test(&needs::list(&nextest::in_workspace(arguments))?)
        }
    }
}

/// Runs the tests that check the pages of `docs/reference`, and lets them write these pages. Some share a page, so one runs at a time.
pub fn write_reference() -> Result<()> {
    let tests = ["nextest", "run", "--workspace", "--test-threads", "1", "--filterset", "test(/::the_reference_has_/)"];
    show(cargo().args(tests).env("EVENKEEL_WRITE_REFERENCE", "1"))
}

/// Runs a tier, and keeps the times of its steps.
fn with_report(tier: impl FnOnce(&Parts) -> Result<()>) -> Result<()> {
    junit::clear()?;
    let parts = Parts::default();
    let outcome = tier(&parts);
    junit::keep("steps", &junit::report("steps", &steps::finished()))?;
    eprintln!("\nThe times of all steps and tests are in {}", junit::folder().display());
    outcome.and(parts.end())
}

pub fn for_any_test() -> Result<()> {
    setup::for_slow_tests().and_then(|()| guests::make())
}

/// Gets what the tests need while they are built. Returns the slowness of this machine.
pub fn prepare(make_guests: fn() -> Result<()>) -> Result<f64> {
    setup::require_root()?;
    old_labs::remove();
    check_room()?;
    let get = || setup::for_tests().and_then(|()| console::build_if_old()).and_then(|()| make_guests());
    let (built, got) = together(programs::build_tests, get);
    built.and(got)?;
    speed::slowness()
}

/// `also` runs in the processors' spare time, after the simulations.
fn each_change(parts: &Parts, slowness: f64, also: impl FnOnce() + Send) -> Result<()> {
    let mut decisions = Run::filtered("decisions", &tiers::decisions(&tiers::each_change()), slowness)?;
    if !changes::touch(workspace(), &tiers::DECISIONS.map(|name| format!("crates/{name}"))) {
        decisions.command.env("EVENKEEL_SCHEDULES_PERCENT", USUAL_SCHEDULES_PERCENT);
    }
    let mut programs = Run::filtered("programs", &tiers::programs(&tiers::each_change()), slowness)?;
    programs.command.env("EV_TEST_GUESTS", guests::SMALL);
    together(
        || parts.run("running the tests of programs, and one scenario for each kind of fault", 540, || programs.show()),
        || {
            parts.run("running the tests of decisions, and simulations", 150, || decisions.by(in_spare_time));
            also();
        },
    );
    Ok(())
}

fn all_but_long(parts: &Parts) -> Result<()> {
    Need::Tracking.require("--all")?;
    needs::require_public(&target(), "--all")?;
    let (slowness, first_seed) = (prepare(for_any_test)?, first_seed()?);
    let mut decisions = Run::filtered("decisions", &tiers::decisions(&tiers::all()), slowness)?;
    decisions.command.env(FIRST_SEED, &first_seed);
    // To list tests needs the lock that the documentation holds later.
    let programs = Run::filtered("programs", &tiers::programs(&tiers::all()), slowness)?;
    together(
        || parts.run("running the tests of programs, and the scenarios", 12_000, || programs.show()),
        || {
            let name = format!("running the tests of decisions, and simulations with {FIRST_SEED}={first_seed}");
            parts.run(&name, 1_200, || decisions.by(in_spare_time));
            parts.run("building the code's documentation", 400, document);
        },
    );
    Ok(())
}

fn long(parts: &Parts) -> Result<()> {
    Need::Tracking.require("--long")?;
    Need::Node.require("--long")?;
    needs::require_public(&target(), "--long")?;
    let slowness = prepare(for_any_test)?;
    parts.run("checking dependencies for known vulnerabilities", 300, advisories::check);
    let programs = prepare_long(|_| true)?;
    let mut run = Run::filtered("long", &tiers::long(), slowness)?;
    run.command.env("EV_TEST_PROGRAMS", programs);
    parts.run("running the long tests with optimised programs", 4_200, || run.show());
    Ok(())
}

/// Builds what the long tests install. `is_due` says whether a test of a module will run. Returns the folder of the optimised programs.
pub fn prepare_long(is_due: impl Fn(&str) -> bool) -> Result<PathBuf> {
    guests::machine::ensure()?;
    if is_due("upgrades::") {
        released::ensure()?;
    }
    if is_due("installer::") {
        packaging::build_with_image(Build::Release, &Repository::default())?;
    } else {
        packaging::build(Build::Release, &Repository::default())?;
    }
    Build::Release.programs(&["ev-lab"])
}

/// The variable with the first seed of each simulation.
pub const FIRST_SEED: &str = "EVENKEEL_FIRST_SEED";

/// A seed that no earlier run has used, unless the caller has set one.
pub fn first_seed() -> Result<String> {
    let new = SystemTime::now().duration_since(UNIX_EPOCH)?.as_secs() * 1_000_000;
    Ok(std::env::var(FIRST_SEED).unwrap_or_else(|_| new.to_string()))
}

/// A check uses the macros and build scripts that were built for the tests. It locks their folder, so it must start after the tests.
fn checker(command: &str) -> Command {
    let mut cargo = cargo();
    cargo.args([command, "--workspace", "--quiet"]);
    cargo
}

pub fn check_format() -> Result<()> {
    show(cargo().args(["fmt", "--all", "--check"]))
}

pub fn lint() -> Result<()> {
    in_spare_time(checker("clippy").args(["--all-targets", "--keep-going", "--", "--deny", "warnings"]))
}

/// No build of all tests has these, because the library replaces `mmap`.
pub fn test_tracking_library() -> Result<()> {
    show(cargo().args(["test", "--package", "ev-ramtrack", "--lib"]))
}

/// Fails when the documentation links to something that does not exist.
pub fn document() -> Result<()> {
    in_spare_time(checker("doc").args(["--no-deps", "--keep-going"]).env("RUSTDOCFLAGS", "--deny warnings"))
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
