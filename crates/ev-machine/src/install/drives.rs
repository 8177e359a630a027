//! The drives of a machine, and what the installer has found on them. No I/O.

use std::fmt;

use ev_types::size::DiskSize;
use serde::Deserialize;

use crate::first_boot::{LABEL, NAME_PREFIX, UNFINISHED};

/// A drive or a partition, as `lsblk` lists it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Device {
    pub name: String,
    #[serde(rename = "type")]
    pub kind: String,
    pub size: u64,
    pub model: Option<String>,
    pub serial: Option<String>,
    pub tran: Option<String>,
    pub rm: bool,
    pub ro: bool,
    pub fstype: Option<String>,
    pub pttype: Option<String>,
    pub label: Option<String>,
    pub uuid: Option<String>,
    pub partlabel: Option<String>,
    pub children: Vec<Device>,
}

impl Device {
    /// The device itself, and its partitions.
    pub fn all(&self) -> impl Iterator<Item = &Self> {
        std::iter::once(self).chain(&self.children)
    }
}

/// What a drive has. A later kind needs more care than an earlier one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Content {
    Blank,
    /// An installation that has never booted.
    Unfinished,
    /// With the kinds of its file systems.
    Data(String),
    /// Replicas could be there. With the reason why the installer can't tell.
    Unknown(String),
    /// Replicas, a pool's state, or an installation that has booted.
    Evenkeel,
}

impl Content {
    /// What the names of its partitions and file systems say about a drive.
    pub fn by_names(drive: &Device) -> Option<Self> {
        let names = || drive.children.iter().map(|partition| partition.partlabel.as_deref().unwrap_or_default());
        if names().any(|name| name.starts_with(NAME_PREFIX) && name != UNFINISHED) {
            return Some(Self::Evenkeel);
        }
        // A person can have made another file system in such a partition, or on the whole drive.
        let is_own = |one: &Device| one.fstype.is_none() || one.label.as_deref() == Some(LABEL);
        let is_unfinished =
            drive.all().all(is_own) && names().next().is_some() && names().all(|name| name == UNFINISHED);
        is_unfinished.then_some(Self::Unfinished)
    }
}

impl fmt::Display for Content {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Blank => write!(formatter, "empty"),
            Self::Unfinished => write!(formatter, "an unfinished installation"),
            Self::Data(kinds) => write!(formatter, "DATA ({kinds})"),
            Self::Unknown(why) => write!(formatter, "UNKNOWN DATA, perhaps replicas ({why})"),
            Self::Evenkeel => write!(formatter, "EVENKEEL, with replicas of VMs or a pool's state"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Drive {
    pub device: Device,
    pub content: Content,
}

impl Drive {
    pub fn has_serial(&self, serial: &str) -> bool {
        let own = self.device.serial.as_deref().unwrap_or_default().trim();
        !own.is_empty() && own.eq_ignore_ascii_case(serial.trim())
    }
}

impl fmt::Display for Drive {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Device { name, size, model, serial, tran, .. } = &self.device;
        write!(formatter, "{name}, {}", DiskSize(*size))?;
        let words = [(tran.as_deref() == Some("usb")).then_some("USB"), model.as_deref()];
        words.into_iter().flatten().try_for_each(|word| write!(formatter, ", {}", word.trim()))?;
        write!(formatter, ", serial {}", serial.as_deref().unwrap_or("unknown").trim())
    }
}

pub fn table(drives: &[Drive]) -> String {
    let rows = drives.iter().zip(1..).map(|(drive, number)| format!("  {number}  {drive}: {}\n", drive.content));
    format!("Drives:\n{}", rows.collect::<String>())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn another_file_system_in_a_partition_of_an_unfinished_installation_is_data() {
        let with = |label: Option<&str>| {
            let (fstype, partlabel) = (Some("xfs".to_owned()), Some(UNFINISHED.to_owned()));
            let children = vec![Device { fstype, partlabel, label: label.map(str::to_owned), ..Device::default() }];
            Content::by_names(&Device { children, ..Device::default() })
        };
        assert_eq!([with(Some(LABEL)), with(None)], [Some(Content::Unfinished), None]);
    }

    #[test]
    fn a_drive_is_unfinished_only_if_each_partition_says_so() {
        let with = |names: &[&str], fstype: Option<&str>| {
            let partition = |name: &&str| Device { partlabel: Some((*name).to_owned()), ..Device::default() };
            let children = names.iter().map(partition).collect();
            Content::by_names(&Device { children, fstype: fstype.map(str::to_owned), ..Device::default() })
        };
        assert_eq!(with(&[UNFINISHED, UNFINISHED], None), Some(Content::Unfinished));
        assert_eq!(with(&["evenkeel-boot", UNFINISHED], None), Some(Content::Evenkeel));
        assert_eq!(
            [with(&[], None), with(&[UNFINISHED, "photos"], None), with(&[UNFINISHED], Some("xfs"))],
            [const { None }; 3]
        );
    }
}
