//! Room for the pool's database that nothing else can take.
//!
//! The database usually lies on the same file system as the VM disks. When those have filled it, the consensus has to continue: without it no VM
//! gets a lease, and guests that write nothing would end too. Guests that wait for room take every byte that is freed, so a file that is
//! deleted in need would not help. Therefore the blocks behind the end of the database belong to it in advance.

use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant};

use rustix::fs::{FallocateFlags, fallocate};

/// So much can be written behind the present end of the database. It is renewed when less than half is left.
const RESERVE_BYTES: u64 = 32 << 20;
/// Time between two attempts while the file system is full, unless the length of the database changes.
const AGAIN: Duration = Duration::from_secs(10);
/// The unit in which Linux counts the blocks of a file.
const BLOCK_BYTES: u64 = 512;

#[derive(Debug)]
pub(crate) struct Reserve {
    file: File,
    /// When the last attempt failed, and how long the database was then.
    failed: Option<(Instant, u64)>,
}

impl Reserve {
    pub(crate) fn of(database: &Path) -> io::Result<Self> {
        Ok(Self { file: File::options().write(true).open(database)?, failed: None })
    }

    /// Call this after each commit. A commit can shorten the file, and that frees all blocks behind its end.
    pub(crate) fn keep(&mut self) {
        let Ok(metadata) = self.file.metadata() else { return };
        let end = metadata.size();
        let is_there = metadata.blocks() * BLOCK_BYTES >= end + RESERVE_BYTES / 2;
        if is_there || self.failed.is_some_and(|(at, length)| length == end && at.elapsed() < AGAIN) {
            return;
        }
        // From the beginning, because parts that were never written may have no blocks yet.
        let renewed = fallocate(&self.file, FallocateFlags::KEEP_SIZE, 0, end + RESERVE_BYTES);
        if let Some(error) = renewed.err().filter(|_| self.failed.is_none()) {
            tracing::warn!(
                %error,
                "no room can be reserved for the pool's database: if this file system runs full, all VMs of this host can stop. Free space there"
            );
        }
        self.failed = renewed.is_err().then(|| (Instant::now(), end));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: u64 = 1 << 20;

    #[test]
    fn the_database_owns_room_behind_its_end_before_it_is_written() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("raft.redb");
        let file = File::create(&path).unwrap();
        let mut reserve = Reserve::of(&path).unwrap();
        for (length, expected) in [(MIB, 33 * MIB), (10 * MIB, 33 * MIB), (20 * MIB, 52 * MIB), (MIB, 33 * MIB)] {
            file.set_len(length).unwrap();
            reserve.keep();
            let metadata = file.metadata().unwrap();
            assert_eq!(metadata.len(), length, "its length says how much was written");
            assert!(metadata.blocks() * 512 >= expected, "{length}: {} blocks", metadata.blocks());
        }
    }

    #[test]
    fn room_that_was_freed_is_reserved_again_although_the_database_is_as_long_as_before() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let mut reserve = Reserve::of(file.path()).unwrap();
        file.as_file().set_len(2 * MIB).unwrap();
        reserve.keep();
        for length in [MIB, 2 * MIB] {
            file.as_file().set_len(length).unwrap();
        }
        reserve.keep();
        assert!(file.as_file().metadata().unwrap().blocks() * 512 >= 34 * MIB);
    }
}
