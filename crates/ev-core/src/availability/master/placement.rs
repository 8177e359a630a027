//! The hosts on which a guest can start or continue.

use super::view::View;
use crate::authority::Power;
use crate::ids::HostId;
use crate::pool::Stage;
use crate::vm::{Level, Vm};

impl View<'_> {
    pub(super) fn can_start_on(self, vm: &Vm, host: HostId) -> bool {
        let can = self.has_newest_disks(vm, host) && self.is_heard(host);
        can && !self.must_spare(vm, host)
    }

    /// Whether the VM must not start on `host`, because that host is leaving service or is out of service. If no other
    /// host can run the VM, it still starts on a host that is leaving. At Level 0, this is allowed only when the guest
    /// restarts, because copying its disks to another host can take hours. A Level 0 VM that is off waits until the
    /// host returns.
    fn must_spare(self, vm: &Vm, host: HostId) -> bool {
        let can = |other: &HostId| *other != host && self.has_newest_disks(vm, *other) && self.is_heard(*other);
        match self.state.stage_of(host) {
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
    pub(super) fn has_newest_disks(self, vm: &Vm, host: HostId) -> bool {
        let holds_all = |host: HostId| vm.hosts.contains(&host) && vm.authority.holds_all_good(host);
        let has_failed =
            |host: HostId| self.reports.last(vm.id, host).is_some_and(|(_, report)| report.has_failed_disk());
        let is_better = |other: &HostId| *other != host && holds_all(*other) && !has_failed(*other);
        holds_all(host) && !(has_failed(host) && vm.hosts.iter().any(is_better))
    }

    /// The host that can go on from the guest's memory now.
    pub(super) fn can_go_on(self, vm: &Vm) -> Option<HostId> {
        let wished = !vm.desired.is_off();
        vm.authority.memory.filter(|host| wished && self.is_alive(*host))
    }

    /// The host on which a guest that has ended starts again: the one to which it moves in this way, or the same one if its disks are up to date,
    /// else the other one.
    pub(super) fn host_after_end(self, vm: &Vm, active: HostId) -> Option<HostId> {
        let can_start = |host: &HostId| self.can_start_on(vm, *host);
        let moves_to = vm.restarts_on().filter(|_| vm.authority.memory.is_none()).filter(can_start);
        let other = || vm.authority.standby.filter(can_start);
        let stays = self.has_newest_disks(vm, active) && !self.must_spare(vm, active);
        moves_to.or_else(|| if stays { Some(active) } else { other() })
    }
}
