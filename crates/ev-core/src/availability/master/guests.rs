//! What becomes of each guest.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::time::Duration;

use super::leases::Leases;
use super::moves::{self, Moves};
use super::placement::{Placement, Takeover};
use super::proposals::Proposals;
use super::reboots::Reboots;
use super::view::View;
use crate::authority::{AuthorityChange, Power};
use crate::ids::{Generation, HostId, VmId};
use crate::pool::{Command, PoolState};
use crate::report::{EndCause, GuestState};
use crate::time::Instant;
use crate::vm::{Desired, Level, Vm};

/// A guest waits at most this long for those of a lower start order; then it starts all the same.
const START_ORDER_WAIT: Duration = Duration::from_secs(30);
/// A guest that fails again is restarted after this time, doubled with each failure up to the last.
const RESTART_PAUSE_FIRST: Duration = Duration::from_secs(1);
const RESTART_PAUSE_LAST: Duration = Duration::from_secs(60);
/// A guest that has run for this long has not failed to start.
const RESTART_FORGET: Duration = Duration::from_secs(300);
/// From this many failures in a row on, the other host is tried in turn.
const FAILURES_BEFORE_OTHER_HOST: u32 = 3;

/// Failures of one guest in a row.
#[derive(Debug, Clone, Copy)]
struct Restarts {
    failures: u32,
    last: Instant,
    counted: Generation,
}

/// A guest that has ended, as its AM reported it.
struct Ended {
    since: Generation,
    active: HostId,
    cause: EndCause,
    clean: bool,
}

/// What this master remembers of the starts of guests.
#[derive(Debug, Default)]
pub(super) struct Guests {
    restarts: BTreeMap<VmId, Restarts>,
    reboots: Reboots,
    /// Since when a guest of a lower start order has been awaited.
    waiting_since: BTreeMap<VmId, Instant>,
    /// When Linux last killed a guest on each host for lack of memory, and the name of its VM.
    out_of_memory: BTreeMap<HostId, (Instant, String)>,
}

impl Guests {
    pub(super) fn settle(
        &mut self,
        view: View<'_>,
        (leases, moves): (&Leases, &Moves),
        proposals: &mut Proposals,
        out: &mut Vec<Command>,
    ) {
        let now = view.now;
        let mut vms: Vec<&Vm> = view.state.vms.values().collect();
        vms.sort_by_key(|vm| (vm.config.start_order, Reverse(vm.level), vm.id));
        for vm in vms {
            if proposals.is_pending(now, vm, out) {
                continue;
            }
            let change = match vm.authority.power {
                Power::Off => self.start_of(view, vm),
                Power::On { since } => self
                    .change_of_running(view, leases, vm, since)
                    .or_else(|| moves.arrival(view, vm))
                    .or_else(|| moves::end_of_old_session(view, vm)),
            };
            proposals.forget_refusal_of_other(vm.id, change.as_ref());
            if let Some(change) = change.filter(|_| !proposals.was_just_refused(now, vm.id)) {
                proposals.propose(now, vm, change, out);
            }
        }
        self.reboots.tell(view.state, out);
    }

    fn start_of(&mut self, view: View<'_>, vm: &Vm) -> Option<AuthorityChange> {
        let is_wanted = !vm.desired.is_off() && vm.reverting.is_none() && view.state.check_not_held(vm.id).is_ok();
        if !is_wanted || self.must_wait(view, vm) {
            return None;
        }
        Some(AuthorityChange::Start { host: view.host_for_start(vm)?, clean: true })
    }

    /// Whether a guest of a lower start order is still to come up: at the pool's start as after a host's death.
    fn must_wait(&mut self, view: View<'_>, vm: &Vm) -> bool {
        let blocked = view.state.vms.values().any(|other| {
            other.config.start_order < vm.config.start_order && other.desired == Desired::Running && !view.runs(other)
        });
        if !blocked {
            self.waiting_since.remove(&vm.id);
            return false;
        }
        let from = *self.waiting_since.entry(vm.id).or_insert(view.now);
        view.now.since(from) < START_ORDER_WAIT
    }

    fn change_of_running(
        &mut self,
        view: View<'_>,
        leases: &Leases,
        vm: &Vm,
        since: Generation,
    ) -> Option<AuthorityChange> {
        let active = vm.authority.active?;
        if view.active_is_dead(vm, active) {
            return self.takeover(view, leases, vm, active);
        }
        let (_, report) = view.reports.last(vm.id, active)?;
        match &report.guest {
            GuestState::Ended { since: of, cause, clean } if *of == since => {
                if *cause == EndCause::OutOfMemory {
                    self.out_of_memory.insert(active, (view.now, vm.name.clone()));
                }
                let ended = Ended { since, active, cause: cause.clone(), clean: *clean };
                self.after_end(view, vm, &ended)
            }
            GuestState::Absent
            | GuestState::Starting { .. }
            | GuestState::Running { .. }
            | GuestState::Paused { .. }
            | GuestState::Ended { .. } => None,
        }
    }

    fn takeover(&mut self, view: View<'_>, leases: &Leases, vm: &Vm, active: HostId) -> Option<AuthorityChange> {
        match view.takeover(vm, active) {
            // No lease counts while a standby holds the memory, and a guest that goes on waits for no other one.
            Takeover::Continue(host) => Some(AuthorityChange::Continue { host }),
            _ if !leases.is_surely_over(view, vm) => None,
            Takeover::Restart(host) => {
                (!self.must_wait(view, vm)).then_some(AuthorityChange::Start { host, clean: false })
            }
            // The guest has no lease that could run out. If it still runs, its host ends it when it hears of this record.
            Takeover::End if vm.level == Level::Unprotected && !view.host_is_lost(active) => None,
            Takeover::End => Some(AuthorityChange::Ended { clean: false }),
            Takeover::Wait => None,
        }
    }

    fn after_end(&mut self, view: View<'_>, vm: &Vm, ended: &Ended) -> Option<AuthorityChange> {
        let Ended { active, clean, .. } = *ended;
        let standby = view.can_go_on(vm);
        match (vm.desired, &ended.cause) {
            // A QEMU that died is survived like a host that died; it is no failure of the guest to start.
            // A host whose disk has failed ends its guest if it has not yet heard that the standby holds the memory.
            (_, EndCause::Crashed(_) | EndCause::OutOfMemory | EndCause::LeaseLost | EndCause::DiskSetBack)
                if standby.is_some() =>
            {
                standby.filter(|host| view.is_heard(*host)).map(|host| AuthorityChange::Continue { host })
            }
            (Desired::Shutdown | Desired::ForceOff, _) | (Desired::Running, EndCause::GuestShutdown) => {
                Some(AuthorityChange::Ended { clean })
            }
            (Desired::Reboot | Desired::ForceReboot, EndCause::GuestShutdown | EndCause::Forced) => {
                self.restarts.remove(&vm.id);
                let host = view.host_after_end(vm, active)?;
                Some(AuthorityChange::Start { host, clean })
            }
            (
                Desired::Running | Desired::Reboot | Desired::ForceReboot,
                cause @ (EndCause::GuestReboot | EndCause::Hung),
            ) => {
                if !self.reboots.may_reboot(view.now, vm.id, ended.since, cause) {
                    return None;
                }
                let host = view.host_after_end(vm, active)?;
                Some(AuthorityChange::Start { host, clean })
            }
            (
                Desired::Running | Desired::Reboot | Desired::ForceReboot,
                EndCause::Crashed(_)
                | EndCause::OutOfMemory
                | EndCause::StartFailed(_)
                | EndCause::Forced
                | EndCause::Superseded
                | EndCause::LeaseLost
                | EndCause::DiskSetBack,
            ) => self.restart(view, vm, ended),
        }
    }

    /// Once at once, then with a pause that doubles; after some failures on the other host, in turn, if it may. A host
    /// without memory is left at once.
    fn restart(&mut self, view: View<'_>, vm: &Vm, ended: &Ended) -> Option<AuthorityChange> {
        let now = view.now;
        let Ended { since, active, clean, .. } = *ended;
        let entry =
            self.restarts.entry(vm.id).or_insert(Restarts { failures: 0, last: now, counted: Generation::NONE });
        if entry.counted != since {
            let long_ago = entry.failures > 0 && now.since(entry.last) >= RESTART_FORGET;
            entry.failures = if long_ago { 1 } else { entry.failures + 1 };
            entry.counted = since;
            entry.last = now;
        }
        let Restarts { failures, last, .. } = *entry;
        let pause =
            failures.checked_sub(2).map(|doublings| RESTART_PAUSE_FIRST * 2_u32.saturating_pow(doublings.min(6)));
        if pause.is_some_and(|pause| now.since(last) < pause.min(RESTART_PAUSE_LAST)) || self.must_wait(view, vm) {
            return None;
        }
        let other = vm.authority.standby.filter(|host| view.can_start_on(vm, *host));
        let is_hosts_fault = ended.cause == EndCause::OutOfMemory;
        let is_others_turn = is_hosts_fault || (failures >= FAILURES_BEFORE_OTHER_HOST && failures % 2 == 1);
        let host = other.filter(|_| is_others_turn).or_else(|| view.host_after_end(vm, active))?;
        Some(AuthorityChange::Start { host, clean })
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.restarts.retain(|vm, _| state.vms.contains_key(vm));
        self.reboots.forget_what_is_gone(state);
        self.waiting_since.retain(|vm, _| state.vms.contains_key(vm));
        self.out_of_memory.retain(|host, _| state.members.contains_key(host));
    }

    /// When Linux last killed a guest on this host for lack of memory, and the name of its VM.
    pub(super) fn killed_on(&self, host: HostId) -> Option<&(Instant, String)> {
        self.out_of_memory.get(&host)
    }

    /// How often in a row a guest failed, for the alert.
    pub(super) fn failures(&self, vm: VmId) -> u32 {
        self.restarts.get(&vm).map_or(0, |restarts| restarts.failures)
    }
}
