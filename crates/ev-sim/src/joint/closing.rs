//! Moves the guest, cancels moves, and checks what must hold when a session ends with both replicas good.

use ev_core::authority::AuthorityChange;
use ev_core::checkpoint::{Epoch, Event, StandbyEvent};
use ev_core::pool::Command;

use super::link::LaneMessage;
use super::world::World;
use crate::availability::world::VM;

/// How often a QEMU refuses the guest while faults happen.
const REFUSED_PER_MILLE: u64 = 150;

impl World {
    /// Begins a move, or ends the present one wherever it is.
    pub(super) fn toggle_move(&mut self) {
        if !self.leader.is_some_and(|leader| self.reaches_majority(leader)) {
            return;
        }
        let to = self.nodes[usize::from(self.vm().authority.active == Some(self.nodes[0].id))].id;
        let moves = self.vm().moving.is_some();
        self.commit(if moves { Command::VmMoveEnd { id: VM } } else { Command::VmMove { id: VM, to } });
    }

    pub(super) fn caught_up(&mut self, index: usize, ok: bool) {
        let Some(session) = self.nodes[index].am.as_ref().and_then(|am| am.session) else { return };
        let disk = self.memory(index).expect("it has booted").disk();
        let works = |place: &usize| !self.nodes[*place].storage.disk.failed;
        if ok
            && self.known.is_at(index)
            && (0..2).filter(works).any(|place| self.nodes[place].storage.disk.content() != disk)
        {
            self.fail("a replica has caught up, and differs from what the guest was told");
        }
        self.tell_primary(index, if ok { Event::CaughtUp { session } } else { Event::Refused { session } });
    }

    pub(super) fn load(&mut self, index: usize, epoch: Epoch) {
        let is_refused = self.is_rough() && self.rng.per_mille(REFUSED_PER_MILLE);
        let Some(waiting) = self.nodes[index].am.as_mut().and_then(|am| am.waiting.as_mut()) else { return };
        assert_eq!(waiting.image.as_ref().map(|(of, _)| *of), Some(epoch), "another epoch is loaded");
        let session = waiting.session.expect("set by its beginning");
        if is_refused {
            self.summary.not_loaded += 1;
            return self.tell_standby(index, StandbyEvent::Failed);
        }
        self.say(1 - index, LaneMessage::Loaded(session));
    }

    /// The pool has committed this change.
    pub(super) fn note_change(&mut self, change: &AuthorityChange) {
        match change {
            AuthorityChange::HandOver { host } => {
                self.summary.handed_over += 1;
                let old = &self.nodes[usize::from(*host == self.nodes[0].id)];
                if old.qemu.as_ref().is_some_and(|qemu| !qemu.stopped) {
                    self.fail("the guest was handed over, and runs on its old host");
                }
            }
            AuthorityChange::MemoryReleased => self.summary.released += 1,
            _ => {}
        }
        let is_mirrored = self.nodes.iter().all(|node| self.vm().authority.holds_all_good(node.id));
        if self.is_faultless && !is_mirrored {
            self.fail(&format!("without any fault, {change:?} has cost a replica"));
        }
    }
}
