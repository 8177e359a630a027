//! The hosts on which a guest can start or continue. The pool master decides by these rules, and the forecast asks them.

use super::view::View;
use crate::authority::Power;
use crate::ids::{HostId, VmId};
use crate::pool::{PoolState, Stage};
use crate::report::AmReport;
use crate::vm::{Level, Vm};

/// What becomes of a running guest whose host is dead.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Takeover {
    /// From its memory.
    Continue(HostId),
    /// From its disks, when its lease is over.
    Restart(HostId),
    /// A person wants it to be off.
    End,
    /// No host can run it.
    Wait,
}

/// A pool as it is, or as it would be after a failure.
pub trait Placement {
    fn state(&self) -> &PoolState;
    fn is_alive(&self, host: HostId) -> bool;
    /// Whether the host has sent a heartbeat just now. It sends none after a boot before it has looked whether its storage was set back.
    fn is_heard(&self, host: HostId) -> bool;
    /// By the report of its Availability Manager, which comes before the record says so.
    fn has_failed_disk(&self, vm: VmId, host: HostId) -> bool;

    fn takeover(&self, vm: &Vm, dead: HostId) -> Takeover {
        if let Some(host) = self.can_go_on(vm) {
            return if self.is_heard(host) { Takeover::Continue(host) } else { Takeover::Wait };
        }
        let may_restart = vm.level != Level::Unprotected && self.state().wants_takeover(vm);
        let mut others = vm.hosts.iter().copied().filter(|host| may_restart && *host != dead);
        match others.find(|host| self.can_start_on(vm, *host)) {
            Some(host) => Takeover::Restart(host),
            None if vm.desired.is_off() => Takeover::End,
            None => Takeover::Wait,
        }
    }

    /// A guest that is off starts where it ran last, or on the other host if that one is away.
    fn host_for_start(&self, vm: &Vm) -> Option<HostId> {
        // At level 0 nothing ends the guest of a host that is cut off. So the host to which it moves does not start it in place of that one.
        let others = vm.hosts.iter().copied().filter(|_| vm.moving.is_none() || vm.level != Level::Unprotected);
        vm.authority.active.into_iter().chain(others).find(|host| self.can_start_on(vm, *host))
    }

    fn can_start_on(&self, vm: &Vm, host: HostId) -> bool {
        let can = self.has_newest_disks(vm, host) && self.is_heard(host);
        can && !self.must_spare(vm, host)
    }

    /// Whether the VM must not start on `host`, because that host is leaving service or is out of service. If no other
    /// host can run the VM, it still starts on a host that is leaving. At Level 0, this is allowed only when the guest
    /// restarts, because copying its disks to another host can take hours. A Level 0 VM that is off waits until the
    /// host returns.
    fn must_spare(&self, vm: &Vm, host: HostId) -> bool {
        let can = |other: &HostId| *other != host && self.has_newest_disks(vm, *other) && self.is_heard(*other);
        match self.state().stage_of(host) {
            None | Some(Stage::Returning) => false,
            Some(Stage::Leaving) => {
                let waits_for_return = vm.level == Level::Unprotected && vm.authority.power == Power::Off;
                waits_for_return || vm.hosts.iter().any(can)
            }
            Some(Stage::Out) => true,
        }
    }

    /// Whether the VM can be started from the disks of `host`. The AM there may report a failed disk before the record says so.
    /// A start would then make that disk the only good replica, so the other host is waited for, also while it is down.
    fn has_newest_disks(&self, vm: &Vm, host: HostId) -> bool {
        let holds_all = |host: HostId| vm.hosts.contains(&host) && vm.authority.holds_all_good(host);
        let has_failed = |host: HostId| self.has_failed_disk(vm.id, host);
        let is_better = |other: &HostId| *other != host && holds_all(*other) && !has_failed(*other);
        holds_all(host) && !(has_failed(host) && vm.hosts.iter().any(is_better))
    }

    /// The host that can go on from the guest's memory. It gets the guest only once it [is heard](Self::is_heard), because a pool
    /// master that has just started counts each host as alive.
    fn can_go_on(&self, vm: &Vm) -> Option<HostId> {
        vm.authority.memory.filter(|host| self.state().wants_takeover(vm) && self.is_alive(*host))
    }

    /// The host on which a guest that has ended starts again: the one to which it moves in this way, or the same one if its disks are up to date,
    /// else the other one.
    fn host_after_end(&self, vm: &Vm, active: HostId) -> Option<HostId> {
        let can_start = |host: &HostId| self.can_start_on(vm, *host);
        let moves_to = vm.restarts_on().filter(|_| vm.authority.memory.is_none()).filter(can_start);
        let other = || vm.authority.standby.filter(can_start);
        let stays = self.has_newest_disks(vm, active) && !self.must_spare(vm, active);
        moves_to.or_else(|| if stays { Some(active) } else { other() })
    }
}

impl Placement for View<'_> {
    fn state(&self) -> &PoolState {
        self.state
    }

    fn is_alive(&self, host: HostId) -> bool {
        View::is_alive(*self, host)
    }

    fn is_heard(&self, host: HostId) -> bool {
        View::is_heard(*self, host)
    }

    fn has_failed_disk(&self, vm: VmId, host: HostId) -> bool {
        self.report(vm, host).is_some_and(AmReport::has_failed_disk)
    }
}
