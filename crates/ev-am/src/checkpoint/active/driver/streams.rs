//! The streams to the standby: the lane for what both sides say, and the one for the memory.

use std::time::{Duration, Instant};

use ev_checkpoint::{Cut, LaneMessage, MemoryStream};
use ev_core::checkpoint::{Event, Session};
use ev_wire::lease::boot_time;

use super::Driver;
use crate::checkpoint::active::{ActiveNotice, End, Obstacle};
use crate::checkpoint::lane::Lane;
use crate::checkpoint::memory_stream;
use crate::links::{Channel, Stream};

/// One that is wanted and not there is asked for this often.
const ASK_AGAIN: Duration = Duration::from_millis(300);
/// How often the standby is told the clock.
const CLOCK_INTERVAL: Duration = Duration::from_millis(100);

pub struct Streams {
    lane: Option<Lane>,
    /// How many there were.
    lanes: u64,
    /// Until a session's shipper takes it.
    memory: Option<(MemoryStream, Cut)>,
    /// Both streams are there, as the engine knows.
    linked: bool,
    asked_at: Option<Instant>,
    clock_at: Instant,
}

impl Streams {
    pub fn new() -> Self {
        Self { lane: None, lanes: 0, memory: None, linked: false, asked_at: None, clock_at: Instant::now() }
    }

    pub fn are_linked(&self) -> bool {
        self.linked
    }

    pub fn lane(&self) -> Option<&Lane> {
        self.lane.as_ref()
    }

    pub fn give_memory_stream(&mut self) -> Option<(MemoryStream, Cut)> {
        self.memory.take()
    }

    pub fn time_to_clock(&self) -> Duration {
        CLOCK_INTERVAL.saturating_sub(self.clock_at.elapsed())
    }

    /// Tells the standby the clock, and returns whether that was due.
    pub fn send_clock(&mut self, session: Session) -> bool {
        let Some(lane) = self.lane.as_ref().filter(|_| self.clock_at.elapsed() >= CLOCK_INTERVAL) else { return false };
        self.clock_at = Instant::now();
        lane.send(LaneMessage::Clock { session, reading: boot_time() });
        true
    }
}

impl Driver {
    pub(super) fn say_alive(&self) {
        if let (Some(lane), Some(work)) = (&self.streams.lane, &self.work) {
            lane.send(LaneMessage::Alive { session: work.session() });
        }
    }

    pub(super) fn take_lane(&mut self, stream: Stream) {
        self.streams.lanes += 1;
        self.unlink(End::LaneReplaced);
        self.streams.lane = Some(Lane::start(self.streams.lanes, stream, self.inner.clone()));
        self.link();
    }

    pub(super) fn take_memory(&mut self, stream: Stream) {
        if self.work.as_ref().is_some_and(|work| work.shipper().is_some()) {
            self.unlink(End::MemoryStreamReplaced);
        }
        match memory_stream(stream) {
            Ok(stream) => {
                self.streams.memory = Some(stream);
                self.link();
            }
            Err(error) => {
                tracing::warn!(%error, "a memory stream can't be set up");
            }
        }
    }

    /// Both streams are needed; the engine hears when both are there.
    fn link(&mut self) {
        if !self.streams.linked && self.streams.lane.is_some() && self.streams.memory.is_some() {
            self.streams.linked = true;
            self.tell(Event::LinkUp);
        }
    }

    pub(super) fn unlink(&mut self, why: End) {
        if std::mem::replace(&mut self.streams.linked, false) {
            self.end_because(why);
            self.tell(Event::LinkDown);
        }
    }

    pub(super) fn lose_lane(&mut self) {
        self.streams.lane = None;
        self.unlink(End::LaneLost);
    }

    /// A session that writes ahead does not outlive a disk's link: what was on it may be lost.
    pub(super) fn lose_disk_link(&mut self) {
        if self.work.is_some() {
            self.end_because(End::DiskLinkLost);
            self.tell(Event::LinkDown);
            self.streams.linked = false;
            self.link();
        }
    }

    /// A session that has used the memory stream is over. The next one needs a new stream.
    pub(super) fn lose_memory_stream(&mut self) {
        (self.streams.linked, self.streams.memory, self.streams.asked_at) = (false, None, None);
        self.tell(Event::LinkDown);
    }

    /// Streams are wanted while checkpoints are; those that came before this task was there are gone.
    pub(super) fn ask_for_streams(&mut self) {
        if self.aim.obstacle().is_some() || self.streams.asked_at.is_some_and(|at| at.elapsed() < ASK_AGAIN) {
            return;
        }
        let missing = [(Channel::Lane, self.streams.lane.is_none()), (Channel::Memory, self.memory_is_missing())];
        for (channel, _) in missing.into_iter().filter(|(_, missing)| *missing) {
            self.streams.asked_at = Some(Instant::now());
            self.notify(ActiveNotice::StreamDown(channel));
        }
    }

    /// A partner that is no standby closes its end unnoticed. The next session would fail on that stream.
    pub(super) fn drop_unused_memory_stream(&mut self) {
        if self.work.is_none() && self.streams.memory.take().is_some() {
            self.unlink(End::Obstacle(Obstacle::NotAsked));
        }
    }

    fn memory_is_missing(&self) -> bool {
        self.streams.memory.is_none() && self.work.as_ref().is_none_or(|work| work.shipper().is_none())
    }
}
