//! Finds out whether the end of a qcow2 image is missing. `qemu-img` notices that only from a whole cluster on, and else reads wrong data.
//!
//! The tables are described in `docs/interop/qcow2.txt` of QEMU.

use std::io;

use crate::source::Opened;

const SECTOR_BYTES: u64 = 512;
/// The bits of an entry that say where a table or an uncompressed cluster is.
const OFFSET: u64 = 0x00ff_ffff_ffff_fe00;
const IS_ZERO: u64 = 1;
const IS_COMPRESSED: u64 = 1 << 62;
/// A feature in the header: clusters have parts, and the last one can be in the file in part.
const HAS_SUBCLUSTERS: u64 = 1 << 4;

/// Whether a table names data behind the end of the file. Call this only for an image that `qemu-img check` accepts: its tables do not overlap, so
/// the file is read once at most.
pub(crate) fn is_cut_off(image: &Opened) -> io::Result<bool> {
    let [magic_and_version, _, bits, disk_bytes, entries, first_table, _, _, _, features] = numbers(image, 0, 80)?[..]
    else {
        return Ok(true);
    };
    let low = |number: u64| number & u64::from(u32::MAX);
    let cluster_bits = low(bits).clamp(9, 21);
    if low(magic_and_version) >= 3 && features & HAS_SUBCLUSTERS != 0 {
        return Ok(false);
    }
    let cluster_bytes = 1 << cluster_bits;
    let per_table = cluster_bytes / 8;
    for (table, number) in numbers(image, first_table, low(entries) * 8)?.into_iter().zip(0_u64..) {
        if table & OFFSET == 0 {
            continue;
        }
        if (table & OFFSET) + cluster_bytes > image.part.length {
            return Ok(true);
        }
        for (entry, cluster) in numbers(image, table & OFFSET, cluster_bytes)?.into_iter().zip(number * per_table..) {
            let used_bytes = disk_bytes.saturating_sub(cluster.saturating_mul(cluster_bytes)).min(cluster_bytes);
            if used_bytes > 0 && end_of(entry, cluster_bits, used_bytes) > image.part.length {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// The least length of a file that has the data of a cluster.
fn end_of(entry: u64, cluster_bits: u64, used_bytes: u64) -> u64 {
    if entry & IS_COMPRESSED != 0 {
        let offset_bits = 62 - (cluster_bits - 8);
        let (offset, more_sectors) = (entry % (1 << offset_bits), (entry % IS_COMPRESSED) >> offset_bits);
        // The data ends somewhere in its last sector.
        (offset / SECTOR_BYTES + more_sectors) * SECTOR_BYTES + 1
    } else if entry & IS_ZERO != 0 || entry & OFFSET == 0 {
        0
    } else {
        (entry & OFFSET) + used_bytes
    }
}

fn numbers(image: &Opened, offset: u64, bytes: u64) -> io::Result<Vec<u64>> {
    let bytes = image.read(offset, usize::try_from(bytes.min(image.part.length)).unwrap_or_default())?;
    Ok(bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect())
}
