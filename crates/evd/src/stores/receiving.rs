//! The files of an unfinished round: `<vm>/receiving/round.json`, and the disks in `<vm>/receiving/disks/`.
//!
//! The note never claims more than the disks durably have. If it is missing or damaged, they are worthless.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use ev_changes::SizedPath;
use ev_core::ids::SnapshotId;
use ev_core::pool::PoolState;
use ev_core::sites::Staged;
use ev_core::vm::VmConfig;
use ev_storage::durable;

use super::files;

/// The disks of a snapshot in a VM's folder, by their numbers.
pub fn files_of(state: &PoolState, home: &Path, id: SnapshotId) -> BTreeMap<usize, SizedPath> {
    state.snapshots.get(&id).map(|snapshot| files_in(&files::snapshot(home, id), &snapshot.config)).unwrap_or_default()
}

/// Whether each disk of a snapshot can be opened, and has its size.
pub fn is_readable(state: &PoolState, home: &Path, id: SnapshotId) -> bool {
    files_of(state, home, id).values().all(|file| file.open().is_ok())
}

pub fn files_in(folder: &Path, config: &VmConfig) -> BTreeMap<usize, SizedPath> {
    config
        .all_disks()
        .map(|(place, disk)| (place, SizedPath { path: files::replica(folder, place), size_bytes: disk.size_bytes }))
        .collect()
}

/// All functions can block.
#[derive(Debug, Clone)]
pub struct Receiving {
    home: PathBuf,
    folder: PathBuf,
}

impl Receiving {
    pub fn of(home: PathBuf) -> Self {
        Self { folder: home.join("receiving"), home }
    }

    pub fn disks(&self) -> PathBuf {
        self.folder.join("disks")
    }

    /// For a kernel or an initrd on its way into the library.
    pub fn scratch(&self) -> PathBuf {
        self.folder.join("boot-file")
    }

    fn note_path(&self) -> PathBuf {
        self.folder.join("round.json")
    }

    /// A wrong offset would leave a gap in the copy, so the note has a checksum.
    pub fn note(&self) -> io::Result<Option<Staged>> {
        let bytes = match fs::read(self.note_path()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            read => read.map_err(|error| {
                io::Error::other(format!(
                    "{} can't be read: {error}. Repair the storage, or delete this file",
                    self.note_path().display()
                ))
            })?,
        };
        let Ok((staged, sum)) = serde_json::from_slice::<(Staged, String)>(&bytes) else { return Ok(None) };
        Ok((checksum(&staged)? == sum).then_some(staged))
    }

    pub fn save(&self, staged: &Staged) -> io::Result<()> {
        durable::replace(&self.note_path(), &serde_json::to_vec(&(staged, checksum(staged)?))?)
    }

    pub fn forget_note(&self) -> io::Result<()> {
        if !self.note_path().try_exists()? {
            return Ok(());
        }
        durable::remove_all(&self.note_path()).and_then(|()| durable::sync_folder(&self.folder))
    }

    pub fn clear(&self) -> io::Result<()> {
        self.forget_note().and_then(|()| durable::remove_all(&self.folder))
    }

    /// Whether each disk has a file of the right size.
    pub fn has_disks(&self, config: &VmConfig) -> bool {
        files_in(&self.disks(), config).values().all(|file| file.open().is_ok())
    }

    pub fn open(&self, place: usize) -> io::Result<File> {
        // The VM's own folder must not be made here: its storage may be away.
        for folder in [&self.folder, &self.disks()].into_iter().filter(|folder| !folder.exists()) {
            fs::create_dir(folder)?;
        }
        File::options().read(true).write(true).create(true).truncate(false).open(files::replica(&self.disks(), place))
    }

    /// Leaves exactly the files of these disks, each with its size, and flushes them.
    pub fn shape(&self, config: &VmConfig) -> io::Result<()> {
        let wanted = files_in(&self.disks(), config);
        for (place, SizedPath { size_bytes, .. }) in &wanted {
            let file = self.open(*place)?;
            file.set_len(*size_bytes).and_then(|()| file.sync_all())?;
        }
        for entry in fs::read_dir(self.disks())? {
            let path = entry?.path();
            if wanted.values().all(|file| file.path != path) {
                durable::remove_all(&path)?;
            }
        }
        self.disks().ancestors().take(3).try_for_each(durable::sync_folder)
    }

    /// Whether a committed round can never become a snapshot.
    pub fn has_lost(&self, id: SnapshotId) -> io::Result<bool> {
        let is_staged = self.note()?.is_some_and(|staged| staged.snapshot == id) && self.disks().try_exists()?;
        Ok(!is_staged && !files::snapshot(&self.home, id).try_exists()?)
    }

    /// Makes the disks a snapshot in one step, unless an earlier call has.
    pub fn place(&self, id: SnapshotId) -> io::Result<()> {
        let to = files::snapshot(&self.home, id);
        if self.disks().try_exists()? {
            fs::create_dir_all(files::snapshots(&self.home))?;
            fs::rename(self.disks(), &to)?;
        }
        to.ancestors().take(3).try_for_each(durable::sync_folder)
    }
}

fn checksum(staged: &Staged) -> io::Result<String> {
    Ok(blake3::hash(&serde_json::to_vec(staged)?).to_hex().to_string())
}
