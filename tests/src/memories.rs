//! Compares the whole memory of a guest with its standby's, from outside of the product.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::time::Duration;

use ev_failpoint::Step;

use crate::system::System;
use crate::wait::eventually;

const PAGE_BYTES: usize = 4096;
/// The standby applies a checkpoint in far less time.
const LIMIT: Duration = Duration::from_secs(20);
/// QEMU's memory files that are no memory of the guest.
const OTHER_FILES: [&str; 5] =
    ["evenkeel-ram-report", "evenkeel-dirty-log", "evenkeel-device-state", "evenkeel-clock", "displaysurface"];

/// The memory of a guest that stays stopped at a checkpoint, and that of its standby. Each has its files by their names.
#[derive(Debug)]
pub struct Memories {
    active: BTreeMap<String, PathBuf>,
    standby: BTreeMap<String, PathBuf>,
}

impl Memories {
    /// Leaves the guest on `active` stopped at its next checkpoint. It continues only after a takeover.
    ///
    /// # Panics
    /// If no checkpoint is taken in time.
    pub fn at_next_checkpoint(system: &System<'_>, active: &str) -> Self {
        let failpoint = system.lab.stop_at(active, Step::ActiveLeavesGuestStopped);
        eventually("a checkpoint", LIMIT, || failpoint.taken_by().ok_or("none was taken"));
        let of = |host: &str| memory_files(system.lab.qemu_of(host, system.vm));
        Self { active: of(active), standby: of(&system.other_than(active)) }
    }

    /// Overwrites a page of the running guest, behind its back.
    ///
    /// # Panics
    /// If no guest runs on that host.
    pub fn damage(system: &System<'_>, active: &str, address: u64) {
        let files = memory_files(system.lab.qemu_of(active, system.vm)).into_values();
        let largest = files.max_by_key(|path| fs::metadata(path).map_or(0, |found| found.len()));
        let memory = fs::File::options().write(true).open(largest.expect("QEMU has memory"));
        memory.and_then(|memory| memory.write_all_at(&[0xa7; PAGE_BYTES], address)).expect("QEMU is running");
    }

    /// Waits until the standby has applied the checkpoint, and returns the number of pages that are not all zeroes.
    ///
    /// # Panics
    /// If pages still differ after some time.
    #[track_caller]
    pub fn assert_equal(&self) -> usize {
        assert!(self.active.keys().eq(self.standby.keys()), "{self:?}");
        eventually("the standby to have the guest's memory", LIMIT, || match &self.differences()[..] {
            [] => Ok(()),
            pages => Err(format!("{} pages differ, the first is {:?}", pages.len(), pages[0])),
        });
        let used = |path| read(path).chunks(PAGE_BYTES).filter(|page| *page != [0; PAGE_BYTES]).count();
        self.active.values().map(used).sum()
    }

    /// The pages that differ, each with the name of its file.
    fn differences(&self) -> Vec<(&str, usize)> {
        let mut found = Vec::new();
        for (name, path) in &self.active {
            let (ours, theirs) = (read(path), read(&self.standby[name]));
            assert_eq!(ours.len(), theirs.len(), "{name}");
            let pages = ours.chunks(PAGE_BYTES).zip(theirs.chunks(PAGE_BYTES)).enumerate();
            found.extend(pages.filter(|(_, (ours, theirs))| ours != theirs).map(|(page, _)| (name.as_str(), page)));
        }
        found
    }
}

fn read(path: &PathBuf) -> Vec<u8> {
    fs::read(path).expect("QEMU is running")
}

fn memory_files(qemu: u32) -> BTreeMap<String, PathBuf> {
    let descriptors = fs::read_dir(format!("/proc/{qemu}/fd")).expect("QEMU is running").flatten();
    let named = descriptors.filter_map(|entry| {
        let target = fs::read_link(entry.path()).ok()?;
        let name = target.to_str()?.strip_prefix("/memfd:")?.strip_suffix(" (deleted)")?;
        (!OTHER_FILES.contains(&name)).then(|| (name.to_owned(), entry.path()))
    });
    named.collect()
}
