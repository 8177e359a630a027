//! Notices a host's death sooner where its heartbeats have been punctual (ADR 67).
//!
//! Only guests at Level 3 continue by this rule. If it errs, they lose their standby for a while, and nothing else.

use std::collections::BTreeMap;
use std::time::Duration;

use super::view::View;
use crate::ids::{HostId, VmId};
use crate::pool::{PoolState, Settings};
use crate::time::Instant;
use crate::vm::Vm;

/// Two heartbeats in a row are missing on all paths, and the second one by most of their interval.
const QUICK_DETECTION: Duration = Duration::from_millis(275);
/// The guest's Availability Manager must be silent for this long, too. Otherwise only its host's daemon has ended. It sends its
/// standby a message every 125 ms or sooner.
const MANAGER_SILENT: Duration = Duration::from_millis(225);
/// A standby that heard nothing for this long before the last heartbeat has no session, so its silence means nothing.
const NOTE_AGE_MAX: Duration = Duration::from_secs(1);
/// A gap of this length between heartbeats shows that a longer one can come.
const LATE: Duration = Duration::from_millis(175);
/// The rule is off for this long after such a gap.
const AFTER_LATE: Duration = Duration::from_secs(600);
/// The same after a host was dead. The usual detection time would not have helped with that gap either.
const AFTER_ABSENCE: Duration = Duration::from_secs(2);
/// If this host stands still for this long, heartbeats may wait for it.
const OWN_STALL: Duration = Duration::from_millis(100);

/// How punctual one host has been.
#[derive(Debug, Clone, Copy)]
struct Steadiness {
    heard: Instant,
    /// Until then, the host or this one has only just started, and gaps say nothing about the links.
    settled_from: Instant,
    punctual_from: Instant,
}

impl Steadiness {
    fn new(heard: Instant) -> Self {
        Self { heard, settled_from: heard.after(AFTER_ABSENCE), punctual_from: heard }
    }

    /// On any path.
    fn hear(&mut self, at: Instant) {
        let gap = at.since(self.heard);
        let was_dead = gap >= Duration::from_millis(Settings::default().detection_ms);
        if was_dead || gap >= LATE && self.heard < self.settled_from {
            self.settled_from = at.after(AFTER_ABSENCE);
        } else if gap >= LATE {
            self.punctual_from = at.after(AFTER_LATE);
        }
        self.heard = self.heard.max(at);
    }

    fn is_steady(&self) -> bool {
        self.heard >= self.settled_from.max(self.punctual_from)
    }
}

/// How punctual the hosts and their Availability Managers have been.
#[derive(Debug, Default)]
pub(super) struct Steady {
    hosts: BTreeMap<HostId, Steadiness>,
    standbys_heard: BTreeMap<VmId, Instant>,
    /// When this engine last ran late.
    stalled_at: Option<Instant>,
}

impl Steady {
    pub(super) fn after_election(&self) -> Self {
        Self { hosts: self.hosts.clone(), standbys_heard: BTreeMap::new(), stalled_at: self.stalled_at }
    }

    pub(super) fn hear(&mut self, now: Instant, host: HostId) {
        self.hosts.entry(host).or_insert_with(|| Steadiness::new(now)).hear(now);
    }

    pub(super) fn standby_heard(&mut self, vm: VmId, at: Instant) {
        self.standbys_heard.insert(vm, at);
    }

    /// `gap` is the time since this engine last ran.
    pub(super) fn note_tick(&mut self, now: Instant, gap: Duration) {
        if gap >= OWN_STALL {
            self.stalled_at = Some(now);
        }
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.hosts.retain(|host, _| state.members.contains_key(host));
        self.standbys_heard.retain(|vm, _| state.vms.contains_key(vm));
    }
}

impl View<'_> {
    /// Whether a host that was punctual has been silent for [`QUICK_DETECTION`]. Never in a pool whose times were raised.
    fn has_fallen_silent(self, host: HostId) -> bool {
        let (settings, usual) = (&self.state.settings, Settings::default());
        let is_usual = settings.detection_ms <= usual.detection_ms && settings.heartbeat_ms <= usual.heartbeat_ms;
        let is_silent = |steadiness: &Steadiness| {
            let since = self.steady.stalled_at.map_or(steadiness.heard, |at| at.max(steadiness.heard));
            steadiness.is_steady() && self.now.since(since) >= QUICK_DETECTION
        };
        is_usual && host != self.hosts.me() && self.steady.hosts.get(&host).is_some_and(is_silent)
    }

    /// Whether the guest could continue on this host, and its active host has fallen silent.
    pub(super) fn is_doubted(self, vm: &Vm) -> bool {
        let record = &vm.authority;
        record.memory == Some(self.hosts.me()) && record.active.is_some_and(|active| self.has_fallen_silent(active))
    }

    /// Whether both the active host's daemon and the guest's Availability Manager have fallen silent.
    pub(super) fn is_missed(self, vm: &Vm) -> bool {
        let Some(active) = vm.authority.active.filter(|_| self.is_doubted(vm)) else { return false };
        let (Some(heard), Some(host)) = (self.steady.standbys_heard.get(&vm.id), self.steady.hosts.get(&active)) else {
            return false;
        };
        let reported = self.reports.last(vm.id, active).map_or(*heard, |(at, _)| at);
        host.heard.since(*heard) < NOTE_AGE_MAX && self.now.since(reported.max(*heard)) >= MANAGER_SILENT
    }

    /// See [`super::Master::misses`].
    pub(super) fn misses(self, master: HostId) -> bool {
        let of_master = || self.state.vms.values().filter(|vm| vm.authority.active == Some(master));
        let is_recent =
            |host: &Steadiness| (QUICK_DETECTION..QUICK_DETECTION * 2).contains(&self.now.since(host.heard));
        self.steady.hosts.get(&master).is_some_and(is_recent)
            && of_master().filter_map(|vm| vm.authority.memory).min() == Some(self.hosts.me())
            && of_master().any(|vm| self.is_missed(vm))
    }
}
