//! `cargo xtask soak`: random operations and faults against the real programs. The run itself is `tests/src/bin/ev-soak/`.

use anyhow::{Context, Result};

use crate::programs::Build;
use crate::run::show;
use crate::steps::step;
use crate::{guests, kvm, setup, speed};

/// Sets up, builds, and runs rounds until the time is over. Fails at the first check that does not hold.
pub fn run(minutes: u64, seed: u64) -> Result<()> {
    setup::run()?;
    guests::make_small()?;
    Build::Shared.programs(&["ev-soak"])?;
    built(minutes, seed, speed::slowness()?)
}

/// The same, when all is built.
pub fn built(minutes: u64, seed: u64, slowness: f64) -> Result<()> {
    let mut soak = kvm::without_useless_device(&Build::Shared.folder().join("ev-soak"));
    soak.args([minutes, seed].map(|number| number.to_string())).env(ev_pace::SLOWNESS_VARIABLE, slowness.to_string());
    step("mixing random operations with faults", minutes * 60 + 60, || show(&mut soak))
        .with_context(|| format!("to make the same choices again: cargo xtask soak --minutes {minutes} --seed {seed}"))
}
