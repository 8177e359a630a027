//! Builds the programs. All commands but `package` and `bench` use one build, so none of them compiles a crate again (ADR 64).

use std::path::PathBuf;
use std::process::Command;

use anyhow::Result;

use crate::run::{cargo, show, target};
use crate::steps::step;
use crate::{console, reproducible};

/// The programs of the product.
pub const PROGRAMS: [&str; 7] = ["ev", "ev-am", "ev-backup", "ev-machine", "ev-quorumd", "ev-usb", "evd"];

/// Makes a build of programs use the same crates as a build of the tests. The example says why.
const AS_FOR_TESTS: [&str; 2] = ["--example", "test-features"];

/// How the programs are compiled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Build {
    /// As for the tests. Only the code that guests wait for is optimised.
    Shared,
    /// As users get them.
    Release,
}

impl Build {
    /// Where the programs are.
    pub fn folder(self) -> PathBuf {
        target().join(if self == Self::Shared { "debug" } else { "release" })
    }

    /// `cargo build` or `cargo test` for this build.
    pub fn cargo(self, command: &str) -> Command {
        let mut cargo = if self == Self::Release { reproducible::cargo_without_paths() } else { cargo() };
        cargo.arg(command).args((self == Self::Release).then_some("--release"));
        cargo
    }

    /// Builds the programs of the product, and these programs that run them in a lab. Returns their folder.
    pub fn programs(self, runners: &[&str]) -> Result<PathBuf> {
        let (name, usual_s) = match self {
            Self::Shared => ("building the programs", 180),
            Self::Release => ("building the programs, optimised", 1_500),
        };
        console::make_folder()?;
        step(name, usual_s, || {
            let mut build = self.cargo("build");
            build.arg("--workspace").args(PROGRAMS.iter().chain(runners).flat_map(|name| ["--bin", *name]));
            show(if self == Self::Shared { build.args(AS_FOR_TESTS) } else { &mut build })?;
            self.tracking_library()
        })?;
        Ok(self.folder())
    }

    /// Builds an example, and returns its path. For a single package, Cargo would choose other features and build its dependencies again.
    pub fn example(self, name: &str) -> Result<PathBuf> {
        show(self.cargo("build").args(["--workspace", "--example", name]))?;
        Ok(self.folder().join("examples").join(name))
    }

    /// Builds one program of the product, and returns its path.
    pub fn program(self, name: &str) -> Result<PathBuf> {
        let mut build = self.cargo("build");
        build.args(["--workspace", "--bin", name]).args(AS_FOR_TESTS);
        show(&mut build).map(|()| self.folder().join(name))
    }

    /// Builds the library that QEMU loads. No program links it, so no other build makes it.
    fn tracking_library(self) -> Result<()> {
        show(self.cargo("build").args(["--package", "ev-ramtrack"]))
    }
}

/// Builds all tests, and the programs that they run.
pub fn build_tests() -> Result<()> {
    console::make_folder()?;
    step("building programs and tests", 360, || {
        show(cargo().args(["test", "--workspace", "--no-run", "--message-format", "short"]))?;
        Build::Shared.tracking_library()
    })
}
