//! Errors of imports and exports: faults of an image, and failures of the host.

use std::io;
use std::path::PathBuf;
use std::time::Duration;

use ev_types::size::DiskSize;
use ev_types::vm::SECTOR_BYTES;

use crate::archive::ArchiveError;
use crate::ovf::OvfError;
use crate::room::Room;
use crate::vmx::VmxError;
use crate::xva::XvaError;
use crate::{DISK_BYTES_MAX, SNAPSHOTS_MAX};

/// Why an image can't be used.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs)]
pub enum Refusal {
    #[error(
        "it is a {format} file, which can't be imported; if it has a disk in it, convert it first (qemu-img convert \
         -O qcow2), or unpack it if it is an archive"
    )]
    Unsupported { format: &'static str },
    #[error(
        "it is a {format} image, and this host's kernel lacks Landlock. Such a host can import only qcow2 and raw \
         images; convert it first (qemu-img convert -O qcow2), or import it on a host with Linux 5.13 or newer"
    )]
    NeedsLandlock { format: &'static str },
    #[error("it does not begin like a {format} image; name its real format")]
    NotOfFormat { format: &'static str },
    #[error("it is qcow version {version}; convert it first (qemu-img convert -O qcow2)")]
    QcowVersion { version: u32 },
    #[error(
        "it has only the changes since another image, its backing file; make it complete first (qemu-img convert \
         -O qcow2, or qemu-img rebase -b '')"
    )]
    BackingFile,
    #[error("its data is in another file; convert both into one file first (qemu-img convert -O qcow2)")]
    DataFile,
    #[error("it is encrypted; decrypt it first (qemu-img convert with its secret)")]
    Encrypted,
    #[error("it has {snapshots} internal snapshots, more than {SNAPSHOTS_MAX}; delete some (qemu-img snapshot -d)")]
    TooManySnapshots { snapshots: u32 },
    #[error("it is marked as corrupt; repair a copy of it (qemu-img check -r all), and check the data in the copy")]
    MarkedCorrupt,
    #[error(
        "it was not closed properly, and its log has unfinished changes; shut the VM down and copy the file again, or \
         repair a copy (qemu-img check -r all)"
    )]
    UnreplayedLog,
    #[error(
        "its disk has logical sectors of 4 KiB, which can't be imported; in the guest, copy the files to a disk with \
         logical sectors of {SECTOR_BYTES} bytes, and import that disk"
    )]
    LargeSectors,
    #[error("its end is missing; copy it again from its source")]
    Truncated,
    #[error("it is corrupt ({errors} errors); copy it again from its source, or repair a copy (qemu-img check -r all)")]
    Corrupt { errors: u64 },
    #[error("it is empty; copy it again from its source")]
    Empty,
    #[error(
        "its disk has {bytes} bytes, which is no multiple of {SECTOR_BYTES}; choose a disk image. If this file is a \
         complete raw disk, extend it (truncate -s %{SECTOR_BYTES})"
    )]
    NotSectors { bytes: u64 },
    #[error("its disk has {bytes} bytes, more than {DISK_BYTES_MAX}; make it smaller (qemu-img resize --shrink)")]
    TooLarge { bytes: u64 },
    #[error("it is not an ordinary file; name a disk image")]
    NotAFile,
    #[error(
        "it has only the changes since a snapshot or checkpoint; delete the VM's snapshots in its product, which \
         merges them into the disk, and copy the files again"
    )]
    OnlyChanges,
    #[error(
        "its disk has a snapshot or checkpoint, and the file {newer:?} has the newer data; delete the VM's snapshots \
         in its product, and copy the files again. To import the older data, move the disk into an empty folder"
    )]
    Outdated { newer: String },
    #[error("it has both {ovf:?} and {vmx:?}, and the OVF file can be an older export; import one of these two files")]
    OvfAndVmx { ovf: String, vmx: String },
    #[error("it is only one part of a disk; import the small .vmdk file that names all parts, from the same folder")]
    PartOfDisk,
    #[error("it has only the settings of a VM of {product}; import the VM's disks (its {disks})")]
    OnlySettings { product: &'static str, disks: &'static str },
    #[error("it is {kind}, which has only settings; send it together with the VM's disks")]
    WithoutDisks { kind: &'static str },
    #[error("it is a backup of Proxmox; unpack it on a Proxmox host (vma extract), and import the raw disks in it")]
    ProxmoxBackup,
    #[error("a file that ends in {ending} has a VM's state, and no disk; import the VM's .vmx file or its disks")]
    NoDisk { ending: &'static str },
    #[error(
        "it does not begin like a {ending} file; copy it again from its source. If it is a raw disk, give it the \
         ending .raw"
    )]
    NotAsNamed { ending: &'static str },
    #[error("it is encrypted; remove the encryption in VMware first")]
    EncryptedByVmware,
    #[error("its data is on a device of the ESXi host; copy that into a disk first (vmkfstools -i)")]
    DeviceOfHost,
    #[error("it must name from 1 to {most} files with its data; copy it again from its source")]
    Extents { most: usize },
    #[error("its line {line:?} can't be read; copy it again from its source")]
    UnclearExtent { line: String },
    #[error("it has {bytes} bytes, but {declared_bytes} are declared; copy it again from its source")]
    NotAsDeclared { bytes: u64, declared_bytes: u64 },
    #[error(
        "it unpacks to more than {}, which is more than its disk can need; copy it again from its source",
        DiskSize(*bytes_max)
    )]
    UnpacksTooFar { bytes_max: u64 },
    #[error("it can't be unpacked ({said}); copy it again from its source")]
    NotUnpacked { said: String },
    #[error(
        "gzip can unpack only its first part, so data can be missing; copy it again from its source. If the file is \
         undamaged, unpack it (gzip -d), and import the result"
    )]
    PartlyUnpacked,
    #[error("its file {name:?} is refused: {reason}")]
    OfFile { name: String, reason: Box<Refusal> },
    #[error(transparent)]
    Vmx(#[from] VmxError),
    #[error(transparent)]
    Xva(#[from] XvaError),
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    #[error(transparent)]
    Ovf(#[from] OvfError),
}

/// Why an import or export has failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum ImageError {
    #[error("could not read {}: {source}; check the path and its permissions", path.display())]
    Read { path: PathBuf, source: io::Error },
    #[error("could not write to {}: {source}; make room there or repair the disk", path.display())]
    Write { path: PathBuf, source: io::Error },
    #[error("{} is refused: {reason}", path.display())]
    Refused { path: PathBuf, reason: Refusal },
    #[error("could not run qemu-img: {0}; install it (Debian: apt install qemu-utils)")]
    NoTool(io::Error),
    #[error("could not run {program}: {source}; install it on the host, or unpack the file first")]
    NoUnpacker { program: &'static str, source: io::Error },
    #[error("qemu-img made no progress for {} s and was stopped; check whether the storage responds", waited.as_secs())]
    TimedOut { waited: Duration },
    #[error("the disk that the image is copied to is full; make room, or choose another storage")]
    NoSpace,
    #[error(
        "the image needs {}. The disk that it is copied to has {} free, and {} of that must stay free; make room there",
        DiskSize(*needed_bytes), DiskSize(room.free_bytes), DiskSize(room.reserved_bytes())
    )]
    NoRoom { needed_bytes: u64, room: Room },
    #[error(
        "its disk has {}, and the whole storage has only {}; make the disk smaller (qemu-img resize \
         --shrink), or choose a host with a larger storage",
        DiskSize(*disk_bytes), DiskSize(room.total_bytes)
    )]
    LargerThanStorage { disk_bytes: u64, room: Room },
    #[error(
        "the image was not copied completely, because the target disk has only {} free; make room there",
        DiskSize(*free_bytes)
    )]
    RoomRanOut { free_bytes: u64 },
    #[error("qemu-img failed on {}: {said}", path.display())]
    Tool { path: PathBuf, said: String },
}

impl ImageError {
    /// Says which file of an archive the error is about.
    pub(crate) fn of_file(self, name: &str) -> Self {
        let name = crate::text::shown(name);
        match self {
            Self::Refused { path, reason } if !matches!(reason, Refusal::Archive(_) | Refusal::OfFile { .. }) => {
                Self::Refused { path, reason: Refusal::OfFile { name, reason: Box::new(reason) } }
            }
            Self::Tool { said, .. } => Self::Tool { path: name.into(), said },
            other => other,
        }
    }
}
