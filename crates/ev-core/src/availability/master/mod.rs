//! What the pool master decides for all guests: which host is dead, which guest is started where, what is wrong.
//!
//! Only the Raft leader runs it, and it only proposes: each decision is a conditional commit that the pool state may refuse.
//!
//! A guest is given to another host when *all* of this holds:
//! - its active host was silent for the detection time: no heartbeat on any path and no report of the guest's AM (or the
//!   host lives but that AM has been silent for much longer: then it is stuck or can't be started);
//! - every lease that it may hold has run out, and 5 % more for clocks that run at different rates. A new master does
//!   not know what its predecessor granted, and waits that long from its own election;
//! - the other host is alive and holds a good replica of every disk.
//!
//! Where the other host holds the guest's memory (level 3) the second point falls away, and the guest goes on there at once:
//! nothing leaves the old active host without the other one's confirmation, whatever lease it has.
//!
//! Each part owns its state, and reads what this member has heard through a `view::View`:
//!
//! | parts | job |
//! |---|---|
//! | `hosts`, `steady`, `reports`, `findings` | who is alive, and what hosts and Availability Managers have said |
//! | `guests`, `placement`, `reboots`, `moves` | where and when a guest starts or continues |
//! | `leases`, `proposals` | what this master has granted and proposed |
//! | `deletions`, `room`, `snapshots`, `comparisons`, `hardware`, `leaving` | chores that can wait for the next tick |
//! | `alerts` | what a person should know. It reads the other parts, and none reads it |

mod alerts;
mod comparisons;
mod deletions;
mod findings;
mod guests;
mod hardware;
mod hosts;
mod leases;
mod leaving;
mod moves;
pub(crate) mod placement;
mod proposals;
mod reboots;
mod reports;
mod room;
mod snapshots;
mod steady;
mod storage;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_causes;
#[cfg(test)]
mod tests_deletions;
#[cfg(test)]
mod tests_disks;
#[cfg(test)]
mod tests_kept;
#[cfg(test)]
mod tests_leaving;
#[cfg(test)]
mod tests_maintenance;
#[cfg(test)]
mod tests_memory;
#[cfg(test)]
mod tests_moves;
#[cfg(test)]
mod tests_quick;
#[cfg(test)]
mod tests_reboots;
#[cfg(test)]
mod tests_receivers;
#[cfg(test)]
mod tests_renew;
#[cfg(test)]
mod tests_steady;
#[cfg(test)]
mod tests_storage;
#[cfg(test)]
mod tests_uplinks;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use self::view::Observations;
use crate::ids::{Generation, HostId, MemberId, VmId};
use crate::pool::{Command, PoolState, Refusal};
use crate::report::AmReport;
use crate::time::Instant;
use crate::troubles::Answered;

pub use ev_types::continuation::Branch;
pub use findings::Fork;
pub use hosts::{HostView, Path};
pub use steady::{Missed, quick_partners};
pub use storage::{FolderView, Storage};

/// The answer to [`Master::renew`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Renewed {
    pub lease: Option<Duration>,
    /// This master knows no report of the AM, or the AM does not know the newest record, which comes with the answer to a report.
    pub report_wanted: bool,
}

/// The engine. One task owns it.
#[derive(Debug)]
pub struct Master {
    seen: Observations,
    leases: leases::Leases,
    proposals: proposals::Proposals,
    guests: guests::Guests,
    moves: moves::Moves,
    deletions: deletions::Deletions,
    room: room::Room,
    copies: snapshots::Copies,
    leaving: leaving::Leaving,
    alerts: alerts::Alerts,
}

impl Master {
    #[must_use]
    pub fn new(me: HostId) -> Self {
        Self {
            seen: Observations::new(me),
            leases: leases::Leases::default(),
            proposals: proposals::Proposals::default(),
            guests: guests::Guests::default(),
            moves: moves::Moves::default(),
            deletions: deletions::Deletions::default(),
            room: room::Room::default(),
            copies: snapshots::Copies::default(),
            leaving: leaving::Leaving::default(),
            alerts: alerts::Alerts::default(),
        }
    }

    /// This member was elected: it keeps only what it has seen itself, the heartbeats and the deletions.
    pub fn elected(&mut self, now: Instant) {
        let (seen, deletions) = (self.seen.after_election(now), std::mem::take(&mut self.deletions));
        *self = Self { seen, deletions, ..Self::new(self.seen.hosts.me()) };
    }

    /// This member leads no longer.
    pub fn deposed(&mut self) {
        self.seen.hosts.deposed();
    }

    /// Whether this engine believes that it leads.
    #[must_use]
    pub fn leads(&self) -> bool {
        self.seen.hosts.leader_since().is_some()
    }

    /// A heartbeat of a host came in on a path. Taken in also while not leading, so that a new master is not blind.
    pub fn heartbeat(&mut self, now: Instant, host: HostId, path: Path) {
        self.seen.hosts.hear(now, host, path);
        self.seen.steady.hear(now, host);
    }

    /// A quick heartbeat came in, on any path. Each one must be told, because the gaps between them count.
    pub fn quick_heartbeat(&mut self, now: Instant, host: HostId) {
        self.seen.steady.hear_quick(now, host);
    }

    /// Whether the quick heartbeats of a host have just stopped. Then call [`Self::decide`] every few milliseconds. A pool master
    /// also speaks to all voters, because that host may only be cut off, and may ask for their votes soon.
    #[must_use]
    pub fn is_wary(&self, now: Instant) -> bool {
        self.seen.steady.is_wary(now)
    }

    /// Whether a host counts as dead. The master itself is alive; so is everyone for the detection time after it began, or stood
    /// still itself.
    #[must_use]
    pub fn host_view(&self, now: Instant, host: HostId, state: &PoolState) -> HostView {
        if self.seen.at(now, state).is_alive(host) { HostView::Alive } else { HostView::Dead }
    }

    /// The paths on which a host is heard now.
    #[must_use]
    pub fn paths_heard(&self, now: Instant, host: HostId, state: &PoolState) -> Vec<Path> {
        self.seen.at(now, state).paths_heard(host)
    }

    /// The guests that could continue on this host, and whose active host has fallen silent. Call [`Self::standby_heard`] for each of
    /// them before the next decision.
    #[must_use]
    pub fn doubted(&self, now: Instant, state: &PoolState) -> Vec<VmId> {
        state.vms.values().filter(|vm| self.seen.at(now, state).is_doubted(vm)).map(|vm| vm.id).collect()
    }

    /// When the VM's standby on this host last heard the active Availability Manager.
    pub fn standby_heard(&mut self, vm: VmId, at: Instant) {
        self.seen.steady.standby_heard(vm, at, false);
    }

    /// The same, for an Availability Manager that speaks every 25 ms.
    pub fn standby_heard_quick(&mut self, vm: VmId, at: Instant) {
        self.seen.steady.standby_heard(vm, at, true);
    }

    /// Whether this host should hurry to replace the pool master: that one has just fallen silent, and a guest of it could continue here.
    /// Of several such hosts only the first one hurries, so that they do not split the votes.
    #[must_use]
    pub fn misses(&self, now: Instant, master: HostId, state: &PoolState) -> bool {
        self.missed(now, master, state).is_some()
    }

    /// The same, with the reason.
    #[must_use]
    pub fn missed(&self, now: Instant, master: HostId, state: &PoolState) -> Option<Missed> {
        self.seen.at(now, state).missed_master(master)
    }

    /// Which voters gave no answer when they were last asked.
    pub fn voters_asked(&mut self, now: Instant, silent: &BTreeSet<MemberId>) {
        self.alerts.voters.asked(now, silent);
    }

    /// How the members have answered just now. The pool master is among them, and silent ones are not.
    pub fn members_answered(&mut self, now: Instant, answers: BTreeMap<MemberId, Answered>) {
        self.alerts.voters.answered(now, answers);
    }

    /// An AM reported. Returns the lease to grant. The caller must have confirmed, *after* the report came in, that this member
    /// still leads (a Raft read index), and `state` must be at least as new as that confirmation.
    pub fn report(&mut self, now: Instant, report: AmReport, state: &PoolState) -> Option<Duration> {
        self.seen.hosts.leader_since()?;
        let (id, host) = (report.vm, report.host);
        self.seen.reports.take(now, report);
        self.leases.grant(self.seen.at(now, state), &self.proposals, id, host)
    }

    /// The daemon of `host` asks for a VM whose AM there works and acts on the record `generation`. The same holds for the caller as with
    /// [`Master::report`].
    ///
    /// A lease is granted for the newest record only, as the answer does not carry it. The AM's last report still holds: it reports each
    /// change itself.
    pub fn renew(
        &mut self,
        now: Instant,
        host: HostId,
        vm: VmId,
        generation: Generation,
        state: &PoolState,
    ) -> Renewed {
        if !self.leads() {
            return Renewed { lease: None, report_wanted: false };
        }
        let is_known = self.seen.reports.renew(now, vm, host);
        let is_newest = state.vms.get(&vm).is_some_and(|vm| vm.authority.generation == generation);
        let lease =
            if is_newest { self.leases.grant(self.seen.at(now, state), &self.proposals, vm, host) } else { None };
        Renewed { lease, report_wanted: !is_known || !is_newest }
    }

    /// The pool state refused the change proposed at generation `seen`: it will not be committed any more.
    pub fn proposal_refused(&mut self, now: Instant, vm: VmId, seen: Generation, why: Refusal) {
        self.proposals.note_refusal(now, vm, seen, why);
    }

    /// The newest report of a VM's AM on a host, and when it came.
    #[must_use]
    pub fn last_report(&self, vm: VmId, host: HostId) -> Option<(Instant, &AmReport)> {
        self.seen.reports.last(vm, host)
    }

    /// To be called a few times a second: does the same as [`Self::decide`], and looks for what people are to be told, which costs more.
    /// `unix_ms` stamps alerts.
    pub fn tick(&mut self, now: Instant, unix_ms: u64, state: &PoolState, out: &mut Vec<Command>) {
        self.decide(now, state, out);
        self.deletions.note(now, state);
        if self.leads() && state.pool.is_some() {
            let view = self.seen.at(now, state);
            self.deletions.settle(view, out);
            self.room.make(view, unix_ms, out);
            hardware::settle(view, unix_ms, out);
            self.leaving.settle(view, unix_ms, out);
            comparisons::settle(view, unix_ms, out);
            self.copies.settle(view, unix_ms, out);
            self.alerts.settle(view, unix_ms, (&self.guests, &self.proposals), out);
        }
    }

    /// To be called every 50 ms or more often: appends what to propose for the guests. Also to be called while not leading, because a new
    /// master that was awake before knows who is silent.
    pub fn decide(&mut self, now: Instant, state: &PoolState, out: &mut Vec<Command>) {
        let gap = self.seen.hosts.note_tick(now, state);
        self.seen.steady.note_tick(now, gap);
        if !self.leads() || state.pool.is_none() {
            return;
        }
        self.forget_what_is_gone(state);
        let view = self.seen.at(now, state);
        self.moves.settle(view, out);
        self.guests.settle(view, (&self.leases, &self.moves), &mut self.proposals, out);
    }

    fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.seen.forget_what_is_gone(state);
        self.guests.forget_what_is_gone(state);
        self.leases.forget_what_is_gone(state);
        self.proposals.forget_what_is_gone(state);
    }
}
