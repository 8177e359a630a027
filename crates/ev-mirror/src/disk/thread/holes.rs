//! Which parts of a file are holes.

use std::fs::File;
use std::io;

use rustix::fs::{SeekFrom, seek};

use crate::extent::Extent;
use crate::nbd::{Allocation, AllocationExtent, STATUS_EXTENTS_MAX};

/// The extent in stretches of data and holes, in order.
pub fn within(file: &File, extent: Extent) -> io::Result<Vec<AllocationExtent>> {
    let mut found = Vec::new();
    let mut at = extent.offset;
    while at < extent.end() && found.len() < STATUS_EXTENTS_MAX {
        let data = match seek(file, SeekFrom::Data(at)) {
            Ok(offset) => offset.min(extent.end()),
            Err(rustix::io::Errno::NXIO) => extent.end(),
            Err(error) => return Err(error.into()),
        };
        if data > at {
            found.push(stretch(data - at, Allocation::Hole));
        }
        if data >= extent.end() {
            break;
        }
        let hole = seek(file, SeekFrom::Hole(data))?.min(extent.end());
        found.push(stretch(hole - data, Allocation::Data));
        at = hole;
    }
    Ok(found)
}

/// The extent without the holes at its ends. `None`: it is one hole.
pub fn around_data(file: &File, extent: Extent) -> io::Result<Option<Extent>> {
    let stretches = within(file, extent)?;
    let hole_bytes = |stretch: Option<&AllocationExtent>| {
        stretch.filter(|stretch| stretch.allocation == Allocation::Hole).map_or(0, |hole| hole.length)
    };
    let is_complete = stretches.iter().map(|stretch| stretch.length).sum::<u32>() == extent.length;
    let (before, after) = (hole_bytes(stretches.first()), hole_bytes(stretches.last().filter(|_| is_complete)));
    let length = (extent.length - before).saturating_sub(after);
    Ok((length > 0).then_some(Extent { offset: extent.offset + u64::from(before), length }))
}

fn stretch(length: u64, allocation: Allocation) -> AllocationExtent {
    AllocationExtent { length: u32::try_from(length).expect("within an extent"), allocation }
}
