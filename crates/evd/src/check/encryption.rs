//! Finds whether the drives with the host's state and VMs are mounted and encrypted.

use std::path::{Path, PathBuf};

use ev_api::check::{CheckResult, Finding};
use ev_setup::interfaces::run;
use serde::Deserialize;

use super::finding;

const CHECK: &str = "encryption";
/// The installer leaves the recovery key in this file of the state folder.
const KEY_FILE: &str = "recovery-key";
/// systemd starts no daemon while this file exists.
const FIRST_BOOT: &str = "/etc/evenkeel/first-boot";
/// A TPM that takes longer counts as one that refuses.
const TPM_ANSWER_S: &str = "60";
/// `ev-machine unlock` opens the volumes whose names begin like this.
const OWN_VOLUMES: &str = "/dev/mapper/evenkeel_";

/// A line of `findmnt`.
#[derive(Debug, Deserialize)]
struct Mount {
    target: PathBuf,
    source: Option<String>,
    options: Option<String>,
}

/// A device of `lsblk --inverse`. Its children are the devices below it.
#[derive(Debug, Deserialize)]
struct Device {
    #[serde(rename = "type")]
    kind: String,
    #[serde(default)]
    children: Vec<Device>,
}

impl Device {
    fn is_encrypted(&self) -> bool {
        self.kind == "crypt" || (!self.children.is_empty() && self.children.iter().all(Self::is_encrypted))
    }
}

/// The list in the JSON that a program of util-linux prints.
fn listed<T: for<'a> Deserialize<'a>>(program: &str, arguments: &[&str]) -> Option<Vec<T>> {
    let lists: std::collections::BTreeMap<String, Vec<T>> =
        serde_json::from_str(&run(program, arguments).ok()?).ok()?;
    lists.into_values().next()
}

fn mounts(table: &str) -> Option<Vec<Mount>> {
    listed("findmnt", &[table, "--json", "--list", "--nofsroot", "--output=TARGET,SOURCE,OPTIONS"])
}

/// `Err`: a drive is not ready, so other checks could look at an empty folder.
pub fn look(state: &Path) -> Result<Finding, Finding> {
    let folders = [state.to_owned(), state.join("vms")];
    let folders = folders.map(|folder| folder.canonicalize().unwrap_or(folder));
    let mounted = mounts("--kernel");
    if let Some(absent) =
        mounted.as_ref().zip(mounts("--fstab")).and_then(|(now, fstab)| absent(&folders[1], &fstab, now))
    {
        return Err(absent);
    }
    if Path::new(FIRST_BOOT).exists() {
        let text = "the installation is not finished, so evd can't start";
        return Err(finding(CHECK, CheckResult::Failed, text, Some("ev-machine first-boot")));
    }
    if let Some(mount) = mounted.iter().flatten().find(|mount| needs_key(mount)) {
        let (target, file) = (mount.target.display(), state.join(KEY_FILE));
        let place = if file.exists() { format!(" from {} now", file.display()) } else { String::new() };
        let text = format!("the TPM may not unlock {target} at the next boot. Get the recovery key{place}");
        return Ok(finding(CHECK, CheckResult::Warning, text, Some("ev-machine unlock")));
    }
    let is_encrypted = |folder: &PathBuf| {
        let around = mounted.iter().flatten().filter(|mount| folder.starts_with(&mount.target));
        let source = around.max_by_key(|mount| mount.target.as_os_str().len())?.source.as_deref()?;
        let devices: Vec<Device> = listed("lsblk", &["--json", "--inverse", "--output=NAME,TYPE", "--", source])?;
        Some(devices.first()?.is_encrypted())
    };
    Ok(describe(state, folders.each_ref().map(is_encrypted), state.join(KEY_FILE).exists()))
}

/// Whether this is one of our volumes, and the TPM was not seen to give its key.
fn needs_key(mount: &Mount) -> bool {
    let trial = |volume: &str| {
        let status = run("cryptsetup", &["status", volume]).ok()?;
        let drive = status.lines().find_map(|line| line.trim().strip_prefix("device:"))?.trim();
        run("timeout", &[TPM_ANSWER_S, "cryptsetup", "open", "--test-passphrase", "--token-only", drive]).ok()
    };
    mount.source.as_deref().is_some_and(|source| source.starts_with(OWN_VOLUMES) && trial(source).is_none())
}

/// The outermost drive at or above `folder` that a boot should have mounted.
fn absent(folder: &Path, fstab: &[Mount], mounted: &[Mount]) -> Option<Finding> {
    let is_due = |mount: &&Mount| {
        let is_automatic = mount.options.iter().flat_map(|all| all.split(',')).all(|option| option != "noauto");
        is_automatic && folder.starts_with(&mount.target) && mounted.iter().all(|now| now.target != mount.target)
    };
    let mount = fstab.iter().filter(is_due).min_by_key(|mount| mount.target.as_os_str().len())?;
    let (target, source) = (mount.target.display(), mount.source.as_deref().unwrap_or_default());
    let (why, repair) = if source.starts_with(OWN_VOLUMES) && Path::new(source).exists() {
        ("Its drive is unlocked, but its file system may be damaged", "ev-machine unlock".to_owned())
    } else if source.starts_with(OWN_VOLUMES) {
        (
            "The TPM has not unlocked its drive, or the drive is damaged or was missing at the boot. You may need the recovery key",
            "ev-machine unlock".to_owned(),
        )
    } else {
        ("Its drive may be locked, missing or damaged", format!("mount {target}"))
    };
    Some(finding(CHECK, CheckResult::Failed, format!("{target} is not mounted. {why}"), Some(&repair)))
}

/// `encrypted` is for the state folder and for that of the VMs. `None`: unknown.
fn describe(state: &Path, encrypted: [Option<bool>; 2], has_key_file: bool) -> Finding {
    let [of_state, of_vms] = encrypted.map(|is_encrypted| match is_encrypted {
        Some(true) => "encrypted",
        Some(false) => "not encrypted",
        None => "on a drive whose encryption is unknown",
    });
    let text = format!("the default storage is {of_vms}, and the pool's state is {of_state}");
    if !has_key_file {
        let result = if encrypted.contains(&None) { CheckResult::Warning } else { CheckResult::Ok };
        return finding(CHECK, result, text, encrypted.contains(&None).then_some("lsblk --fs"));
    }
    let file = state.join(KEY_FILE).display().to_string();
    let text = format!(
        "{text}. If the TPM fails, you need the key in {file}. Copy it to a safe place, and only then remove it"
    );
    finding(CHECK, CheckResult::Warning, text, Some(&format!("cat {file} && rm --interactive {file}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mount(target: &str, source: &str, options: &str) -> Mount {
        Mount { target: target.into(), source: Some(source.to_owned()), options: Some(options.to_owned()) }
    }

    #[test]
    fn a_drive_that_a_boot_has_not_mounted_is_named_with_its_command() {
        let fstab = [
            mount("/srv/ev/vms", "/dev/sdb", "nofail"),
            mount("/srv/ev", "/dev/mapper/evenkeel_absent", "nofail"),
            mount("/srv", "/dev/sdc", "ro,noauto"),
            mount("/srv/other", "/dev/sdd", "defaults"),
        ];
        let repair = |mounted| absent(Path::new("/srv/ev/vms"), &fstab, mounted).and_then(|found| found.repair);
        assert_eq!(repair(&[]).as_deref(), Some("ev-machine unlock"));
        assert_eq!(repair(&fstab[1..2]).as_deref(), Some("mount /srv/ev/vms"));
        assert_eq!(repair(&fstab[..2]), None);
    }

    #[test]
    fn an_unknown_encryption_is_a_warning() {
        let results =
            [Some(true), Some(false), None].map(|vms| describe(Path::new("/"), [Some(true), vms], false).result);
        assert_eq!(results, [CheckResult::Ok, CheckResult::Ok, CheckResult::Warning]);
    }

    #[test]
    fn a_volume_is_encrypted_only_if_each_drive_below_it_is() {
        let over = |other: &str| {
            let text = format!(
                r#"{{"type":"lvm","children":[{{"type":"crypt","children":[{{"type":"disk"}}]}},{{"type":"{other}"}}]}}"#
            );
            serde_json::from_str::<Device>(&text).unwrap().is_encrypted()
        };
        assert!(over("crypt") && !over("part"));
    }
}
