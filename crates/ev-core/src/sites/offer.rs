//! Decides what the source shows to a standby site, and which snapshot it offers.

use super::{Catalog, Described, Entry, OfferWanted, Report, SiteRefusal, Stance, Standby};
use crate::authority::Power;
use crate::ids::{HostId, SnapshotId};
use crate::pool::sites::slots;
use crate::pool::{PoolState, Refusal, Snapshot, SnapshotPurpose};
use crate::vm::{Vm, VmConfig};

/// How a request for a snapshot is answered.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct OfferPlan {
    /// It must be the same when the snapshot is complete.
    pub stance: Stance,
    pub base: Option<SnapshotId>,
    /// The snapshot of the interrupted round, if a host that answers still has it.
    pub continues: Option<SnapshotId>,
    /// Otherwise a new snapshot gets this name, and replaces the one that has it.
    pub name: String,
}

impl Described {
    /// `then` has the disks and adapters. The description names no path of this site.
    #[must_use]
    pub fn of(state: &PoolState, vm: &Vm, then: &VmConfig) -> Self {
        let size = vm.size_of_next_start();
        let mut config = VmConfig {
            vcpus: size.vcpus,
            memory_mib: size.memory_mib,
            machine: vm.next_machine.clone().unwrap_or_else(|| vm.config.machine.clone()),
            cpu_model: vm.cpu_model_of_next_start().to_owned(),
            boot: vm.boot_of_next_start(),
            devices: vm.devices_of_next_start().clone(),
            ..then.clone()
        };
        config.disks.iter_mut().chain(&mut config.firmware_disk).for_each(|disk| disk.storages.clear());
        Self { networks: config.nics.iter().map(|nic| state.network_name(nic.network)).collect(), config }
    }
}

/// # Errors
/// The pool does not know this standby site.
pub fn catalog(state: &PoolState, site: &str) -> Result<Catalog, Refusal> {
    let standby = state.standby_site(site)?;
    let entry = |vm: &Vm| Entry {
        name: vm.name.clone(),
        labels: vm.labels.clone(),
        stance: state.stance(vm.id),
        is_on: vm.authority.power != Power::Off,
        hardware: Described::of(state, vm, &vm.config),
    };
    let vms = state.vms.values().filter(|vm| standby.vms.has(vm.id, &vm.labels));
    Ok(Catalog {
        pool: state.pool.as_ref().ok_or(Refusal::NoPool)?.id,
        features: state.features,
        standby: standby.pool,
        vms: vms.map(|vm| (vm.id, entry(vm))).collect(),
    })
}

/// Whether the pool state must learn of a report.
#[must_use]
pub fn report_is_news(standby: &Standby, report: &Report) -> bool {
    let known = standby.copies.iter().map(|(vm, held)| (vm, held.is_owner, held.newest));
    let told = report.vms.iter().map(|(vm, held)| (vm, held.is_owner, held.newest));
    (standby.pool, standby.every_s) != (Some(report.pool), report.every_s) || !known.eq(told)
}

/// The snapshot, if it was taken for this standby site. `as_base`: or if this pool has received it from that site.
#[must_use]
pub fn may_read<'a>(state: &'a PoolState, site: &str, id: SnapshotId, as_base: bool) -> Option<&'a Snapshot> {
    let (standby, snapshot) = (state.sites.standbys.get(site)?, state.snapshots.get(&id)?);
    let vm = state.vms.get(&snapshot.vm)?;
    let is_own = snapshot.purpose == SnapshotPurpose::Standby && slots(site).contains(&snapshot.name);
    let custody = state.sites.custody.get(&vm.id).filter(|custody| as_base && custody.partner == standby.pool);
    let is_received =
        custody.is_some_and(|custody| custody.received.iter().any(|one| one.id == id && !one.is_unreadable));
    (standby.vms.has(vm.id, &vm.labels) && snapshot.is_complete() && (is_own || is_received)).then_some(snapshot)
}

/// # Errors
/// The standby site may not read the VM, or this pool has only a copy of it.
pub fn plan_offer(
    state: &PoolState,
    site: &str,
    wanted: &OfferWanted,
    is_online: impl Fn(HostId) -> bool,
) -> Result<OfferPlan, Refusal> {
    let standby = state.standby_site(site)?;
    standby.check_pool(wanted.pool)?;
    let vm = state.vms.get(&wanted.vm).filter(|vm| standby.vms.has(vm.id, &vm.labels)).ok_or(Refusal::NoSuchVm)?;
    let stance = state.stance(vm.id);
    if stance == Stance::Copy {
        return Err(SiteRefusal::IsCopy(vm.name.clone()).into());
    }
    let readable = |id: SnapshotId, as_base: bool| may_read(state, site, id, as_base).filter(|one| one.vm == vm.id);
    let base = wanted.bases.iter().find_map(|id| Some((*id, readable(*id, true)?)));
    let is_there =
        |id: &SnapshotId| readable(*id, false).is_some_and(|one| one.hosts.iter().any(|host| is_online(*host)));
    let [first, second] = slots(site);
    let name = if base.is_some_and(|(_, base)| base.name == first) { second } else { first };
    Ok(OfferPlan { stance, base: base.map(|(id, _)| id), continues: wanted.continues.filter(is_there), name })
}

/// The host that sends a snapshot, and the base if that host has it. The guest's own host is spared if possible.
#[must_use]
pub fn host_for(
    state: &PoolState,
    id: SnapshotId,
    base: Option<SnapshotId>,
    is_online: impl Fn(HostId) -> bool,
) -> Option<(HostId, Option<SnapshotId>)> {
    let complete = |id: SnapshotId| state.snapshots.get(&id).filter(|snapshot| snapshot.is_complete());
    let snapshot = complete(id)?;
    let active = state.vms.get(&snapshot.vm)?.authority.active;
    let base_on = |host: HostId| base.filter(|base| complete(*base).is_some_and(|base| base.hosts.contains(&host)));
    let hosts = snapshot.hosts.iter().copied().filter(|host| is_online(*host));
    hosts.map(|host| (host, base_on(host))).max_by_key(|(host, base)| (base.is_some(), Some(*host) != active))
}
