//! Carries out what `ev_engines::mirror::pause` decides about the guest's writes and flushes.

use std::sync::mpsc::SyncSender;

use ev_engines::mirror::pause::{PauseAction, Pauses};
use ev_engines::mirror::{Input, OpId};

use super::Thread;
use super::clients::Verdict;
use super::engine::Engine;
use super::ops::Origin;
use crate::barriers::BarrierShare;
use crate::disk::pauses::{PauseStep, WhenDurable, Withheld};

/// The order of requests around pauses, and the callers that wait for it.
pub struct Pausing {
    order: Pauses,
    share: BarrierShare,
    actions: Vec<PauseAction>,
    ready: Option<SyncSender<Withheld>>,
    /// The disk must be flushed before it is ready.
    wants_flush: bool,
    when_durable: Vec<WhenDurable>,
}

impl Pausing {
    pub fn new(share: BarrierShare) -> Self {
        let order = Pauses::default();
        Self { order, share, actions: Vec::new(), ready: None, wants_flush: false, when_durable: Vec::new() }
    }

    pub fn withholds_answers(&self) -> bool {
        self.order.withholds_answers()
    }

    pub fn is_running(&self) -> bool {
        self.order.is_running()
    }

    /// Forgets everything, because the disk's role ends.
    pub fn reset(&mut self) {
        (self.ready, self.wants_flush) = (None, false);
        // Otherwise the callers can belong to the next role.
        if std::mem::take(&mut self.order).durable() != Some(true) {
            self.when_durable.drain(..).for_each(|then| then(false));
        }
    }
}

impl Thread {
    pub fn pause_step(&mut self, step: PauseStep) {
        match step {
            PauseStep::Settle { flush, ready } => {
                self.pausing.order.settle();
                (self.pausing.ready, self.pausing.wants_flush) = (Some(ready), flush);
            }
            // A failed replica sends no flush to the standby, so the pause must not end before the flush does.
            PauseStep::Stop if self.engine.local().is_failed() => self.pausing.order.resume(),
            PauseStep::Stop => self.in_order(Pauses::stop),
            PauseStep::Barrier if matches!(self.engine, Engine::Coordinator(_)) => self.flush_as_barrier(),
            PauseStep::Barrier => {}
            PauseStep::Resume => self.pausing.order.resume(),
            PauseStep::WhenDurable(then) => self.pausing.when_durable.push(then),
        }
    }

    /// Tells the order of an event, and carries out what follows.
    pub fn in_order(&mut self, event: impl FnOnce(&mut Pauses, &mut Vec<PauseAction>)) {
        let mut actions = std::mem::take(&mut self.pausing.actions);
        let Pausing { order, share, .. } = &mut self.pausing;
        event(order, &mut actions);
        // After `was_ahead`, the first role begins with a barrier.
        share.set(order.has_barriers() || self.roles.was_ahead());
        order.release(|| share.others(), &mut actions);
        for action in actions.drain(..) {
            match action {
                PauseAction::Write(op, write) => self.input(Input::Write { op, write }),
                PauseAction::Flush(op) => self.input(Input::Flush { op }),
                PauseAction::AnswerEarly(op) => self.answer_early(op),
                PauseAction::Skip(op) => {
                    self.answer_early(op);
                    self.ops.forget(op, &mut self.pool);
                }
            }
        }
        self.pausing.actions = actions;
    }

    fn answer_early(&mut self, op: OpId) {
        if let Some(Origin::Guest { client, reply, bytes }) = self.ops.replace_origin(op, Origin::Barrier) {
            self.answer_guest(client, reply, bytes, Verdict::Done);
        }
    }

    /// Flushes the disk before any later write.
    pub fn flush_as_barrier(&mut self) {
        let op = self.ops.add(0, Origin::Barrier, None);
        self.in_order(|order, out| order.barrier(op, out));
    }

    /// Answers the callers whose wait is over.
    pub fn tend_pause(&mut self) {
        // Another disk's barrier may have ended.
        self.in_order(|_, _| {});
        let is_idle = self.clients.requests() == 0 && self.pausing.withholds_answers();
        if is_idle && std::mem::take(&mut self.pausing.wants_flush) && matches!(self.engine, Engine::Coordinator(_)) {
            self.flush_as_barrier();
        }
        if is_idle
            && self.pausing.order.is_idle_now()
            && let Some(ready) = self.pausing.ready.take()
        {
            let _ =
                ready.try_send(if self.clients.have_held_answers() { Withheld::Answers } else { Withheld::Nothing });
        }
        if !self.roles.was_ahead()
            && let Some(ok) = self.pausing.order.durable()
        {
            self.pausing.when_durable.drain(..).for_each(|then| then(ok));
        }
    }
}
