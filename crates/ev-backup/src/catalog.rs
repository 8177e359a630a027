//! Joins the snapshots of a repository into backups, by their tags.

use std::collections::BTreeMap;

use ev_backup::order::{Cause, Flaw, Listed};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

use crate::dates;
use crate::failure::{Result, fail};

/// The tag of a snapshot with disks. Its value is the VM.
pub const DISKS: &str = "evenkeel-disks";
/// The tag of a seal. Its value is the backup, which is the first ID that its snapshot with disks had.
pub const SEALS: &str = "evenkeel-seals";
/// The tag of a note that restic's index still lists damaged data.
pub const DAMAGE: &str = "evenkeel-damage";
/// The start of a tag with the size of a file. The file's name follows.
pub const SIZE: &str = "size.";
/// The tag of a snapshot with disks that names the run of `ev-backup` that made it.
pub const RUN: &str = "run";

const ESCAPED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'_').remove(b'.');

pub fn escape(text: &str) -> String {
    utf8_percent_encode(text, ESCAPED).to_string()
}

/// The argument that sets or selects a tag.
pub fn tag(name: &str, value: &str) -> String {
    format!("--tag={name}={}", escape(value))
}

pub fn is_id(text: &str) -> bool {
    text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit())
}

/// The digits of a backup's ID that people see.
pub fn short(id: &str) -> &str {
    id.get(..8).unwrap_or(id)
}

#[derive(Deserialize)]
pub struct Snapshot {
    pub id: String,
    /// `restic copy` and `restic tag` give a snapshot a new ID, and keep the first one here.
    original: Option<String>,
    time: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Snapshot {
    pub fn value(&self, name: &str) -> Option<String> {
        let value = self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
    }

    /// The sizes of a backup's files. Release 0.2 did not record them here.
    pub fn sizes(&self) -> BTreeMap<String, u64> {
        let sizes = self.tags.iter().filter_map(|tag| tag.strip_prefix(SIZE)?.split_once('='));
        sizes.filter_map(|(name, bytes)| Some((name.to_owned(), bytes.parse().ok()?))).collect()
    }

    fn listed(&self, id: &str, flaw: Option<Flaw>) -> Listed {
        let number = |name| self.value(name)?.parse().ok();
        Listed {
            id: id.to_owned(),
            vm: self.value("vm").or_else(|| self.value(DISKS)).unwrap_or_default(),
            number: number("number").unwrap_or_default(),
            unix_ms: number("unix-ms").or_else(|| dates::unix_ms(&self.time)).unwrap_or_default(),
            summary: self.value("summary").unwrap_or_default(),
            pool: self.value("pool"),
            flaw,
        }
    }
}

/// The snapshots of one backup. There are several of a kind if `restic tag` was cut off, or a backup was copied twice.
#[derive(Default)]
struct Pair {
    disks: Vec<Snapshot>,
    seals: Vec<Snapshot>,
}

#[derive(Default)]
pub struct Catalog {
    pairs: BTreeMap<String, Pair>,
    /// The notes that checks have left about damage that they could not repair.
    pub damage_notes: Vec<String>,
    /// The snapshot files that exist, but are `Damaged` or `Unreadable`.
    pub unreadable: BTreeMap<String, Cause>,
}

impl Catalog {
    /// It ignores the snapshots of other programs.
    pub fn new(snapshots: impl IntoIterator<Item = Snapshot>, unreadable: BTreeMap<String, Cause>) -> Self {
        let mut catalog = Self { unreadable, ..Self::default() };
        for snapshot in snapshots {
            if snapshot.value(DISKS).is_some() {
                let id = snapshot.original.as_ref().unwrap_or(&snapshot.id);
                catalog.pairs.entry(id.clone()).or_default().disks.push(snapshot);
            } else if let Some(id) = snapshot.value(SEALS).filter(|id| is_id(id)) {
                catalog.pairs.entry(id).or_default().seals.push(snapshot);
            } else if snapshot.value(DAMAGE).is_some() {
                catalog.damage_notes.push(snapshot.id);
            }
        }
        catalog
    }

    pub fn has_damage(&self) -> bool {
        !self.damage_notes.is_empty()
    }

    /// All backups, with and without a flaw, the oldest first.
    pub fn backups(&self) -> Vec<Listed> {
        let listed = |(id, pair): (&String, &Pair)| match (pair.disks.first(), pair.seals.first()) {
            (disks, Some(seal)) => Some(seal.listed(id, disks.is_none().then_some(Flaw::NoDisks))),
            (disks, None) => Some(disks?.listed(id, Some(Flaw::NoSeal))),
        };
        let mut backups: Vec<_> = self.pairs.iter().filter_map(listed).collect();
        backups.sort_by_key(|backup| (backup.unix_ms, backup.number));
        backups
    }

    /// The snapshot with the disks of a backup, and its seal.
    pub fn find(&self, id: &str) -> Result<(&Snapshot, Option<&Snapshot>)> {
        if let Some(found) = self.pairs.get(id).and_then(|pair| Some((pair.disks.first()?, pair.seals.first()))) {
            return Ok(found);
        }
        // In a copy of a target, the file of a backup can have any name.
        let of_any = || self.unreadable.iter().find(|(_, cause)| **cause == Cause::Unreadable);
        match self.unreadable.get_key_value(id).or_else(of_any) {
            Some((file, &Cause::Unreadable)) => {
                fail(Cause::Unreadable, format!("the target can't read snapshots/{file}"))
            }
            Some((file, _)) => fail(Cause::Damaged, format!("the file snapshots/{file} in the target is damaged")),
            None => fail(Cause::Damaged, format!("the target has lost backup {id}")),
        }
    }

    /// The number of a VM's next backup.
    pub fn next_number(&self, vm: &str) -> u64 {
        let numbers = self.backups().into_iter().filter(|backup| backup.vm == vm).map(|backup| backup.number);
        numbers.max().unwrap_or_default().saturating_add(1)
    }

    /// The snapshots with disks that this run of `ev-backup` has made and has not sealed.
    pub fn unsealed_of(&self, run: &str) -> Vec<&str> {
        let unsealed = self.pairs.values().filter(|pair| pair.seals.is_empty()).flat_map(|pair| &pair.disks);
        unsealed.filter(|disks| disks.value(RUN).as_deref() == Some(run)).map(|disks| disks.id.as_str()).collect()
    }

    /// An unreadable file could be its seal.
    pub fn lacks_seal(&self, id: &str) -> bool {
        self.unreadable.is_empty() && self.pairs.get(id).is_some_and(|pair| pair.seals.is_empty())
    }

    /// The snapshots that these backups consist of.
    pub fn snapshots_of(&self, ids: &[String]) -> Vec<&str> {
        let pairs = ids.iter().filter_map(|id| self.pairs.get(id));
        pairs.flat_map(|pair| pair.disks.iter().chain(&pair.seals)).map(|snapshot| snapshot.id.as_str()).collect()
    }
}
