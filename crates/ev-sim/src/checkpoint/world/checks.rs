//! What must hold when a frame leaves, at a takeover, and at the end.

use ev_core::checkpoint::{Output, Phase};

use super::{Frame, LATE_MS, Life, World};

impl World {
    pub(super) fn see(&mut self, frame: Frame) {
        self.seen = self.seen.max(frame.value);
        self.seen_flushed = self.seen_flushed.max(frame.flushed);
        if let Some(memory) = self.peer.went_on
            && frame.value > memory
        {
            self.fail("the old side lets something be seen that the new side has never done");
        }
        if self.went_on_at_ms.is_some_and(|at| self.now_ms - at > LATE_MS) {
            self.fail("the old side lets a frame out long after the guest went on elsewhere");
        }
        let durable = self.peer.replicas.iter().map(|replica| replica.durable).min().unwrap_or_default();
        let held_back = matches!(self.output, Output::Through(_));
        if held_back
            && self.record.names_standby
            && self.peer_up
            && self.peer.session == self.session
            && durable < frame.flushed
        {
            self.fail("a flush was released that is not durable on the standby");
        }
    }

    pub(super) fn check_takeover(&mut self) {
        let Some(memory) = self.peer.went_on else {
            if self.peer.cannot_go_on && self.lived_since_named {
                self.fail("the record names a standby that has nothing to go on from");
            }
            if self.peer.cannot_go_on {
                self.takeover_at_ms = None;
            }
            return;
        };
        self.takeover_at_ms = None;
        self.went_on_at_ms = Some(self.now_ms);
        self.summary.takeovers += 1;
        if memory < self.seen {
            self.fail(&format!("{} was seen, and the guest goes on from {memory}", self.seen));
        }
        if self.peer.repeated.iter().any(|value| *value > memory) {
            self.fail(&format!("{:?} were sent again, and the guest goes on from {memory}", self.peer.repeated));
        }
        self.summary.rescued += u64::from(self.peer.repeated.iter().any(|value| *value > self.seen));
        if self.peer.replicas.iter().any(|replica| replica.value != memory) {
            self.fail(&format!("disks {:?} with the memory of {memory}", self.peer.replicas));
        }
    }

    pub(super) fn check_end(&self) {
        if self.record.moved || self.life == Life::Dead {
            return;
        }
        if self.engine.phase() != Phase::Protected {
            self.fail("long after the last fault the pair is not protected");
        }
        if self.held.len() > 150 {
            self.fail("long after the last fault output does not flow");
        }
    }
}
