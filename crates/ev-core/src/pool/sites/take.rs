//! Makes this site the owner of a VM, with the hardware and the disks of a received state.

use std::collections::BTreeSet;

use super::Held;
use super::custody::{Custody, Role, expect};
use super::refusal::SiteRefusal;
use crate::ids::{HostId, SnapshotId, VmId};
use crate::pool::{HardwareChange, PoolState, Refusal, SnapshotStanding, authority};
use crate::sites::Stance;
use crate::vm::{Desired, Device, DiskConfig, Vm, VmConfig};

impl PoolState {
    /// The term whose last state lets the VM start without loss.
    ///
    /// # Errors
    /// The source has not handed the VM over to this pool.
    pub fn check_awaited(&self, vm: &Vm, stance: Stance) -> Result<u64, Refusal> {
        let custody = self.sites.custody.get(&vm.id).filter(|_| !self.owns(vm.id));
        let custody = custody.ok_or_else(|| SiteRefusal::IsOwn(vm.name.clone()))?;
        match stance {
            Stance::HandedOver { term, to } if to == self.pool_id() && custody.accepts(stance) => Ok(term),
            _ => Err(SiteRefusal::NotHandedOver(vm.name.clone()).into()),
        }
    }

    pub(in crate::pool) fn starts_from(&self, vm: VmId, snapshot: SnapshotId) -> bool {
        matches!(self.role_of(vm), Role::Taking { id, .. } if id == snapshot)
    }

    pub(super) fn take(&self, unix_ms: u64, vm: &Vm, custody: &mut Custody, id: SnapshotId) -> Result<(), Refusal> {
        let last_of =
            self.newest_received(vm.id).filter(|(newest, _)| newest.id == id).and_then(|(newest, _)| newest.last_of);
        expect(vm, last_of.is_some_and(|term| custody.role == Role::Awaiting { term }))?;
        custody.round += 1;
        custody.assume(Role::Taking { id, is_fitted: false }, unix_ms);
        Ok(())
    }

    pub(super) fn compare_all(&self, vm: &Vm, custody: &mut Custody) -> Result<(), Refusal> {
        expect(vm, !self.owns(vm.id) && !matches!(custody.role, Role::Taking { .. }))?;
        custody.received.iter_mut().for_each(|one| one.last_of = None);
        (custody.compares_all, custody.round) = (true, custody.round + 1);
        Ok(())
    }

    /// Whether the VM starts from the state with which it was handed over, and that state is no longer usable.
    pub(crate) fn has_lost_last_state(&self, vm: VmId, custody: &Custody) -> bool {
        let Role::Taking { id, .. } = custody.role else { return false };
        let is_last =
            custody.received.iter().any(|one| one.id == id && one.last_of == Some(custody.term) && !one.is_outdated);
        is_last && self.received_states(vm).all(|(one, _)| one.id != id)
    }

    pub(super) fn fetch_again(&mut self, unix_ms: u64, vm: &Vm, custody: &mut Custody) -> Result<(), Refusal> {
        expect(vm, self.has_lost_last_state(vm.id, custody))?;
        self.vms.entry(vm.id).and_modify(|vm| vm.reverting = None);
        // An older state may not have been compared as this one was.
        custody.received.iter_mut().for_each(|one| one.last_of = None);
        custody.assume(Role::Awaiting { term: custody.term }, unix_ms);
        Ok(())
    }

    pub(super) fn seize(
        &mut self,
        unix_ms: u64,
        vm: &Vm,
        custody: &mut Custody,
        from: Option<SnapshotId>,
    ) -> Result<(), Refusal> {
        if self.owns(vm.id) {
            return Err(SiteRefusal::IsOwn(vm.name.clone()).into());
        }
        match from {
            Some(id) if self.received_states(vm.id).any(|(one, _)| one.id == id) => {
                custody.round += 1;
                custody.assume(Role::Taking { id, is_fitted: false }, unix_ms);
            }
            None if custody.has_own_data => self.own(unix_ms, vm.id, custody),
            Some(_) => return expect(vm, false),
            None => return Err(SiteRefusal::NoState(vm.name.clone()).into()),
        }
        Ok(())
    }

    pub(super) fn own(&mut self, unix_ms: u64, vm: VmId, custody: &mut Custody) {
        custody.assume(Role::Owner, unix_ms);
        custody.compares_all = false;
        (custody.term, custody.round, custody.has_own_data) = (custody.term.saturating_add(1), custody.round + 1, true);
        custody.received.iter_mut().for_each(|one| one.is_outdated = true);
        self.vms.entry(vm).and_modify(|vm| vm.desired = Desired::Running);
        // Only a new word of the other site is a conflict.
        for seen in self.sites.sources.values_mut().filter_map(|source| source.seen.vms.get_mut(&vm)) {
            seen.stance = Stance::Copy;
        }
        for held in self.sites.standbys.values_mut().filter_map(|standby| standby.copies.get_mut(&vm)) {
            *held = Held { is_owner: false, newest: None, unix_ms };
        }
    }

    pub(super) fn fit_to(
        &mut self,
        unix_ms: u64,
        vm: &Vm,
        custody: &mut Custody,
        id: SnapshotId,
    ) -> Result<(), Refusal> {
        let snapshot = self.snapshots.get(&id).filter(|snapshot| snapshot.is_complete());
        let snapshot = snapshot.ok_or_else(|| SiteRefusal::NoState(vm.name.clone()))?;
        let hosts: BTreeSet<HostId> = snapshot.hosts.intersection(&vm.hosts).copied().collect();
        if hosts.is_empty() {
            return Err(Refusal::SnapshotElsewhere(vm.name.clone()));
        }
        let is_kept =
            self.snapshot_named(vm.id, &custody.name_for_own_data()).is_some_and(|(_, kept)| kept.is_complete());
        expect(vm, custody.role == Role::Taking { id, is_fitted: false } && (is_kept || !custody.has_own_data))?;
        let mut config = snapshot.config.as_ref().clone();
        // A network that was removed and added again has another identity and the same bridge.
        for nic in &mut config.nics {
            let network = self.networks.values().find(|network| network.bridge == nic.bridge);
            nic.network = network.ok_or_else(|| Refusal::NetworkRemoved(nic.bridge.clone()))?.id;
        }
        self.check_config_of(vm.id, &config)?;
        self.check_devices_stay(vm.id)?;
        // An earlier start may have stopped halfway. The role keeps the VM from starting meanwhile.
        self.vms.entry(vm.id).and_modify(|vm| (vm.reverting, vm.desired) = (None, Desired::Shutdown));
        for gone in vm.config.disks.iter().filter(|disk| config.place_of(disk.id) != Some(disk.place)) {
            let change = HardwareChange::Remove { device: Device::Disk(gone.id), released: None };
            self.change_hardware(unix_ms, vm.id, change)?;
        }
        self.vms.entry(vm.id).and_modify(|vm| give_hardware(vm, config, &hosts));
        // An interrupted round or an earlier attempt must not hold up the start.
        for (other, snapshot) in self.snapshots.iter_mut().filter(|(_, one)| one.vm == vm.id && one.hosts.is_empty()) {
            if snapshot.standing == SnapshotStanding::Asked || custody.received.iter().any(|one| one.id == *other) {
                snapshot.standing = SnapshotStanding::Deleted;
            }
        }
        (custody.role, custody.has_own_data) = (Role::Taking { id, is_fitted: true }, false);
        Ok(())
    }
}

/// Disks that the VM has stay on their storages, and do not shrink. `hosts` will make the new ones.
fn give_hardware(vm: &mut Vm, mut config: VmConfig, hosts: &BTreeSet<HostId>) {
    for disk in config.disks.iter_mut().chain(&mut config.firmware_disk) {
        if let Some((_, own)) = vm.config.all_disks().find(|(_, own)| own.id == disk.id) {
            *disk = DiskConfig {
                size_bytes: disk.size_bytes.max(own.size_bytes),
                storages: own.storages.clone(),
                ..disk.clone()
            };
        }
        // The host puts the files of another disk aside if they are in the way.
        vm.removed_disks.retain(|removed| removed.disk.id != disk.id && removed.disk.place != disk.place);
    }
    vm.authority = authority::with_other_devices(vm, |good| {
        good.retain(|disk, _| config.place_of(*disk).is_some());
        for (_, disk) in config.all_disks() {
            good.entry(disk.id).or_insert_with(|| hosts.clone());
        }
    });
    vm.config = config;
    (vm.next_boot, vm.next_devices, vm.next_size, vm.next_cpu_model, vm.next_machine) = Default::default();
}
