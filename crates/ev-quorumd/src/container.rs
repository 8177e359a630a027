//! The rules for a quorum server in its container (ADR 98).

use std::io::ErrorKind;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use anyhow::{Context, bail, ensure};

/// The container archive sets this variable.
const VARIABLE: &str = "EVENKEEL_CONTAINER";
/// File systems that end with the container or with the machine.
const VOLATILE: [&str; 2] = ["tmpfs", "ramfs"];

/// The container's own address is usually translated, so it is no default for an invitation.
pub const NAME_THE_ADDRESS: &str = "a container can't tell at which address the hosts reach it. Name the address of the machine on \
                                    which the container runs: ev-quorumd invite --address ADDRESS";

pub fn is_inside() -> bool {
    std::env::var_os(VARIABLE).is_some()
}

/// Refuses a state folder that the next container would not have, or that this user can't write to.
pub fn check_volume(state_dir: &Path) -> anyhow::Result<()> {
    let mounts = std::fs::read_to_string("/proc/self/mountinfo").context("reading /proc/self/mountinfo failed")?;
    let shown = state_dir.display();
    ensure!(
        is_on_volume(&mounts, state_dir),
        "{shown} is no volume, so the quorum server would forget its votes when the container is replaced. \
         Create the container again with a volume or a folder of the machine: --volume evenkeel-quorum:{shown}"
    );
    let trial = state_dir.join("writable");
    let written = std::fs::create_dir_all(state_dir).and_then(|()| std::fs::write(&trial, ""));
    match written.and_then(|()| std::fs::remove_file(&trial)) {
        Err(error) if error.kind() == ErrorKind::PermissionDenied => {
            let user = std::fs::metadata("/proc/self")?.uid();
            bail!(
                "user {user} can't write to the volume {shown}. Give its folder on the machine to that user: \
                 chown -R {user} FOLDER. Or run the container as the folder's owner: --user NUMBER"
            )
        }
        // Another command has removed its own trial at the same moment.
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        done => done.with_context(|| format!("writing to the volume {shown} failed")),
    }
}

/// `mounts` is the text of `/proc/self/mountinfo`.
fn is_on_volume(mounts: &str, folder: &Path) -> bool {
    let around = mounts.lines().filter_map(|line| {
        let (point, kind) = (line.split(' ').nth(4)?.replace("\\040", " "), line.split_once(" - ")?.1);
        folder.starts_with(&point).then_some((point, kind.split(' ').next()?))
    });
    // Of several mounts at one point, the last one is on top.
    around.max_by_key(|(point, _)| point.len()).is_some_and(|(point, kind)| point != "/" && !VOLATILE.contains(&kind))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lasting_mount_at_or_above_the_folder_is_a_volume() {
        let with = |mounts: &[(&str, &str)]| {
            let lines = [("/", "ext4")].iter().chain(mounts);
            let text: String = lines.map(|(at, kind)| format!("9 8 0:5 / {at} rw shared:1 - {kind} x rw\n")).collect();
            is_on_volume(&text, Path::new("/var/lib/a vote"))
        };
        assert!(with(&[("/var/lib/a\\040vote", "btrfs")]) && with(&[("/var", "tmpfs"), ("/var/lib", "ext4")]));
        assert!(!with(&[]) && !with(&[("/var/lib/a", "ext4")]) && !with(&[("/var/lib/a\\040vote/pools", "ext4")]));
        assert!(!with(&[("/var/lib", "ext4"), ("/var/lib", "tmpfs")]));
    }
}
