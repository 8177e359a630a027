//! The newest report of each Availability Manager, and when it came.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::ids::{HostId, VmId};
use crate::pool::PoolState;
use crate::report::AmReport;
use crate::time::Instant;

/// An older report says nothing about now.
pub(super) const REPORT_FRESH: Duration = Duration::from_secs(5);

#[derive(Debug, Default)]
pub(super) struct Reports(BTreeMap<(VmId, HostId), (Instant, AmReport)>);

impl Reports {
    pub(super) fn take(&mut self, now: Instant, report: AmReport) {
        self.0.insert((report.vm, report.host), (now, report));
    }

    /// The last report still holds. `false`: there is none.
    pub(super) fn renew(&mut self, now: Instant, vm: VmId, host: HostId) -> bool {
        self.0.get_mut(&(vm, host)).map(|(at, _)| *at = now).is_some()
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.0.retain(|(vm, host), _| state.vms.get(vm).is_some_and(|vm| vm.hosts.contains(host)));
    }

    pub(super) fn last(&self, vm: VmId, host: HostId) -> Option<(Instant, &AmReport)> {
        self.0.get(&(vm, host)).map(|(at, report)| (*at, report))
    }

    /// When any VM of a host last reported.
    pub(super) fn last_from(&self, host: HostId) -> Option<Instant> {
        self.0.iter().filter(|((_, from), _)| *from == host).map(|(_, (at, _))| *at).max()
    }
}
