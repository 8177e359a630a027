//! The task: tells the engine what happens, and does what it wants.

mod aim;
mod answers;
mod attempts;
mod closing;
mod decisions;
mod output;
mod pausing;
mod streams;

use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ev_checkpoint::{LaneMessage, ShipNotice};
use ev_core::checkpoint::{Action, Event, Goal, Phase, Proposal, Session};
use ev_core::report::{Level3Report, Level3State};
use ev_failpoint::{Step, reach};
use ev_vm::checkpoint::{Capture, EpochBuffer, PauseWay};
use ev_vm::ram::PassReport;
use ev_wire::lease::boot_time;
use tokio::sync::mpsc;

use self::aim::Aim;
use self::attempts::Attempts;
use self::decisions::Decisions;
use self::output::Outlet;
use self::streams::Streams;
use super::pauses::DiskPauses;
use super::snapshot::SnapshotOrders;
use super::timer::Timer;
use super::troubles::Troubles;
use super::work::{self, Inner, Pending, Started, Work};
use super::{ActiveNotice, ActiveSpec, End, Obstacle, Order, Origin};
use crate::beat;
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
/// The standby's host takes a longer silence for a death (ADR 91).
const ALIVE_INTERVAL: Duration = Duration::from_millis(25);

/// Each part keeps its fields to itself.
struct Driver {
    spec: ActiveSpec,
    decisions: Decisions,
    aim: Aim,
    streams: Streams,
    attempts: Attempts,
    turn: Turn,
    work: Option<Work>,
    outlet: Outlet,
    snapshots: SnapshotOrders,
    stats: Stats,
    report: Board,
    troubles: Troubles,
    notices: mpsc::Sender<ActiveNotice>,
    inner: mpsc::Sender<Inner>,
    ship: mpsc::Sender<ShipNotice>,
}

/// The queues that the task listens to.
struct Inbox {
    orders: mpsc::Receiver<Order>,
    done: mpsc::Receiver<Inner>,
    shipped: mpsc::Receiver<ShipNotice>,
}

/// Takes charge of the guest's frames at once. The task runs until the AM lets go of it.
pub fn task(
    spec: ActiveSpec,
    orders: mpsc::Receiver<Order>,
    notices: mpsc::Sender<ActiveNotice>,
    report: Arc<Mutex<Level3Report>>,
    troubles: Troubles,
) -> impl Future<Output = ()> {
    let (inner, done) = mpsc::channel(QUEUE_MAX);
    let (ship, shipped) = mpsc::channel(QUEUE_MAX);
    let driver = Driver {
        decisions: Decisions::new(spec.origin),
        aim: Aim::new(spec.origin),
        streams: Streams::new(),
        attempts: Attempts::new(Instant::now()),
        turn: Turn::new(spec.limits.who.clone()),
        work: None,
        outlet: Outlet::of(&spec.hold),
        snapshots: SnapshotOrders::default(),
        stats: Stats::new(spec.blackout),
        report: Board::new(report),
        troubles,
        notices,
        inner,
        ship,
        spec,
    };
    driver.run(Inbox { orders, done, shipped })
}

impl Driver {
    async fn run(mut self, mut inbox: Inbox) {
        if self.spec.origin == Origin::TakenUp {
            self.finish_earlier_flushes();
        }
        let timer = Timer::new();
        let mut alive = beat::interval(ALIVE_INTERVAL);
        loop {
            let tick = self.tick_time();
            let may_be_taken_over = matches!(self.engine().phase(), Phase::Joining | Phase::Protected | Phase::Closing);
            tokio::select! {
                order = inbox.orders.recv() => match order {
                    Some(order) => self.obey(order),
                    None => return,
                },
                Some(inner) = inbox.done.recv() => match inner {
                    Inner::Lane(event) => self.on_lane(event),
                    Inner::Done(session, done) => self.on_done(session, done),
                    Inner::TakenUp => self.release_record(),
                },
                Some(notice) = inbox.shipped.recv() => self.on_ship(notice),
                () = self.outlet.frame_waits() => self.output_waits(),
                _ = alive.tick(), if may_be_taken_over => self.say_alive(),
                () = timer.sleep(tick) => {}
            }
            self.tick();
        }
    }

    fn tick_time(&self) -> Duration {
        match self.engine().phase() {
            Phase::Joining | Phase::Protected if let Some(waited) = self.outlet.waited() => {
                if waited < SOON {
                    TICK_SOON
                } else {
                    TICK_WAITING
                }
            }
            Phase::Protected if self.is_quiet() => self.streams.time_to_clock().max(TICK_ON),
            Phase::Filling | Phase::Joining | Phase::Protected | Phase::Parting | Phase::Releasing => TICK_ON,
            Phase::Closing => TICK_WAITING,
            Phase::Off if self.aim.obstacle().is_none() => TICK_ON,
            Phase::Off => TICK_OFF,
        }
    }

    /// Whether the standby has confirmed each checkpoint, and holds back no disk write.
    fn is_quiet(&self) -> bool {
        self.engine().running() == self.engine().confirmed().next()
            && self.work.as_ref().is_some_and(|work| !work.has_disk_writes())
    }

    fn tick(&mut self) {
        self.ask_for_streams();
        // A person who raises the level again, or moves the VM, does not wait because of earlier sessions.
        if self.aim.obstacle() == Some(&Obstacle::NotAsked) {
            self.attempts.forgive(Instant::now());
            self.drop_unused_memory_stream();
        }
        let session = self.may_synchronise().then(|| Session(uuid::Uuid::new_v4().as_u64_pair().0));
        self.tell(Event::Wanted { session });
        if let Some(work) = &self.work
            && self.streams.send_clock(work.session())
            && let Some(shipper) = work.shipper()
        {
            self.stats.sent(shipper.counters().pages(), shipper.counters().bytes());
            self.stats.filled(shipper.filled_bytes());
        }
        self.count_clients();
        // A checkpoint that was under way has made the engine forget a snapshot's order.
        if self.work.as_ref().is_some_and(|work| work.has_many_disk_writes() || self.snapshots.is_wanted()) {
            self.tell(Event::OutputWaits);
        }
        let rested = self.engine().waits_for_rest(boot_time()) && self.may_pause_often();
        self.tell(if rested { Event::Rested } else { Event::Tick });
        if self.engine().phase() == Phase::Closing {
            self.send_stranded_frames();
        }
        let state = self.state();
        let protecting = self.work.as_ref().filter(|_| state == Level3State::Protected);
        self.report.renew(state, |state| Level3Report {
            last_end: self.attempts.last_end().map(End::to_string),
            not_loaded: self.aim.not_loaded().map(End::to_string),
            short_pauses: protecting.map(|work| work.way_to_pause() == PauseWay::Direct),
            ..self.stats.report(state, &self.spec.hold)
        });
    }

    /// Whether frames should wait as briefly as possible, although that takes more pauses. Pauses cost an idle guest
    /// nothing. A guest that moves accepts the cost for a second: TCP chooses its timeouts by the latest delays, so
    /// after long epochs its clients would take long to reach it on the new host.
    fn may_pause_often(&mut self) -> bool {
        self.aim.is_moving() || self.work.as_mut().is_some_and(Work::processors_rest)
    }

    /// Whether a session may begin or go on now; to begin one takes a turn, until the standby holds the memory.
    fn may_synchronise(&mut self) -> bool {
        let phase = self.engine().phase();
        let is_ready = phase != Phase::Off || self.streams.are_linked() && self.attempts.is_due(Instant::now());
        let is_wanted = self.aim.obstacle().is_none();
        if !is_wanted || !is_ready || !matches!(phase, Phase::Off | Phase::Filling | Phase::Joining) {
            self.turn.give_up();
        }
        is_wanted
            && match phase {
                Phase::Off => is_ready && self.turn.wait(&self.spec.limits.turns),
                Phase::Filling | Phase::Joining | Phase::Protected | Phase::Closing => true,
                Phase::Parting | Phase::Releasing => false,
            }
    }

    fn state(&self) -> Level3State {
        match (self.engine().phase(), self.aim.obstacle()) {
            (Phase::Off, Some(why)) => Level3State::Simplex(why.to_string()),
            (Phase::Off, None) if !self.streams.are_linked() => {
                Level3State::Simplex("the partner's AM is not linked for checkpoints".to_owned())
            }
            (Phase::Off, None) if let Some(position) = self.turn.position() => Level3State::Queued { position },
            (Phase::Off, None) => {
                let last = self.attempts.last_end().map_or_else(|| "none was begun yet".to_owned(), End::to_string);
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
            Order::Wish(wish) => self.aim.set_wish(wish),
            Order::Record { standing, goal, is_moving } => self.follow_record(standing, goal, is_moving),
            Order::Disks(disks) => self.spec.disks = disks,
            Order::Limits(limits) => self.spec.limits = limits,
            Order::Stream(Channel::Lane, stream) => self.take_lane(*stream),
            Order::Stream(Channel::Memory, stream) => self.take_memory(*stream),
            Order::Stream(Channel::Disk(_), _) => {}
            Order::DiskLinkDown => self.lose_disk_link(),
            Order::Snapshot(order) => {
                // Otherwise it is dropped, and the AM holds the disks.
                if matches!(self.engine().phase(), Phase::Joining | Phase::Protected) {
                    self.snapshots.want(order);
                    self.output_waits();
                }
            }
        }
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
        let (Some(work), Some(lane)) = (&mut self.work, self.streams.lane()) else { return };
        match started {
            Ok(Started { capture, processors, buffers, fastest_way, version, devices, accelerator }) => {
                let shape = work.equip(capture, processors, buffers, fastest_way);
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

    fn perform(&mut self, action: Action) {
        match action {
            Action::Begin { session } => self.begin(session),
            Action::Capture { epoch } => {
                self.outlet.epoch_ends();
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
            Action::Release(output) => self.release(output),
            Action::LetOutUntil(deadline) => self.let_out_until(deadline),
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
        let self_tests = self.spec.limits.self_tests.clone();
        tokio::spawn(async move {
            let done = work::start(guest, pauses, self_tests).await;
            let _ = inner.send(Inner::Done(session, done)).await;
        });
    }

    fn end(&mut self) {
        let Some(work) = self.work.take() else { return };
        self.troubles.note_tracking(None);
        let (session, goal, why) = (work.session(), self.aim.goal(), self.aim.why_ended(&work));
        if goal == Goal::HandOver && work.last_epoch().is_some() && !work.is_loaded() {
            self.give_up_hand_over(why.clone());
        }
        if work.is_loaded() || goal == Goal::Release {
            tracing::info!(%session, "the session with the standby is closed");
        } else {
            tracing::warn!(%session, why = why.to_string(), "the session with the standby is over");
        }
        if let Some(lane) = self.streams.lane() {
            lane.send(LaneMessage::End { session });
        }
        if work.checkpoint_waits() {
            self.not_captured();
        }
        self.attempts.ended(Instant::now(), session, why);
        if work.shipper().is_some() {
            drop(work);
            self.lose_memory_stream();
        }
    }
}
