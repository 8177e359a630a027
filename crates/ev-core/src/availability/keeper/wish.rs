//! The changes of the record that a keeper has been asked to propose.

use crate::ids::{DiskId, HostId};

/// A change that a disk or the checkpoint engine asked for; the first in this order is proposed first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Wish {
    StandbyLost(HostId),
    Lost(DiskId, HostId),
    SwitchTo(HostId),
    MemoryReleased,
    HandOver(HostId),
    Good(DiskId, HostId),
    MemoryHeld(HostId),
}

impl Wish {
    /// Whether it would let `host` be made active.
    pub(super) fn counts_on(self, host: HostId) -> bool {
        match self {
            Self::SwitchTo(on) | Self::HandOver(on) | Self::Good(_, on) | Self::MemoryHeld(on) => on == host,
            Self::StandbyLost(_) | Self::Lost(..) | Self::MemoryReleased => false,
        }
    }
}
