//! Storage without room: who waits for it, and which replica the guest continues without.
//!
//! A write that finds no room is repeated by the disk's thread until there is some (ADR 12). To the engine it is a slow write. This file ends the wait
//! if the other host has room:
//!
//! | no room on | Levels 1 and 2 | Level 3 |
//! |---|---|---|
//! | the partner's host | after [`PATIENCE`] a record without its replica is asked for | the standby drops its epochs, and is given up |
//! | this host | after [`PATIENCE`] a record without this replica is asked for | the guest continues on the standby at once |
//! | both hosts | the guest waits | the guest waits |
//!
//! Nothing is marked as failed before the record says that this replica no longer counts. So if the partner is lost in between, the guest
//! continues here as soon as there is room.

use std::time::Duration;

use ev_types::ids::HostId;
use ev_types::time::Instant;

use super::super::message::{Action, CloseReason, Source};
use super::super::room::Room;
use super::ahead::Ahead;
use super::{Coordinator, Record};
use crate::checkpoint::Session;

/// The guest waits so long for room on one host before it continues with the other host's replica alone. A person, or a job that cleans up, may make
/// room in that time, and then no copy is needed.
pub const PATIENCE: Duration = Duration::from_secs(5);

/// Which of the two hosts has no room for its replica, and since when.
#[derive(Debug)]
pub(super) struct Shortage {
    partner: Room,
    /// Since when writes have waited.
    here_since: Option<Instant>,
    partner_since: Option<Instant>,
    /// It was said that the guest of this session waits.
    told_stuck: Option<Session>,
}

impl Shortage {
    /// `room`: what an earlier engine was told of this host's replica.
    pub fn new(room: Room, now: Instant) -> Self {
        let here_since = (room == Room::Full).then_some(now);
        Self { partner: Room::Enough, here_since, partner_since: None, told_stuck: None }
    }

    /// A new link: the partner says it again if it has no room.
    pub fn partner_greets(&mut self) {
        (self.partner, self.partner_since) = (Room::Enough, None);
    }
}

impl Coordinator {
    /// The disk's thread says whether writes to this host's replica wait.
    pub(super) fn room_here(&mut self, room: Room) {
        self.local.room = room;
        if room == Room::Full {
            self.shortage.here_since.get_or_insert(self.now);
        } else {
            (self.shortage.here_since, self.shortage.told_stuck) = (None, None);
        }
    }

    /// The partner says the same of its replica.
    pub(super) fn room_at_partner(&mut self, room: Room) {
        self.shortage.partner = room;
        let since = self.shortage.partner_since.unwrap_or(self.now);
        self.shortage.partner_since = (room == Room::Full).then_some(since);
    }

    /// Whether a copy to that replica would not have to wait for room at once.
    pub(super) fn partner_has_room(&self) -> bool {
        self.shortage.partner == Room::Enough
    }

    pub(super) fn is_full_here(&self) -> bool {
        self.local.room == Room::Full
    }

    pub(super) fn is_full_at_partner(&self) -> bool {
        self.shortage.partner == Room::Full
    }

    /// Whether writes wait for room on any host. Then no guest begins to be protected by checkpoints: it could not be paused.
    pub(super) fn is_full_somewhere(&self) -> bool {
        self.is_full_here() || self.is_full_at_partner()
    }

    /// Ends waits for a replica that does not count, and has a guest at Level 3 continue on the standby.
    pub(super) fn advance_room(&mut self, out: &mut Vec<Action>) {
        let required = self.required();
        if self.is_full_at_partner() && !required.partner && self.partner.takes_part() {
            self.drop_link(CloseReason::NoRoom, out);
        }
        if let Ahead::Writing { session, .. } = self.ahead
            && self.is_full_here()
            && !self.is_full_at_partner()
            && self.shortage.told_stuck.replace(session) != Some(session)
        {
            out.push(Action::AheadStuck { session });
        }
    }

    /// The host whose full replica the record in effect should no longer call good, because the other one has room and everything that
    /// was acknowledged.
    pub(super) fn host_to_leave(&self, record: Record) -> Option<HostId> {
        let lasts = |since: Option<Instant>| since.is_some_and(|since| self.now.since(since) >= PATIENCE);
        let both_count = record.good.local && self.required().partner && self.partner.has_everything();
        if !both_count || self.local.failed || self.is_full_here() == self.is_full_at_partner() {
            None
        } else if self.is_full_at_partner() {
            let can_go_on_here = !self.patience.is_slow(Source::Local);
            record.partner.filter(|_| can_go_on_here && lasts(self.shortage.partner_since))
        } else {
            let may_go_on_there =
                record.good.partner && self.partner_is_current() && !self.patience.is_slow(Source::Partner);
            (may_go_on_there && lasts(self.shortage.here_since)).then_some(self.local.host)
        }
    }
}
