//! Starts the work that stops the guest, and reports its end to the engine.
//!
//! A pause answers flushes early. The engine lets frames leave as soon as it knows that a pause is over, so it learns that only
//! when those flushes are done. The checkpoint is sent meanwhile.

use std::time::Duration;

use ev_checkpoint::LaneMessage;
use ev_core::checkpoint::{Epoch, Event, Session};
use ev_failpoint::{Step, reach};
use ev_vm::checkpoint::{Capture, EpochBuffer};
use ev_wire::lease::boot_time;

use super::Driver;
use crate::checkpoint::active::End;
use crate::checkpoint::active::pauses::{empty_caches, finish_requests, made_durable};
use crate::checkpoint::active::work::{self, Captured, Done, Inner, Pending};
use crate::checkpoint::lane::encode_frames;

/// A guest can change much memory in this time.
const LONG_FLUSH: Duration = Duration::from_millis(100);

impl Driver {
    /// The engine begins the first checkpoint only afterwards. Until then, a disk that fails costs the session and not the guest.
    pub(super) fn flush_before_first_pause(&self, session: Session) {
        let (inner, disks) = (self.inner.clone(), self.spec.disks.clone());
        tokio::spawn(async move {
            let _ = inner.send(Inner::Done(session, Done::Flushed(empty_caches(&disks).await))).await;
        });
    }

    fn flushed(&mut self, session: Session, time: Duration) {
        if let Some(work) = self.work.as_mut().filter(|_| time >= LONG_FLUSH) {
            work.expect_many_pages();
        }
        self.tell(Event::Filled { session });
    }

    /// Begins the pending pass or checkpoint, if the capture and a buffer are free.
    pub(super) fn work_on(&mut self) {
        let Some(work) = &mut self.work else { return };
        let Some((pending, capture, buffer)) = work.next() else {
            if work.checkpoint_waits() {
                reach(Step::ActiveCaptureWaits);
            }
            return;
        };
        let (session, inner) = (work.session(), self.inner.clone());
        match pending {
            Pending::Pass => {
                tokio::spawn(async move {
                    let done = work::pass(capture, buffer).await;
                    let _ = inner.send(Inner::Done(session, done)).await;
                });
            }
            Pending::Checkpoint(epoch) => self.checkpoint(epoch, capture, buffer),
        }
    }

    fn checkpoint(&mut self, epoch: Epoch, mut capture: Capture, buffer: EpochBuffer) {
        let Some(work) = &mut self.work else { return };
        capture.set_way(work.way_to_pause());
        if work.last_epoch() == Some(epoch) {
            capture.make_next_the_last();
            self.spec.hold.note_arrivals();
        }
        let (session, over, inner) = (work.session(), work.over(), self.inner.clone());
        work.count_disk_writes_after(epoch);
        let snapshot = self.snapshots.at_end_of(epoch);
        let (passes, at_stop) = (work.passes_ahead(capture.tracker()), work.at_stop(&self.spec.hold, epoch, snapshot));
        let (blackout, guest, disks) = (self.spec.limits.blackout, self.spec.guest.clone(), self.spec.disks.clone());
        tokio::spawn(async move {
            let done = work::checkpoint(capture, buffer, epoch, passes, blackout, at_stop).await;
            let last = if let Done::Captured(_, Ok(captured)) = &done {
                let pause = captured.checkpoint.times.running;
                let _ = inner.send(Inner::Done(session, done)).await;
                Done::Durable { epoch, pause }
            } else if work::has_died(&guest, over).await {
                return tracing::warn!(%epoch, "QEMU died; the standby has what was confirmed");
            } else {
                if epoch > Epoch::FIRST {
                    finish_requests(&disks).await;
                }
                done
            };
            if made_durable(&disks, &guest).await {
                let _ = inner.send(Inner::Done(session, last)).await;
            }
        });
    }

    /// Slows the guest, if nothing else is done with it now.
    pub(super) fn brake(&mut self) {
        let Some(work) = &mut self.work else { return self.tell(Event::Braked) };
        let Some(capture) = work.lend_capture() else { return self.tell(Event::Braked) };
        let (session, inner, blackout) = (work.session(), self.inner.clone(), self.spec.limits.blackout);
        let (guest, disks) = (self.spec.guest.clone(), self.spec.disks.clone());
        tokio::spawn(async move {
            let done = work::brake(capture, blackout).await;
            if made_durable(&disks, &guest).await {
                let _ = inner.send(Inner::Done(session, done)).await;
            }
        });
    }

    /// An earlier process may have ended between its answer to a flush and the flush.
    pub(super) fn finish_earlier_flushes(&self) {
        let (inner, guest, disks) = (self.inner.clone(), self.spec.guest.clone(), self.spec.disks.clone());
        tokio::spawn(async move {
            if made_durable(&disks, &guest).await {
                let _ = inner.send(Inner::TakenUp).await;
            }
        });
    }

    pub(super) fn on_done(&mut self, session: Session, done: Done) {
        let current = self.work.as_ref().is_some_and(|work| work.session() == session);
        match done {
            Done::Started(started) if current => self.started(started),
            Done::Passed(passed) if current => self.passed(passed),
            Done::Flushed(time) if current => self.flushed(session, time),
            Done::CaughtUp { ok } if current => self.caught_up(session, ok),
            Done::Captured(epoch, Ok(captured)) => self.send(session, epoch, captured),
            Done::Durable { epoch, pause } => self.durable(epoch, pause),
            Done::Braked(capture, braked) => self.braked(session, capture, braked),
            // Also of a session that is over: the engine waits for the end of the pause.
            Done::Captured(_, Err(why)) => self.failed(End::Failed(why)),
            Done::Started(_) | Done::Passed(_) | Done::Flushed(_) | Done::CaughtUp { .. } => {}
        }
    }

    fn send(&mut self, session: Session, epoch: Epoch, Captured { capture, checkpoint, stood_still }: Captured) {
        tracing::trace!(%epoch, pages = checkpoint.epoch.pages.copies(), times = ?checkpoint.times, "captured");
        if let Some(lane) = self.streams.lane() {
            let reading = boot_time().before(checkpoint.stopped_at.elapsed());
            lane.send(LaneMessage::Stopped { session, epoch, reading });
            // The numbers of epochs begin again with each session.
            let is_current = self.work.as_ref().is_some_and(|work| work.session() == session);
            let frames = if is_current { self.spec.hold.take_last_frames(epoch) } else { Vec::new() };
            if !frames.is_empty() && epoch > Epoch::FIRST {
                let frames = encode_frames(&frames);
                lane.send(LaneMessage::Frames { session, epoch, frames });
            }
        }
        self.stats.paused(epoch, checkpoint.times.running);
        self.stats.stood_still(stood_still);
        if self.work.as_ref().is_some_and(|work| work.session() == session) {
            self.tell(Event::Wrote { pages: u32::try_from(checkpoint.epoch.pages.copies()).unwrap_or(u32::MAX) });
        }
        if let Some(work) = self.work.as_mut().filter(|work| work.session() == session) {
            // A move is over before an alert would help.
            self.troubles.note_tracking((!self.aim.is_moving()).then(|| capture.tracker().tracking()));
            work.captured(capture, checkpoint.epoch.pages.copies());
            let sent = work.shipper().map(|shipper| shipper.epoch(epoch, Box::new(checkpoint.epoch)));
            if !matches!(sent, Some(Ok(()))) {
                self.unlink(End::NotSent);
            }
        }
    }

    fn durable(&mut self, epoch: Epoch, pause: Duration) {
        self.tell_captured(Event::Captured { epoch, pause });
        if self.spec.hold.has_waited(self.engine().running()) {
            // It began to wait before the engine knew of this epoch.
            self.output_waits();
        }
    }

    /// A guest that could not be slowed runs on: the next checkpoint finds out whether anything is wrong with it.
    fn braked(&mut self, session: Session, capture: Capture, braked: Result<Duration, String>) {
        if let Some(work) = self.work.as_mut().filter(|work| work.session() == session) {
            work.take_capture_back(capture);
        }
        match braked {
            Ok(time) => self.stats.stood_still(time),
            Err(why) => tracing::warn!(why, "the guest was not slowed"),
        }
        self.tell(Event::Braked);
        self.work_on();
    }
}
