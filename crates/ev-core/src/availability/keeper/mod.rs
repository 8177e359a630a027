//! What one Availability Manager may and must do with its guest: run it, pause it, end it, let it be seen.
//!
//! ```text
//!             Start                        lease over                 grace over
//!  Absent ────────────► Starting ─► Running ─────────► Paused ───────────────────► Ending ─► Ended
//!    │                                 ▲                  │                          ▲
//!    │ the marker says that a guest    └──────────────────┘                          │
//!    │ was started here and is gone         lease back            the record moved on, or it is wished off
//!    └──────────────────────────────────────────────────────────────────────────────────────► Ended
//! ```
//!
//! - *Absent → Starting*: the record names this host active, `power: On { since }`, and no guest was started here under
//!   `since` before; a master was heard since this process began; and the lease is valid (level 0 needs none). A guest that
//!   goes on from memory doesn't wait for the lease: its gate is closed until there is one.
//!   A guest that boots also waits for the settings of that start.
//! - *Running → Paused → Running*: the lease ran out, and came back under the same `since`.
//! - *→ Ending*: the record no longer names this host, or names a later `since`; or the user wishes it off by force; or pool masters
//!   have answered without a lease for the grace time. A guest that no pool master answers stays paused: nothing of it gets out, and
//!   it continues as soon as there is a lease, whatever kept the host from renewing.
//! - *Ended* is final for its `since`: only a new record starts a guest again.
//!
//! The gate is opened until the end of the lease, never "until told otherwise": it closes by time alone. No lease is needed
//! while the record names a host that holds the guest's memory (at level 3, and during a move): then nothing passes without that
//! host's confirmation, and this gate stands open. Nor does the VM's last host need a lease (`last_host`).
//!
//! A process that takes up a running guest does not know what the one before it held back and asked for, and what was
//! asked for may be committed late. Its gate stays closed until that can do no harm: the other host's replicas count and are
//! in step (level 2), or they do not count under a record newer than the first that it heard of.

mod last_host;
mod messages;
mod settle;
#[cfg(test)]
mod tests;
#[cfg(test)]
mod tests_disks;
#[cfg(test)]
mod tests_last_host;
#[cfg(test)]
mod tests_memory;
#[cfg(test)]
mod tests_past;
#[cfg(test)]
mod tests_wishes;
mod wish;

use std::collections::BTreeMap;
use std::time::Duration;

use self::last_host::LastHost;
pub use self::messages::{Action, Event, Gate, Paused, Role, in_order};
use self::wish::Wish;
use super::lease::HostLease;
use crate::authority::{Authority, Origin, Power};
use crate::ids::{Generation, HostId};
use crate::report::{EndCause, GuestState};
use crate::time::Instant;
use crate::vm::{Desired, Level, Vm};

/// How long a proposal may go without an answer before it is made again.
const PROPOSAL_TIMEOUT: Duration = Duration::from_millis(1_500);
/// How often a guest that was asked to power down is asked again: a guest that is still booting misses the first time.
const POWER_DOWN_REPEAT: Duration = Duration::from_secs(5);

/// A guest that runs and needs a lease from now on is not paused for so long while it has none. Its gate is closed meanwhile. This
/// holds for a guest that continued from memory, whose standby was given up, or that this process found running.
const FIRST_LEASE_WAIT: Duration = Duration::from_secs(1);

/// The guest on this host, as far as decisions go.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Guest {
    Absent,
    Starting { since: Generation },
    Running { since: Generation },
    Pausing { since: Generation },
    Paused { since: Generation },
    Resuming { since: Generation },
    Ending { since: Generation },
    Ended { since: Generation, cause: EndCause, clean: bool },
}

impl Guest {
    /// The record under which the guest is (or is coming) alive.
    fn alive_since(&self) -> Option<Generation> {
        match self {
            Self::Absent | Self::Ended { .. } => None,
            Self::Starting { since }
            | Self::Running { since }
            | Self::Pausing { since }
            | Self::Paused { since }
            | Self::Resuming { since }
            | Self::Ending { since } => Some(*since),
        }
    }
}

/// The engine. One task owns it.
#[derive(Debug, Clone)]
pub struct Keeper {
    host: HostId,
    grace: Duration,
    vm: Vm,
    /// The record with which the VM's settings came. A record can come alone, but each start can change the hardware.
    settings_at: Generation,
    gone: bool,
    /// Whether a master answered since this process began.
    heard_master: bool,
    /// End of the newest lease.
    lease_until: Option<Instant>,
    /// Since when pool masters have answered without a lease, while the last one was over: for the grace time.
    denied_since: Option<Instant>,
    /// No pause for want of a lease before this time.
    first_lease_until: Option<Instant>,
    past: Past,
    /// See [`Keeper::doubt_record`].
    doubts_record: bool,
    last_host: LastHost,
    /// The durable marker: the newest `since` under which a guest was started here.
    started: Generation,
    /// A guest was found without a marker, and no master has named the present record since.
    unmarked: bool,
    guest: Guest,
    /// See [`Event::OwnDisks`] and [`Event::DiskSetBack`].
    own_disks_failed: bool,
    disk_set_back: bool,
    /// What the disks and the checkpoint engine wish for, and the newest record known when they said so.
    wishes: BTreeMap<Wish, Generation>,
    proposal: Option<(Generation, Instant)>,
    roles_set: Option<(Generation, Role)>,
    gate_set: Gate,
    power_down_asked: Option<Instant>,
    left: bool,
}

/// What is known of the guest's past.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Past {
    /// This process started it, or what an earlier one asked for can do no harm any more.
    Own,
    /// It was taken up from an earlier process; since then the pool master named this generation first.
    Inherited { first_heard: Option<Generation> },
}

impl Keeper {
    /// `vm` is what the configuration file says, `started` what the durable marker says ([`Generation::NONE`]: nothing).
    #[must_use]
    pub fn new(host: HostId, grace: Duration, vm: Vm, started: Generation) -> Self {
        Self {
            host,
            grace,
            settings_at: vm.authority.generation,
            vm,
            gone: false,
            heard_master: false,
            lease_until: None,
            denied_since: None,
            first_lease_until: None,
            past: Past::Own,
            doubts_record: false,
            last_host: LastHost::new(),
            started,
            unmarked: false,
            guest: Guest::Absent,
            own_disks_failed: false,
            disk_set_back: false,
            wishes: BTreeMap::new(),
            proposal: None,
            roles_set: None,
            gate_set: Gate::Closed,
            power_down_asked: None,
            left: false,
        }
    }

    /// Takes in what happened and appends what is to be done. Times must not run backwards.
    pub fn step(&mut self, now: Instant, event: Event, out: &mut Vec<Action>) {
        self.take_in(now, event);
        if !self.left {
            self.settle(now, out);
        }
    }

    /// Takes in what the host's daemon has renewed for all its VMs, before the next step. Ignored before a master has answered this
    /// process, and for another record than the newest one known here.
    pub fn take_host_lease(&mut self, lease: &HostLease) {
        if let Some(until) = lease.until(self.vm.authority.generation).filter(|_| self.heard_master) {
            self.extend_lease(until);
        }
    }

    /// All members of the pool know that the last host needs no lease.
    pub fn allow_last_host(&mut self) {
        self.last_host.allow();
    }

    /// Takes in the record of [`Action::NoteLastHost`] that an earlier process has left, before [`Event::Attached`] with the same `since`.
    /// Returns the newest record known, if nobody has proposed a good replica under it.
    pub fn take_note(&mut self, since: Generation, noted: Authority) -> Option<Generation> {
        if noted.power != (Power::On { since }) {
            return None;
        }
        self.last_host.inherit(noted.generation);
        self.adopt_record(noted);
        self.last_host.holds(&self.vm.authority, self.host).then_some(self.vm.authority.generation)
    }

    /// The record that must be kept for the next process before the disks learn of it, because the guest relies on a replica of the
    /// partner alone. Under an older record, a disk would forget which instance of that replica has the guest's writes.
    #[must_use]
    pub fn record_to_keep(&self) -> Option<&Authority> {
        let record = &self.vm.authority;
        (self.is_active() && !record.holds_all_good(self.host)).then_some(record)
    }

    /// Takes in what an earlier process has kept of [`Self::record_to_keep`], before [`Event::Attached`].
    pub fn take_kept_record(&mut self, kept: Authority) {
        self.adopt_record(kept);
    }

    /// What an earlier process has kept can't be read. So the disks learn of no record until a lease proves it current, or the guest
    /// ends. To be called before [`Event::Attached`].
    pub fn doubt_record(&mut self) {
        self.doubts_record = true;
    }

    /// Whether the disks must not act on the newest record known. See [`Self::doubt_record`].
    #[must_use]
    pub fn doubts_record(&self) -> bool {
        self.doubts_record
    }

    /// The newest record known.
    #[must_use]
    pub fn vm(&self) -> &Vm {
        &self.vm
    }

    /// The guest for the report.
    #[must_use]
    pub fn guest_state(&self) -> GuestState {
        match &self.guest {
            Guest::Absent => GuestState::Absent,
            Guest::Starting { since } => GuestState::Starting { since: *since },
            Guest::Running { since } | Guest::Resuming { since } | Guest::Ending { since } => {
                GuestState::Running { since: *since }
            }
            Guest::Pausing { since } | Guest::Paused { since } => GuestState::Paused { since: *since },
            Guest::Ended { since, cause, clean } => {
                GuestState::Ended { since: *since, cause: cause.clone(), clean: *clean }
            }
        }
    }

    fn take_in(&mut self, now: Instant, event: Event) {
        let needed_lease = self.needs_lease();
        self.note(now, event);
        self.note_past();
        if self.needs_lease() && !needed_lease {
            self.wait_for_first_lease(now);
        }
        self.note_lease(now);
    }

    fn note(&mut self, now: Instant, event: Event) {
        match event {
            Event::Vm(vm) => self.adopt(*vm),
            Event::Record(record) => {
                // This process can read no newer settings, so it must not wait for them.
                self.settings_at = self.settings_at.max(record.generation);
                self.adopt_record(record);
            }
            Event::VmGone => {
                self.gone = true;
                self.heard_master = true;
            }
            Event::Directive { asked_at, lease } => {
                self.heard_master = true;
                self.last_host.heard(self.vm.authority.generation);
                if std::mem::take(&mut self.unmarked) {
                    // The configuration file may have been older than the guest.
                    self.started = self.started.max(self.vm.authority.generation);
                }
                match lease {
                    Some(duration) => self.extend_lease(asked_at.after(duration)),
                    None => self.denied_since = self.denied_since.or(Some(now)),
                }
            }
            Event::Attached { since, paused } => {
                // A guest that may be of the present record counts as started under it: only a newer one starts the next.
                let known = if since == Generation::NONE { self.vm.authority.generation } else { since };
                self.started = self.started.max(known);
                self.unmarked = since == Generation::NONE;
                self.wait_for_first_lease(now);
                let is_noted = self.last_host.holds(&self.vm.authority, self.host);
                self.past = if is_noted { Past::Own } else { Past::Inherited { first_heard: None } };
                self.guest = match paused {
                    Paused::Yes => Guest::Paused { since },
                    Paused::No => Guest::Running { since },
                };
            }
            Event::Started => self.on_started(now),
            Event::Ended { cause, clean } => self.on_ended(cause, clean),
            Event::PausedNow => {
                if let Guest::Pausing { since } = self.guest {
                    self.guest = Guest::Paused { since };
                }
            }
            Event::ResumedNow => {
                if let Guest::Resuming { since } = self.guest {
                    self.guest = Guest::Running { since };
                }
            }
            Event::ReplicaLost { disk, host } => {
                self.wishes.remove(&Wish::Good(disk, host));
                // A disk asks to lose one replica at a time. A full one that it asked to lose before may be the only one left by now.
                self.wishes.retain(|wish, _| !matches!(wish, Wish::Lost(of, other) if *of == disk && *other != host));
                self.wish(Wish::Lost(disk, host));
            }
            Event::ReplicaGood { disk, host } => {
                self.wishes.remove(&Wish::Lost(disk, host));
                self.wish(Wish::Good(disk, host));
            }
            Event::OwnDisks { failed } => self.own_disks_failed = failed,
            Event::DiskSetBack => self.disk_set_back = self.guest.alive_since().is_some(),
            Event::MemoryHeld { host } => self.wish(Wish::MemoryHeld(host)),
            Event::HandOver { host } => self.wish(Wish::HandOver(host)),
            Event::MemoryReleased => self.wish(Wish::MemoryReleased),
            Event::SwitchTo { host } => self.wish(Wish::SwitchTo(host)),
            Event::StandbyLost { host } => {
                self.wishes.retain(|wish, _| !wish.counts_on(host));
                self.wish(Wish::StandbyLost(host));
            }
            // This counts as a lost answer. The next directive brings the same record, with the settings.
            Event::ProposalAnswered { record: Some(record) } if self.would_end_wanted_session(&record) => {}
            Event::ProposalAnswered { record } => {
                self.proposal = None;
                if let Some(record) = record {
                    self.adopt_record(record);
                }
            }
            Event::Tick => {}
        }
    }

    fn extend_lease(&mut self, until: Instant) {
        self.lease_until = Some(self.lease_until.map_or(until, |old| old.max(until)));
    }

    /// A record of the same generation can still bring another wish, name or level.
    fn adopt(&mut self, vm: Vm) {
        if vm.authority.generation >= self.vm.authority.generation {
            if vm.authority.generation > self.vm.authority.generation {
                self.forget_passing_wishes();
            }
            self.settings_at = vm.authority.generation;
            self.vm = vm;
        }
    }

    /// Whether a new request has ended `closing`. With the known settings, this record would end the session and cost a copy.
    fn would_end_wanted_session(&self, record: &Authority) -> bool {
        let known = &self.vm.authority;
        let is_reopened = known.closing && !record.closing && record.power == known.power && record.good == known.good;
        let is_session_open = self.wishes.keys().all(|wish| matches!(wish, Wish::MemoryHeld(_)));
        record.generation > known.generation && is_reopened && is_session_open
    }

    fn adopt_record(&mut self, record: Authority) {
        if record.generation > self.vm.authority.generation {
            // The reboot was asked of the earlier guest. The new one would be shut down for good.
            if record.power != self.vm.authority.power
                && matches!(self.vm.desired, Desired::Reboot | Desired::ForceReboot)
            {
                self.vm.desired = Desired::Running;
            }
            self.vm.authority = record;
            // No record changes while the disks go back to a snapshot.
            self.vm.reverting = None;
            self.forget_passing_wishes();
        }
    }

    fn wish(&mut self, wish: Wish) {
        self.wishes.insert(wish, self.vm.authority.generation);
    }

    /// "This replica is good" was said under an older record and may no longer hold under a newer one (the partner can
    /// have been lost in between): its disk says it again if it does; so with memory. A wish to lose something does no
    /// harm late.
    fn forget_passing_wishes(&mut self) {
        self.wishes.retain(|wish, _| matches!(wish, Wish::Lost(..) | Wish::StandbyLost(_)));
    }

    fn on_started(&mut self, now: Instant) {
        if let Guest::Starting { since } = self.guest {
            self.guest = Guest::Running { since };
            if self.vm.authority.origin == Origin::Memory {
                self.wait_for_first_lease(now);
            }
        }
    }

    fn wait_for_first_lease(&mut self, now: Instant) {
        self.first_lease_until = Some(now.after(FIRST_LEASE_WAIT));
        self.denied_since = None;
    }

    fn on_ended(&mut self, cause: EndCause, clean: bool) {
        if let Some(since) = self.guest.alive_since() {
            self.guest = Guest::Ended { since, cause, clean };
        }
        self.past = Past::Own;
        self.power_down_asked = None;
        self.disk_set_back = false;
    }

    fn note_lease(&mut self, now: Instant) {
        if self.lease_is_valid(now) {
            self.denied_since = None;
        }
    }

    fn needs_lease(&self) -> bool {
        match self.vm.level {
            // While it moves, too: no other host starts it from its disks before this one has said that it ended.
            Level::Unprotected => false,
            _ if self.is_last_host() => false,
            Level::Restart | Level::Component | Level::System => {
                !self.vm.sends_memory() || self.vm.authority.memory.is_none() || self.is_heir()
            }
        }
    }

    /// A guest that has yet to start needs a lease: a person may have given the VM away since the record was heard.
    fn is_last_host(&self) -> bool {
        let is_own = self.vm.level != Level::Unprotected && self.keeps_ordered_guest() && !self.is_heir();
        is_own && self.last_host.holds(&self.vm.authority, self.host)
    }

    fn keeps_ordered_guest(&self) -> bool {
        self.guest.alive_since().is_some() && self.guest.alive_since() == self.ordered_since()
    }

    fn note_past(&mut self) {
        let Past::Inherited { first_heard } = &mut self.past else { return };
        if self.heard_master {
            first_heard.get_or_insert(self.vm.authority.generation);
            if self.wish_of_heir().is_none() {
                self.past = Past::Own;
            }
        }
    }

    fn is_heir(&self) -> bool {
        matches!(self.past, Past::Inherited { .. })
    }

    /// Who took up a guest asks first for a record under which nothing that the process before asked for can be committed, and
    /// by which nothing counts that only that one knew the state of.
    fn wish_of_heir(&self) -> Option<Wish> {
        let Past::Inherited { first_heard } = self.past else { return None };
        let record = &self.vm.authority;
        let partner = self.vm.hosts.iter().copied().find(|host| *host != self.host)?;
        match record.good.iter().find(|(_, good)| !good.contains(&partner)) {
            None => self.memory_may_be_held().then_some(Wish::StandbyLost(partner)),
            // It may have said that this replica is good now; what this process acknowledges is not in it.
            Some((disk, _)) if first_heard == Some(record.generation) => Some(Wish::Lost(*disk, partner)),
            Some(_) => None,
        }
    }

    /// Whether the other host holds the guest's memory by this record, or can by a proposal that is under way.
    fn memory_may_be_held(&self) -> bool {
        self.vm.sends_memory() && self.vm.hosts.iter().all(|host| self.vm.authority.holds_all_good(*host))
    }

    fn lease_is_valid(&self, now: Instant) -> bool {
        !self.needs_lease() || self.has_lease(now)
    }

    fn has_lease(&self, now: Instant) -> bool {
        self.lease_until.is_some_and(|until| now < until)
    }

    fn is_active(&self) -> bool {
        self.vm.authority.active == Some(self.host)
    }

    /// The `since` under which this host is to run the guest by the newest record.
    fn ordered_since(&self) -> Option<Generation> {
        match self.vm.authority.power {
            Power::On { since } if self.is_active() && !self.gone => Some(since),
            Power::On { .. } | Power::Off => None,
        }
    }

    fn wished_off_by_force(&self) -> bool {
        match self.vm.desired {
            Desired::ForceOff | Desired::ForceReboot => true,
            Desired::Running | Desired::Shutdown | Desired::Reboot => false,
        }
    }

    fn wished_to_power_down(&self) -> bool {
        match self.vm.desired {
            Desired::Shutdown | Desired::Reboot => true,
            Desired::Running | Desired::ForceOff | Desired::ForceReboot => false,
        }
    }
}
