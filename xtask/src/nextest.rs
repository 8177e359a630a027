//! Runs tests with cargo-nextest, keeps their times, and lists those that this machine can't run.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use serde_json::Value;

use crate::junit::{self, Case};
use crate::kvm;
use crate::needs::{self, NotRun, Test};
use crate::run::{by_lines, cargo, show, target, workspace};

/// An exit code of cargo-nextest.
const A_TEST_HAS_FAILED: i32 = 100;
/// Without this option, a setting of cargo-nextest could hide tests.
pub const UNFILTERED: &str = "--ignore-default-filter";

/// One run of cargo-nextest.
#[derive(Debug)]
pub struct Run {
    /// A profile of `.config/nextest.toml`. The JUnit file gets its name.
    profile: &'static str,
    pub command: Command,
    not_run: NotRun,
}

impl Run {
    /// The tests that these arguments of cargo-nextest select. `slowness` is that of this machine: see [`crate::speed`].
    pub fn of(profile: &'static str, arguments: &[String], slowness: f64) -> Result<Self> {
        let arguments = in_workspace(arguments);
        let not_run = NotRun::of(&needs::list(&selecting(&arguments))?);
        let has_separator = arguments.iter().any(|text| text == "--");
        let mut command = kvm::without_useless_device(Path::new(cargo().get_program()));
        command.current_dir(workspace());
        command.args(["nextest", "run"]).args(&arguments).args((!has_separator).then_some("--")).args(not_run.skips());
        command.env("NEXTEST_PROFILE", profile).env(ev_pace::SLOWNESS_VARIABLE, slowness.to_string());
        // Otherwise tests build the tracking library, and wait for the lock that the lints hold.
        command.env("EV_TEST_LIBRARY_IS_BUILT", "1");
        Ok(Self { profile, command, not_run })
    }

    /// The tests that this filter of cargo-nextest selects.
    pub fn filtered(profile: &'static str, filter: &str, slowness: f64) -> Result<Self> {
        Self::of(profile, &["--filterset", filter].map(str::to_owned), slowness)
    }

    pub fn exactly(profile: &'static str, tests: &[Test], slowness: f64) -> Result<Self> {
        let filter = |Test { name, package, binary, .. }: &Test| {
            ["--filterset".to_owned(), format!("test(={name}) & package(={package}) & binary(={binary})")]
        };
        Self::of(profile, &tests.iter().flat_map(filter).chain([UNFILTERED.to_owned()]).collect::<Vec<_>>(), slowness)
    }

    /// Runs the tests, and gives each one to `take` as soon as it has ended. A failed test is no error, and `target/failures` gets its output.
    pub fn each(mut self, mut take: impl FnMut(Case) -> Result<()>) -> Result<()> {
        // Without `-plus`, the results of a program would come only after its last test.
        self.command.env("NEXTEST_EXPERIMENTAL_LIBTEST_JSON", "1").env("NEXTEST_MESSAGE_FORMAT", "libtest-json-plus");
        self.command.env("NEXTEST_RETRIES", "0");
        let failures = target().join("failures");
        self.by(|command| {
            let status = by_lines(command, |line| ended(line, &failures)?.map_or(Ok(()), &mut take))?;
            ensure!(matches!(status.code(), Some(0 | A_TEST_HAS_FAILED)), "cargo nextest has failed ({status})");
            Ok(())
        })
    }

    /// Runs the tests with their output on ours.
    pub fn show(self) -> Result<()> {
        self.by(show)
    }

    /// Runs the tests by `run`.
    pub fn by(mut self, run: impl FnOnce(&mut Command) -> Result<()>) -> Result<()> {
        let outcome = run(&mut self.command);
        eprint!("{}", self.not_run.report());
        let written = workspace().join("target/nextest").join(self.profile).join("junit.xml");
        if written.exists() {
            junit::keep(self.profile, &fs::read_to_string(&written)?)?;
            fs::remove_file(&written).with_context(|| format!("removing {}", written.display()))?;
        }
        outcome
    }
}

/// The test whose end a line of cargo-nextest reports, with the name of [`Test::full_name`]. If it has failed, its output is
/// saved in the folder `failures`.
fn ended(line: &str, failures: &Path) -> Result<Option<Case>> {
    let said: Value = serde_json::from_str(line).with_context(|| format!("reading {line:?}"))?;
    if let (Some(name), Some(output)) = (said["name"].as_str(), said["stdout"].as_str()) {
        let file = failures.join(name.replace(|letter: char| !letter.is_alphanumeric() && letter != '_', "-") + ".log");
        let written = fs::create_dir_all(failures).and_then(|()| fs::write(&file, output));
        // The result must be kept also without the output.
        written.unwrap_or_else(|error| eprintln!("    writing {}: {error}", file.display()));
    }
    let case = |(name, took_s): (&str, f64)| Case {
        name: name.replace('$', " "),
        took: Duration::from_secs_f64(took_s),
        has_passed: said["event"] == "ok",
    };
    Ok(said["name"].as_str().zip(said["exec_time"].as_f64()).map(case))
}

/// These arguments of cargo-nextest, for all packages unless they name one. Cargo ignores `-p` beside `--workspace`.
pub fn in_workspace(arguments: &[String]) -> Vec<String> {
    let names_package = arguments.iter().any(|text| text.starts_with("-p") || text.starts_with("--package"));
    (!names_package).then(|| "--workspace".to_owned()).into_iter().chain(arguments.iter().cloned()).collect()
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_output_of_a_failed_test_is_saved_at_once() {
        let folder = tempfile::tempdir().unwrap();
        let line =
            r#"{"type":"test","event":"failed","name":"evd::daemons$a::b","exec_time":1.5,"stdout":"it broke\n"}"#;
        let case = ended(line, folder.path()).unwrap().unwrap();
        assert_eq!((case.name.as_str(), case.has_passed), ("evd::daemons a::b", false));
        assert_eq!(fs::read_to_string(folder.path().join("evd--daemons-a--b.log")).unwrap(), "it broke\n");
    }

    #[test]
    fn options_that_only_say_how_to_run_tests_do_not_reach_the_listing() {
        let kept = |line: &str| selecting(&line.split(' ').map(str::to_owned).collect::<Vec<_>>()).join(" ");
        assert_eq!(kept("--workspace --no-fail-fast -E test(ram) -j 1"), "--workspace -E test(ram)");
        assert_eq!(kept("--package=ev-vm takeover --no-capture"), "--package=ev-vm takeover");
    }
}
