//! The pump's thread. It waits until frames arrive, held frames may leave, or the pump must end. Each time, it moves a
//! batch of frames.

use std::io;
use std::os::fd::{AsFd, OwnedFd};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use ev_types::ids::MacAddress;
use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::io::Errno;

use super::counters::{Shared, add};
use super::kept::{GATE_TIME_MAX, KeptFrames, Stage};
use super::link::{Link, Lost, QemuEnd};
use super::outbound::Outbound;
use super::stream::READ_BYTES_MAX;
use super::{FrameFilter, NicPumpSpec};
use crate::frame::{FRAME_BYTES_MAX, Frame};
use crate::hold::OutputHold;
use crate::learned::Learned;
use crate::tap::Tap;

/// Most frames that are read from the TAP before frames of the guest are carried again.
const BATCH_FRAMES_MAX: usize = 64;
/// Most held frames that leave before frames for the guest are carried again.
const LET_GO_FRAMES_MAX: usize = 1024;
/// Pause between two attempts to connect to QEMU. It is short, so that a guest has its network soon after its start.
const CONNECT_INTERVAL: Duration = Duration::from_millis(50);
/// How often the gate is asked after a takeover, until it is open.
const GATE_INTERVAL: Duration = Duration::from_millis(1);
/// Pause after an error that can repeat at once, so that the thread does not keep a processor busy.
const TROUBLE_PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Pump {
    name: String,
    socket: PathBuf,
    connect_now: fn(&Path) -> io::Result<QemuEnd>,
    /// The log already says that another process listens on the socket.
    warned: bool,
    tap: Tap,
    mac: MacAddress,
    shared: Arc<Shared>,
    orders: Orders,
    qemu: Option<Link>,
    next_connect: Instant,
    outbound: Outbound,
    hold: Arc<OutputHold>,
    filter: FrameFilter,
    learned: Learned,
    frame: Box<[u8]>,
    stage: Stage,
    kept: KeptFrames,
}

/// Descriptors by which other threads wake the pump's thread.
pub(super) struct Orders {
    /// Readable when the pump must end.
    pub end: Arc<OwnedFd>,
    /// Readable when held frames may be able to leave, or must be dropped.
    pub verdicts: Arc<OwnedFd>,
    /// Looked at when `verdicts` was readable.
    pub stages: Receiver<Stage>,
}

/// The reasons for which the thread has woken up.
struct Ready {
    end: bool,
    verdicts: bool,
    tap: bool,
    qemu_read: bool,
    qemu_write: bool,
}

impl Pump {
    pub(super) fn new(spec: NicPumpSpec, shared: Arc<Shared>, orders: Orders, stage: Stage) -> Self {
        let NicPumpSpec { name, socket, connect, tap, mac, gate, hold, filter } = spec;
        let outbound = Outbound::new(tap.clone(), gate, Arc::clone(&hold), Arc::clone(&shared));
        Self {
            name,
            socket,
            connect_now: connect,
            warned: false,
            tap,
            mac,
            shared,
            orders,
            qemu: None,
            next_connect: Instant::now(),
            outbound,
            hold,
            filter,
            learned: Learned::default(),
            frame: vec![0; FRAME_BYTES_MAX].into_boxed_slice(),
            stage,
            kept: KeptFrames::default(),
        }
    }

    pub(super) fn run(mut self) {
        loop {
            if self.qemu.is_none() && !matches!(self.stage, Stage::Keeping) {
                self.connect();
            }
            self.deliver();
            let ready = match self.wait() {
                Ok(ready) => ready,
                Err(error) => {
                    tracing::error!(nic = self.name, %error, "could not wait for frames");
                    std::thread::sleep(TROUBLE_PAUSE);
                    continue;
                }
            };
            if ready.end {
                return;
            }
            if ready.verdicts {
                self.hear_verdicts();
                if let Some(stage) = self.orders.stages.try_iter().last() {
                    self.stage = stage;
                }
            }
            self.outbound.let_go(LET_GO_FRAMES_MAX);
            if ready.qemu_read {
                self.carry_out();
            }
            if ready.tap {
                self.carry_in();
            }
            if ready.tap || ready.qemu_write {
                self.hand_over();
            }
        }
    }

    /// After a takeover: ends the keeping when the guest's answers can leave, and passes the kept frames on.
    fn deliver(&mut self) {
        if let Stage::Delivering(began, continued) = &self.stage
            && (self.qemu.is_some() && self.outbound.is_gate_open() || began.elapsed() >= GATE_TIME_MAX)
        {
            let last = continued.last_frames.iter().map(|packed| Frame::unpack(packed));
            let own = last.filter(|frame| frame.bytes.get(6..12) == Some(&self.mac.0));
            own.for_each(|frame| self.outbound.repeat(frame));
            // Without QEMU, they would be stale by the time that it is there.
            self.kept.forget_before(if self.qemu.is_some() { continued.since } else { Instant::now() });
            let arrived =
                continued.arrived.iter().filter(|packed| Frame::unpack(packed).bytes.starts_with(&self.mac.0));
            arrived.rev().for_each(|packed| self.kept.prepend(continued.since, packed));
            self.stage = Stage::Running;
        }
        while self.is_running()
            && self.has_room_in_qemu()
            && let Some(packed) = self.kept.pop()
        {
            pass_on(self.qemu.as_mut(), &self.shared, Frame::unpack(&packed));
        }
    }

    /// Without QEMU, there is always room: its frames are dropped.
    fn has_room_in_qemu(&self) -> bool {
        self.qemu.as_ref().is_none_or(Link::has_room)
    }

    fn is_running(&self) -> bool {
        matches!(self.stage, Stage::Running)
    }

    fn wait(&self) -> io::Result<Ready> {
        let mut qemu_flags = PollFlags::empty();
        // If there is no room to hold more frames, the pump does not read from QEMU, and frames wait there.
        qemu_flags.set(PollFlags::IN, self.is_running() && self.outbound.has_room(READ_BYTES_MAX));
        qemu_flags.set(PollFlags::OUT, self.qemu.as_ref().is_some_and(Link::has_waiting));
        // If QEMU does not read, frames wait in the TAP's queue.
        let tap_flags = if self.has_room_in_qemu() { PollFlags::IN } else { PollFlags::empty() };
        let mut fds = vec![
            PollFd::new(&*self.orders.end, PollFlags::IN),
            PollFd::new(&*self.orders.verdicts, PollFlags::IN),
            PollFd::from_borrowed_fd(self.tap.fd(), tap_flags),
        ];
        // Even without flags, `poll` returns at once if QEMU has closed the socket. So the socket is left out while
        // there is no room for the last frames of that QEMU.
        let asked = self.qemu.as_ref().filter(|_| !qemu_flags.is_empty());
        fds.extend(asked.map(|qemu| PollFd::new(qemu, qemu_flags)));
        let timeout = match &self.qemu {
            _ if self.outbound.can_let_go() => Some(Duration::ZERO),
            _ if matches!(self.stage, Stage::Delivering(..)) => Some(GATE_INTERVAL),
            _ if matches!(self.stage, Stage::Keeping) => None,
            Some(_) => None,
            None => Some(self.next_connect.saturating_duration_since(Instant::now())),
        };
        let timeout = timeout.map(Timespec::try_from).transpose().map_err(io::Error::other)?;
        match poll(&mut fds, timeout.as_ref()) {
            Ok(_) | Err(Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let has = |index: usize, flags: PollFlags| fds.get(index).is_some_and(|fd| fd.revents().intersects(flags));
        let lost = PollFlags::HUP | PollFlags::ERR;
        if has(2, PollFlags::ERR) {
            // The device is down, or somebody has removed it. Without a pause, `poll` would return again at once.
            std::thread::sleep(TROUBLE_PAUSE);
        }
        Ok(Ready {
            end: has(0, PollFlags::IN),
            verdicts: has(1, PollFlags::IN),
            tap: has(2, PollFlags::IN),
            qemu_read: qemu_flags.contains(PollFlags::IN) && has(3, PollFlags::IN | lost),
            qemu_write: has(3, PollFlags::OUT | lost),
        })
    }

    /// Resets the eventfd. This must happen before the pump asks which frames may leave. Then a later change wakes the
    /// thread again.
    fn hear_verdicts(&self) {
        if let Err(error) = rustix::io::read(&*self.orders.verdicts, &mut [0_u8; 8])
            && error != Errno::AGAIN
        {
            tracing::debug!(nic = self.name, %error, "could not reset the eventfd for held frames");
        }
    }

    fn connect(&mut self) {
        if Instant::now() < self.next_connect {
            return;
        }
        self.next_connect = Instant::now() + CONNECT_INTERVAL;
        match (self.connect_now)(&self.socket) {
            Ok(qemu) => {
                tracing::debug!(nic = self.name, "connected to QEMU");
                if let Err(error) = self.tap.set_offloads(matches!(qemu, QemuEnd::Packets(_))) {
                    tracing::warn!(nic = self.name, %error, "could not set the offloads of the TAP device");
                }
                self.qemu = Some(Link::new(qemu));
                add(&self.shared.connections, 1);
                self.shared.connected.store(true, Ordering::Relaxed);
            }
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied && !self.warned => {
                self.warned = true;
                tracing::error!(nic = self.name, %error, "could not connect the NIC; restart the VM from a trusted state");
            }
            // QEMU has not started yet, or has ended.
            Err(error) => tracing::trace!(nic = self.name, %error, "could not connect to QEMU"),
        }
    }

    fn disconnect(&mut self) {
        self.qemu = None;
        self.kept = KeptFrames::default();
        self.shared.connected.store(false, Ordering::Relaxed);
        tracing::debug!(nic = self.name, "lost the connection to QEMU");
    }

    /// Reads a batch of frames from QEMU, and passes them on to the network.
    fn carry_out(&mut self) {
        let Some(qemu) = &mut self.qemu else { return };
        let read = qemu.read(|frame| {
            // First, because the host announces the addresses that it has learned.
            if !(self.filter)(frame.bytes) {
                return;
            }
            if self.learned.note_sent(self.mac, frame.bytes) {
                self.shared.set_learned(self.learned.addresses());
            }
            self.outbound.take(frame);
        });
        if let Err(Lost) = read {
            self.disconnect();
        }
    }

    /// Reads a batch of frames from the TAP, for QEMU.
    fn carry_in(&mut self) {
        for _ in 0..BATCH_FRAMES_MAX {
            if !self.has_room_in_qemu() {
                return;
            }
            let bytes = match rustix::io::read(self.tap.fd().as_fd(), &mut *self.frame) {
                Ok(bytes) => bytes,
                // The queue is empty, or the device is down. `wait` pauses if the device is down.
                Err(_) => return,
            };
            let frame = Frame::unpack(&self.frame[..bytes]);
            if self.learned.note_received(self.mac, frame.bytes) {
                self.shared.set_learned(self.learned.addresses());
            }
            let is_for_guest = frame.bytes.starts_with(&self.mac.0);
            if is_for_guest {
                self.hold.arrived(frame);
            }
            if self.is_running() && self.kept.is_empty() {
                pass_on(self.qemu.as_mut(), &self.shared, frame);
            } else if is_for_guest {
                self.kept.push(Instant::now(), frame);
            }
        }
    }

    fn hand_over(&mut self) {
        if let Some(Err(Lost)) = self.qemu.as_mut().map(Link::flush) {
            self.disconnect();
        }
    }
}

fn pass_on(qemu: Option<&mut Link>, shared: &Shared, frame: Frame<'_>) {
    if qemu.is_some_and(|qemu| qemu.push(frame)) {
        add(&shared.received_frames, 1);
        add(&shared.received_bytes, frame.bytes.len());
    } else {
        add(&shared.dropped_to_guest, 1);
    }
}
