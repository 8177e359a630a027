//! Finds out whether storage can carry out a guest's TRIM without writing.
//!
//! Both replicas must read the same afterwards, so a TRIM makes zeroes. Storage without holes would have to write them.

use std::fs::{self, File};
use std::os::unix::fs::{FileTypeExt, MetadataExt};
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, major, minor};
use rustix::io::Errno;

use crate::extent::Extent;

/// A drive refuses holes that are not made of whole blocks, and no drive has longer blocks.
const BLOCK_BYTES: u64 = 4096;

/// What a TRIM costs on one host's storage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Trim {
    /// The storage makes a hole.
    #[default]
    Cheap,
    /// The storage writes zeroes.
    Writes,
}

impl Trim {
    /// Of the file or block device of a replica. Changes none of its bytes.
    pub(crate) fn of(replica: &File) -> Self {
        let is_cheap = replica.metadata().is_ok_and(|found| {
            if found.file_type().is_block_device() {
                return drive_makes_holes(Path::new(&format!(
                    "/sys/dev/block/{}:{}",
                    major(found.rdev()),
                    minor(found.rdev())
                )));
            }
            // Behind the end of the file. Storage that is full or failed has holes all the same.
            let (flags, end) = (FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE, found.len());
            let tried = fallocate(replica, flags, end.next_multiple_of(BLOCK_BYTES), BLOCK_BYTES);
            !matches!(tried, Err(Errno::OPNOTSUPP | Errno::INVAL | Errno::NOSYS))
        });
        if is_cheap { Self::Cheap } else { Self::Writes }
    }
}

/// Linux makes holes in a drive with its command for writing zeroes. A drive that can't discard blocks really writes them.
/// `device` is the drive's or a partition's folder in `/sys`.
fn drive_makes_holes(device: &Path) -> bool {
    let queue = if device.join("partition").exists() { device.join("../queue") } else { device.join("queue") };
    let has = |limit: &str| fs::read_to_string(queue.join(limit)).is_ok_and(|bytes| bytes.trim() != "0");
    has("write_zeroes_max_bytes") && has("discard_max_bytes")
}

/// The whole blocks within a TRIM, if there are any.
pub(crate) fn whole_blocks(extent: Extent) -> Option<Extent> {
    let (offset, end) = (extent.offset.next_multiple_of(BLOCK_BYTES), extent.end() / BLOCK_BYTES * BLOCK_BYTES);
    let length = u32::try_from(end.checked_sub(offset)?).ok()?;
    (length > 0).then_some(Extent { offset, length })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drive_needs_both_commands_and_a_partition_has_those_of_its_drive() {
        let drive = tempfile::tempdir().unwrap();
        let (queue, partition) = (drive.path().join("queue"), drive.path().join("sda1"));
        fs::create_dir(&queue).unwrap();
        fs::create_dir(&partition).unwrap();
        fs::write(partition.join("partition"), "1\n").unwrap();
        for (zeroes, discard, expected) in [("0", "4096", false), ("4096", "0", false), ("4096", "4096", true)] {
            fs::write(queue.join("write_zeroes_max_bytes"), format!("{zeroes}\n")).unwrap();
            fs::write(queue.join("discard_max_bytes"), format!("{discard}\n")).unwrap();
            assert_eq!([drive.path(), &partition].map(drive_makes_holes), [expected; 2]);
        }
    }

    #[test]
    fn a_trim_never_reaches_beyond_what_the_guest_named() {
        let of = |offset, length| whole_blocks(Extent { offset, length }).map(|part| (part.offset, part.length));
        assert_eq!([of(4096, 8192), of(512, 12_288)], [Some((4096, 8192)); 2]);
        assert_eq!([of(512, 512), of(512, 4096), of(0, 0)], [None; 3]);
    }
}
