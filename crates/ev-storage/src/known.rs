//! Finds and opens a person's file or device by its identity. Each write to such a disk goes through [`KnownDisk::open`].

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::AsRawFd;
use std::path::{Path, PathBuf};

use ev_types::ids::HostId;
use ev_types::replica_place::{FILE, GivenReplica};

use crate::alone;
use crate::device::{self, NameError};

/// A file or block device of this host that the pool knows.
#[derive(Debug, Clone, Copy)]
pub struct KnownDisk<'a> {
    /// Where it was last.
    pub path: &'a Path,
    /// See [`device::name`]. `None`: only the path is known.
    pub identity: Option<&'a str>,
    pub host: HostId,
}

/// Why a known disk was not found.
#[derive(Debug, thiserror::Error)]
pub enum FindError {
    #[error("it is not there: connect its drive, or mount its file system")]
    Missing,
    #[error("it is another file or device than before: connect the earlier drive, or mount the earlier file system")]
    Other,
    /// Some enclosures give all drives one serial number.
    #[error("several drives have its serial number ({0}): disconnect the wrong ones")]
    Several(String),
    /// Nobody knows whether it is there.
    #[error(transparent)]
    Io(io::Error),
}

impl From<FindError> for io::Error {
    fn from(error: FindError) -> Self {
        match error {
            FindError::Io(error) => error,
            FindError::Missing => Self::new(ErrorKind::NotFound, error),
            FindError::Other | FindError::Several(_) => Self::other(error),
        }
    }
}

impl<'a> KnownDisk<'a> {
    #[must_use]
    pub fn of(given: &'a GivenReplica, host: HostId) -> Self {
        Self { path: Path::new(&given.path), identity: given.device.as_deref(), host }
    }

    /// Its present path. A block device is found under any name, and a file only where it was.
    ///
    /// # Errors
    /// It is not on this host, or that is not certain.
    pub fn find(&self) -> Result<PathBuf, FindError> {
        let Err(not_there) = self.check(device::name(self.path, self.host)) else { return Ok(self.path.to_owned()) };
        let Some(identity) = self.identity.filter(|identity| !identity.starts_with(FILE)) else {
            return Err(not_there);
        };
        match device::nodes_of(identity, self.host).map_err(FindError::Io)?.as_slice() {
            [] => Err(not_there),
            [node] => Ok(node.clone()),
            nodes => {
                let nodes: Vec<_> = nodes.iter().map(|node| node.to_string_lossy()).collect();
                Err(FindError::Several(nodes.join(", ")))
            }
        }
    }

    /// Opens it as [`alone::open`] does. It checks the identity of the open file, because a path can change at any time.
    ///
    /// # Errors
    /// It was not found, or is in use.
    pub fn open(&self) -> io::Result<File> {
        let path = self.find()?;
        let file = alone::open(&path).map_err(|error| {
            if path == self.path {
                return error;
            }
            io::Error::new(error.kind(), format!("it is now {}: {error}", path.display()))
        })?;
        self.check(device::name_of(&file.metadata()?, &path, self.host))?;
        Ok(file)
    }

    fn check(&self, found: Result<Option<String>, NameError>) -> Result<(), FindError> {
        let found = match found {
            Ok(found) => found,
            Err(NameError::Nameless { .. }) => None,
            Err(NameError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                return Err(FindError::Missing);
            }
            Err(NameError::Io { source, .. }) => return Err(FindError::Io(source)),
        };
        let is_it = self.identity.is_none_or(|known| found.is_some_and(|found| device::is_same(&found, known)));
        if is_it { Ok(()) } else { Err(FindError::Other) }
    }
}

/// A path that leads to this file for as long as it is open.
#[must_use]
pub fn path_of(open: &File) -> PathBuf {
    PathBuf::from(format!("/proc/self/fd/{}", open.as_raw_fd()))
}

#[cfg(test)]
mod tests {
    use std::fs;
    use std::time::Duration;

    use ev_types::ids::MemberId;

    use super::*;

    #[test]
    fn another_file_at_the_path_is_never_opened() {
        let folder = tempfile::tempdir().unwrap();
        let [path, aside] = ["disk.raw", "aside"].map(|name| folder.path().join(name));
        fs::write(&path, "own").unwrap();
        let identity = device::name(&path, MemberId(1)).unwrap();
        let known = KnownDisk { path: &path, identity: identity.as_deref(), host: MemberId(1) };
        let open = known.open().unwrap();
        fs::rename(&path, &aside).unwrap();
        assert!(matches!(known.find(), Err(FindError::Missing)));
        // File systems keep the time when a file was made in steps of 10 ms or less.
        std::thread::sleep(Duration::from_millis(20));
        fs::write(&path, "foreign").unwrap();
        assert!(known.open().unwrap_err().to_string().contains("another file"));
        assert_eq!(fs::read_to_string(path_of(&open)).unwrap(), "own");
    }
}
