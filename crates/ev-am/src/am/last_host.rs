//! The note by which the next process knows that this host is the VM's last one, and needs no pool master (ADR 88).
//!
//! It is the authority record in JSON, in the run folder. It need not be durable, because it holds only for a guest that still runs.

use std::io;
use std::path::Path;

use ev_core::authority::Authority;
use ev_core::features::FeatureLevel;
use ev_core::ids::Generation;

use super::Am;

impl Am {
    pub(super) fn follow_features(&mut self) {
        if self.config.features >= FeatureLevel::LAST_HOSTS {
            self.keeper.allow_last_host();
        }
    }

    /// Tells the keeper and the disks what an earlier process has noted. To be called before the disks have a role.
    pub(super) fn take_up_note(&mut self, since: Generation) {
        let noted = read(&self.paths.last_host()).unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot read whether this is the VM's last host; the guest needs a pool master");
            None
        });
        let Some(generation) = noted.and_then(|record| self.keeper.take_note(since, record)) else { return };
        tracing::info!(%generation, "this is still the VM's last host: the guest needs no lease");
        for disk in self.disks.handles().iter().filter_map(|(_, disk)| disk.upgrade()) {
            if let Err(error) = disk.nothing_proposed(generation) {
                tracing::error!(%error, "a disk takes no orders");
            }
        }
    }

    pub(super) fn note_last_host(&self, record: &Authority) {
        tracing::info!(generation = %record.generation, "this is the VM's last host: the guest needs no lease");
        if let Err(error) = write(&self.paths.last_host(), record) {
            tracing::warn!(%error, "cannot note that; after a restart of this program, the guest needs a pool master");
        }
    }

    /// Returns whether the note is gone.
    pub(super) fn forget_last_host(&self) -> bool {
        let path = self.paths.last_host();
        let Err(error) = remove(&path) else { return true };
        tracing::error!(path = %path.display(), %error, "the other replica can't count before this file is removed");
        false
    }
}

fn read(path: &Path) -> io::Result<Option<Authority>> {
    match std::fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        text => Ok(Some(serde_json::from_slice(&text?)?)),
    }
}

/// An earlier note stays true, so it is replaced in one step.
fn write(path: &Path, record: &Authority) -> io::Result<()> {
    let aside = path.with_extension("new");
    std::fs::write(&aside, serde_json::to_vec(record)?)?;
    std::fs::rename(&aside, path)
}

fn remove(path: &Path) -> io::Result<()> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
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
