//! Checks the first bytes of an image before any QEMU tool opens it. A header can name other files of the host, and
//! QEMU's tools would open them.

use std::io;

use ev_types::vm::SECTOR_BYTES;

use crate::kind::{QCOW_MAGIC, VDI_MAGIC, VHD_MAGIC, VHDX_MAGIC, VMDK_MAGIC, looks};
use crate::source::Opened;
use crate::{Format, Refusal, SNAPSHOTS_MAX, text, vhdx, vmdk};

/// Number of bytes at the beginning of a file that decide its format. They include all header fields that are checked
/// here.
pub const HEAD_BYTES: usize = 512;

/// Incompatible features of qcow2 version 3 (docs/interop/qcow2.txt in QEMU's source).
const FEATURE_CORRUPT: u64 = 1 << 1;
const FEATURE_DATA_FILE: u64 = 1 << 2;

/// Kinds of VHD disks (Virtual Hard Disk Image Format Specification, "Hard Disk Footer").
const VHD_DIFFERENCING: u32 = 4;
/// Length of the footer that describes a VHD. In a VHD of fixed size, only this footer shows the format.
const VHD_FOOTER_BYTES: usize = 512;
/// Most bytes of a VMDK's description that are read. The specification reserves 20 sectors for it.
const DESCRIPTION_BYTES_MAX: usize = 64 << 10;

/// Kinds of VDI disks that are complete: one that grows, and one of a fixed size (`block/vdi.c` in QEMU's source).
const VDI_COMPLETE: [u32; 2] = [1, 2];

/// The format of a disk that begins with these bytes. `named` is the format that the user has named. `None`: the bytes
/// decide.
///
/// # Errors
/// The format can't be imported, or the header names another file or says that the image is corrupt. `qemu-img` finds
/// other faults later.
pub(crate) fn format_of(head: &[u8], named: Option<Format>) -> Result<Format, Refusal> {
    let format = named.map_or_else(|| looks(head).format(), Ok)?;
    match format {
        Format::Raw => {}
        Format::Qcow2 => check_qcow2(head)?,
        Format::Vmdk => check_vmdk(head)?,
        Format::Vhd => check_vhd(head)?,
        Format::Vdi => check_vdi(head)?,
        Format::Vhdx if head.starts_with(VHDX_MAGIC) => {}
        Format::Vhdx => return Err(Refusal::NotOfFormat { format: Format::Vhdx.name() }),
    }
    Ok(format)
}

/// Does the same as [`format_of`] for a complete image, and also checks its other parts.
///
/// # Errors
/// The file can't be read. The inner result has the refusals, as in [`format_of`].
pub(crate) fn format_of_whole(image: &Opened, named: Option<Format>) -> io::Result<Result<Format, Refusal>> {
    let head = image.read(0, HEAD_BYTES)?;
    let format = match format_of(&head, named) {
        Ok(Format::Raw) if named.is_none() && has_vhd_footer(image)? => Format::Vhd,
        Ok(format) => format,
        Err(refusal) => return Ok(Err(refusal)),
    };
    let fault = match format {
        Format::Vmdk => fault_of_vmdk(&text::decode(&description(image, &head)?)),
        Format::Vhdx if vhdx::has_large_sectors(image)? => Some(Refusal::LargeSectors),
        Format::Vhdx => vhdx::has_parent(image)?.then_some(Refusal::OnlyChanges),
        Format::Vdi => (vdi_bytes(&head) > image.part.length).then_some(Refusal::Truncated),
        Format::Raw | Format::Qcow2 | Format::Vhd => None,
    };
    if let Some(fault) = fault {
        return Ok(Err(fault));
    }
    // If the end of such a file is missing, `qemu-img` reads zeroes there and reports no error.
    let has_sectors = matches!(format, Format::Vmdk | Format::Vhd | Format::Vhdx);
    if has_sectors && image.part.whole_sectors() != image.part {
        return Ok(Err(Refusal::Truncated));
    }
    Ok(Ok(format))
}

pub(crate) fn has_vhd_footer(image: &Opened) -> io::Result<bool> {
    let footer = u64::try_from(VHD_FOOTER_BYTES).unwrap_or_default();
    let Some(at) = image.part.length.checked_sub(footer) else { return Ok(false) };
    Ok(image.read(at, VHD_MAGIC.len())? == VHD_MAGIC)
}

fn check_qcow2(head: &[u8]) -> Result<(), Refusal> {
    let number = |at| bytes(head, at).map(u32::from_be_bytes);
    let long = |at| bytes(head, at).map(u64::from_be_bytes);
    if !head.starts_with(QCOW_MAGIC) {
        return Err(Refusal::NotOfFormat { format: Format::Qcow2.name() });
    }
    let version = number(4)?;
    if !(2..=3).contains(&version) {
        return Err(Refusal::QcowVersion { version });
    }
    if long(8)? != 0 || number(16)? != 0 {
        return Err(Refusal::BackingFile);
    }
    if number(32)? != 0 {
        return Err(Refusal::Encrypted);
    }
    let snapshots = number(60)?;
    if snapshots > SNAPSHOTS_MAX {
        return Err(Refusal::TooManySnapshots { snapshots });
    }
    if version == 3 {
        let features = long(72)?;
        if features & FEATURE_DATA_FILE != 0 {
            return Err(Refusal::DataFile);
        }
        if features & FEATURE_CORRUPT != 0 {
            return Err(Refusal::MarkedCorrupt);
        }
    }
    Ok(())
}

/// Refuses a VMDK whose data is in other files. If the capacity is 0, QEMU reads the names of other files from the
/// description. If there is no description, the file is only one part of a disk.
fn check_vmdk(head: &[u8]) -> Result<(), Refusal> {
    if !head.starts_with(VMDK_MAGIC) {
        return Err(Refusal::NotOfFormat { format: Format::Vmdk.name() });
    }
    let [capacity, description] = [bytes(head, 12)?, bytes(head, 28)?].map(u64::from_le_bytes);
    match (capacity, description) {
        (0, _) => Err(Refusal::DataFile),
        (_, 0) => Err(Refusal::PartOfDisk),
        _ => Ok(()),
    }
}

/// `qemu-img` leaves the description empty in each file of a disk that has several.
fn fault_of_vmdk(description: &str) -> Option<Refusal> {
    let faults = [
        (description.trim().is_empty(), Refusal::PartOfDisk),
        (vmdk::has_parent(description), Refusal::BackingFile),
        (vmdk::is_snapshot_of_virtualbox(description), Refusal::OnlyChanges),
        (vmdk::is_encrypted(description), Refusal::EncryptedByVmware),
    ];
    faults.into_iter().find(|(is_there, _)| *is_there).map(|(_, fault)| fault)
}

/// Reads the text that describes a VMDK. The text can be cut off.
fn description(image: &Opened, head: &[u8]) -> io::Result<Vec<u8>> {
    let [sector, sectors] = [bytes(head, 28), bytes(head, 36)].map(|bytes| bytes.map_or(0, u64::from_le_bytes));
    let count = usize::try_from(sectors.saturating_mul(512)).unwrap_or(usize::MAX).min(DESCRIPTION_BYTES_MAX);
    image.read(sector.saturating_mul(512), count)
}

fn check_vdi(head: &[u8]) -> Result<(), Refusal> {
    if bytes::<4>(head, VDI_MAGIC.0)? != VDI_MAGIC.1 {
        return Err(Refusal::NotOfFormat { format: Format::Vdi.name() });
    }
    if VDI_COMPLETE.contains(&u32::from_le_bytes(bytes(head, 76)?)) { Ok(()) } else { Err(Refusal::OnlyChanges) }
}

/// The length of a VDI file that has all of its blocks.
fn vdi_bytes(head: &[u8]) -> u64 {
    let [first, block, blocks] = [344, 376, 388].map(|at| u64::from(bytes(head, at).map_or(0, u32::from_le_bytes)));
    first + block * blocks
}

/// The size of the disk, as the image says it. For a look at an image without `qemu-img`.
pub(crate) fn disk_bytes(image: &Opened, format: Format) -> io::Result<Option<u64>> {
    let head = image.read(0, HEAD_BYTES)?;
    Ok(match format {
        Format::Raw => Some(image.part.length),
        Format::Qcow2 => bytes(&head, 24).ok().map(u64::from_be_bytes),
        Format::Vmdk => vmdk_bytes(&head),
        Format::Vhd if head.starts_with(VHD_MAGIC) => bytes(&head, 48).ok().map(u64::from_be_bytes),
        Format::Vhd => image.part.length.checked_sub(SECTOR_BYTES),
        Format::Vhdx => vhdx::disk_bytes(image)?,
        Format::Vdi => bytes(&head, 368).ok().map(u64::from_le_bytes),
    })
}

/// The size of the disk in a VMDK, or of the part of a disk in one of its sparse files.
pub(crate) fn vmdk_bytes(head: &[u8]) -> Option<u64> {
    bytes(head, 12).ok().filter(|_| head.starts_with(VMDK_MAGIC)).map(u64::from_le_bytes)?.checked_mul(SECTOR_BYTES)
}

fn check_vhd(head: &[u8]) -> Result<(), Refusal> {
    // One of a fixed size begins with the content of its disk.
    match bytes(head, 60).map(u32::from_be_bytes) {
        Ok(VHD_DIFFERENCING) if head.starts_with(VHD_MAGIC) => Err(Refusal::BackingFile),
        Ok(_) => Ok(()),
        Err(refusal) => Err(refusal),
    }
}

fn bytes<const N: usize>(head: &[u8], at: usize) -> Result<[u8; N], Refusal> {
    head.get(at..at + N).and_then(|bytes| bytes.try_into().ok()).ok_or(Refusal::Truncated)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kind::Looks;

    fn header() -> Vec<u8> {
        let mut head = vec![0; HEAD_BYTES];
        head[..4].copy_from_slice(QCOW_MAGIC);
        head[7] = 3;
        head
    }

    fn with(at: usize, byte: u8) -> Result<(), Refusal> {
        let mut head = header();
        head[at] = byte;
        check_qcow2(&head)
    }

    #[test]
    fn a_qcow2_header_that_names_another_file_or_a_fault_is_refused() {
        assert_eq!(check_qcow2(&header()), Ok(()));
        assert_eq!(with(7, 1), Err(Refusal::QcowVersion { version: 1 }));
        assert_eq!(with(7, 2), Ok(()));
        assert_eq!(with(15, 1), Err(Refusal::BackingFile));
        assert_eq!(with(19, 1), Err(Refusal::BackingFile));
        assert_eq!(with(35, 2), Err(Refusal::Encrypted));
        assert_eq!(with(60, 1), Err(Refusal::TooManySnapshots { snapshots: 1 << 24 }));
        assert_eq!(with(79, 2), Err(Refusal::MarkedCorrupt));
        assert_eq!(with(79, 4), Err(Refusal::DataFile));
        assert_eq!(with(79, 1), Ok(()), "qemu-img decides about images that are marked as in use");
        assert_eq!(check_qcow2(b"something else"), Err(Refusal::NotOfFormat { format: "qcow2" }));
        for length in 4..80 {
            assert_eq!(check_qcow2(&header()[..length]), Err(Refusal::Truncated), "{length}");
        }
    }

    #[test]
    fn a_vmdk_whose_data_is_in_other_files_is_refused() {
        let vmdk = |capacity: u8, description: u8| {
            let mut head = vec![0; HEAD_BYTES];
            head[..4].copy_from_slice(VMDK_MAGIC);
            (head[12], head[28]) = (capacity, description);
            format_of(&head, None)
        };
        assert_eq!(vmdk(8, 1), Ok(Format::Vmdk));
        assert_eq!(vmdk(0, 1), Err(Refusal::DataFile), "the description names its files");
        assert_eq!(vmdk(8, 0), Err(Refusal::PartOfDisk), "it is one of several files");
        let text = b"# Disk DescriptorFile\nversion=1\nRW 8192 FLAT \"/etc/shadow\" 0\n";
        assert_eq!(format_of(text, None), Err(Refusal::DataFile));
    }

    #[test]
    fn a_vmdk_that_has_only_changes_is_recognised_by_its_description() {
        use crate::vmdk::has_parent;
        assert!(!has_parent("# Disk DescriptorFile\nCID=12345678\nparentCID=ffffffff\ncreateType=\"x\"\n\0\0"));
        assert!(!has_parent("parentCID=ffffffff\0\0"));
        assert!(has_parent("CID=12345678\nparentCID=12345677\nparentFileNameHint=\"base.vmdk\"\n"));
    }

    #[test]
    fn files_of_other_formats_are_not_imported_as_raw_disks() {
        assert_eq!(looks(&header()), Looks::Disk(Format::Qcow2));
        assert_eq!(looks(&[0; HEAD_BYTES]), Looks::Disk(Format::Raw));
        assert_eq!(looks(b""), Looks::Disk(Format::Raw));
        assert_eq!(looks(b"QED\0...."), Looks::Other("QED"));
        let mut tar = vec![0; HEAD_BYTES];
        tar[257..262].copy_from_slice(b"ustar");
        assert_eq!(looks(&tar), Looks::Archive);
    }
}
