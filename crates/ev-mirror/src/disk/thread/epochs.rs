//! Checkpoints (Level 3) as the thread sees them: marks on the way out, staged data, and a replica's own NBD clients.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::SyncSender;

use ev_engines::checkpoint::{Epoch, Session};
use ev_engines::mirror::{Action, Health, Input, LocalIo, MarkRefusal, Message, OpId, ReplicaInput, Write, WriteKind};

use super::Thread;
use super::clients::Verdict;
use super::engine::Engine;
use crate::disk::epochs::MarkError;
use crate::disk::pauses::WhenDurable;
use crate::disk::staged::StagedShare;
use crate::gate::Gate;
use crate::link::codec::LinkVersion;

/// With so much queued for the partner while writing ahead, no more of the guest's requests are taken until it has got some. A partner
/// that takes nothing for as long as the partner timeout is given up with its link.
const AHEAD_QUEUE_BYTES_MAX: u64 = 64 << 20;
/// With so much written to all disks of the VM in one epoch, no more requests are taken until its pause. The standby holds back three epochs at most.
const EPOCH_BYTES_MAX: u64 = 64 << 20;
/// With so much staged for all disks of the VM, nothing more is received while decided epochs are being written, so that the active side waits instead of
/// losing its standby. Below the engine's own limit by more than one window of the link and one request.
const STAGED_PAUSE_BYTES: u64 = 192 << 20;

pub struct Epochs {
    /// For the handle: written ahead of the partner during this session.
    bytes_ahead: Arc<AtomicU64>,
    /// Written ahead of the partner since the last mark.
    epoch_bytes: u64,
    staged: StagedShare,
    /// Marks that the engine has not answered yet.
    marking: VecDeque<Marking>,
    catching_up: Option<SyncSender<Result<(), MarkError>>>,
    when_flushed: Vec<WhenDurable>,
}

impl Epochs {
    pub fn new(gate: &Arc<Gate>, bytes_ahead: Arc<AtomicU64>) -> Self {
        Self {
            bytes_ahead,
            epoch_bytes: 0,
            staged: StagedShare::new(gate),
            marking: VecDeque::new(),
            catching_up: None,
            when_flushed: Vec::new(),
        }
    }

    pub fn have_open_marks(&self) -> bool {
        !self.marking.is_empty()
    }
}

/// A mark on its way through the engine.
struct Marking {
    epoch: Epoch,
    marked: SyncSender<Result<(), MarkError>>,
}

impl Thread {
    pub fn mark_epoch(&mut self, session: Session, epoch: Epoch, marked: SyncSender<Result<(), MarkError>>) {
        let version = self.links.version();
        let refusal = match &self.engine {
            Engine::Coordinator(_) if !self.roles.is_set() => Some(MarkError::NotInStep),
            Engine::Coordinator(_) if version.is_some_and(|version| version < LinkVersion::EPOCHS) => {
                Some(MarkError::PartnerTooOld)
            }
            Engine::Coordinator(_) => None,
            Engine::Idle(_) | Engine::Replica(_) => Some(MarkError::NotInStep),
        };
        if let Some(refusal) = refusal {
            let _ = marked.try_send(Err(refusal));
            return;
        }
        self.epochs.marking.push_back(Marking { epoch, marked });
        self.coordinate(Input::MarkEpoch { session, epoch });
    }

    /// The engine has answered a mark, and it is queued on the link.
    pub fn marked(&mut self, outcome: Result<(), MarkRefusal>) {
        let Some(Marking { epoch, marked }) = self.epochs.marking.pop_front() else { return };
        let outcome = match outcome {
            Ok(()) if !self.links.is_connected() => Err(MarkError::NotInStep),
            Ok(()) => Ok(()),
            Err(MarkRefusal::NotInStep) => Err(MarkError::NotInStep),
            Err(MarkRefusal::Copying) => Err(MarkError::Copying),
            Err(MarkRefusal::OutOfOrder) => Err(MarkError::OutOfOrder),
        };
        if outcome.is_ok() && epoch == Epoch::FIRST {
            self.epochs.bytes_ahead.store(0, Ordering::Relaxed);
        }
        self.epochs.epoch_bytes = 0;
        // Before the answer: the next request of any disk must not wait for this epoch.
        self.share_staged();
        let _ = marked.try_send(outcome);
    }

    pub fn catch_up(&mut self, answer: SyncSender<Result<(), MarkError>>) {
        let version = self.links.version();
        self.epochs.catching_up = Some(answer);
        if matches!(self.engine, Engine::Coordinator(_))
            && self.roles.is_set()
            && version >= Some(LinkVersion::CATCH_UP)
        {
            self.coordinate(Input::CatchUp);
        } else {
            self.caught_up(false);
        }
    }

    pub fn caught_up(&mut self, ok: bool) {
        if let Some(answer) = self.epochs.catching_up.take() {
            let _ = answer.try_send(if ok { Ok(()) } else { Err(MarkError::NotInStep) });
        }
    }

    pub fn flush_epochs(&mut self, then: WhenDurable) {
        self.tell_replica(ReplicaInput::FlushEpochs);
        self.epochs.when_flushed.push(then);
    }

    /// A replica keeps its role until it has applied everything.
    pub fn tell_of_flushed_epochs(&mut self) {
        if !matches!(&self.engine, Engine::Replica(replica) if replica.is_applying()) {
            let ok = !self.engine.local().is_failed();
            self.epochs.when_flushed.drain(..).for_each(|then| then(ok));
        }
    }

    /// Marks that the engine of an old role will not answer.
    pub fn refuse_marks(&mut self) {
        self.caught_up(false);
        for Marking { marked, .. } in self.epochs.marking.drain(..) {
            let _ = marked.try_send(Err(MarkError::NotInStep));
        }
    }

    pub fn is_ahead(&self) -> bool {
        matches!(&self.engine, Engine::Coordinator(coordinator) if coordinator.ahead().is_some())
    }

    /// Counts what is sent to the partner ahead of its confirmation.
    pub fn count_ahead(&mut self, message: &Message) {
        if let Message::Write { write: Write { kind: WriteKind::Data, extent, .. }, .. } = message
            && self.is_ahead()
        {
            self.epochs.bytes_ahead.fetch_add(u64::from(extent.length), Ordering::Relaxed);
            self.epochs.epoch_bytes += u64::from(extent.length);
        }
    }

    /// Whether the guest has to wait, because the partner is too slow for what it writes ahead or could not hold more of this epoch.
    pub fn is_too_far_ahead(&self) -> bool {
        let Some(queued_bytes) = self.links.queued_bytes().filter(|_| self.is_ahead()) else { return false };
        // A pause waits for all requests, so they must be taken then.
        let is_epoch_full =
            self.epochs.epoch_bytes + self.epochs.staged.elsewhere() >= EPOCH_BYTES_MAX && self.pausing.is_running();
        is_epoch_full || queued_bytes > AHEAD_QUEUE_BYTES_MAX
    }

    /// Tells the other disks what this one holds back or has its partner hold back, and the engine what they do.
    pub fn share_staged(&mut self) {
        let own = match &self.engine {
            Engine::Replica(replica) => replica.staged_bytes(),
            Engine::Coordinator(_) if self.is_ahead() => self.epochs.epoch_bytes,
            Engine::Idle(_) | Engine::Coordinator(_) => 0,
        };
        let elsewhere = self.epochs.staged.set(own);
        if let Engine::Replica(replica) = &mut self.engine {
            replica.set_staged_elsewhere(elsewhere);
        }
    }

    /// Whether nothing more is to be received now: there will be room when what is decided is written.
    pub fn is_staging_full(&self) -> bool {
        matches!(&self.engine, Engine::Replica(replica)
            if replica.is_applying() && replica.staged_of_vm_bytes() > STAGED_PAUSE_BYTES)
    }

    pub fn tell_replica(&mut self, input: ReplicaInput) {
        if let Engine::Replica(replica) = &mut self.engine {
            replica.step(input, &mut self.actions);
        }
    }

    /// Moves data that the engine has staged to its own number at once: the next message may use the old one again.
    pub fn keep_staged(&mut self, first_action: usize) {
        if !matches!(self.engine, Engine::Replica(_)) {
            return;
        }
        for action in self.actions.split_off(first_action) {
            match action {
                Action::Stage { op, staged } => self.ops.stage(op, staged),
                other => self.actions.push(other),
            }
        }
    }

    /// A request of a replica's own client: a QEMU that waits to take over looks at its disk. The bytes are those of this host.
    pub fn serve_beside(&mut self, input: Input) {
        let local = self.engine.local();
        let readable = local.info().health == Health::Good && !local.is_failed();
        match input {
            Input::Read { op, extent } if readable => {
                self.actions.push(Action::Local { op, io: LocalIo::Read { extent } });
            }
            // It has written nothing; the AM, though, would want both replicas flushed.
            Input::Flush { op } => {
                self.conclude(op, if self.ops.is_of_guest(op) { Verdict::Done } else { Verdict::Failed });
            }
            Input::Read { op, .. } | Input::Write { op, .. } => self.actions.push(Action::Fail { op }),
            Input::LocalDone { .. }
            | Input::LocalLost
            | Input::LocalHashes { .. }
            | Input::Committed { .. }
            | Input::SuperblockStored { .. }
            | Input::LinkUp
            | Input::LinkDown
            | Input::Received(_)
            | Input::Record(_)
            | Input::Tick
            | Input::Verify { .. }
            | Input::MarkEpoch { .. }
            | Input::CatchUp
            | Input::EndAhead
            | Input::WasAhead
            | Input::NothingProposed(_)
            | Input::ReliedOn { .. }
            | Input::Room(_)
            | Input::Hold
            | Input::Snapshot { .. }
            | Input::Release
            | Input::Grown { .. }
            | Input::Tidy => {}
        }
    }

    /// A read of a replica's own client has ended.
    pub fn read_beside(&mut self, op: OpId, ok: bool) {
        let read = if ok { self.ops.take_read(op) } else { Verdict::Failed };
        self.conclude(op, read);
    }
}
