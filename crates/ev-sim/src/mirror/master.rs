//! The record's store: linearizable, and as simple as can be.

use std::collections::BTreeSet;

use ev_core::ids::HostId;
use ev_core::mirror::Wish;

use super::world::{Closing, HOSTS, World, place};

impl World {
    /// A proposal reaches the store: it is committed only if nothing has changed since.
    pub fn commit_wish(&mut self, index: usize) {
        let wish = self.wishes.swap_remove(index);
        let seen = match wish {
            Wish::ReplicaLost { seen, .. } | Wish::ReplicaGood { seen, .. } | Wish::GuestEnd { seen } => seen,
        };
        if seen != self.generation {
            return;
        }
        match wish {
            Wish::ReplicaLost { host, .. } => {
                if self.good == BTreeSet::from([host]) {
                    return;
                }
                let lacking = self.ahead.as_ref().is_some_and(|ahead| HOSTS[ahead.standby] != self.active);
                assert!(host != self.active || !lacking, "the replica that was written ahead of is to be the only one");
                self.good.remove(&host);
                self.memory = false;
                self.standby_is_out();
                self.end_guest_that_nobody_knows();
            }
            Wish::GuestEnd { .. } if self.guest_runs || self.recovering => {
                self.summary.set_back += 1;
                self.guest_runs = false;
                self.closing = None;
                self.start_guest();
                return;
            }
            Wish::GuestEnd { .. } => return,
            Wish::ReplicaGood { host, .. } => {
                self.summary.came_home += u64::from(host == self.active && !self.good.contains(&host));
                self.good.insert(host);
            }
        }
        self.generation = self.generation.next();
        self.tell(|| format!("record {}: {wish:?}", self.generation));
    }

    /// A move, a change of level or another disk raises the generation, most often while a proposal is under way. That makes it void.
    pub fn renew_record_now_and_then(&mut self) {
        if self.guest_runs && self.rng.per_mille(if self.wishes.is_empty() { 1 } else { 20 }) {
            self.next_generation("nothing new for this disk");
        }
    }

    /// The only good replica lost writes that the guest knows of. The coordinator that told the guest of them ends it when the replica
    /// comes back. A later process does not know of them: what then happens to the guest is not promised, so it ends here.
    pub fn end_guest_that_nobody_knows(&mut self) {
        let lost = |host: &HostId| {
            let host = &self.hosts[place(*host)];
            host.lost_power_at > host.good_since.max(self.guest_since)
        };
        let knows = self.hosts[place(self.active)]
            .process
            .as_ref()
            .is_some_and(|process| process.served || process.relied_on.is_some());
        if self.guest_runs && !knows && self.good.iter().all(lost) {
            self.guest_runs = false;
            self.closing = None;
        }
    }

    /// The guest is not running, or its host can't be heard: it is started where its data is. Its old host's gate is closed,
    /// by its lease, before this.
    pub fn start_guest(&mut self) {
        let can = |host: HostId| self.good.contains(&host) && self.hosts[place(host)].powered;
        // Of two good replicas the one whose host did not lose its power holds more.
        let kept_power = |host: HostId| {
            let host = &self.hosts[place(host)];
            host.lost_power_at <= host.good_since
        };
        let [a, b] = HOSTS;
        let choice = match (can(a), can(b)) {
            (true, true) if kept_power(a) == kept_power(b) => {
                if self.rng.per_mille(500) {
                    a
                } else {
                    b
                }
            }
            (true, true) => {
                if kept_power(a) {
                    a
                } else {
                    b
                }
            }
            (true, false) => a,
            (false, true) => b,
            (false, false) => return,
        };
        if self.hosts[place(choice)].disk.failed {
            return;
        }
        if self.memory && choice != self.active {
            return self.continue_guest();
        }
        self.memory = false;
        self.continuing = false;
        self.is_started_from(choice);
        self.active = choice;
        if self.closing != Some(Closing::Clean) {
            self.good = BTreeSet::from([choice]);
        }
        self.closing = None;
        self.generation = self.generation.next();
        self.guest_runs = false;
        self.recovering = true;
        self.guest.clear();
        self.tell(|| format!("record {}: the guest is started on host {choice}", self.generation));
    }
}
