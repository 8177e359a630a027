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

/// A disk with a cache.
#[derive(Default)]
struct Disk {
    pauses: Pauses,
    is_stopped: bool,
    /// Requests that the disk works on. A flush has the writes that it makes durable.
    under_way: BTreeMap<OpId, Option<BTreeSet<OpId>>>,
    written: BTreeSet<OpId>,
    /// For each flush that is not answered, the writes that were answered before the guest asked for it.
    asked: BTreeMap<OpId, BTreeSet<OpId>>,
}

/// A guest with two disks.
#[derive(Default)]
struct World {
    disks: [Disk; 2],
    next: u64,
    durable: BTreeSet<OpId>,
    /// The writes that the guest believes to be durable.
    promised: BTreeSet<OpId>,
    /// For each write that has not begun, what was promised when the guest asked for it.
    relies_on: BTreeMap<OpId, BTreeSet<OpId>>,
}

impl World {
    fn step(&mut self, number: usize, step: Step) {
        let mut actions = Vec::new();
        self.next += 1;
        let (op, disk) = (OpId(self.next), &mut self.disks[number]);
        if matches!(step, Step::Settle | Step::Stop | Step::Resume) {
            disk.is_stopped = matches!(step, Step::Stop);
        }
        match step {
            Step::Write => {
                self.relies_on.insert(op, self.promised.clone());
                disk.pauses.write(op, WRITE);
            }
            Step::Flush => {
                disk.asked.insert(op, disk.written.clone());
                disk.pauses.flush(op, &mut actions);
            }
            Step::End(place) => self.end(number, place),
            Step::Settle => disk.pauses.settle(),
            Step::Stop => disk.pauses.stop(&mut actions),
            Step::Resume => disk.pauses.resume(),
        }
        actions.drain(..).for_each(|action| self.perform(number, action));
        for number in [0, 1] {
            let has_barriers = self.disks[1 - number].pauses.has_barriers();
            let others = || if has_barriers { OtherDisks::HaveBarriers } else { OtherDisks::HaveNone };
            self.disks[number].pauses.release(others, &mut actions);
            actions.drain(..).for_each(|action| self.perform(number, action));
        }
        assert!(self.disks.iter().all(|disk| !disk.is_stopped || disk.asked.is_empty()), "a pause waits for a flush");
        let frames_wait = self.disks.iter().any(|disk| disk.pauses.durable().is_none());
        assert!(frames_wait || self.promised.is_subset(&self.durable), "frames leave too early");
    }

    fn end(&mut self, number: usize, place: usize) {
        let disk = &mut self.disks[number];
        let Some(op) = disk.under_way.keys().nth(place % disk.under_way.len().max(1)).copied() else { return };
        match disk.under_way.remove(&op).flatten() {
            Some(covered) => self.durable.extend(covered),
            None => drop(disk.written.insert(op)),
        }
        self.promised.extend(disk.asked.remove(&op).unwrap_or_default());
        disk.pauses.ended(op, true);
    }

    fn perform(&mut self, number: usize, action: PauseAction) {
        let disk = &mut self.disks[number];
        match action {
            PauseAction::Write(op, _) => {
                assert!(self.relies_on.remove(&op).unwrap().is_subset(&self.durable), "a write passes a flush");
                disk.under_way.insert(op, None);
            }
            PauseAction::Flush(op) => drop(disk.under_way.insert(op, Some(disk.written.clone()))),
            PauseAction::AnswerEarly(op) | PauseAction::Skip(op) => {
                assert!(disk.is_stopped, "a flush is answered early outside of a pause");
                self.promised.extend(disk.asked.remove(&op).unwrap());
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
    fn no_write_passes_an_answered_flush_and_every_request_ends(steps in prop::collection::vec((0..2_usize, step()), 0..300)) {
        let mut world = World::default();
        steps.into_iter().for_each(|(disk, step)| world.step(disk, step));
        while let Some(disk) = world.disks.iter().position(|disk| !disk.under_way.is_empty()) {
            world.step(disk, Step::End(0));
        }
        prop_assert!(world.relies_on.is_empty());
        prop_assert!(world.disks.iter().all(|disk| disk.asked.is_empty() && disk.pauses.durable() == Some(true)));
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
    pauses.ended(OpId(1), false);
    assert!(pauses.is_idle_now() && !pauses.is_idle_now());
    assert_eq!(pauses.durable(), Some(false));
}
