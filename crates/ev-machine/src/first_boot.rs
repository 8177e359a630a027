//! Gives the partitions of a new system their final names, before any daemon can store something on them.
//!
//! Until then, each partition has the name [`UNFINISHED`]. So that name proves to the installer that the system on a drive has never run.

use std::fs;
use std::path::Path;

use anyhow::{Context, Result};

use crate::program::run as run_program;

pub const UNFINISHED: &str = "evenkeel-unfinished";
/// Of each file system and encrypted volume that the installer makes.
pub const LABEL: &str = "EVENKEEL";
/// How the final names begin.
pub const NAME_PREFIX: &str = "evenkeel-";
/// Has a line for each partition: its device and its final name. `evenkeel-first-boot.service` runs while the file exists.
pub const LIST: &str = "/etc/evenkeel/first-boot";

pub fn run() -> Result<()> {
    for line in fs::read_to_string(LIST).with_context(|| format!("cannot read {LIST}"))?.lines() {
        let (device, name) = line.split_once(' ').with_context(|| format!("{LIST} is damaged: install again"))?;
        run_program(&["udevadm", "wait", "--timeout=90", device])?;
        let place = run_program(&["lsblk", "--noheadings", "--nodeps", "--paths", "--output=PKNAME,PARTN", device])?;
        let (drive, number) = place.trim().split_once(' ').with_context(|| format!("{device} is no partition"))?;
        // Without the lock, udev could read half of the new table, and take the mounted partitions for gone.
        run_program(&[
            "sfdisk",
            "--lock",
            "--no-reread",
            "--no-tell-kernel",
            "--part-label",
            drive,
            number.trim(),
            name,
        ])?;
    }
    fs::remove_file(LIST)?;
    Ok(ev_storage::durable::sync_folder_of(Path::new(LIST))?)
}
