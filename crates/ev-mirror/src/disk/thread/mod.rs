//! The thread of one disk: it owns the NBD clients, the replica, its metadata and the partner's link, all around one io_uring.
//!
//! Each round: carry out what the engine asked for, hand all that is ready to the kernel in one system call, wait for
//! something to complete, tell the engine. No other thread touches any of it; the AM's handle sends commands.
//!
//! A panic here ends the process: the guest's I/O then waits for the next AM, which begins from the files.

mod clients;
mod command;
mod comparison;
mod engine;
mod epochs;
mod growth;
mod holes;
mod inline;
mod local;
mod lookout;
mod metadata;
mod ops;
mod partner;
mod pauses;
mod rest;
mod ring;
mod role;
mod room;
mod slots;
mod snapshots;
mod store;
mod telling;
mod tick;
mod trim;

use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::sync::mpsc::{Receiver, SyncSender, TryRecvError};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ev_engines::mirror::{Action, Input, Message, ReplicaInput};
use ev_types::report::DiskReport;
use ev_wire::lease::boot_time;

pub use self::command::Command;

use self::clients::{Clients, Verdict};
use self::comparison::Comparisons;
use self::engine::{Engine, Told};
use self::epochs::Epochs;
use self::growth::Growth;
use self::inline::Inline;
use self::local::Locals;
use self::lookout::Lookout;
use self::metadata::MetadataWrites;
use self::ops::{Ops, Origin};
use self::partner::Links;
use self::pauses::Pausing;
use self::rest::Rest;
use self::ring::{Completion, Ring, Tag};
use self::role::Roles;
use self::room::Shortage;
use self::snapshots::Snapshots;
use self::store::Store;
use self::telling::Telling;
use self::tick::Ticks;
use super::spec::{DiskEvent, DiskSpec, OpenError};
use crate::barriers::BarrierShare;
use crate::buffer::BufferPool;
use crate::gate::Gate;
use crate::pipe::Pipes;

/// How often the engine is told that time has passed and the report is brought up to date.
const TICK: Duration = Duration::from_millis(50);
/// While something waits for the gate, or for the AM to take events, it is looked at this often.
const GATE_LOOK: Duration = Duration::from_millis(5);

/// The thread's state. A part with the name of a file keeps its fields to that file.
pub struct Thread {
    spec: DiskSpec,
    gate: Arc<Gate>,
    commands: Receiver<Command>,
    wake: Arc<OwnedFd>,
    ring: Ring,
    pool: BufferPool,
    pipes: Pipes,
    store: Store,
    engine: Engine,
    actions: Vec<Action>,
    ops: Ops,
    locals: Locals,
    inline: Inline,
    shortage: Shortage,
    lookout: Lookout,
    metadata: MetadataWrites,
    clients: Clients,
    snapshots: Snapshots,
    pausing: Pausing,
    growth: Growth,
    rest: Rest,
    links: Links,
    roles: Roles,
    telling: Telling,
    comparisons: Comparisons,
    ticks: Ticks,
    epochs: Epochs,
    ending: bool,
}

/// What the thread shares with its handle.
pub struct Shared {
    pub gate: Arc<Gate>,
    pub report: Arc<Mutex<DiskReport>>,
    pub events: SyncSender<DiskEvent>,
    pub commands: Receiver<Command>,
    pub wake: Arc<OwnedFd>,
    pub bytes_ahead: Arc<AtomicU64>,
    /// The replica has failed, and its storage has not answered everything yet.
    pub unanswered: Arc<AtomicBool>,
    pub at_rest: Arc<AtomicBool>,
    pub size_bytes: Arc<AtomicU64>,
}

impl Thread {
    /// Opens the files. [`Thread::run`] is then to be called on a thread of its own, where the ring is made.
    pub fn open(spec: DiskSpec, shared: Shared) -> Result<Self, OpenError> {
        let (store, local) = Store::open(&spec)?;
        let growth = Growth::new(store.size_bytes(), spec.size_bytes, shared.size_bytes);
        let spec = DiskSpec { size_bytes: store.size_bytes(), ..spec };
        let (clients, inline) = (Clients::listen(&spec)?, Inline::new(store.writes_without_blocking()));
        let pausing = Pausing::new(BarrierShare::new(&shared.gate, &shared.wake));
        Ok(Self {
            epochs: Epochs::new(&shared.gate, shared.bytes_ahead),
            gate: shared.gate,
            commands: shared.commands,
            wake: shared.wake,
            ring: Ring::new().map_err(OpenError::Ring)?,
            pool: BufferPool::default(),
            pipes: Pipes::default(),
            store,
            engine: Engine::Idle(Box::new(local)),
            actions: Vec::new(),
            ops: Ops::default(),
            locals: Locals::new(shared.unanswered),
            inline,
            shortage: Shortage::default(),
            lookout: Lookout::default(),
            metadata: MetadataWrites::default(),
            clients,
            snapshots: Snapshots::default(),
            pausing,
            growth,
            rest: Rest::new(shared.at_rest),
            links: Links::default(),
            roles: Roles::new(&spec),
            telling: Telling::new(shared.report, shared.events),
            comparisons: Comparisons::new(&spec),
            ticks: Ticks::new(),
            ending: false,
            spec,
        })
    }

    /// Runs until it is told to end, and nothing of its memory is in the kernel's hands.
    pub fn run(mut self) -> io::Result<()> {
        let mut completions = Vec::new();
        self.ring.poll(self.wake.as_raw_fd(), Tag::Wake)?;
        while !(self.ending && self.is_quiet()) {
            self.perform_all()?;
            self.settle_role()?;
            self.tend_growth()?;
            self.release_held();
            self.share_staged();
            self.send_kept_events();
            self.pump_clients()?;
            self.perform_all()?;
            self.pump_listener()?;
            self.pump_clients()?;
            self.pump_link()?;
            self.write_inline()?;
            self.tend_pause();
            self.tell_of_flushed_epochs();
            if !self.actions.is_empty() {
                // The steps above have told the engine something.
                continue;
            }
            self.tell_of_rest();
            self.wait(self.wait_max())?;
            self.ring.completions(&mut completions);
            for completion in completions.drain(..) {
                self.completed(completion)?;
            }
            if self.is_tick_due() {
                self.look_for_room()?;
                self.tick_snapshots()?;
                self.tick();
            }
        }
        Ok(())
    }

    fn is_quiet(&self) -> bool {
        self.clients.is_empty()
            && self.links.are_gone()
            && self.locals.is_empty()
            && !self.metadata.are_under_way()
            && self.ring.in_flight() <= 2
    }

    fn completed(&mut self, (tag, result): Completion) -> io::Result<()> {
        match tag {
            Tag::Wake => self.woken()?,
            Tag::Accept => self.accept(),
            Tag::ClientReceive(number) => self.client_received(number, result),
            Tag::ClientSend(number) => self.client_sent(number, result),
            Tag::LinkReceive(number) => self.link_received(number, result),
            Tag::LinkSend(number) => self.link_sent(number, result),
            Tag::Local(slot) => self.local_completed(slot, result)?,
            Tag::Maps => self.map_page_written(&result),
            Tag::Superblock => self.superblock_slot_written(&result)?,
        }
        self.perform_all()
    }

    fn woken(&mut self) -> io::Result<()> {
        let mut count = [0; 8];
        let _ = rustix::io::read(&*self.wake, &mut count);
        loop {
            match self.commands.try_recv() {
                Ok(command) => {
                    self.obey(command)?;
                    self.perform_all()?;
                }
                Err(TryRecvError::Empty) => break,
                Err(TryRecvError::Disconnected) => {
                    self.end();
                    break;
                }
            }
        }
        self.begin_parked()?;
        self.ring.poll(self.wake.as_raw_fd(), Tag::Wake)
    }

    fn obey(&mut self, command: Command) -> io::Result<()> {
        match command {
            Command::Role { generation, role } => self.take_role(generation, role)?,
            Command::Link(stream) => self.take_link(stream),
            Command::Verify { right, bytes_per_s } => self.compare(right, bytes_per_s),
            Command::PutBack(done) => {
                let _ = done.try_send(self.put_back());
            }
            Command::Grow(size_bytes) => self.growth.want(size_bytes),
            Command::CopyRate(rate) => {
                self.spec.copy_rate_limit = rate;
                if let Engine::Coordinator(coordinator) = &mut self.engine {
                    coordinator.set_copy_rate(rate);
                }
            }
            Command::StorageTimeout(timeout) => self.set_storage_timeout(timeout),
            Command::Flush(done) if self.is_ahead() => {
                // It would be durable here only, and the record counts on both.
                let _ = done.try_send(false);
            }
            Command::Flush(done) => self.flush_for(Origin::Control(done)),
            Command::Sync(done) => self.flush_for(Origin::Sync(done)),
            Command::End => self.end(),
            Command::MarkEpoch { session, epoch, marked } => self.mark_epoch(session, epoch, marked),
            Command::Pause(step) => self.pause_step(step),
            Command::CatchUp(answer) => self.catch_up(answer),
            Command::EndAhead => self.coordinate(Input::EndAhead),
            Command::WasAhead => self.roles.note_was_ahead(),
            Command::NothingProposed(generation) => self.roles.note_nothing_proposed(generation),
            Command::ApplyEpoch { session, epoch } => self.tell_replica(ReplicaInput::ApplyEpoch { session, epoch }),
            Command::DiscardEpochs => self.tell_replica(ReplicaInput::DiscardEpochs),
            Command::FlushEpochs(then) => self.flush_epochs(then),
            Command::Hold(held) => self.hold(held),
            Command::Snapshot { mark, on, during, marked } => self.mark_snapshot(mark, on, during, marked),
            Command::Release => self.coordinate(Input::Release),
            Command::SnapshotHere { mark, marked } => self.mark_here(mark, &marked),
        }
        Ok(())
    }

    fn end(&mut self) {
        self.ending = true;
        self.snapshots.give_up("its disk was closed");
        self.stop_listening();
        self.drop_link();
    }

    fn coordinate(&mut self, input: Input) {
        if let Engine::Coordinator(coordinator) = &mut self.engine {
            coordinator.step(boot_time(), input, &mut self.actions);
        }
    }

    fn tell(&mut self, told: Told) {
        self.engine.tell(boot_time(), told, &mut self.actions);
    }

    fn perform_all(&mut self) -> io::Result<()> {
        while !self.actions.is_empty() {
            self.note_reliance()?;
            for action in std::mem::take(&mut self.actions) {
                if action != Action::Send(Message::KeepAlive) {
                    self.rest.stir();
                }
                self.perform(action)?;
            }
        }
        Ok(())
    }

    fn perform(&mut self, action: Action) -> io::Result<()> {
        match action {
            Action::Local { op, io } => self.start_local(op, io)?,
            Action::Send(message) => {
                self.put_hanging_read_aside(&message);
                self.send(&message);
            }
            Action::Commit(words) => self.commit_maps(&words)?,
            Action::Superblock(info) => self.store_superblock(info)?,
            Action::Acknowledge(proof) => self.conclude(proof.op(), Verdict::Done),
            Action::Answer { op, .. } => {
                let read = self.ops.take_read(op);
                self.conclude(op, read);
            }
            Action::Fail { op } => self.conclude(op, Verdict::Failed),
            Action::Forget { op } => self.ops.forget(op, &mut self.pool),
            Action::CloseLink(reason) => {
                tracing::info!(disk = %self.spec.disk, %reason, "the link to the partner is closed");
                self.drop_link();
            }
            Action::Wish(wish) => self.wish(wish),
            Action::Trouble(trouble) => self.engine_troubled(trouble),
            Action::Verified(verified) => self.compared(verified),
            Action::Marked(outcome) => self.marked(outcome),
            Action::CaughtUp { ok } => self.caught_up(ok),
            Action::Held(outcome) => self.held(outcome),
            Action::SnapshotMarked(outcome) => self.snapshot_marked(outcome),
            Action::Snapshot(mark) => self.begin_snapshot(mark),
            Action::Stage { op, staged } => self.ops.stage(op, staged),
            Action::AheadStuck { session } => {
                self.event_kept(DiskEvent::AheadStuck { disk: self.spec.disk, session });
            }
            Action::EpochStaged { session, epoch, flushed } => {
                self.event_kept(DiskEvent::EpochStaged { disk: self.spec.disk, session, epoch, flushed });
            }
            Action::EpochApplied { session, epoch } => {
                self.event_kept(DiskEvent::EpochApplied { disk: self.spec.disk, session, epoch });
            }
            Action::EpochsLost { session } => {
                self.event_kept(DiskEvent::EpochsLost { disk: self.spec.disk, session });
            }
        }
        Ok(())
    }
}
