//! A CD with Debian's installer, and the system that the lab's client serves to it.

use std::process::Command;

use anyhow::Result;

use super::cache::{self, Inputs};
use crate::run::{quiet, workspace};

const SCRIPT: &str = "xtask/src/guests/debian_cd.sh";
const CLIENT: &str = "10.10.3.200";

/// `target/guests/debian-cd`.
pub fn ensure() -> Result<()> {
    let image = super::debian::image_name()?;
    let files = [workspace().join(SCRIPT), super::folder().join(&image)];
    let inputs = Inputs::default().path(SCRIPT)?.text(&image);
    cache::ensure("debian-cd", &inputs, |folder| {
        quiet(Command::new("sh").args(files).arg(CLIENT).current_dir(folder)).map(drop)
    })
    .map(drop)
}
