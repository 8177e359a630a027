//! What the pool master can say of a VM's last host, which needs no lease (ADR 88).

use ev_core::features::FeatureLevel;
use ev_core::pool::PoolState;
use ev_core::vm::Vm;

use crate::pool::member::Member;

/// Whether the guest would keep running on its last host. An Availability Manager of an earlier release would pause it.
pub fn knows_rule(member: &Member, state: &PoolState, vm: &Vm) -> bool {
    let report = vm.authority.last_host().and_then(|host| member.live.reports_of(vm.id).remove(&host));
    report.is_some_and(|report| report.features.min(state.features) >= FeatureLevel::LAST_HOSTS)
}

/// What a person must know before another host gets a VM that is off by its record. Only the silent host knows whether that is true.
pub fn warning(member: &Member, state: &PoolState, vm: &Vm) -> Option<String> {
    let (host, vm) = (silent_holder(member, state, vm)?, &vm.name);
    Some(format!("{host} does not answer, and may still run {vm}. Switch {host} off first, or {vm} could run twice"))
}

/// A new VM could get the address of a deleted one that still runs.
pub fn warning_after_deletion(member: &Member, state: &PoolState, vm: &Vm) -> Option<String> {
    let (host, vm) = (silent_holder(member, state, vm)?, &vm.name);
    Some(format!(
        "{host} does not answer, and may run {vm} until it is back. Switch {host} off before you replace {vm}"
    ))
}

fn silent_holder(member: &Member, state: &PoolState, vm: &Vm) -> Option<String> {
    let silent = vm.authority.only_holder().filter(|host| !vm.authority.clean && !member.is_online(*host))?;
    Some(state.member_name(silent))
}
