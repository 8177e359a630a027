//! Turns whatever a user has sent into raw disks: an image, a VM in an archive, or either of them compressed.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use ev_types::size::DiskSize;
use ev_types::vm::SECTOR_BYTES;

use crate::archive::Contents;
use crate::description::Description;
use crate::disk::Disk;
use crate::room::Room;
use crate::text::shown;
use crate::unpack::{Progress, blocking, watched};
use crate::{
    DISK_BYTES_MAX, Format, ImageError, ImageTool, Ova, Source, cloud_init, create_target, import, is_archive, xva,
};

/// A smaller declared size has lost its unit, and says nothing.
const CAPACITY_BYTES_MIN: u64 = 1 << 20;
/// An image can have tables and snapshots. So it may unpack to twice the size of its disk, and this much more.
const TABLES_BYTES_MAX: u64 = 64 << 20;

/// What a file had in it.
#[derive(Debug)]
pub struct Imported {
    /// The kind of file, for people.
    pub format: &'static str,
    /// One for each of the machine's [files](crate::ovf::Machine::files), or the only disk.
    pub images: Vec<ImportedImage>,
    /// With the sizes that the disks get. `None`: the file is one disk.
    pub description: Option<Description>,
}

/// A raw disk.
#[derive(Debug)]
pub struct ImportedImage {
    /// Its file, in the folder of the import.
    pub path: PathBuf,
    /// The format that it had, for people.
    pub format: &'static str,
    /// The length of the file.
    pub size_bytes: u64,
}

impl ImageTool {
    /// Converts all disks in the file `upload`. They and other files are written into the empty `folder`, which the
    /// caller removes. `progress` is told the bytes that are done of each step, and all of its bytes.
    ///
    /// # Errors
    /// The file is refused, or the storage has too little room.
    pub async fn import(
        &self,
        upload: &Path,
        folder: &Path,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<Imported, ImageError> {
        self.import_size(upload, None, folder, progress).await
    }

    /// Does the same as [`Self::import`] for one of the sizes of an appliance.
    ///
    /// # Errors
    /// As [`Self::import`], or there is no such size.
    pub async fn import_size(
        &self,
        upload: &Path,
        configuration: Option<String>,
        folder: &Path,
        progress: &(dyn Fn(u64, u64) + Send + Sync),
    ) -> Result<Imported, ImageError> {
        let file = self.unpack(vec![upload.into()], &folder.join("unpacked"), DISK_BYTES_MAX, progress).await?;
        let disk = if is_archive(&file.path)? {
            let (archive, path) = (file.clone(), folder.join("0.raw"));
            if let Some(image) = blocking(&file, move || cloud_init::import(&archive, path)).await? {
                return Ok(Imported { format: image.format, images: vec![image], description: None });
            }
            let whole = file.clone();
            match blocking(&file, move || Contents::of_archive(&whole.path)?.in_size(&whole, configuration.as_deref()))
                .await?
            {
                Contents::Machine(ova) => return self.import_machine(*ova, folder, progress).await,
                Contents::Xva(description) => return import_xva(file, description, folder, progress).await,
                Contents::Disk(files, name) => {
                    let scratch = folder.join("0.unpacked");
                    let disk = self.find_disk(&files, &[&name], (&scratch, DISK_BYTES_MAX), progress).await;
                    disk.map_err(|error| error.of_file(&name))?.named(&name)
                }
            }
        } else {
            self.whole_disk(file, None).await?
        };
        let format = disk.format.name();
        Ok(Imported { format, images: self.convert_all(&[disk], folder, progress).await?, description: None })
    }

    async fn import_machine(&self, ova: Ova, folder: &Path, progress: Progress<'_>) -> Result<Imported, ImageError> {
        let checked = ova.clone();
        let notes = blocking(&ova.files.whole, move || checked.verify_with_notes()).await?;
        let Ova { files, name: from, mut description, machine } = ova;
        description.notes.extend(notes);
        let root = fs::File::open(folder).and_then(|folder| Room::around(&folder));
        let storage_bytes = root.map_err(|error| Source::from(folder).unreadable(error))?.total_bytes;
        // Look at all disks before the first one is copied.
        let mut disks = Vec::new();
        for (place, declared) in machine.disks.iter().enumerate() {
            let capacity = declared.size_bytes.checked_next_multiple_of(SECTOR_BYTES).unwrap_or(u64::MAX);
            description.machine.disks[place].size_bytes = capacity;
            let Some(written) = &declared.file else { continue };
            let pieces = files.pieces(&from, &description, written)?;
            let is_known = (CAPACITY_BYTES_MIN..DISK_BYTES_MAX).contains(&capacity);
            let bytes_max = if is_known { 2 * capacity + TABLES_BYTES_MAX } else { DISK_BYTES_MAX };
            let scratch = folder.join(format!("{place}.unpacked"));
            let disk = self.find_disk(&files, &pieces, (&scratch, bytes_max), progress).await;
            let disk = disk.map_err(|error| error.of_file(written))?.named(written);
            let declared_bytes =
                description.files.iter().find(|file| file.name == *written).and_then(|file| file.size_bytes);
            let note = disk.compare_length(declared_bytes.unwrap_or_default(), capacity)?;
            description.notes.extend(note);
            let is_possible = capacity <= storage_bytes.min(DISK_BYTES_MAX);
            if !is_possible && capacity > disk.bytes {
                description.notes.push(format!(
                    "the disk {} keeps the size of its image, because the declared {} do not fit into the storage",
                    shown(written),
                    DiskSize(capacity)
                ));
            }
            description.machine.disks[place].size_bytes =
                if is_possible { capacity.max(disk.bytes) } else { disk.bytes };
            disks.push(disk);
        }
        if let Some(written) = machine.own.as_ref().and_then(|own| own.variables.as_ref()) {
            let source = files.source(files.find(&from, written)?)?.clone();
            disks.push(self.whole_disk(source, Some(Format::Raw)).await.map_err(|error| error.of_file(written))?);
        }
        let images = self.convert_all(&disks, folder, progress).await?;
        Ok(Imported { format: "OVA", images, description: Some(description) })
    }

    async fn convert_all(
        &self,
        disks: &[Disk],
        folder: &Path,
        progress: Progress<'_>,
    ) -> Result<Vec<ImportedImage>, ImageError> {
        let (total_bytes, mut before_bytes) = (disks.iter().map(|disk| disk.bytes).sum(), 0);
        let mut images = Vec::new();
        for disk in disks {
            let path = folder.join(format!("{}.raw", images.len()));
            self.convert(disk, &path, &|bytes| progress(before_bytes + bytes, total_bytes)).await?;
            before_bytes += disk.bytes;
            images.push(ImportedImage { path, format: disk.format.name(), size_bytes: disk.bytes });
        }
        Ok(images)
    }
}

async fn import_xva(
    file: Source,
    description: Description,
    folder: &Path,
    progress: Progress<'_>,
) -> Result<Imported, ImageError> {
    const FORMAT: &str = "XVA";
    let (mut disks, mut images) = (Vec::new(), Vec::new());
    for disk in &description.machine.disks {
        let path = folder.join(format!("{}.raw", images.len()));
        import::check_size(disk.size_bytes).map_err(|reason| file.refuse(reason))?;
        create_target(&path, disk.size_bytes)?;
        disks.push((disk.clone(), path.clone()));
        images.push(ImportedImage { path, format: FORMAT, size_bytes: disk.size_bytes });
    }
    let (done_bytes, total_bytes) = (Arc::new(AtomicU64::new(0)), file.open()?.part.length);
    let (archive, counted) = (file.clone(), done_bytes.clone());
    watched(blocking(&file, move || xva::copy(&archive, &disks, &counted)), (&done_bytes, total_bytes), progress)
        .await?;
    Ok(Imported { format: FORMAT, images, description: Some(description) })
}
