//! Holds the guest's writes for a moment, so that a snapshot shows all disks of a VM at one instant.
//!
//! ```text
//!            Hold                no write is under way              Release, or HOLD_TIME_MAX has passed
//!   Free ────────────► Waiting ───────────────────────► Held ────────────────────────────────────────────► Free
//! ```
//! - *Waiting*: no write begins. Reads, flushes and the guest's processors continue.
//! - *Held*: the up-to-date replicas are equal, and have every acknowledged write. The snapshot is marked here, and by a message on the partner. The
//!   link keeps the order, so the writes may continue before the partner has seen the message.
//!
//! The caller marks a disk only after all disks of the VM are held. If a disk is released too early, its mark is refused, and the attempt has failed.
//!
//! A guest that writes ahead of the partner is not held. The pause of a checkpoint takes the place of the hold, and the mark comes right before the
//! end of the epoch.

use std::time::Duration;

use ev_types::time::Instant;

use super::super::acknowledge::Required;
use super::super::message::{Action, Message};
use super::super::snapshot::{SnapshotMark, SnapshotRefusal, Standstill};
use super::Coordinator;
use super::catch_up::CatchUp;
use super::copy::Copier;
use super::op::{Stage, Task};

/// The guest's writes are held for at most this time. They then continue, whatever the caller does.
pub const HOLD_TIME_MAX: Duration = Duration::from_millis(500);

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) enum Hold {
    #[default]
    Free,
    Waiting {
        since: Instant,
    },
    Held {
        since: Instant,
    },
}

impl Coordinator {
    /// Whether no write may begin.
    pub(super) fn holds_writes(&self) -> bool {
        self.hold != Hold::Free || self.catch_up != CatchUp::No
    }

    pub(super) fn hold(&mut self, out: &mut Vec<Action>) {
        self.release_hold(out);
        match self.hold_refusal() {
            Some(refusal) => out.push(Action::Held(Err(refusal))),
            None => self.hold = Hold::Waiting { since: self.now },
        }
    }

    fn hold_refusal(&self) -> Option<SnapshotRefusal> {
        if self.was_ahead() {
            Some(SnapshotRefusal::Ahead)
        } else if self.copier.as_ref().is_some_and(Copier::is_repair) {
            Some(SnapshotRefusal::Repairing)
        } else {
            None
        }
    }

    /// The writes continue. A hold that was not complete has failed.
    pub(super) fn release_hold(&mut self, out: &mut Vec<Action>) {
        if let Hold::Waiting { .. } = std::mem::take(&mut self.hold) {
            out.push(Action::Held(Err(SnapshotRefusal::Busy)));
        }
    }

    pub(super) fn advance_hold(&mut self, out: &mut Vec<Action>) {
        let (Hold::Waiting { since } | Hold::Held { since }) = self.hold else { return };
        if self.now.since(since) >= HOLD_TIME_MAX {
            self.release_hold(out);
        } else if matches!(self.hold, Hold::Waiting { .. }) && !self.is_being_written() {
            self.hold = Hold::Held { since };
            out.push(Action::Held(Ok(())));
        }
    }

    /// Whether something is under way that changes a replica that counts. A copy only changes one that does not.
    pub(super) fn is_being_written(&self) -> bool {
        let copies = self.copier.as_ref().is_some_and(Copier::is_copy);
        self.ops.values().any(|op| match op.task {
            Task::Write(_) | Task::Repair(_) => op.stage == Stage::Started,
            Task::CopyOut { .. } | Task::CopyIn { .. } => !copies,
            Task::Flush | Task::Trailing | Task::Settle | Task::Read(_) | Task::Chunk | Task::Control => false,
        })
    }

    /// Marks the snapshot on the replicas that are asked for, as far as they have everything that was acknowledged.
    pub(super) fn mark_snapshot(
        &mut self,
        mark: SnapshotMark,
        on: Required,
        during: Standstill,
        out: &mut Vec<Action>,
    ) {
        let stands_still = match during {
            Standstill::Hold => matches!(self.hold, Hold::Held { .. }) && !self.was_ahead(),
            Standstill::Pause => self.is_ahead(),
        };
        if !stands_still || self.is_being_written() {
            out.push(Action::SnapshotMarked(Err(SnapshotRefusal::Busy)));
            return;
        }
        let local_counts = self.record.is_some_and(|record| record.good.local) && !self.local.failed;
        let marked = Required { local: on.local && local_counts, partner: on.partner && self.partner.has_everything() };
        if marked.partner {
            out.push(Action::Send(Message::Snapshot(mark)));
        }
        if marked.local {
            out.push(Action::Snapshot(mark));
        }
        let any = marked.local || marked.partner;
        out.push(Action::SnapshotMarked(if any { Ok(marked) } else { Err(SnapshotRefusal::NoReplica) }));
    }
}
