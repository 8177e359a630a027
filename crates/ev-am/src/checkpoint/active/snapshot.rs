//! Snapshots of a guest at Level 3. The pause of a checkpoint holds all disks, and the standby takes its copy between the epochs.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use ev_core::checkpoint::Epoch;
use ev_core::ids::DiskId;
use ev_core::mirror::{Required, SnapshotMark, Standstill};
use ev_mirror::{Disk, PendingAnswer, SnapshotError};
use tokio::sync::{mpsc, oneshot};
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::Order;
use crate::snapshots::all_marked;

/// The next checkpoint comes sooner, unless the guest writes very much.
const MARKED_TIME_MAX: Duration = Duration::from_secs(2);

/// The answers of the disks, which are on their way.
type Marks = Result<Vec<PendingAnswer<Required>>, SnapshotError>;

/// A snapshot for the next checkpoint.
pub struct SnapshotOrder {
    mark: SnapshotMark,
    on: Required,
    marked: oneshot::Sender<Marks>,
    settled: oneshot::Sender<()>,
}

/// Takes snapshots for as long as the guest is at Level 3.
#[derive(Debug, Clone)]
pub struct Checkpoints(pub(super) mpsc::Sender<Order>);

impl Checkpoints {
    /// Marks a snapshot in the pause of the next checkpoint. `None`: no checkpoints are taken now, so that the disks can be held instead. `settled` is told
    /// when the guest can't continue from an earlier checkpoint any more, and dropped if it has.
    pub async fn mark(
        &self,
        mark: SnapshotMark,
        on: Required,
        settled: oneshot::Sender<()>,
    ) -> Option<Result<(), SnapshotError>> {
        let (marked, answer) = oneshot::channel();
        self.0.try_send(Order::Snapshot(SnapshotOrder { mark, on, marked, settled })).ok()?;
        let marks = match timeout(MARKED_TIME_MAX, answer).await {
            Ok(marks) => marks.ok()?,
            Err(_) => return Some(Err(SnapshotError::Timeout)),
        };
        // Here and not in the pause: a disk that is slow to answer must not keep the guest waiting.
        let marked = spawn_blocking(move || marks.and_then(all_marked)).await;
        Some(marked.unwrap_or(Err(SnapshotError::Ended)))
    }
}

/// Snapshots that the checkpoints' task must still mark, or whose epoch the standby has not confirmed.
#[derive(Default)]
pub struct SnapshotOrders {
    wanted: Option<SnapshotOrder>,
    /// Marked snapshots, each with the epoch at whose end it was marked.
    unconfirmed: Vec<(Epoch, oneshot::Sender<()>)>,
}

impl SnapshotOrders {
    pub fn want(&mut self, order: SnapshotOrder) {
        self.wanted = Some(order);
    }

    pub fn is_wanted(&self) -> bool {
        self.wanted.is_some()
    }

    /// The snapshot to mark at the end of this epoch. At the end of the first epoch the disks are not ready yet.
    pub fn at_end_of(&mut self, epoch: Epoch) -> Option<Marking> {
        let SnapshotOrder { mark, on, marked, settled } = self.wanted.take_if(|_| epoch > Epoch::FIRST)?;
        self.unconfirmed.push((epoch, settled));
        Some(Marking { mark, on, marked: Mutex::new(Some(marked)) })
    }

    /// After a takeover, the standby can no longer resume the guest from a moment before the end of this epoch.
    pub fn confirmed(&mut self, through: Epoch) {
        for (_, settled) in self.unconfirmed.extract_if(.., |(epoch, _)| *epoch <= through) {
            let _ = settled.send(());
        }
    }

    /// The standby can no longer take over the guest.
    pub fn guest_stays(&mut self) {
        self.confirmed(Epoch(u64::MAX));
    }
}

/// A snapshot that is marked while the guest stands still.
pub struct Marking {
    mark: SnapshotMark,
    on: Required,
    marked: Mutex<Option<oneshot::Sender<Marks>>>,
}

impl Marking {
    /// Marks the snapshot, and then does `mark_epoch`, which must follow at once. A snapshot that fails leaves the checkpoint alone.
    pub fn before(&self, disks: &[(DiskId, Arc<Disk>)], mark_epoch: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let marked = self.marked.lock().unwrap_or_else(PoisonError::into_inner).take();
        // Somebody who waits no longer may have begun another attempt.
        let Some(marked) = marked.filter(|marked| !marked.is_closed()) else { return mark_epoch() };
        let mark = |(_, disk): &(DiskId, Arc<Disk>)| disk.mark_snapshot(self.mark, self.on, Standstill::Pause);
        let marks: Result<Vec<_>, _> = disks.iter().map(mark).collect();
        let outcome = mark_epoch();
        let _ = marked.send(marks.map_err(|_| SnapshotError::Ended));
        outcome
    }
}
