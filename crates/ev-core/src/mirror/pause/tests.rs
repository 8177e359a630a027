//! Runs random guests, disks and pauses against [`Pauses`], and checks what a power failure or a client could see.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::mirror::{Durability, Extent, WriteKind};

const WRITE: Write =
    Write { extent: Extent { offset: 0, length: 512 }, kind: WriteKind::Data, durability: Durability::AtFlush };

#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    Flush,
    /// The disk ends the request at this place among those under way.
    End(usize),
    Settle,
    Stop,
    Resume,
}

/// A guest and a disk with a cache.
#[derive(Default)]
struct World {
    pauses: Pauses,
    is_stopped: bool,
    next: u64,
    /// Requests that the disk works on. A flush has the writes that it makes durable.
    under_way: BTreeMap<OpId, Option<BTreeSet<OpId>>>,
    written: BTreeSet<OpId>,
    durable: BTreeSet<OpId>,
    /// For each flush that is not answered, the writes that were answered before the guest asked for it.
    asked: BTreeMap<OpId, BTreeSet<OpId>>,
    /// The writes that the guest believes to be durable.
    promised: BTreeSet<OpId>,
    /// For each write that has not begun, what was promised when the guest asked for it.
    relies_on: BTreeMap<OpId, BTreeSet<OpId>>,
}

impl World {
    fn step(&mut self, step: Step) {
        let mut actions = Vec::new();
        self.next += 1;
        let op = OpId(self.next);
        match step {
            Step::Write => {
                self.relies_on.insert(op, self.promised.clone());
                self.pauses.write(op, WRITE, &mut actions);
            }
            Step::Flush => {
                self.asked.insert(op, self.written.clone());
                self.pauses.flush(op, &mut actions);
            }
            Step::End(place) => self.end(place, &mut actions),
            Step::Settle => self.pauses.settle(),
            Step::Stop => self.pauses.stop(&mut actions),
            Step::Resume => self.pauses.resume(),
        }
        if matches!(step, Step::Settle | Step::Stop | Step::Resume) {
            self.is_stopped = matches!(step, Step::Stop);
        }
        actions.into_iter().for_each(|action| self.perform(action));
        assert!(!self.is_stopped || self.asked.is_empty(), "a pause waits for a flush");
        assert!(self.pauses.durable().is_none() || self.promised.is_subset(&self.durable), "frames leave too early");
    }

    fn end(&mut self, place: usize, actions: &mut Vec<PauseAction>) {
        let Some(op) = self.under_way.keys().nth(place % self.under_way.len().max(1)).copied() else { return };
        match self.under_way.remove(&op).flatten() {
            Some(covered) => self.durable.extend(covered),
            None => drop(self.written.insert(op)),
        }
        self.promised.extend(self.asked.remove(&op).unwrap_or_default());
        self.pauses.ended(op, true, actions);
    }

    fn perform(&mut self, action: PauseAction) {
        match action {
            PauseAction::Write(op, _) => {
                assert!(self.relies_on.remove(&op).unwrap().is_subset(&self.durable), "a write passes a flush");
                self.under_way.insert(op, None);
            }
            PauseAction::Flush(op) => drop(self.under_way.insert(op, Some(self.written.clone()))),
            PauseAction::AnswerEarly(op) | PauseAction::Skip(op) => {
                assert!(self.is_stopped, "a flush is answered early outside of a pause");
                self.promised.extend(self.asked.remove(&op).unwrap());
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        3 => Just(Step::Write),
        2 => Just(Step::Flush),
        5 => (0..8_usize).prop_map(Step::End),
        1 => Just(Step::Settle),
        1 => Just(Step::Stop),
        1 => Just(Step::Resume),
    ]
}

proptest! {
    #[test]
    fn no_write_passes_an_answered_flush_and_every_request_ends(steps in prop::collection::vec(step(), 0..200)) {
        let mut world = World::default();
        steps.into_iter().for_each(|step| world.step(step));
        while !world.under_way.is_empty() {
            world.step(Step::End(0));
        }
        prop_assert!(world.asked.is_empty() && world.relies_on.is_empty());
        prop_assert_eq!(world.pauses.durable(), Some(true));
    }
}

#[test]
fn the_second_flush_of_a_pause_does_not_reach_the_disk() {
    let (mut pauses, mut actions) = (Pauses::default(), Vec::new());
    pauses.stop(&mut actions);
    pauses.flush(OpId(1), &mut actions);
    pauses.flush(OpId(2), &mut actions);
    assert_eq!(actions, [PauseAction::Flush(OpId(1)), PauseAction::AnswerEarly(OpId(1)), PauseAction::Skip(OpId(2))]);
}

#[test]
fn a_pause_waits_for_the_barrier_of_the_last_one_and_a_failed_barrier_is_reported() {
    let (mut pauses, mut actions) = (Pauses::default(), Vec::new());
    pauses.barrier(OpId(1), &mut actions);
    pauses.settle();
    assert!(pauses.withholds_answers() && !pauses.is_idle_now());
    assert_eq!(pauses.durable(), None);
    pauses.ended(OpId(1), false, &mut actions);
    assert!(pauses.is_idle_now() && !pauses.is_idle_now());
    assert_eq!(pauses.durable(), Some(false));
}
