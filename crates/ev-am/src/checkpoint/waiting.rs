//! Level 3 on the standby: a QEMU that waits, an image that follows the active host's guest, and going on from it.
//!
//! One task for as long as this host is the standby. [`Waiting::take_over`] ends it: from its answer on the old active side has no say, and
//! what was decided is being applied; the outcome comes when all of it is.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ev_checkpoint::{Applier, Image, LaneMessage, Receiver, Staged, StagedNotice};
use ev_core::checkpoint::{Epoch, LastFrames, PartnerClock, Session, Standby, StandbyAction, StandbyEvent};
use ev_core::ids::DiskId;
use ev_core::time::Instant;
use ev_failpoint::{Step, reach};
use ev_vm::checkpoint::{Spare, Standby as WaitingQemu};
use ev_vm::{GuestSpec, Qemu};
use ev_wire::lease::HeardFile;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use super::lane::{Lane, LaneEvent};
use super::prepare::{Prepared, end};
use super::{DiskHandles, QUEUE_MAX, memory_stream};
use crate::links::{Channel, Stream};

mod flushing;
mod loading;
mod messages;
mod proof;
#[cfg(test)]
mod tests;

/// How long what was decided may take to be applied at a takeover.
const APPLY_TIME_MAX: Duration = Duration::from_secs(5);

/// What a takeover finds.
pub struct TakenOver {
    pub qemu: WaitingQemu,
    pub loading: loading::Loading,
    pub flushing: flushing::Flushing,
    pub epoch: Epoch,
    pub continued: ev_net::Continued,
}

/// Something that a disk of this host tells of its epochs.
#[derive(Debug, Clone, Copy)]
pub enum DiskNotice {
    Staged { disk: DiskId, session: Session, epoch: Epoch, flushed: bool },
    Applied { disk: DiskId, session: Session, epoch: Epoch },
    Lost { disk: DiskId, session: Session },
}

/// Makes the guest's description anew for each QEMU that is to wait: its memory is a file of its own.
pub type MakeSpec = Box<dyn Fn() -> Result<GuestSpec, String> + Send + Sync>;

/// What the task is made for.
pub struct WaitingSpec {
    pub qemu: Qemu,
    pub make_spec: MakeSpec,
    pub disks: DiskHandles,
    /// This host's replica of the disk with UEFI's variables.
    pub firmware_disk: Option<PathBuf>,
    /// How long a disk here may take to make an epoch durable.
    pub storage_timeout: Duration,
    /// Without it, the pool master waits for the whole detection time.
    pub heard: Option<HeardFile>,
    /// Gets each [`LaneMessage::Alive`].
    pub alive: tokio::sync::watch::Sender<()>,
}

type Outcome = oneshot::Sender<Result<TakenOver, String>>;

enum Order {
    Disks(DiskHandles, Option<PathBuf>),
    Describe(MakeSpec),
    Stream(Channel, Box<Stream>),
    Disk(DiskNotice),
    StorageTimeout(Duration),
    /// The record does not count on this host.
    GivenUp,
    TakeOver {
        frozen: oneshot::Sender<()>,
        outcome: Outcome,
    },
    /// No QEMU of this task is left after the answer.
    End(oneshot::Sender<()>),
}

/// The task. To be ended by [`Self::take_over`] or [`Self::end`]; dropping it leaves a QEMU behind.
#[derive(Debug)]
pub struct Waiting {
    orders: mpsc::Sender<Order>,
    _task: JoinHandle<()>,
}

impl Waiting {
    /// Begins; streams that are wanted go to `wanted`.
    pub fn start(spec: WaitingSpec, wanted: mpsc::Sender<Channel>) -> Self {
        let (orders, queue) = mpsc::channel(QUEUE_MAX);
        Self { orders, _task: tokio::spawn(Driver::new(spec, wanted).run(queue)) }
    }

    pub fn disks(&self, disks: DiskHandles, firmware_disk: Option<PathBuf>) {
        self.order(Order::Disks(disks, firmware_disk));
    }

    /// The guest's description may have changed: it holds for QEMUs that begin to wait later.
    pub fn describe(&self, make_spec: MakeSpec) {
        self.order(Order::Describe(make_spec));
    }

    /// A stream to the active side.
    pub fn stream(&self, channel: Channel, stream: Box<Stream>) {
        self.order(Order::Stream(channel, stream));
    }

    pub fn disk(&self, notice: DiskNotice) {
        self.order(Order::Disk(notice));
    }

    /// See [`WaitingSpec::storage_timeout`].
    pub fn storage_timeout(&self, timeout: Duration) {
        self.order(Order::StorageTimeout(timeout));
    }

    /// The record does not count on this host's replicas: nobody goes on from what is here.
    pub fn given_up(&self) {
        self.order(Order::GivenUp);
    }

    /// Returns when the old active side has no say any more and the disks have been told to apply what was decided: their role may change
    /// then. The outcome comes later; until then this must hear what the disks tell.
    pub async fn take_over(&self) -> oneshot::Receiver<Result<TakenOver, String>> {
        let (frozen, heard) = oneshot::channel();
        let (outcome, result) = oneshot::channel();
        if self.orders.send(Order::TakeOver { frozen, outcome }).await.is_ok() {
            let _ = heard.await;
        }
        result
    }

    /// Ends a takeover of which nobody needs the outcome any more, and the waiting QEMU.
    pub async fn end_takeover(self, mut outcome: oneshot::Receiver<Result<TakenOver, String>>) {
        self.end().await;
        // It had been handed over already.
        if let Ok(Ok(taken)) = outcome.try_recv() {
            end(taken.qemu.guest()).await;
        }
    }

    /// Ends the waiting QEMU.
    pub async fn end(self) {
        let (done, ended) = oneshot::channel();
        if self.orders.send(Order::End(done)).await.is_ok() {
            let _ = ended.await;
        }
    }

    fn order(&self, order: Order) {
        if self.orders.try_send(order).is_err() {
            tracing::warn!("the standby's task is too busy to be told");
        }
    }
}

/// What the driver's own tasks tell it.
enum Inner {
    Lane(LaneEvent),
    QemuGone(Session),
    /// The spare QEMU has tried the first device state.
    Tried(Session, Result<(), String>),
    /// The QEMU that waits has tried the last one.
    Loaded(Session, Result<(), String>),
}

impl From<LaneEvent> for Inner {
    fn from(event: LaneEvent) -> Self {
        Self::Lane(event)
    }
}

/// What the active side said at the session's begin, and the QEMU that is being started for it.
struct Begun {
    session: Session,
    disks: Vec<DiskId>,
    devices: BTreeSet<String>,
    preparing: JoinHandle<Result<Prepared, String>>,
    /// The newest `Begin` that has arrived meanwhile. It waits, because a host can run only one QEMU of a VM.
    replaced_by: Option<LaneMessage>,
}

/// The QEMU of the session that has begun, as soon as it waits.
async fn being_prepared(begun: &mut Option<Begun>) -> Result<Prepared, String> {
    match begun {
        Some(begun) => (&mut begun.preparing).await.unwrap_or_else(|error| Err(error.to_string())),
        None => std::future::pending().await,
    }
}

/// A session whose memory is here, or on its way.
struct Held {
    session: Session,
    qemu: WaitingQemu,
    /// Until the first checkpoint is in the image: see [`proof`].
    spare: Option<Spare>,
    image: Arc<Mutex<Image>>,
    applier: Applier,
    staged: BTreeMap<Epoch, Staged>,
    /// The newest epoch that is whole, and since when.
    decided: (Epoch, std::time::Instant),
    /// When the guest was stopped for the newest epochs, by the active host's clock.
    stopped: BTreeMap<Epoch, Instant>,
    clock: PartnerClock,
    /// The active side sends [`LaneMessage::Alive`].
    hears_alive: bool,
    frames: LastFrames<String>,
    stranded: loading::Stranded,
    loading: Option<loading::Loading>,
}

struct Driver {
    spec: WaitingSpec,
    wanted: mpsc::Sender<Channel>,
    engine: Standby,
    inner: mpsc::Sender<Inner>,
    done: mpsc::Receiver<Inner>,
    notices: mpsc::Sender<StagedNotice>,
    staged: mpsc::Receiver<StagedNotice>,
    lane: Option<Lane>,
    lanes: u64,
    receiver: Option<Receiver>,
    begun: Option<Begun>,
    held: Option<Held>,
    /// Why this session can't go on, to be told.
    why: String,
    outcome: Option<Outcome>,
    flushing: flushing::Flushing,
    /// Receives `why` after a failed takeover, but only when this task has ended its QEMU. The guest starts from its
    /// disks next, and a host can run only one QEMU of a VM.
    refused: Option<Outcome>,
}

impl Driver {
    fn new(spec: WaitingSpec, wanted: mpsc::Sender<Channel>) -> Self {
        let (inner, done) = mpsc::channel(QUEUE_MAX);
        let (notices, staged) = mpsc::channel(QUEUE_MAX);
        Self {
            engine: Standby::new(spec.storage_timeout),
            spec,
            wanted,
            inner,
            done,
            notices,
            staged,
            lane: None,
            lanes: 0,
            receiver: None,
            begun: None,
            held: None,
            why: String::new(),
            outcome: None,
            flushing: flushing::Flushing::default(),
            refused: None,
        }
    }

    async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        self.ask_for(Channel::Lane);
        self.ask_for(Channel::Memory);
        loop {
            tokio::select! {
                order = orders.recv() => match order {
                    Some(Order::Disks(disks, firmware)) => (self.spec.disks, self.spec.firmware_disk) = (disks, firmware),
                    Some(Order::Describe(make_spec)) => self.spec.make_spec = make_spec,
                    Some(Order::Stream(channel, stream)) => self.take_stream(channel, *stream),
                    Some(Order::Disk(notice)) => self.on_disk(notice),
                    Some(Order::StorageTimeout(timeout)) => self.engine.set_storage_timeout(timeout),
                    Some(Order::GivenUp) => self.given_up(),
                    Some(Order::TakeOver { frozen, outcome }) => {
                        if self.begun.is_some() {
                            // Nothing is here yet, and the guest starts from its disks next.
                            self.let_go().await;
                        }
                        self.outcome = Some(outcome);
                        // Each epoch that is decided has been told to the disks already.
                        self.flushing = flushing::Flushing::begin(&self.spec.disks);
                        self.tell(StandbyEvent::TakeOver);
                        let _ = frozen.send(());
                        break;
                    }
                    Some(Order::End(done)) => {
                        self.perform(StandbyAction::Discard);
                        self.let_go().await;
                        let _ = done.send(());
                        return;
                    }
                    None => return,
                },
                Some(inner) = self.done.recv() => self.on_inner(inner).await,
                prepared = being_prepared(&mut self.begun) => self.prepared(prepared).await,
                Some(notice) = self.staged.recv() => self.on_staged(notice),
            }
        }
        self.finish(orders).await;
    }

    /// After the takeover's begin: what was decided is applied.
    async fn finish(mut self, mut orders: mpsc::Receiver<Order>) {
        let deadline = tokio::time::Instant::now() + APPLY_TIME_MAX;
        while self.outcome.is_some() {
            tokio::select! {
                Some(order) = orders.recv() => match order {
                    Order::Disk(notice) => self.on_disk(notice),
                    Order::End(done) => {
                        self.let_go().await;
                        let _ = done.send(());
                        return;
                    }
                    _ => {}
                },
                Some(notice) = self.staged.recv() => self.on_staged(notice),
                () = tokio::time::sleep_until(deadline) => {
                    self.why = "what was decided was not applied in time".to_owned();
                    self.cannot_go_on();
                }
            }
        }
        // Unless it was handed over.
        self.let_go().await;
        if let Some(outcome) = self.refused.take() {
            let _ = outcome.send(Err(self.why));
        }
    }

    fn take_stream(&mut self, channel: Channel, stream: Stream) {
        match channel {
            Channel::Lane => {
                self.lanes += 1;
                self.lane = Some(Lane::start(self.lanes, stream, self.inner.clone()));
            }
            Channel::Memory => {
                let started = memory_stream(stream).map_err(|error| error.to_string()).and_then(|stream| {
                    Receiver::start(stream, self.notices.clone()).map_err(|error| error.to_string())
                });
                match started {
                    Ok(receiver) => {
                        if let Some(held) = &self.held {
                            receiver.open(held.session, Arc::clone(&held.image));
                        }
                        self.receiver = Some(receiver);
                    }
                    Err(why) => tracing::warn!(why, "a memory stream can't be read"),
                }
            }
            Channel::Disk(_) => {}
        }
    }

    fn ask_for(&self, channel: Channel) {
        let _ = self.wanted.try_send(channel);
    }

    async fn on_inner(&mut self, inner: Inner) {
        match inner {
            Inner::Lane(LaneEvent::Down(number)) => {
                if self.lane.as_ref().is_some_and(|lane| lane.number() == number) {
                    self.lane = None;
                }
            }
            Inner::Lane(LaneEvent::Message(number, message)) => {
                if self.lane.as_ref().is_some_and(|lane| lane.number() == number) {
                    self.on_message(message).await;
                }
            }
            Inner::Tried(session, loaded) => self.first_tried(session, loaded),
            Inner::Loaded(session, loaded) => self.loaded(session, loaded),
            Inner::QemuGone(session) => {
                // A loading that fails has QEMU's own words.
                let is_loading =
                    |held: &Held| held.loading.as_ref().is_some_and(|load| !matches!(load.peek(), Some(Ok(_))));
                if self.held.as_ref().is_some_and(|held| held.session == session && !is_loading(held)) {
                    self.fail("the QEMU that waits here has ended; its log says why");
                }
            }
        }
    }

    fn refuse(&self, session: Session, why: String) {
        tracing::warn!(%session, why, "this host can't be the standby for it");
        if let Some(lane) = &self.lane {
            lane.send(LaneMessage::Refuse { session, why });
        }
    }

    async fn prepared(&mut self, prepared: Result<Prepared, String>) {
        let Some(begun) = self.begun.take() else { return };
        if let Some(begin) = begun.replaced_by {
            if let Ok(prepared) = prepared {
                end(prepared.qemu.guest()).await;
            }
            return self.on_message(begin).await;
        }
        let session = begun.session;
        let prepared = match prepared {
            Ok(prepared) => prepared,
            Err(why) => return self.refuse(session, why),
        };
        let applier = Applier::start(session, Arc::clone(&prepared.image), self.notices.clone());
        let applier = applier.map_err(|error| error.to_string());
        let applier = match applier.and_then(|applier| prepared.check(&begun.devices).map(|()| applier)) {
            Ok(applier) => applier,
            Err(why) => {
                end(prepared.qemu.guest()).await;
                return self.refuse(session, why);
            }
        };
        if let Some(receiver) = &self.receiver {
            receiver.open(session, Arc::clone(&prepared.image));
        }
        let (guest, inner) = (prepared.qemu.guest().clone(), self.inner.clone());
        tokio::spawn(async move {
            guest.exited().await;
            let _ = inner.send(Inner::QemuGone(session)).await;
        });
        let Prepared { qemu, spare, image, .. } = prepared;
        let decided = (Epoch::NONE, std::time::Instant::now());
        let (staged, stopped, clock) = (BTreeMap::new(), BTreeMap::new(), PartnerClock::default());
        let (spare, frames) = (Some(spare), LastFrames::default());
        self.held = Some(Held {
            session,
            qemu,
            spare,
            image,
            applier,
            staged,
            decided,
            stopped,
            clock,
            hears_alive: false,
            frames,
            stranded: loading::Stranded::default(),
            loading: None,
        });
        if let Some(lane) = &self.lane {
            lane.send(LaneMessage::CanClose { session });
            lane.send(LaneMessage::FlushesAtTakeover { session });
        }
        reach(Step::StandbyPrepared);
        self.tell(StandbyEvent::Begin { session, disks: begun.disks.into_iter().collect() });
    }

    fn on_staged(&mut self, notice: StagedNotice) {
        match notice {
            StagedNotice::Staged { session, epoch: Epoch::FIRST, staged } => self.first_staged(session, staged),
            StagedNotice::Applied { session, epoch: Epoch::FIRST } => self.first_applied(session),
            StagedNotice::Staged { session, epoch, staged } => {
                let Some(held) = self.held.as_mut().filter(|held| held.session == session) else { return };
                tracing::trace!(%epoch, "memory staged");
                held.staged.insert(epoch, staged);
                self.tell(StandbyEvent::MemoryStaged { session, epoch });
            }
            StagedNotice::Applied { session, epoch } => self.tell(StandbyEvent::MemoryApplied { session, epoch }),
            StagedNotice::Failed { session, why } => {
                if self.held.as_ref().is_some_and(|held| held.session == session) {
                    self.fail(&why);
                }
            }
            // The active side notices by itself, and what is decided stays.
            StagedNotice::Ended { why } => tracing::debug!(why, "the memory stream ended"),
        }
    }

    fn on_disk(&mut self, notice: DiskNotice) {
        match notice {
            DiskNotice::Staged { disk, session, epoch, flushed } => {
                tracing::trace!(%epoch, flushed, "disk staged");
                self.tell(StandbyEvent::DiskStaged { session, disk, epoch, flushed });
            }
            DiskNotice::Applied { disk, session, epoch } => {
                tracing::trace!(%epoch, "disk applied");
                self.tell(StandbyEvent::DiskApplied { session, disk, epoch })
            }
            DiskNotice::Lost { disk, session } => {
                if self.held.as_ref().is_some_and(|held| held.session == session) {
                    self.fail(&format!("the standby's replica of disk {disk} can't follow"));
                }
            }
        }
    }

    fn given_up(&mut self) {
        if self.engine.decided() != Epoch::NONE {
            tracing::warn!("the active side goes on without this standby");
            self.fail("the record does not count on this standby any more");
        }
    }

    fn fail(&mut self, why: &str) {
        why.clone_into(&mut self.why);
        self.tell(StandbyEvent::Failed);
    }

    fn tell(&mut self, event: StandbyEvent) {
        let mut actions = Vec::new();
        self.engine.step(event, &mut actions);
        for action in actions {
            self.perform(action);
        }
    }

    fn perform(&mut self, action: StandbyAction) {
        match action {
            StandbyAction::Discard => {
                for disk in self.spec.disks.iter().filter_map(|(_, disk)| disk.upgrade()) {
                    if let Err(error) = disk.discard_epochs() {
                        tracing::error!(%error, "a disk takes no orders");
                    }
                }
            }
            StandbyAction::ApplyDisk { disk, epoch } => self.apply_disk(disk, epoch),
            // It was applied for the proof.
            StandbyAction::ApplyMemory { epoch: Epoch::FIRST } => {}
            StandbyAction::ApplyMemory { epoch } => {
                let Some(held) = &mut self.held else { return };
                let applying = held.staged.remove(&epoch).map(|staged| held.applier.apply(epoch, staged));
                if !matches!(applying, Some(Ok(()))) {
                    tracing::error!(%epoch, "an epoch's memory can't be applied");
                }
            }
            StandbyAction::Confirm { session, epoch, echo } => self.confirm(session, epoch, echo),
            StandbyAction::Refuse { session } => self.refuse(session, self.why.clone()),
            StandbyAction::Load { epoch } => self.load(epoch),
            StandbyAction::GoOn { epoch } => self.go_on(epoch),
            StandbyAction::CannotGoOn => {
                if self.why.is_empty() {
                    "no whole checkpoint of the guest is here".clone_into(&mut self.why);
                }
                self.cannot_go_on();
            }
        }
    }

    fn apply_disk(&self, disk: DiskId, epoch: Epoch) {
        let Some(session) = self.held.as_ref().map(|held| held.session) else { return };
        let handle = self.spec.disks.iter().find(|(id, _)| *id == disk).and_then(|(_, disk)| disk.upgrade());
        let told = handle.map(|handle| handle.apply_epoch(session, epoch));
        reach(Step::StandbyApplyingDisk);
        if !matches!(told, Some(Ok(()))) {
            tracing::error!(%disk, %epoch, "a disk can't apply an epoch; nothing more is confirmed");
        }
    }

    fn confirm(&mut self, session: Session, epoch: Epoch, echo: Instant) {
        if let Some(held) = self.held.as_mut().filter(|held| held.decided.0 < epoch) {
            held.decided = (epoch, std::time::Instant::now());
        }
        if epoch > Epoch::FIRST {
            reach(Step::StandbyConfirming);
        }
        tracing::trace!(%epoch, "confirmed");
        if let Some(lane) = &self.lane {
            lane.send(LaneMessage::Confirm { session, epoch, echo });
        }
    }

    fn cannot_go_on(&mut self) {
        if let Some(outcome) = self.outcome.take() {
            self.refused = Some(outcome);
        }
    }

    /// Nothing of a session is left afterwards: a host can run only one QEMU of a VM. One that is being started is ended when it waits.
    async fn let_go(&mut self) {
        if let Some(begun) = self.begun.take()
            && let Ok(Ok(prepared)) = begun.preparing.await
        {
            end(prepared.qemu.guest()).await;
        }
        if let Some(held) = self.held.take() {
            end(held.qemu.guest()).await;
        }
    }
}
