//! Reads what a VHDX file says about its disk ([MS-VHDX], "Region Table" and "Metadata Region").

use std::io;

use crate::source::Opened;

const REGION_TABLE_AT: u64 = 192 << 10;
const TABLE_BYTES: usize = 64 << 10;
const ENTRY_BYTES: usize = 32;
/// The GUIDs of the entries, as the file has them.
const METADATA: [u8; 16] = *b"\x06\xa2\x7c\x8b\x90\x47\x9a\x4b\xb8\xfe\x57\x5f\x05\x0f\x88\x6e";
const PARAMETERS: [u8; 16] = *b"\x37\x67\xa1\xca\x36\xfa\x43\x4d\xb3\xb6\x33\xf0\xaa\x44\xe7\x6b";
const DISK_SIZE: [u8; 16] = *b"\x24\x42\xa5\x2f\x1b\xcd\x76\x48\xb2\x11\x5d\xbe\xd8\x3b\xf4\xb8";
const LOGICAL_SECTOR_SIZE: [u8; 16] = *b"\x1d\xbf\x41\x81\x6f\xa9\x09\x47\xba\x47\xf2\x33\xa8\xfa\xab\x5f";
/// A flag in the second half of the parameters.
const HAS_PARENT: u64 = 1 << 33;

/// Whether the file has only the changes since another one, as a checkpoint of Hyper-V does.
pub(crate) fn has_parent(image: &Opened) -> io::Result<bool> {
    Ok(item(image, PARAMETERS)?.is_some_and(|parameters| parameters & HAS_PARENT != 0))
}

/// Whether the guest sees sectors of 4 KiB. QEMU can't open such a file.
pub(crate) fn has_large_sectors(image: &Opened) -> io::Result<bool> {
    // This item has only four bytes.
    Ok(item(image, LOGICAL_SECTOR_SIZE)?.is_some_and(|bytes| bytes & u64::from(u32::MAX) == 4096))
}

pub(crate) fn disk_bytes(image: &Opened) -> io::Result<Option<u64>> {
    item(image, DISK_SIZE)
}

/// The first eight bytes of an item. `None`: the file is damaged, which `qemu-img` reports.
fn item(image: &Opened, guid: [u8; 16]) -> io::Result<Option<u64>> {
    let number = |bytes: &[u8]| bytes.first_chunk().copied().map(u64::from_le_bytes);
    let entry = |table: Vec<u8>, from: usize, guid: [u8; 16]| {
        number(table.get(from..)?.chunks(ENTRY_BYTES).find_map(|entry| entry.strip_prefix(&guid))?)
    };
    let Some(region) = entry(image.read(REGION_TABLE_AT, TABLE_BYTES)?, 16, METADATA) else { return Ok(None) };
    let Some(place) = entry(image.read(region, TABLE_BYTES)?, 32, guid) else { return Ok(None) };
    // The upper half is the item's length.
    Ok(number(&image.read(region.saturating_add(place & u64::from(u32::MAX)), 8)?))
}
