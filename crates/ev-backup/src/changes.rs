//! Finds the parts of a file that have data, and those that are the same as in an older file, without reading them.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::MetadataExt;

use ev_storage::extents::{LAST, SHARED, UNWRITTEN, extents};
use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::manifest::PART_BYTES;

/// The numbers of the parts that are no holes. The last part is always among them, because it gives the file its size.
pub fn parts_with_data(file: &File, bytes: u64) -> io::Result<Vec<u64>> {
    let last = bytes.saturating_sub(1) / PART_BYTES;
    let (mut parts, mut next) = (Vec::new(), 0);
    while next <= last {
        let part = match seek(file, SeekFrom::Data(next * PART_BYTES)) {
            Ok(offset) => (offset / PART_BYTES).clamp(next, last),
            Err(Errno::NXIO) => last,
            Err(Errno::INVAL) => next,
            Err(error) => return Err(error.into()),
        };
        parts.push(part);
        next = part + 1;
    }
    Ok(parts)
}

/// Whether both files have this range in the same blocks of the same device. In doubt, they do not.
pub fn is_same(old: &File, new: &File, range: &Range<u64>) -> bool {
    let place = |file: &File| {
        let metadata = file.metadata().ok().filter(|metadata| metadata.len() >= range.end)?;
        Some((metadata.dev(), shared_blocks(file, range)?))
    };
    place(new).is_some_and(|new| !new.1.is_empty() && Some(new) == place(old))
}

pub fn shares_blocks(file: &File, range: Range<u64>) -> bool {
    extents(file, range).is_ok_and(|all| all.iter().any(|extent| extent.flags & SHARED != 0))
}

/// Each run of data in the range, with the distance from its offset to its address. `None` unless all are plain, shared blocks.
fn shared_blocks(file: &File, range: &Range<u64>) -> Option<Vec<(Range<u64>, u64)>> {
    let mut runs: Vec<(Range<u64>, u64)> = Vec::new();
    for extent in extents(file, range.clone()).ok()? {
        match extent.flags & !LAST {
            SHARED => {}
            UNWRITTEN => continue,
            _ => return None,
        }
        let run = extent.logical.max(range.start)..(extent.logical + extent.length).min(range.end);
        let distance = extent.physical.wrapping_sub(extent.logical);
        match runs.last_mut() {
            Some((before, same)) if before.end == run.start && *same == distance => before.end = run.end,
            _ => runs.push((run, distance)),
        }
    }
    Some(runs)
}
