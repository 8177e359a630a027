//! What a pause needs from QEMU, in either of two ways.

use std::time::Instant;

use super::capture::CaptureError;
use crate::qmp::QmpError;
use crate::ram::GuestMemory;

/// How a guest is stopped, and its devices are saved.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseWay {
    /// By commands of QMP. Each pause flushes the guest's disks.
    Qmp,
    /// By direct calls of the preloaded library (ADR 90). No pause flushes a disk, and QEMU sends no event for it.
    Direct,
}

/// What an order to stop has found.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Stop {
    Stopped,
    /// The guest did not run, and is left as it is.
    NotRunning,
}

/// The steps of a pause, in their order. After [`Self::begin_stop`], either [`Self::resume`] or [`Self::stay`] must follow, unless
/// the guest did not run. That holds after an error too: QEMU carries out an order that it has not answered in time.
pub(super) trait Control {
    /// Does what can be done while the guest runs.
    fn be_ready(&mut self) -> Result<(), QmpError>;
    fn begin_stop(&mut self) -> Result<(), QmpError>;
    fn end_stop(&mut self, deadline: Instant) -> Result<Stop, QmpError>;
    fn begin_save(&mut self, deadline: Instant) -> Result<(), QmpError>;
    fn end_save(&mut self) -> Result<(), QmpError>;
    /// Returns when the guest runs again. That may be a moment ahead, which is then estimated by the last pause.
    fn resume(&mut self) -> Result<Instant, QmpError>;
    fn stay(&mut self) -> Result<(), QmpError>;
    /// What the last save has left in the state file.
    fn read_state(&self, memory: &GuestMemory, into: &mut Vec<u8>) -> Result<(), CaptureError>;
}
