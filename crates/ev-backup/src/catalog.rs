//! Tells complete backups from the other snapshots of a repository, by their tags.

use std::collections::BTreeSet;

use ev_backup::order::Listed;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use serde::Deserialize;

use crate::failure::Result;
use crate::restic::Restic;

/// The tag of a snapshot with disks. Its value is the VM.
pub const DISKS: &str = "evenkeel-disks";
/// The tag of a seal. Its value is the snapshot with disks that is complete.
pub const SEALS: &str = "evenkeel-seals";
/// The tag of a note that restic's index still lists damaged data.
pub const DAMAGE: &str = "evenkeel-damage";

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

#[derive(Deserialize)]
struct Snapshot {
    id: String,
    #[serde(default)]
    tags: Vec<String>,
}

impl Snapshot {
    fn value(&self, name: &str) -> Option<String> {
        let value = self.tags.iter().find_map(|tag| tag.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_decode_str(value).decode_utf8_lossy().into_owned())
    }

    fn sealed(&self) -> Option<Listed> {
        let unix_ms = self.value("unix-ms")?.parse().ok()?;
        let number = self.value("number").and_then(|text| text.parse().ok()).unwrap_or_default();
        let (summary, pool) = (self.value("summary")?, self.value("pool").filter(|pool| !pool.is_empty()));
        Some(Listed { id: self.value(SEALS)?, vm: self.value("vm")?, number, unix_ms, summary, pool, flaw: None })
    }
}

pub struct Catalog(Vec<Snapshot>);

impl Catalog {
    pub fn read(restic: &Restic) -> Result<Self> {
        Ok(Self(restic.json::<Option<_>>(&["snapshots", "--json"])?.unwrap_or_default()))
    }

    pub fn tagged(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |snapshot| snapshot.value(name).is_some()).map(|snapshot| snapshot.id.as_str())
    }

    /// Whether a check has left its note about damage that it could not repair.
    pub fn has_damage(&self) -> bool {
        self.tagged(DAMAGE).next().is_some()
    }

    /// The complete backups, the oldest first.
    pub fn backups(&self) -> Vec<Listed> {
        let mut disks: BTreeSet<_> = self.tagged(DISKS).collect();
        let sealed = self.0.iter().filter_map(Snapshot::sealed);
        let mut backups: Vec<_> = sealed.filter(|backup| disks.remove(backup.id.as_str())).collect();
        backups.sort_by_key(|backup| backup.unix_ms);
        backups
    }

    /// The number of a VM's next backup.
    pub fn next_number(&self, vm: &str) -> u64 {
        let numbers = self.backups().into_iter().filter(|backup| backup.vm == vm).map(|backup| backup.number);
        numbers.max().unwrap_or_default().saturating_add(1)
    }

    /// The snapshots with disks that have no seal, although a later backup of their VM has one.
    pub fn abandoned(&self) -> Vec<String> {
        let sealed: BTreeSet<_> = self.0.iter().filter_map(|snapshot| snapshot.value(SEALS)).collect();
        let (mut replaced, mut abandoned) = (BTreeSet::new(), Vec::new());
        // restic lists the oldest first.
        for (id, vm) in self.0.iter().rev().filter_map(|snapshot| Some((&snapshot.id, snapshot.value(DISKS)?))) {
            if sealed.contains(id) {
                replaced.insert(vm);
            } else if replaced.contains(&vm) {
                abandoned.push(id.clone());
            }
        }
        abandoned
    }

    /// The snapshots that these backups consist of. Those of other programs are never among them.
    pub fn snapshots_of(&self, ids: &[String]) -> Vec<&str> {
        let backup = |snapshot: &Snapshot| snapshot.value(DISKS).map(|_| snapshot.id.clone()).or(snapshot.value(SEALS));
        let chosen = self.0.iter().filter(|snapshot| backup(snapshot).is_some_and(|id| ids.contains(&id)));
        chosen.map(|snapshot| snapshot.id.as_str()).collect()
    }
}
