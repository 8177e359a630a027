//! Writes an uploaded disk image into its folder, and refuses it as soon as its first bytes show a wrong kind.

use std::fs::File;
use std::io;

use ev_api::ApiError;
use ev_image::{HEAD_BYTES, check_beginning, write_sparsely};
use uuid::Uuid;

use super::{Images, disk_fault, refused_for};
use crate::stores::uploads::{Sink, UploadRoom};

/// An uploaded image that is not complete. Dropped before [`Self::convert`], it leaves nothing behind.
pub struct Staged {
    id: Uuid,
    images: Images,
    file: File,
    written_bytes: u64,
    room: UploadRoom,
    /// Of the whole file, if the sender says it.
    length_bytes: Option<u64>,
    /// The first bytes, until there are enough of them to check.
    head: Option<Vec<u8>>,
    is_whole: bool,
}

impl Staged {
    /// `host` is this host's name, for messages.
    pub fn begin(images: Images, id: Uuid, host: &str) -> Result<Self, ApiError> {
        let (room, head) = (UploadRoom::on(host), Some(Vec::new()));
        Ok(Self {
            id,
            file: images.begin(id)?,
            written_bytes: 0,
            images,
            room,
            length_bytes: None,
            head,
            is_whole: false,
        })
    }

    /// The image is whole: its conversion begins.
    pub fn convert(mut self, configuration: Option<String>) {
        self.is_whole = true;
        self.images.convert(self.id, configuration);
    }

    /// Zeroes become holes. `qemu-img measure` counts written zeroes as data, so the conversion would ask for too much
    /// room.
    fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        let end = self.written_bytes + u64::try_from(bytes.len()).map_err(io::Error::other)?;
        write_sparsely(&self.file, self.written_bytes, bytes)?;
        if bytes.ends_with(&[0]) {
            self.file.set_len(end)?;
        }
        self.written_bytes = end;
        Ok(())
    }

    fn check_head(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        let Some(mut head) = self.head.take() else { return Ok(()) };
        head.extend(bytes.iter().take(HEAD_BYTES - head.len()));
        if head.len() < HEAD_BYTES {
            self.head = Some(head);
            return Ok(());
        }
        check_beginning(&head, self.length_bytes).map_err(|reason| refused_for(&reason))
    }
}

impl Sink for Staged {
    fn expect(&mut self, length_bytes: u64) -> Result<(), ApiError> {
        if let Some(head) = &self.head {
            self.length_bytes = u64::try_from(head.len()).ok().map(|arrived| length_bytes.saturating_add(arrived));
        }
        self.room.expect(&self.file, length_bytes)
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), ApiError> {
        self.check_head(bytes)?;
        self.room.take(&self.file, bytes.len())?;
        self.append(bytes).map_err(|error| disk_fault(self.images.folder(), &error))
    }
}

impl Drop for Staged {
    fn drop(&mut self) {
        if !self.is_whole {
            self.images.discard(self.id);
        }
    }
}

#[cfg(test)]
mod tests {
    use ev_image::ImageTool;

    use super::*;
    use crate::stores::files::taken_bytes;

    #[test]
    fn the_zeroes_of_an_upload_take_no_room() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let id = Uuid::from_u128(1);
        let path = images.uploaded(id);
        let mut staged = Staged::begin(images, id, "alpha").unwrap();
        let mut disk = vec![0_u8; 8 << 20];
        disk[5000..90_000].fill(7);
        disk[3 << 20] = 9;
        // The network delivers pieces of any length.
        for piece in disk.chunks(70_001) {
            Sink::write(&mut staged, piece).unwrap();
        }
        assert!(std::fs::read(&path).unwrap() == disk, "the file must have all bytes, also the zeroes at its end");
        assert!(taken_bytes(&path.metadata().unwrap()) < (1 << 20));
    }
}
