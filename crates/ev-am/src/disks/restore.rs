//! Restores the disks of the VM from a snapshot.
//!
//! The pool state says that the VM goes back, and no record changes until all of its hosts have answered. Only then do the disks get a role again. A
//! process that starts meanwhile may know an older record. Following that record, it could copy the old content over a restored disk. So a file says
//! which records are too old.

use std::path::PathBuf;
use std::sync::{Arc, PoisonError};

use ev_core::ids::{Generation, SnapshotId};
use ev_core::vm::Vm;
use ev_mirror::{Disk, ReplicaOwner};
use ev_storage::durable;
use ev_wire::am::AmConfig;
use tokio::sync::oneshot;

use super::{Disks, Fault, State, missing};
use crate::paths::Paths;

/// Receives the result of restoring one disk.
pub type Restored = oneshot::Receiver<Result<(), String>>;

/// Reads the number of the history that the disks began when they were last restored from a snapshot.
pub fn read(config: &AmConfig) -> Generation {
    let text = std::fs::read_to_string(Paths::new(&config.state_dir, &config.run_dir).restored());
    text.ok().and_then(|text| text.trim().parse().ok()).map_or(Generation::NONE, Generation)
}

impl Disks {
    /// Whether the disks must ignore this record: the VM is being restored, or the record is older than the restored content.
    pub(super) fn are_going_back(&self, vm: &Vm) -> bool {
        vm.reverting.is_some() || vm.authority.generation <= self.restored
    }

    /// Checks that no disk can have the content of a snapshot while another disk lacks it.
    ///
    /// # Errors
    /// This host has begun to restore the disks from a snapshot, and no newer record has followed.
    pub(super) fn check_not_restored(&self) -> Result<(), String> {
        if self.restored == Generation::NONE {
            return Ok(());
        }
        let why = "this host has begun to give the disks the content of a snapshot, and some of them may lack it. \
                   Finish that (ev snapshot-revert), or make a new VM from a snapshot (ev snapshot-clone)";
        Err(why.to_owned())
    }

    /// Call this when the AM has a record that is newer than the restored content.
    pub(super) fn have_gone_back(&mut self) {
        if std::mem::take(&mut self.restored) != Generation::NONE
            && let Err(error) = std::fs::remove_file(self.restored_path())
        {
            tracing::warn!(%error, "a file that is of no use any more can't be removed");
        }
    }

    /// The guest may be started by the very record that says that the disks have gone back.
    pub(super) fn reopen_restored(&mut self) {
        let mut is_one = false;
        for slot in &mut self.slots {
            if matches!(&slot.state, State::Restoring(thread) if thread.is_finished()) {
                slot.state = State::Broken { fault: Fault::Around, why: "it is being reopened".to_owned() };
                is_one = true;
            }
        }
        if is_one {
            self.open_closed();
        }
    }

    fn restored_path(&self) -> PathBuf {
        Paths::new(&self.config.state_dir, &self.config.run_dir).restored()
    }

    /// Makes the files that [`Self::restore`] needs, and changes no replica.
    ///
    /// # Errors
    /// A storage is away or fails.
    pub fn prepare_restore(
        &mut self,
        snapshot: SnapshotId,
    ) -> Result<impl Future<Output = Result<(), String>> + use<>, String> {
        self.make_folders()?;
        Ok(self.prepared.begin(snapshot, self.slots.iter().map(|slot| slot.spec.clone()).collect()))
    }

    pub fn discard_prepared(&mut self) {
        self.prepared.discard(self.slots.iter().map(|slot| slot.spec.clone()).collect());
    }

    /// A storage that has lost the VM's folder gets it again.
    fn make_folders(&self) -> Result<(), String> {
        for slot in &self.slots {
            slot.location.away(&self.config).map_or(Ok(()), Err)?;
            if !slot.spec.metadata.exists() {
                // Nobody may have agreed that a person's data is overwritten.
                slot.location.target(&self.config)?;
                let made = slot.location.prepare(&self.config);
                made.map_err(|error| format!("cannot make the VM's folder: {error}"))?;
            }
        }
        Ok(())
    }

    /// Closes all disks, and gives them the content of a snapshot and a new history. [`Self::reopen_closed`] opens them again.
    ///
    /// # Errors
    /// They are in use, or the storage fails. Nothing was changed.
    pub fn restore(&mut self, snapshot: SnapshotId, history: Generation) -> Result<Vec<Restored>, String> {
        self.check_unused()?;
        self.make_folders()?;
        let path = self.restored_path();
        durable::replace(&path, history.0.to_string().as_bytes())
            .map_err(|error| format!("cannot write {}: {error}", path.display()))?;
        self.restored = history;
        // One after the other, since most of them have the same storage.
        let (is_prepared, turn) = (self.prepared.is_ready(snapshot), self.prepared.hand_over());
        let restored = self.slots.iter_mut().map(|slot| {
            let (told, restored) = oneshot::channel();
            let why = "no thread could give it the content of a snapshot: check the limits on threads".to_owned();
            let open = std::mem::replace(&mut slot.state, State::Broken { fault: Fault::Around, why });
            let (spec, turn) = (slot.spec.clone(), Arc::clone(&turn));
            let is_lost =
                matches!(open, State::Broken { fault: Fault::Lost, .. }) && spec.owner == ReplicaOwner::Evenkeel;
            let work = move || {
                // Closes the files.
                drop(open);
                let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
                // Damaged files would stop the restore. They stay for a person to look at.
                if is_lost {
                    missing::put_aside(&spec);
                }
                let restore = if is_prepared { Disk::restore_prepared } else { Disk::restore };
                let outcome = restore(&spec, snapshot, history);
                let _ = told.send(outcome.map_err(|error| format!("disk {}: {error}", spec.disk)));
            };
            if let Ok(thread) = std::thread::Builder::new().name("restore".to_owned()).spawn(work) {
                slot.state = State::Restoring(thread);
            }
            restored
        });
        Ok(restored.collect())
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::sync_channel;

    use ev_mirror::Gate;

    use super::*;
    use crate::config::tests::sample;

    #[tokio::test]
    async fn disks_of_which_only_some_may_have_the_content_of_a_snapshot_are_not_kept_as_they_are() {
        let folder = tempfile::tempdir().unwrap();
        let config = AmConfig { state_dir: folder.path().to_owned(), run_dir: folder.path().to_owned(), ..sample() };
        let disks = || Disks::open(&config, &config.vm, &Arc::new(Gate::new()), sync_channel(1_000).0);
        assert_eq!(disks().revert(&config.vm.authority).await, Ok(None));
        std::fs::write(Paths::new(&config.state_dir, &config.run_dir).restored(), "7").unwrap();
        let why = disks().revert(&config.vm.authority).await.unwrap_err();
        assert!(why.contains("ev snapshot-revert"), "{why}");
    }
}
