//! `ev-machine unlock`: opens and mounts the encrypted volumes, and gives the TPM a key for each. It can be cut off and repeated.

use std::path::Path;

use anyhow::{Context, Result, anyhow, bail, ensure};

use crate::encryption::{self, OPTIONS, PREFIX, State, Volume};
use crate::first_boot;
use crate::program::run;
use crate::terminal::{self, say};

const IF_BROKEN: &str = "If the drive is broken, see the manual's page encryption.md";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Tpm {
    Absent,
    Unlocks,
    Refuses,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Step {
    OpenByTpm,
    ProveKey,
    OpenByKey,
    /// While the old key is there, systemd finds that the same policy is enrolled already, and does nothing.
    RemoveTpmKey,
    Enrol,
}

/// A step that fails ends the work. The key of a TPM that refuses can be the last one that anybody has, if that TPM recovers.
fn steps(is_open: bool, tpm: Tpm) -> &'static [Step] {
    match (is_open, tpm) {
        (true, Tpm::Absent | Tpm::Unlocks) => &[],
        (true, Tpm::Refuses) => &[Step::ProveKey, Step::RemoveTpmKey, Step::Enrol],
        (false, Tpm::Unlocks) => &[Step::OpenByTpm],
        (false, Tpm::Absent) => &[Step::OpenByKey],
        (false, Tpm::Refuses) => &[Step::OpenByKey, Step::RemoveTpmKey, Step::Enrol],
    }
}

pub fn all() -> Result<()> {
    let (all, mut key) = (encryption::volumes()?, None);
    let mut failures = unlisted(&all)?;
    ensure!(all.len() + failures.len() > 0, "/etc/crypttab has no volume whose name begins with {PREFIX}");
    failures.extend(all.iter().filter_map(|volume| unlock(volume, &mut key).err()));
    let open: Vec<&Volume> = all.iter().filter(|volume| volume.state() == State::Open).collect();
    failures.extend(open.iter().filter_map(|volume| mount(volume).err()));
    if failures.is_empty() && first_boot::is_due() {
        first_boot::run()?;
    }
    // A host whose drive for VMs has failed can still vote, and serve VMs from the other host's replicas.
    if Path::new("/etc/evenkeel/evd.toml").exists() && run(&["mountpoint", "/var/lib/evenkeel"]).is_ok() {
        failures.extend(run(&["systemctl", "start", "evd"]).err());
    }
    let lines: String = failures.iter().map(|error| format!("\n  {error:#}")).collect();
    ensure!(lines.is_empty(), "not all drives are ready:{lines}");
    say("All drives are unlocked.");
    Ok(())
}

/// An error for each volume that only `/etc/fstab` has.
fn unlisted(all: &[Volume]) -> Result<Vec<anyhow::Error>> {
    let sources = run(&["findmnt", "--fstab", "--noheadings", "--output=SOURCE"])?;
    let names = sources.split_whitespace().filter_map(|source| source.strip_prefix("/dev/mapper/"));
    let lost = names.filter(|name| name.starts_with(PREFIX) && all.iter().all(|volume| volume.name != *name));
    Ok(lost
        .map(|name| anyhow!("add this to /etc/crypttab, with the UUID from lsblk --fs: {name} UUID=... none {OPTIONS}"))
        .collect())
}

/// `key` keeps the person's answer for the next volume.
fn unlock(volume: &Volume, key: &mut Option<String>) -> Result<()> {
    let (Volume { name, device }, state) = (volume, volume.state());
    ensure!(state != State::Missing, "the drive of {name} is missing: {device}. {IF_BROKEN}");
    ensure!(volume.has_header(), "the header of {name} on {device} can't be read, so no key unlocks it. {IF_BROKEN}");
    let tpm = match encryption::has_tpm() {
        false => Tpm::Absent,
        true if volume.accepts_tpm() => Tpm::Unlocks,
        true => Tpm::Refuses,
    };
    let mut ask = || match key {
        Some(key) => anyhow::Ok(key.clone()),
        None => Ok(key.insert(encryption::as_stored(&terminal::line("Recovery key: ")?)).clone()),
    };
    let wrong = || format!("the key has not unlocked {name}");
    let manual = || format!("{name} is unlocked, but needs the recovery key after each boot");
    for step in steps(state == State::Open, tpm) {
        match step {
            Step::OpenByTpm => volume.open_by_tpm()?,
            Step::ProveKey => volume.prove(&ask()?).context("this key is wrong").with_context(manual)?,
            Step::OpenByKey => volume.open_by_key(&ask()?).with_context(wrong)?,
            Step::RemoveTpmKey => volume.remove_tpm_key().with_context(manual)?,
            Step::Enrol => volume.enrol(&ask()?).with_context(manual)?,
        }
    }
    match tpm {
        Tpm::Absent => say(&format!("{}: this machine has no TPM 2.0", manual())),
        Tpm::Refuses => say(&format!("{name} is unlocked. This machine's TPM will unlock it from now on.")),
        Tpm::Unlocks => {}
    }
    Ok(())
}

fn mount(volume: &Volume) -> Result<()> {
    let device = volume.opened();
    let folder = run(&["findmnt", "--fstab", "--noheadings", "--output=TARGET", "--source", &device])
        .with_context(|| format!("/etc/fstab has no line for {device}"))?;
    // systemd would wait for minutes for a volume that shows no file system.
    if run(&["blkid", "--probe", &device]).is_err() {
        bail!("the file system of {} is damaged. Run: xfs_repair {device}", volume.name);
    }
    let mounted = run(&["systemctl", "start", folder.trim()]);
    mounted.map(drop).with_context(|| format!("cannot mount {device}. If dmesg reports damage, use xfs_repair"))
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn only_the_right_key_removes_that_of_the_tpm_and_a_whole_run_repairs_each_cut_one(
            mut is_open: bool,
            mut has_slot: bool,
            runs in prop::collection::vec((any::<[bool; 3]>(), 0..4_usize), 0..8),
        ) {
            for ([is_right, tpm_works, reboots], cut) in runs.into_iter().chain([([true, true, false], usize::MAX)]) {
                let (had_slot, unlocks) = (has_slot, has_slot && tpm_works);
                is_open &= !reboots;
                for step in steps(is_open, if unlocks { Tpm::Unlocks } else { Tpm::Refuses }).iter().take(cut) {
                    match step {
                        Step::OpenByTpm if unlocks => is_open = true,
                        Step::OpenByKey if is_right => is_open = true,
                        Step::ProveKey if is_right => {}
                        Step::RemoveTpmKey => has_slot = false,
                        Step::Enrol if is_right && tpm_works => has_slot = true,
                        _ => break,
                    }
                }
                prop_assert!(has_slot >= had_slot || (is_right && !unlocks));
            }
            prop_assert!(is_open && has_slot);
        }
    }
}
