//! What benchmarks in a lab have in common: their build, and a program that prints what it has measured.

use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};

use crate::{guests, kvm, setup, speed};

/// Makes the guests, and builds all that runs in a lab.
pub fn build() -> Result<()> {
    setup::run()?;
    guests::make()?;
    build_programs()
}

/// Builds the product, and all programs that measure it.
pub fn build_programs() -> Result<()> {
    super::build()
        .programs(&[
            "ev-checkpoints",
            "ev-failover",
            "ev-guest-speed",
            "ev-imports",
            "ev-lab",
            "ev-moves",
            "ev-peers",
            "ev-standby",
            "ev-watched",
        ])
        .map(drop)
}

/// A program of `tests/src/bin`, with deadlines that follow the speed of this machine.
pub fn program(name: &str) -> Result<Command> {
    let mut program = kvm::without_useless_device(&super::build().folder().join(name));
    program.env(ev_pace::SLOWNESS_VARIABLE, speed::slowness()?.to_string());
    Ok(program)
}

/// What the command prints.
pub fn printed(command: &mut Command) -> Result<String> {
    let child = command.stdout(Stdio::piped()).spawn().with_context(|| format!("starting {command:?}"))?;
    let result = child.wait_with_output()?;
    ensure!(result.status.success(), "the measuring failed ({}); its messages above say why", result.status);
    String::from_utf8(result.stdout).context("reading what was measured")
}
