//! Output commit for frames (Level 3): notes to which epoch each frame of the guest belongs, and decides when the frame
//! may leave.
//!
//! ```text
//!             hold_from                  release_through(n)
//!   Free ───────────────────► Held ─────────────────────────► frames of epochs ≤ n leave
//!    ▲                         │
//!    └────────── free ─────────┘
//! ```
//!
//! Released frames leave without a valid lease, but only while the standby responds.
//!
//! The epochs of each session begin with low numbers again. So this file counts **turns**: a turn is the number of an
//! epoch, counted over all sessions. Frames of an earlier session therefore never count as frames of the present one. A
//! checkpoint of the present session includes everything that the guest did in earlier sessions. So a released turn
//! also releases all earlier turns.

mod clients;
mod delay;
mod last;
mod passing;

use std::fmt;
use std::os::fd::OwnedFd;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, Weak};
use std::time::Duration;

use ev_engines::checkpoint::Epoch;

use crate::frame::Frame;
use crate::gate::FrameGate;
pub use clients::WaitingClients;
use delay::Delays;
use last::Last;

pub(crate) use last::is_tcp;

pub use delay::{AddedDelay, DELAYS_MAX};
pub use passing::{Direction, Passing};

/// Number of an epoch, over all sessions.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Turn(u64);

impl Turn {
    /// The turn of frames that were read while nothing was held.
    const FREE: Self = Self(0);
}

/// The decision about a frame.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The frame leaves if the lease gate is open. Otherwise it is dropped.
    AskGate,
    /// The frame leaves, also without a valid lease. The standby has the frame's epoch, so no takeover can undo it.
    Leave,
    /// The frame waits. Either the standby does not have the frame's epoch yet, or the standby does not respond and may
    /// have taken over.
    Wait,
}

/// The frames that are held now.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Waiting {
    /// Number of frames of all NICs.
    pub frames: usize,
    /// Number of bytes in these frames.
    pub bytes: usize,
}

/// See [`OutputHold::watch`].
pub type OnFrame = Box<dyn Fn(Passing) + Send>;
type OnWaiting = Box<dyn Fn(Epoch) + Send + Sync>;

/// Holds back the frames of one guest. The Availability Manager says which epochs the standby has, and the pump of each
/// NIC asks what to do with its frames. At first, nothing is held.
#[derive(Default)]
pub struct OutputHold {
    /// The turn of frames that are read from QEMU now.
    running: AtomicU64,
    /// Frames of this turn and earlier ones may leave without a valid lease.
    released: AtomicU64,
    /// Frames of this turn and earlier ones are no longer held. They leave if the lease is valid.
    freed: AtomicU64,
    /// The newest turn for which `on_waiting` was called.
    told: AtomicU64,
    waiting_frames: AtomicUsize,
    waiting_bytes: AtomicUsize,
    control: Mutex<Control>,
    wakers: Mutex<Vec<Weak<OwnedFd>>>,
    on_waiting: OnceLock<OnWaiting>,
    while_heard: OnceLock<Box<dyn FrameGate>>,
    delays: Mutex<Delays>,
    last: Mutex<Last>,
    clients: Mutex<WaitingClients>,
    notes_arrivals: AtomicBool,
    arrivals: Mutex<Last>,
    is_watched: AtomicBool,
    on_frame: Mutex<Option<OnFrame>>,
}

/// The state that the Availability Manager changes. The pumps do not need it.
#[derive(Debug, Default)]
struct Control {
    mode: Mode,
    /// The newest turn before the present session began: `turn = base + epoch`.
    base: u64,
    /// The newest turn so far.
    newest: u64,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Mode {
    #[default]
    Free,
    Held,
}

impl Control {
    fn turn(&self, epoch: Epoch) -> u64 {
        self.base.saturating_add(epoch.0)
    }
}

impl fmt::Debug for OutputHold {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("OutputHold")
            .field("control", &*self.control())
            .field("waiting", &self.waiting())
            .finish_non_exhaustive()
    }
}

impl OutputHold {
    /// Creates a hold that lets all frames leave.
    #[must_use]
    pub fn new() -> Arc<Self> {
        Arc::new(Self::default())
    }

    /// Begins a new session with this epoch, and holds all frames that the guest sends from now on. Call this while the
    /// guest is paused at the end of the previous epoch.
    ///
    /// Frames that are still held from an earlier session leave with the first epoch that is released in the new
    /// session.
    pub fn hold_from(&self, epoch: Epoch) {
        let mut control = self.control();
        control.base = control.newest;
        control.mode = Mode::Held;
        self.run(&mut control, epoch);
    }

    /// Counts all frames that the guest sends from now on to this epoch. Call this while the guest is paused between
    /// the previous epoch and this one. Does nothing if frames are not held.
    pub fn advance_to(&self, epoch: Epoch) {
        let mut control = self.control();
        if control.mode == Mode::Held {
            self.run(&mut control, epoch);
        }
    }

    fn run(&self, control: &mut Control, epoch: Epoch) {
        let turn = control.turn(epoch);
        assert!(turn > control.base && turn >= control.newest, "epoch {epoch} after turn {}", control.newest);
        control.newest = turn;
        self.running.store(turn, Ordering::SeqCst);
    }

    /// Releases the frames of this epoch and all earlier ones, because the standby has these epochs. Does nothing if
    /// frames are not held.
    ///
    /// # Panics
    /// If the guest is still in this epoch, because the standby can't have it yet.
    pub fn release_through(&self, epoch: Epoch) {
        let control = self.control();
        if control.mode != Mode::Held || epoch == Epoch::NONE {
            return;
        }
        let turn = control.turn(epoch);
        assert!(turn < control.newest, "epoch {epoch} is released while the guest is in it");
        self.released.fetch_max(turn, Ordering::SeqCst);
        drop(control);
        self.wake();
    }

    /// Stops holding frames. Frames that are still held leave if the lease gate is open. Otherwise they are dropped.
    pub fn free(&self) {
        let mut control = self.control();
        control.mode = Mode::Free;
        self.notes_arrivals.store(false, Ordering::SeqCst);
        self.freed.store(control.newest, Ordering::SeqCst);
        self.running.store(Turn::FREE.0, Ordering::SeqCst);
        drop(control);
        self.wake();
    }

    /// Sets a callback that a pump's thread calls when the first frame of an epoch begins to wait. It is called once
    /// for each epoch, and must not block.
    ///
    /// # Panics
    /// If a callback was set before.
    pub fn on_waiting(&self, callback: impl Fn(Epoch) + Send + Sync + 'static) {
        let first = self.on_waiting.set(Box::new(callback)).is_ok();
        assert!(first, "on_waiting was called twice");
    }

    /// Lets released frames leave only while the gate `heard` is open. This gate is open while the standby responds.
    ///
    /// A host that was paused may have been replaced by the standby. If it then sent its frames, switches would send
    /// the guest's traffic to the wrong host. The gate is asked just before each frame leaves. When the gate opens
    /// again, call [`Self::look_again`].
    ///
    /// # Panics
    /// If a gate was set before.
    pub fn leave_while(&self, heard: impl FrameGate) {
        let first = self.while_heard.set(Box::new(heard)).is_ok();
        assert!(first, "leave_while was called twice");
    }

    /// Lets all pumps ask again whether their held frames may leave.
    pub fn look_again(&self) {
        if self.waiting().frames > 0 {
            self.wake();
        }
    }

    /// Whether frames that the guest sends now are held.
    #[must_use]
    pub fn is_held(&self) -> bool {
        self.control().mode == Mode::Held
    }

    /// Whether a frame of this epoch or a later one has begun to wait in the present session. The callback of
    /// [`Self::on_waiting`] was called for it.
    #[must_use]
    pub fn has_waited(&self, epoch: Epoch) -> bool {
        let control = self.control();
        control.mode == Mode::Held && self.told.load(Ordering::SeqCst) >= control.turn(epoch)
    }

    /// Copies of the newest TCP frames that the guest sent in this epoch or before. Each frame is returned once.
    #[must_use]
    pub fn take_last_frames(&self, epoch: Epoch) -> Vec<Box<[u8]>> {
        let turn = Turn(self.control().turn(epoch));
        self.last.lock().unwrap_or_else(PoisonError::into_inner).take_through(turn)
    }

    /// Keeps copies of the TCP frames that arrive for the guest, until [`Self::free`]. The guest is about to move, and would miss them.
    pub fn note_arrivals(&self) {
        self.take_arrivals();
        self.notes_arrivals.store(true, Ordering::SeqCst);
    }

    /// Removes the newest of these copies, and returns them packed.
    pub fn take_arrivals(&self) -> Vec<Box<[u8]>> {
        self.arrivals.lock().unwrap_or_else(PoisonError::into_inner).take_through(Turn::FREE)
    }

    /// Sets or removes a callback that a pump's thread calls for each frame of the guest that did not wait, and for each frame to the guest.
    /// It must not block.
    pub fn watch(&self, callback: Option<OnFrame>) {
        self.is_watched.store(callback.is_some(), Ordering::Relaxed);
        *self.on_frame.lock().unwrap_or_else(PoisonError::into_inner) = callback;
    }

    pub(crate) fn note_passed(&self, direction: Direction, frame: Frame<'_>) {
        if self.is_watched.load(Ordering::Relaxed)
            && let Some(callback) = &*self.on_frame.lock().unwrap_or_else(PoisonError::into_inner)
        {
            callback(Passing::of(direction, frame.bytes));
        }
    }

    pub(crate) fn arrived(&self, frame: Frame<'_>) {
        self.note_passed(Direction::ToGuest, frame);
        let turn = self.turn_of_what_was_read();
        if turn != Turn::FREE
            && let Some(connection) = Passing::of(Direction::ToGuest, frame.bytes).connection
        {
            self.clients.lock().unwrap_or_else(PoisonError::into_inner).asked(turn.0, connection);
        }
        if self.notes_arrivals.load(Ordering::Relaxed) {
            self.arrivals.lock().unwrap_or_else(PoisonError::into_inner).note(Turn::FREE, frame);
        }
    }

    /// The frames that are held now.
    #[must_use]
    pub fn waiting(&self) -> Waiting {
        Waiting {
            frames: self.waiting_frames.load(Ordering::Relaxed),
            bytes: self.waiting_bytes.load(Ordering::Relaxed),
        }
    }

    /// How many clients wait in the present epoch, or have waited in the one before.
    #[must_use]
    pub fn waiting_clients(&self) -> u32 {
        let count = self.clients.lock().unwrap_or_else(PoisonError::into_inner).count(self.turn_of_what_was_read().0);
        count.try_into().unwrap_or(u32::MAX)
    }

    /// How long the newest released frames were held. `None`: no frame was released yet.
    #[must_use]
    pub fn added_delay(&self) -> Option<AddedDelay> {
        self.delays.lock().unwrap_or_else(PoisonError::into_inner).summary()
    }

    /// The turn of frames that were just read from QEMU. Call this *after* the read.
    ///
    /// If it was called before the read, the guest could enter a new epoch in between. A frame of the new epoch would
    /// then count to the old one, and leave before its checkpoint is complete. After the read, a frame can only count
    /// to a later epoch than its own. Then it waits longer, which is safe.
    pub(crate) fn turn_of_what_was_read(&self) -> Turn {
        Turn(self.running.load(Ordering::SeqCst))
    }

    pub(crate) fn verdict(&self, turn: Turn) -> Verdict {
        let up_to = |limit: &AtomicU64| turn.0 <= limit.load(Ordering::SeqCst);
        if turn == Turn::FREE {
            Verdict::AskGate
        } else if up_to(&self.released) && self.while_heard.get().is_none_or(|heard| heard.is_open()) {
            Verdict::Leave
        } else if up_to(&self.freed) {
            Verdict::AskGate
        } else {
            Verdict::Wait
        }
    }

    /// Counts a frame that a pump has begun to hold.
    pub(crate) fn note_kept(&self, bytes: usize) {
        self.waiting_frames.fetch_add(1, Ordering::Relaxed);
        self.waiting_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Notes that a frame of this turn waits for its epoch. Calls the callback if the frame is the first one.
    pub(crate) fn note_waits(&self, turn: Turn, frame: Frame<'_>) {
        self.last.lock().unwrap_or_else(PoisonError::into_inner).note(turn, frame);
        let Passing { connection, .. } = Passing::of(Direction::FromGuest, frame.bytes);
        self.clients.lock().unwrap_or_else(PoisonError::into_inner).note(turn.0, connection);
        if self.told.fetch_max(turn.0, Ordering::SeqCst) < turn.0
            && let Some(callback) = self.on_waiting.get()
        {
            let base = self.control().base;
            // A frame of an earlier session leaves with the first checkpoint of the present session. No callback is
            // needed.
            if turn.0 > base {
                callback(Epoch(turn.0 - base));
            }
        }
    }

    /// Subtracts a frame that a pump no longer holds.
    pub(crate) fn note_gone(&self, bytes: usize) {
        self.waiting_frames.fetch_sub(1, Ordering::Relaxed);
        self.waiting_bytes.fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn note_delays(&self, delays: impl IntoIterator<Item = Duration>) {
        let mut kept = self.delays.lock().unwrap_or_else(PoisonError::into_inner);
        for delay in delays {
            kept.add(delay);
        }
    }

    /// Registers a pump's eventfd. It is written to when held frames may be able to leave. The pump ends this when it
    /// drops the eventfd.
    pub(crate) fn register(&self, waker: &Arc<OwnedFd>) {
        self.wakers.lock().unwrap_or_else(PoisonError::into_inner).push(Arc::downgrade(waker));
    }

    fn wake(&self) {
        let mut wakers = self.wakers.lock().unwrap_or_else(PoisonError::into_inner);
        wakers.retain(|waker| {
            let Some(waker) = waker.upgrade() else { return false };
            // Writing fails only if the eventfd has its highest number. Then the pump was woken already.
            if let Err(error) = rustix::io::write(&*waker, &1_u64.to_ne_bytes()) {
                tracing::debug!(%error, "could not wake the thread of a NIC");
            }
            true
        });
    }

    fn control(&self) -> MutexGuard<'_, Control> {
        self.control.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
