//! Who is alive.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::snapshots::REPORT_FRESH;
use super::{Master, with_allowance};
use crate::ids::HostId;
use crate::pool::PoolState;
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

/// A host that has just joined, or is new to this master, may take so long until its first heartbeat.
const ARRIVAL: Duration = Duration::from_secs(10);

impl Master {
    /// Notes since when hosts that were never heard are awaited.
    pub(super) fn note_newcomers(&mut self, now: Instant, state: &PoolState) {
        let is_heard = |id| id == self.me || self.heard.keys().any(|(heard, _)| *heard == id);
        let awaited = |id| self.awaited.get(&id).copied().unwrap_or(now);
        let never_heard = state.hosts().map(|host| host.id).filter(|id| !is_heard(*id));
        self.awaited = never_heard.map(|id| (id, awaited(id))).collect();
    }

    /// It is silent because it has not begun to speak yet.
    pub(super) fn is_on_its_way(&self, now: Instant, host: HostId) -> bool {
        self.awaited.get(&host).is_some_and(|since| now.since(*since) < ARRIVAL)
    }

    /// Whether a host counts as dead. The master itself is alive; so is everyone for the detection time after it began, or stood
    /// still itself.
    #[must_use]
    pub fn host_view(&self, now: Instant, host: HostId, state: &PoolState) -> HostView {
        let detection = Duration::from_millis(state.settings.detection_ms);
        if self.silence_of(now, host) < detection { HostView::Alive } else { HostView::Dead }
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

    /// Whether a VM of a silent host has reported since the host counts as dead. Then only its daemon is silent.
    pub(super) fn has_reporting_vms(&self, now: Instant, host: HostId, state: &PoolState) -> bool {
        let detection = Duration::from_millis(state.settings.detection_ms);
        let dead_for = self.silence_of(now, host).saturating_sub(detection);
        let mut reports = self.reports.iter().filter(|((_, from), _)| *from == host);
        reports.any(|(_, (at, _))| now.since(*at) < dead_for.min(REPORT_FRESH))
    }

    /// Whether a host has been silent for longer than any lease and any short network failure.
    pub(super) fn host_is_lost(&self, now: Instant, host: HostId, state: &PoolState) -> bool {
        let lease = with_allowance(Duration::from_millis(state.settings.lease_ms));
        self.silence_of(now, host) >= lease.max(STUCK_AM)
    }

    /// The paths on which a host is heard now.
    #[must_use]
    pub fn paths_heard(&self, now: Instant, host: HostId, state: &PoolState) -> Vec<Path> {
        let detection = Duration::from_millis(state.settings.detection_ms);
        self.heard
            .iter()
            .filter(|((heard, _), at)| *heard == host && now.since(**at) < detection)
            .map(|((_, path), _)| *path)
            .collect()
    }

    /// Whether the host has sent a heartbeat just now. It sends none after a boot before it has looked whether its storage was set back.
    pub(super) fn is_heard(&self, now: Instant, host: HostId, state: &PoolState) -> bool {
        host == self.me || !self.paths_heard(now, host, state).is_empty()
    }

    /// Whether the VM's active side shows no life: its AM does not report, and its host is dead or has been silent about
    /// this VM for so long that it must be stuck.
    pub(super) fn active_is_dead(&self, now: Instant, vm: &Vm, active: HostId, state: &PoolState) -> bool {
        let detection_ms = match vm.authority.memory {
            // Who goes on elsewhere in error loses nothing but time, so a report that is late is not waited for.
            Some(_) => state.settings.detection_ms,
            None => state.settings.detection_ms.max(state.settings.report_interval_ms * 2),
        };
        let detection = Duration::from_millis(detection_ms);
        let last_report = self.reports.get(&(vm.id, active)).map(|(at, _)| *at).max(self.awake_since);
        let silence = |last: Option<Instant>| last.map_or(Duration::MAX, |at| now.since(at));
        // Not for a guest that is to end: that one can wait.
        if self.is_missed(now, vm, state) && self.can_go_on(now, vm, state).is_some() {
            return true;
        }
        match self.host_view(now, active, state) {
            HostView::Dead => silence(last_report) >= detection,
            // To a master before this one it may have reported.
            HostView::Alive => silence(last_report.max(self.leader_since)) >= STUCK_AM,
        }
    }
}
