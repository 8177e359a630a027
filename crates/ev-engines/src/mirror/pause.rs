//! Keeps the flushes of a device out of a guest's pauses (ADR 58).
//!
//! When QEMU stops a guest, it waits for all requests under way, and then for a flush of each disk.
//!
//! ```text
//!            settle                 no request is under way            stop
//!   Running ────────► Settling ─────────────────────────► Settled ─────────► Stopped ──┐
//!      ▲              answers are withheld, so the guest's requests run out            │ resume
//!      └───────────────────────────────────────────────────────────────────────────────┘
//! ```
//!
//! While the guest is stopped, a flush is answered before it is done. Such a flush is a *barrier*:
//! - No write that comes after the answer begins before the flush is done, on any disk of the VM. So a power failure leaves a state
//!   that the guest's own disks could have had.
//! - The caller holds the guest's frames until [`Pauses::durable`] says that all barriers are done.
//!
//! A write is never answered early, because it would be lost with this process.

#[cfg(test)]
mod tests;

use std::collections::BTreeSet;

use super::message::{OpId, Write};

/// What the disk's thread must do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PauseAction {
    /// Give the write to the coordinator.
    Write(OpId, Write),
    /// Give the flush to the coordinator.
    Flush(OpId),
    /// Answer the guest's flush now. The flush continues.
    AnswerEarly(OpId),
    /// Answer the guest's flush, and forget it. A barrier under way covers the same writes.
    Skip(OpId),
}

/// The state of the VM's other disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OtherDisks {
    HaveBarriers,
    HaveNone,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum Phase {
    #[default]
    Running,
    Settling,
    Settled,
    Stopped,
}

/// Orders the requests of one disk around pauses. The disk's thread owns it.
#[derive(Debug, Default)]
pub struct Pauses {
    phase: Phase,
    /// The guest's flushes that are under way and not answered.
    flushes: BTreeSet<OpId>,
    barriers: BTreeSet<OpId>,
    /// The newest flush, if no request has ended since it began.
    covering: Option<OpId>,
    /// Writes that wait for the barriers, in order.
    waiting: Vec<(OpId, Write)>,
    has_failed: bool,
}

impl Pauses {
    /// A pause is about to begin.
    pub fn settle(&mut self) {
        self.phase = Phase::Settling;
    }

    /// No request of the guest is under way. Returns whether the disk has just become ready for the pause.
    pub fn is_idle_now(&mut self) -> bool {
        let is_ready = self.phase == Phase::Settling && self.barriers.is_empty();
        if is_ready {
            self.phase = Phase::Settled;
        }
        is_ready
    }

    /// Whether no pause is being prepared or under way.
    #[must_use]
    pub fn is_running(&self) -> bool {
        self.phase == Phase::Running
    }

    /// Whether answers to the guest must wait.
    #[must_use]
    pub fn withholds_answers(&self) -> bool {
        matches!(self.phase, Phase::Settling | Phase::Settled)
    }

    /// The guest stops, and its frames are held. Flushes are answered early from now on.
    pub fn stop(&mut self, out: &mut Vec<PauseAction>) {
        self.phase = Phase::Stopped;
        for op in std::mem::take(&mut self.flushes) {
            self.barriers.insert(op);
            out.push(PauseAction::AnswerEarly(op));
        }
    }

    /// All requests are answered as usual again. Barriers stay until they are done.
    pub fn resume(&mut self) {
        self.phase = Phase::Running;
    }

    /// The guest asks for a write. [`Self::release`] begins it.
    pub fn write(&mut self, op: OpId, write: Write) {
        self.waiting.push((op, write));
    }

    /// Begins the waiting writes if no disk has a barrier. `others` is called only if the answer matters.
    pub fn release(&mut self, others: impl FnOnce() -> OtherDisks, out: &mut Vec<PauseAction>) {
        if !self.waiting.is_empty() && !self.has_barriers() && others() == OtherDisks::HaveNone {
            out.extend(self.waiting.drain(..).map(|(op, write)| PauseAction::Write(op, write)));
        }
    }

    /// The other disks must know this before the guest gets an early answer.
    #[must_use]
    pub fn has_barriers(&self) -> bool {
        !self.barriers.is_empty()
    }

    /// The guest asks for a flush. It need not cover waiting writes, because they are not answered.
    pub fn flush(&mut self, op: OpId, out: &mut Vec<PauseAction>) {
        if self.phase != Phase::Stopped {
            self.flushes.insert(op);
            self.covering = Some(op);
            out.push(PauseAction::Flush(op));
        } else if self.covering.is_some_and(|newest| self.barriers.contains(&newest)) {
            out.push(PauseAction::Skip(op));
        } else {
            self.barrier(op, out);
            out.push(PauseAction::AnswerEarly(op));
        }
    }

    /// Begins a flush that later writes wait for.
    pub fn barrier(&mut self, op: OpId, out: &mut Vec<PauseAction>) {
        self.barriers.insert(op);
        self.covering = Some(op);
        out.push(PauseAction::Flush(op));
    }

    /// The coordinator has ended a request of the guest, or a barrier.
    pub fn ended(&mut self, op: OpId, ok: bool) {
        if self.barriers.remove(&op) {
            self.has_failed |= !ok;
        } else if !self.flushes.remove(&op) {
            self.covering = None;
        }
    }

    /// Whether all flushes that were answered early have succeeded. `None`: some are still under way.
    #[must_use]
    pub fn durable(&self) -> Option<bool> {
        self.barriers.is_empty().then_some(!self.has_failed)
    }
}
