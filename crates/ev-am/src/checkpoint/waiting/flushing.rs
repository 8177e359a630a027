//! Makes the guest's writes durable before it continues here (ADR 90).
//!
//! QEMU answers a flush by itself if it has written nothing since the last one. The QEMU that waits has written nothing.

use std::time::Duration;

use ev_core::ids::DiskId;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

use crate::checkpoint::DiskHandles;

/// After this time the guest is started from its disks instead.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(30);

#[derive(Default)]
pub struct Flushing(Vec<(DiskId, oneshot::Receiver<bool>)>);

impl Flushing {
    pub(super) fn begin(disks: &DiskHandles) -> Self {
        let mut answers = Vec::new();
        for (id, disk) in disks.iter() {
            let (done, answer) = oneshot::channel();
            // A disk that has ended drops the callback.
            let _ = disk.upgrade().map(|disk| disk.flush_epochs(Box::new(move |ok| _ = done.send(ok))));
            answers.push((*id, answer));
        }
        Self(answers)
    }

    pub async fn wait(self) -> Result<(), String> {
        let deadline = Instant::now() + FLUSH_TIME_MAX;
        for (disk, answer) in self.0 {
            if !matches!(timeout_at(deadline, answer).await, Ok(Ok(true))) {
                return Err(format!("the guest's last writes to disk {disk} could not be flushed on this host"));
            }
        }
        Ok(())
    }
}
