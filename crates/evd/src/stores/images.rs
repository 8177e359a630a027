//! Disk images on their way in: streamed into a staging folder of the host that will run the VM, checked, converted,
//! and at last moved into the VM's state folder as a replica.
//!
//! ```text
//! (nothing) --upload--> Uploading --all there--> Converting --converted--> Ready --adopted by a VM--> (nothing)
//!                           |                        |                       |
//!                           +-- refused, or nobody --+-- refused or failed --+-- not adopted in a day
//!                           v   continues it         v                       v
//!                       (nothing)                 Failed                 (nothing)
//! ```
//! An exported VM becomes several images, one for each disk (`images/converted.rs`). Copies of snapshots' disks for a new VM
//! are images, too. They are deleted when no job needs them (`images/needed.rs`).
//!
//! `unfinished.rs` keeps uploads that can continue. A restart of the daemon deletes the staging folder of this host (see `own_files`).
//! Uploads then start from their first byte.

mod converted;
mod needed;
pub mod staged;

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ev_api::library::ImageState;
use ev_api::{ApiError, ErrorCode};
use ev_image::room::Room;
use ev_image::{ImageError, ImageTool, Refusal};
use ev_storage::durable;
use tokio::time::Instant;
use uuid::Uuid;

use super::files::taken_bytes;

/// Most complete images on one host that no VM has adopted yet.
pub const IMAGES_MAX: usize = 32;
/// An image that no VM adopted for so long is thrown away at the next upload.
const KEEP: Duration = Duration::from_secs(24 * 3600);
/// For this time the host remembers that an adopted image was converted. The pool master may not have asked yet.
const ADOPTED_KEEP: Duration = Duration::from_secs(600);
/// How often the daemon checks the progress of a copy, and whether its storage has room.
const COPY_LOOK: Duration = Duration::from_millis(200);

struct Image {
    since: Instant,
    state: ImageState,
    /// It is the disk of a VM now, and has no file here.
    is_adopted: bool,
    /// When a pool master last said that a job needs this copy of a snapshot's disk. `None`: it is an uploaded image,
    /// or the pool master has an earlier release.
    needed_at: Option<Instant>,
}

impl Image {
    fn is_complete(&self) -> bool {
        !matches!(self.state, ImageState::Uploading)
    }

    /// `unfinished.rs` removes those that are not complete.
    fn is_old(&self) -> bool {
        self.is_complete() && self.since.elapsed() > if self.is_adopted { ADOPTED_KEEP } else { KEEP }
    }
}

/// The images of this host.
#[derive(Clone)]
pub struct Images {
    folder: PathBuf,
    tool: ImageTool,
    images: Arc<Mutex<BTreeMap<Uuid, Image>>>,
}

impl Images {
    /// Deletes the staging folder, because no job can use the files that an earlier process has left there. Only this
    /// host may use `folder`. If the disk of the folder has failed, the daemon refuses uploads and does all its other
    /// work.
    #[must_use]
    pub fn open(folder: PathBuf, tool: ImageTool) -> Self {
        if let Err(error) = durable::remove_all(&folder) {
            tracing::warn!(folder = %folder.display(), %error, "earlier uploads cannot be removed; remove the folder by hand");
        }
        Self { folder, tool, images: Arc::default() }
    }

    /// Where uploads are kept until a VM adopts them.
    #[must_use]
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    fn with<R>(&self, work: impl FnOnce(&mut BTreeMap<Uuid, Image>) -> R) -> R {
        work(&mut self.images.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn uploaded(&self, id: Uuid) -> PathBuf {
        self.folder.join(format!("{id}.image"))
    }

    fn raw(&self, id: Uuid) -> PathBuf {
        self.folder.join(format!("{id}.raw"))
    }

    /// The file that an upload is written to.
    ///
    /// # Errors
    /// There is an image of this identity, too many wait already, or the file can't be made.
    pub fn begin(&self, id: Uuid) -> Result<File, ApiError> {
        let old: Vec<Uuid> =
            self.with(|images| images.iter().filter(|(_, image)| image.is_old()).map(|(id, _)| *id).collect());
        for id in old {
            self.discard(id);
        }
        self.with(|images| {
            // Otherwise a second upload could change the file of the first one during its conversion.
            if images.get(&id).is_some_and(|image| !image.is_adopted) {
                return Err(ApiError::new(
                    ErrorCode::Conflict,
                    format!("there is an uploaded image {id} on this host"),
                )
                .hint("run the import again: each import has an identity of its own"));
            }
            if images.values().filter(|image| image.is_complete() && !image.is_adopted).count() >= IMAGES_MAX {
                return Err(ApiError::new(
                    ErrorCode::Refused,
                    format!("{IMAGES_MAX} uploaded images wait for a VM on this host already"),
                )
                .hint("make VMs of them, or restart evd on that host to delete them"));
            }
            images.insert(
                id,
                Image { since: Instant::now(), state: ImageState::Uploading, is_adopted: false, needed_at: None },
            );
            Ok(())
        })?;
        std::fs::create_dir_all(&self.folder).and_then(|()| File::create(self.uploaded(id))).map_err(|error| {
            self.discard(id);
            disk_fault(&self.folder, &error)
        })
    }

    /// Forgets an image and removes its files.
    pub fn discard(&self, id: Uuid) {
        self.with(|images| images.remove(&id));
        for path in [self.uploaded(id), self.raw(id)] {
            let _ = durable::remove_all(&path);
        }
    }

    /// The state of an image. One that a VM has adopted was converted.
    #[must_use]
    pub fn state(&self, id: Uuid) -> Option<ImageState> {
        self.with(|images| images.get(&id).map(|image| image.state.clone()))
    }

    /// The same without adopted images.
    pub fn state_of_waiting(&self, id: Uuid) -> Option<ImageState> {
        self.with(|images| images.get(&id).filter(|image| !image.is_adopted).map(|image| image.state.clone()))
    }

    fn add(&self, id: Uuid, state: ImageState) {
        self.with(|images| {
            images.insert(id, Image { since: Instant::now(), state, is_adopted: false, needed_at: None })
        });
    }

    fn set(&self, id: Uuid, state: ImageState) {
        self.with(|images| {
            if let Some(image) = images.get_mut(&id) {
                (image.since, image.state) = (Instant::now(), state);
            }
        });
    }

    /// Converts what was uploaded, in the background.
    pub fn convert(&self, id: Uuid, configuration: Option<String>) {
        self.set(id, ImageState::Converting { done_bytes: 0, total_bytes: 0 });
        let this = self.clone();
        tokio::spawn(async move {
            let converted = this.convert_now(id, configuration).await;
            let _ = durable::remove_all(&this.workshop(id));
            let state = match converted {
                Ok(state) => state,
                Err(error) => {
                    let _ = durable::remove_all(&this.raw(id));
                    ImageState::Failed { error }
                }
            };
            let _ = durable::remove_all(&this.uploaded(id));
            this.set(id, state);
        });
    }

    /// Makes an image of a raw disk on this host, in the background. Where files can share their blocks, that takes a moment.
    ///
    /// # Errors
    /// There is no such disk, or too many images wait already.
    pub fn copy(&self, id: Uuid, disk: PathBuf) -> Result<(), ApiError> {
        let missing = |error| {
            ApiError::new(ErrorCode::NotFound, format!("cannot read {}: {error}", disk.display()))
                .hint("ev snapshot-list shows the hosts that have a complete copy of a snapshot")
        };
        let size_bytes = disk.metadata().map_err(missing)?.len();
        drop(self.begin(id)?);
        self.set(id, ImageState::Converting { done_bytes: 0, total_bytes: size_bytes });
        let this = self.clone();
        tokio::spawn(async move {
            let state = match this.copy_now(id, &disk, size_bytes).await {
                Ok(()) => ImageState::Ready { format: "raw".to_owned(), size_bytes, vm: None },
                Err(error) => {
                    let _ = durable::remove_all(&this.raw(id));
                    ImageState::Failed { error }
                }
            };
            let _ = durable::remove_all(&this.uploaded(id));
            this.set(id, state);
        });
        Ok(())
    }

    async fn copy_now(&self, id: Uuid, disk: &Path, total_bytes: u64) -> Result<(), ApiError> {
        let raw = self.raw(id);
        let fault = |error: io::Error| disk_fault(&self.folder, &error);
        let mut command = tokio::process::Command::new("cp");
        command.args(["--reflink=auto", "--sparse=always", "--"]).arg(disk).arg(&raw);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null()).kill_on_drop(true);
        let mut child = command.spawn().map_err(fault)?;
        loop {
            let ended = tokio::time::timeout(COPY_LOOK, child.wait()).await;
            if self.state(id).is_none() || self.is_unneeded(id) {
                // The caller deletes the file. So `cp` must end first, or it could create the file again.
                let _ = child.kill().await;
                return Err(ApiError::new(ErrorCode::Conflict, "this copy was discarded before it was complete"));
            }
            match ended {
                Ok(ended) if ended.as_ref().is_ok_and(ExitStatus::success) => return Ok(()),
                Ok(ended) => {
                    let why = ended.map_or_else(|error| error.to_string(), |status| format!("cp ended with {status}"));
                    return Err(ApiError::new(ErrorCode::Internal, format!("cannot copy {}: {why}", disk.display()))
                        .hint("look at the storage of this host, and whether it is full"));
                }
                Err(_) => {}
            }
            let Ok(file) = File::open(&raw) else { continue };
            if !Room::around(&file).map_err(fault)?.has(0) {
                return Err(fault(io::ErrorKind::StorageFull.into()));
            }
            let done_bytes = taken_bytes(&file.metadata().map_err(fault)?).min(total_bytes);
            self.set(id, ImageState::Converting { done_bytes, total_bytes });
        }
    }

    /// Moves a converted image to where a VM's replica lies, grown to `size_bytes`, durably.
    ///
    /// # Errors
    /// There is no such image, it is not ready, it is larger, or the disk is full.
    pub fn adopt(&self, id: Uuid, size_bytes: u64, replica: &Path) -> Result<(), ApiError> {
        match self.state_of_waiting(id) {
            Some(ImageState::Ready { size_bytes: has, .. }) if has <= size_bytes => {}
            Some(ImageState::Ready { size_bytes: has, .. }) => {
                return Err(ApiError::new(
                    ErrorCode::Invalid,
                    format!("the disk of {size_bytes} bytes is smaller than the image's {has}"),
                ));
            }
            Some(ImageState::Failed { error }) => return Err(error),
            Some(ImageState::Uploading | ImageState::Converting { .. }) => {
                return Err(
                    ApiError::new(ErrorCode::Refused, "the image is not converted yet").hint("wait and try again")
                );
            }
            None => {
                return Err(ApiError::new(
                    ErrorCode::NotFound,
                    format!("there is no uploaded image {id} on this host"),
                )
                .hint("upload it again"));
            }
        }
        let place = || -> io::Result<()> {
            let folder = replica.parent().ok_or(io::ErrorKind::InvalidInput)?;
            // First: if the storage is not mounted any more, nothing is made in its place.
            let file = File::options().write(true).open(self.raw(id))?;
            std::fs::create_dir_all(folder)?;
            File::create(crate::stores::files::adopted(folder))?;
            file.set_len(size_bytes)?;
            file.sync_all()?;
            std::fs::rename(self.raw(id), replica)?;
            durable::sync_folder(folder)
        };
        place().map_err(|error| disk_fault(&self.folder, &error))?;
        self.with(|images| {
            if let Some(image) = images.get_mut(&id) {
                (image.since, image.is_adopted) = (Instant::now(), true);
            }
        });
        Ok(())
    }
}

/// A full or faulty disk, for the user.
pub fn disk_fault(path: &Path, error: &io::Error) -> ApiError {
    let full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    let code = if full { ErrorCode::NoSpace } else { ErrorCode::Internal };
    ApiError::new(code, format!("cannot write to {}: {error}", path.display()))
        .hint("make room there or repair the disk, then try again")
}

/// Says what is wrong with an image.
pub fn refused_for(reason: &Refusal) -> ApiError {
    ApiError::new(ErrorCode::Invalid, format!("the image cannot be imported: {reason}"))
}

/// Says why a disk can't be converted. `what` names the step that failed.
pub fn failed(error: ImageError, what: &str) -> ApiError {
    let code = match error {
        // The user does not know the path.
        ImageError::Refused { reason, .. } => return refused_for(&reason),
        ImageError::Write { path, source } => return disk_fault(&path, &source),
        ImageError::NoSpace
        | ImageError::NoRoom { .. }
        | ImageError::RoomRanOut { .. }
        | ImageError::LargerThanStorage { .. } => ErrorCode::NoSpace,
        ImageError::Read { .. }
        | ImageError::NoTool(_)
        | ImageError::NoUnpacker { .. }
        | ImageError::TimedOut { .. }
        | ImageError::Tool { .. } => ErrorCode::Invalid,
    };
    ApiError::new(code, format!("{what}: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_disk_of_this_host_becomes_an_image_and_stays_as_it_is() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let (disk, id) = (folder.path().join("disk-0.raw"), Uuid::from_u128(1));
        assert_eq!(images.copy(id, disk.clone()).unwrap_err().error, ErrorCode::NotFound);
        std::fs::write(&disk, vec![7; 1 << 20]).unwrap();
        images.copy(id, disk.clone()).unwrap();
        while let Some(ImageState::Converting { .. }) = images.state(id) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(matches!(images.state(id), Some(ImageState::Ready { size_bytes: 0x10_0000, .. })));
        let replica = folder.path().join("vm/disk-0.raw");
        images.adopt(id, 1 << 20, &replica).unwrap();
        assert_eq!(std::fs::read(&replica).unwrap(), std::fs::read(&disk).unwrap());
    }

    #[tokio::test]
    async fn a_copy_that_is_discarded_while_it_is_made_leaves_no_file() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let (disk, id) = (folder.path().join("disk-0.raw"), Uuid::from_u128(1));
        std::fs::write(&disk, vec![7; 1 << 20]).unwrap();
        images.copy(id, disk).unwrap();
        // The copy begins at the next `await`.
        images.discard(id);
        while tokio::runtime::Handle::current().metrics().num_alive_tasks() > 0 {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert_eq!(std::fs::read_dir(images.folder()).unwrap().count(), 0);
    }

    #[test]
    fn a_second_upload_under_the_same_identity_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let id = Uuid::from_u128(1);
        images.begin(id).unwrap();
        assert_eq!(images.begin(id).unwrap_err().error, ErrorCode::Conflict);
        images.discard(id);
        images.begin(id).unwrap();
    }

    #[test]
    fn an_image_that_went_away_with_its_storage_leaves_no_folder_for_the_vm() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let id = Uuid::from_u128(1);
        images.begin(id).unwrap();
        images.set(id, ImageState::Ready { format: "raw".to_owned(), size_bytes: 512, vm: None });
        images.adopt(id, 512, &folder.path().join("vm/disk-0.raw")).unwrap_err();
        assert!(!folder.path().join("vm").exists());
    }

    #[test]
    fn the_host_remembers_that_an_adopted_image_was_converted_and_gives_it_to_no_second_vm() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let id = Uuid::from_u128(1);
        images.begin(id).unwrap();
        File::create(images.raw(id)).unwrap();
        images.set(id, ImageState::Ready { format: "raw".to_owned(), size_bytes: 512, vm: None });
        images.adopt(id, 512, &folder.path().join("vm/disk-0.raw")).unwrap();
        assert!(matches!(images.state(id), Some(ImageState::Ready { .. })));
        let again = images.adopt(id, 512, &folder.path().join("other/disk-0.raw"));
        assert_eq!(again.unwrap_err().error, ErrorCode::NotFound);
        for id in (2..).take(IMAGES_MAX).map(Uuid::from_u128) {
            images.begin(id).unwrap();
            images.set(id, ImageState::Converting { done_bytes: 0, total_bytes: 512 });
        }
    }
}
