//! Notices that the file of an open replica was deleted or replaced. The replica stays open, because that can be its last copy.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use ev_mirror::DiskSpec;

use super::{Disks, State};

/// The path under which a replica was opened, without links.
pub(super) struct OpenedFile {
    path: PathBuf,
    is_unlinked: bool,
}

impl OpenedFile {
    /// `None`: the replica is closed, or a device.
    pub(super) fn of(spec: &DiskSpec, state: &State) -> Option<Self> {
        let path = matches!(state, State::Open(_)).then(|| fs::canonicalize(&spec.replica))?.ok()?;
        path.is_file().then_some(Self { path, is_unlinked: false })
    }
}

impl Disks {
    /// It reads only `/proc`, so a storage that hangs does not hold it up.
    pub fn look_for_unlinked(&mut self) {
        let Ok(descriptors) = fs::read_dir("/proc/self/fd") else { return };
        let open: BTreeSet<PathBuf> = descriptors.flatten().filter_map(|one| fs::read_link(one.path()).ok()).collect();
        for file in self.slots.iter_mut().filter_map(|slot| slot.opened.as_mut()) {
            let mut unlinked = file.path.clone();
            unlinked.as_mut_os_string().push(" (deleted)");
            // After a restore, a thread can still have the earlier file beside the new one.
            file.is_unlinked = open.contains(&unlinked) && !open.contains(&file.path);
        }
    }

    pub fn unlinked_in_words(&self) -> impl Iterator<Item = String> {
        let open = self.slots.iter().filter_map(|slot| slot.disk().and(slot.opened.as_ref()));
        open.filter(|file| file.is_unlinked).map(|file| {
            format!(
                "{} was deleted or replaced. The VM still uses the old file, which is lost when this host or its ev-am restarts. If \
                 another host has a good replica: move the VM there, and restart this host. If not: shut the VM down, take a snapshot \
                 (ev vm-snapshot), and make a new VM from it (ev snapshot-clone)",
                file.path.display()
            )
        })
    }
}
