//! Asks Linux for the addresses of a file's blocks. The code is unsafe because our libraries do not offer this call.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::fd::AsRawFd;

/// From `fs.h` and `fiemap.h`.
const FS_IOC_FIEMAP: libc::Ioctl = 0xC020_660B;
const FIEMAP_FLAG_SYNC: u32 = 1;
/// Extents that are asked for at once.
const EXTENTS: u8 = 32;

/// Flags of an extent, from Linux's `fiemap.h`.
pub const LAST: u32 = 0x1;
pub const UNWRITTEN: u32 = 0x800;
pub const SHARED: u32 = 0x2000;

/// `struct fiemap_extent`.
#[repr(C)]
#[derive(Clone, Copy, Default)]
pub struct Extent {
    pub logical: u64,
    pub physical: u64,
    pub length: u64,
    _reserved64: [u64; 2],
    pub flags: u32,
    _reserved: [u32; 3],
}

/// `struct fiemap`, with room for [`EXTENTS`].
#[repr(C)]
#[derive(Default)]
struct Map {
    start: u64,
    length: u64,
    flags: u32,
    mapped: u32,
    count: u32,
    _reserved: u32,
    extents: [Extent; 32],
}

/// The extents that overlap a range of the file, after its cached writes have got their blocks.
pub fn extents(file: &File, Range { mut start, end }: Range<u64>) -> io::Result<Vec<Extent>> {
    let mut all = Vec::new();
    while start < end {
        let mut map =
            Map { start, length: end - start, flags: FIEMAP_FLAG_SYNC, count: EXTENTS.into(), ..Map::default() };
        // SAFETY: `map` is a `struct fiemap` with room for `count` extents, and the kernel keeps no pointer.
        if unsafe { libc::ioctl(file.as_raw_fd(), FS_IOC_FIEMAP, &raw mut map) } < 0 {
            return Err(io::Error::last_os_error());
        }
        let found = &map.extents[..usize::try_from(map.mapped).map_err(io::Error::other)?];
        start = found.last().map_or(end, |last| last.logical + last.length);
        all.extend(found);
    }
    Ok(all)
}
