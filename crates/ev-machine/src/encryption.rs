//! Encrypted volumes: LUKS2, with one key in the machine's TPM and one recovery key (ADR 99).

use std::fs::{self, File};
use std::io::{ErrorKind, Read};
use std::path::Path;

use anyhow::{Context, Result};

use crate::first_boot::LABEL;
use crate::program::{run, with_input};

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
pub fn as_stored(typed: &str) -> String {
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
        self.open_by_tpm()
    }

    pub fn open_by_tpm(&self) -> Result<()> {
        run(&[SYSTEMD_CRYPTSETUP, "attach", &self.name, &self.device, "-", OPTIONS]).map(drop)
    }

    /// The key depends on no measurement of the boot, so no update of firmware or boot loader locks the volume.
    pub fn enrol(&self, key: &str) -> Result<()> {
        let options = ["--unlock-key-file=/dev/stdin", "--tpm2-device=auto", "--tpm2-pcrs="];
        with_input(&[&["systemd-cryptenroll"][..], &options, &[&self.device]].concat(), key).map(drop)
    }

    pub fn remove_tpm_key(&self) -> Result<()> {
        run(&["systemd-cryptenroll", "--wipe-slot=tpm2", &self.device]).map(drop)
    }

    pub fn has_header(&self) -> bool {
        run(&["cryptsetup", "isLuks", &self.device]).is_ok()
    }

    pub fn accepts_tpm(&self) -> bool {
        run(&["cryptsetup", "open", "--test-passphrase", "--token-only", &self.device]).is_ok()
    }

    pub fn prove(&self, key: &str) -> Result<()> {
        self.with_key(&["--test-passphrase"], key)
    }

    pub fn open_by_key(&self, key: &str) -> Result<()> {
        self.with_key(&["--allow-discards", &self.name], key)
    }

    /// By default, `cryptsetup` tries the TPM first, and then accepts any key.
    fn with_key(&self, more: &[&str], key: &str) -> Result<()> {
        let open = ["cryptsetup", "open", "--disable-external-tokens", "--key-file=-", &self.device];
        with_input(&[&open, more].concat(), key).map(drop)
    }
}

/// Our volumes on this machine.
pub fn volumes() -> Result<Vec<Volume>> {
    match fs::read("/etc/crypttab") {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
        bytes => Ok(parse(&ev_image::decode_text(&bytes.context("cannot read /etc/crypttab")?))),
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
