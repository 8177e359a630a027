//! Summarises what this host has done since it continued the pool alone, for a host that has done the same.

use std::collections::BTreeMap;

use ev_core::availability::master::Branch;
use ev_core::ids::VmId;
use ev_core::pool::{Event, EventKind, PoolState};
use ev_core::vm::Vm;

use super::member::Member;
use crate::host::clock::unix_ms_now;

/// `None`: another host was the last one that continued alone, or none has.
pub fn own(member: &Member) -> Option<Branch> {
    let state = member.state();
    state.continued.last().filter(|step| step.host == member.host)?;
    let runs_here = |vm: &&Vm| vm.authority.active == Some(member.host);
    let changed = state.vms.values().filter(runs_here).map(|vm| (vm.id, changed_bytes(member, vm.id)));
    let changed_bytes: BTreeMap<VmId, u64> = changed.filter(|(_, bytes)| *bytes > 0).collect();
    let alone_for_ms = unix_ms_now().saturating_sub(alone_since(&state));
    Some(Branch { host: state.member_name(member.host), alone_for_ms, changed_bytes })
}

fn alone_since(state: &PoolState) -> u64 {
    let is_step = |event: &Event| {
        matches!(event.kind, Some(EventKind::ContinuedAlone { .. } | EventKind::ContinuedWithout { .. }))
    };
    let step = state.events.iter().rev().find(|event| is_step(event));
    // The event can be so old that it was dropped.
    step.or(state.events.front()).map_or_else(unix_ms_now, |event| event.unix_ms)
}

fn changed_bytes(member: &Member, vm: VmId) -> u64 {
    let reports = member.live.reports_of(vm);
    let disks = reports.get(&member.host).into_iter().flat_map(|report| &report.disks);
    disks.map(|disk| disk.out_of_sync_bytes).sum()
}
