//! Keeps one file for each shared device, so a damaged file costs no other guest its device.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::{fmt, fs};

use anyhow::{Context, Result, bail};
use serde::{Deserialize, Serialize};

use crate::devices::Device;

/// The length of a name in USB/IP, with its final zero.
pub const NAME_BYTES: usize = 32;

/// The name of a shared device, in small letters.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Name(String);

impl Name {
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl FromStr for Name {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let is_plain = text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
        let is_valid = is_plain && (1..NAME_BYTES).contains(&text.len());
        is_valid
            .then(|| Self(text.to_ascii_lowercase()))
            .ok_or("a name has 1 to 31 letters, digits, hyphens or underscores")
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Share {
    pub socket: String,
    pub id: String,
    pub guest: IpAddr,
}

impl Share {
    /// Many devices have no serial number, or all have the same. So only the socket tells two equal adapters apart.
    pub fn is_of(&self, device: &Device) -> bool {
        self.socket == device.socket && self.id.eq_ignore_ascii_case(&device.id)
    }
}

#[derive(Debug)]
pub struct Shares(PathBuf);

impl Shares {
    pub fn below(root: &Path) -> Self {
        Self(root.join("etc/evenkeel/usb"))
    }

    fn file(&self, name: &Name) -> PathBuf {
        self.0.join(format!("{name}.toml"))
    }

    /// All shares, and a message for each file that can't be read.
    pub fn all(&self) -> Result<(BTreeMap<Name, Share>, Vec<String>)> {
        let (mut shares, mut damaged) = (BTreeMap::new(), Vec::new());
        let entries = match self.0.read_dir() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok((shares, damaged)),
            entries => entries.with_context(|| format!("cannot read {}", self.0.display()))?,
        };
        for entry in entries {
            let file = entry?.path();
            let Some(name) = file.file_name().and_then(|own| own.to_str()?.strip_suffix(".toml")?.parse().ok()) else {
                continue;
            };
            if file != self.file(&name) {
                damaged.push(format!("{} is not used. Rename it to {name}.toml, or remove it", file.display()));
                continue;
            }
            let text = fs::read_to_string(&file).map_err(|error| error.to_string());
            match text.and_then(|text| {
                toml::from_str(text.trim_start_matches('\u{feff}')).map_err(|error| error.message().to_owned())
            }) {
                Ok(share) => drop(shares.insert(name, share)),
                Err(why) => damaged.push(format!(
                    "cannot read {}: {why}. Replace it as root: ev-usb share {name} PORT --to ADDRESS",
                    file.display()
                )),
            }
        }
        Ok((shares, damaged))
    }

    pub fn save(&self, name: &Name, share: &Share) -> Result<()> {
        let (file, text) = (self.file(name), toml::to_string(share)?);
        let saved = fs::create_dir_all(&self.0).and_then(|()| ev_storage::durable::replace(&file, text.as_bytes()));
        saved.with_context(|| format!("cannot write {}", file.display()))
    }

    pub fn remove(&self, name: &Name) -> Result<()> {
        let file = self.file(name);
        match fs::remove_file(&file).and_then(|()| fs::File::open(&self.0)?.sync_all()) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                bail!("no device is shared as {name}. ev-usb list shows the names")
            }
            removed => removed.with_context(|| format!("cannot remove {}", file.display())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_file_with_capitals_is_named_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join("Dongle.toml"), "").unwrap();
        let said = Shares(folder.path().to_owned()).all().unwrap().1.concat();
        assert!(said.contains("Dongle.toml is not used"), "{said}");
    }
}
