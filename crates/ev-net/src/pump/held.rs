//! A queue of the frames of one NIC that wait for their epoch.

use std::collections::VecDeque;
use std::time::Instant;

use crate::frame::{FRAME_BYTES_MAX, Frame, OFFLOAD_BYTES};
use crate::hold::Turn;

/// Most memory for the waiting frames of one NIC. If there is no room for more frames, the pump stops reading from
/// QEMU. The frames then wait in the socket.
pub const HELD_BYTES_MAX: usize = 16 << 20;
/// Memory that a waiting frame needs in addition to its own bytes (approximate).
const FRAME_COST_BYTES: usize = 54 + OFFLOAD_BYTES;

pub(super) struct HeldFrame {
    pub turn: Turn,
    /// The time when the frame was read from QEMU.
    pub since: Instant,
    pub packed: Box<[u8]>,
}

impl HeldFrame {
    pub(super) fn frame(&self) -> Frame<'_> {
        Frame::unpack(&self.packed)
    }
}

#[derive(Default)]
pub(super) struct HeldFrames {
    frames: VecDeque<HeldFrame>,
    cost_bytes: usize,
}

fn cost(held: &HeldFrame) -> usize {
    held.frame().bytes.len() + FRAME_COST_BYTES
}

impl HeldFrames {
    /// Whether there is room for the frames in the next read from QEMU, whatever their size is.
    pub(super) fn has_room(&self, read_bytes_max: usize) -> bool {
        // Frames of one byte need the most memory. On the socket, each of them has 5 bytes with its length.
        let worst = read_bytes_max / 5 * (1 + FRAME_COST_BYTES) + FRAME_BYTES_MAX + FRAME_COST_BYTES;
        self.cost_bytes + worst <= HELD_BYTES_MAX
    }

    pub(super) fn is_empty(&self) -> bool {
        self.frames.is_empty()
    }

    pub(super) fn push(&mut self, frame: HeldFrame) {
        self.cost_bytes += cost(&frame);
        self.frames.push_back(frame);
    }

    pub(super) fn first(&self) -> Option<&HeldFrame> {
        self.frames.front()
    }

    pub(super) fn pop(&mut self) -> Option<HeldFrame> {
        let frame = self.frames.pop_front()?;
        self.cost_bytes -= cost(&frame);
        if self.frames.is_empty() {
            // Free the memory that a burst of frames has needed.
            self.frames.shrink_to(64);
        }
        Some(frame)
    }
}
