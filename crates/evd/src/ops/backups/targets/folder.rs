//! Looks at the folder of a new target before a repository is made there, and cleans it if the target is refused.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{DEFAULT_STORAGE, LocalDrive};

use crate::errors::{internal, refuse};
use crate::ops::Call;

/// A file system that has not answered within this time counts as hung.
const TIMEOUT: Duration = Duration::from_secs(20);
/// The folders that restic makes in a repository, except `keys`. They are empty in a new one.
const EMPTY_FOLDERS: [&str; 4] = ["snapshots", "index", "locks", "data"];

/// A folder of the pool master, as it was before the target was added.
pub struct Folder {
    path: PathBuf,
    /// The folder itself, or else the nearest one above it that exists.
    existing: PathBuf,
    pub drive: Option<LocalDrive>,
}

impl Folder {
    pub async fn look(call: &Call, path: &str) -> Result<Self, ApiError> {
        let (state, host) = (call.state(), &call.app.config.name);
        let storage = |name: &str| LocalDrive::Storage { host: host.clone(), storage: name.to_owned() };
        let system = LocalDrive::System { host: host.clone() };
        let home = &call.app.config.state_dir;
        let mut own =
            vec![("/".into(), system.clone()), (home.clone(), system), (home.join("vms"), storage(DEFAULT_STORAGE))];
        for (name, known) in &state.storages {
            own.extend(known.folders.get(&call.member.host).map(|folder| (PathBuf::from(&folder.path), storage(name))));
        }
        let folder = PathBuf::from(path);
        match tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(move || Self::among(folder, own))).await {
            Ok(found) => found.map_err(|error| internal("looking at a folder", &error)),
            Err(_) => refuse(
                ErrorCode::TimedOut,
                format!("on {host}, {path} or a storage does not answer"),
                "check their drives",
            ),
        }
    }

    /// `own` has folders of this host, and the drive that each is on.
    fn among(path: PathBuf, own: Vec<(PathBuf, LocalDrive)>) -> Self {
        let device = |path: &Path| path.metadata().ok().map(|found| found.dev());
        let existing = path.ancestors().find(|folder| folder.exists()).unwrap_or(&path).to_owned();
        let its = device(&existing);
        let drive = own.into_iter().find(|(folder, _)| its.is_some() && device(folder) == its).map(|(_, drive)| drive);
        Self { path, existing, drive }
    }

    /// Removes the repository that was just made here, and the folders that were made for it.
    pub async fn clean(self) -> io::Result<()> {
        tokio::time::timeout(TIMEOUT, tokio::task::spawn_blocking(move || self.remove_repository())).await??
    }

    /// It removes only empty folders before the key, so it can't destroy a backup.
    fn remove_repository(&self) -> io::Result<()> {
        let data = self.path.join("data");
        if data.symlink_metadata()?.is_dir() {
            fs::read_dir(&data)?.try_for_each(|entry| fs::remove_dir(entry?.path()))?;
        }
        for name in EMPTY_FOLDERS {
            fs::remove_dir(self.path.join(name))
                .or_else(|error| if error.kind() == io::ErrorKind::NotFound { Ok(()) } else { Err(error) })?;
        }
        fs::remove_file(self.path.join("config"))?;
        fs::remove_dir_all(self.path.join("keys"))?;
        self.path.ancestors().take_while(|folder| *folder != self.existing).try_for_each(fs::remove_dir)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn new_repository(top: &Path) -> Folder {
        let drive = LocalDrive::System { host: "h1".to_owned() };
        let folder = Folder::among(top.join("nas/vms"), vec![(top.to_owned(), drive.clone())]);
        assert_eq!(folder.drive, Some(drive), "a folder that does not exist yet is on the drive of its parent");
        for name in ["data/00", "keys", "index", "snapshots"] {
            fs::create_dir_all(folder.path.join(name)).unwrap();
        }
        for name in ["config", "keys/1"] {
            fs::write(folder.path.join(name), "").unwrap();
        }
        folder
    }

    #[test]
    fn a_new_repository_is_removed_with_its_folders_unless_it_has_data() {
        let top = tempfile::tempdir().unwrap();
        new_repository(top.path()).remove_repository().unwrap();
        assert_eq!(fs::read_dir(top.path()).unwrap().count(), 0);
        let used = new_repository(top.path());
        fs::write(used.path.join("data/00/pack"), "").unwrap();
        assert!(used.remove_repository().is_err());
        assert!(["config", "keys/1", "data/00/pack"].iter().all(|name| used.path.join(name).exists()));
    }
}
