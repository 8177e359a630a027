//! `cargo xtask demo`: shows on one machine what the product does. The story itself is `tests/src/bin/ev-demo/`.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Result;

use crate::needs::Need;
use crate::programs::Build;
use crate::run::{show, together, workspace};
use crate::steps::step;
use crate::{console, guests, kvm, second_qemu, setup, speed};

/// Where the pictures are that README.md and `docs/user/console.md` show.
const PICTURES: &str = "docs/user/pictures";

/// Gets the packages and the tiny guest, and does `also`, while the programs are built. Returns the folder of the programs.
fn prepare(runners: &[&str], also: impl FnOnce() -> Result<()> + Send) -> Result<PathBuf> {
    setup::require_root()?;
    let get = || setup::for_lab().and_then(|()| guests::make_tiny()).and_then(|()| also());
    let (programs, got) = together(|| Build::Shared.programs(runners), get);
    got.and(programs)
}

/// Sets up, builds, and keeps a pool for a person to click through.
pub fn stay() -> Result<()> {
    Need::Tracking.require("--stay")?;
    if let Some(why) = Need::Node.why_not() {
        eprintln!("The pool will have no console, because {why}. The command ev can do everything.");
    }
    let programs = prepare(&["ev-demo", "ev-lab"], console::build_if_old)?;
    show(demo(&programs)?.arg("stay"))
}

/// Sets up, builds, and takes the pictures of the console again.
pub fn take_pictures() -> Result<()> {
    let programs = prepare(&["ev-demo", "ev-lab"], console::require)?;
    let folder = workspace().join(PICTURES);
    fs::create_dir_all(&folder)?;
    step("taking pictures of the console while a host dies", 180, || {
        show(demo(&programs)?.arg("pictures").arg(&folder))
    })?;
    eprintln!("    Look at the pictures in {PICTURES} before you commit them.");
    Ok(())
}

/// Sets up, builds, and runs the story; fails if anything acknowledged was lost. Level 3 comes first, and needs least.
pub fn run(rounds: u32, lose_a_row: bool) -> Result<()> {
    let why_emulated = Need::Tracking.why_not().filter(|_| !lose_a_row);
    if let Some(why) = why_emulated {
        eprintln!(
            "{why}.\nSo the demo shows Level 3 in an emulated machine with a newer Linux. That takes much longer."
        );
    }
    let programs = prepare(&["ev-demo"], || why_emulated.map_or(Ok(()), |_| second_qemu::ensure()))?;
    let rounds = rounds.to_string();
    if why_emulated.is_some() {
        kvm::demo(&programs, &[&rounds, "kvm"])?;
    } else if !lose_a_row {
        let mut demo = demo(&programs)?;
        step("Level 3: hosts die under a guest and its client", 40, || show(demo.args([&rounds, "level-3"])))?;
    }
    setup::for_guests()?;
    guests::make_debian()?;
    let mut demo = demo(&programs)?;
    step("Level 2: hosts die under a database and its client", 90, || {
        show(demo.arg(&rounds).args(lose_a_row.then_some("lose-a-row")))
    })
}

/// Sets up, builds, and runs the story's Level 3 part under KVM.
pub fn under_kvm(rounds: u32) -> Result<()> {
    kvm::demo(&prepare(&["ev-demo"], second_qemu::ensure)?, &[&rounds.to_string(), "kvm"])
}

/// The program, with deadlines that follow the speed of this machine.
fn demo(programs: &Path) -> Result<Command> {
    let mut demo = Command::new(programs.join("ev-demo"));
    demo.env(ev_pace::SLOWNESS_VARIABLE, speed::slowness()?.to_string());
    Ok(demo)
}
