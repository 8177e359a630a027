//! Authority records, and what is wished of them.

use super::super::acknowledge::Required;
use super::super::good::{GiveUp, PartnerView, give_up, may_serve};
use super::super::history::{PartnerStanding, under_record};
use super::super::message::{Action, CloseReason, Source, Trouble, Wish};
use super::partner::{Expected, Link, Proposed};
use super::{Coordinator, Record, WISH_REPEAT};

impl Record {
    fn standing(&self) -> PartnerStanding {
        match self.partner {
            None => PartnerStanding::None,
            Some(_) if self.good.partner => PartnerStanding::Good,
            Some(_) => PartnerStanding::Lacking,
        }
    }
}

impl Coordinator {
    pub(super) fn take_record(&mut self, record: Record) {
        if record.generation > self.newest_generation() {
            // One that was not in effect yet may have asked for more than the newest does: nothing was acknowledged by
            // it that the one in effect would not have allowed.
            self.next_record = Some(record);
            if self.record.is_none() {
                self.first_record(record);
            }
        }
    }

    /// Puts a new record into effect, once this host's superblock (or the partner's) says what it has to.
    pub(super) fn advance_record(&mut self, out: &mut Vec<Action>) {
        let Some(next) = self.next_record else { return };
        if next.good.local && !self.local.failed {
            if !may_serve(self.local.info()) {
                if !std::mem::replace(&mut self.told.not_servable, true) {
                    out.push(Action::Trouble(Trouble::NotServable));
                }
                return;
            }
            let history = under_record(self.local.history(), next.generation, next.standing());
            self.local.want_history(history);
            if !self.local.is_stored() {
                return;
            }
        } else if next.good.partner && !next.good.local && !self.partner.tracks_for_us() && !self.is_back_under(next) {
            return;
        }
        self.put_in_effect(next, out);
    }

    /// Whether this host's replica has everything again, and `next` only makes the proposal of that void. Then it must be proposed
    /// anew, also if the partner is gone or has lost writes.
    fn is_back_under(&self, next: Record) -> bool {
        self.own.is_ready()
            && self.record.is_some_and(|record| (record.partner, record.good) == (next.partner, next.good))
    }

    fn put_in_effect(&mut self, next: Record, out: &mut Vec<Action>) {
        let before = self.record.replace(next);
        self.settling.forget_flushes();
        self.next_record = None;
        if !next.good.partner {
            self.ahead_is_over(out);
        }
        // A proposal that the partner be good was against an older record: it is either in this one or void. What was
        // proposed against our first one is not known.
        let lacking = next.good.local && next.partner.is_some() && !next.good.partner;
        let is_unknown = before.is_none() && self.unproposed != Some(next.generation);
        self.partner.proposed = if is_unknown && lacking { Proposed::PerhapsEarlier } else { Proposed::Nothing };
        self.own.proposed = false;
        let partner_alone = next.good.partner && !next.good.local;
        let perhaps_proposed = before.is_none() && partner_alone && may_serve(self.local.info());
        if std::mem::replace(&mut self.own.unresolved, perhaps_proposed) && next.good.local {
            // It was proposed, and so both are good; whether they are in step is as unknown as at any start.
            self.first_record(next);
            self.drop_link(CloseReason::RoleChanged, out);
        }
        if before.is_some_and(|before| before.partner != next.partner) {
            self.partner.expected = Expected::Nothing;
            self.drop_link(CloseReason::RoleChanged, out);
        }
        if !(next.good.local && next.good.partner) {
            self.partner.unresolved_start = false;
        }
        if before.is_some_and(|before| before.good.local) && !next.good.local && !self.patience.hangs(Source::Local) {
            // From here on the guest's writes go only to the partner. So this replica is out, even if its storage works again.
            let why = if self.is_full_here() { Trouble::LocalFull } else { Trouble::LocalLeft };
            self.local_is_out(why, out);
        }
        if next.partner.is_none() {
            self.local.log.clear_all();
        } else if !next.good.partner {
            // By a record that we have not seen the partner may have been active, and written what is not here.
            if before.is_some_and(|before| before.generation.next() != next.generation) {
                self.drop_link(CloseReason::RoleChanged, out);
            }
            // One that takes part all the same is in step, or being copied to; it needs no second copy.
            if !self.partner.takes_part() {
                // A copy that is being prepared goes on, and to the same instance.
                if !matches!(self.partner.link, Link::Preparing(_)) {
                    self.partner.expected = Expected::Nothing;
                }
                self.local.log.intent_is_out_of_sync();
            }
        }
        self.reconsider_all(out);
    }

    /// What is expected of the partner's first greeting.
    fn first_record(&mut self, record: Record) {
        self.partner.unresolved_start = false;
        let partner_alone = record.good.partner && !record.good.local;
        if let Some(instance) = self.relied_on.filter(|_| partner_alone) {
            self.served = true;
            self.partner.expected = Expected::Instance(instance);
            return;
        }
        self.partner.expected = match record.good {
            Required { local: true, partner: true } if self.partner.clean_at_open => Expected::Clean,
            Required { local: true, partner: true } => {
                self.partner.unresolved_start = true;
                Expected::Nothing
            }
            Required { local: true, partner: false } | Required { local: false, .. } => Expected::Nothing,
        };
    }

    /// Wishes for a record, and repeats them.
    pub(super) fn advance_wishes(&mut self, out: &mut Vec<Action>) {
        let Some(wish) = self.wish() else {
            self.told.wish = None;
            return;
        };
        if let Some((told, at)) = self.told.wish
            && told == wish
            && self.now.since(at) < WISH_REPEAT
        {
            return;
        }
        self.told.wish = Some((wish, self.now));
        // From here on it may be good without our knowing: it counts.
        match wish {
            Wish::ReplicaGood { host, .. } if host == self.local.host => self.own.proposed = true,
            Wish::ReplicaGood { .. } => self.partner.proposed = Proposed::ByUs,
            Wish::ReplicaLost { .. } | Wish::GuestEnd { .. } => {}
        }
        out.push(Action::Wish(wish));
    }

    fn wish(&self) -> Option<Wish> {
        // Whoever protects the memory gives the partner up, memory and disks at once.
        if self.is_ahead() {
            return None;
        }
        if self.partner_is_set_back() {
            return Some(Wish::GuestEnd { seen: self.newest_generation() });
        }
        let record = self.record?;
        let partner = record.partner?;
        if self.next_record.is_some() {
            return None;
        }
        let seen = record.generation;
        if self.partner.proposed == Proposed::PerhapsEarlier {
            return Some(Wish::ReplicaLost { host: partner, seen });
        }
        if self.own.unresolved {
            return Some(Wish::ReplicaLost { host: self.local.host, seen });
        }
        if self.own.is_ready() && !record.good.local {
            return Some(Wish::ReplicaGood { host: self.local.host, seen });
        }
        let local_failed = self.local.failed || self.patience.hangs(Source::Local);
        match give_up(self.required(), local_failed, self.partner_view()) {
            // After an unclean end somebody else may still choose the partner's replica, which holds more if this host has
            // lost its power. Only a guest that goes on here settles it.
            GiveUp::Partner if self.partner.start_is_unresolved() && self.guest_ops_in_flight() == 0 => {}
            // The guest waits for the storage here anyway.
            GiveUp::Partner if self.may_hang_here() => {}
            GiveUp::Partner if record.good.local => return Some(Wish::ReplicaLost { host: partner, seen }),
            GiveUp::Local if record.good.partner => return Some(Wish::ReplicaLost { host: self.local.host, seen }),
            GiveUp::Partner | GiveUp::Local | GiveUp::Neither => {}
        }
        if let Some(host) = self.host_to_leave(record) {
            return Some(Wish::ReplicaLost { host, seen });
        }
        let works = matches!(self.partner.link, Link::InStep) && !self.patience.hangs(Source::Partner);
        let good_again = !record.good.partner && works;
        good_again.then_some(Wish::ReplicaGood { host: partner, seen })
    }

    fn partner_view(&self) -> PartnerView {
        let hangs = self.patience.hangs(Source::Partner);
        match self.partner.link {
            _ if self.was_ahead() => PartnerView::Behind,
            Link::InStep | Link::Alone | Link::Relieving(_) | Link::Entrusting(_) | Link::Down | Link::Greeting(_)
                if hangs =>
            {
                PartnerView::Lost
            }
            Link::InStep | Link::Alone | Link::Relieving(_) | Link::Entrusting(_) => PartnerView::InStep,
            Link::Behind(_) | Link::Preparing(_) | Link::Copying | Link::Stalled { .. } => PartnerView::Behind,
            Link::Failed { .. } => PartnerView::Lost,
            Link::Down | Link::Greeting(_) => {
                if self.now.since(self.partner.heard) >= self.settings.partner_timeout {
                    PartnerView::Lost
                } else {
                    PartnerView::Waiting
                }
            }
        }
    }
}
