//! The storage of this host's replicas, `<state>/vms`. It can be a file system of its own, and that file system can be missing after a
//! reboot. An empty folder then looks as if all replicas were lost.
//!
//! Therefore the storage has a file with an identity, and this host remembers that identity elsewhere:
//!
//! | file | content |
//! |---|---|
//! | `<state>/vms/.evenkeel-storage` | the identity |
//! | `<state>/storage.json` | [`Known`]. `ev-am` reads the identity in it |
//!
//! ```text
//!  no identity known ──► known, here ◄────────────┐ mounted again
//!                          │  ▲                   │
//!       another, blank one │  │ it gets a new     │
//!       is mounted instead └──┘ identity        away ◄── not mounted
//! ```
//! While the storage is away, nothing is created in the folder, and nothing counts as lost or deleted. A file system with files of others is no blank
//! one: it was mounted there by mistake.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use ev_storage::durable;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

/// `storage.json`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
struct Known {
    id: Uuid,
    /// Whether it was a file system of its own. Only such a storage can be away while `<state>` is there.
    mounted: bool,
}

/// Why the storage can't be used now.
#[derive(Debug, thiserror::Error)]
pub enum Away {
    #[error(
        "the storage with the disks of this host's VMs is not mounted at {}: mount it there, and the disks return \
         automatically. \
         Until then, this host neither creates nor removes disks",
        folder.display()
    )]
    NotMounted { folder: PathBuf },
    #[error(
        "another storage is mounted at {} than before: mount the earlier one there. To use this one from now on, remove {}: \
         disks that are only on the earlier storage are then missing until it is mounted again",
        folder.display(), known.display()
    )]
    Other { folder: PathBuf, known: PathBuf },
    #[error("cannot use {}: {source}; check the storage and its file system", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error("the storage at {} does not answer: check its drive (kernel log, smartctl)", folder.display())]
    Hangs { folder: PathBuf },
}

/// The storage of this host.
#[derive(Debug)]
pub struct Storage {
    state_dir: PathBuf,
    /// Held while it is looked at: only one identity is given.
    looking: Mutex<()>,
}

/// What to do about what was found.
#[derive(Debug, PartialEq, Eq)]
enum Verdict {
    Here,
    /// Remember what is there.
    Remember(Uuid),
    /// Give it an identity.
    Name,
    NotMounted,
    Other,
}

fn judge(known: Option<Known>, found: Option<Uuid>, mounted: bool, has_others_files: bool) -> Verdict {
    match (known, found) {
        (Some(known), Some(found)) if known == (Known { id: found, mounted }) => Verdict::Here,
        (Some(known), Some(found)) if known.id != found => Verdict::Other,
        (_, Some(found)) => Verdict::Remember(found),
        (Some(known), None) if known.mounted && !mounted => Verdict::NotMounted,
        (Some(known), None) if known.mounted && has_others_files => Verdict::Other,
        // A failed disk was replaced by a blank one, or there is no storage yet.
        (_, None) => Verdict::Name,
    }
}

impl Storage {
    #[must_use]
    pub fn new(state_dir: &Path) -> Self {
        Self { state_dir: state_dir.to_owned(), looking: Mutex::new(()) }
    }

    fn folder(&self) -> PathBuf {
        self.state_dir.join("vms")
    }

    /// The file that is there as long as the storage is.
    #[must_use]
    pub fn identity_file(&self) -> PathBuf {
        ev_storage::folder::identity_file(&self.folder())
    }

    fn known_file(&self) -> PathBuf {
        self.state_dir.join("storage.json")
    }

    /// Writes through to the drive, and changes no data. Blocks as long as the storage does.
    ///
    /// # Errors
    /// The storage is away, or fails.
    pub fn touch(&self) -> io::Result<()> {
        let file = fs::File::open(self.identity_file())?;
        file.set_modified(std::time::SystemTime::now()).and_then(|()| file.sync_all())
    }

    /// Looks whether the storage is there. A new one gets its identity. Blocks as long as the storage does.
    ///
    /// # Errors
    /// It is away: nothing may be created in its folder.
    pub fn check(&self) -> Result<(), Away> {
        let _one_at_a_time = self.looking.lock().unwrap_or_else(PoisonError::into_inner);
        let folder = self.folder();
        let io = |path: &Path| {
            let path = path.to_owned();
            move |source| Away::Io { path, source }
        };
        let known = read::<Known>(&self.known_file()).map_err(io(&self.known_file()))?;
        let found = read::<Uuid>(&self.identity_file()).map_err(io(&self.identity_file()))?;
        let mounted = is_mounted(&self.state_dir, &folder).map_err(io(&folder))?;
        let has_others_files = found.is_none() && has_others_files(&folder).map_err(io(&folder))?;
        let id = match judge(known, found, mounted, has_others_files) {
            Verdict::Here => return Ok(()),
            Verdict::NotMounted => return Err(Away::NotMounted { folder }),
            Verdict::Other => return Err(Away::Other { folder, known: self.known_file() }),
            Verdict::Remember(id) => id,
            Verdict::Name => {
                let id = Uuid::new_v4();
                fs::create_dir_all(&folder).map_err(io(&folder))?;
                write(&self.identity_file(), &id).map_err(io(&self.identity_file()))?;
                tracing::info!(folder = %folder.display(), %id, "this storage is used for the VMs' disks from now on");
                id
            }
        };
        write(&self.known_file(), &Known { id, mounted }).map_err(io(&self.known_file()))
    }
}

/// Whether the folder has something that neither this daemon nor the making of a file system leaves there.
fn has_others_files(folder: &Path) -> io::Result<bool> {
    let entries = match fs::read_dir(folder) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        entries => entries?,
    };
    for entry in entries {
        let name = entry?.file_name();
        let name = name.to_string_lossy();
        let is_own = name.starts_with('.') || name == "lost+found" || Uuid::try_parse(&name).is_ok();
        if !is_own {
            return Ok(true);
        }
    }
    Ok(false)
}

fn read<T: for<'a> Deserialize<'a>>(path: &Path) -> io::Result<Option<T>> {
    match fs::read(path) {
        Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn write<T: Serialize>(path: &Path, value: &T) -> io::Result<()> {
    durable::replace(path, &serde_json::to_vec(value)?)
}

/// Whether the folder is on another file system than its parent.
fn is_mounted(parent: &Path, folder: &Path) -> io::Result<bool> {
    match fs::metadata(folder) {
        Ok(metadata) => Ok(metadata.dev() != fs::metadata(parent)?.dev()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storage_that_is_not_mounted_is_away_and_a_blank_one_in_its_place_is_used() {
        let id = Uuid::from_u128(1);
        let own = Some(Known { id, mounted: true });
        assert_eq!(super::judge(own, None, true, true), Verdict::Other, "it has files of others");
        let judge = |known, found, mounted| super::judge(known, found, mounted, false);
        assert_eq!(judge(own, Some(id), true), Verdict::Here);
        assert_eq!(judge(own, None, false), Verdict::NotMounted);
        assert_eq!(judge(own, None, true), Verdict::Name, "its disk was replaced");
        assert_eq!(judge(own, Some(Uuid::from_u128(2)), true), Verdict::Other);
        // On the same file system as the pool state, it can't be away alone.
        let part = Some(Known { id, mounted: false });
        assert_eq!(judge(part, None, false), Verdict::Name);
        assert_eq!(judge(part, Some(id), true), Verdict::Remember(id), "it was moved to a file system of its own");
        assert_eq!(judge(None, None, false), Verdict::Name, "an installation from before this file existed");
        assert_eq!(judge(None, Some(id), true), Verdict::Remember(id));
    }

    #[test]
    fn a_file_system_with_files_of_others_is_not_blank() {
        let folder = tempfile::tempdir().unwrap();
        let has_others_files = || has_others_files(folder.path()).unwrap();
        for own in ["lost+found", ".staging", "6f2b7a52-0000-4000-8000-000000000001"] {
            fs::create_dir(folder.path().join(own)).unwrap();
        }
        assert!(!has_others_files());
        fs::write(folder.path().join("photo.jpg"), b"").unwrap();
        assert!(has_others_files());
    }

    #[test]
    fn a_storage_keeps_its_identity() {
        let folder = tempfile::tempdir().unwrap();
        let storage = Storage::new(folder.path());
        storage.check().unwrap();
        let id = fs::read(storage.identity_file()).unwrap();
        storage.check().unwrap();
        Storage::new(folder.path()).check().unwrap();
        assert_eq!(fs::read(storage.identity_file()).unwrap(), id);
        fs::write(storage.identity_file(), b"not an identity").unwrap();
        assert!(matches!(storage.check(), Err(Away::Io { .. })), "nothing is overwritten");
    }
}
