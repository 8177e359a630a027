//! Tries the disk that has this member's copy of the pool state. The pool may write nothing there for days, and a disk that has failed
//! meanwhile would be found only when a vote is needed.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::time::{Duration, Instant};

use ev_core::troubles::DiskFault;
use ev_wire::identity::Role;

/// Time between two trials. Each one writes a block.
const INTERVAL: Duration = Duration::from_secs(5);
/// The same on a quorum server, whose memory card wears out.
const QUORUM_INTERVAL: Duration = Duration::from_secs(30);
/// A disk hangs if a trial takes this long. A disk that is only busy can need some seconds.
const HANGS_AFTER: Duration = Duration::from_secs(10);
/// With less free space, the disk counts as full.
const FREE_BYTES_MIN: u64 = 16 << 20;

#[derive(Debug, Default)]
struct Found {
    trial_since: Option<Instant>,
    fault: Option<DiskFault>,
    /// When the last trial began, if it succeeded.
    worked: Option<Instant>,
}

/// A thread of its own makes the trials, because a disk can hang. It ends when this is dropped.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    found: Arc<Mutex<Found>>,
    first_asked: OnceLock<Instant>,
    wakes: mpsc::Sender<()>,
}

impl DiskWatch {
    pub(crate) fn start(dir: PathBuf, role: Role) -> io::Result<Self> {
        let interval = if role == Role::Quorum { QUORUM_INTERVAL } else { INTERVAL };
        let (found, (wakes, woken)) = (Arc::<Mutex<Found>>::default(), mpsc::channel());
        let of_thread = Arc::clone(&found);
        std::thread::Builder::new().name("system-disk".to_owned()).spawn(move || {
            let lock = || of_thread.lock().unwrap_or_else(PoisonError::into_inner);
            let mut file = None;
            while let cause @ (Ok(()) | Err(mpsc::RecvTimeoutError::Timeout)) = woken.recv_timeout(interval) {
                let begun = Instant::now();
                lock().trial_since = Some(begun);
                let fault = try_disk(&dir, &mut file).err().map(|error| match error.kind() {
                    ErrorKind::StorageFull | ErrorKind::QuotaExceeded => DiskFault::Full,
                    _ => DiskFault::Fails,
                });
                // An extra trial allows no restart, so restarts stay an interval apart.
                let worked = (fault.is_none() && cause.is_err()).then_some(begun);
                *lock() = Found { trial_since: None, fault, worked };
            }
        })?;
        Ok(Self { found, first_asked: OnceLock::new(), wakes })
    }

    /// Makes an extra trial, without waiting for its result.
    pub(crate) fn try_now(&self) {
        let _ = self.wakes.send(());
    }

    /// Whether the last trial succeeded, and began after the first call of this function. An older one says nothing about a failure.
    pub(crate) fn has_worked_since_first_asked(&self) -> bool {
        let asked = *self.first_asked.get_or_init(Instant::now);
        self.found.lock().unwrap_or_else(PoisonError::into_inner).worked > Some(asked)
    }

    pub(crate) fn fault(&self) -> Option<DiskFault> {
        let found = self.found.lock().unwrap_or_else(PoisonError::into_inner);
        let hangs = found.trial_since.is_some_and(|since| since.elapsed() >= HANGS_AFTER);
        if hangs { Some(DiskFault::Hangs) } else { found.fault }
    }
}

/// After a failure, the next trial makes another file: the disk may have been mounted again.
fn try_disk(dir: &Path, kept: &mut Option<File>) -> io::Result<()> {
    let file = kept.take().map_or_else(|| tempfile::tempfile_in(dir), Ok)?;
    file.write_all_at(&[0; 512], 0)?;
    file.sync_data()?;
    let room = rustix::fs::fstatvfs(&file)?;
    *kept = Some(file);
    if room.f_bavail.saturating_mul(room.f_frsize) < FREE_BYTES_MIN {
        Err(ErrorKind::StorageFull.into())
    } else {
        Ok(())
    }
}
