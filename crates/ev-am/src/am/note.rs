//! An authority record that this process leaves to the next one, as JSON in the run folder.
//!
//! It need not be durable, because it holds only for a guest that still runs.

use std::io;
use std::path::Path;

use ev_core::authority::Authority;

pub(super) fn read(path: &Path) -> io::Result<Option<Authority>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(Some(serde_json::from_slice(&text?)?)),
    }
}

/// An earlier note stays true, so it is replaced in one step.
pub(super) fn write(path: &Path, record: &Authority) -> io::Result<()> {
    let aside = path.with_extension("new");
    std::fs::write(&aside, serde_json::to_vec(record)?)?;
    std::fs::rename(&aside, path)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use ev_core::ids::Generation;

    use super::*;

    #[test]
    fn a_note_is_read_until_it_is_removed_and_damage_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("last-host.json");
        let record = Authority { generation: Generation(7), ..Authority::default() };
        write(&path, &record).unwrap();
        assert_eq!(read(&path).unwrap(), Some(record));
        std::fs::write(&path, b"").unwrap();
        assert!(read(&path).is_err());
        remove(&path).unwrap();
        remove(&path).unwrap();
        assert_eq!(read(&path).unwrap(), None);
    }
}
