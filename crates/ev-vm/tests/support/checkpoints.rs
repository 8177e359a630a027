//! Takes checkpoints on a busy machine. If QEMU does not answer in time, the test tries again with the same buffer.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_vm::checkpoint::{AtStop, Capture, CaptureError, Checkpoint, EpochBuffer, NotTaken, PauseWay};
use ev_vm::{Guest, Qemu, QmpError};

use super::patience;
use super::tracked::{machines, nothing_else};

/// Each QEMU and its machine type, with each way to pause it.
pub fn ways() -> Vec<(Qemu, &'static str, PauseWay)> {
    let both = |(qemu, machine): (Qemu, _)| [PauseWay::Qmp, PauseWay::Direct].map(|way| (qemu.clone(), machine, way));
    machines().into_iter().flat_map(both).collect()
}

pub fn capture_by(way: PauseWay, guest: &Guest, threads: usize) -> Capture {
    let mut capture = Capture::start(guest, threads).unwrap();
    assert_eq!(capture.set_way(way), way);
    capture
}

pub async fn attempted(
    capture: &mut Capture,
    mut epoch: EpochBuffer,
    copying_max: Option<Duration>,
    at_stop: AtStop,
) -> Result<Checkpoint, NotTaken> {
    let deadline = Instant::now() + patience();
    loop {
        match capture.checkpoint(epoch, copying_max, Arc::clone(&at_stop)).await {
            Err(refused) if is_late(&refused.error) && Instant::now() < deadline => epoch = kept(refused),
            result => return result,
        }
    }
}

pub fn is_late(error: &CaptureError) -> bool {
    matches!(error, CaptureError::Qmp(QmpError::TimedOut { .. }))
}

pub fn kept(refused: NotTaken) -> EpochBuffer {
    *refused.epoch.expect("nothing was lost")
}

pub async fn taken(capture: &mut Capture, epoch: EpochBuffer) -> Checkpoint {
    attempted(capture, epoch, None, nothing_else()).await.unwrap()
}

pub async fn taken_first(capture: &mut Capture) -> Checkpoint {
    let epoch = capture.buffer().unwrap();
    taken(capture, epoch).await
}
