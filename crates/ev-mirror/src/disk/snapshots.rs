//! The calls by which the Availability Manager takes a snapshot of a disk.
//!
//! ```text
//!   sync ─► hold, on all disks of the VM ─► all are held ─► mark_snapshot on each ─► release on each
//! ```

use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, sync_channel};
use std::time::Duration;

use ev_engines::mirror::{Required, SnapshotMark, SnapshotRefusal, Standstill};

use super::handle::{CommandError, Disk};
use super::thread::Command;

/// Why a disk takes no part in a snapshot. Its guest continues as before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum SnapshotError {
    #[error(transparent)]
    Refused(#[from] SnapshotRefusal),
    #[error("this host's replica is being written, has failed, or was never complete: wait until its copy has ended")]
    NotNow,
    #[error("the disk's thread did not answer in time")]
    Timeout,
    #[error("the disk's thread has ended; the reason is in the log")]
    Ended,
}

/// An answer of the disk's thread that is on its way.
#[derive(Debug)]
#[must_use]
pub struct PendingAnswer<T>(Receiver<Result<T, SnapshotError>>);

impl<T> PendingAnswer<T> {
    /// Waits for it.
    pub fn wait(self, limit: Duration) -> Result<T, SnapshotError> {
        match self.0.recv_timeout(limit) {
            Ok(outcome) => outcome,
            Err(RecvTimeoutError::Timeout) => Err(SnapshotError::Timeout),
            Err(RecvTimeoutError::Disconnected) => Err(SnapshotError::Ended),
        }
    }
}

type Answer<T> = SyncSender<Result<T, SnapshotError>>;

impl Disk {
    fn ask<T>(&self, command: impl FnOnce(Answer<T>) -> Command) -> Result<PendingAnswer<T>, CommandError> {
        let (sender, answer) = sync_channel(1);
        self.send(command(sender))?;
        Ok(PendingAnswer(answer))
    }

    /// Flushes both replicas as a guest does, and says whether that succeeded. Saving a piece first writes out what is only in the page cache, so less
    /// of it is better. Blocks for at most `limit`.
    #[must_use]
    pub fn sync(&self, limit: Duration) -> bool {
        let (done, answer) = sync_channel(1);
        self.send(Command::Sync(done)).is_ok() && answer.recv_timeout(limit) == Ok(true)
    }

    /// Begins no write until [`Disk::release`], and for half a second at most. The answer comes when no write is under way: then both replicas are equal,
    /// and have everything that was acknowledged.
    pub fn hold(&self) -> Result<PendingAnswer<()>, CommandError> {
        self.ask(Command::Hold)
    }

    /// Marks the snapshot on these replicas, after [`Disk::hold`] or right before [`Disk::mark_epoch`]. Says on which replicas it is marked. Each host then
    /// tells its Availability Manager of the copy ([`super::DiskEvent::Snapshot`]).
    pub fn mark_snapshot(
        &self,
        mark: SnapshotMark,
        on: Required,
        during: Standstill,
    ) -> Result<PendingAnswer<Required>, CommandError> {
        self.ask(|marked| Command::Snapshot { mark, on, during, marked })
    }

    /// Writes continue.
    pub fn release(&self) -> Result<(), CommandError> {
        self.send(Command::Release)
    }

    /// Takes a snapshot of this host's replica alone, as it is. Only while no guest uses the disk.
    pub fn mark_snapshot_here(&self, mark: SnapshotMark) -> Result<PendingAnswer<Required>, CommandError> {
        self.ask(|marked| Command::SnapshotHere { mark, marked })
    }
}
