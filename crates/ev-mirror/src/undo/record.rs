//! Format of the undo file, version 2. All numbers little-endian.
//!
//! Header (one page):
//!
//! | bytes | field |
//! |---|---|
//! | 0..8 | magic `EVKUNDO` and a zero |
//! | 8..12 | version; version 1 has no records of cloned pieces |
//! | 12..16 | block size, 65536 |
//! | 16..32 | disk (UUID) |
//! | 32..40 | size of the disk in bytes |
//! | 40..48 | `current` of the kept state |
//! | 48..52 | CRC-32C of all before |
//! | 52..512 | zero |
//! | 512..520 | length of the file at a flush; zero in files of earlier programs |
//! | 520..524 | CRC-32C of that length |
//! | 524..4096 | zero |
//!
//! Then records. That of a copied block has a header and, unless the block was all zero, the old data. That of a cloned piece has only a
//! header: its data is in a second file, at the same offset, where it shares its blocks with the replica.
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | magic `EVKB` for a copied block, `EVKC` for a cloned piece |
//! | 4..8 | length: the block size, or 1 MiB for a piece; less at the end of the disk |
//! | 8..16 | offset on the disk, a multiple of the block size or of 1 MiB |
//! | 16..20 | bytes of data that follow: the length, or 0 for a block of zeroes and for a piece |
//! | 20..24 | CRC-32C of the data |
//! | 24..28 | CRC-32C of bytes 0..24 and the disk's identity |
//! | 28..32 | zero |
//!
//! A record that fails its checks ends the file: it was not durable, so that its block was not overwritten. If it lies within the flushed length,
//! the file is damaged instead. That length is written after each flush, so it can be too small, but never too large.

use ev_types::ids::{DiskId, Generation};
use uuid::Uuid;
use zerocopy::byteorder::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use super::UndoIdentity;
use crate::extent::Extent;
use crate::metadata::PAGE_BYTES;

/// Blocks are saved in this size.
pub const UNDO_BLOCK_BYTES: u32 = 64 << 10;
/// Pieces are cloned in this size.
pub const UNDO_PIECE_BYTES: u32 = 1 << 20;
/// Where the first record begins.
pub(super) const RECORDS_OFFSET: usize = PAGE_BYTES;
/// Where the header has the flushed length: in a sector of its own.
pub(super) const FLUSHED_OFFSET: u64 = 512;
pub(super) const FLUSHED_BYTES: usize = 12;
/// Bytes of a record's header.
pub(super) const RECORD_BYTES: usize = size_of::<BlockRecord>();

const MAGIC: [u8; 8] = *b"EVKUNDO\0";
const BLOCK_MAGIC: [u8; 4] = *b"EVKB";
const PIECE_MAGIC: [u8; 4] = *b"EVKC";
const VERSION: u32 = 2;
const PIECES_VERSION: u32 = 2;

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct FileRecord {
    magic: [u8; 8],
    version: U32,
    block_bytes: U32,
    disk: [u8; 16],
    size_bytes: U64,
    current: U64,
    checksum: U32,
}

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned)]
#[repr(C)]
struct BlockRecord {
    magic: [u8; 4],
    length: U32,
    offset: U64,
    data_bytes: U32,
    data_checksum: U32,
    checksum: U32,
    zero: U32,
}

/// What is wrong with a header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeaderError {
    NotUndo,
    NewerVersion(u32),
}

/// Where the old data of a record is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    /// Behind the record.
    Copied,
    /// In the file of cloned pieces.
    Cloned,
}

/// A saved block or piece.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Block {
    pub kind: Kind,
    pub offset: u64,
    pub length: u32,
    pub data_bytes: u32,
    pub data_checksum: u32,
}

impl Block {
    pub(super) fn extent(&self) -> Extent {
        Extent { offset: self.offset, length: self.length }
    }
}

pub(super) fn encode_header(identity: UndoIdentity) -> [u8; PAGE_BYTES] {
    let mut record = FileRecord {
        magic: MAGIC,
        version: VERSION.into(),
        block_bytes: UNDO_BLOCK_BYTES.into(),
        disk: identity.disk.0.into_bytes(),
        size_bytes: identity.size_bytes.into(),
        current: identity.current.0.into(),
        checksum: 0.into(),
    };
    record.checksum = crc32c::crc32c(&record.as_bytes()[..size_of::<FileRecord>() - 4]).into();
    let mut page = [0; PAGE_BYTES];
    record.write_to_prefix(&mut page).expect("shorter than a page");
    page
}

/// Which state the file keeps, and whether it can have records of cloned pieces: earlier programs would take one for the file's end.
pub(super) fn decode_header(page: &[u8; PAGE_BYTES]) -> Result<(UndoIdentity, bool), HeaderError> {
    let (record, _) = FileRecord::ref_from_prefix(page).map_err(|_| HeaderError::NotUndo)?;
    let checksum = crc32c::crc32c(&record.as_bytes()[..size_of::<FileRecord>() - 4]);
    if record.magic != MAGIC || record.checksum.get() != checksum {
        return Err(HeaderError::NotUndo);
    }
    if !(1..=VERSION).contains(&record.version.get()) {
        return Err(HeaderError::NewerVersion(record.version.get()));
    }
    if record.block_bytes.get() != UNDO_BLOCK_BYTES {
        return Err(HeaderError::NotUndo);
    }
    let identity = UndoIdentity {
        disk: DiskId(Uuid::from_bytes(record.disk)),
        size_bytes: record.size_bytes.get(),
        current: Generation(record.current.get()),
    };
    Ok((identity, record.version.get() >= PIECES_VERSION))
}

pub(super) fn encode_flushed(length: u64) -> Vec<u8> {
    let length = length.to_le_bytes();
    [&length[..], &crc32c::crc32c(&length).to_le_bytes()].concat()
}

/// Zero if it was not written, or was torn.
pub(super) fn decode_flushed(bytes: &[u8; FLUSHED_BYTES]) -> u64 {
    let length = u64::from_le_bytes(*bytes.first_chunk().expect("it is longer"));
    if encode_flushed(length) == bytes { length } else { 0 }
}

fn checksum(record: &BlockRecord, disk: DiskId) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&record.as_bytes()[..24]), disk.0.as_bytes())
}

/// Appends the record of a block with its data.
pub(super) fn append_block(out: &mut Vec<u8>, identity: UndoIdentity, offset: u64, data: &[u8]) {
    let kept: &[u8] = if data.iter().all(|&byte| byte == 0) { &[] } else { data };
    let length = |bytes: &[u8]| u32::try_from(bytes.len()).expect("a block");
    let mut record = BlockRecord {
        magic: BLOCK_MAGIC,
        length: length(data).into(),
        offset: offset.into(),
        data_bytes: length(kept).into(),
        data_checksum: crc32c::crc32c(kept).into(),
        checksum: 0.into(),
        zero: 0.into(),
    };
    record.checksum = checksum(&record, identity.disk).into();
    out.extend_from_slice(record.as_bytes());
    out.extend_from_slice(kept);
}

/// Appends the record of a piece that was cloned, durably.
pub(super) fn append_piece(out: &mut Vec<u8>, identity: UndoIdentity, piece: Extent) {
    let mut record = BlockRecord {
        magic: PIECE_MAGIC,
        length: piece.length.into(),
        offset: piece.offset.into(),
        data_bytes: 0.into(),
        data_checksum: crc32c::crc32c(&[]).into(),
        checksum: 0.into(),
        zero: 0.into(),
    };
    record.checksum = checksum(&record, identity.disk).into();
    out.extend_from_slice(record.as_bytes());
}

/// The block that a record's header describes; `None`: the file ends here.
pub(super) fn decode_block(bytes: &[u8; RECORD_BYTES], identity: UndoIdentity) -> Option<Block> {
    let record = BlockRecord::ref_from_bytes(bytes).ok()?;
    let (kind, unit) = match record.magic {
        BLOCK_MAGIC => (Kind::Copied, u64::from(UNDO_BLOCK_BYTES)),
        PIECE_MAGIC => (Kind::Cloned, u64::from(UNDO_PIECE_BYTES)),
        _ => return None,
    };
    if record.checksum.get() != checksum(record, identity.disk) {
        return None;
    }
    let block = Block {
        kind,
        offset: record.offset.get(),
        length: record.length.get(),
        data_bytes: record.data_bytes.get(),
        data_checksum: record.data_checksum.get(),
    };
    let at_block = block.offset.is_multiple_of(unit);
    let inside =
        block.offset < identity.size_bytes && u64::from(block.length) == (identity.size_bytes - block.offset).min(unit);
    let data = block.data_bytes == 0 || block.data_bytes == block.length;
    (at_block && inside && data).then_some(block)
}
