//! Everything a developer runs: `cargo xtask help`.

mod advisories;
mod arm64;
mod bench;
mod boot_loaders;
mod changes;
mod ci;
mod console;
mod container;
mod demo;
mod dependencies;
#[cfg(test)]
mod everrun;
mod faults;
mod fuzz;
mod guests;
mod image;
mod junit;
mod kvm;
mod needs;
mod net_snmp;
mod nextest;
mod old_labs;
mod packages;
mod packaging;
mod programs;
mod prometheus;
mod python;
mod release;
mod released;
mod repository;
mod reproducible;
mod run;
mod sbom;
mod second_qemu;
mod second_restic;
mod setup;
mod soak;
mod speed;
mod steps;
mod tidy;
mod tiers;
mod typescript;

use std::process::ExitCode;
use std::time::Instant;

use clap::{Parser, Subcommand};

use crate::ci::Selection;
use crate::programs::Build;

#[derive(Parser)]
#[command(name = "cargo xtask", about = "Everything a developer of Evenkeel runs")]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Install what is missing on this machine: Debian packages, cargo-nextest, a second QEMU
    Setup,
    /// Make the guests of the tests and the demo (cached below target/guests)
    Guests {
        /// Also build the packages of earlier releases, which long tests upgrade
        #[arg(long)]
        released: bool,
    },
    /// Set up, build, and run the tests that each change must pass
    Test {
        /// Run all tests but the long ones, with new seeds for the simulations. On two processors it takes about three hours
        #[arg(long)]
        all: bool,
        /// Run the long tests, as before a release: many busy guests, the packages, twenty snapshots. It takes about 90 minutes
        #[arg(long, conflicts_with_all = ["all", "kvm", "nextest"])]
        long: bool,
        /// Run the tests that need KVM or VLANs. If this machine's KVM can't run them, an emulated machine does, which takes hours
        #[arg(long, conflicts_with = "all")]
        kvm: bool,
        /// Run only the tests that these arguments select. Passed on to `cargo nextest run`, such as `-E 'package(ev-core)'` or `-E 'test(takeover)'`
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        nextest: Vec<String>,
    },
    /// Show what Evenkeel does: hosts are killed while clients use a guest at Level 3 and a database at Level 2
    Demo {
        /// Number of hosts to kill at each level, in turn
        #[arg(long, default_value_t = 2)]
        rounds: u32,
        /// Kill nothing, but keep a pool with three VMs. You open its console in your browser, and kill hosts yourself
        #[arg(long, conflicts_with_all = ["rounds", "lose_a_row"])]
        stay: bool,
        /// Delete one acknowledged row, to see that the demo notices the loss and fails
        #[arg(long)]
        lose_a_row: bool,
        /// Show Level 3 under KVM. If this machine's KVM can't run a guest, an emulated machine does
        #[arg(long, conflicts_with_all = ["stay", "lose_a_row"])]
        kvm: bool,
    },
    /// Bring about every fault that Evenkeel promises to survive, and print what became of the guest. It takes about two hours
    Faults {
        /// Only faults whose names contain these words
        #[arg(default_value = "", hide_default_value = true)]
        words: String,
        /// Only at this level of protection
        #[arg(long, value_parser = clap::value_parser!(u8).range(1..=3))]
        level: Option<u8>,
        #[arg(long, value_enum, default_value_t = bench::Output::Table)]
        output: bench::Output,
    },
    /// Mix random operations with power cuts, dead drives and bad links, and check that nothing is lost
    Soak {
        /// No round begins after this time
        #[arg(long, default_value_t = 15, value_parser = clap::value_parser!(u64).range(1..=100_000))]
        minutes: u64,
        /// Determines the operations and the faults
        #[arg(long, default_value_t = 1)]
        seed: u64,
    },
    /// Search for input that makes a parser panic or hang
    Fuzz {
        /// How long each target runs
        #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u64).range(1..=100_000))]
        minutes: u64,
        /// Only these targets. They are the files in fuzz/fuzz_targets
        targets: Vec<String>,
    },
    /// Measure speed, pauses and costs
    Bench {
        #[command(subcommand)]
        bench: bench::Bench,
        /// Measure the build of the tests and the demo. That saves a build, but users get faster programs
        #[arg(long, global = true)]
        test_build: bool,
    },
    /// Build the console for browsers, which evd then serves. It needs Node 26
    Console,
    /// Take the pictures of the console in the documents again. Run it after a change that they should show
    Pictures,
    /// Write the references of commands, settings and alerts in docs/reference again, from the programs
    Reference,
    /// Build the Debian packages, the container archives, the manual, the list of dependencies and their signed checksums into target/packages, and a signed apt repository. Built on Debian 12, they are for Debian 12 and 13
    Package {
        #[command(flatten)]
        repository: repository::Repository,
        /// Also make the installer image: a Debian 13 with the packages, for a stick or a virtual CD
        #[arg(long)]
        image: bool,
        /// Pack the build of the tests. That saves a build, but the packages are only good for scenarios
        #[arg(long, conflicts_with_all = ["folder", "url", "key"])]
        test_build: bool,
    },
    /// Run each test of each tier that has no result for these sources yet. It takes a day, and continues after Ctrl+C
    Release(release::Release),
    /// Run what continuous integration runs: format, licences, lints, tests
    Ci,
    /// Check licences, bans and sources of dependencies by deny.toml
    Deny,
    /// Check sizes of files and functions, first lines, imports, and leftovers
    Tidy,
}

fn main() -> ExitCode {
    let start = Instant::now();
    let result = match Arguments::parse().command {
        Command::Setup => setup::for_tests().and_then(|()| setup::for_slow_tests()),
        Command::Guests { released } => setup::run()
            .and_then(|()| guests::make())
            .and_then(|()| guests::machine::ensure())
            .and_then(|()| if released { released::ensure() } else { Ok(()) }),
        Command::Test { kvm: true, nextest, .. } => ci::test(Selection::Kvm(&nextest)),
        Command::Test { nextest, .. } if !nextest.is_empty() => ci::test(Selection::By(&nextest)),
        Command::Test { long: true, .. } => ci::test(Selection::Long),
        Command::Test { all: true, .. } => ci::test(Selection::All),
        Command::Test { .. } => ci::test(Selection::EachChange),
        Command::Demo { stay: true, .. } => demo::stay(),
        Command::Demo { kvm: true, rounds, .. } => demo::under_kvm(rounds),
        Command::Demo { rounds, lose_a_row, .. } => demo::run(rounds, lose_a_row),
        Command::Faults { words, level, output } => faults::run(&words, level, output),
        Command::Soak { minutes, seed } => soak::run(minutes, seed),
        Command::Fuzz { minutes, targets } => fuzz::run(minutes, &targets),
        Command::Bench { bench, test_build } => {
            bench::run(&bench, if test_build { Build::Shared } else { Build::Release })
        }
        Command::Console => console::build(),
        Command::Pictures => demo::take_pictures(),
        Command::Reference => ci::write_reference(),
        Command::Package { repository, image, test_build } => {
            let build = if test_build { Build::Shared } else { Build::Release };
            if image {
                packaging::build_with_image(build, &repository)
            } else {
                packaging::build(build, &repository).map(drop)
            }
        }
        Command::Release(release) => release.run(),
        Command::Ci => ci::all(),
        Command::Deny => dependencies::check(),
        Command::Tidy => tidy::run(),
    };
    if let Some(summary) = steps::summary(start) {
        eprint!("\n{summary}");
    }
    match result {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("error: {error:#}");
            ExitCode::FAILURE
        }
    }
}
