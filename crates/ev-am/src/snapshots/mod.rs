//! The snapshots on this host: copies that are being filled, and complete ones.
//!
//! ```text
//!   a disk was marked ─► Filling ─► Moving: all disks are saved, and go to their place together ─► Complete
//!                           └───────────────┴─────► Ended: no files are left
//! ```
//! `ev_core::mirror::copies` decides when a snapshot is complete. An identity is used for one attempt only.

mod files;
mod take;
mod work;

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use ev_core::ids::{DiskId, SnapshotId};
use ev_core::mirror::copies::{DiskCopy, Moment, Next, next};
use ev_core::report::{SnapshotCopy, SnapshotStage};
use ev_mirror::{Filling, FillingState};
use tokio::sync::oneshot;

use self::files::Folders;

pub use take::{Taking, all_marked, take_here};
pub use work::Work;

/// For this time, the AM reports a dropped snapshot to the pool master as dropped. Later it reports that there is no such snapshot.
const REMEMBERED: Duration = Duration::from_secs(3600);

/// Time between two checks whether the complete copies are still on the storage.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// The complete copies on the storage, each with the length of its files.
type Found = io::Result<BTreeMap<SnapshotId, Option<u64>>>;

/// State of this host's copy of a snapshot.
enum Known {
    Filling(Begun),
    Moving {
        thread: JoinHandle<Result<(), String>>,
        saved_bytes: u64,
    },
    Complete {
        /// When that was last known to be so.
        at: Instant,
        /// `None`: its files were not measured yet, or can't be.
        file_bytes: Option<u64>,
    },
    Ended {
        since: Instant,
        /// `None`: it was deleted.
        why: Option<String>,
    },
}

struct Begun {
    since: Instant,
    disks: BTreeMap<DiskId, Filling>,
}

/// All snapshots of the VM on this host.
pub struct Snapshots {
    folders: Folders,
    copies: BTreeMap<SnapshotId, Known>,
    moments: Moments,
    /// The folder of the snapshots could not be read. Until it can, the pool master takes them for missing.
    is_unread: bool,
    /// When the last check of the storage began.
    checked: Instant,
    /// It has a thread of its own, because storage can hang.
    checking: Option<JoinHandle<Found>>,
    /// The last snapshot that was asked for.
    pub taking: Option<Work>,
    /// The last return to a snapshot.
    pub restoring: Option<Work>,
}

impl Snapshots {
    /// Of the replicas beside this one. Copies that an earlier process did not complete are removed.
    pub fn open(replica: PathBuf) -> Self {
        let folders = Folders::beside(replica);
        folders.clean();
        let mut snapshots = Self {
            folders,
            copies: BTreeMap::new(),
            moments: Moments::default(),
            is_unread: false,
            checked: Instant::now(),
            checking: None,
            taking: None,
            restoring: None,
        };
        snapshots.look();
        snapshots
    }

    /// Finds out which complete copies the storage has now. It may have been away or replaced.
    pub fn look(&mut self) {
        let found = self.folders.measure();
        if let (Err(error), false) = (&found, self.is_unread) {
            tracing::warn!(%error, "cannot read the folder of the snapshots; will retry");
        }
        self.is_unread = found.is_err();
        if let Ok(found) = found {
            // A check that is under way has seen an older state.
            self.checking = None;
            self.believe(Instant::now(), found);
        }
    }

    /// `found` is what the storage had at `at` or later.
    fn believe(&mut self, at: Instant, found: BTreeMap<SnapshotId, Option<u64>>) {
        self.copies.retain(|id, copy| match copy {
            Known::Complete { at: known, .. } => *known > at,
            // `evd` has fetched it since.
            Known::Ended { since, .. } => *since > at || !found.contains_key(id),
            Known::Filling(_) | Known::Moving { .. } => true,
        });
        for (id, file_bytes) in found {
            self.copies.entry(id).or_insert(Known::Complete { at, file_bytes });
        }
    }

    /// Checks at intervals what the storage has. If it can't be read, the last result holds.
    fn check_storage(&mut self) {
        if let Some(thread) = self.checking.take_if(|thread| thread.is_finished()) {
            if let Ok(Ok(found)) = thread.join() {
                self.believe(self.checked, found);
            }
        } else if self.checking.is_none() && self.checked.elapsed() >= CHECK_INTERVAL {
            let folders = self.folders.clone();
            self.checked = Instant::now();
            self.checking =
                std::thread::Builder::new().name("snapshots".to_owned()).spawn(move || folders.measure()).ok();
        }
    }

    /// Whether this host has seen the snapshot before.
    pub fn knows(&self, id: SnapshotId) -> bool {
        self.copies.contains_key(&id)
    }

    pub fn has(&self, id: SnapshotId) -> bool {
        matches!(self.copies.get(&id), Some(Known::Complete { .. }))
    }

    pub fn moments(&self) -> Moments {
        self.moments.clone()
    }

    /// The replica of a disk is being saved.
    pub fn begun(&mut self, disk: DiskId, filling: Filling) {
        let new = || Known::Filling(Begun { since: Instant::now(), disks: BTreeMap::new() });
        match self.copies.entry(filling.mark().snapshot).or_insert_with(new) {
            Known::Filling(begun) => drop(begun.disks.insert(disk, filling)),
            Known::Moving { .. } | Known::Complete { .. } | Known::Ended { .. } => filling.give_up("it came too late"),
        }
    }

    /// To be called often.
    pub fn tick(&mut self) {
        if self.is_unread {
            self.look();
        }
        self.check_storage();
        for (id, copy) in &mut self.copies {
            let ended = |why| Known::Ended { since: Instant::now(), why: Some(why) };
            match copy {
                Known::Filling(begun) => match begun.next(&self.moments) {
                    Next::Wait => {}
                    Next::Complete => {
                        let saved_bytes = begun.saved_bytes();
                        let (folders, id) = (self.folders.clone(), *id);
                        let fillings: Vec<Filling> = begun.disks.values().cloned().collect();
                        let work = move || complete(&folders, id, &fillings);
                        // Without a thread it is tried again.
                        if let Ok(thread) = std::thread::Builder::new().name("snapshots".to_owned()).spawn(work) {
                            *copy = Known::Moving { thread, saved_bytes };
                        }
                    }
                    Next::Drop(why) => {
                        tracing::warn!(snapshot = %id, why, "this host has no copy of the snapshot");
                        begun.disks.values().for_each(|filling| filling.give_up(&why));
                        *copy = ended(why);
                    }
                },
                Known::Moving { thread, .. } if thread.is_finished() => {
                    let complete = Known::Complete { at: Instant::now(), file_bytes: None };
                    let Known::Moving { thread, .. } = std::mem::replace(copy, complete) else { continue };
                    match thread.join().unwrap_or_else(|_| Err("the thread that completed it panicked".to_owned())) {
                        Ok(()) => tracing::info!(snapshot = %id, "the snapshot is complete"),
                        Err(why) => *copy = ended(why),
                    }
                }
                Known::Moving { .. } | Known::Complete { .. } | Known::Ended { .. } => {}
            }
        }
        let is_recent = |copy: &Known| !matches!(copy, Known::Ended { since, .. } if since.elapsed() >= REMEMBERED);
        self.copies.retain(|_, copy| is_recent(copy));
        self.moments.forget_old();
    }

    pub fn reports(&self) -> Vec<SnapshotCopy> {
        let stage = |copy: &Known| match copy {
            Known::Filling(begun) => Some(SnapshotStage::Filling { done_bytes: begun.saved_bytes() }),
            Known::Moving { saved_bytes, .. } => Some(SnapshotStage::Filling { done_bytes: *saved_bytes }),
            Known::Complete { .. } => Some(SnapshotStage::Complete),
            Known::Ended { why, .. } => why.clone().map(|why| SnapshotStage::Dropped { why }),
        };
        let report = |(id, copy): (&SnapshotId, &Known)| {
            let file_bytes = if let Known::Complete { file_bytes, .. } = copy { *file_bytes } else { None };
            Some(SnapshotCopy { id: *id, stage: stage(copy)?, file_bytes })
        };
        self.copies.iter().filter_map(report).collect()
    }

    /// Removes this host's copy, complete or not. Blocks, so it is done on a thread of its own.
    pub fn delete(&mut self, id: SnapshotId) -> impl FnOnce() -> Result<(), String> + Send + 'static {
        let folders = self.folders.clone();
        let old = self.copies.insert(id, Known::Ended { since: Instant::now(), why: None });
        move || {
            match old {
                Some(Known::Filling(begun)) => {
                    begun.disks.values().for_each(|filling| filling.remove("it was deleted"))
                }
                // The result of the move does not matter any more.
                Some(Known::Moving { thread, .. }) => drop(thread.join()),
                Some(Known::Complete { .. } | Known::Ended { .. }) | None => {}
            }
            folders.remove(id).map_err(|error| format!("its files could not be removed: {error}"))
        }
    }
}

impl Begun {
    fn next(&self, moments: &Moments) -> Next {
        let Some(mark) = self.disks.values().next().map(Filling::mark) else { return Next::Wait };
        let copy = |filling: &Filling| match filling.state() {
            FillingState::Filling { .. } => DiskCopy::Filling,
            FillingState::Saved => DiskCopy::Saved,
            FillingState::Dropped(why) => DiskCopy::Dropped(why),
        };
        let mut copies: Vec<DiskCopy> = self.disks.values().map(copy).collect();
        copies.resize(copies.len().max(mark.disks.into()), DiskCopy::NotMarked);
        next(&copies, moments.of(mark.snapshot), self.since.elapsed())
    }

    fn saved_bytes(&self) -> u64 {
        self.disks.values().map(Filling::saved_bytes).sum()
    }
}

/// All disks go to their place together.
fn complete(folders: &Folders, id: SnapshotId, fillings: &[Filling]) -> Result<(), String> {
    let moved = folders.complete(id).map_err(|error| format!("its files could not be moved to their place: {error}"));
    match &moved {
        Ok(()) => fillings.iter().for_each(Filling::keep),
        Err(why) => fillings.iter().for_each(|filling| filling.give_up(why)),
    }
    moved
}

/// At Level 3: moments that the guest may still have to do again, because the standby goes on from before them.
#[derive(Debug, Clone, Default)]
pub struct Moments(Arc<Mutex<OpenMoments>>);

/// Since when, and who tells.
type OpenMoments = BTreeMap<SnapshotId, (Instant, oneshot::Receiver<()>)>;

impl Moments {
    /// To be called before the snapshot is marked. The sender tells that the moment is settled, and is dropped if it is undone.
    pub fn open(&self, snapshot: SnapshotId) -> oneshot::Sender<()> {
        let (settled, outcome) = oneshot::channel();
        self.lock().insert(snapshot, (Instant::now(), outcome));
        settled
    }

    /// The snapshot is taken in another way.
    pub fn forget(&self, snapshot: SnapshotId) {
        self.lock().remove(&snapshot);
    }

    fn forget_old(&self) {
        self.lock().retain(|_, (since, _)| since.elapsed() < REMEMBERED);
    }

    fn of(&self, snapshot: SnapshotId) -> Moment {
        let mut moments = self.lock();
        let outcome = moments.get_mut(&snapshot).map(|(_, outcome)| outcome.try_recv());
        match outcome {
            None => Moment::Settled,
            Some(Ok(())) => {
                moments.remove(&snapshot);
                Moment::Settled
            }
            Some(Err(oneshot::error::TryRecvError::Empty)) => Moment::Open,
            Some(Err(oneshot::error::TryRecvError::Closed)) => Moment::Undone,
        }
    }

    fn lock(&self) -> MutexGuard<'_, OpenMoments> {
        self.0.lock().expect("code under this lock does not panic")
    }
}
