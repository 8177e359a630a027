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

pub fn is_due() -> bool {
    Path::new(LIST).exists()
}

/// Each device with its final name. `used` is the text of `fstab` and `crypttab`.
/// A partition that the list has lost would keep its first name, and the installer could erase its replicas.
fn names<'a>(list: &'a str, used: &str) -> Option<Vec<(&'a str, &'a str)>> {
    let names: Vec<(&str, &str)> = list.lines().map(|line| line.split_once(' ')).collect::<Option<_>>()?;
    let mut partitions = used.split_whitespace().filter(|word| word.starts_with("/dev/disk/by-partuuid/"));
    let is_whole = partitions.all(|one| names.iter().any(|(device, _)| *device == one))
        && names.iter().all(|(_, name)| name.starts_with(NAME_PREFIX) && *name != UNFINISHED);
    is_whole.then_some(names)
}

pub fn run() -> Result<()> {
    if !fs::exists(LIST)? {
        return Ok(());
    }
    let read = |path: &str| {
        fs::read(path).map(|bytes| ev_image::decode_text(&bytes)).with_context(|| format!("cannot read {path}"))
    };
    let (list, used) = (read(LIST)?, [read("/etc/fstab")?, read("/etc/crypttab")?].join("\n"));
    for (device, name) in names(&list, &used).with_context(|| format!("{LIST} is damaged: install again"))? {
        run_program(&["udevadm", "wait", "--timeout=90", device])
            .with_context(|| format!("the drive with {name} is missing. Connect it, or install again"))?;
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_is_cut_anywhere_leaves_no_partition_unfinished() {
        let used = "/dev/disk/by-partuuid/a / ext4\nevenkeel_vms /dev/disk/by-partuuid/b none";
        let list = "/dev/disk/by-partuuid/a evenkeel-system\n/dev/disk/by-partuuid/b evenkeel-vms\n";
        assert_eq!(names(list, used).unwrap().len(), 2);
        for length in 0..list.len() - "vms\n".len() {
            assert_eq!(names(&list[..length], used), None, "{length}");
        }
    }
}
