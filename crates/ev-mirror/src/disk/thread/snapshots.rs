//! Snapshots in a disk's thread. The thread holds writes, sets the marks, and delays each write until the snapshot has the old blocks.

use std::collections::VecDeque;
use std::fs::File;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use ev_engines::mirror::{Health, Input, Required, SnapshotMark, SnapshotRefusal, Standstill, Write};

use super::engine::Engine;
use super::local::Stage;
use super::{DiskEvent, Thread};
use crate::disk::snapshots::SnapshotError;
use crate::extent::Extent;
use crate::link::codec::LinkVersion;
use crate::snapshot::{Filling, Source};

/// Snapshots of one disk that can be filled at the same time. Each one slows the guest's writes down, so one more is dropped at once.
const FILLINGS_MAX: usize = 4;
/// A write waits for this time until what it replaces is saved. Then the snapshot is dropped, because the guest matters more. Storage that hangs is given
/// up after a second at Level 3.
const WRITE_WAIT_MAX: Duration = Duration::from_millis(500);

/// Copies that are being filled for snapshots, and the writes and callers that wait because of snapshots.
#[derive(Default)]
pub struct Snapshots {
    fillings: Vec<Filling>,
    /// Slots of writes that wait until the snapshots have saved the old blocks, and since when each write waits.
    parked: Vec<(u32, Instant)>,
    /// Callers that wait until the engine holds all writes, in order.
    holding: VecDeque<SyncSender<Result<(), SnapshotError>>>,
    marking: VecDeque<SyncSender<Result<Required, SnapshotError>>>,
}

impl Snapshots {
    /// Whether a write may begin at once. Each copy that is not ready for it saves these pieces next.
    fn admit(&self, extent: Extent, replica: &File) -> bool {
        Filling::all_admit(&self.fillings, extent, replica)
    }

    fn may_write(&self, extent: Extent) -> bool {
        self.fillings.iter().all(|filling| filling.may_write(extent))
    }

    /// No copy is continued: the thread ends, and will not ask any more before it writes.
    pub fn give_up(&mut self, why: &str) {
        for filling in self.fillings.drain(..) {
            if !filling.is_saved() {
                filling.give_up(why);
            }
        }
    }

    /// Whether the replica is being saved, so that it must not be changed without asking.
    pub fn are_filled(&self) -> bool {
        self.fillings.iter().any(|filling| !filling.is_saved())
    }
}

impl Thread {
    pub fn hold(&mut self, held: SyncSender<Result<(), SnapshotError>>) {
        if matches!(self.engine, Engine::Coordinator(_)) && self.roles.is_set() {
            self.snapshots.holding.push_back(held);
            self.coordinate(Input::Hold);
        } else {
            let _ = held.try_send(Err(SnapshotError::NotNow));
        }
    }

    /// The engine has answered.
    pub fn held(&mut self, outcome: Result<(), SnapshotRefusal>) {
        if let Some(held) = self.snapshots.holding.pop_front() {
            let _ = held.try_send(outcome.map_err(SnapshotError::from));
        }
    }

    pub fn mark_snapshot(
        &mut self,
        mark: SnapshotMark,
        on: Required,
        during: Standstill,
        marked: SyncSender<Result<Required, SnapshotError>>,
    ) {
        if !matches!(self.engine, Engine::Coordinator(_)) {
            let _ = marked.try_send(Err(SnapshotError::NotNow));
            return;
        }
        let version = self.links.version();
        // The link of an older partner would end with a message that it does not know.
        let partner = on.partner && version.is_some_and(|version| version >= LinkVersion::SNAPSHOTS);
        self.snapshots.marking.push_back(marked);
        self.coordinate(Input::Snapshot { mark, on: Required { partner, ..on }, during });
    }

    /// The engine has answered.
    pub fn snapshot_marked(&mut self, outcome: Result<Required, SnapshotRefusal>) {
        if let Some(marked) = self.snapshots.marking.pop_front() {
            let _ = marked.try_send(outcome.map_err(SnapshotError::from));
        }
    }

    /// The engine of an old role answers nobody any more.
    pub fn refuse_snapshots(&mut self) {
        for held in self.snapshots.holding.drain(..) {
            let _ = held.try_send(Err(SnapshotError::NotNow));
        }
        for marked in self.snapshots.marking.drain(..) {
            let _ = marked.try_send(Err(SnapshotError::NotNow));
        }
    }

    /// Marks this replica without the engine, which has nothing to do while no guest uses the disk.
    pub fn mark_here(&mut self, mark: SnapshotMark, marked: &SyncSender<Result<Required, SnapshotError>>) {
        let local = self.engine.local();
        let is_whole = local.info().health == Health::Good && !local.is_failed();
        let is_used = match &self.engine {
            Engine::Idle(_) => false,
            Engine::Coordinator(coordinator) => coordinator.guest_ops_in_flight() > 0,
            Engine::Replica(replica) => replica.is_staging(),
        };
        let can = is_whole && !is_used && self.writes_under_way().is_empty();
        if can {
            self.begin_snapshot(mark);
        }
        let here = Required { local: true, partner: false };
        let _ = marked.try_send(if can { Ok(here) } else { Err(SnapshotError::NotNow) });
    }

    /// The replica is to be saved as it is now.
    pub fn begin_snapshot(&mut self, mark: SnapshotMark) {
        let Snapshots { fillings, .. } = &mut self.snapshots;
        for earlier in fillings.iter().filter(|filling| filling.mark().snapshot == mark.snapshot) {
            earlier.give_up("another attempt at this snapshot has begun");
        }
        fillings.retain(|filling| !filling.is_saved());
        let source = Source {
            replica: self.store.replica_file(),
            home: &self.spec.home,
            size_bytes: self.spec.size_bytes,
            shares_blocks: self.store.shares_blocks(),
        };
        let filling = Filling::begin(mark, &source, Arc::clone(&self.wake));
        if fillings.len() >= FILLINGS_MAX {
            filling.give_up("too many snapshots of this VM are being filled: wait until they are complete");
        } else {
            fillings.push(filling.clone());
        }
        self.event_kept(DiskEvent::Snapshot { disk: self.spec.disk, filling });
    }

    /// How a write begins. What it replaces is saved first: for snapshots, and for a copy that may have to be undone.
    pub fn first_stage(&mut self, write: Write) -> Stage {
        if self.snapshots.admit(write.extent, self.store.replica_file()) {
            self.next_stage(write)
        } else {
            Stage::Parked { write }
        }
    }

    fn next_stage(&mut self, write: Write) -> Stage {
        let saved = self.store.save_before_write(write.extent);
        if saved.is_ok() { Stage::of(write) } else { Stage::Unsaved { write } }
    }

    pub fn park(&mut self, slot: u32) {
        self.snapshots.parked.push((slot, Instant::now()));
    }

    /// Begins the writes that have waited for long enough.
    pub fn begin_parked(&mut self) -> io::Result<()> {
        for (slot, since) in std::mem::take(&mut self.snapshots.parked) {
            let Some((_, Stage::Parked { write })) = self.locals.get(slot) else { continue };
            if !self.snapshots.may_write(write.extent) {
                self.snapshots.parked.push((slot, since));
                continue;
            }
            let stage = self.next_stage(write);
            self.submit_as(slot, stage)?;
        }
        Ok(())
    }

    /// To be called with each tick: no write waits for too long.
    pub fn tick_snapshots(&mut self) -> io::Result<()> {
        self.snapshots.fillings.retain(|filling| !filling.is_saved());
        let Some((_, since)) = self.snapshots.parked.first() else { return Ok(()) };
        if since.elapsed() >= WRITE_WAIT_MAX {
            self.snapshots.give_up("the storage was too slow to save it while the guest was writing: try again");
        }
        self.begin_parked()
    }
}
