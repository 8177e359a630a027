//! A disk that is to be imported: one image, or the parts that the text file of a VMDK names.

use std::path::Path;

use crate::confined::FileAccess;
use crate::files::Files;
use crate::text::shown;
use crate::tool::Lent;
use crate::unpack::Progress;
use crate::vmdk::{Data, Extent};
use crate::{
    Format, HEAD_BYTES, ImageError, ImageInfo, ImageTool, Part, Refusal, Source, create_target, header, import,
};

/// A disk whose files were looked at.
pub(crate) struct Disk {
    pub format: Format,
    pub bytes: u64,
    /// Its file's name in an archive.
    name: Option<String>,
    content: Content,
}

enum Content {
    Image {
        source: Source,
        info: ImageInfo,
        /// The file is as the user has sent it: it was neither unpacked nor joined.
        is_as_sent: bool,
    },
    Extents(Vec<Piece>),
}

/// An extent with data.
struct Piece {
    source: Source,
    is_sparse: bool,
    on_disk: Part,
}

impl Disk {
    pub(crate) fn named(self, name: &str) -> Self {
        Self { name: Some(name.to_owned()), ..self }
    }

    fn about(&self, error: ImageError) -> ImageError {
        match &self.name {
            Some(name) => error.of_file(name),
            None => error,
        }
    }

    /// Compares the image with the length that the OVF file declares for it. Products such as oVirt declare wrong
    /// lengths. So a shorter file only gets a note if its format shows whether its end is there.
    pub(crate) fn compare_length(&self, declared_bytes: u64, capacity: u64) -> Result<Option<String>, ImageError> {
        let Content::Image { source, is_as_sent: true, .. } = &self.content else { return Ok(None) };
        let image = source.open()?;
        let bytes = image.part.length;
        let has_its_end = match self.format {
            _ if bytes >= declared_bytes => return Ok(None),
            Format::Raw => bytes == capacity,
            Format::Vhd => header::has_vhd_footer(&image).map_err(|error| source.unreadable(error))?,
            Format::Qcow2 | Format::Vmdk | Format::Vhdx | Format::Vdi => true,
        };
        if !has_its_end {
            return Err(self.about(source.refuse(Refusal::NotAsDeclared { bytes, declared_bytes })));
        }
        let name = shown(self.name.as_deref().unwrap_or_default());
        Ok(Some(format!(
            "the file {name} has {bytes} bytes instead of the declared {declared_bytes}, but shows no damage"
        )))
    }
}

impl ImageTool {
    pub(crate) async fn whole_disk(&self, source: Source, named: Option<Format>) -> Result<Disk, ImageError> {
        let info = self.inspect(&source, named).await?;
        let (format, bytes, is_as_sent) = (info.format, info.virtual_bytes, source.part.is_some());
        Ok(Disk { format, bytes, name: None, content: Content::Image { source, info, is_as_sent } })
    }

    /// The disk in these `pieces` of one file. If they must be unpacked, then into `scratch`, and to `bytes_max` at most.
    pub(crate) async fn find_disk(
        &self,
        files: &Files,
        pieces: &[&str],
        (scratch, bytes_max): (&Path, u64),
        progress: Progress<'_>,
    ) -> Result<Disk, ImageError> {
        if let [name] = pieces {
            files.check_disk_name(name)?;
            if let Some(extents) = files.extents(name)? {
                return of_extents(files, name, &extents);
            }
        }
        let sources = pieces.iter().map(|name| files.source(name).cloned()).collect::<Result<_, _>>()?;
        self.whole_disk(self.unpack(sources, scratch, bytes_max, progress).await?, None).await
    }

    /// Writes the disk into a new raw file. `progress` is told the bytes that are done.
    pub(crate) async fn convert(
        &self,
        disk: &Disk,
        to: &Path,
        progress: &(dyn Fn(u64) + Send + Sync),
    ) -> Result<(), ImageError> {
        create_target(to, disk.bytes)?;
        progress(0);
        let tell =
            |Part { offset, length }| move |per_mille: u16| progress(offset + length / 1000 * u64::from(per_mille));
        match &disk.content {
            // It was unpacked with its holes, so a copy would only need the room twice.
            Content::Image { source, .. }
                if disk.format == Format::Raw && source.path.parent() == to.parent() && source.part.is_none() =>
            {
                std::fs::rename(&source.path, to).map_err(|source| ImageError::Write { path: to.into(), source })
            }
            Content::Image { source, info, .. } => {
                let copied = self.import_to_raw(source, info, to, tell(Part { offset: 0, length: disk.bytes })).await;
                copied.map_err(|error| disk.about(error))
            }
            Content::Extents(pieces) => {
                for piece in pieces {
                    self.convert_piece(piece, to, tell(piece.on_disk)).await.map_err(|error| disk.about(error))?;
                }
                Ok(())
            }
        }
    }

    async fn convert_piece(
        &self,
        piece: &Piece,
        to: &Path,
        progress: impl FnMut(u16) + Send,
    ) -> Result<(), ImageError> {
        let Piece { source, is_sparse, on_disk } = piece;
        let format = import::allowed(source, if *is_sparse { Format::Vmdk } else { Format::Raw })?;
        let mut image = Lent::new(source, FileAccess::Read, self.user)?;
        if *is_sparse {
            image.describe_as_extent(on_disk.length, &to.with_extension("extent"), self.user)?;
        }
        let info = ImageInfo { format, virtual_bytes: on_disk.length, allocated_bytes: 0 };
        self.copy_lent(&image, &info, &Source { path: to.into(), part: Some(*on_disk) }, progress).await
    }
}

/// Finds the file of each extent, and checks that it has as much as the text says.
pub(crate) fn of_extents(files: &Files, name: &str, extents: &[Extent]) -> Result<Disk, ImageError> {
    let (mut pieces, mut offset) = (Vec::new(), 0_u64);
    for extent in extents {
        let on_disk = Part { offset, length: extent.bytes };
        offset = offset.saturating_add(extent.bytes);
        let Some(written) = extent.file() else { continue };
        let source = files.source(files.find(name, written)?)?;
        let (file, refuse) = (source.open()?.part, |reason| files.refuse(reason).of_file(written));
        let source = match extent.data {
            Data::Flat { offset, .. } => {
                let declared_bytes = offset.saturating_add(extent.bytes);
                if file.length < declared_bytes {
                    return Err(refuse(Refusal::NotAsDeclared { bytes: file.length, declared_bytes }));
                }
                Source {
                    path: source.path.clone(),
                    part: Some(Part { offset: file.offset + offset, length: extent.bytes }),
                }
            }
            Data::Sparse { .. } | Data::Zeroes => match header::vmdk_bytes(&source.head(HEAD_BYTES)?) {
                None => return Err(refuse(Refusal::NotOfFormat { format: Format::Vmdk.name() })),
                Some(_) if file.whole_sectors() != file => return Err(refuse(Refusal::Truncated)),
                Some(bytes) if bytes == extent.bytes => source.clone(),
                Some(bytes) => return Err(refuse(Refusal::NotAsDeclared { bytes, declared_bytes: extent.bytes })),
            },
        };
        pieces.push(Piece { source, is_sparse: matches!(extent.data, Data::Sparse { .. }), on_disk });
    }
    import::check_size(offset).map_err(|reason| files.refuse(reason))?;
    Ok(Disk { format: Format::Vmdk, bytes: offset, name: None, content: Content::Extents(pieces) })
}
