//! The folders of this host's snapshots: see [`ev_mirror::snapshot`]. One that ends in `.gone` is being removed.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ev_core::ids::SnapshotId;
use ev_mirror::snapshot::{filling_folder, folder};
use ev_storage::durable::sync_folder;
use uuid::Uuid;

const GONE: &str = "gone";

/// The folders beside a replica.
#[derive(Debug, Clone)]
pub struct Folders {
    replica: PathBuf,
}

impl Folders {
    pub fn beside(replica: PathBuf) -> Self {
        Self { replica }
    }

    /// Moves a snapshot to its place, durably. Its files are flushed already.
    pub fn complete(&self, id: SnapshotId) -> io::Result<()> {
        let (new, whole) = (filling_folder(&self.replica, id), folder(&self.replica, id));
        sync_folder(&new)?;
        fs::rename(&new, &whole)?;
        // The folder of all snapshots may be new too.
        whole.ancestors().skip(1).take(2).try_for_each(sync_folder)
    }

    /// Removes all files of a snapshot, durably. Done also if there are none.
    pub fn remove(&self, id: SnapshotId) -> io::Result<()> {
        remove(&filling_folder(&self.replica, id))?;
        remove(&folder(&self.replica, id))
    }

    fn complete_ones(&self) -> io::Result<Vec<SnapshotId>> {
        Ok(self.all()?.iter().filter_map(|path| id_of(path)).collect())
    }

    /// The complete ones, each with the length of all its files together, if that can be read.
    pub fn measure(&self) -> io::Result<BTreeMap<SnapshotId, Option<u64>>> {
        let length = |id| fs::read_dir(folder(&self.replica, id))?.map(|file| Ok(file?.metadata()?.len())).sum();
        Ok(self.complete_ones()?.into_iter().map(|id| (id, io::Result::ok(length(id)))).collect())
    }

    /// Removes what is not complete. To be called before the disks are opened; large files are removed later.
    pub fn clean(&self) {
        let left: Vec<PathBuf> = self.all().into_iter().flatten().filter(|path| id_of(path).is_none()).collect();
        if left.is_empty() {
            return;
        }
        // Under its old name, a new copy could be begun meanwhile.
        let gone: BTreeSet<PathBuf> =
            left.into_iter().filter_map(|path| move_away(&path).unwrap_or(Some(path))).collect();
        let body = move || {
            for path in gone {
                match fs::remove_dir_all(&path) {
                    Ok(()) => tracing::info!(path = %path.display(), "removed a snapshot that was not complete"),
                    Err(error) => {
                        tracing::warn!(path = %path.display(), %error, "an incomplete snapshot can't be removed");
                    }
                }
            }
        };
        if let Err(error) = std::thread::Builder::new().name("snapshots".to_owned()).spawn(body) {
            tracing::warn!(%error, "snapshots that were not complete stay until ev-am starts again");
        }
    }

    fn all(&self) -> io::Result<Vec<PathBuf>> {
        match fs::read_dir(self.replica.with_file_name("snapshots")) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            entries => entries?.map(|entry| Ok(entry?.path())).collect(),
        }
    }
}

fn id_of(path: &Path) -> Option<SnapshotId> {
    path.file_name()?.to_str()?.parse::<Uuid>().ok().map(SnapshotId)
}

/// `None`: there is nothing.
fn move_away(path: &Path) -> io::Result<Option<PathBuf>> {
    let gone = path.with_extension(GONE);
    if gone == path {
        return Ok(Some(gone));
    }
    // From an earlier attempt.
    absent_is_fine(fs::remove_dir_all(&gone))?;
    match fs::rename(path, &gone) {
        Ok(()) => Ok(Some(gone)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// A crash in the middle leaves no snapshot that looks complete.
fn remove(folder: &Path) -> io::Result<()> {
    let Some(gone) = move_away(folder)? else { return Ok(()) };
    gone.parent().map_or(Ok(()), sync_folder)?;
    absent_is_fine(fs::remove_dir_all(&gone))
}

fn absent_is_fine(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ID: SnapshotId = SnapshotId(Uuid::from_u128(7));

    fn folders() -> (tempfile::TempDir, Folders) {
        let folder = tempfile::tempdir().unwrap();
        let folders = Folders::beside(folder.path().join("disk-0.raw"));
        let new = filling_folder(&folders.replica, ID);
        fs::create_dir_all(&new).unwrap();
        fs::write(new.join("disk-0.raw"), "disk").unwrap();
        (folder, folders)
    }

    #[test]
    fn a_snapshot_is_found_only_after_it_was_completed() {
        let (_folder, folders) = folders();
        assert_eq!(folders.complete_ones().unwrap(), []);
        folders.complete(ID).unwrap();
        assert_eq!(folders.complete_ones().unwrap(), [ID]);
        assert_eq!(fs::read(folder(&folders.replica, ID).join("disk-0.raw")).unwrap(), b"disk");
        folders.clean();
        assert_eq!(folders.complete_ones().unwrap(), [ID]);
        for _ in 0..2 {
            folders.remove(ID).unwrap();
        }
        assert!(folders.all().unwrap().is_empty());
    }

    #[test]
    fn what_an_earlier_process_did_not_complete_is_gone_at_once_and_removed() {
        let (_folder, folders) = folders();
        folders.clean();
        assert!(!filling_folder(&folders.replica, ID).exists());
        let deadline = std::time::Instant::now() + ev_pace::deadline(std::time::Duration::from_secs(10));
        while !folders.all().unwrap().is_empty() {
            assert!(std::time::Instant::now() < deadline, "{:?}", folders.all());
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    #[test]
    fn snapshots_are_found_when_their_folder_can_be_read_again() {
        let (outer, folders) = folders();
        folders.complete(ID).unwrap();
        let (all, away) = (outer.path().join("snapshots"), outer.path().join("away"));
        fs::rename(&all, &away).unwrap();
        fs::write(&all, "not a folder").unwrap();
        let mut snapshots = super::super::Snapshots::open(folders.replica);
        assert!(!snapshots.has(ID));
        fs::remove_file(&all).unwrap();
        fs::rename(&away, &all).unwrap();
        snapshots.tick();
        assert!(snapshots.has(ID));
    }

    #[test]
    fn what_becomes_of_a_complete_copy_on_the_storage_is_reported() {
        let (_outer, folders) = folders();
        folders.complete(ID).unwrap();
        let copy = folder(&folders.replica, ID);
        let mut snapshots = super::super::Snapshots::open(folders.replica);
        let mut reported = || {
            snapshots.checked -= super::super::CHECK_INTERVAL;
            snapshots.tick();
            while snapshots.checking.is_some() {
                snapshots.tick();
            }
            snapshots.reports().iter().map(|copy| copy.file_bytes).collect::<Vec<_>>()
        };
        assert_eq!(reported(), [Some(4)]);
        fs::write(copy.join("disk-0.raw"), "d").unwrap();
        assert_eq!(reported(), [Some(1)]);
        fs::rename(&copy, copy.with_extension("away")).unwrap();
        assert_eq!(reported(), []);
        fs::rename(copy.with_extension("away"), &copy).unwrap();
        fs::write(copy.with_file_name(Uuid::from_u128(8).to_string()), "no folder").unwrap();
        assert_eq!(reported(), [Some(1), None], "one that can't be read hides no other one");
    }
}
