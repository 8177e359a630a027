//! Sends a guest's frames to its TAP, or holds or drops them. No frame of a guest leaves the host in another way.

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Instant;

use crate::frame::Frame;
use crate::gate::FrameGate;
use crate::hold::{Direction, OutputHold, Verdict};
use crate::tap::Tap;

use super::counters::{Shared, add, subtract};
use super::held::{HeldFrame, HeldFrames};

/// Writes frames to the TAP, in the order in which the guest has sent them. Nothing else in the pump writes to the TAP.
///
/// If frames are not held, each frame leaves or is dropped at once, as the gate decides. If frames are held, each frame
/// waits until the standby has confirmed its epoch.
pub struct Outbound {
    tap: Tap,
    gate: Arc<dyn FrameGate>,
    hold: Arc<OutputHold>,
    held: HeldFrames,
    shared: Arc<Shared>,
}

impl Outbound {
    pub(super) fn new(tap: Tap, gate: Arc<dyn FrameGate>, hold: Arc<OutputHold>, shared: Arc<Shared>) -> Self {
        Self { tap, gate, hold, held: HeldFrames::default(), shared }
    }

    /// Sends, holds or drops a frame that was read from QEMU. If the frame must wait, there must be room for it.
    pub(super) fn take(&mut self, frame: Frame<'_>) {
        let turn = self.hold.turn_of_what_was_read();
        let verdict = self.hold.verdict(turn);
        // If earlier frames wait, this one must wait behind them.
        if verdict != Verdict::Wait && self.held.is_empty() {
            self.obey(verdict, frame);
            return self.hold.note_passed(Direction::FromGuest, frame);
        }
        self.held.push(HeldFrame { turn, since: Instant::now(), packed: frame.pack() });
        add(&self.shared.held_frames, 1);
        add(&self.shared.held_bytes, frame.bytes.len());
        self.hold.note_kept(frame.bytes.len());
        if verdict == Verdict::Wait {
            self.hold.note_waits(turn, frame);
        }
    }

    pub(super) fn is_gate_open(&self) -> bool {
        self.gate.is_open()
    }

    /// Sends a frame that the guest sent on its old host, as the gate decides. The checkpoint from which it continues includes the frame.
    pub(super) fn repeat(&self, frame: Frame<'_>) {
        self.obey(Verdict::AskGate, frame);
    }

    /// Whether there is room to hold the frames in this number of bytes from QEMU.
    pub(super) fn has_room(&self, read_bytes_max: usize) -> bool {
        self.held.has_room(read_bytes_max)
    }

    /// Whether the first held frame need not wait any more.
    pub(super) fn can_let_go(&self) -> bool {
        self.held.first().is_some_and(|frame| self.hold.verdict(frame.turn) != Verdict::Wait)
    }

    /// Sends or drops the held frames that need not wait any more, but at most `frames_max`.
    pub(super) fn let_go(&mut self, frames_max: usize) {
        let mut delays = Vec::new();
        for _ in 0..frames_max {
            let Some(verdict) = self.held.first().map(|frame| self.hold.verdict(frame.turn)) else { break };
            if verdict == Verdict::Wait {
                break;
            }
            let held = self.held.pop().expect("there is a first one");
            let frame = held.frame();
            subtract(&self.shared.held_frames, 1);
            subtract(&self.shared.held_bytes, frame.bytes.len());
            self.hold.note_gone(frame.bytes.len());
            self.obey(verdict, frame);
            if verdict == Verdict::Leave {
                delays.push(held.since.elapsed());
            }
        }
        if !delays.is_empty() {
            self.hold.note_delays(delays);
        }
    }

    fn obey(&self, verdict: Verdict, frame: Frame<'_>) {
        match verdict {
            Verdict::AskGate if self.gate.is_open() => self.let_out(frame),
            Verdict::AskGate => self.drop_one(&self.shared.dropped_gate_closed),
            Verdict::Leave => self.let_out(frame),
            Verdict::Wait => unreachable!("a frame that waits is kept"),
        }
    }

    fn let_out(&self, frame: Frame<'_>) {
        match self.tap.write(frame) {
            Ok(()) => {
                add(&self.shared.sent_frames, 1);
                add(&self.shared.sent_bytes, frame.bytes.len());
            }
            Err(error) => {
                // The device is down, or its queue is full. Guests must expect lost frames, as on any Ethernet.
                if error.kind() != io::ErrorKind::WouldBlock {
                    tracing::debug!(tap = self.tap.name(), %error, "could not write a frame to the TAP device");
                }
                self.drop_one(&self.shared.dropped_by_tap);
            }
        }
    }

    fn drop_one(&self, counter: &AtomicU64) {
        add(counter, 1);
    }
}

impl Drop for Outbound {
    /// Frames that still wait are dropped with the pump. So the hold must not count them any more.
    fn drop(&mut self) {
        while let Some(held) = self.held.pop() {
            self.hold.note_gone(held.frame().bytes.len());
        }
    }
}
