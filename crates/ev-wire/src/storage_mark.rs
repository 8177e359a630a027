//! The storage mark: a number by which a host notices that the storage of its replicas came back in an older state.
//!
//! `ev_core::pool` has the rule. `<vms>` is the folder in which each VM of the host has its own.
//!
//! | file | content | written by |
//! |---|---|---|
//! | `<state>/<vms>/.storage-mark` | the mark, as text | `evd`, each minute |
//! | `<run>/<vms>/storage-mark` | the mark that the storage must show at least, as text | `evd` |
//! | `<run>/<vms>/storage-mark-<id>` | the same for the folder of a storage, which has the other files in its own `vms` | `evd` |
//! | `<state>/<vms>/<vm>/set-back` | nothing. The replicas beside it may lack any write | `evd`; `ev-am` removes it |

use std::io;
use std::path::{Path, PathBuf};

use ev_types::ids::StorageId;

/// The file with the mark, in the folder of all VMs' states.
#[must_use]
pub fn shown(vms_state: &Path) -> PathBuf {
    vms_state.join(".storage-mark")
}

/// The file with the mark that must be shown, in the folder of all VMs' run folders.
#[must_use]
pub fn wanted(vms_run: &Path) -> PathBuf {
    vms_run.join("storage-mark")
}

/// The same for the folder of a storage.
#[must_use]
pub fn wanted_of(vms_run: &Path, folder: StorageId) -> PathBuf {
    vms_run.join(format!("storage-mark-{folder}"))
}

/// The file that says that the replicas in a VM's state folder may lack any write.
#[must_use]
pub fn set_back(vm_state: &Path) -> PathBuf {
    vm_state.join("set-back")
}

/// The mark in a file; 0 if there is no file, or no number in it.
///
/// # Errors
/// The storage can't be read.
pub fn read(path: &Path) -> io::Result<u64> {
    match std::fs::read(path) {
        Ok(text) => Ok(std::str::from_utf8(&text).ok().and_then(|text| text.trim().parse().ok()).unwrap_or(0)),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(0),
        Err(error) => Err(error),
    }
}

/// Whether the storage shows at least the mark in the file `wanted`. If not, its replicas must not be opened before `evd` has looked.
///
/// # Errors
/// The storage can't be read.
pub fn is_current(vms_state: &Path, wanted: &Path) -> io::Result<bool> {
    Ok(read(&shown(vms_state))? >= read(wanted)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_storage_with_a_lower_mark_than_wanted_is_not_current() {
        let folder = tempfile::tempdir().unwrap();
        let (state, run) = (folder.path().join("state"), folder.path().join("run"));
        for path in [&state, &run] {
            std::fs::create_dir(path).unwrap();
        }
        assert!(is_current(&state, &wanted(&run)).unwrap(), "a new host has no marks");
        std::fs::write(wanted(&run), "7").unwrap();
        for (text, current) in [("6\n", false), ("7\n", true), ("8", true), ("", false), ("no number", false)] {
            std::fs::write(shown(&state), text).unwrap();
            assert_eq!(is_current(&state, &wanted(&run)).unwrap(), current, "{text:?}");
        }
        std::fs::remove_file(shown(&state)).unwrap();
        assert!(!is_current(&state, &wanted(&run)).unwrap(), "another disk is mounted there");
    }
}
