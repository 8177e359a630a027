//! Who is alive.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::leases::longest_lease;
use super::placement::Placement;
use super::reports::REPORT_FRESH;
use super::view::View;
use crate::authority::Power;
use crate::ids::HostId;
use crate::pool::PoolState;
use crate::report::GuestState;
use crate::time::Instant;
use crate::vm::Vm;

/// A path on which hosts hear each other: 0 is the management network, 1 and up the private ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Path(pub u8);

impl std::fmt::Display for Path {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.0 {
            0 => f.write_str("the management network"),
            number => write!(f, "private link {number}"),
        }
    }
}

/// A host as the pool master sees it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum HostView {
    Alive,
    /// Silent on every path for the detection time.
    Dead,
}

/// An active AM that says nothing for this long, on a host that lives, is as good as dead: beyond lease and grace its
/// guest has ended by itself.
const STUCK_AM: Duration = Duration::from_secs(15);

/// The heartbeats that this member has received, and when it could receive them.
#[derive(Debug)]
pub(super) struct Hosts {
    /// The member that runs this engine.
    me: HostId,
    leader_since: Option<Instant>,
    last_tick: Option<Instant>,
    /// Since when this engine has run without a gap: what was not heard before may have been missed here.
    awake_since: Option<Instant>,
    heard: BTreeMap<(HostId, Path), Instant>,
    first_heard: BTreeMap<HostId, Instant>,
}

impl Hosts {
    pub(super) fn new(me: HostId) -> Self {
        Self {
            me,
            leader_since: None,
            last_tick: None,
            awake_since: None,
            heard: BTreeMap::new(),
            first_heard: BTreeMap::new(),
        }
    }

    pub(super) fn after_election(&self, now: Instant) -> Self {
        Self { leader_since: Some(now), heard: self.heard.clone(), first_heard: BTreeMap::new(), ..*self }
    }

    pub(super) fn deposed(&mut self) {
        self.leader_since = None;
    }

    pub(super) fn me(&self) -> HostId {
        self.me
    }

    pub(super) fn leader_since(&self) -> Option<Instant> {
        self.leader_since
    }

    pub(super) fn hear(&mut self, now: Instant, host: HostId, path: Path) {
        self.first_heard.entry(host).or_insert(now);
        self.heard.insert((host, path), now);
    }

    /// Returns the time since the last call. When this host stood still (frozen, or short of processors), it must not take its own
    /// silence for the others'.
    pub(super) fn note_tick(&mut self, now: Instant, state: &PoolState) -> Duration {
        let gap = self.last_tick.replace(now).map_or(Duration::MAX, |last| now.since(last));
        if gap >= Duration::from_millis(state.settings.detection_ms) / 2 {
            self.awake_since = Some(now);
        }
        gap
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.heard.retain(|(host, _), _| state.members.contains_key(host));
        self.first_heard.retain(|host, _| state.members.contains_key(host));
    }

    pub(super) fn was_ever_heard(&self, host: HostId) -> bool {
        host == self.me || self.heard.keys().any(|(heard, _)| *heard == host)
    }

    /// For how long a path has been silent, as far as the host could be heard at all.
    pub(super) fn silence_on(&self, now: Instant, host: HostId, path: Path) -> Duration {
        let Some(awake) = self.awake_since.filter(|_| host != self.me) else { return Duration::ZERO };
        let could_be_heard_since = self.first_heard.get(&host).map_or(awake, |first| awake.max(*first));
        now.since(self.heard.get(&(host, path)).copied().unwrap_or_default().max(could_be_heard_since))
    }

    /// For how long the master has received nothing from a host on any path, as far as the master was awake to receive it.
    fn silence_of(&self, now: Instant, host: HostId) -> Duration {
        let last = self.heard.iter().filter(|((heard, _), _)| *heard == host).map(|(_, at)| *at).max();
        match last.max(self.awake_since) {
            _ if host == self.me => Duration::ZERO,
            Some(last) => now.since(last),
            None => Duration::MAX,
        }
    }
}

impl View<'_> {
    fn detection(self) -> Duration {
        Duration::from_millis(self.state.settings.detection_ms)
    }

    /// The master itself is alive; so is everyone for the detection time after it began, or stood still itself.
    pub(super) fn is_alive(self, host: HostId) -> bool {
        self.hosts.silence_of(self.now, host) < self.detection()
    }

    /// Whether a VM of a silent host has reported since the host counts as dead. Then only its daemon is silent.
    pub(super) fn has_reporting_vms(self, host: HostId) -> bool {
        let dead_for = self.hosts.silence_of(self.now, host).saturating_sub(self.detection());
        self.reports.last_from(host).is_some_and(|at| self.now.since(at) < dead_for.min(REPORT_FRESH))
    }

    /// Whether a host has been silent for longer than any lease and any short network failure.
    pub(super) fn host_is_lost(self, host: HostId) -> bool {
        self.hosts.silence_of(self.now, host) >= longest_lease(self.state).max(STUCK_AM)
    }

    pub(super) fn paths_heard(self, host: HostId) -> Vec<Path> {
        let heard = self.hosts.heard.iter();
        let recent = heard.filter(|((heard, _), at)| *heard == host && self.now.since(**at) < self.detection());
        recent.map(|((_, path), _)| *path).collect()
    }

    /// Whether the host has sent a heartbeat just now. It sends none after a boot before it has looked whether its storage was set back.
    pub(super) fn is_heard(self, host: HostId) -> bool {
        host == self.hosts.me || !self.paths_heard(host).is_empty()
    }

    /// Whether the VM's active side shows no life: its AM does not report, and its host is dead or has been silent about
    /// this VM for so long that it must be stuck.
    pub(super) fn active_is_dead(self, vm: &Vm, active: HostId) -> bool {
        let settings = &self.state.settings;
        let detection_ms = match vm.authority.memory {
            // Who goes on elsewhere in error loses nothing but time, so a report that is late is not waited for.
            Some(_) => settings.detection_ms,
            None => settings.detection_ms.max(settings.report_interval_ms * 2),
        };
        let last_report = self.reports.last(vm.id, active).map(|(at, _)| at).max(self.hosts.awake_since);
        let silence = |last: Option<Instant>| last.map_or(Duration::MAX, |at| self.now.since(at));
        // Not for a guest that is to end: that one can wait.
        if self.is_missed(vm) && self.can_go_on(vm).is_some() {
            return true;
        }
        // If the standby hears the guest's AM, only the host's daemon is silent. That AM may still look for this master.
        if self.is_alive(active) || silence(self.heard_by_standby(vm)) < self.detection() {
            // To a master before this one it may have reported.
            silence(last_report.max(self.hosts.leader_since)) >= STUCK_AM
        } else {
            silence(last_report) >= Duration::from_millis(detection_ms)
        }
    }

    pub(super) fn runs(self, vm: &Vm) -> bool {
        let (Some(active), Power::On { since }) = (vm.authority.active, vm.authority.power) else { return false };
        let runs = self.report(vm.id, active).is_some_and(|report| report.guest == GuestState::Running { since });
        runs && !self.active_is_dead(vm, active)
    }
}
