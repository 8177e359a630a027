//! Notices a host's death sooner where its heartbeats have been punctual (ADR 67).
//!
//! Only guests at Level 3 continue by this rule. If it errs, they lose their standby for a while, and nothing else.

use std::time::Duration;

use super::Master;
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
pub(super) const OWN_STALL: Duration = Duration::from_millis(100);

/// How punctual one host has been.
#[derive(Debug, Clone, Copy)]
pub(super) struct Steadiness {
    heard: Instant,
    /// Until then, the host or this one has only just started, and gaps say nothing about the links.
    settled_from: Instant,
    punctual_from: Instant,
}

impl Steadiness {
    pub(super) fn new(heard: Instant) -> Self {
        Self { heard, settled_from: heard.after(AFTER_ABSENCE), punctual_from: heard }
    }

    /// On any path.
    pub(super) fn hear(&mut self, at: Instant) {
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

impl Master {
    /// Whether a host that was punctual has been silent for [`QUICK_DETECTION`]. Never in a pool whose times were raised.
    fn has_fallen_silent(&self, now: Instant, host: HostId, state: &PoolState) -> bool {
        let usual = Settings::default();
        let is_usual =
            state.settings.detection_ms <= usual.detection_ms && state.settings.heartbeat_ms <= usual.heartbeat_ms;
        let is_silent = |steadiness: &Steadiness| {
            let since = self.stalled_at.map_or(steadiness.heard, |at| at.max(steadiness.heard));
            steadiness.is_steady() && now.since(since) >= QUICK_DETECTION
        };
        is_usual && host != self.me && self.steadiness.get(&host).is_some_and(is_silent)
    }

    /// The guests that could continue on this host, and whose active host has fallen silent. Call [`Self::standby_heard`] for each of
    /// them before the next decision.
    #[must_use]
    pub fn doubted(&self, now: Instant, state: &PoolState) -> Vec<VmId> {
        state.vms.values().filter(|vm| self.is_doubted(now, vm, state)).map(|vm| vm.id).collect()
    }

    fn is_doubted(&self, now: Instant, vm: &Vm, state: &PoolState) -> bool {
        let record = &vm.authority;
        record.memory == Some(self.me) && record.active.is_some_and(|active| self.has_fallen_silent(now, active, state))
    }

    /// When the VM's standby on this host last heard the active Availability Manager.
    pub fn standby_heard(&mut self, vm: VmId, at: Instant) {
        self.standbys_heard.insert(vm, at);
    }

    /// Whether both the active host's daemon and the guest's Availability Manager have fallen silent.
    pub(super) fn is_missed(&self, now: Instant, vm: &Vm, state: &PoolState) -> bool {
        let Some(active) = vm.authority.active.filter(|_| self.is_doubted(now, vm, state)) else { return false };
        let (Some(heard), Some(host)) = (self.standbys_heard.get(&vm.id), self.steadiness.get(&active)) else {
            return false;
        };
        let reported = self.reports.get(&(vm.id, active)).map_or(*heard, |(at, _)| *at);
        host.heard.since(*heard) < NOTE_AGE_MAX && now.since(reported.max(*heard)) >= MANAGER_SILENT
    }

    /// Whether this host should hurry to replace the pool master: that one has just fallen silent, and a guest of it could continue here.
    /// Of several such hosts only the first one hurries, so that they do not split the votes.
    #[must_use]
    pub fn misses(&self, now: Instant, master: HostId, state: &PoolState) -> bool {
        let of_master = || state.vms.values().filter(|vm| vm.authority.active == Some(master));
        self.steadiness
            .get(&master)
            .is_some_and(|host| (QUICK_DETECTION..QUICK_DETECTION * 2).contains(&now.since(host.heard)))
            && of_master().filter_map(|vm| vm.authority.memory).min() == Some(self.me)
            && of_master().any(|vm| self.is_missed(now, vm, state))
    }
}
