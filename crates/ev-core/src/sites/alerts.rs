//! Finds the copies that are late, and the VMs that two sites may run. Both sites raise these alerts.

use std::collections::BTreeSet;

use super::{Role, Source, Stance};
use crate::ids::VmId;
use crate::pool::{AlertKind, PoolState};

/// A round can take this much longer than its interval.
const GRACE_MS: u64 = 60_000;

/// Whether a copy of this time has missed a round.
#[must_use]
pub fn is_late(taken_unix_ms: u64, every_s: u64, unix_ms: u64) -> bool {
    unix_ms.abs_diff(taken_unix_ms) > every_s.saturating_mul(2_000).saturating_add(GRACE_MS)
}

/// Whether this pool and the site of this name both claim a VM.
#[must_use]
pub fn conflicts_with(state: &PoolState, site: &str, vm: VmId) -> bool {
    let held = state.sites.standbys.get(site).and_then(|standby| standby.copies.get(&vm));
    let seen = state.sites.sources.get(site).and_then(|source| source.seen.vms.get(&vm));
    let is_claimed =
        held.is_some_and(|held| held.is_owner) || seen.is_some_and(|seen| matches!(seen.stance, Stance::Owner { .. }));
    is_claimed && state.vms.contains_key(&vm) && state.owns(vm)
}

pub(crate) fn alerts(state: &PoolState, unix_ms: u64) -> Vec<AlertKind> {
    let sites = &state.sites;
    let names = |fits: &dyn Fn(VmId) -> bool| {
        let names: Vec<String> = state.vms.values().filter(|vm| fits(vm.id)).map(|vm| vm.name.clone()).collect();
        Some(names).filter(|names| !names.is_empty())
    };
    let mut all = Vec::new();
    for site in sites.standbys.keys().chain(sites.sources.keys()).collect::<BTreeSet<_>>() {
        let vms = names(&|vm| conflicts_with(state, site, vm));
        all.extend(vms.map(|vms| AlertKind::SitesConflict { site: site.clone(), vms }));
    }
    for (site, standby) in &sites.standbys {
        let vms = names(&|vm| {
            let held = standby.copies.get(&vm).filter(|held| !held.is_owner && state.owns(vm));
            held.is_some_and(|held| is_late(held.unix_ms, standby.every_s, unix_ms))
        });
        all.extend(vms.map(|vms| AlertKind::StandbySiteLate { site: site.clone(), vms }));
    }
    for (site, source) in &sites.sources {
        let mut vms = names(&|vm| is_behind(state, source, vm, unix_ms)).unwrap_or_default();
        let refused =
            source.seen.vms.iter().filter(|(vm, seen)| seen.obstacle.is_some() && !state.vms.contains_key(vm));
        vms.extend(refused.map(|(_, seen)| seen.name.clone()));
        all.extend((!vms.is_empty()).then(|| AlertKind::CopiesLate { site: site.clone(), vms }));
    }
    all
}

/// A copy also counts if its source no longer offers the VM.
fn is_behind(state: &PoolState, source: &Source, vm: VmId, unix_ms: u64) -> bool {
    let is_its = state.source_of(vm).is_some_and(|(_, its)| its.pool == source.pool);
    let Some(custody) = state.sites.custody.get(&vm).filter(|_| is_its) else { return false };
    let taken_unix_ms = state.newest_received(vm).map_or(custody.since_unix_ms, |(_, snapshot)| snapshot.unix_ms);
    !matches!(custody.role, Role::Owner | Role::Leaving) && is_late(taken_unix_ms, source.pulling.every_s, unix_ms)
}
