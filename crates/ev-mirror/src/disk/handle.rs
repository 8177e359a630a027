//! The AM's handle of a disk's thread.

use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Duration;

use ev_types::ids::{Generation, HostId, SnapshotId};
use ev_types::report::{DiskReport, ReplicaState};
use rustix::event::{EventfdFlags, eventfd};

use super::grow::{self, GrowError};
use super::link::LinkStream;
use super::restore::{self, RestoreError};
use super::revert::{self, ForgetHistoryError, RevertError, Reverted};
use super::spec::{CreateError, DeleteError, DiskEvent, DiskRole, DiskSpec, Initial, OpenError};
use super::thread::{Command, Shared, Thread};
use super::{create, delete};
use crate::gate::Gate;
use crate::replaced::{PutBack, PutBackError};

/// Commands that wait for the thread; a caller that finds so many waits itself.
const COMMANDS_MAX: usize = 64;
/// A flush of both replicas that takes longer has failed for the caller.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);

/// A disk in service. Dropping it without [`Disk::flush`] before leaves it as a killed process would.
#[derive(Debug)]
pub struct Disk {
    commands: SyncSender<Command>,
    wake: Arc<OwnedFd>,
    report: Arc<Mutex<DiskReport>>,
    pub(super) bytes_ahead: Arc<AtomicU64>,
    unanswered: Arc<AtomicBool>,
    at_rest: Arc<AtomicBool>,
    size_bytes: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

/// The disk's thread does not answer: it has ended. Open the disk anew.
#[derive(Debug, thiserror::Error)]
#[error("the disk's thread has ended; the reason is in the log, open the disk anew")]
pub struct CommandError;

/// The disk was not closed cleanly; the next opening takes it as after a crash.
#[derive(Debug, thiserror::Error)]
pub enum CloseError {
    #[error("the disk could not be flushed; it will be taken as after a crash")]
    Flush,
    #[error(transparent)]
    Ended(#[from] CommandError),
}

impl Disk {
    /// Creates the metadata durably, and the replica if there is none (sparse, reading as zeroes). An existing replica
    /// must have the right size; its content is kept.
    pub fn create(spec: &DiskSpec, initial: Initial) -> Result<(), CreateError> {
        create::create(spec, initial)
    }

    /// Opens replica and metadata and starts the disk's thread, idle. The thread sends events to `events`; one that finds the
    /// channel full is sent again later.
    pub fn open(spec: DiskSpec, gate: Arc<Gate>, events: SyncSender<DiskEvent>) -> Result<Self, OpenError> {
        crate::memory::keep_freed();
        let wake = eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)
            .map_err(|error| OpenError::Ring(error.into()))?;
        let wake = Arc::new(wake);
        let (commands, received) = sync_channel(COMMANDS_MAX);
        let report = Arc::new(Mutex::new(first_report(&spec)));
        let bytes_ahead = Arc::new(AtomicU64::new(0));
        let unanswered = Arc::new(AtomicBool::new(false));
        let at_rest = Arc::new(AtomicBool::new(false));
        let size_bytes = Arc::new(AtomicU64::new(0));
        let shared = Shared {
            gate,
            report: Arc::clone(&report),
            events,
            commands: received,
            wake: Arc::clone(&wake),
            bytes_ahead: Arc::clone(&bytes_ahead),
            unanswered: Arc::clone(&unanswered),
            at_rest: Arc::clone(&at_rest),
            size_bytes: Arc::clone(&size_bytes),
        };
        let thread = start(spec, shared)?;
        Ok(Self { commands, wake, report, bytes_ahead, unanswered, at_rest, size_bytes, thread: Some(thread) })
    }

    /// Brings a closed disk's replica back to what it held before a copy began, durably, or leaves one that only fell behind as
    /// it lies. Either way it is a consistent older state that shares no history with the partner's. Blocks: as long
    /// as it takes to write back what the copy had overwritten. Can be repeated after a crash in the middle.
    pub fn revert(spec: &DiskSpec) -> Result<Reverted, RevertError> {
        revert::revert(spec)
    }

    /// Gives a closed disk's replica the content of this host's copy of a snapshot, durably. `history` is the number of the history that begins with it: the
    /// same on all hosts, and of no record. Blocks: as long as it takes to copy the disk, if the file system cannot share blocks. Can be repeated.
    pub fn restore(spec: &DiskSpec, snapshot: SnapshotId, history: Generation) -> Result<(), RestoreError> {
        restore::restore(spec, snapshot, history, false)
    }

    /// Makes the file that will replace the replica, and changes nothing else. So the disk can be open. Blocks as [`Self::restore`] does,
    /// but fails soon after `is_dropped` is set.
    pub fn prepare_restore(spec: &DiskSpec, snapshot: SnapshotId, is_dropped: &AtomicBool) -> Result<(), RestoreError> {
        restore::prepare(spec, snapshot, is_dropped)
    }

    /// [`Self::restore`] with the file that [`Self::prepare_restore`] has just made of this snapshot.
    pub fn restore_prepared(spec: &DiskSpec, snapshot: SnapshotId, history: Generation) -> Result<(), RestoreError> {
        restore::restore(spec, snapshot, history, true)
    }

    /// Removes the file of [`Self::prepare_restore`].
    pub fn discard_restore(spec: &DiskSpec) -> std::io::Result<()> {
        restore::discard(spec)
    }

    /// To be called for a closed disk that leaves this host. If a copy was to overwrite data of a person's and has not ended, that data is put back.
    /// Returns whether there was any. Blocks, and can be repeated, as [`Self::revert`].
    pub fn give_back(spec: &DiskSpec) -> Result<bool, RevertError> {
        revert::give_back(spec)
    }

    /// To be called for a closed disk whose storage came back in an older state: no map names what its replica lacks, so the next copy
    /// between the two hosts compares all of it.
    pub fn forget_history(spec: &DiskSpec) -> Result<(), ForgetHistoryError> {
        revert::forget_history(spec)
    }

    /// Deletes a closed disk's replica, its metadata and all that is beside it. Can be repeated after a crash in the middle. Blocks.
    ///
    /// # Errors
    /// Another disk is there, or it is open, or the storage fails.
    pub fn delete(spec: &DiskSpec) -> Result<(), DeleteError> {
        delete::delete(spec)
    }

    /// Extends the file of a replica, durably, before the pool commits this size. The disk keeps its size, and can be open. Blocks.
    pub fn extend(spec: &DiskSpec, size_bytes: u64) -> Result<(), GrowError> {
        grow::extend(spec, size_bytes)
    }

    /// The pool has committed this size. The disk grows to it, if it is smaller, and its NBD clients then have to connect again.
    pub fn grow(&self, size_bytes: u64) -> Result<(), CommandError> {
        self.send(Command::Grow(size_bytes))
    }

    /// The size that an NBD client gets when it connects.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        self.size_bytes.load(Ordering::Relaxed)
    }

    pub(super) fn send(&self, command: Command) -> Result<(), CommandError> {
        self.commands.send(command).map_err(|_| CommandError)?;
        self.wake()
    }

    fn wake(&self) -> Result<(), CommandError> {
        rustix::io::write(&*self.wake, &1_u64.to_ne_bytes()).map_err(|_| CommandError)?;
        Ok(())
    }

    /// The disk is to act by the record of `generation`. Records older than the one acted on are ignored. The NBD socket
    /// takes connections in any role but idle, and a replica's clients stay when it becomes the coordinator. After an unclean end
    /// (`clean` false) the record calls only one replica good; the write-intent log on disk says where the other may differ.
    pub fn role(&self, generation: Generation, role: DiskRole, _clean: bool) -> Result<(), CommandError> {
        self.send(Command::Role { generation, role })
    }

    /// No earlier process has proposed the partner's replica as good under this record. So a write need not wait for a newer one. To be
    /// called before the first [`Self::role`].
    pub fn nothing_proposed(&self, generation: Generation) -> Result<(), CommandError> {
        self.send(Command::NothingProposed(generation))
    }

    /// A stream to the partner; replaces the one in use, if any. Dropped if the thread takes no commands, because its storage hangs: the
    /// partner asks for another one.
    pub fn link(&self, link: LinkStream) -> Result<(), CommandError> {
        match self.commands.try_send(Command::Link(link)) {
            Ok(()) => self.wake(),
            Err(TrySendError::Full(_)) => Ok(()),
            Err(TrySendError::Disconnected(_)) => Err(CommandError),
        }
    }

    /// Whether this host's replica has failed and its storage has not answered everything yet. Closing the disk waits for that: a late write
    /// must not land in a replica that was opened again.
    #[must_use]
    pub fn waits_for_storage(&self) -> bool {
        self.unanswered.load(Ordering::Relaxed)
    }

    /// Whether nothing has been done for a while, and nothing waits. [`DiskEvent::Rest`] tells of each change.
    #[must_use]
    pub fn is_at_rest(&self) -> bool {
        self.at_rest.load(Ordering::Relaxed)
    }

    /// What is so now (as of the last twentieth of a second).
    #[must_use]
    pub fn report(&self) -> DiskReport {
        self.report.lock().expect("a report is only copied under the lock").clone()
    }

    /// Compares both replicas by hash, at most so many bytes a second. Changes nothing, unless a person has found out that `right` has the right
    /// blocks: then they replace those of the other host, which keeps the old ones. [`Disk::report`] has the progress and the outcome.
    pub fn verify(&self, right: Option<HostId>, bytes_per_s: Option<u64>) -> Result<(), CommandError> {
        self.send(Command::Verify { right, bytes_per_s })
    }

    /// Puts back the blocks that repairs have replaced in this host's replica. It then differs from the other one there. Blocks, and so does the
    /// disk's thread: at most as long as it takes to write [`crate::replaced::REPLACED_BYTES_MAX`].
    pub fn put_back(&self) -> Result<PutBack, PutBackError> {
        let (done, answer) = sync_channel(1);
        self.send(Command::PutBack(done))?;
        answer.recv().map_err(|_| CommandError)?
    }

    /// Most bytes per second that a copy looks at or moves, from now on.
    pub fn set_copy_rate_limit(&self, bytes_per_second: Option<u64>) -> Result<(), CommandError> {
        self.send(Command::CopyRate(bytes_per_second))
    }

    /// How long storage may take for an operation, from now on. See [`DiskSpec::storage_timeout`].
    pub fn set_storage_timeout(&self, timeout: Duration) -> Result<(), CommandError> {
        self.send(Command::StorageTimeout(timeout))
    }

    /// Flushes both replicas and clears the write-intent log; fails when the record's good replicas were not all flushed, and at once
    /// while the guest is answered ahead of the partner: first [`Disk::end_ahead`], and a record without it. Should the link be lost
    /// after the partner has flushed and before this host has, the log stays, and what it names is compared at the next start although
    /// it is the same. To be called on the coordinator after the guest has ended, before `AuthorityChange::Ended { clean: true }`. Blocks.
    pub fn flush(&self) -> Result<(), CloseError> {
        let (done, answer): (_, Receiver<bool>) = sync_channel(1);
        self.send(Command::Flush(done))?;
        match answer.recv_timeout(FLUSH_TIMEOUT) {
            Ok(true) => Ok(()),
            Ok(false) | Err(_) => Err(CloseError::Flush),
        }
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if self.send(Command::End).is_ok()
            && let Some(thread) = self.thread.take()
        {
            let _ = thread.join();
        }
    }
}

/// The ring belongs to the thread that makes it, so files and ring are opened there, and the outcome comes back.
fn start(spec: DiskSpec, shared: Shared) -> Result<JoinHandle<()>, OpenError> {
    let (opened, outcome) = sync_channel(1);
    let disk = spec.disk;
    let body = move || {
        let guard = AbortOnPanic;
        match Thread::open(spec, shared) {
            Ok(thread) => {
                let _ = opened.send(Ok(()));
                if let Err(error) = thread.run() {
                    tracing::error!(%disk, %error, "the disk's io_uring failed; the process ends and the next one begins from the files");
                    std::process::abort();
                }
            }
            Err(error) => {
                let _ = opened.send(Err(error));
            }
        }
        std::mem::forget(guard);
    };
    let thread = std::thread::Builder::new().name("disk".to_owned()).spawn(body).map_err(OpenError::Ring)?;
    match outcome.recv() {
        Ok(Ok(())) => Ok(thread),
        Ok(Err(error)) => Err(error),
        Err(_) => Err(OpenError::Ring(std::io::Error::other("the disk's thread ended at once"))),
    }
}

/// Unwinding would free memory that the kernel still writes to, and leave a guest without its disk: the process ends instead.
struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        std::process::abort();
    }
}

fn first_report(spec: &DiskSpec) -> DiskReport {
    DiskReport::new(spec.disk, ReplicaState::Stale)
}
