//! What the engines of both sides say to each other while a session is on. Never behind memory: a stream of its own.

use std::collections::BTreeSet;

use ev_engines::checkpoint::{Epoch, Session};
use ev_types::ids::DiskId;
use ev_types::time::Instant;
use ev_vm::ram::RamLayout;
use ev_wire::frame::FrameKind;
use serde::{Deserialize, Serialize};

/// A frame that carries a [`LaneMessage`].
pub const LANE: FrameKind = FrameKind(49);

/// Name and pages of each memory block, in the order in which the active side numbers their pages.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemoryShape(pub Vec<(String, u32)>);

impl From<&RamLayout> for MemoryShape {
    fn from(layout: &RamLayout) -> Self {
        Self(layout.blocks.iter().map(|block| (block.name.clone(), block.pages)).collect())
    }
}

/// Both directions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum LaneMessage {
    /// Active: from now on checkpoints of this session come. Answered by `Confirm` of [`Epoch::NONE`] once a QEMU waits, or by `Refuse`.
    Begin {
        session: Session,
        disks: Vec<DiskId>,
        shape: MemoryShape,
        /// Version of the active side's QEMU: an older one may not understand its device state.
        qemu: String,
        machine: String,
        /// Names of the guest's devices: the standby's QEMU must have the same. An older program sends none.
        #[serde(default)]
        devices: BTreeSet<String>,
        /// `kvm` or `tcg`: neither can load the state of the other. An older program does not send it.
        #[serde(default)]
        accelerator: Option<String>,
    },
    /// Active: a reading of its clock, several times a second.
    Clock { session: Session, reading: Instant },
    /// Active: it runs. Sent every 25 ms while the standby holds the memory, and not answered. An older program does not send it.
    Alive { session: Session },
    /// Active: when, by its clock, the guest was stopped for the checkpoint at the end of an epoch. Only the guest's own clock depends on it.
    Stopped { session: Session, epoch: Epoch, reading: Instant },
    /// Active: TCP frames that the guest sent in this epoch or before, each in Base64. The standby sends them again at a takeover.
    Frames { session: Session, epoch: Epoch, frames: Vec<String> },
    /// Active: the guest stays stopped after this epoch, and both replicas are alike. Answered by `Loaded` or `Refuse`.
    Load { session: Session, epoch: Epoch },
    /// Active: TCP frames of the stopped guest that no checkpoint has brought, and those that have arrived for it. Each in Base64.
    Stranded { session: Session, sent: Vec<String>, arrived: Vec<String> },
    /// Standby: the answer to `Clock` until a QEMU waits for this session, also before `Begin`. An older program does not send it.
    Preparing { session: Session },
    /// Standby, before its first `Confirm`: it knows `Load`, and its disks can catch up.
    CanClose { session: Session },
    /// Standby, before its first `Confirm`: it flushes its disks at a takeover, so pauses need not.
    FlushesAtTakeover { session: Session },
    /// Standby: its QEMU has loaded the guest.
    Loaded { session: Session },
    /// Active: the session is over.
    End { session: Session },
    /// Standby: it has decided this epoch. Repeated with each `Clock`, with the newest reading that it had.
    Confirm { session: Session, epoch: Epoch, echo: Instant },
    /// Standby: it can't go on with this session, and why, in words.
    Refuse { session: Session, why: String },
}
