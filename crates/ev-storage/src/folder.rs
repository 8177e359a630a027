//! The folder of a storage. A file in it shows an identity, so that a folder whose file system is not mounted is not taken for an empty storage.
//!
//! | path below the folder | content |
//! |---|---|
//! | `.evenkeel-storage` | the identity |
//! | `vms/<vm>/` | the replicas of a VM, with their metadata, as in the host's default folder |
//! | `vms/<vm>/owner.json` | whose they are: written by `ev-am`, read by `evd` |

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use ev_types::ids::{StorageId, VmId};
use ev_types::replica_place::StorageFolder;

/// Why the folder can't be used now.
#[derive(Debug, thiserror::Error)]
pub enum Away {
    #[error(
        "the storage is not mounted at {}: mount it there, and the disks on it return automatically. If its drive was replaced by an empty \
         one, run ev storage-add again", folder.display()
    )]
    NotMounted { folder: PathBuf },
    #[error(
        "another storage is mounted at {} than before: mount the earlier one there, or run ev storage-add again to use this one", folder.display()
    )]
    Other { folder: PathBuf },
    #[error("cannot use the storage at {}: {source}; check it and its file system", folder.display())]
    Io { folder: PathBuf, source: io::Error },
}

/// The file that is there as long as the storage is.
#[must_use]
pub fn identity_file(folder: &Path) -> PathBuf {
    folder.join(".evenkeel-storage")
}

/// The folder with those of all VMs.
#[must_use]
pub fn vms(folder: &StorageFolder) -> PathBuf {
    Path::new(&folder.path).join("vms")
}

/// The folder with a VM's replicas.
#[must_use]
pub fn of_vm(folder: &StorageFolder, vm: VmId) -> PathBuf {
    vms(folder).join(vm.to_string())
}

/// The file that says whose replicas lie in a VM's folder.
#[must_use]
pub fn owner_file(of_vm: &Path) -> PathBuf {
    of_vm.join("owner.json")
}

/// The identity that a folder shows. `None`: there is no such file.
///
/// # Errors
/// The storage can't be read, or the file is damaged.
pub fn identity(folder: &Path) -> io::Result<Option<StorageId>> {
    match std::fs::read(identity_file(folder)) {
        Ok(text) => Ok(Some(serde_json::from_slice(&text)?)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

/// Whether the storage is there. If not, nothing may be created in its folder, and nothing counts as lost or deleted.
///
/// # Errors
/// The storage is not available. The error says why, and what to do.
pub fn check(folder: &StorageFolder) -> Result<(), Away> {
    let path = PathBuf::from(&folder.path);
    match identity(&path) {
        Ok(Some(id)) if id == folder.id => Ok(()),
        Ok(Some(_)) => Err(Away::Other { folder: path }),
        Ok(None) => Err(Away::NotMounted { folder: path }),
        Err(source) => Err(Away::Io { folder: path, source }),
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use uuid::Uuid;

    use super::*;

    #[test]
    fn an_empty_folder_is_a_storage_that_is_not_mounted() {
        let outer = tempfile::tempdir().unwrap();
        let id = StorageId(Uuid::from_u128(1));
        let folder = StorageFolder { id, path: outer.path().display().to_string() };
        let show = |id: u128| {
            let text = serde_json::to_vec(&StorageId(Uuid::from_u128(id))).unwrap();
            fs::write(identity_file(outer.path()), text).unwrap();
        };
        assert!(matches!(check(&folder), Err(Away::NotMounted { .. })));
        show(1);
        check(&folder).unwrap();
        show(2);
        assert!(matches!(check(&folder), Err(Away::Other { .. })));
        fs::write(identity_file(outer.path()), b"rubbish").unwrap();
        assert!(matches!(check(&folder), Err(Away::Io { .. })));
        let gone = StorageFolder { id, path: outer.path().join("gone").display().to_string() };
        assert!(matches!(check(&gone), Err(Away::NotMounted { .. })));
    }
}
