//! Measures how much space the deletion of each snapshot on this host would free.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use ev_core::ids::SnapshotId;
use ev_vm::extents;

use crate::stores::files;

/// Least time between two looks. A look that takes long is followed by a rest that is longer by this factor.
const INTERVAL: Duration = Duration::from_secs(60);
const REST: u32 = 20;

/// The results of the last measurement.
#[derive(Debug, Default)]
pub struct Sizes {
    known: BTreeMap<SnapshotId, u64>,
    next: Option<Instant>,
}

impl Sizes {
    /// Looks again if it is time. Blocks as long as the storage does.
    pub fn look(&mut self, vms: &Path) -> BTreeMap<SnapshotId, u64> {
        let begin = Instant::now();
        if self.next.is_none_or(|next| begin >= next) {
            self.known = folders(vms).flat_map(|vm| of_vm(&vm)).collect();
            self.next = Some(Instant::now() + INTERVAL.max(begin.elapsed() * REST));
        }
        self.known.clone()
    }
}

fn folders(path: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    std::fs::read_dir(path).into_iter().flatten().flatten().map(|entry| entry.path())
}

/// Copies that are still being filled have another name.
fn of_vm(vm: &Path) -> Vec<(SnapshotId, u64)> {
    let sized = |copy: PathBuf| {
        let id = SnapshotId(copy.file_name()?.to_str()?.parse().ok()?);
        Some((id, folders(&copy).filter_map(|disk| own_bytes(&disk)).sum()))
    };
    folders(&files::snapshots(vm)).filter_map(sized).collect()
}

fn own_bytes(disk: &Path) -> Option<u64> {
    let file = File::open(disk).ok()?;
    // A file system that does not say where its files are does not share blocks either.
    extents::own_bytes(&file).ok().or_else(|| Some(files::taken_bytes(&file.metadata().ok()?)))
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    #[test]
    fn only_complete_snapshots_have_a_size() {
        let folder = tempfile::tempdir().unwrap();
        let (vm, id) = (folder.path().join("5f0c2ab9"), SnapshotId(Uuid::from_u128(7)));
        for copy in [files::snapshot(&vm, id), files::snapshots(&vm).join("8.new")] {
            std::fs::create_dir_all(&copy).unwrap();
            std::fs::write(files::replica(&copy, 0), vec![7; 1 << 20]).unwrap();
            File::open(files::replica(&copy, 0)).unwrap().sync_all().unwrap();
        }
        let sizes = Sizes::default().look(folder.path());
        assert_eq!(sizes.keys().copied().collect::<Vec<_>>(), [id]);
        assert!(sizes[&id] >= 1 << 20, "{sizes:?}");
    }
}
