//! The task: tells the engine what happens, and does what it wants.

mod answers;
mod closing;
mod pausing;
mod streams;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ev_checkpoint::{Cut, LaneMessage, MemoryStream, ShipNotice};
use ev_core::checkpoint::{
    Action, Epoch, Event, Goal, Output, PaceLimits, Phase, Primary, Proposal, Session, Standing,
};
use ev_core::report::{Level3Report, Level3State};
use ev_failpoint::{Step, reach};
use ev_mirror::gate::Gate;
use ev_vm::checkpoint::{Capture, EpochBuffer};
use ev_vm::ram::PassReport;
use ev_wire::lease::boot_time;
use tokio::sync::{Notify, mpsc};

use super::pauses::DiskPauses;
use super::snapshot::SnapshotOrders;
use super::timer::Timer;
use super::troubles::Troubles;
use super::work::{self, Inner, Pending, Started, Work};
use super::{ActiveNotice, ActiveSpec, End, Obstacle, Order, Origin, Wish};
use crate::checkpoint::lane::Lane;
use crate::checkpoint::stats::{Board, Stats};
use crate::checkpoint::turns::Turn;
use crate::checkpoint::{QUEUE_MAX, all};
use crate::links::Channel;

/// How often the engine is told that time passed: while output waits, while a session is on, and otherwise.
pub(super) const TICK_WAITING: Duration = Duration::from_millis(1);
pub(super) const TICK_ON: Duration = Duration::from_millis(25);
const TICK_OFF: Duration = Duration::from_secs(1);
/// A guest that has answered is likely to rest soon. So for this long, it is looked at more often.
pub(super) const SOON: Duration = Duration::from_millis(3);
pub(super) const TICK_SOON: Duration = Duration::from_micros(250);
/// How often the standby is told the clock.
const CLOCK_INTERVAL: Duration = Duration::from_millis(100);
/// Pause after a session that ended, doubled each time up to the last; one that lasted for long counts as a success.
const RETRY_FIRST: Duration = Duration::from_millis(500);
const RETRY_LAST: Duration = Duration::from_secs(30);
const LASTED: Duration = Duration::from_secs(10);

pub struct Driver {
    spec: ActiveSpec,
    engine: Primary,
    /// Events that came up while the engine's last wishes were carried out.
    events: VecDeque<Event>,
    notices: mpsc::Sender<ActiveNotice>,
    report: Board,
    troubles: Troubles,
    inner: mpsc::Sender<Inner>,
    done: mpsc::Receiver<Inner>,
    ship: mpsc::Sender<ShipNotice>,
    shipped: mpsc::Receiver<ShipNotice>,
    waits: Arc<Notify>,
    /// Since when output of the present epoch waits.
    output_waits: Option<Instant>,
    /// Open while the standby can't have taken over.
    heard: Arc<Gate>,
    wish: Wish,
    is_moving: bool,
    goal: Goal,
    lane: Option<Lane>,
    lanes: u64,
    memory: Option<(MemoryStream, Cut)>,
    /// Both streams are there, as the engine knows.
    linked: bool,
    work: Option<Work>,
    /// When the standby opened the present session. A slow preparation does not count as a session that has lasted.
    opened_at: Option<Instant>,
    retry_at: Instant,
    retry_pause: Duration,
    clock_at: Instant,
    asked_at: Option<Instant>,
    stats: Stats,
    turn: Turn,
    snapshots: SnapshotOrders,
    /// The standby was quicker than this host's disks. The engine ignores a confirmation of an epoch that it believes to be running.
    early_confirmation: Option<Event>,
    /// The last session that has ended.
    last_session: Option<Session>,
    /// The newest record, while it must not free frames, because flushes of an earlier process may be unfinished.
    withheld_record: Option<Standing>,
}

impl Driver {
    pub fn new(
        spec: ActiveSpec,
        notices: mpsc::Sender<ActiveNotice>,
        report: Arc<Mutex<Level3Report>>,
        troubles: Troubles,
    ) -> Self {
        let (inner, done) = mpsc::channel(QUEUE_MAX);
        let (ship, shipped) = mpsc::channel(QUEUE_MAX);
        let (now, limits) = (boot_time(), PaceLimits::default());
        let engine = match spec.origin {
            Origin::Begun => Primary::new(limits, now),
            Origin::TakenUp => Primary::taken_up(limits, now),
        };
        let waits = Arc::new(Notify::new());
        let notify = Arc::clone(&waits);
        spec.hold.on_waiting(move |_| notify.notify_one());
        let heard = Arc::new(Gate::new());
        let gate = Arc::clone(&heard);
        spec.hold.leave_while(move || gate.is_open());
        let now = Instant::now();
        let stats = Stats::new(spec.blackout);
        let turn = Turn::new(spec.limits.who.clone());
        let withheld_record = (spec.origin == Origin::TakenUp).then_some(Standing::MayGoOn);
        Self {
            spec,
            engine,
            events: VecDeque::new(),
            notices,
            report: Board::new(report),
            troubles,
            inner,
            done,
            ship,
            shipped,
            waits,
            output_waits: None,
            heard,
            wish: Wish::No(Obstacle::Preparing),
            is_moving: false,
            goal: Goal::Protect,
            lane: None,
            lanes: 0,
            memory: None,
            linked: false,
            work: None,
            opened_at: None,
            retry_at: now,
            retry_pause: RETRY_FIRST,
            clock_at: now,
            asked_at: None,
            stats,
            turn,
            snapshots: SnapshotOrders::default(),
            early_confirmation: None,
            last_session: None,
            withheld_record,
        }
    }

    /// Runs until the AM lets go of it.
    pub async fn run(mut self, mut orders: mpsc::Receiver<Order>) {
        if self.withheld_record.is_some() {
            self.finish_earlier_flushes();
        }
        let timer = Timer::new();
        loop {
            let tick = self.tick_time();
            tokio::select! {
                order = orders.recv() => match order {
                    Some(order) => self.obey(order),
                    None => return,
                },
                Some(inner) = self.done.recv() => match inner {
                    Inner::Lane(event) => self.on_lane(event),
                    Inner::Done(session, done) => self.on_done(session, done),
                    Inner::TakenUp => self.withheld_record.take().into_iter().for_each(|standing| self.record(standing)),
                },
                Some(notice) = self.shipped.recv() => self.on_ship(notice),
                () = self.waits.notified() => {
                    self.output_waits.get_or_insert_with(Instant::now);
                    self.tell(Event::OutputWaits);
                }
                () = timer.sleep(tick) => {}
            }
            self.tick();
        }
    }

    fn tick_time(&self) -> Duration {
        match self.engine.phase() {
            Phase::Joining | Phase::Protected if let Some(since) = self.output_waits => {
                if since.elapsed() < SOON {
                    TICK_SOON
                } else {
                    TICK_WAITING
                }
            }
            Phase::Protected if self.is_quiet() => CLOCK_INTERVAL.saturating_sub(self.clock_at.elapsed()).max(TICK_ON),
            Phase::Filling | Phase::Joining | Phase::Protected | Phase::Parting | Phase::Releasing => TICK_ON,
            Phase::Closing => TICK_WAITING,
            Phase::Off if self.wish == Wish::Yes => TICK_ON,
            Phase::Off => TICK_OFF,
        }
    }

    /// Whether the standby has confirmed each checkpoint, and holds back no disk write.
    fn is_quiet(&self) -> bool {
        self.engine.running() == self.engine.confirmed().next()
            && self.work.as_ref().is_some_and(|work| !work.has_disk_writes())
    }

    fn tick(&mut self) {
        self.ask_for_streams();
        // A person who raises the level again, or moves the VM, does not wait because of earlier sessions.
        if self.wish == Wish::No(Obstacle::NotAsked) {
            (self.retry_at, self.retry_pause) = (Instant::now(), RETRY_FIRST);
            self.drop_unused_memory_stream();
        }
        let session = self.may_synchronise().then(|| Session(uuid::Uuid::new_v4().as_u64_pair().0));
        self.tell(Event::Wanted { session });
        if let (Some(work), Some(lane)) = (&self.work, &self.lane)
            && self.clock_at.elapsed() >= CLOCK_INTERVAL
        {
            self.clock_at = Instant::now();
            lane.send(LaneMessage::Clock { session: work.session(), reading: boot_time() });
            if let Some(shipper) = work.shipper() {
                self.stats.sent(shipper.counters().pages(), shipper.counters().bytes());
                self.stats.filled(shipper.filled_bytes());
            }
        }
        // A checkpoint that was under way has made the engine forget a snapshot's order.
        if self.work.as_ref().is_some_and(|work| work.has_many_disk_writes() || self.snapshots.is_wanted()) {
            self.tell(Event::OutputWaits);
        }
        let rested = self.engine.waits_for_rest(boot_time()) && self.may_pause_often();
        self.tell(if rested { Event::Rested } else { Event::Tick });
        if self.engine.phase() == Phase::Closing {
            self.send_stranded_frames();
        }
        let state = self.state();
        self.report.renew(state, &self.stats, &self.spec.hold);
    }

    /// Whether frames should wait as briefly as possible, although that takes more pauses. Pauses cost an idle guest
    /// nothing. A guest that moves accepts the cost for a second: TCP chooses its timeouts by the latest delays, so
    /// after long epochs its clients would take long to reach it on the new host.
    fn may_pause_often(&mut self) -> bool {
        self.is_moving || self.work.as_mut().is_some_and(Work::processors_rest)
    }

    /// Whether a session may begin or go on now; to begin one takes a turn, until the standby holds the memory.
    fn may_synchronise(&mut self) -> bool {
        let phase = self.engine.phase();
        let is_ready = phase != Phase::Off || self.linked && Instant::now() >= self.retry_at;
        if self.wish != Wish::Yes || !is_ready || !matches!(phase, Phase::Off | Phase::Filling | Phase::Joining) {
            self.turn.give_up();
        }
        self.wish == Wish::Yes
            && match phase {
                Phase::Off => is_ready && self.turn.wait(&self.spec.limits.turns),
                Phase::Filling | Phase::Joining | Phase::Protected | Phase::Closing => true,
                Phase::Parting | Phase::Releasing => false,
            }
    }

    fn state(&self) -> Level3State {
        match (self.engine.phase(), &self.wish) {
            (Phase::Off, Wish::No(why)) => Level3State::Simplex(why.to_string()),
            (Phase::Off, Wish::Yes) if !self.linked => {
                Level3State::Simplex("the partner's AM is not linked for checkpoints".to_owned())
            }
            (Phase::Off, Wish::Yes) if let Some(position) = self.turn.position() => Level3State::Queued { position },
            (Phase::Off, Wish::Yes) => {
                let last = self.stats.last_end.as_ref().map_or_else(|| "none was begun yet".to_owned(), End::to_string);
                Level3State::Simplex(format!("the next attempt comes soon; the last one: {last}"))
            }
            (Phase::Filling, _) => Level3State::Synchronising,
            (Phase::Joining, _) => Level3State::Joining,
            (Phase::Protected | Phase::Closing, _) => Level3State::Protected,
            (Phase::Parting | Phase::Releasing, _) => Level3State::Parting,
        }
    }

    fn obey(&mut self, order: Order) {
        match order {
            Order::Wish(wish) => self.wish = wish,
            Order::Record { standing, goal, is_moving } => {
                self.set_goal(goal);
                self.is_moving = is_moving;
                self.record(standing);
            }
            Order::Disks(disks) => self.spec.disks = disks,
            Order::Limits(limits) => self.spec.limits = limits,
            Order::Stream(Channel::Lane, stream) => self.take_lane(*stream),
            Order::Stream(Channel::Memory, stream) => self.take_memory(*stream),
            Order::Stream(Channel::Disk(_), _) => {}
            Order::DiskLinkDown => {
                // A session that writes ahead does not outlive a disk's link: what was on it may be lost.
                if self.work.is_some() {
                    self.end_because(End::DiskLinkLost);
                    self.tell(Event::LinkDown);
                    self.linked = false;
                    self.link();
                }
            }
            Order::Snapshot(order) => {
                // Otherwise it is dropped, and the AM holds the disks.
                if matches!(self.engine.phase(), Phase::Joining | Phase::Protected) {
                    self.snapshots.want(order);
                    self.output_waits.get_or_insert_with(Instant::now);
                    self.tell(Event::OutputWaits);
                }
            }
        }
    }

    fn record(&mut self, standing: Standing) {
        if let Some(withheld) = &mut self.withheld_record {
            *withheld = standing;
            if standing == Standing::Nothing {
                return;
            }
        }
        self.tell(Event::Record(standing));
    }

    fn end_because(&mut self, why: End) {
        if let Some(work) = &mut self.work {
            work.end_because(why);
        }
    }

    /// Never waits: what is lost is repeated by the engine or by the next tick.
    fn notify(&self, notice: ActiveNotice) {
        if self.notices.try_send(notice).is_err() {
            tracing::warn!(?notice, "the AM takes no notice of the checkpoints");
        }
    }

    /// The session can't go on here.
    fn failed(&mut self, why: End) {
        tracing::warn!(why = why.to_string(), "checkpoints can't go on");
        self.end_because(why);
        self.not_captured();
    }

    /// What was to be captured never will be: the engine waits for each one's end, whatever became of the session.
    fn not_captured(&mut self) {
        let held = self.spec.hold.is_held();
        self.tell(Event::CaptureFailed { held });
    }

    fn on_ship(&mut self, notice: ShipNotice) {
        let of = match &notice {
            ShipNotice::Filled { session }
            | ShipNotice::Sent { session, .. }
            | ShipNotice::Failed { session, .. }
            | ShipNotice::Missed { session, .. } => *session,
        };
        let Some(work) = self.work.as_mut().filter(|work| work.session() == of) else { return };
        match notice {
            ShipNotice::Filled { .. } => work.want(Pending::Pass),
            ShipNotice::Sent { buffer, .. } => {
                tracing::trace!("sent");
                work.take_buffer_back(*buffer);
            }
            ShipNotice::Failed { why, .. } => {
                self.unlink(End::MemoryStreamBroke(why));
                return;
            }
            ShipNotice::Missed { page, .. } => {
                tracing::error!(page = page.0, "{}; test this host's memory", End::MissedChange);
                self.troubles.note_missed();
                return self.unlink(End::MissedChange);
            }
        }
        self.work_on();
    }

    fn started(&mut self, started: Result<Started, String>) {
        let (Some(work), Some(lane)) = (&mut self.work, &self.lane) else { return };
        match started {
            Ok(Started { capture, processors, buffers, version, devices, accelerator }) => {
                let shape = work.equip(capture, processors, buffers);
                lane.send(LaneMessage::Begin {
                    session: work.session(),
                    disks: work.disks().iter().map(|(disk, _)| *disk).collect(),
                    shape,
                    qemu: version,
                    machine: self.spec.machine.clone(),
                    devices,
                    accelerator: Some(accelerator.to_owned()),
                });
            }
            Err(why) => self.failed(End::Failed(why)),
        }
    }

    fn passed(&mut self, passed: Result<(Capture, EpochBuffer, PassReport), String>) {
        let Some(work) = &mut self.work else { return };
        let (capture, buffer, report) = match passed {
            Ok(passed) => passed,
            Err(why) => return self.failed(End::Failed(why)),
        };
        let wants_another = work.passed(capture, report.pages);
        let session = work.session();
        let sent = work.shipper().map(|shipper| shipper.part(Box::new(buffer)));
        if !matches!(sent, Some(Ok(()))) {
            return self.unlink(End::NotSent);
        }
        if wants_another {
            work.want(Pending::Pass);
            self.work_on();
        } else {
            self.flush_before_first_pause(session);
        }
    }

    /// Tells the engine, and carries out what it wants, until there is nothing more.
    fn tell(&mut self, event: Event) {
        self.events.push_back(event);
        if self.events.len() > 1 {
            // It is being worked on further up.
            return;
        }
        while let Some(event) = self.events.front().copied() {
            let (before, mut actions) = (self.engine.phase(), Vec::new());
            self.engine.step(boot_time(), event, &mut actions);
            if self.engine.phase() != before {
                tracing::info!(from = ?before, to = ?self.engine.phase(), ?event, "Level 3");
            }
            for action in actions {
                self.perform(action);
            }
            self.events.pop_front();
        }
    }

    fn perform(&mut self, action: Action) {
        match action {
            Action::Begin { session } => self.begin(session),
            Action::Capture { epoch } => {
                self.output_waits = None;
                tracing::trace!(%epoch, "capture");
                match &mut self.work {
                    Some(work) => work.want(Pending::Checkpoint(epoch)),
                    None => return self.not_captured(),
                }
                self.work_on();
            }
            Action::CaptureLast { epoch } => {
                self.work.iter_mut().for_each(|work| work.close_at(epoch));
                self.perform(Action::Capture { epoch });
            }
            Action::CatchUp => self.catch_up(),
            Action::Load { epoch } => self.load(epoch),
            Action::Resume => {
                // Nothing repeats this notice, so it waits for room.
                let notices = self.notices.clone();
                tokio::spawn(async move { notices.send(ActiveNotice::Resume).await });
            }
            Action::Brake => self.brake(),
            Action::Release(Output::Through(Epoch::NONE)) => self.spec.hold.hold_from(Epoch::FIRST),
            Action::Release(Output::Through(epoch)) => {
                self.spec.hold.release_through(epoch);
                self.snapshots.confirmed(epoch);
                reach(Step::ActiveReleased);
                self.stats.confirmed(epoch);
            }
            Action::LetOutUntil(deadline) => {
                self.heard.open_until(deadline);
                self.spec.hold.look_again();
            }
            Action::Release(Output::Free) => {
                for disk in self.spec.disks.iter().filter_map(|(_, disk)| disk.upgrade()) {
                    if let Err(error) = disk.end_ahead() {
                        tracing::error!(%error, "a disk takes no orders");
                    }
                }
                self.spec.hold.free();
                self.snapshots.guest_stays();
            }
            Action::Propose(proposal) => {
                if proposal == Proposal::StandbyHolds {
                    reach(Step::ActiveJoining);
                }
                self.notify(ActiveNotice::Propose(proposal));
            }
            Action::End => self.end(),
        }
    }

    fn begin(&mut self, session: Session) {
        tracing::info!(%session, "synchronising the guest's memory with the standby");
        self.stats.begin();
        let Some(disks) = all(&self.spec.disks) else {
            self.work = Some(Work::new(session, Vec::new()));
            return self.failed(End::DiskOutOfService);
        };
        self.work = Some(Work::new(session, disks));
        let (guest, inner) = (self.spec.guest.clone(), self.inner.clone());
        let pauses = DiskPauses::new(self.spec.disks.clone(), Arc::clone(&self.spec.hold));
        tokio::spawn(async move {
            let done = work::start(guest, pauses).await;
            let _ = inner.send(Inner::Done(session, done)).await;
        });
    }

    fn end(&mut self) {
        let Some(work) = self.work.take() else { return };
        self.troubles.note_tracking(None);
        let why = work.why_ended().cloned().unwrap_or_else(|| match &self.wish {
            Wish::No(why) => End::Obstacle(why.clone()),
            Wish::Yes if work.last_epoch().is_some() && self.goal == Goal::HandOver => End::NewHostSilent,
            Wish::Yes if self.goal == Goal::Release => End::Obstacle(Obstacle::NotAsked),
            Wish::Yes if !work.is_opened() => End::NotOpened,
            Wish::Yes => End::StandbySilent,
        });
        if self.goal == Goal::HandOver && work.last_epoch().is_some() && !work.is_loaded() {
            self.stats.not_loaded = Some(why.clone());
            self.set_goal(self.goal);
        }
        (self.last_session, self.stats.last_end) = (Some(work.session()), Some(why.clone()));
        if work.is_loaded() || self.goal == Goal::Release {
            tracing::info!(session = %work.session(), "the session with the standby is closed");
        } else {
            tracing::warn!(session = %work.session(), why = why.to_string(), "the session with the standby is over");
        }
        if let Some(lane) = &self.lane {
            lane.send(LaneMessage::End { session: work.session() });
        }
        if work.checkpoint_waits() {
            self.not_captured();
        }
        if self.opened_at.take().is_some_and(|at| at.elapsed() >= LASTED) {
            self.retry_pause = RETRY_FIRST;
        }
        self.retry_at = Instant::now() + self.retry_pause;
        self.retry_pause = (self.retry_pause * 2).min(RETRY_LAST);
        if work.shipper().is_some() {
            // What is on it belongs to this session.
            drop(work);
            self.linked = false;
            self.memory = None;
            self.asked_at = None;
            self.tell(Event::LinkDown);
        }
    }
}
