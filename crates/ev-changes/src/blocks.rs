//! Reads, hashes and copies sparse files, and finds the blocks in which two files may differ.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::{FileExt, MetadataExt};

use ev_storage::extents::{Extent, LAST, SHARED, extents};
use rustix::fs::{Advice, FallocateFlags, SeekFrom, seek};
use rustix::io::Errno;

use crate::message::{HASH_BYTES, Ranges, length, pieces, push};

/// Files are read in pieces of at most this size.
pub const PIECE_BYTES: u64 = 1 << 20;
/// A copy is flushed after this amount, so that the flushes of guests do not wait for much of it.
const FLUSHED_BYTES: u64 = 64 << 20;

pub fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4_096] = [0; 4_096];
    bytes.chunks(ZEROS.len()).all(|chunk| *chunk == ZEROS[..chunk.len()])
}

fn next_data(file: &File, from: u64) -> io::Result<u64> {
    match seek(file, SeekFrom::Data(from)) {
        Err(Errno::NXIO) => Ok(u64::MAX),
        start => Ok(start?),
    }
}

/// The parts of a window that are no holes.
pub fn data_in(file: &File, window: &Range<u64>) -> io::Result<Ranges> {
    let (mut all, mut start) = (Ranges::new(), next_data(file, window.start)?);
    while start < window.end {
        let end = seek(file, SeekFrom::Hole(start))?;
        all.push(start..end.min(window.end));
        start = next_data(file, end)?;
    }
    Ok(all)
}

/// The parts of a window that both files have in the same blocks of the same device. In doubt, they do not.
fn shared_in(old: &File, new: &File, window: &Range<u64>) -> io::Result<Ranges> {
    let (of_old, of_new) = (old.metadata()?, new.metadata()?);
    let limit = if of_old.dev() == of_new.dev() { window.end.min(of_old.len()) } else { 0 };
    let plain = |file: &File| {
        let all = extents(file, window.start..limit).unwrap_or_default();
        all.into_iter().filter(|extent| extent.flags & !LAST == SHARED).peekable()
    };
    let (mut old, mut new, mut shared) = (plain(old), plain(new), Ranges::new());
    let end = |extent: &Extent| extent.logical + extent.length;
    while let (Some(first), Some(second)) = (old.peek(), new.peek()) {
        if first.physical.wrapping_sub(first.logical) == second.physical.wrapping_sub(second.logical) {
            push(&mut shared, first.logical.max(second.logical)..end(first).min(end(second)).min(limit));
        }
        _ = if end(first) < end(second) { old.next() } else { new.next() };
    }
    Ok(shared)
}

/// The parts of a window in which two files may differ. Where files share no blocks, that is all their data.
pub fn suspects(old: &File, new: &File, window: &Range<u64>) -> io::Result<Ranges> {
    let mut data = [data_in(old, window)?, data_in(new, window)?].concat();
    data.sort_by_key(|range| range.start);
    let (mut shared, mut all, mut next) = (shared_in(old, new, window)?.into_iter().peekable(), Ranges::new(), 0);
    for range in data {
        next = range.start.max(next);
        while let Some(same) = shared.next_if(|same| same.start < range.end) {
            push(&mut all, next..same.start);
            next = same.end.max(next);
        }
        push(&mut all, next..range.end);
        next = range.end.max(next);
    }
    Ok(all)
}

pub fn read(file: &File, range: &Range<u64>) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; length(range)];
    file.read_exact_at(&mut bytes, range.start).map(|()| bytes)
}

/// Zeros have the hash 0, so that holes need not be read.
pub fn hash(file: &File, range: &Range<u64>) -> io::Result<[u8; HASH_BYTES]> {
    let bytes = if next_data(file, range.start)? < range.end { read(file, range)? } else { Vec::new() };
    let mut hash = [0; HASH_BYTES];
    if !is_zero(&bytes) {
        hash.copy_from_slice(&blake3::hash(&bytes).as_bytes()[..HASH_BYTES]);
    }
    Ok(hash)
}

pub fn write_zeros(file: &File, range: &Range<u64>) -> io::Result<()> {
    match rustix::fs::fallocate(
        file,
        FallocateFlags::PUNCH_HOLE | FallocateFlags::KEEP_SIZE,
        range.start,
        range.end - range.start,
    ) {
        Err(Errno::OPNOTSUPP) => {
            pieces(range, PIECE_BYTES).try_for_each(|piece| file.write_all_at(&vec![0; length(&piece)], piece.start))
        }
        done => Ok(done?),
    }
}

/// The guests need the memory, and the page cache says nothing about the storage.
pub fn forget(file: &File) -> io::Result<()> {
    Ok(rustix::fs::fadvise(file, 0, None, Advice::DontNeed)?)
}

/// Gives an empty file the content of another. If they can't share blocks, `may_write` is asked before each piece.
///
/// # Errors
/// The storage fails, or `may_write` does.
pub fn copy_file(from: &File, to: &File, mut may_write: impl FnMut() -> io::Result<()>) -> io::Result<()> {
    if rustix::fs::ioctl_ficlone(to, from).is_ok() {
        return Ok(());
    }
    let (size_bytes, mut unflushed_bytes) = (from.metadata()?.len(), 0);
    to.set_len(size_bytes)?;
    for piece in data_in(from, &(0..size_bytes))?.iter().flat_map(|range| pieces(range, PIECE_BYTES)) {
        may_write()?;
        to.write_all_at(&read(from, &piece)?, piece.start)?;
        unflushed_bytes += piece.end - piece.start;
        if unflushed_bytes >= FLUSHED_BYTES {
            unflushed_bytes = 0;
            to.sync_data().and_then(|()| forget(to)).and_then(|()| forget(from))?;
        }
    }
    Ok(())
}
