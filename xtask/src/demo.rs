//! `cargo xtask demo`: shows on one machine what the product does. The story itself is `tests/src/bin/ev-demo/`.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::Result;

use crate::run::{show, workspace};
use crate::steps::step;
use crate::{ci, console, guests, kvm, second_qemu, setup, speed};

/// Where the pictures are that README.md and `docs/user/console.md` show.
const PICTURES: &str = "docs/user/pictures";

/// Sets up, builds, and keeps a pool for a person to click through.
pub fn stay() -> Result<()> {
    setup::run()?;
    guests::make_small()?;
    let programs = ci::build_release(&["ev-demo", "ev-lab"])?;
    show(demo(&programs)?.arg("stay"))
}

/// Sets up, builds, and takes the pictures of the console again.
pub fn take_pictures() -> Result<()> {
    setup::run()?;
    console::require()?;
    guests::make_small()?;
    let programs = ci::build_release(&["ev-demo", "ev-lab"])?;
    let folder = workspace().join(PICTURES);
    fs::create_dir_all(&folder)?;
    step("taking pictures of the console while a host dies", 180, || {
        show(demo(&programs)?.arg("pictures").arg(&folder))
    })?;
    eprintln!("    Look at the pictures in {PICTURES} before you commit them.");
    Ok(())
}

/// Sets up, builds, and runs the story; fails if anything acknowledged was lost.
pub fn run(rounds: u32, lose_a_row: bool) -> Result<()> {
    setup::run()?;
    guests::make()?;
    let programs = ci::build_release(&["ev-demo"])?;
    let mut demo = demo(&programs)?;
    step("running two hosts, a quorum server, guests and clients while hosts die", 230, || {
        show(demo.arg(rounds.to_string()).args(lose_a_row.then_some("lose-a-row")))
    })
}

/// Sets up, builds, and runs the story's Level 3 part under KVM.
pub fn under_kvm(rounds: u32) -> Result<()> {
    setup::run()?;
    second_qemu::ensure()?;
    guests::make_small()?;
    kvm::demo(&ci::build_debug(&["ev-demo"])?, &[&rounds.to_string(), "kvm"])
}

/// The program, with deadlines that follow the speed of this machine.
fn demo(programs: &Path) -> Result<Command> {
    let mut demo = Command::new(programs.join("ev-demo"));
    demo.env(ev_pace::SLOWNESS_VARIABLE, speed::slowness()?.to_string());
    Ok(demo)
}
