//! Keeps the library files of one VM on this host. The VM waits for its kernel, but not for a CD that no host can give.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ev_core::vm::{Boot, LibraryFile, Trays, Vm};
use ev_vm::lacks::Lack;
use tokio::task::JoinSet;

use super::Shared;
use super::fetch::{self, FetchError};

/// How often the lengths of the files are checked.
const INTERVAL: Duration = Duration::from_secs(5);
/// An attempt can move gigabytes. If the file could not be kept, the next one waits this many times as long as that took.
const PAUSE_FACTOR: u32 = 20;

#[derive(Default)]
pub(super) struct LibraryFiles {
    /// The hashes of the CDs for which the VM no longer waits.
    given_up: BTreeSet<String>,
    watched: Option<Vec<LibraryFile>>,
    /// Dropping it ends the task.
    watcher: JoinSet<()>,
}

impl LibraryFiles {
    pub(super) fn are_ready(&self, shared: &Shared, vm: &Vm) -> bool {
        vm.library_files()
            .iter()
            .all(|file| self.given_up.contains(&file.blake3) || shared.app.library.has(&file.blake3))
    }

    /// Fetches the files that are missing.
    pub(super) async fn prepare(&mut self, shared: &Shared, vm: &Vm) -> Result<(), FetchError> {
        for file in vm.library_files() {
            if self.given_up.contains(&file.blake3) {
                continue;
            }
            let Err(error) = fetch::ensure(shared, file).await else { continue };
            if !can_come_later(vm, file) {
                return Err(error);
            }
            self.given_up.insert(file.blake3.clone());
            Lack::LibraryFile.record(&shared.app.vm_run(vm.id), Some(&in_words(file, &error)));
        }
        Ok(())
    }

    /// Replaces missing and damaged files in the background. The VM has an alert while that fails.
    pub(super) fn watch(&mut self, shared: &Shared, vm: &Vm, run_dir: &Path) {
        let files: Vec<LibraryFile> = vm.library_files().into_iter().cloned().collect();
        if self.watched.as_ref() != Some(&files) {
            self.given_up.retain(|hash| files.iter().any(|file| file.blake3 == *hash));
            (self.watched, self.watcher) = (Some(files.clone()), JoinSet::new());
            let files = files.into_iter().map(|file| (can_come_later(vm, &file), file)).collect();
            self.watcher.spawn(repair(shared.clone(), files, run_dir.to_owned()));
        }
    }
}

fn can_come_later(vm: &Vm, file: &LibraryFile) -> bool {
    let is_booted = matches!(&vm.config.boot, Boot::Kernel { kernel, initrd, .. } if kernel == file || initrd.as_ref() == Some(file));
    !is_booted && vm.devices_of_next_start().trays != Trays::None
}

fn in_words(file: &LibraryFile, error: &FetchError) -> String {
    let rest = match error {
        FetchError::Nowhere { .. } => {
            "no host that answers has a whole one. Upload the file again, or eject it".to_owned()
        }
        FetchError::Library(error) => format!("could not be replaced: {error}"),
    };
    format!("this host's copy of {} is damaged or missing, and {rest}", file.name)
}

async fn repair(shared: Shared, files: Vec<(bool, LibraryFile)>, run_dir: PathBuf) {
    loop {
        let (mut failure, begun) = (None, Instant::now());
        for (is_cd, file) in &files {
            failure = fetch::repair(&shared, file, *is_cd).await.err().map(|error| (file, error)).or(failure);
        }
        Lack::LibraryFile.record(&run_dir, failure.as_ref().map(|(file, error)| in_words(file, error)).as_deref());
        if files.is_empty() {
            return;
        }
        let was_costly = matches!(failure, Some((_, FetchError::Library(_))));
        tokio::time::sleep(if was_costly { INTERVAL.max(begun.elapsed() * PAUSE_FACTOR) } else { INTERVAL }).await;
    }
}
