//! Deletes copies of snapshots' disks that no job needs any more.
//!
//! While a job makes a new VM from a snapshot, the pool master regularly names the copies that the job needs. If the
//! pool master fails, the next one makes new copies, and nobody names the old ones any more. The host then deletes
//! them. Images that people have uploaded stay, because no pool master names them.

use std::time::Duration;

use ev_api::library::ImageState;
use tokio::time::Instant;
use uuid::Uuid;

use super::{Image, Images};

/// A copy is deleted if no pool master has named it for this time. An election takes a few seconds.
const KEEP: Duration = Duration::from_secs(300);
/// Time between two searches for such copies.
const SWEEP_INTERVAL: Duration = Duration::from_secs(60);

impl Image {
    fn is_unneeded(&self) -> bool {
        !self.is_adopted && self.needed_at.is_some_and(|at| at.elapsed() >= KEEP)
    }
}

impl Images {
    /// Keeps these copies for some more minutes, because a job needs them.
    pub fn keep(&self, copies: &[Uuid]) {
        self.with(|images| {
            for id in copies {
                if let Some(image) = images.get_mut(id) {
                    image.needed_at = Some(Instant::now());
                }
            }
        });
    }

    /// Whether no job needs this copy any more.
    pub(super) fn is_unneeded(&self, id: Uuid) -> bool {
        self.with(|images| images.get(&id).is_some_and(Image::is_unneeded))
    }

    /// Deletes copies that no job needs, for as long as it is polled.
    pub async fn sweep_copies(&self) {
        loop {
            tokio::time::sleep(SWEEP_INTERVAL).await;
            let this = self.clone();
            // Large files take a while to delete. Other tasks must not wait for that.
            let _ = tokio::task::spawn_blocking(move || this.discard_unneeded()).await;
        }
    }

    fn discard_unneeded(&self) {
        // `copy_now` stops a copy that is still being made. The next search then deletes it.
        let is_over = |image: &Image| !matches!(image.state, ImageState::Converting { .. });
        let unneeded: Vec<Uuid> = self.with(|images| {
            let unneeded = images.iter().filter(|(_, image)| image.is_unneeded() && is_over(image));
            unneeded.map(|(id, _)| *id).collect()
        });
        for id in unneeded {
            tracing::info!(image = %id, "deleting the copy of a snapshot's disk, because no job needs it");
            self.discard(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;

    use ev_image::ImageTool;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn copies_that_only_a_former_pool_master_has_named_are_deleted_and_uploaded_images_stay() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let [former, present, uploaded] = [1, 2, 3].map(Uuid::from_u128);
        for id in [former, present, uploaded] {
            images.begin(id).unwrap();
            File::create(images.raw(id)).unwrap();
            images.set(id, ImageState::Ready { format: "raw".to_owned(), size_bytes: 512, vm: None });
        }
        images.keep(&[former, present]);
        tokio::time::advance(KEEP).await;
        images.keep(&[present]);
        images.discard_unneeded();
        assert_eq!([former, present, uploaded].map(|id| images.raw(id).exists()), [false, true, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_that_is_being_made_stops_when_no_job_needs_it() {
        let folder = tempfile::tempdir().unwrap();
        let images = Images::open(folder.path().join("staging"), ImageTool::installed(70_000));
        let (disk, id) = (folder.path().join("disk-0.raw"), Uuid::from_u128(1));
        std::fs::write(&disk, vec![7; 1 << 20]).unwrap();
        images.copy(id, disk).unwrap();
        images.keep(&[id]);
        // The copy begins at the next `await`.
        tokio::time::advance(KEEP).await;
        while let Some(ImageState::Converting { .. }) = images.state(id) {
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        assert!(matches!(images.state(id), Some(ImageState::Failed { .. })) && !images.raw(id).exists());
        images.discard_unneeded();
        assert!(images.state(id).is_none());
    }
}
