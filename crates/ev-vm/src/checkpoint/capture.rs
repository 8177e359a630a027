//! Takes checkpoints of a running guest: its written pages and its device state, at one instant.
//!
//! ```text
//! precopy … precopy    while the guest runs: pages written up to now are copied, and looked for anew
//! checkpoint:
//!   QEMU ► stop
//!   QEMU ◄ stopped  ─► most of a pass: looks for what was written, while all of QEMU sleeps
//!   QEMU ► save     ─► copies it, and the rest of the pass, while QEMU saves its devices
//!   QEMU ◄ saved    ─► last pass, if QEMU may have written meanwhile
//!   QEMU ► resume   ─► the pause is over; the device state is read
//! ```
//!
//! All of it happens on a thread of its own, which ends what it has begun: a caller that gives up leaves the guest
//! running. A failure leaves it running too, if it ran before. If what was written is then lost to this capture
//! ([`NotTaken::epoch`], [`CaptureError::Incomplete`] from then on), the standby needs the whole memory again.

use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;

use super::calls::Calls;
use super::commands::Commands;
use super::control::PauseWay;
use super::pause::Checkpointer;
use super::stream::StateError;
use crate::guest::Guest;
use crate::qmp::{DirectQmp, QmpError, RunState};
use crate::ram::{PartlyDone, PassError, PassReport, RamTracker, Staging, TrackError};

/// Room for the frames that a guest sends while nobody reads them; Linux counts about 2 KiB for each full frame. At each stop, QEMU
/// drops the frames that it could not write to the socket (`net_vm_change_state_handler`).
const NIC_SEND_BYTES: usize = 8 << 20;

/// How long `stop` and the saving of devices may take together, before the checkpoint is given up.
pub const PAUSE_TIME_MAX: Duration = Duration::from_secs(1);
/// Room for the device state that is made ready before it is needed, in bytes.
const DEVICE_STATE_BYTES_USUAL: usize = 1 << 20;
/// Requests that may wait for the thread: there is one at a time, as they need `&mut`, and one whose caller gave up.
const REQUESTS_QUEUED_MAX: usize = 2;

/// Why checkpoints can't be taken, or one failed.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs)]
pub enum CaptureError {
    #[error(transparent)]
    Track(#[from] TrackError),
    #[error("could not make room for the copies of the guest's memory: {source}; free some of the host's memory")]
    Room { source: io::Error },
    #[error("the guest does not run ({state:?}), so it has no checkpoint; it was left so")]
    NotRunning { state: RunState },
    #[error("the guest did not stop, or not save its devices: {0}; it was let go on")]
    Qmp(#[from] QmpError),
    #[error(transparent)]
    Pass(#[from] PassError),
    #[error("could not read the device state: {source}")]
    ReadState { source: io::Error },
    #[error("QEMU saved no proper device state: {0}")]
    State(#[from] StateError),
    #[error(
        "what belongs to the checkpoint beside memory and devices was not ready for it: {source}; the guest was let go on"
    )]
    AtStop { source: io::Error },
    #[error("the guest had written more than could be copied in time; it was let go on after {stood_still:?}")]
    TooMuch { stood_still: Duration },
    /// [`Capture::checkpoint`] tries again by itself.
    #[error("the guest was in the middle of a command for an IDE drive; it was let go on")]
    InIdeCommand,
    #[error("an earlier pass or checkpoint did not come to its end; start the capture anew, with the whole memory")]
    Incomplete,
}

/// A checkpoint that was not taken.
#[derive(Debug, thiserror::Error)]
#[error("{error}")]
pub struct NotTaken {
    /// Why.
    #[source]
    pub error: CaptureError,
    /// The buffer, if no page was lost: the next checkpoint goes on with it as it is, and is as good as this one would
    /// have been. Without it the capture is of no use any more.
    pub epoch: Option<Box<EpochBuffer>>,
}

/// What a checkpoint is made of.
pub struct EpochBuffer {
    /// Written pages.
    pub pages: Staging,
    /// All devices, as QEMU saves them.
    pub device_state: Vec<u8>,
}

impl fmt::Debug for EpochBuffer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { pages, device_state } = self;
        write!(f, "{pages:?} and {} bytes of device state", device_state.len())
    }
}

impl EpochBuffer {
    /// Forgets what is in it, and keeps its room for a later epoch.
    pub fn clear(&mut self) {
        self.pages.clear();
        self.device_state.clear();
    }
}

/// Where the time of a pause went. Each from the instant at which the commands were written.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
#[allow(missing_docs)]
pub struct PauseTimes {
    pub stopped: Duration,
    /// The pass beside the saving of devices is over.
    pub copied: Duration,
    pub devices_saved: Duration,
    pub last_pass: Duration,
    /// QEMU said that the guest runs: the whole pause, and a little more. A direct pause takes its last step from the one before.
    pub running: Duration,
}

/// A checkpoint that was taken.
#[derive(Debug)]
pub struct Checkpoint {
    /// Its content.
    pub epoch: EpochBuffer,
    /// Pages copied in the pause.
    pub pause_pages: u32,
    /// Written pages were looked for in the pause: not if QEMU had no page fault since the pass right before it.
    pub looked: bool,
    /// How long the guest stood still.
    pub times: PauseTimes,
    /// When it was stopped: what its clock shows in the checkpoint was right then.
    pub stopped_at: Instant,
}

type Answer<T, E> = oneshot::Sender<Result<T, E>>;

/// Done while the guest stands still, its disks drained, once it is sure that the checkpoint has all pages: marks the end of the epoch
/// wherever else something of the guest passes. It must be quick, as it is part of the pause.
pub type AtStop = Arc<dyn Fn() -> io::Result<()> + Send + Sync>;

/// Is told of each pause, on the capture's thread. QEMU waits for its disks when it stops a guest, so their server must know.
pub trait AroundPause: Send + fmt::Debug {
    /// The guest still runs. This may block until a pause can be short.
    fn before(&mut self);
    /// QEMU has been told to stop the guest.
    fn stopping(&mut self);
    /// The pause is over, or did not come about. Follows each call of [`Self::before`].
    fn after(&mut self);
}

/// What the guest does after a checkpoint that was taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Afterwards {
    Runs,
    StaysStopped,
}

enum Request {
    Around(Box<dyn AroundPause>, Answer<(), CaptureError>),
    Precopy(EpochBuffer, Answer<(EpochBuffer, PassReport), CaptureError>),
    PrecopyStanding(EpochBuffer, PartlyDone, Duration, Answer<(EpochBuffer, PartlyDone, PassReport), CaptureError>),
    Brake(Duration, Answer<(), CaptureError>),
    Checkpoint(EpochBuffer, Option<Duration>, AtStop, Afterwards, Answer<Checkpoint, NotTaken>),
}

/// Takes checkpoints of one guest. Nobody else may stop it or let it go on meanwhile.
#[derive(Debug)]
pub struct Capture {
    requests: SyncSender<(PauseWay, Request)>,
    tracker: Arc<RamTracker>,
    threads: usize,
    afterwards: Afterwards,
    takes_calls: bool,
    way: PauseWay,
}

impl Capture {
    /// Begins with a guest that was started with [`crate::Memory::Tracked`]. From here on its writes are noted, so the
    /// whole memory ([`Self::tracker`]) is to be copied after this, once. `threads` copy. Blocks for some milliseconds.
    ///
    /// # Errors
    /// The memory can't be tracked, or QEMU does not answer.
    pub fn start(guest: &Guest, threads: usize) -> Result<Self, CaptureError> {
        let tracker = Arc::new(RamTracker::open(guest.pid())?);
        if let Err(error) = ev_sockets::enlarge(guest.pid(), ev_sockets::Sockets::Named(b"nic-"), NIC_SEND_BYTES) {
            tracing::warn!(%error, "could not enlarge QEMU's network buffers; a checkpoint can drop frames of the guest");
        }
        let commands = Commands::connect(guest, tracker.memory())?;
        let calls = tracker.memory().pause_socket().and_then(|socket| {
            let calls = Calls::open(guest.pid(), socket);
            calls.inspect_err(|error| tracing::warn!(%error, "could not get QEMU's socket for direct pauses")).ok()
        });
        let takes_calls = calls.is_some();
        let checkpointer = Checkpointer::new(commands, calls, Arc::clone(&tracker));
        let (requests, receiver) = sync_channel(REQUESTS_QUEUED_MAX);
        std::thread::Builder::new()
            .name("checkpoint".to_owned())
            .spawn(move || serve(checkpointer, &receiver))
            .map_err(|source| CaptureError::Room { source })?;
        Ok(Self { requests, tracker, threads, afterwards: Afterwards::Runs, takes_calls, way: PauseWay::Qmp })
    }

    /// Chooses how later pauses are made, and returns the way that they will take. At first that is QMP, and it stays so if this QEMU
    /// takes no direct calls. Ask for them only if its [`super::Build`] has passed the self-test.
    pub fn set_way(&mut self, wanted: PauseWay) -> PauseWay {
        self.way = if self.takes_calls { wanted } else { PauseWay::Qmp };
        self.way
    }

    /// The memory, for its layout and for copying it as a whole.
    #[must_use]
    pub fn tracker(&self) -> &Arc<RamTracker> {
        &self.tracker
    }

    /// Room for one epoch. Two are needed for shipping one while the next is filled.
    ///
    /// # Errors
    /// No room.
    pub fn buffer(&self) -> Result<EpochBuffer, CaptureError> {
        let layout = self.tracker.memory().layout();
        let pages = Staging::new(&layout, self.threads).map_err(|source| CaptureError::Room { source })?;
        Ok(EpochBuffer { pages, device_state: Vec::with_capacity(DEVICE_STATE_BYTES_USUAL) })
    }

    /// Tells `around` of all later pauses.
    ///
    /// # Errors
    /// The capture is of no use any more.
    pub async fn around_pauses(&mut self, around: Box<dyn AroundPause>) -> Result<(), CaptureError> {
        self.ask(|answer| Request::Around(around, answer)).await.ok_or(CaptureError::Incomplete)?
    }

    /// A pass while the guest runs, so that the pause finds less.
    ///
    /// # Errors
    /// Pages were lost; see [`CaptureError::Incomplete`]. So they are if the future is dropped.
    pub async fn precopy(&mut self, epoch: EpochBuffer) -> Result<(EpochBuffer, PassReport), CaptureError> {
        self.ask(|answer| Request::Precopy(epoch, answer)).await.ok_or(CaptureError::Incomplete)?
    }

    /// Goes on with a pass in parts: as much as can be copied while the guest stands still for about `time`, so that pages are found
    /// faster than they are written. [`RamTracker::is_over`] tells when all was looked at.
    ///
    /// # Errors
    /// As of [`Self::precopy`], or the guest did not run, or did not stop in time.
    pub async fn precopy_standing(
        &mut self,
        epoch: EpochBuffer,
        at: PartlyDone,
        time: Duration,
    ) -> Result<(EpochBuffer, PartlyDone, PassReport), CaptureError> {
        self.ask(|answer| Request::PrecopyStanding(epoch, at, time, answer)).await.ok_or(CaptureError::Incomplete)?
    }

    /// Lets the guest stand still for `time`, and go on.
    ///
    /// # Errors
    /// It did not run, or did not stop in time.
    pub async fn brake(&mut self, time: Duration) -> Result<(), CaptureError> {
        self.ask(|answer| Request::Brake(time, answer)).await.ok_or(CaptureError::Incomplete)?
    }

    /// Stops the guest, takes the checkpoint, calls `at_stop`, and lets the guest go on. If the guest has rested since the begin of a
    /// [`Self::precopy`] right before, the pause doesn't depend on the size of its memory. With more pages than can be copied within
    /// `copying_max` it is let go on as if nothing had been, and [`Self::precopy_standing`] has to come before the next attempt.
    ///
    /// # Errors
    /// The guest did not run, or did not stop in time, or `at_stop` failed, or there was too much to copy; see [`NotTaken`]. If the
    /// future is dropped, pages are lost.
    pub async fn checkpoint(
        &mut self,
        epoch: EpochBuffer,
        copying_max: Option<Duration>,
        at_stop: AtStop,
    ) -> Result<Checkpoint, NotTaken> {
        let gone = || NotTaken { error: CaptureError::Incomplete, epoch: None };
        let request = |answer| Request::Checkpoint(epoch, copying_max, at_stop, self.afterwards, answer);
        self.ask(request).await.ok_or_else(gone)?
    }

    /// The next checkpoint that is taken leaves the guest stopped, also when this capture is dropped. The caller must resume or end it.
    /// That pause flushes the guest's disks.
    pub fn make_next_the_last(&mut self) {
        self.afterwards = Afterwards::StaysStopped;
    }

    /// `None`: the thread is gone, or still busy with what nobody waits for.
    async fn ask<T, E>(&self, request: impl FnOnce(Answer<T, E>) -> Request) -> Option<Result<T, E>> {
        let (answer, answered) = oneshot::channel();
        let way = if self.afterwards == Afterwards::Runs { self.way } else { PauseWay::Qmp };
        self.requests.try_send((way, request(answer))).ok()?;
        answered.await.ok()
    }
}

fn serve(mut checkpointer: Checkpointer, requests: &Receiver<(PauseWay, Request)>) {
    DirectQmp::prepare_thread();
    while let Ok((way, request)) = requests.recv() {
        checkpointer.set_way(way);
        let pauses = !matches!(request, Request::Around(..) | Request::Precopy(..));
        let heard = match request {
            Request::Around(around, answer) => {
                checkpointer.set_around(around);
                answer.send(Ok(())).is_ok()
            }
            Request::Precopy(mut epoch, answer) => {
                let report = checkpointer.precopy(&mut epoch);
                answer.send(report.map(|report| (epoch, report))).is_ok()
            }
            Request::PrecopyStanding(mut epoch, mut at, time, answer) => {
                let report = checkpointer.precopy_standing(&mut epoch, &mut at, time);
                answer.send(report.map(|report| (epoch, at, report))).is_ok()
            }
            // Nothing is lost by it.
            Request::Brake(time, answer) => {
                let _ = answer.send(checkpointer.brake(time));
                true
            }
            Request::Checkpoint(epoch, copying_max, at_stop, afterwards, answer) => {
                answer.send(checkpointer.checkpoint(epoch, copying_max, &at_stop, afterwards)).is_ok()
            }
        };
        if !heard {
            checkpointer.lost();
        }
        if pauses {
            // The next pause meets an error again.
            let _ = checkpointer.be_ready();
        }
    }
    checkpointer.into_commands().end();
}
