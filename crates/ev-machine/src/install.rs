//! `ev-machine install`: looks at the machine, gets the answers from a file or a person, and installs.

mod answer_file;
mod drives;
mod network;
mod plan;
mod questions;
mod steps;
mod survey;
mod system;

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};

use self::drives::Content;
use self::plan::{Machine, Plan};
use crate::encryption::KEY_FILE;
use crate::program;
use crate::terminal::{self, say};

/// An unattended installation shows its plan for this long.
const TIME_TO_CANCEL: Duration = Duration::from_secs(10);

pub fn run() -> Result<()> {
    ensure!(Path::new(steps::SYSTEM).exists(), "this command works only after a boot from the installer image");
    say(concat!("Evenkeel ", env!("CARGO_PKG_VERSION"), " installer\n\nChecking the image and looking at the drives."));
    if let Err(error) = attempt() {
        say(&format!("\nThe installation has failed: {error:#}"));
        terminal::forget_keys();
        // systemd starts this program again.
        terminal::line("\nAlt+F2 shows a shell. Press Enter to begin again. ")?;
    }
    Ok(())
}

fn attempt() -> Result<()> {
    steps::check_image()?;
    steps::release()?;
    let (machine, answer_file) = survey::look()?;
    say(&format!("\n{}", drives::table(&machine.drives)));
    let unattended = answer_file.and_then(|text| text.map(|text| answer_file::plan(&text, &machine)).transpose());
    match unattended.context("The answer file can't be used") {
        Ok(Some(plan)) => {
            say(&format!("{plan}\nThis begins in {} s. To cancel, switch the machine off.", TIME_TO_CANCEL.as_secs()));
            std::thread::sleep(TIME_TO_CANCEL);
            install(&machine, &plan)?;
        }
        Ok(None) => with_person(&machine)?,
        Err(error) => {
            say(&format!("{error:#}\nNothing was erased. Correct the file and press Ctrl+C, or answer here.\n"));
            with_person(&machine)?;
        }
    }
    program::run(&["systemctl", "reboot"])?;
    // The screen keeps its text until the machine restarts.
    loop {
        std::thread::park();
    }
}

fn with_person(machine: &Machine) -> Result<()> {
    install(machine, &questions::ask_all(machine)?)?;
    terminal::forget_keys();
    terminal::line("\nPress Enter to restart. ").map(drop)
}

fn install(machine: &Machine, plan: &Plan) -> Result<()> {
    plan.drives().try_for_each(survey::check_unchanged)?;
    let recovery_key = steps::install(plan)?;
    say(&format!(
        "\nEvenkeel is installed. After the restart, sign in as root: ssh root@{}",
        plan.network.address.addr()
    ));
    let mut others = machine.drives.iter().filter(|drive| plan.drives().all(|own| own != *drive));
    // The stick's menu starts no system if it finds two.
    say(if others.any(|drive| !matches!(drive.content, Content::Blank | Content::Data(_))) {
        "Remove the stick, because another drive may have an earlier Evenkeel."
    } else {
        "The stick can stay in."
    });
    if let Some(key) = recovery_key {
        say(&format!(
            "\nIf the TPM fails, only this recovery key unlocks the drives:\n\n  {key}\n\n\
             Keep it away from this machine. You can copy it from {KEY_FILE}."
        ));
    }
    Ok(())
}
