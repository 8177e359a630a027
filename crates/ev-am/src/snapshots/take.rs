//! Takes a snapshot of all disks of the VM at one instant.
//!
//! ```text
//!   flush ─► the guest's file systems come to rest ─► all disks are held, marked and released ─► the file systems continue ─► answer
//!                       └ without an agent in the guest: they don't, and the answer says why
//! ```
//! At Level 3 the pause of the next checkpoint takes the place of the hold. Disks that the guest gets at its next start are still held: no checkpoint
//! contains them.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use ev_core::ids::SnapshotId;
use ev_core::mirror::{Required, SnapshotMark, Standstill};
use ev_mirror::{Disk, PendingAnswer, SnapshotError};
use ev_wire::am::AmAnswer;
use futures::future::join_all;
use tokio::task::spawn_blocking;
use tokio::time::sleep;

use super::Moments;
use crate::checkpoint::active::Checkpoints;
use crate::guest::file_systems::FileSystems;

/// Longest wait for the flush before a snapshot. Data that is not flushed by then is flushed when the snapshot saves its pieces.
const FLUSH_TIME_MAX: Duration = Duration::from_secs(1);
/// Longest wait until a disk holds its writes. The disk itself gives up earlier.
const HOLD_TIME_MAX: Duration = Duration::from_secs(1);
/// Longest wait until a held disk has marked the snapshot. Held disks answer at once.
const MARK_TIME_MAX: Duration = Duration::from_millis(300);
/// For this time, the AM repeats a snapshot that failed because a disk was too busy or the guest was about to be at Level 3.
const ATTEMPTS_TIME_MAX: Duration = Duration::from_secs(3);
const ATTEMPTS_PAUSE: Duration = Duration::from_millis(200);

/// A snapshot of a guest that runs here.
pub struct Taking {
    pub snapshot: SnapshotId,
    /// Which replicas are wanted.
    pub on: Required,
    pub disks: Vec<Arc<Disk>>,
    /// Disks that the guest gets only at its next start.
    pub later_disks: Vec<Arc<Disk>>,
    pub checkpoints: Option<Checkpoints>,
    /// `None`: they are left as they are.
    pub file_systems: Option<FileSystems>,
    pub moments: Moments,
}

/// Why the disks were not marked.
enum Failure {
    /// They can be tried again.
    NotHeld(SnapshotError),
    /// Some may be marked, and this identity is used up.
    NotMarked(SnapshotError),
}

impl Taking {
    pub async fn run(self) -> AmAnswer {
        let flush = |disk: &Arc<Disk>| {
            let disk = Arc::clone(disk);
            spawn_blocking(move || disk.sync(FLUSH_TIME_MAX))
        };
        // Only to make the hold short.
        drop(join_all(self.disks.iter().map(flush)).await);
        let at_rest = match &self.file_systems {
            Some(file_systems) => file_systems.rest().await.map_err(|error| error.to_string()),
            None => Err("freezing was turned off for this snapshot".to_owned()),
        };
        let taken = self.take().await;
        let not_quiesced = match at_rest {
            Ok(at_rest) => at_rest.end().await.err(),
            Err(why) => Some(why),
        };
        match taken {
            Ok(unix_ms) => AmAnswer::Snapshot { unix_ms, not_quiesced },
            Err(error) => AmAnswer::Refused(format!("no snapshot was taken: {error}")),
        }
    }

    async fn take(&self) -> Result<u64, SnapshotError> {
        let begun = Instant::now();
        loop {
            let mark = mark_now(self.snapshot, &self.disks);
            if let Some(outcome) = self.mark_in_checkpoint(mark).await {
                return outcome.map(|()| mark.unix_ms);
            }
            match hold_and_mark(self.disks.clone(), mark, self.on).await {
                Ok(held) => {
                    let held_us = u64::try_from(held.as_micros()).unwrap_or(u64::MAX);
                    tracing::info!(snapshot = %self.snapshot, held_us, "the disks were held for a snapshot");
                    return Ok(mark.unix_ms);
                }
                Err(Failure::NotHeld(_)) if begun.elapsed() < ATTEMPTS_TIME_MAX => sleep(ATTEMPTS_PAUSE).await,
                Err(Failure::NotHeld(error) | Failure::NotMarked(error)) => return Err(error),
            }
        }
    }

    /// `None`: no checkpoints are taken now.
    async fn mark_in_checkpoint(&self, mark: SnapshotMark) -> Option<Result<(), SnapshotError>> {
        let checkpoints = self.checkpoints.as_ref()?;
        let outcome = checkpoints.mark(mark, self.on, self.moments.open(mark.snapshot)).await;
        if outcome.is_none() {
            self.moments.forget(mark.snapshot);
        }
        if outcome != Some(Ok(())) || self.later_disks.is_empty() {
            return outcome;
        }
        Some(match hold_and_mark(self.later_disks.clone(), mark, self.on).await {
            Ok(_) => Ok(()),
            Err(Failure::NotHeld(error) | Failure::NotMarked(error)) => Err(error),
        })
    }
}

/// Returns for how long the disks were held. They are released in any case.
async fn hold_and_mark(disks: Vec<Arc<Disk>>, mark: SnapshotMark, on: Required) -> Result<Duration, Failure> {
    let held = spawn_blocking(move || hold_mark_release(&disks, mark, on)).await;
    held.unwrap_or(Err(Failure::NotMarked(SnapshotError::Ended)))
}

fn hold_mark_release(disks: &[Arc<Disk>], mark: SnapshotMark, on: Required) -> Result<Duration, Failure> {
    let begun = Instant::now();
    let marked = hold(disks).map_err(Failure::NotHeld).and_then(|()| {
        let marks: Result<Vec<_>, _> =
            disks.iter().map(|disk| disk.mark_snapshot(mark, on, Standstill::Hold)).collect();
        marks.map_err(|_| SnapshotError::Ended).and_then(all_marked).map_err(Failure::NotMarked)
    });
    for disk in disks {
        // A disk whose thread has ended holds nothing.
        let _ = disk.release();
    }
    marked.map(|()| begun.elapsed())
}

fn hold(disks: &[Arc<Disk>]) -> Result<(), SnapshotError> {
    let held: Result<Vec<_>, _> = disks.iter().map(|disk| disk.hold()).collect();
    held.map_err(|_| SnapshotError::Ended)?.into_iter().try_for_each(|held| held.wait(HOLD_TIME_MAX))
}

/// Whether there is a host on which all disks were marked.
pub fn all_marked(marks: Vec<PendingAnswer<Required>>) -> Result<(), SnapshotError> {
    let mut everywhere = Required { local: true, partner: true };
    for mark in marks {
        let marked = mark.wait(MARK_TIME_MAX)?;
        everywhere.local &= marked.local;
        everywhere.partner &= marked.partner;
    }
    if everywhere.local || everywhere.partner { Ok(()) } else { Err(SnapshotError::NotNow) }
}

/// Takes a snapshot of this host's replicas, which no guest uses.
pub async fn take_here(snapshot: SnapshotId, disks: Vec<Arc<Disk>>, not_quiesced: Option<String>) -> AmAnswer {
    let mark = mark_now(snapshot, &disks);
    let marked = spawn_blocking(move || {
        let marks: Result<Vec<_>, _> = disks.iter().map(|disk| disk.mark_snapshot_here(mark)).collect();
        marks.map_err(|_| SnapshotError::Ended).and_then(all_marked)
    });
    match marked.await.unwrap_or(Err(SnapshotError::Ended)) {
        Ok(()) => AmAnswer::Snapshot { unix_ms: mark.unix_ms, not_quiesced },
        Err(error) => AmAnswer::Refused(format!("no snapshot was taken: {error}")),
    }
}

fn mark_now(snapshot: SnapshotId, disks: &[Arc<Disk>]) -> SnapshotMark {
    let since_1970 = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    SnapshotMark {
        snapshot,
        unix_ms: u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX),
        disks: u16::try_from(disks.len()).unwrap_or(u16::MAX),
    }
}
