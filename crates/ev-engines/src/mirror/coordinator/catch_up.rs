//! Ends writing ahead without a copy, after the partner has decided the last epoch of a stopped guest (ADR 74).
//!
//! ```text
//!        asked to              the partner stages no more             both have flushed
//!   No ───────────► Asked ─────────────────────────────► Flushing ─────────────────────► Over
//!    ▲                └───────── a replica or the link fails ─┴───────────────────────────► │
//!    └────────────────────── `Input::EndAhead`, or a record without the partner ────────────┘
//! ```
//!
//! No write begins in between. The partner's host may still continue the guest from the last epoch, so its replica must stay as it is.

use super::super::acknowledge::Leg;
use super::super::message::{Action, Message, OpId};
use super::Coordinator;
use super::ahead::Ahead;
use super::op::{Op, Stage, Task};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CatchUp {
    No,
    Asked(OpId),
    /// `None`: no flush has begun yet.
    Flushing(Option<OpId>),
    /// The caller has the answer.
    Over,
}

impl Coordinator {
    pub(super) fn begin_catch_up(&mut self, out: &mut Vec<Action>) {
        if self.catch_up != CatchUp::No || !self.is_ahead() || !self.both_work() || self.is_being_written() {
            return out.push(Action::CaughtUp { ok: false });
        }
        let op = self.own_op();
        self.ops.insert(op, Op { partner: Leg::Running, ..Op::new(Task::Control, Stage::Started) });
        out.push(Action::Send(Message::CatchUp { op }));
        self.catch_up = CatchUp::Asked(op);
    }

    fn both_work(&self) -> bool {
        self.partner.has_everything() && !self.local.failed
    }

    /// The partner has written all that it had staged.
    pub(super) fn partner_caught_up(&mut self, out: &mut Vec<Action>) {
        self.ahead = Ahead::Not;
        self.catch_up = CatchUp::Flushing(None);
        self.reconsider_all(out);
    }

    /// Empties the write-intent log, so that the other host needs no copy if it becomes the coordinator.
    pub(super) fn advance_catch_up(&mut self, out: &mut Vec<Action>) {
        if !self.both_work() {
            return self.answer_catch_up(false, out);
        }
        let CatchUp::Flushing(flush) = self.catch_up else { return };
        if self.settling.op.is_some() {
            return;
        }
        self.thin_out(0);
        if flush.is_some() || self.local.log.is_empty() {
            return self.answer_catch_up(true, out);
        }
        self.settling.wanted = true;
        self.advance_settling(out);
        self.catch_up = CatchUp::Flushing(self.settling.op);
    }

    /// Writes begin again.
    pub(super) fn end_catch_up(&mut self, out: &mut Vec<Action>) {
        self.answer_catch_up(false, out);
        self.catch_up = CatchUp::No;
    }

    fn answer_catch_up(&mut self, ok: bool, out: &mut Vec<Action>) {
        if matches!(self.catch_up, CatchUp::Asked(_) | CatchUp::Flushing(_)) {
            self.catch_up = CatchUp::Over;
            out.push(Action::CaughtUp { ok });
        }
    }
}
