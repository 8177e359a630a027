//! What people write about VMs, snapshots and backups. Notes can have secrets, so no file for supporters gets them.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::{BackupId, Outcome, PoolState, Refusal};
use crate::ids::{SnapshotId, VmId};

/// A longer note is refused.
pub const NOTE_CHARACTERS_MAX: usize = 1_000;

/// The object of a note.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Noted {
    Vm(VmId),
    Snapshot(SnapshotId),
    Backup(BackupId),
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Notes {
    vms: BTreeMap<VmId, String>,
    snapshots: BTreeMap<SnapshotId, String>,
    backups: BTreeMap<BackupId, String>,
}

impl Notes {
    /// Empty: it has no note.
    #[must_use]
    pub fn of(&self, object: &Noted) -> String {
        let note = match object {
            Noted::Vm(id) => self.vms.get(id),
            Noted::Snapshot(id) => self.snapshots.get(id),
            Noted::Backup(id) => self.backups.get(id),
        };
        note.cloned().unwrap_or_default()
    }

    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl PoolState {
    /// Also drops the notes of objects that are gone.
    pub(super) fn set_note(&mut self, of: Noted, text: String) -> Result<Outcome, Refusal> {
        let can_return = !self.guard.removed.is_empty() || !self.are_backups_known();
        let Notes { vms, snapshots, backups } = &mut self.notes;
        match of {
            Noted::Vm(id) if self.vms.contains_key(&id) => vms.insert(id, text),
            Noted::Snapshot(id) if self.snapshots.contains_key(&id) => snapshots.insert(id, text),
            Noted::Backup(id) if self.backups.contains_key(&id) => backups.insert(id, text),
            Noted::Vm(_) => return Err(Refusal::NoSuchVm),
            Noted::Snapshot(_) => return Err(Refusal::NoSuchSnapshot),
            Noted::Backup(id) => return Err(Refusal::NoSuchBackup(id.0)),
        };
        vms.retain(|id, text| !text.is_empty() && (self.vms.contains_key(id) || self.deleted.contains_key(id)));
        snapshots.retain(|id, text| !text.is_empty() && self.snapshots.contains_key(id));
        backups.retain(|id, text| !text.is_empty() && (can_return || self.backups.contains_key(id)));
        Ok(Outcome::Done)
    }
}
