//! Notices storage that hangs: its host works, but the storage gives neither an answer nor an error.
//!
//! ```text
//!   an operation waits for one replica, and the other replica works
//!        │ storage timeout
//!        ▼
//!   Trouble, Wish::ReplicaLost ──── the storage answers ────► everything continues as before
//!        │ a record without the replica
//!        ▼
//!   the partner's: the link is closed. The partner greets again when its storage has answered everything, and is copied to.
//!   this host's:   the replica has failed. The caller opens it again when its storage has answered everything.
//! ```
//!
//! - If both replicas hang, the guest waits and neither is dropped: nobody can tell which storage will answer first.
//! - Storage that is only busy does not hang: see [`Flushes`]. A copy makes both replicas busier, so they may take longer then.
//! - Ticks measure the waits, so that a fast operation costs nothing.
//! - Operations that wait for room are excused (`room`). The guest does not leave a replica without room for one that may hang, nor the other
//!   way round.

use std::time::Duration;

use ev_types::time::Instant;

use super::super::acknowledge::Leg;
use super::super::message::{Action, CloseReason, OpId, Source, Trouble};
use super::Coordinator;
use super::copy::Copier;
use super::op::{Op, Task};
use crate::flushes::{Flushes, LEVEL3_PART};

/// During a copy a flush has to write what was copied as well, so operations may take this many times as long.
const COPY_TIMES: u32 = 4;
/// Ticks come many times a second. After a longer time without one, this process stood still and could not see any answer.
const STOOD_STILL: Duration = Duration::from_millis(500);

/// Since when an operation has been waiting for each replica, as seen by the ticks.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Waits {
    pub local: Option<Instant>,
    pub partner: Option<Instant>,
}

#[derive(Debug, Clone, Copy, Default)]
struct Sides {
    local: bool,
    partner: bool,
}

/// What is known about the storage of both replicas.
#[derive(Debug, Default)]
pub(super) struct Patience {
    local: Flushes,
    partner: Flushes,
    ticked: Instant,
    /// Since when this host's metadata has been waiting for an answer.
    pub metadata: Option<Instant>,
    /// Since when the oldest operation has been waiting for this host's storage.
    local_waits: Option<Instant>,
    /// Replicas whose storage has not answered for half of the time that it may take.
    slow: Sides,
    /// The replica whose storage hangs.
    hanging: Option<Source>,
    /// The replica of which the caller was told that it hangs.
    told: Option<Source>,
}

impl Patience {
    pub fn hangs(&self, side: Source) -> bool {
        self.hanging == Some(side)
    }

    /// Whether the storage of a replica may be about to hang.
    pub fn is_slow(&self, side: Source) -> bool {
        match side {
            Source::Local => self.slow.local,
            Source::Partner => self.slow.partner,
        }
    }

    /// A replica has done its part of an operation.
    pub fn answered(&mut self, side: Source, op: &Op, now: Instant) {
        let (flushes, since) = match side {
            Source::Local => (&mut self.local, op.waits.local),
            Source::Partner => (&mut self.partner, op.waits.partner),
        };
        // A flush that no tick has seen was too short to matter.
        if let (Some(since), Task::Flush | Task::Settle) = (since, op.task) {
            flushes.note(now, now.since(since));
        }
    }
}

/// How long the oldest operation has waited for a replica, and how long it may.
#[derive(Debug, Clone, Copy)]
struct Wait {
    waited: Duration,
    limit: Duration,
}

impl Wait {
    fn is_over(self) -> bool {
        self.waited >= self.limit
    }

    fn is_suspicious(self) -> bool {
        self.waited >= self.limit / 2
    }
}

fn keep(since: &mut Option<Instant>, waits: bool, now: Instant) {
    *since = waits.then(|| since.unwrap_or(now));
}

fn earlier(one: Option<Instant>, other: Option<Instant>) -> Option<Instant> {
    [one, other].into_iter().flatten().min()
}

impl Coordinator {
    /// How long an operation may wait for the storage of either replica at most, while no copy is under way.
    #[must_use]
    pub fn storage_patience(&self) -> Duration {
        let of = |flushes: &Flushes| flushes.patience(self.now, self.settings.storage_timeout);
        of(&self.patience.local).max(of(&self.patience.partner))
    }

    /// To be called at each tick.
    pub(super) fn look_for_hangs(&mut self, out: &mut Vec<Action>) {
        let (local, partner) = self.waits();
        let required = self.required();
        self.patience.slow = Sides { local: local.is_suspicious(), partner: partner.is_suspicious() };
        let hanging = if self.is_ahead() {
            // The standby's host judges its own storage.
            local.is_over().then_some(Source::Local)
        } else if local.is_over() && !(required.local && (partner.is_suspicious() || self.is_full_at_partner())) {
            Some(Source::Local)
        } else if partner.is_over() && !(required.partner && (local.is_suspicious() || self.is_full_here())) {
            Some(Source::Partner)
        } else {
            None
        };
        self.patience.hanging = hanging;
        self.tell_of_hang(if hanging == Some(Source::Partner) { partner } else { local }, out);
    }

    /// The longest wait for each replica.
    fn waits(&mut self) -> (Wait, Wait) {
        let now = self.now;
        if now.since(std::mem::replace(&mut self.patience.ticked, now)) > STOOD_STILL {
            self.patience.metadata = None;
            self.ops.values_mut().for_each(|op| op.waits = Waits::default());
        }
        keep(&mut self.patience.metadata, !self.local.is_idle(), now);
        let (mut local, mut partner) = (self.patience.metadata, None);
        let (full_here, full_at_partner) = (self.is_full_here(), self.is_full_at_partner());
        for op in self.ops.values_mut() {
            keep(&mut op.waits.local, !full_here && op.local == Leg::Running, now);
            keep(&mut op.waits.partner, !full_at_partner && matches!(op.partner, Leg::Running | Leg::Todo), now);
            if !matches!(op.task, Task::Trailing | Task::Control) {
                local = earlier(local, op.waits.local);
                partner = earlier(partner, op.waits.partner);
            }
        }
        // What waited for a lost partner is sent to it again over a new link.
        let linked = if self.partner.takes_part() { self.partner.linked } else { Instant::default() };
        let timeout =
            if self.is_ahead() { self.settings.storage_timeout / LEVEL3_PART } else { self.settings.storage_timeout };
        let times = if self.copier.as_ref().is_some_and(Copier::is_copy) { COPY_TIMES } else { 1 };
        let wait = |since: Option<Instant>, flushes: &Flushes| Wait {
            waited: since.map_or(Duration::ZERO, |since| now.since(since)),
            limit: flushes.patience(now, timeout) * times,
        };
        let partner = partner.map(|since| since.max(linked));
        self.patience.local_waits = local;
        (wait(local, &self.patience.local), wait(partner, &self.patience.partner))
    }

    /// Whether this host's storage may be about to hang. It must not become the guest's only storage then.
    pub(super) fn may_hang_here(&self) -> bool {
        let silent = self.now.since(self.partner.heard) >= self.settings.partner_timeout;
        // Storage that has answered nothing since the partner was last heard may be gone for as long as the partner.
        let is_as_silent = silent && self.patience.local_waits.is_some_and(|since| since <= self.partner.heard);
        is_as_silent || self.patience.is_slow(Source::Local)
    }

    fn tell_of_hang(&mut self, wait: Wait, out: &mut Vec<Action>) {
        let hanging = self.patience.hanging;
        if self.patience.told == hanging {
            return;
        }
        self.patience.told = hanging;
        let seconds = wait.waited.as_secs();
        out.push(Action::Trouble(match hanging {
            Some(Source::Local) => Trouble::LocalHangs { seconds },
            Some(Source::Partner) => Trouble::PartnerHangs { seconds },
            None => Trouble::StorageAnswers,
        }));
        if hanging == Some(Source::Local) {
            self.ahead_is_stuck(None, out);
        }
    }

    /// Stops waiting for a replica that hangs, once no record counts on it.
    pub(super) fn part_from_hanging(&mut self, out: &mut Vec<Action>) {
        let Some(side) = self.patience.hanging.filter(|_| self.record.is_some()) else { return };
        let required = self.required();
        match side {
            Source::Partner if !required.partner => {
                (self.patience.hanging, self.patience.told) = (None, None);
                if self.partner.takes_part() {
                    self.drop_link(CloseReason::Hangs, out);
                }
            }
            Source::Local if !required.local => {
                (self.patience.hanging, self.patience.told) = (None, None);
                self.abandon_local(out);
            }
            Source::Partner | Source::Local => {}
        }
    }

    /// The operations that this host's storage has not answered have failed. Late answers change nothing.
    fn abandon_local(&mut self, out: &mut Vec<Action>) {
        self.lose_local(out);
        let running = |(op, entry): (&OpId, &Op)| (entry.local == Leg::Running).then_some(*op);
        for op in self.ops.iter().filter_map(running).collect::<Vec<_>>() {
            self.local_done(op, false, out);
        }
    }
}
