//! Encrypted volumes: LUKS2, with one key in the machine's TPM and one recovery key (ADR 99).

use std::fmt::Write as _;
use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};

use crate::first_boot::LABEL;
use crate::program::{run, with_input};
use crate::terminal::{self, say};

/// How the names of our volumes in `/etc/crypttab` begin.
pub const PREFIX: &str = "evenkeel_";
/// A boot neither asks for a key nor fails, so that SSH works when the TPM refuses.
pub const OPTIONS: &str = "tpm2-device=auto,headless,nofail,discard";
/// The recovery key stays in this file until a person has copied it. `ev check` reminds of that.
pub const KEY_FILE: &str = "/var/lib/evenkeel/recovery-key";

const SYSTEMD_CRYPTSETUP: &str = "/lib/systemd/systemd-cryptsetup";
const GROUPS: usize = 8;
const GROUP_DIGITS: usize = 6;

pub fn has_tpm() -> bool {
    Path::new("/dev/tpmrm0").exists()
}

/// 159 random bits as digits, which are at the same place on nearly all keyboards.
pub fn new_recovery_key() -> Result<String> {
    let mut bytes = [[0; 8]; GROUPS];
    File::open("/dev/urandom")?.read_exact(bytes.as_flattened_mut())?;
    Ok(bytes.map(|group| format!("{:0GROUP_DIGITS$}", u64::from_le_bytes(group) % 1_000_000)).join("-"))
}

/// Our own keys work with any spaces and dashes. Any other text is a passphrase, and stays as it is.
fn as_stored(typed: &str) -> String {
    let digits: String =
        typed.chars().filter(|letter| !letter.is_whitespace() && !"-\u{feff}".contains(*letter)).collect();
    if digits.len() != GROUPS * GROUP_DIGITS || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return typed.to_owned();
    }
    (0..GROUPS).map(|group| &digits[group * GROUP_DIGITS..][..GROUP_DIGITS]).collect::<Vec<_>>().join("-")
}

/// A volume of `/etc/crypttab`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Volume {
    pub name: String,
    pub device: String,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum State {
    Open,
    Locked,
    /// The machine does not see its drive.
    Missing,
}

impl Volume {
    pub fn opened(&self) -> String {
        format!("/dev/mapper/{}", self.name)
    }

    pub fn state(&self) -> State {
        match [&self.opened(), &self.device].map(|path| Path::new(path).exists()) {
            [true, _] => State::Open,
            [false, true] => State::Locked,
            [false, false] => State::Missing,
        }
    }

    /// Erases the device, and opens the new volume by the TPM. That proves that the TPM gives its key back.
    pub fn create(&self, key: &str) -> Result<()> {
        // Nobody can guess a random key, so it needs no slow hash.
        let options = ["--pbkdf=pbkdf2", "--pbkdf-force-iterations=1000", "--label", LABEL];
        let format = ["cryptsetup", "luksFormat", "--batch-mode", "--type=luks2", "--key-file=-", &self.device];
        with_input(&[&format[..], &options].concat(), key)?;
        self.enrol(key)?;
        run(&[SYSTEMD_CRYPTSETUP, "attach", &self.name, &self.device, "-", OPTIONS]).map(drop)
    }

    /// The key depends on no measurement of the boot, so no update of firmware or boot loader locks the volume.
    fn enrol(&self, key: &str) -> Result<()> {
        let options = ["--unlock-key-file=/dev/stdin", "--tpm2-device=auto", "--tpm2-pcrs="];
        with_input(&[&["systemd-cryptenroll"][..], &options, &[&self.device]].concat(), key).map(drop)
    }

    /// Opens the volume, and lets this machine's TPM take the place of the earlier one.
    fn recover(&self, key: &str) -> Result<()> {
        with_input(&["cryptsetup", "open", "--allow-discards", "--key-file=-", &self.device, &self.name], key)
            .with_context(|| format!("the key has not unlocked {}", self.name))?;
        // In one command, systemd would find that the same policy is enrolled already, and do nothing.
        let replace = || run(&["systemd-cryptenroll", "--wipe-slot=tpm2", &self.device]).and_then(|_| self.enrol(key));
        let outcome = if has_tpm() { replace() } else { Err(anyhow::anyhow!("this machine has no TPM 2.0")) };
        match outcome {
            Ok(()) => say(&format!("{} is unlocked. This machine's TPM will unlock it from now on.", self.name)),
            Err(error) => {
                say(&format!("{} is unlocked, but needs the key again after each boot: {error:#}", self.name))
            }
        }
        Ok(())
    }
}

/// Our volumes on this machine.
pub fn volumes() -> Result<Vec<Volume>> {
    match fs::read_to_string("/etc/crypttab") {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        text => Ok(parse(&text.context("cannot read /etc/crypttab")?)),
    }
}

fn parse(crypttab: &str) -> Vec<Volume> {
    let volume = |line: &str| {
        let mut words = line.split_whitespace();
        let (name, source) = (words.next().filter(|name| name.starts_with(PREFIX))?, words.next()?);
        let device = source.split_once('=').map_or_else(
            || source.to_owned(),
            |(kind, value)| format!("/dev/disk/by-{}/{}", kind.to_lowercase(), value.trim_matches('"')),
        );
        Some(Volume { name: name.to_owned(), device })
    };
    crypttab.lines().filter_map(volume).collect()
}

/// `ev-machine unlock`.
pub fn unlock() -> Result<()> {
    let all = volumes()?;
    ensure!(!all.is_empty(), "/etc/crypttab has no volume whose name begins with {PREFIX}");
    let (mut key, mut failures) = (None, String::new());
    for volume in &all {
        let done = match (volume.state(), &key) {
            (State::Open, _) => Ok(()),
            (State::Missing, _) => Err(anyhow::anyhow!("the drive of {} is missing: {}", volume.name, volume.device)),
            (State::Locked, None) => volume.recover(key.insert(as_stored(&terminal::line("Recovery key: ")?))),
            (State::Locked, Some(key)) => volume.recover(key),
        };
        if let Err(error) = done {
            let _ = write!(failures, "\n  {error:#}");
        }
    }
    // A host whose drive for VMs has failed can still vote, and serve VMs from the other host's replicas.
    let started = start(&all);
    if !failures.is_empty() {
        bail!("not all drives are unlocked:{failures}");
    }
    started.map(|()| say("All drives are unlocked."))
}

/// Mounts the open volumes, and starts what has waited for them.
fn start(all: &[Volume]) -> Result<()> {
    for volume in all.iter().filter(|volume| volume.state() == State::Open) {
        let folder = run(&["findmnt", "--fstab", "--noheadings", "--output=TARGET", "--source", &volume.opened()])
            .with_context(|| format!("/etc/fstab has no line for {}", volume.opened()))?;
        run(&["systemctl", "start", folder.trim()])?;
    }
    if Path::new("/etc/evenkeel/evd.toml").exists() && all.iter().any(|volume| volume.state() == State::Open) {
        run(&["systemctl", "start", "evd"])?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_recovery_key_works_with_spaces_and_without_dashes() {
        let key = new_recovery_key().unwrap();
        assert_ne!(key, new_recovery_key().unwrap());
        for typed in [key.clone(), key.replace('-', ""), format!("\u{feff} {}\r", key.replace('-', " "))] {
            assert_eq!(as_stored(&typed), key);
        }
        assert_eq!(as_stored("a pass-phrase of 4 words"), "a pass-phrase of 4 words");
    }

    #[test]
    fn only_our_volumes_are_read_from_crypttab() {
        let text =
            "# evenkeel_old /dev/sdx\nswap /dev/sda2\nevenkeel_state PARTUUID=ab none x\nevenkeel_vms\t/dev/sdb none\n";
        let devices: Vec<String> = parse(text).into_iter().map(|volume| volume.device).collect();
        assert_eq!(devices, ["/dev/disk/by-partuuid/ab", "/dev/sdb"]);
    }
}
