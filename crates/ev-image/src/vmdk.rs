//! Reads the text file of a VMDK whose data is in other files, as ESXi and Workstation keep disks (VMware's Virtual Disk
//! Format 5.0, "The Descriptor File"). QEMU never sees this text, so it opens no file by a stranger's name.
//!
//! Also finds out whether the end of a sparse file is missing.

use std::io;

use ev_types::vm::SECTOR_BYTES;

use crate::Refusal;
use crate::source::Opened;
use crate::text::{self, shown};

/// Most files of one disk. Workstation divides 2 TiB into this many.
const EXTENTS_MAX: usize = 1024;
/// A flag in the header of a sparse file.
const IS_COMPRESSED: u32 = 1 << 16;
/// Length of an entry of the grain directory or of a grain table.
const ENTRY_BYTES: u64 = 4;
/// Most bytes of a directory or table that are read. QEMU refuses a longer directory.
const TABLE_BYTES_MAX: u64 = 128 << 20;

/// A part of the disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Extent {
    pub bytes: u64,
    pub data: Data,
}

/// Where the data of an [`Extent`] is.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Data {
    /// Byte by byte in this file, from `offset` on.
    Flat {
        file: String,
        offset: u64,
    },
    /// In this file, with tables.
    Sparse {
        file: String,
    },
    Zeroes,
}

impl Extent {
    pub(crate) fn file(&self) -> Option<&str> {
        match &self.data {
            Data::Flat { file, .. } | Data::Sparse { file } => Some(file),
            Data::Zeroes => None,
        }
    }
}

/// Whether a text is like the text file of a VMDK.
pub(crate) fn is_descriptor(text: &str) -> bool {
    let text = text.trim_start().to_ascii_lowercase();
    text.starts_with("# disk descriptorfile") || text::settings(&text).any(|(key, _)| key == "createtype")
}

/// Whether a VMDK has only the changes since another VMDK.
pub(crate) fn has_parent(text: &str) -> bool {
    let is_none = |value: &str| value.trim_end_matches(['\0', ' ']).eq_ignore_ascii_case("ffffffff");
    text::settings(text).any(|(key, value)| key == "parentcid" && !is_none(value))
}

/// VirtualBox names the parent only by this key, and leaves `parentCID` as in a complete disk.
pub(crate) fn is_snapshot_of_virtualbox(text: &str) -> bool {
    let is_set = |id: &str| id.chars().any(|digit| digit.is_ascii_hexdigit() && digit != '0');
    // A VM can't write to the format of exports, so such a file is never a snapshot.
    let is_export = text::settings(text).any(|(key, value)| key == "createtype" && value == "streamOptimized");
    !is_export && text::settings(text).any(|(key, value)| key == "ddb.uuid.parent" && is_set(value))
}

pub(crate) fn is_encrypted(text: &str) -> bool {
    text::settings(text).any(|(key, _)| key.starts_with("encryption.key"))
}

/// The parts of the disk, in their order.
pub(crate) fn extents(text: &str) -> Result<Vec<Extent>, Refusal> {
    if has_parent(text) || is_snapshot_of_virtualbox(text) {
        return Err(Refusal::OnlyChanges);
    }
    if is_encrypted(text) {
        return Err(Refusal::EncryptedByVmware);
    }
    let is_extent = |line: &&str| {
        let access = line.split_whitespace().next().unwrap_or_default().to_ascii_uppercase();
        ["RW", "RDONLY", "NOACCESS"].contains(&access.as_str())
    };
    let extents: Vec<Extent> =
        text.lines().filter(is_extent).take(EXTENTS_MAX + 1).map(extent).collect::<Result<_, _>>()?;
    match extents.len() {
        1..=EXTENTS_MAX => Ok(extents),
        _ => Err(Refusal::Extents { most: EXTENTS_MAX }),
    }
}

/// A line such as `RW 4192256 FLAT "shop-f001.vmdk" 0`.
fn extent(line: &str) -> Result<Extent, Refusal> {
    let unclear = || Refusal::UnclearExtent { line: shown(line) };
    let bytes = |sectors: &str| sectors.parse::<u64>().ok().and_then(|count| count.checked_mul(SECTOR_BYTES));
    let mut quoted = line.split('"');
    let words: Vec<&str> = quoted.next().unwrap_or_default().split_whitespace().collect();
    let [_, sectors, kind] = words[..] else { return Err(unclear()) };
    let file = quoted.next().map(str::to_owned).ok_or_else(unclear);
    let offset = quoted.next().and_then(|rest| rest.split_whitespace().next()).map_or(Some(0), bytes);
    let data = match kind.to_ascii_uppercase().as_str() {
        "FLAT" | "VMFS" => Data::Flat { file: file?, offset: offset.ok_or_else(unclear)? },
        "SPARSE" => Data::Sparse { file: file? },
        "ZERO" => Data::Zeroes,
        "VMFSSPARSE" | "SESPARSE" => return Err(Refusal::OnlyChanges),
        "VMFSRDM" | "VMFSRAW" => return Err(Refusal::DeviceOfHost),
        _ => return Err(unclear()),
    };
    Ok(Extent { bytes: bytes(sectors).filter(|bytes| *bytes > 0).ok_or_else(unclear)?, data })
}

/// A text file for QEMU with this one sparse extent. QEMU can't open such a file without one.
pub(crate) fn descriptor_of(path: &str, bytes: u64) -> String {
    let sectors = bytes / SECTOR_BYTES;
    format!(
        "version=1\nCID=fffffffe\nparentCID=ffffffff\ncreateType=\"twoGbMaxExtentSparse\"\nRW {sectors} SPARSE \"{path}\"\n"
    )
}

/// Whether a table of a sparse file names data behind the file's end ("Hosted Sparse Extents"). `qemu-img` checks only
/// where a grain (a block) begins, and reads zeroes for the missing part.
pub(crate) fn is_cut_off(image: &Opened) -> io::Result<bool> {
    let Ok(head) = <[u32; 16]>::try_from(numbers(image, 0, 16)?) else { return Ok(true) };
    // `qemu-img` fails if it can't unpack a grain.
    if head[2] & IS_COMPRESSED != 0 {
        return Ok(false);
    }
    let [disk_sectors, grain_sectors, directory] =
        [3, 5, 14].map(|at: usize| u64::from(head[at]) | (u64::from(head[at + 1]) << 32));
    let (per_table, file_sectors) = (u64::from(head[11]).max(1), image.part.length / SECTOR_BYTES);
    let tables = numbers(image, directory, disk_sectors.div_ceil(grain_sectors.max(1)).div_ceil(per_table))?;
    let table_sectors = (per_table * ENTRY_BYTES).div_ceil(SECTOR_BYTES);
    let mut read_sectors = 0;
    for (table, number) in tables.into_iter().map(u64::from).zip(0_u64..).filter(|(table, _)| *table != 0) {
        // All tables must fit into the file. This limits the work if a damaged directory repeats a table.
        read_sectors += table_sectors;
        if table + table_sectors > file_sectors || read_sectors > file_sectors {
            return Ok(true);
        }
        for (start, grain) in numbers(image, table, per_table)?.into_iter().zip(number * per_table..) {
            let used_sectors = disk_sectors.saturating_sub(grain.saturating_mul(grain_sectors)).min(grain_sectors);
            // The entries 0 and 1 mean zeroes.
            if start > 1 && used_sectors > file_sectors.saturating_sub(u64::from(start)) {
                return Ok(true);
            }
        }
    }
    Ok(false)
}

/// Reads `count` entries from `sector` on, or fewer at the end of the file.
fn numbers(image: &Opened, sector: u64, count: u64) -> io::Result<Vec<u32>> {
    let length = usize::try_from(count.saturating_mul(ENTRY_BYTES).min(TABLE_BYTES_MAX)).unwrap_or_default();
    let bytes = image.read(sector.saturating_mul(SECTOR_BYTES), length)?;
    Ok(bytes.as_chunks().0.iter().copied().map(u32::from_le_bytes).collect())
}
