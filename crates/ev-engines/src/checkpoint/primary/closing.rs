//! Ends a session on purpose, with both replicas good: the standby gets the guest, or is released (ADR 74).
//!
//! ```text
//!   Protected ─► Sending ─────► CatchingUp ─────► Loading ─────► Loaded ── the record says `HandOver`: the guest ends here
//!                   │ confirmed      │ both are alike │             │
//!                   └─── a fault ────┤                └─────────────┴─ a fault, or the guest stays ─► Releasing ─► Off
//!                                    └─► Parting ─► Off
//! ```
//!
//! The guest is stopped from its last checkpoint on. It resumes only under a record by which the standby does not hold its memory.
//! So one commit decides, and a `HandOver` that arrives later is refused.

use std::time::Duration;

use ev_types::time::Instant;

use super::{Action, Phase, Primary, Proposal, Session, Standing};

/// Longest time from the last confirmation until the record is changed. Then the guest stays here.
pub const CLOSING_TIME_MAX: Duration = Duration::from_secs(5);
/// The same from the last checkpoint until its confirmation.
const SENDING_TIME_MAX: Duration = Duration::from_secs(10);
/// The guest is stopped while its last epoch is sent, so that epoch should be no longer than this.
const LAST_EPOCH_MAX: Duration = Duration::from_millis(30);
/// Most checkpoints that are taken to shorten the last epoch.
const SHORTENINGS_MAX: u8 = 3;

/// What the pool wants to become of the session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Goal {
    /// It continues.
    #[default]
    Protect,
    /// The guest moves to the standby.
    HandOver,
    /// The guest stays here without checkpoints.
    Release,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default)]
pub(super) enum Stage {
    /// The guest runs.
    #[default]
    Open,
    Sending,
    CatchingUp,
    CaughtUp,
    Loading,
    Loaded,
}

/// How far one session is with its end.
#[derive(Debug, Default)]
pub(super) struct Closing {
    /// The standby's program knows these steps.
    pub is_possible: bool,
    pub stage: Stage,
    pub captured_at: Instant,
    shortenings: u8,
    deadline: Option<Instant>,
}

impl Primary {
    /// Whether the session must end by the steps of this file.
    pub(super) fn must_close(&self) -> bool {
        self.phase == Phase::Protected && self.goal != Goal::Protect && self.closing.is_possible
    }

    /// Whether the session must end without them: it has not changed anything yet, or the standby is too old.
    pub(super) fn must_break_off(&self) -> bool {
        let is_untouched = self.phase == Phase::Filling && !self.capturing;
        self.goal == Goal::Release && (is_untouched || !self.closing.is_possible)
    }

    /// Takes one checkpoint at a time, and at last one after which the guest stays stopped.
    pub(super) fn capture_to_close(&mut self, now: Instant, out: &mut Vec<Action>) {
        if self.capturing || self.braking || self.unconfirmed() > 0 {
            return;
        }
        self.capturing = true;
        if now.since(self.closing.captured_at) > LAST_EPOCH_MAX && self.closing.shortenings < SHORTENINGS_MAX {
            self.closing.shortenings += 1;
            return out.push(Action::Capture { epoch: self.running });
        }
        (self.phase, self.closing.stage) = (Phase::Closing, Stage::Sending);
        out.push(Action::CaptureLast { epoch: self.running });
    }

    pub(super) fn reach(&mut self, session: Session, from: Stage, to: Stage) {
        if self.session == Some(session) && self.closing.stage == from {
            self.closing.stage = to;
        }
    }

    pub(super) fn close(&mut self, now: Instant, out: &mut Vec<Action>) {
        let is_late = self.closing.deadline.is_some_and(|deadline| now >= deadline);
        let stays = self.closing.stage >= Stage::CaughtUp && self.goal != Goal::HandOver;
        if is_late || stays || self.wanted.is_none() || self.standing != Standing::MayGoOn {
            self.give_up(out);
            return self.part(now, out);
        }
        match self.closing.stage {
            Stage::Sending if !self.capturing && self.unconfirmed() == 0 => {
                self.closing.stage = Stage::CatchingUp;
                self.closing.deadline = Some(now.after(CLOSING_TIME_MAX));
                out.push(Action::CatchUp);
            }
            Stage::Sending if !self.capturing => {
                self.closing.deadline.get_or_insert(now.after(SENDING_TIME_MAX));
            }
            Stage::CaughtUp => {
                self.closing.stage = Stage::Loading;
                out.push(Action::Load { epoch: self.confirmed });
            }
            Stage::Loaded => self.propose(now, Proposal::HandOver, out),
            Stage::Open | Stage::Sending | Stage::CatchingUp | Stage::Loading => {}
        }
    }
}
