//! What the active side does with each message of the standby.

use std::time::Instant;

use ev_checkpoint::LaneMessage;
use ev_core::checkpoint::{Epoch, Event, Session};
use ev_failpoint::{Step, reach};

use super::Driver;
use crate::checkpoint::active::End;
use crate::checkpoint::active::work::Work;
use crate::checkpoint::lane::LaneEvent;

impl Driver {
    pub(super) fn on_lane(&mut self, event: LaneEvent) {
        let number = match &event {
            LaneEvent::Message(number, _) | LaneEvent::Down(number) => *number,
        };
        if self.streams.lane().is_none_or(|lane| lane.number() != number) {
            return;
        }
        match event {
            LaneEvent::Down(_) => self.lose_lane(),
            LaneEvent::Message(_, LaneMessage::Confirm { session, epoch, echo }) => {
                if epoch == Epoch::NONE {
                    self.opened(session);
                }
                if epoch > Epoch::FIRST {
                    reach(Step::ActiveConfirmed);
                }
                self.tell_confirmed(epoch, Event::Confirmed { session, epoch, echo });
            }
            LaneEvent::Message(_, LaneMessage::Refuse { session, why }) => {
                if self.work.as_ref().is_some_and(|work| work.session() == session) {
                    tracing::warn!(%session, why, "the standby can't go on with the session");
                    self.end_because(End::Refused(why));
                } else {
                    self.attempts.refused_late(session, why);
                }
                self.tell(Event::Refused { session });
            }
            LaneEvent::Message(_, LaneMessage::Preparing { session }) => self.tell(Event::Preparing { session }),
            LaneEvent::Message(_, LaneMessage::CanClose { session }) => self.tell(Event::CanClose { session }),
            LaneEvent::Message(_, LaneMessage::FlushesAtTakeover { session }) => {
                self.work.iter_mut().filter(|work| work.session() == session).for_each(Work::note_standby_flushes);
            }
            LaneEvent::Message(_, LaneMessage::Loaded { session }) => self.loaded(session),
            LaneEvent::Message(_, message) => {
                tracing::warn!(?message, "the standby said what only an active side says")
            }
        }
    }

    /// The standby's memory is there and empty: all of ours goes out.
    fn opened(&mut self, session: Session) {
        let Some(work) = self.work.as_mut().filter(|work| work.session() == session && work.can_be_opened()) else {
            return;
        };
        let Some(stream) = self.streams.give_memory_stream() else { return };
        self.attempts.opened(Instant::now());
        if let Err(why) = work.open(stream, self.ship.clone(), self.spec.limits.bytes_per_s) {
            self.failed(End::Failed(why));
        }
    }
}
