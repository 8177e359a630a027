//! Finds the control group of a process, and whether it keeps the process's memory out of swap (proc(5), cgroups(7)).

use std::fs;
use std::path::{Path, PathBuf};

/// The file of a group that limits its swap.
pub const SWAP_LIMIT: &str = "memory.swap.max";

/// Where the hierarchy of version 2 is mounted, by the text of `/proc/self/mountinfo`.
#[must_use]
pub fn root(mounts: &str) -> Option<&str> {
    mounts.lines().find_map(|line| {
        let (before, after) = line.split_once(" - ")?;
        after.starts_with("cgroup2 ").then(|| before.split(' ').nth(4))?
    })
}

/// A process's group below the [`root`], by the text of its file `cgroup` in `/proc`.
#[must_use]
pub fn below_root(groups: &str) -> Option<&Path> {
    groups.lines().find_map(|line| line.strip_prefix("0::/")).map(Path::new)
}

fn of_process(process: u32) -> Option<PathBuf> {
    let mounts = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let groups = fs::read_to_string(format!("/proc/{process}/cgroup")).ok()?;
    Some(Path::new(root(&mounts)?).join(below_root(&groups)?))
}

/// Whether Linux may swap the memory of this process, because no control group forbids it.
#[must_use]
pub fn may_be_swapped(process: u32) -> bool {
    let forbids = |group: &Path| fs::read_to_string(group.join(SWAP_LIMIT)).is_ok_and(|limit| limit.trim() == "0");
    !of_process(process).is_some_and(|own| own.ancestors().any(forbids))
}
