//! Whether Linux may unmap pages of a guest's memory by itself. The page table then forgets that the page was written.
//!
//! It does so to swap a page. DAMON does so also without swap (`Documentation/admin-guide/mm/damon/` in Linux).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};
use std::time::{Duration, Instant};

use super::faults::FaultCounter;
use crate::control_group::may_be_swapped;

/// To read DAMON's settings takes too long for each pause. It watches a page for longer than this before it acts.
const DAMON_INTERVAL: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub(super) struct Reclaim {
    /// No control group forbids it. The memory of a guest that was a standby is counted with this process.
    is_swappable: bool,
    /// When DAMON was last found harmless.
    looked_at: Mutex<Option<Instant>>,
}

impl Reclaim {
    pub(super) fn of_process(pid: u32) -> Self {
        let is_swappable = [pid, std::process::id()].into_iter().any(may_be_swapped);
        Self { is_swappable, looked_at: Mutex::default() }
    }

    /// Both can be switched on at any time.
    pub(super) fn is_possible(&self, faults: &FaultCounter) -> io::Result<bool> {
        let mut looked_at = self.looked_at.lock().unwrap_or_else(PoisonError::into_inner);
        if looked_at.is_none_or(|at| at.elapsed() >= DAMON_INTERVAL) {
            if damon_unmaps(Path::new("/sys")) {
                return Ok(true);
            }
            *looked_at = Some(Instant::now());
        }
        Ok(self.is_swappable && faults.may_swap()?)
    }
}

fn says(folder: &Path, file: &str, word: &str) -> bool {
    std::fs::read_to_string(folder.join(file)).is_ok_and(|text| text.trim() == word)
}

/// The folders 0, 1, and so on.
fn numbered(folder: PathBuf) -> impl Iterator<Item = PathBuf> {
    (0_u32..).map(move |number| folder.join(number.to_string())).take_while(|folder| folder.exists())
}

fn damon_unmaps(sys: &Path) -> bool {
    let running = numbered(sys.join("kernel/mm/damon/admin/kdamonds")).filter(|thread| !says(thread, "state", "off"));
    let contexts = running.flat_map(|thread| numbered(thread.join("contexts")));
    let mut schemes = contexts.flat_map(|context| numbered(context.join("schemes")));
    says(sys, "module/damon_reclaim/parameters/enabled", "Y") || schemes.any(|scheme| !is_harmless(&scheme))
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
        damon_unmaps(sys.path())
    }

    #[test]
    fn damon_counts_only_if_it_can_page_out_what_is_mapped() {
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
