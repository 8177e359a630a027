//! Carries out the steps by which a session ends with both replicas good (ADR 74).

use ev_checkpoint::LaneMessage;
use ev_core::checkpoint::{CLOSING_TIME_MAX, Epoch, Event, Session};
use ev_failpoint::{Step, reach};

use super::Driver;
use crate::checkpoint::active::End;
use crate::checkpoint::active::work::{Done, Inner};
use crate::checkpoint::lane::encode_frames;

impl Driver {
    pub(super) fn catch_up(&self) {
        let Some(work) = &self.work else { return };
        reach(Step::ActiveCatchingUp);
        // Asked here and now, so that no later order overtakes these.
        let asked: Vec<_> = work.disks().iter().map(|(_, disk)| disk.catch_up()).collect();
        let (session, inner) = (work.session(), self.inner.clone());
        tokio::task::spawn_blocking(move || {
            let ok = asked.into_iter().all(|asked| asked.is_ok_and(|answer| answer.wait(CLOSING_TIME_MAX).is_ok()));
            let _ = inner.blocking_send(Inner::Done(session, Done::CaughtUp { ok }));
        });
    }

    pub(super) fn caught_up(&mut self, session: Session, ok: bool) {
        tracing::debug!(ok, "the disks have answered the request to catch up");
        if !ok {
            self.end_because(End::NotCaughtUp);
        }
        self.tell(if ok { Event::CaughtUp { session } } else { Event::Refused { session } });
    }

    pub(super) fn load(&self, epoch: Epoch) {
        let (Some(work), Some(lane)) = (&self.work, self.streams.lane()) else { return };
        lane.send(LaneMessage::Load { session: work.session(), epoch });
    }

    pub(super) fn loaded(&mut self, session: Session) {
        if let Some(work) = self.work.as_mut().filter(|work| work.session() == session) {
            tracing::info!(%session, "the standby has loaded the guest");
            work.note_loaded();
            reach(Step::ActiveHandingOver);
            self.tell(Event::Loaded { session });
        }
    }

    /// Without these frames, both ends of a connection would wait for TCP's timers after the move.
    pub(super) fn send_stranded_frames(&self) {
        let (Some(work), Some(lane), hold) = (&self.work, self.streams.lane(), &self.spec.hold) else { return };
        // The standby sends them at any takeover, so it must have decided the epoch in which the guest has sent them.
        let is_decided = work.last_epoch() == Some(self.engine().confirmed());
        let sent = if is_decided { encode_frames(&hold.take_last_frames(self.engine().running())) } else { Vec::new() };
        let arrived = encode_frames(&hold.take_arrivals());
        if !sent.is_empty() || !arrived.is_empty() {
            lane.send(LaneMessage::Stranded { session: work.session(), sent, arrived });
        }
    }
}
