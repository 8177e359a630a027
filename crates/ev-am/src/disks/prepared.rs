//! Makes the new files of all disks before any disk is restored from a snapshot. A lack of room then changes nothing.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};

use ev_core::ids::SnapshotId;
use ev_mirror::{Disk, DiskSpec};
use tokio::sync::watch;

type Outcome = Option<Result<(), String>>;

/// The files that this process has made, or is making. Files of an earlier process can be incomplete, and are never used.
#[derive(Default)]
pub struct Prepared {
    work: Option<Work>,
    /// Held by the thread that makes or removes files, because all threads use the same names.
    turn: Arc<Mutex<()>>,
}

struct Work {
    /// `None`: it only removes files.
    snapshot: Option<SnapshotId>,
    is_dropped: Arc<AtomicBool>,
    outcome: watch::Receiver<Outcome>,
}

impl Prepared {
    pub fn is_ready(&self, snapshot: SnapshotId) -> bool {
        self.work.as_ref().is_some_and(|work| work.snapshot == Some(snapshot) && *work.outcome.borrow() == Some(Ok(())))
    }

    /// Whether there can be files that no restore has taken, also from an earlier process.
    pub fn may_have_files(&self) -> bool {
        self.work.as_ref().is_none_or(|work| work.snapshot.is_some())
    }

    /// Joins the work for this snapshot, or begins it. After a failure, no file is left.
    pub fn begin(
        &mut self,
        snapshot: SnapshotId,
        specs: Vec<DiskSpec>,
    ) -> impl Future<Output = Result<(), String>> + use<> {
        let is_usable =
            |work: &&Work| work.snapshot == Some(snapshot) && !matches!(*work.outcome.borrow(), Some(Err(_)));
        let known = self.work.as_ref().filter(is_usable).map(|work| work.outcome.clone());
        let mut outcome = known.unwrap_or_else(|| self.replace(Some(snapshot), specs));
        async move {
            let end = outcome.wait_for(Option::is_some).await.ok().and_then(|end| end.clone());
            end.unwrap_or_else(|| Err("the disks were not copied: see the log".to_owned()))
        }
    }

    /// Stops the work, and removes its files.
    pub fn discard(&mut self, specs: Vec<DiskSpec>) {
        self.replace(None, specs);
    }

    /// Leaves the files to a restore. It must hold the returned lock while it uses them.
    pub fn hand_over(&mut self) -> Arc<Mutex<()>> {
        if let Some(work) = self.work.take() {
            work.is_dropped.store(true, Ordering::Relaxed);
        }
        Arc::clone(&self.turn)
    }

    fn replace(&mut self, snapshot: Option<SnapshotId>, specs: Vec<DiskSpec>) -> watch::Receiver<Outcome> {
        let (turn, is_dropped, (told, outcome)) =
            (self.hand_over(), Arc::new(AtomicBool::new(false)), watch::channel(None));
        self.work = Some(Work { snapshot, is_dropped: Arc::clone(&is_dropped), outcome: outcome.clone() });
        // If no thread can be started, the waiting caller gets an error.
        let _ = std::thread::Builder::new().name("prepare".to_owned()).spawn(move || {
            let _turn = turn.lock().unwrap_or_else(PoisonError::into_inner);
            let made = match snapshot {
                _ if is_dropped.load(Ordering::Relaxed) => return,
                None => Err("no files were requested".to_owned()),
                Some(snapshot) => specs.iter().try_for_each(|spec| {
                    Disk::prepare_restore(spec, snapshot, &is_dropped)
                        .map_err(|error| format!("disk {}: {error}", spec.disk))
                }),
            };
            for spec in specs.iter().filter(|_| made.is_err()) {
                if let Err(error) = Disk::discard_restore(spec) {
                    tracing::warn!(disk = %spec.disk, %error, "cannot remove the copy that a restore has made");
                }
            }
            told.send_replace(Some(made));
        });
        outcome
    }
}
