//! Keeps the blocks that a repair replaces on this host, and puts them back when a person asks for it.
//!
//! The file lies beside the replica and is called like it, with `.replaced` at the end. Evenkeel removes it only when all of its blocks are in
//! the replica again. It has a greatest size: a block that has no room in it is not replaced.
//!
//! Format, version 1. The file is a row of entries. Each one begins at a multiple of 4096 and is followed by the old data. All numbers are
//! little-endian:
//!
//! | bytes | field |
//! |---|---|
//! | 0..4 | magic `EVKR` |
//! | 4..8 | version, 1 |
//! | 8..24 | disk (UUID) |
//! | 24..32 | offset on the disk |
//! | 32..36 | length of the old data |
//! | 36..40 | CRC-32C of the old data |
//! | 40..72 | BLAKE3 of the data that replaced it |
//! | 72..80 | when that was, in seconds since 1970 |
//! | 80..84 | CRC-32C of all before |
//! | 84..4096 | zero |
//!
//! A crash can leave an entry that is not whole. Its block was not replaced. A reader looks for the next entry 4096 bytes further on.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ev_storage::durable::sync_folder_of;
use ev_types::ids::DiskId;
use zerocopy::byteorder::little_endian::{U32, U64};
use zerocopy::{FromBytes, Immutable, IntoBytes, KnownLayout, Unaligned};

use crate::extent::Extent;
use crate::metadata::PAGE_BYTES;

/// Greatest size of the file. Storage that has changed more than this is replaced, not repaired.
pub const REPLACED_BYTES_MAX: u64 = 256 << 20;
/// Most bytes of one entry. A later write of the guest makes a whole entry useless, so entries are small.
const ENTRY_BYTES_MAX: usize = 64 << 10;
/// How often the thread looks whether a person has removed the file.
const LOOK_INTERVAL: Duration = Duration::from_secs(10);

const MAGIC: [u8; 4] = *b"EVKR";
const VERSION: u32 = 1;
const CHECKED_BYTES: usize = size_of::<EntryRecord>() - 4;

#[derive(FromBytes, IntoBytes, KnownLayout, Immutable, Unaligned, Clone, Copy)]
#[repr(C)]
struct EntryRecord {
    magic: [u8; 4],
    version: U32,
    disk: [u8; 16],
    offset: U64,
    length: U32,
    data_checksum: U32,
    new_hash: [u8; 32],
    replaced_unix_s: U64,
    checksum: U32,
}

/// Why a block was not saved. It is not replaced then.
#[derive(Debug, thiserror::Error)]
pub enum KeepError {
    #[error("{} would grow beyond {REPLACED_BYTES_MAX} bytes: put its blocks back or remove it, then repair again", path.display())]
    Full { path: PathBuf },
    #[error("can't save the old block in {}: {source}; check free space and the storage under it", path.display())]
    Io { path: PathBuf, source: io::Error },
}

/// Why the old blocks can't be put back now.
#[derive(Debug, thiserror::Error)]
pub enum PutBackError {
    #[error("no repair has replaced blocks of this disk on this host, or {} was removed", path.display())]
    Nothing { path: PathBuf },
    #[error("can't put back the blocks of {}: {source}; the file stays, check the storage", path.display())]
    Io { path: PathBuf, source: io::Error },
    #[error(
        "the replica is being copied or saved for a snapshot, has failed, or belongs to a guest whose memory the standby holds; wait until that has ended"
    )]
    NotNow,
    #[error(transparent)]
    Ended(#[from] crate::disk::CommandError),
}

/// What became of the old blocks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PutBack {
    /// Bytes that are in the replica again.
    pub restored_bytes: u64,
    /// Bytes that stay in the file only, because the guest has written there since the repair, or because they are damaged.
    pub left_bytes: u64,
}

/// The file of one replica.
#[derive(Debug)]
pub struct ReplacedBlocks {
    path: PathBuf,
    disk: DiskId,
    bytes: u64,
    looked: Instant,
}

/// One entry, and where its data is.
struct Entry {
    extent: Extent,
    data_offset: u64,
    data_checksum: u32,
    new_hash: [u8; 32],
}

impl ReplacedBlocks {
    /// The file beside `replica`, whether it exists or not.
    #[must_use]
    pub fn beside(replica: &Path, disk: DiskId) -> Self {
        let mut path = replica.as_os_str().to_owned();
        path.push(".replaced");
        let mut blocks = Self { path: path.into(), disk, bytes: 0, looked: Instant::now() };
        blocks.measure();
        blocks
    }

    /// Where the file is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Size of the file; 0 without one.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    fn measure(&mut self) {
        self.bytes = std::fs::metadata(&self.path).map_or(0, |file| file.len());
        self.looked = Instant::now();
    }

    /// Notices now and then that a person has removed the file.
    pub fn look_again(&mut self) {
        if self.bytes > 0 && self.looked.elapsed() >= LOOK_INTERVAL {
            self.measure();
        }
    }

    /// Saves, durably, the blocks of `replica` that `new` is about to replace from `offset` on. Blocks that can't be read have nothing to be
    /// saved.
    pub fn keep(&mut self, replica: &File, mut offset: u64, new: &[u8]) -> Result<(), KeepError> {
        let mut entries = Vec::new();
        for new in new.chunks(ENTRY_BYTES_MAX) {
            let mut old = vec![0; new.len()];
            match replica.read_exact_at(&mut old, offset) {
                Ok(()) => self.append_entry(&mut entries, offset, &old, new),
                Err(error) => {
                    tracing::warn!(disk = %self.disk, offset, %error, "a block that is repaired can't be read; nothing of it is kept")
                }
            }
            offset += u64::try_from(new.len()).expect("a short entry");
        }
        let added = self.append(&entries);
        self.measure();
        added
    }

    fn append_entry(&self, out: &mut Vec<u8>, offset: u64, old: &[u8], new: &[u8]) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_secs());
        let mut record = EntryRecord {
            magic: MAGIC,
            version: VERSION.into(),
            disk: self.disk.0.into_bytes(),
            offset: offset.into(),
            length: u32::try_from(old.len()).expect("a short entry").into(),
            data_checksum: crc32c::crc32c(old).into(),
            new_hash: *blake3::hash(new).as_bytes(),
            replaced_unix_s: now.into(),
            checksum: 0.into(),
        };
        record.checksum = crc32c::crc32c(&record.as_bytes()[..CHECKED_BYTES]).into();
        out.extend_from_slice(record.as_bytes());
        out.resize(out.len().next_multiple_of(PAGE_BYTES), 0);
        out.extend_from_slice(old);
        out.resize(out.len().next_multiple_of(PAGE_BYTES), 0);
    }

    fn append(&self, entries: &[u8]) -> Result<(), KeepError> {
        if entries.is_empty() {
            return Ok(());
        }
        let io_error = |source| KeepError::Io { path: self.path.clone(), source };
        let file = OpenOptions::new().create(true).write(true).truncate(false).open(&self.path).map_err(io_error)?;
        let page = u64::try_from(PAGE_BYTES).expect("small");
        let end = file.metadata().map_err(io_error)?.len().next_multiple_of(page);
        let length = u64::try_from(entries.len()).expect("bounded by a request");
        if end + length > REPLACED_BYTES_MAX {
            return Err(KeepError::Full { path: self.path.clone() });
        }
        let written = file.write_all_at(entries, end).and_then(|()| file.sync_all());
        if written.is_err() {
            // Gives back the room. If this fails too, what is left is no whole entry, and the next reader passes over it.
            let _ = file.set_len(end);
        }
        written.and_then(|()| if end == 0 { sync_folder_of(&self.path) } else { Ok(()) }).map_err(io_error)
    }

    /// Writes the old blocks into the replica again, the newest first, where it still holds what the repair wrote. Nobody else may write to
    /// the replica meanwhile; `writing` names where writes are under way already. Removes the file when all of its blocks are in the replica.
    pub fn put_back(&mut self, replica: &File, writing: &[Extent]) -> Result<PutBack, PutBackError> {
        let done = self.restore(replica, writing);
        self.measure();
        done
    }

    fn restore(&self, replica: &File, writing: &[Extent]) -> Result<PutBack, PutBackError> {
        let io_error = |source| PutBackError::Io { path: self.path.clone(), source };
        let file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                return Err(PutBackError::Nothing { path: self.path.clone() });
            }
            opened => opened.map_err(io_error)?,
        };
        let (entries, damaged_bytes) = self.entries(&file).map_err(io_error)?;
        let mut done = PutBack { restored_bytes: 0, left_bytes: damaged_bytes };
        for entry in entries.iter().rev() {
            let bytes = u64::from(entry.extent.length);
            let busy = writing.iter().any(|extent| extent.overlaps(entry.extent));
            if !busy && restore_entry(&file, entry, replica).map_err(io_error)? {
                done.restored_bytes += bytes;
            } else {
                done.left_bytes += bytes;
            }
        }
        replica.sync_data().map_err(io_error)?;
        if done.left_bytes == 0 {
            std::fs::remove_file(&self.path).and_then(|()| sync_folder_of(&self.path)).map_err(io_error)?;
        }
        Ok(done)
    }

    /// All whole entries, oldest first, and the bytes of entries that can't be read: damaged ones, and those of a newer version.
    fn entries(&self, file: &File) -> io::Result<(Vec<Entry>, u64)> {
        let page = u64::try_from(PAGE_BYTES).expect("small");
        let length = file.metadata()?.len();
        let (mut entries, mut damaged_bytes) = (Vec::new(), 0);
        let mut position = 0;
        while position + page <= length {
            let mut bytes = [0; size_of::<EntryRecord>()];
            file.read_exact_at(&mut bytes, position)?;
            let record = EntryRecord::read_from_bytes(&bytes).expect("as long as the record");
            position += page;
            let whole = record.checksum.get() == crc32c::crc32c(&bytes[..CHECKED_BYTES]);
            if record.magic != MAGIC {
                continue;
            }
            if whole && record.version.get() == VERSION && record.disk == self.disk.0.into_bytes() {
                let extent = Extent { offset: record.offset.get(), length: record.length.get() };
                let (data_checksum, new_hash) = (record.data_checksum.get(), record.new_hash);
                entries.push(Entry { extent, data_offset: position, data_checksum, new_hash });
                position += u64::from(extent.length).next_multiple_of(page);
            } else {
                damaged_bytes += page;
            }
        }
        Ok((entries, damaged_bytes))
    }
}

/// Whether the replica holds the entry's old data now.
fn restore_entry(file: &File, entry: &Entry, replica: &File) -> io::Result<bool> {
    let mut old = vec![0; usize::try_from(entry.extent.length).expect("usize holds 32 bits")];
    let read = file.read_exact_at(&mut old, entry.data_offset);
    if read.is_err() || crc32c::crc32c(&old) != entry.data_checksum {
        return Ok(false);
    }
    let mut present = vec![0; old.len()];
    replica.read_exact_at(&mut present, entry.extent.offset)?;
    if present == old {
        return Ok(true);
    }
    if *blake3::hash(&present).as_bytes() != entry.new_hash {
        return Ok(false);
    }
    replica.write_all_at(&old, entry.extent.offset)?;
    Ok(true)
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;

    const BLOCK: usize = ENTRY_BYTES_MAX;

    struct Fixture {
        _folder: tempfile::TempDir,
        replica: File,
        blocks: ReplacedBlocks,
    }

    impl Fixture {
        /// A replica of eight blocks, the first one full of ones, the second one of twos.
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let path = folder.path().join("disk-0.raw");
            let content: Vec<u8> = (1..=8).flat_map(|number| vec![number; BLOCK]).collect();
            std::fs::write(&path, content).unwrap();
            let replica = File::options().read(true).write(true).open(&path).unwrap();
            let blocks = ReplacedBlocks::beside(&path, DiskId(Uuid::from_u128(7)));
            Self { _folder: folder, replica, blocks }
        }

        fn offset(block: usize) -> u64 {
            u64::try_from(block * BLOCK).unwrap()
        }

        /// As a repair does it.
        fn replace(&mut self, block: usize, new: &[u8]) {
            self.blocks.keep(&self.replica, Self::offset(block), new).unwrap();
            self.replica.write_all_at(new, Self::offset(block)).unwrap();
        }

        fn first_bytes(&self) -> Vec<u8> {
            let mut byte = [0];
            let mut read = |block| {
                self.replica.read_exact_at(&mut byte, Self::offset(block)).unwrap();
                byte[0]
            };
            (0..8).map(&mut read).collect()
        }
    }

    #[test]
    fn replaced_blocks_are_put_back_and_then_the_file_is_removed() {
        let mut fixture = Fixture::new();
        fixture.replace(1, &vec![20; 2 * BLOCK]);
        fixture.replace(1, &vec![30; BLOCK]);
        assert_eq!(fixture.first_bytes(), [1, 30, 20, 4, 5, 6, 7, 8]);
        assert!(fixture.blocks.bytes() > 3 * 65_536);
        let done = fixture.blocks.put_back(&fixture.replica, &[]).unwrap();
        assert_eq!(done, PutBack { restored_bytes: 3 * 65_536, left_bytes: 0 });
        assert_eq!(fixture.first_bytes(), [1, 2, 3, 4, 5, 6, 7, 8]);
        assert_eq!(fixture.blocks.bytes(), 0);
        let again = fixture.blocks.put_back(&fixture.replica, &[]);
        assert!(matches!(again, Err(PutBackError::Nothing { .. })), "{again:?}");
    }

    #[test]
    fn a_block_that_the_guest_has_written_since_the_repair_keeps_what_the_guest_wrote() {
        let mut fixture = Fixture::new();
        for block in [1, 2, 3] {
            fixture.replace(block, &vec![20; BLOCK]);
        }
        fixture.replica.write_all_at(&[99; 512], Fixture::offset(1)).unwrap();
        let writing = Extent { offset: Fixture::offset(3) + 512, length: 512 };
        let done = fixture.blocks.put_back(&fixture.replica, &[writing]).unwrap();
        assert_eq!(done, PutBack { restored_bytes: 65_536, left_bytes: 2 * 65_536 });
        assert_eq!(fixture.first_bytes(), [1, 99, 3, 20, 5, 6, 7, 8]);
        assert!(fixture.blocks.bytes() > 0, "it has the only copy of two blocks");
    }

    #[test]
    fn an_entry_that_a_crash_cut_short_is_passed_over() {
        let mut fixture = Fixture::new();
        fixture.replace(1, &vec![20; BLOCK]);
        let file = File::options().write(true).open(&fixture.blocks.path).unwrap();
        let whole = file.metadata().unwrap().len();
        fixture.replace(2, &vec![20; BLOCK]);
        // Of the second entry only the header's last bytes and a part of the data reached the disk.
        file.write_all_at(&[0; 8], whole).unwrap();
        file.set_len(whole + 5_000).unwrap();
        fixture.replace(3, &vec![20; BLOCK]);
        fixture.blocks.put_back(&fixture.replica, &[]).unwrap();
        assert_eq!(fixture.first_bytes(), [1, 2, 20, 4, 5, 6, 7, 8]);
    }

    #[test]
    fn a_full_file_refuses_more_and_loses_nothing() {
        let mut fixture = Fixture::new();
        fixture.replace(1, &vec![20; BLOCK]);
        let file = File::options().write(true).open(&fixture.blocks.path).unwrap();
        file.set_len(REPLACED_BYTES_MAX - 65_536).unwrap();
        let refused = fixture.blocks.keep(&fixture.replica, 0, &vec![20; BLOCK]);
        assert!(matches!(refused, Err(KeepError::Full { .. })), "{refused:?}");
        assert_eq!(fixture.blocks.put_back(&fixture.replica, &[]).unwrap().restored_bytes, 65_536);
    }

    /// Bytes of version 1 that every later version must read.
    #[test]
    fn version_1_is_what_it_was() {
        let mut fixture = Fixture::new();
        let record = [
            &b"EVKR\x01\0\0\0"[..],
            &Uuid::from_u128(7).into_bytes(),
            &65_536_u64.to_le_bytes(),
            &512_u32.to_le_bytes(),
            &crc32c::crc32c(&[9; 512]).to_le_bytes(),
            blake3::hash(&[2; 512]).as_bytes(),
            &1_790_000_000_u64.to_le_bytes(),
        ]
        .concat();
        let mut bytes = [&record[..], &crc32c::crc32c(&record).to_le_bytes()].concat();
        bytes.resize(4096, 0);
        bytes.extend_from_slice(&[9; 512]);
        std::fs::write(&fixture.blocks.path, bytes).unwrap();
        let done = fixture.blocks.put_back(&fixture.replica, &[]).unwrap();
        assert_eq!(done, PutBack { restored_bytes: 512, left_bytes: 0 });
        assert_eq!(fixture.first_bytes(), [1, 9, 3, 4, 5, 6, 7, 8]);
    }
}
