//! Notices a host's death sooner where its heartbeats have been punctual (ADR 67 and 91).
//!
//! Only guests at Level 3 continue by this rule. If it errs, they lose their standby for a while, and nothing else.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::view::View;
use crate::authority::Power;
use crate::ids::{HostId, VmId};
use crate::pool::{PoolState, Settings};
use crate::time::Instant;
use crate::vm::{Level, Vm};

/// The times of one way to notice a death.
#[derive(Debug, Clone, Copy)]
struct Rule {
    /// A punctual host that is silent for this long is doubted.
    detection: Duration,
    /// The guest's Availability Manager must be silent for this long, too. Otherwise only its host's daemon has ended.
    manager_silent: Duration,
    /// A gap of this length between heartbeats shows that a longer one can come.
    late: Duration,
    /// If this host stands still for this long, heartbeats may wait for it.
    own_stall: Duration,
}

/// For heartbeats every 100 ms: two in a row are missing on all paths, and the second one by most of their interval. Each
/// Availability Manager sends its standby a message every 125 ms or sooner.
const ORDINARY: Rule = Rule::of_ms(275, 225, 175, 100);
/// For quick heartbeats, and an Availability Manager that sends a message every 25 ms.
const QUICK: Rule = Rule::of_ms(100, 80, 70, 50);
/// An Availability Manager that was heard this much later than its host has outlived the daemon, so [`QUICK`] does not hold.
const OUTLIVED: Duration = Duration::from_millis(40);
/// Quick heartbeats that are missing for this long are overdue.
const OVERDUE: Duration = Duration::from_millis(35);
/// A host hurries until its silence is this long.
const HURRY_UNTIL: Duration = Duration::from_millis(550);
/// A standby that heard nothing for this long before the last heartbeat has no session, so its silence means nothing.
const NOTE_AGE_MAX: Duration = Duration::from_secs(1);
/// A rule is off for this long after a late heartbeat.
const AFTER_LATE: Duration = Duration::from_secs(600);
/// The same after a host was dead. The usual detection time would not have helped with that gap either.
const AFTER_ABSENCE: Duration = Duration::from_secs(2);

impl Rule {
    const fn of_ms(detection: u64, manager_silent: u64, late: u64, own_stall: u64) -> Self {
        Self {
            detection: Duration::from_millis(detection),
            manager_silent: Duration::from_millis(manager_silent),
            late: Duration::from_millis(late),
            own_stall: Duration::from_millis(own_stall),
        }
    }
}

/// By which heartbeats a pool master is missed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Missed {
    Ordinary,
    /// If it lives, it has found the quick heartbeats of this host overdue, and has just spoken to all voters.
    Quick,
}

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
    fn hear(&mut self, at: Instant, late: Duration) {
        let gap = at.since(self.heard);
        let was_dead = gap >= Duration::from_millis(Settings::default().detection_ms);
        if was_dead || gap >= late && self.heard < self.settled_from {
            self.settled_from = at.after(AFTER_ABSENCE);
        } else if gap >= late {
            self.punctual_from = at.after(AFTER_LATE);
        }
        self.heard = self.heard.max(at);
    }

    fn is_steady(&self) -> bool {
        self.heard >= self.settled_from.max(self.punctual_from)
    }
}

/// How punctual one kind of heartbeats has been.
#[derive(Debug, Clone)]
struct Watch {
    rule: Rule,
    hosts: BTreeMap<HostId, Steadiness>,
    /// When this engine last ran late.
    stalled_at: Option<Instant>,
}

impl Watch {
    fn new(rule: Rule) -> Self {
        Self { rule, hosts: BTreeMap::new(), stalled_at: None }
    }

    fn hear(&mut self, now: Instant, host: HostId) {
        self.hosts.entry(host).or_insert_with(|| Steadiness::new(now)).hear(now, self.rule.late);
    }

    fn heard(&self, host: HostId) -> Option<Instant> {
        self.hosts.get(&host).map(|steadiness| steadiness.heard)
    }

    /// `heard` is the host's last heartbeat of any kind.
    fn misses(&self, now: Instant, host: HostId, heard: Instant) -> bool {
        let since = self.stalled_at.map_or(heard, |at| at.max(heard));
        self.hosts.get(&host).is_some_and(Steadiness::is_steady) && now.since(since) >= self.rule.detection
    }
}

/// When a standby on this host last heard the active Availability Manager.
#[derive(Debug, Clone, Copy)]
struct Note {
    at: Instant,
    /// That one speaks often enough for [`QUICK`].
    is_quick: bool,
}

/// How punctual the hosts and their Availability Managers have been.
#[derive(Debug)]
pub(super) struct Steady {
    ordinary: Watch,
    quick: Watch,
    notes: BTreeMap<VmId, Note>,
}

impl Default for Steady {
    fn default() -> Self {
        Self { ordinary: Watch::new(ORDINARY), quick: Watch::new(QUICK), notes: BTreeMap::new() }
    }
}

impl Steady {
    pub(super) fn after_election(&self) -> Self {
        Self { ordinary: self.ordinary.clone(), quick: self.quick.clone(), notes: BTreeMap::new() }
    }

    pub(super) fn hear(&mut self, now: Instant, host: HostId) {
        self.ordinary.hear(now, host);
    }

    pub(super) fn hear_quick(&mut self, now: Instant, host: HostId) {
        self.quick.hear(now, host);
    }

    pub(super) fn standby_heard(&mut self, vm: VmId, at: Instant, is_quick: bool) {
        self.notes.insert(vm, Note { at, is_quick });
    }

    /// `gap` is the time since this engine last ran.
    pub(super) fn note_tick(&mut self, now: Instant, gap: Duration) {
        for watch in [&mut self.ordinary, &mut self.quick] {
            if gap >= watch.rule.own_stall {
                watch.stalled_at = Some(now);
            }
        }
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        for watch in [&mut self.ordinary, &mut self.quick] {
            watch.hosts.retain(|host, _| state.members.contains_key(host));
        }
        self.notes.retain(|vm, _| state.vms.contains_key(vm));
    }

    /// See [`super::Master::is_wary`].
    pub(super) fn is_wary(&self, now: Instant) -> bool {
        self.quick.hosts.values().any(|host| (OVERDUE..HURRY_UNTIL).contains(&now.since(host.heard)))
    }

    fn heard(&self, host: HostId) -> Option<Instant> {
        self.ordinary.heard(host).max(self.quick.heard(host))
    }
}

/// Whether the pool's times allow to miss a host before the detection time.
fn has_usual_times(state: &PoolState) -> bool {
    let (settings, usual) = (&state.settings, Settings::default());
    settings.detection_ms <= usual.detection_ms && settings.heartbeat_ms <= usual.heartbeat_ms
}

/// The hosts to which `host` sends quick heartbeats: those with which it shares a guest at Level 3.
#[must_use]
pub fn quick_partners(state: &PoolState, host: HostId) -> BTreeSet<HostId> {
    let is_shared =
        |vm: &&Vm| vm.level == Level::System && vm.authority.power != Power::Off && vm.hosts.contains(&host);
    let partners = state.vms.values().filter(is_shared).flat_map(|vm| &vm.hosts).copied();
    partners.filter(|partner| *partner != host && has_usual_times(state)).collect()
}

impl View<'_> {
    /// The guest's active host, if the guest could continue on this one.
    fn active_elsewhere(self, vm: &Vm) -> Option<HostId> {
        let me = self.hosts.me();
        vm.authority.active.filter(|active| *active != me && vm.authority.memory == Some(me))
    }

    /// The guest's active host and its last heartbeat, if `watch` misses that host, and the guest could continue on this one.
    fn doubted_by(self, watch: &Watch, vm: &Vm) -> Option<(HostId, Instant)> {
        let active = self.active_elsewhere(vm)?;
        let heard = self.steady.heard(active)?;
        (has_usual_times(self.state) && watch.misses(self.now, active, heard)).then_some((active, heard))
    }

    /// Whether the guest could continue on this host, and its active host has fallen silent.
    pub(super) fn is_doubted(self, vm: &Vm) -> bool {
        self.active_elsewhere(vm).is_some_and(|active| !self.is_alive(active))
            || [&self.steady.ordinary, &self.steady.quick].iter().any(|watch| self.doubted_by(watch, vm).is_some())
    }

    /// When the guest's standby last heard the active Availability Manager. `None`: this host does not know.
    pub(super) fn heard_by_standby(self, vm: &Vm) -> Option<Instant> {
        self.active_elsewhere(vm).and(self.steady.notes.get(&vm.id)).map(|note| note.at)
    }

    fn missed(self, vm: &Vm) -> Option<Missed> {
        let note = self.steady.notes.get(&vm.id)?;
        // When the host was last heard, and when its Availability Manager.
        let silent_since = |watch: &Watch| {
            let (active, host) = self.doubted_by(watch, vm)?;
            let manager = self.reports.last(vm.id, active).map_or(note.at, |(at, _)| at.max(note.at));
            let is_silent = host.since(note.at) < NOTE_AGE_MAX && self.now.since(manager) >= watch.rule.manager_silent;
            is_silent.then_some((host, manager))
        };
        let fell_together = |(host, manager): (Instant, Instant)| manager.since(host) < OUTLIVED;
        if note.is_quick && silent_since(&self.steady.quick).is_some_and(fell_together) {
            return Some(Missed::Quick);
        }
        silent_since(&self.steady.ordinary).map(|_| Missed::Ordinary)
    }

    /// Whether both the active host's daemon and the guest's Availability Manager have fallen silent.
    pub(super) fn is_missed(self, vm: &Vm) -> bool {
        self.missed(vm).is_some()
    }

    /// See [`super::Master::missed`].
    pub(super) fn missed_master(self, master: HostId) -> Option<Missed> {
        let of_master = || self.state.vms.values().filter(|vm| vm.authority.active == Some(master));
        let is_recent = self.steady.heard(master).is_some_and(|heard| self.now.since(heard) < HURRY_UNTIL);
        let is_first = of_master().filter_map(|vm| vm.authority.memory).min() == Some(self.hosts.me());
        if !is_recent || !is_first {
            return None;
        }
        of_master().filter_map(|vm| self.missed(vm)).max_by_key(|missed| *missed == Missed::Quick)
    }
}
