//! Decides which VMs move away from a host on battery, and when they go back (ADR 100).
//!
//! ```text
//!  at home ── battery here and mains there, for 30 s ──► away ── mains at home for 5 min ──► at home
//! ```
//!
//! No guest is restarted or shut down here, and the host keeps its replicas. NUT takes the host out of service when the battery is low.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::plan::{Wanted, plan};
use super::steps::{RETURN_AFTER, begin_move, can_go_back};
use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::forecast::Now;
use crate::ids::{HostId, VmId};
use crate::moves::Situation;
use crate::pool::{Command, Exit};
use crate::time::Instant;
use crate::troubles::Supply;
use crate::vm::{Desired, Level, Vm};

/// A shorter power failure moves no VM. The other host must have had its mains for this time too.
pub const LEAVE_AFTER: Duration = Duration::from_secs(30);
/// The same for a VM that has just left the other host. A failure that lasts this long is no flicker.
const LEAVE_AGAIN_AFTER: Duration = Duration::from_secs(90);
/// The pause after a VM's first attempt to move. Each further attempt adds as much.
const ATTEMPT_PAUSE: Duration = Duration::from_secs(10);
/// After this number of failed attempts to go back, a VM stays where it is.
const RETURNS_MAX: u32 = 3;

/// The engine. A new pool master begins all times again.
#[derive(Debug, Default)]
pub struct BatteryMoves {
    /// The supply of each host, and since when it has had it.
    supplies: BTreeMap<HostId, (Supply, Instant)>,
    attempts: BTreeMap<VmId, Attempts>,
}

#[derive(Debug, Clone, Copy)]
struct Attempts {
    from: Option<HostId>,
    count: u32,
    last: Instant,
}

impl BatteryMoves {
    /// The next commands. Each one is valid although another one is refused.
    pub fn next(&mut self, now: Instant, situation: Situation<'_>) -> Vec<Command> {
        let state = situation.now.state;
        let mut out = Vec::new();
        if state.features < FeatureLevel::UPS_AND_SENSORS {
            return out;
        }
        let lasting = |host: HostId| {
            let supply = situation.supply_of(host);
            let supply = if supply.is_battery() { Supply::Battery } else { supply };
            self.supplies.get(&host).copied().filter(|(before, _)| *before == supply).unwrap_or((supply, now))
        };
        self.supplies = state.hosts().map(|host| (host.id, lasting(host.id))).collect();
        self.attempts.retain(|id, made| state.vms.get(id).is_some_and(|vm| vm.authority.active == made.from));
        for host in state.hosts().filter(|host| state.takes_vms(host.id)) {
            if self.has_had(now, host.id, Supply::Battery, LEAVE_AFTER) {
                self.empty(now, situation, host.id, &mut out);
            }
        }
        for (id, home) in &state.homes {
            out.extend(match state.vms.get(id).filter(|_| state.members.contains_key(home)) {
                Some(vm) if vm.moving.is_some() => cancel(situation, vm),
                Some(vm) => self.take_back(now, situation, vm, *home),
                None => Some(Command::VmHome { id: *id, home: None }),
            });
        }
        out
    }

    fn has_had(&self, now: Instant, host: HostId, supply: Supply, time: Duration) -> bool {
        self.supplies.get(&host).is_some_and(|(has, since)| *has == supply && now.since(*since) >= time)
    }

    /// Counts an attempt to move the VM, and returns its number. `None`: the VM must wait.
    fn attempt(&mut self, now: Instant, situation: Situation<'_>, vm: &Vm) -> Option<u32> {
        let made = self.attempts.entry(vm.id).or_insert(Attempts { from: vm.authority.active, count: 0, last: now });
        let is_busy = vm.moving.is_some() || situation.now.state.device_job(vm.id).is_some();
        if is_busy || vm.desired != Desired::Running || now.since(made.last) < ATTEMPT_PAUSE * made.count {
            return None;
        }
        (made.count, made.last) = (made.count.saturating_add(1), now);
        Some(made.count)
    }

    fn empty(&mut self, now: Instant, situation: Situation<'_>, host: HostId, out: &mut Vec<Command>) {
        let state = situation.now.state;
        // The plan then passes over hosts without mains, as it does over silent ones.
        let is_usable = |other: &HostId| *other == host || self.has_had(now, *other, Supply::Mains, LEAVE_AFTER);
        let online: BTreeSet<HostId> = situation.now.online.iter().copied().filter(is_usable).collect();
        let with_mains = Situation { now: Now { online: &online, ..situation.now }, ..situation };
        // The disks of unprotected VMs must not take the link from protected ones. The plan lists those first.
        let mut is_link_taken = state.vms_on(host).any(|vm| vm.level != Level::Unprotected && vm.moving.is_some());
        for (id, way) in plan(with_mains, host, Wanted { move_all: true, ..Wanted::default() }).vms {
            let (Some(Exit::Moves { to }), Some(vm)) = (way.exit(), state.vms.get(&id)) else { continue };
            let (home, is_protected) = (state.homes.get(&id), vm.level != Level::Unprotected);
            // Failures that alternate between the hosts must not send a VM back and forth.
            let is_early = home.is_some_and(|home| *home != host)
                && !self.has_had(now, to, Supply::Mains, RETURN_AFTER)
                && !self.has_had(now, host, Supply::Battery, LEAVE_AGAIN_AFTER);
            if is_early || (is_link_taken && !is_protected) || self.attempt(now, situation, vm).is_none() {
                continue;
            }
            is_link_taken |= is_protected;
            out.extend(home.is_none().then_some(Command::VmHome { id, home: Some(host) }));
            out.push(begin_move(state, vm, to));
        }
    }

    fn take_back(&mut self, now: Instant, situation: Situation<'_>, vm: &Vm, home: HostId) -> Option<Command> {
        let state = situation.now.state;
        let is_steady =
            [Supply::Mains, Supply::Unwatched].iter().any(|good| self.has_had(now, home, *good, RETURN_AFTER));
        let is_quiet =
            state.running_upgrade().is_none() && vm.authority.active.is_none_or(|host| state.takes_vms(host));
        if !(is_steady && is_quiet && state.takes_vms(home) && state.is_in_sync(home)) {
            return None;
        }
        let is_away = vm.authority.power != Power::Off && vm.authority.active != Some(home);
        if is_away && can_go_back(situation, vm, home) && self.attempt(now, situation, vm)? <= RETURNS_MAX {
            return Some(begin_move(state, vm, home));
        }
        self.attempts.remove(&vm.id);
        Some(Command::VmHome { id: vm.id, home: None })
    }
}

/// Ends a move to a host that has lost its mains too. The moves of a leaving host belong to its maintenance. If the old host is silent,
/// the new one may have the only copy of the disks.
fn cancel(situation: Situation<'_>, vm: &Vm) -> Option<Command> {
    let (from, to) = (vm.authority.active?, vm.moving?.to);
    let can_stay = from != to && situation.now.online.contains(&from) && situation.now.state.takes_vms(from);
    (can_stay && situation.supply_of(to).is_battery()).then_some(Command::VmMoveEnd { id: vm.id })
}

#[cfg(test)]
mod tests;
