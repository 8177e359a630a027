//! The events that a keeper gets, and the actions with which it answers.

use crate::authority::{Authority, AuthorityChange};
use crate::ids::{DiskId, Generation, HostId};
use crate::report::EndCause;
use crate::time::Instant;
use crate::vm::Vm;
use std::time::Duration;

/// What happened.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A committed state of the VM, from the pool master's answer or from this host's copy of the pool state. Older ones
    /// than the newest known are ignored.
    Vm(Box<Vm>),
    /// The record of a VM whose other settings only a newer version understands: those known here stay.
    Record(Authority),
    /// The pool master says that the VM no longer exists.
    VmGone,
    /// The pool master answered a report that was sent at `asked_at`, with or without a lease.
    Directive {
        asked_at: Instant,
        lease: Option<Duration>,
    },
    /// At the start of this process, before anything else: QEMU was found alive, started under `since` by a process before.
    /// [`Generation::NONE`]: the marker is gone, so nobody knows which record this guest belongs to.
    Attached {
        since: Generation,
        paused: Paused,
    },
    /// QEMU runs the guest that [`Action::Start`] asked for.
    Started,
    /// QEMU could not be started, or ended (then `clean` says whether all replicas were flushed afterwards).
    Ended {
        cause: EndCause,
        clean: bool,
    },
    /// [`Action::Pause`] and [`Action::Resume`] have taken effect.
    PausedNow,
    ResumedNow,
    /// A disk can't go on under the present record (its acknowledgements wait).
    ReplicaLost {
        disk: DiskId,
        host: HostId,
    },
    /// A copy to this replica is complete and flushed.
    ReplicaGood {
        disk: DiskId,
        host: HostId,
    },
    /// Whether the guest has to wait for a disk of this host that failed, while the replicas on the other host work.
    OwnDisks {
        failed: bool,
    },
    /// The only good replica of a disk is on the other host, and lost writes that the guest knows of.
    DiskSetBack,
    /// (Level 3) The checkpoint engine's wishes. It repeats them as long as they hold.
    ///
    /// `host` has confirmed a complete checkpoint: it may go on from the guest's memory.
    MemoryHeld {
        host: HostId,
    },
    /// `host` was given up: what is held back waits for a record without it. Wins over [`Event::MemoryHeld`].
    StandbyLost {
        host: HostId,
    },
    /// The guest must continue on `host` now. That host's checkpoint covers all output that has left the guest.
    SwitchTo {
        host: HostId,
    },
    /// The guest is stopped, both replicas are alike, and `host` has loaded the guest.
    HandOver {
        host: HostId,
    },
    /// The checkpoints have ended with both replicas alike. Wins over [`Event::HandOver`].
    MemoryReleased,
    /// The answer to the last proposal; the record, if it changed, comes as [`Event::Vm`] or here.
    ProposalAnswered {
        record: Option<Authority>,
    },
    /// Time passed.
    Tick,
}

/// Whether an attached guest was found paused.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Paused {
    Yes,
    No,
}

/// What to do.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Tell each disk its role under this record.
    SetRoles {
        record: Authority,
        role: Role,
    },
    /// Write the marker durably, then start QEMU.
    Start {
        since: Generation,
    },
    /// (Level 3) Write the marker durably, then let the guest go on from the memory that this host held as standby. Answered
    /// like [`Action::Start`].
    Continue {
        since: Generation,
    },
    /// Ask the guest to power down (ACPI).
    PowerDown,
    Pause,
    Resume,
    /// Kill QEMU, then report [`Event::Ended`] with this cause.
    End {
        cause: EndCause,
    },
    /// Ask the pool master for a change of the record.
    Propose {
        seen: Generation,
        change: AuthorityChange,
    },
    /// Keep this record for the next process ([`super::Keeper::take_note`]), for as long as the host runs.
    NoteLastHost(Authority),
    /// Remove that note. If this fails, the proposal that follows must not be made.
    ForgetLastHost,
    /// Set the gate that acknowledgements and frames pass.
    Gate(Gate),
    /// This host has nothing to do with the VM any more: stop serving and exit.
    Leave,
}

/// The actions of one step in the order in which they are to be carried out: disks learn of a new record before anything else happens
/// under it.
#[must_use]
pub fn in_order(mut actions: Vec<Action>) -> Vec<Action> {
    actions.sort_by_key(|action| match action {
        Action::Gate(Gate::Closed) => 0,
        Action::SetRoles { .. } => 1,
        Action::Gate(_) => 2,
        Action::Start { .. }
        | Action::Continue { .. }
        | Action::PowerDown
        | Action::Pause
        | Action::Resume
        | Action::End { .. }
        | Action::NoteLastHost(_)
        | Action::ForgetLastHost
        | Action::Propose { .. } => 3,
        Action::Leave => 4,
    });
    actions
}

/// How far the gate is open.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Gate {
    Closed,
    OpenUntil(Instant),
    /// No other host can start the VM.
    Open,
}

/// What this host is for the VM's disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Role {
    /// Serves the guest and writes both replicas.
    Coordinator { partner: Option<HostId> },
    /// Holds a replica that the active host's AM writes.
    Replica { coordinator: Option<HostId> },
}
