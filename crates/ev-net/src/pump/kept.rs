//! On a standby: keeps the frames that arrive for the guest, until the guest continues here.
//!
//! A switch forgets the guest's address when the link of its host goes down, and then sends the guest's frames to all ports.
//!
//! ```text
//!   Keeping ── connect ──► Connecting ── deliver ──► Delivering ── the gate is open, or never opens ──► Running
//! ```

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::frame::Frame;
use crate::hold::is_tcp;

/// The pump can read a frame this much later than the old host has got it. Only TCP is sure to ignore a second copy.
const LATE_MAX: Duration = Duration::from_millis(100);
/// The oldest frames are dropped beyond this.
const BYTES_MAX: usize = 1 << 20;
/// Memory that a frame needs in addition to its own bytes (approximate).
const FRAME_COST_BYTES: usize = 64;
/// The gate opens with the first lease. A guest without one is paused after a second.
pub(super) const GATE_TIME_MAX: Duration = Duration::from_secs(1);

/// What a guest needs when it continues from a checkpoint.
#[derive(Debug, Clone)]
pub struct Continued {
    /// When the checkpoint was complete. The guest may have got earlier frames already.
    pub since: Instant,
    /// Frames of the guest that may not have left the old host, from [`crate::OutputHold::take_last_frames`].
    pub last_frames: Vec<Box<[u8]>>,
    /// Frames that reached the old host after the checkpoint, from [`crate::OutputHold::take_arrivals`].
    pub arrived: Vec<Box<[u8]>>,
}

/// What a pump does.
#[derive(Debug, Default)]
pub(super) enum Stage {
    /// It only keeps frames.
    Keeping,
    /// It also connects to QEMU, and reads nothing from it yet.
    Connecting,
    /// The guest runs since this instant. Its answers would be dropped until the gate opens.
    Delivering(Instant, Continued),
    #[default]
    Running,
}

#[derive(Debug, Default)]
pub(super) struct KeptFrames {
    frames: VecDeque<(Instant, Box<[u8]>)>,
    bytes: usize,
}

impl KeptFrames {
    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn push(&mut self, at: Instant, frame: Frame<'_>) {
        let packed = frame.pack();
        self.bytes += packed.len() + FRAME_COST_BYTES;
        self.frames.push_back((at, packed));
        while self.bytes > BYTES_MAX && self.pop().is_some() {}
    }

    /// Puts a packed frame before all others.
    pub(super) fn prepend(&mut self, at: Instant, packed: &[u8]) {
        self.bytes += packed.len() + FRAME_COST_BYTES;
        self.frames.push_front((at, packed.into()));
    }

    /// The oldest frame, packed.
    pub(super) fn pop(&mut self) -> Option<Box<[u8]>> {
        let (_, frame) = self.frames.pop_front()?;
        self.bytes -= frame.len() + FRAME_COST_BYTES;
        Some(frame)
    }

    /// Forgets the frames that the guest may have got before this instant.
    pub(super) fn forget_before(&mut self, since: Instant) {
        self.frames
            .retain(|(at, frame)| *at >= if is_tcp(Frame::unpack(frame).bytes) { since } else { since + LATE_MAX });
        self.bytes = self.frames.iter().map(|(_, frame)| frame.len() + FRAME_COST_BYTES).sum();
    }
}
