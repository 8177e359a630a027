//! Lists the parts of a backup with their hashes. The manifest is the only file of the backup's seal.

use std::collections::BTreeMap;
use std::ops::Range;

use ev_backup::order::{Answer, Cause};
use serde::{Deserialize, Serialize};

use crate::failure::{Result, fail};
use crate::restic::Restic;

pub const VERSION: u32 = 1;
pub const NAME: &str = "manifest.json";
pub const PART_BYTES: u64 = 4 << 20;
pub const PARTS_PER_FOLDER: u64 = 256;

#[derive(Serialize, Deserialize)]
pub struct Manifest {
    pub version: u32,
    /// The stamp of the parts that this backup has changed. It is one more than the base's.
    pub stamp: u32,
    pub description: String,
    pub files: BTreeMap<String, Stored>,
}

#[derive(Serialize, Deserialize)]
pub struct Stored {
    pub bytes: u64,
    /// By their numbers. All other parts are zeros.
    pub parts: BTreeMap<u64, Part>,
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Part {
    /// restic sees it as the time of the last change.
    pub stamp: u32,
    /// Empty until the part has been read, and in a backup that has lost its seal.
    pub blake3: String,
}

pub fn hash(data: &[u8]) -> String {
    blake3::hash(data).to_string()
}

pub fn length(data: &[u8]) -> u64 {
    data.len().try_into().expect("a length has at most 64 bits")
}

/// The path of a part in the snapshot with the disks.
pub fn path_of(name: &str, part: u64) -> String {
    format!("{name}/{:06}/{:03}", part / PARTS_PER_FOLDER, part % PARTS_PER_FOLDER)
}

impl Stored {
    pub fn range(&self, part: u64) -> Range<u64> {
        let start = part.saturating_mul(PART_BYTES).min(self.bytes);
        start..start + self.part_bytes(part)
    }

    pub fn part_bytes(&self, part: u64) -> u64 {
        self.bytes.saturating_sub(part.saturating_mul(PART_BYTES)).min(PART_BYTES)
    }

    pub fn data_bytes(&self) -> u64 {
        self.parts.keys().map(|part| self.part_bytes(*part)).sum()
    }
}

impl Manifest {
    /// `seal` has the ID of the seal's snapshot, and options for restic.
    pub fn load(restic: &Restic, seal: &[&str]) -> Result<Self> {
        let manifest: Self = restic.json(&[&["dump"], seal, &[NAME]].concat())?;
        if manifest.version != VERSION {
            return fail(Cause::Other, "a newer Evenkeel has made the backup. Upgrade this host");
        }
        Ok(manifest)
    }

    pub fn describe(self) -> Answer {
        let files = self.files.into_iter().map(|(name, stored)| (name, stored.bytes)).collect();
        Answer::Described { description: self.description, files }
    }
}
