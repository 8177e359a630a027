//! Carries frames between one NIC of a guest and its TAP. Each NIC has a thread for this.
//!
//! ```text
//!   guest ─ QEMU ══ stream socket ══► FrameReader ─► Outbound ─ gate? ─► TAP ─ bridge ─ network
//!                                                     │ ▲
//!                                                  HeldFrames (Level 3, until their epoch is complete)
//!   guest ─ QEMU ◄═ stream socket ═══ ToGuest ◄───────────────────────── TAP ─ bridge ─ network
//! ```
//!
//! On the stream socket (QEMU's `-netdev stream`), each frame begins with its length (u32, big endian). QEMU listens on
//! the socket. A NIC with offloads has a packet socket instead ([`QemuEnd`]). The pump reconnects whenever the connection is lost.

mod counters;
mod held;
mod kept;
mod link;
mod outbound;
mod stream;
mod thread;

use std::collections::BTreeSet;
use std::fmt;
use std::io;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{Sender, channel};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::Instant;

use ev_types::ids::MacAddress;
use rustix::event::EventfdFlags;

use crate::gate::FrameGate;
use crate::hold::OutputHold;
use crate::tap::Tap;
use counters::Shared;
use kept::Stage;

pub use counters::PumpCounters;
pub use held::HELD_BYTES_MAX;
pub use kept::Continued;
pub use link::QemuEnd;
pub use outbound::Outbound;

/// The settings of a pump.
pub struct NicPumpSpec {
    /// Name of the thread, such as `nic-0`.
    pub name: String,
    /// The socket on which QEMU listens. It need not exist yet, and can disappear and return.
    pub socket: PathBuf,
    /// Connects to the socket. Fails if a process other than the guest's QEMU listens there.
    ///
    /// It must not block, because a blocked thread can't be ended. QEMU accepts only one client, so another one would
    /// wait.
    pub connect: fn(&Path) -> io::Result<QemuEnd>,
    /// The host's end of the NIC.
    pub tap: Tap,
    /// The hardware address of the guest's NIC.
    pub mac: MacAddress,
    /// Decides whether frames may leave.
    pub gate: Arc<dyn FrameGate>,
    /// Decides which frames wait for their epoch. All NICs of a guest share it.
    pub hold: Arc<OutputHold>,
    /// Decides whether a frame of the guest is taken at all.
    pub filter: FrameFilter,
}

/// Says whether the addresses in a frame are the guest's own.
pub type FrameFilter = Box<dyn Fn(&[u8]) -> bool + Send>;

/// A running pump. When it is dropped, its thread is ended before `drop` returns. So no frame leaves after that.
pub struct NicPump {
    shared: Arc<Shared>,
    end: Arc<OwnedFd>,
    verdicts: Arc<OwnedFd>,
    stages: Sender<Stage>,
    thread: Option<JoinHandle<()>>,
}

impl fmt::Debug for NicPump {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("NicPump").field("counters", &self.counters()).finish_non_exhaustive()
    }
}

impl NicPump {
    /// Starts the thread.
    ///
    /// # Errors
    /// The kernel gives no thread or no descriptor.
    pub fn start(spec: NicPumpSpec) -> io::Result<Self> {
        Self::start_at(spec, Stage::Running)
    }

    /// Starts the thread on a standby. It sends nothing, and keeps the frames that arrive for the guest. At a takeover, call
    /// [`Self::connect`] and then [`Self::deliver`].
    ///
    /// # Errors
    /// The kernel gives no thread or no descriptor.
    pub fn start_keeping(spec: NicPumpSpec) -> io::Result<Self> {
        Self::start_at(spec, Stage::Keeping)
    }

    /// Connects to the QEMU that is about to continue the guest.
    pub fn connect(&self) {
        self.advance(Stage::Connecting);
    }

    /// The guest runs. As soon as the gate is open, its last frames leave again, and it gets those that were kept.
    pub fn deliver(&self, continued: Continued) {
        self.advance(Stage::Delivering(Instant::now(), continued));
    }

    fn advance(&self, stage: Stage) {
        // Both fail only if the thread has ended, or is awake already.
        let _ = self.stages.send(stage);
        let _ = rustix::io::write(&self.verdicts, &1_u64.to_ne_bytes());
    }

    fn start_at(spec: NicPumpSpec, stage: Stage) -> io::Result<Self> {
        let shared = Arc::new(Shared { learned: Mutex::new(BTreeSet::new()), ..Shared::default() });
        let end = Arc::new(rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        let name = spec.name.clone();
        let verdicts = Arc::new(rustix::event::eventfd(0, EventfdFlags::CLOEXEC | EventfdFlags::NONBLOCK)?);
        spec.hold.register(&verdicts);
        let (stages, next_stages) = channel();
        let orders = thread::Orders { end: Arc::clone(&end), verdicts: Arc::clone(&verdicts), stages: next_stages };
        let pump = thread::Pump::new(spec, Arc::clone(&shared), orders, stage);
        let thread = std::thread::Builder::new().name(name).spawn(move || pump.run())?;
        Ok(Self { shared, end, verdicts, stages, thread: Some(thread) })
    }

    /// The number of frames and bytes that were carried, held or dropped.
    #[must_use]
    pub fn counters(&self) -> PumpCounters {
        self.shared.counters()
    }

    /// Addresses that the guest was seen to claim.
    #[must_use]
    pub fn learned(&self) -> BTreeSet<IpAddr> {
        self.shared.learned()
    }

    /// Whether QEMU is connected.
    #[must_use]
    pub fn is_connected(&self) -> bool {
        self.shared.is_connected()
    }
}

impl Drop for NicPump {
    fn drop(&mut self) {
        if let Err(error) = rustix::io::write(&self.end, &1_u64.to_ne_bytes()) {
            tracing::error!(%error, "could not end the thread of a NIC");
            return;
        }
        if let Some(thread) = self.thread.take()
            && thread.join().is_err()
        {
            tracing::error!("the thread of a NIC has panicked");
        }
    }
}
