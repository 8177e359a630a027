//! Checks an image, and copies its disk into a replica.

use std::fs::File;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use ev_types::vm::SECTOR_BYTES;
use serde_json::Value;

use crate::confined::{self, FileAccess};
use crate::kind::{self, Looks};
use crate::room::Room;
use crate::source::Opened;
use crate::tool::{self, Job, Lent};
use crate::{DISK_BYTES_MAX, Format, ImageError, ImageTool, Refusal, Source, header, qcow2, vmdk};

/// The exit code of `qemu-img check` for an image that only has unused clusters. They waste space, but the data is
/// correct.
const CHECK_LEAKS_ONLY: i32 = 3;

/// Format and sizes of an image.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageInfo {
    /// Its format.
    pub format: Format,
    /// Size of the disk in it.
    pub virtual_bytes: u64,
    /// Disk space that the file uses.
    pub allocated_bytes: u64,
}

impl ImageTool {
    /// Reads the format and sizes of an image that can be harmful. `named` is the format that the user has named.
    /// `None`: the content decides.
    ///
    /// # Errors
    /// The image can't be read, or is refused.
    pub async fn inspect(&self, source: &Source, named: Option<Format>) -> Result<ImageInfo, ImageError> {
        let image = source.open()?;
        let format = format(source, named)?;
        let virtual_bytes = match format {
            // QEMU's tools would round the length up to whole sectors.
            Format::Raw => image.part.length,
            Format::Qcow2 | Format::Vmdk | Format::Vhd | Format::Vhdx | Format::Vdi => {
                self.ask_virtual_bytes(source, format).await?
            }
        };
        check_size(virtual_bytes).map_err(|reason| source.refuse(reason))?;
        let metadata = image.file.metadata().map_err(|error| source.unreadable(error))?;
        // `st_blocks` always counts blocks of 512 bytes.
        Ok(ImageInfo { format, virtual_bytes, allocated_bytes: metadata.blocks() * 512 })
    }

    /// Checks the image and copies its disk into `destination`. That file must exist, have only zeroes, and be as large
    /// as the disk or larger. `progress` is called with the progress in per mille.
    ///
    /// # Errors
    /// As [`Self::inspect`]. Also, if the image is corrupt, the target disk has too little space, or the copy fails.
    /// After a failed copy, `destination` has a part of the data.
    pub async fn import_to_raw(
        &self,
        source: &Source,
        info: &ImageInfo,
        destination: &Path,
        progress: impl FnMut(u16) + Send,
    ) -> Result<(), ImageError> {
        // Check again, because the file can have changed since `inspect`.
        format(source, Some(info.format))?;
        let image = Lent::new(source, FileAccess::Read, self.user)?;
        self.copy_lent(&image, info, &destination.into(), progress).await
    }

    /// The same for an image whose header was checked, and into a part of a file.
    pub(crate) async fn copy_lent(
        &self,
        image: &Lent,
        info: &ImageInfo,
        destination: &Source,
        progress: impl FnMut(u16) + Send,
    ) -> Result<(), ImageError> {
        let source = image.source();
        self.check(source, image, info).await?;
        let target = Lent::new(destination, FileAccess::ReadAndWrite, self.user)?;
        self.check_room(source, image, info, &target).await?;
        // `-n` copies into the existing file. That file has only zeroes, so `qemu-img` need not write any.
        let options = ["convert", "-p", "-n", "--target-is-zero", "-S", "4k", "-O", "raw"];
        let mut arguments: Vec<_> = options.map(Into::into).into();
        arguments.extend([image.name(info.format), target.name(Format::Raw)]);
        let length = target.file().metadata().map_err(|error| target.source().unreadable(error))?.len();
        let job = Job { tool: self, arguments, files: &[image, &target] };
        job.copy(target.file(), length, progress).await?.copied(source)
    }

    async fn check(&self, source: &Source, image: &Lent, info: &ImageInfo) -> Result<(), ImageError> {
        match info.format {
            // A raw disk has no structure to check, and `qemu-img` can't check a VHD.
            Format::Raw | Format::Vhd => return Ok(()),
            Format::Qcow2 | Format::Vmdk | Format::Vhdx | Format::Vdi => {}
        }
        let arguments = vec!["check".into(), "--output=json".into(), image.name(info.format)];
        let run = Job { tool: self, arguments, files: &[image] }.work(info.virtual_bytes).await?;
        if run.status.success() || run.status.code() == Some(CHECK_LEAKS_ONLY) {
            return check_end(source, info.format).await;
        }
        let answer: Value = serde_json::from_str(&run.output).unwrap_or_default();
        let errors = tool::number(&answer, "corruptions").unwrap_or_default()
            + tool::number(&answer, "check-errors").unwrap_or_default();
        if errors == 0 { Err(run.failed(source)) } else { Err(source.refuse(Refusal::Corrupt { errors })) }
    }

    /// Refuses the image if its data would fill the target disk.
    async fn check_room(
        &self,
        source: &Source,
        image: &Lent,
        info: &ImageInfo,
        target: &Lent,
    ) -> Result<(), ImageError> {
        // With `-O raw`, `measure` would return the whole length of the disk. With `-O qcow2`, it returns the space
        // that the data needs.
        let arguments =
            vec!["measure".into(), "--output=json".into(), "-O".into(), "qcow2".into(), image.name(info.format)];
        let run = Job { tool: self, arguments, files: &[image] }.work(info.virtual_bytes).await?;
        let answer: Value = serde_json::from_str(&run.output).unwrap_or_default();
        let needed = tool::number(&answer, "required").filter(|_| run.status.success());
        let needed_bytes = needed.ok_or_else(|| run.failed(source))?;
        let room = Room::around(target.file()).map_err(|error| target.source().unreadable(error))?;
        if room.has(needed_bytes) { Ok(()) } else { Err(ImageError::NoRoom { needed_bytes, room }) }
    }

    async fn ask_virtual_bytes(&self, source: &Source, format: Format) -> Result<u64, ImageError> {
        let image = Lent::new(source, FileAccess::Read, self.user)?;
        let arguments = vec!["info".into(), "--output=json".into(), image.name(format)];
        let run = Job { tool: self, arguments, files: &[&image] }.ask().await?;
        let answer: Value = serde_json::from_str(&run.output).unwrap_or_default();
        let bytes = tool::number(&answer, "virtual-size").filter(|_| run.status.success());
        bytes.ok_or_else(|| run.failed(source))
    }
}

/// Finds a missing end that `qemu-img check` overlooks.
fn lacks_end(image: &Opened, format: Format) -> std::io::Result<bool> {
    match format {
        Format::Qcow2 => qcow2::is_cut_off(image),
        Format::Vmdk => vmdk::is_cut_off(image),
        Format::Raw | Format::Vhd | Format::Vhdx | Format::Vdi => Ok(false),
    }
}

async fn check_end(source: &Source, format: Format) -> Result<(), ImageError> {
    let image = source.open()?;
    let looked = tokio::task::spawn_blocking(move || lacks_end(&image, format)).await;
    let is_cut_off = looked.map_err(std::io::Error::other).flatten().map_err(|error| source.unreadable(error))?;
    if is_cut_off { Err(source.refuse(Refusal::Truncated)) } else { Ok(()) }
}

/// Makes all checks of an import that need no `qemu-img`, on this thread. For the fuzz target.
#[doc(hidden)]
pub fn check_headers(source: &Source, named: Option<Format>) -> Result<Format, ImageError> {
    let image = source.open()?;
    let unreadable = |error| source.unreadable(error);
    let format = header::format_of_whole(&image, named).map_err(unreadable)?.map_err(|reason| source.refuse(reason))?;
    let is_cut_off = lacks_end(&image, format).map_err(unreadable)?;
    if is_cut_off { Err(source.refuse(Refusal::Truncated)) } else { Ok(format) }
}

/// The format of an image, if this host can import it.
fn format(source: &Source, named: Option<Format>) -> Result<Format, ImageError> {
    let image = source.open()?;
    let judged = header::format_of_whole(&image, named).map_err(|error| source.unreadable(error))?;
    allowed(source, judged.map_err(|reason| source.refuse(reason))?)
}

pub(crate) fn allowed(source: &Source, format: Format) -> Result<Format, ImageError> {
    match format {
        Format::Raw | Format::Qcow2 => Ok(format),
        // QEMU's drivers for these formats can open further files.
        Format::Vmdk | Format::Vhd | Format::Vhdx | Format::Vdi if confined::has_landlock() => Ok(format),
        Format::Vmdk | Format::Vhd | Format::Vhdx | Format::Vdi => {
            Err(source.refuse(Refusal::NeedsLandlock { format: format.name() }))
        }
    }
}

/// Checks the first [`HEAD_BYTES`](crate::HEAD_BYTES) of an image during its upload, so that a wrong file is refused
/// early. `length_bytes` is the length of the whole file, if it is known.
///
/// # Errors
/// The image is refused.
pub fn check_beginning(head: &[u8], length_bytes: Option<u64>) -> Result<(), Refusal> {
    if matches!(kind::looks(head), Looks::Archive | Looks::Compressed(_)) {
        return Ok(());
    }
    match (header::format_of(head, None)?, length_bytes) {
        (Format::Raw, Some(bytes)) => check_size(bytes),
        (Format::Raw, None) | (Format::Qcow2 | Format::Vmdk | Format::Vhd | Format::Vhdx | Format::Vdi, _) => Ok(()),
    }
}

/// Creates the sparse file that a disk of this size is copied to.
///
/// # Errors
/// The file can't be created, or the disk is larger than the whole storage. An image of a few kilobytes can have a disk
/// of 64 TiB, and its guest could then fill the storage.
pub fn create_target(path: &Path, disk_bytes: u64) -> Result<(), ImageError> {
    let write = |source| ImageError::Write { path: path.to_owned(), source };
    let file = File::create(path).map_err(write)?;
    let room = Room::around(&file).map_err(write)?;
    if disk_bytes > room.total_bytes {
        return Err(ImageError::LargerThanStorage { disk_bytes, room });
    }
    file.set_len(disk_bytes).map_err(write)
}

pub(crate) fn check_size(bytes: u64) -> Result<(), Refusal> {
    if bytes == 0 {
        return Err(Refusal::Empty);
    }
    if !bytes.is_multiple_of(SECTOR_BYTES) {
        return Err(Refusal::NotSectors { bytes });
    }
    if bytes > DISK_BYTES_MAX {
        return Err(Refusal::TooLarge { bytes });
    }
    Ok(())
}
