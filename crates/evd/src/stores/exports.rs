//! Exported snapshots on this host, each under the hash of the secret with which it can be read.
//!
//! ```text
//! (nothing) ── asked for ──► waits for its turn ──► is written ──► complete ── removed, or a day later ──► (nothing)
//!     ▲                              ▲                  │
//!     └───── the answer says why ────┼──── it failed ───┘
//!                                    └── the daemon was restarted, and the pool master asks again
//! ```
//! A complete export is a folder with an OVF file, the disks and a manifest. The OVA file is made of them while it is
//! read.
//!
//! The job of an export can fail although the host completes the export. For example, this host was the pool master and
//! restarted, and the next pool master got no answer from it. Nobody reads such an export, so the host deletes it
//! within minutes.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, SystemTime};

use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Job, JobKind, PoolState};
use ev_core::vm::DiskFormat;
use ev_image::{ExportedMachine, ImageTool, Packed};
use ev_storage::durable;
use serde::{Deserialize, Serialize};

/// For this long a complete export is kept.
const KEEP: Duration = Duration::from_secs(24 * 3600);
/// Time between two searches for exports that nobody needs.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

/// The progress of an export.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "state")]
pub enum ExportState {
    /// `total_bytes` is 0 while this export waits for another one to end.
    UnderWay {
        done_bytes: u64,
        total_bytes: u64,
    },
    Complete {
        size_bytes: u64,
    },
    Failed {
        error: ApiError,
    },
}

/// The exports of this host.
#[derive(Clone)]
pub struct Exports {
    folder: PathBuf,
    tool: ImageTool,
    /// Exports that are not complete.
    open: Arc<Mutex<BTreeMap<String, ExportState>>>,
    /// The host writes one export at a time.
    turn: Arc<tokio::sync::Mutex<()>>,
}

impl Exports {
    /// Deletes exports that an earlier process has not completed. Only this host may use `folder`.
    #[must_use]
    pub fn open(folder: PathBuf, tool: ImageTool) -> Self {
        let exports = Self { folder, tool, open: Arc::default(), turn: Arc::default() };
        exports.remove_if(|path| path.extension().is_some());
        exports
    }

    /// Returns the progress of the export with this key. Begins the export if there is none with this key.
    ///
    /// # Errors
    /// `machine` says why there is nothing to export.
    pub fn ask(
        &self,
        key: &str,
        format: DiskFormat,
        machine: impl FnOnce() -> Result<ExportedMachine, ApiError>,
    ) -> Result<ExportState, ApiError> {
        // First: an export that ends between the two looks would begin again.
        let mut open = self.open.lock().unwrap_or_else(PoisonError::into_inner);
        if let Ok(packed) = self.packed(key) {
            return Ok(ExportState::Complete { size_bytes: packed.length_bytes });
        }
        match open.get(key) {
            // The error is reported once. The next request begins the export again.
            Some(ExportState::Failed { .. }) => {}
            Some(state) => return Ok(state.clone()),
            None => {
                let begun = ExportState::UnderWay { done_bytes: 0, total_bytes: 0 };
                let (this, key, machine) = (self.clone(), key.to_owned(), machine()?);
                open.insert(key.clone(), begun.clone());
                tokio::spawn(async move { this.write(key, format, machine).await });
                return Ok(begun);
            }
        }
        let failed = open.remove(key);
        Ok(failed.unwrap_or(ExportState::UnderWay { done_bytes: 0, total_bytes: 0 }))
    }

    async fn write(&self, key: String, format: DiskFormat, machine: ExportedMachine) {
        let set = |state| {
            self.open.lock().unwrap_or_else(PoisonError::into_inner).insert(key.clone(), state);
        };
        let _turn = self.turn.lock().await;
        let sizes = machine.disks.iter().map(|disk| fs::metadata(disk).map_or(0, |metadata| metadata.len()));
        let total_bytes: u64 = sizes.sum();
        let tell = |done_bytes| set(ExportState::UnderWay { done_bytes, total_bytes });
        match self.tool.export(machine, format, &self.folder.join(&key), tell).await {
            Ok(_) => drop(self.open.lock().unwrap_or_else(PoisonError::into_inner).remove(&key)),
            Err(error) => {
                let error = crate::stores::images::failed(error, "the snapshot cannot be exported");
                set(ExportState::Failed { error });
            }
        }
    }

    /// The OVA file of a complete export.
    ///
    /// # Errors
    /// There is none with this key.
    pub fn packed(&self, key: &str) -> Result<Packed, ApiError> {
        let missing = || {
            ApiError::new(ErrorCode::NotFound, "there is no such exported snapshot")
                .hint("they are kept for a day: export it again")
        };
        if key.len() != 64 || !key.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(missing());
        }
        let entries = fs::read_dir(self.folder.join(key)).map_err(|_| missing())?;
        let mut paths = entries.filter_map(|entry| Some(entry.ok()?.path()));
        let ovf = paths.find(|path| path.extension().is_some_and(|ending| ending == "ovf")).ok_or_else(missing)?;
        Packed::new(&ovf).map_err(|error| crate::errors::internal("reading an exported snapshot", &error))
    }

    /// Removes a complete export. Who reads it just now can read it to its end.
    ///
    /// # Errors
    /// There is none with this key.
    pub fn remove(&self, key: &str) -> Result<(), ApiError> {
        self.packed(key)?;
        durable::remove_all(&self.folder.join(key))
            .map_err(|error| crate::stores::images::disk_fault(&self.folder, &error))
    }

    /// Removes exports that nobody needs, for as long as it is polled. `state` gives the pool state of this host.
    pub async fn sweep(&self, state: impl Fn() -> Arc<PoolState>) {
        loop {
            let (this, state) = (self.clone(), state());
            // Large files take a while to delete. Other tasks must not wait for that.
            let _ = tokio::task::spawn_blocking(move || this.remove_unneeded(&state)).await;
            tokio::time::sleep(SWEEP_INTERVAL).await;
        }
    }

    /// Removes complete exports that are old, and those whose job has failed.
    fn remove_unneeded(&self, state: &PoolState) {
        let is_old = |path: &Path| {
            let modified = fs::metadata(path).and_then(|metadata| metadata.modified());
            modified.is_ok_and(|at| SystemTime::now().duration_since(at).is_ok_and(|age| age > KEEP))
        };
        self.remove_if(|path| {
            // The name of a complete export has no ending.
            let is_complete = path.extension().is_none();
            is_complete && (is_old(path) || path.file_name().is_some_and(|key| has_failed(state, key)))
        });
    }

    fn remove_if(&self, is_unneeded: impl Fn(&Path) -> bool) {
        let Ok(entries) = fs::read_dir(&self.folder) else { return };
        for path in entries.filter_map(|entry| Some(entry.ok()?.path())).filter(|path| is_unneeded(path)) {
            if let Err(error) = durable::remove_all(&path) {
                tracing::warn!(path = %path.display(), %error, "could not remove an exported snapshot");
            }
        }
    }
}

/// Whether the job of the export with this key has failed. `false`: the pool state has no such job, or the job is open
/// or done.
fn has_failed(state: &PoolState, key: &OsStr) -> bool {
    let is_its = |job: &&Job| matches!(&job.kind, JobKind::ExportSnapshot { key: of, .. } if key == of.as_str());
    let mut jobs = state.jobs.values().filter(is_its).peekable();
    jobs.peek().is_some() && jobs.all(|job| job.end.as_ref().is_some_and(|end| !end.is_done))
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use ev_core::ids::{MemberId, SnapshotId};
    use ev_core::pool::JobEnd;
    use ev_core::vm::{Firmware, GuestSystem};
    use ev_image::ovf::Machine;
    use uuid::Uuid;

    use super::*;

    fn machine(disk: PathBuf) -> ExportedMachine {
        let machine = Machine {
            vcpus: 1,
            memory_mib: 64,
            firmware: Firmware::Bios,
            system: GuestSystem::Linux,
            disks: Vec::new(),
            networks: Vec::new(),
            own: None,
        };
        ExportedMachine { name: "web01".to_owned(), machine, disks: vec![disk], variables: None }
    }

    #[test]
    fn an_export_is_deleted_when_its_job_has_failed() {
        let folder = tempfile::tempdir().unwrap();
        let exports = Exports::open(folder.path().to_owned(), ImageTool::installed(70_000));
        let job = |key: &str, is_done: Option<bool>| {
            let (snapshot, host) = (SnapshotId(Uuid::nil()), MemberId(1));
            let (name, key) = ("before".to_owned(), key.to_owned());
            Job {
                kind: JobKind::ExportSnapshot { snapshot, name, host, disks: DiskFormat::Qcow2, key },
                vm: None,
                object: "web01".to_owned(),
                by: None,
                begun_unix_ms: 0,
                is_cancelled: false,
                is_begun: false,
                end: is_done.map(|is_done| JobEnd { unix_ms: 0, is_done, text: String::new(), replaced_by: None }),
            }
        };
        let mut state = PoolState::default();
        for (number, (key, is_done)) in (1..).zip([("open", None), ("done", Some(true)), ("failed", Some(false))]) {
            fs::create_dir(folder.path().join(key)).unwrap();
            state.jobs.insert(number, job(key, is_done));
        }
        fs::create_dir(folder.path().join("unknown")).unwrap();
        exports.remove_unneeded(&state);
        let is_there = ["open", "done", "failed", "unknown"].map(|key| folder.path().join(key).exists());
        assert_eq!(is_there, [true, true, false, true]);
    }

    #[tokio::test]
    async fn an_export_that_a_restart_interrupted_begins_again_and_a_new_pool_master_finds_it_complete() {
        let outer = tempfile::tempdir().unwrap();
        let (folder, disk, key) = (outer.path().join("exports"), outer.path().join("disk.raw"), "a".repeat(64));
        fs::write(&disk, vec![7; 1 << 20]).unwrap();
        let interrupted = folder.join(&key).with_extension("part");
        fs::create_dir_all(&interrupted).unwrap();
        fs::write(interrupted.join("web01-disk0.qcow2"), b"a part").unwrap();
        let open = || Exports::open(folder.clone(), ImageTool::installed(70_000));
        let exports = open();
        assert!(!interrupted.exists());
        assert!(exports.packed(&key).is_err());

        let begun = exports.ask(&key, DiskFormat::Qcow2, || Ok(machine(disk))).unwrap();
        assert!(matches!(begun, ExportState::UnderWay { .. }), "{begun:?}");
        let deadline = Instant::now() + ev_pace::deadline(Duration::from_secs(60));
        loop {
            match exports.ask(&key, DiskFormat::Qcow2, || panic!("it began twice")).unwrap() {
                ExportState::Complete { .. } => break,
                ExportState::Failed { error } => panic!("{error:?}"),
                ExportState::UnderWay { .. } => assert!(Instant::now() < deadline, "it takes too long"),
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        let after_restart = open().ask(&key, DiskFormat::Qcow2, || panic!("it began twice")).unwrap();
        assert!(matches!(after_restart, ExportState::Complete { .. }), "{after_restart:?}");
    }
}
