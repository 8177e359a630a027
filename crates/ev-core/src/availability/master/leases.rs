//! The leases that this master has granted.

use std::collections::BTreeMap;
use std::time::Duration;

use super::proposals::Proposals;
use super::view::View;
use crate::authority::Power;
use crate::ids::{HostId, VmId};
use crate::pool::PoolState;
use crate::time::Instant;
use crate::vm::{Level, Vm};

/// Clocks of two machines may run at rates that differ by this much: a hundredth part is a hundred times what quartz does.
const CLOCK_ALLOWANCE_PERCENT: u32 = 5;

#[derive(Debug, Default)]
pub(super) struct Leases {
    /// Latest time, on this clock, at which a lease that was granted here can still count.
    granted_until: BTreeMap<VmId, Instant>,
}

impl Leases {
    pub(super) fn grant(&mut self, view: View<'_>, proposals: &Proposals, id: VmId, host: HostId) -> Option<Duration> {
        let vm = view.state.vms.get(&id)?;
        let may_run = vm.authority.active == Some(host) && matches!(vm.authority.power, Power::On { .. });
        if !may_run || proposals.may_replace(vm) || vm.level == Level::Unprotected {
            return None;
        }
        self.granted_until.insert(id, view.now.after(longest_lease(view.state)));
        Some(Duration::from_millis(view.state.settings.lease_ms))
    }

    /// Whether no lease that the active host may hold for this VM can still count.
    pub(super) fn is_surely_over(&self, view: View<'_>, vm: &Vm) -> bool {
        let Some(since) = view.hosts.leader_since() else { return false };
        view.now >= since.after(longest_lease(view.state))
            && self.granted_until.get(&vm.id).is_none_or(|until| view.now >= *until)
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.granted_until.retain(|vm, _| state.vms.contains_key(vm));
    }
}

/// How long a lease can last by this clock.
pub(super) fn longest_lease(state: &PoolState) -> Duration {
    let lease = Duration::from_millis(state.settings.lease_ms);
    lease + lease * CLOCK_ALLOWANCE_PERCENT / 100
}
