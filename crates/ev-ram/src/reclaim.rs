//! Whether Linux may unmap pages of a guest's memory by itself. The page table then forgets that the page was written.
//!
//! It does so to swap a page, to move it to slower memory, and to split a huge page that it can't move as a whole. DAMON does so also
//! without swap (`Documentation/admin-guide/mm/damon/` in Linux).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::faults::FaultCounter;
use crate::control_group::may_be_swapped;

/// All but swap is looked at this often, because that takes too long for each pause.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// A host that unmaps no pages now.
#[derive(Debug)]
pub(super) struct NoReclaim {
    /// No control group forbids it. The memory of a guest that was a standby is counted with this process.
    is_swappable: bool,
    splits: Option<u64>,
    looked_at: Mutex<Instant>,
}

impl NoReclaim {
    /// `None`: Linux may unmap pages of this QEMU.
    pub(super) fn of_process(pid: u32, faults: &FaultCounter) -> io::Result<Option<Self>> {
        let is_swappable = [pid, std::process::id()].into_iter().any(may_be_swapped);
        let reclaims = is_swappable && faults.may_swap()? || settings_unmap(Path::new("/sys"));
        Ok((!reclaims).then(|| Self { is_swappable, splits: splits(), looked_at: Mutex::new(Instant::now()) }))
    }

    /// Fails if that has changed, because a write may have been missed.
    pub(super) fn check(&self, faults: &FaultCounter) -> io::Result<()> {
        let mut looked_at = self.looked_at.lock().unwrap_or_else(PoisonError::into_inner);
        let mut has_changed = self.is_swappable && faults.may_swap()?;
        if looked_at.elapsed() >= LOOK_INTERVAL {
            has_changed |= settings_unmap(Path::new("/sys")) || splits() != self.splits;
            *looked_at = Instant::now();
        }
        if has_changed {
            Err(io::Error::other("Linux has begun to swap, reclaim or split pages on this host"))
        } else {
            Ok(())
        }
    }
}

/// How many huge pages Linux has split in order to move them.
fn splits() -> Option<u64> {
    let text = std::fs::read_to_string("/proc/vmstat").ok()?;
    text.lines().find_map(|line| line.strip_prefix("thp_migration_split ")?.parse().ok())
}

fn says(folder: &Path, file: &str, word: &str) -> bool {
    std::fs::read_to_string(folder.join(file)).is_ok_and(|text| text.trim() == word)
}

/// The folders 0, 1, and so on.
fn numbered(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    (0_u32..).map(move |number| folder.join(number.to_string())).take_while(|folder| folder.exists())
}

fn settings_unmap(sys: &Path) -> bool {
    let running = numbered(sys.join("kernel/mm/damon/admin/kdamonds")).filter(|thread| !says(thread, "state", "off"));
    let contexts = running.flat_map(|thread| numbered(thread.join("contexts")));
    let mut schemes = contexts.flat_map(|context| numbered(context.join("schemes")));
    says(sys, "kernel/mm/numa/demotion_enabled", "true")
        || says(sys, "module/damon_reclaim/parameters/enabled", "Y")
        || schemes.any(|scheme| !is_harmless(&scheme))
}

/// The first filter that matches a page decides. If none does, and the last one allows, the scheme leaves the page alone.
fn is_harmless(scheme: &Path) -> bool {
    let allows = |filter: &PathBuf| says(filter, "allow", "Y");
    let is_for_unmapped = |filter: &PathBuf| says(filter, "type", "unmapped") && says(filter, "matching", "Y");
    let filters: Vec<_> =
        ["core_filters", "filters", "ops_filters"].iter().flat_map(|kind| numbered(scheme.join(kind))).collect();
    ["stat", "lru_prio", "lru_deprio"].iter().any(|action| says(scheme, "action", action))
        || filters.last().is_some_and(allows) && filters.iter().filter(|filter| allows(filter)).all(is_for_unmapped)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unmaps(files: &[(&str, &str)]) -> bool {
        let sys = tempfile::tempdir().unwrap();
        for (path, word) in files {
            let path = path.replace("SCHEME", "THREAD/contexts/0/schemes/0");
            let path = sys.path().join(path.replace("THREAD", "kernel/mm/damon/admin/kdamonds/0"));
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, format!("{word}\n")).unwrap();
        }
        settings_unmap(sys.path())
    }

    #[test]
    fn only_settings_count_that_can_unmap_a_page() {
        assert!(unmaps(&[("kernel/mm/numa/demotion_enabled", "true")]));
        assert!(!unmaps(&[("module/damon_reclaim/parameters/enabled", "N")]));
        assert!(unmaps(&[("module/damon_reclaim/parameters/enabled", "Y")]));
        assert!(!unmaps(&[("THREAD/state", "on"), ("SCHEME/action", "stat")]));
        assert!(!unmaps(&[("THREAD/state", "off"), ("SCHEME/action", "pageout")]));
        let mut files = vec![("THREAD/state", "on"), ("SCHEME/action", "pageout")];
        assert!(unmaps(&files));
        files.extend([("SCHEME/ops_filters/0/type", "unmapped"), ("SCHEME/ops_filters/0/matching", "Y")]);
        assert!(unmaps(&files));
        files.push(("SCHEME/ops_filters/0/allow", "Y"));
        assert!(!unmaps(&files));
        files.extend([("SCHEME/core_filters/0/type", "addr"), ("SCHEME/core_filters/0/allow", "Y")]);
        assert!(unmaps(&files));
    }
}
