//! VMs: created, renamed, placed on hosts, told to run or stop. `deleted` has what follows their deletion.

pub(super) mod compared;

pub(super) mod storages;

mod drives;

pub(super) mod deleted;

pub(super) mod moves;

mod reverts;
pub(super) mod snapshots;

pub(super) mod hardware;

pub(super) mod growth;

mod cds;
mod extras;

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::access::labels::check_labels;
use super::author::Author;
use super::authority;
use super::command::Outcome;
use super::events::event_kind::EventKind;
use super::jobs::JobKind;
use super::maintenance::Stage;
use super::names::check_name;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::authority::{Authority, AuthorityChange, Origin, Power};
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, VmId};
use crate::vm::{
    Boot, DISKS_MAX, Desired, DiskConfig, FIRMWARE_DISK_PLACE, Firmware, KeptReplicas, LeftBy, Level, NICS_MAX,
    SECTOR_BYTES, Vm, VmConfig,
};
use hardware::Applied;
use reverts::check_not_reverting;

/// Most VMs of a pool; one more is refused. Each has a TCP port for its AMs.
pub const VMS_MAX: usize = 1_000;

/// A VM to create at level 0 on one host, which then makes the replicas.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NewVm {
    pub id: VmId,
    pub name: String,
    pub config: VmConfig,
    pub host: HostId,
    pub labels: BTreeSet<String>,
    /// Whether the pool also begins the job that starts the VM.
    pub starts: bool,
}

impl PoolState {
    /// The VM with this name.
    #[must_use]
    pub fn vm_named(&self, name: &str) -> Option<&Vm> {
        self.vms.values().find(|vm| vm.name == name)
    }

    /// The VMs that a host holds or is to hold replicas of.
    pub fn vms_on(&self, host: HostId) -> impl Iterator<Item = &Vm> {
        self.vms.values().filter(move |vm| vm.hosts.contains(&host))
    }

    pub(super) fn create_vm(
        &mut self,
        id: VmId,
        name: String,
        config: VmConfig,
        host: HostId,
    ) -> Result<Outcome, Refusal> {
        self.check_vm_name(&name)?;
        // Its folder on the hosts would hold the files of the VM that had the identity before.
        if self.vms.contains_key(&id) || self.deleted.contains_key(&id) || self.purged.contains_key(&id) {
            return Err(Refusal::VmKnown(id));
        }
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        self.check_takes_vms(host)?;
        self.check_config(&config)?;
        let elsewhere = config.all_disks().find_map(|(index, disk)| Some((index, disk.source()?)));
        if let Some((index, source)) = elsewhere.filter(|(_, source)| *source != host) {
            return Err(Refusal::SourceElsewhere { index, host: self.member_name(source) });
        }
        let number = self.free_number().ok_or(Refusal::TooMany(VMS_MAX))?;
        let good: BTreeMap<_, _> = config.all_disks().map(|(_, disk)| (disk.id, BTreeSet::from([host]))).collect();
        let authority = Authority {
            generation: Generation::NONE.next(),
            active: Some(host),
            standby: None,
            power: Power::Off,
            clean: true,
            good,
            memory: None,
            origin: Origin::Boot,
            closing: false,
        };
        let vm = Vm {
            id,
            name,
            number,
            config,
            level: Level::Unprotected,
            hosts: BTreeSet::from([host]),
            desired: Desired::Shutdown,
            next_boot: None,
            next_devices: None,
            reverting: None,
            next_size: None,
            next_cpu_model: None,
            next_machine: None,
            removed_disks: Vec::new(),
            moving: None,
            moved_from: None,
            kept_on: BTreeMap::new(),
            host_out: None,
            labels: BTreeSet::new(),
            authority,
        };
        self.vms.insert(id, vm);
        Ok(Outcome::Done)
    }

    /// Creates a VM with its labels and, if requested, begins the job that starts it. The pool master carries out that
    /// job afterwards.
    pub(super) fn create_whole_vm(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        new: NewVm,
    ) -> Result<Outcome, Refusal> {
        let NewVm { id, name, config, host, labels, starts } = new;
        // Check the labels before creating the VM. A later refusal would leave the VM in the pool state.
        check_labels(&labels)?;
        self.create_vm(id, name.clone(), config, host)?;
        let created = EventKind::VmCreated { host: self.member_name(host) };
        self.add_event(unix_ms, name.clone(), created);
        if !labels.is_empty() {
            let labelled = EventKind::VmLabelled { labels: labels.iter().cloned().collect() };
            self.set_labels(id, labels)?;
            self.add_event(unix_ms, name, labelled);
        }
        if starts { self.begin_job(unix_ms, by, id, JobKind::Start, None) } else { Ok(Outcome::Done) }
    }

    /// Whether a VM could be called so.
    ///
    /// # Errors
    /// Why not.
    pub fn check_vm_name(&self, name: &str) -> Result<(), Refusal> {
        check_name(name)?;
        if self.vm_named(name).is_some() { Err(Refusal::NameTaken(name.to_owned())) } else { Ok(()) }
    }

    pub(super) fn free_number(&self) -> Option<u16> {
        let taken: BTreeSet<u16> = self.vms.values().map(|vm| vm.number).collect();
        (0..u16::try_from(VMS_MAX).unwrap_or(u16::MAX)).find(|number| !taken.contains(number))
    }

    pub(super) fn check_config(&self, config: &VmConfig) -> Result<(), Refusal> {
        if config.disks.len() > DISKS_MAX {
            return Err(too_many("disks", DISKS_MAX, config.disks.len()));
        }
        if config.nics.len() > NICS_MAX {
            return Err(too_many("NICs", NICS_MAX, config.nics.len()));
        }
        if config.vcpus == 0 {
            return Err(Refusal::TooFewDevices("virtual processor".to_owned()));
        }
        if config.memory_mib == 0 {
            return Err(Refusal::TooFewDevices("MiB of memory".to_owned()));
        }
        if config.firmware_disk.is_some() && config.firmware != Firmware::Uefi {
            return Err(Refusal::NoFirmwareDiskNeeded);
        }
        extras::check(config, config.devices.extras)?;
        let (mut disks, mut places) = (self.disk_ids(), BTreeSet::new());
        for (index, disk) in config.all_disks() {
            check_disk(&mut disks, index, disk)?;
            if !places.insert(index) {
                return Err(Refusal::PlaceTaken(index));
            }
        }
        self.check_places(config.all_disks())?;
        let mut macs: BTreeSet<_> = self.vms.values().flat_map(|vm| &vm.config.nics).map(|nic| nic.mac).collect();
        for nic in &config.nics {
            if !self.networks.contains_key(&nic.network) {
                return Err(Refusal::NoSuchNetwork);
            }
            if !macs.insert(nic.mac) {
                return Err(Refusal::MacTaken(nic.mac.to_string()));
            }
            if config.nics.iter().any(|other| other.mac != nic.mac && other.place == nic.place) {
                return Err(Refusal::PlaceTaken(nic.place));
            }
        }
        Ok(())
    }

    pub(super) fn disk_ids(&self) -> BTreeSet<DiskId> {
        let used = self.vms.values().flat_map(|vm| vm.config.all_disks()).map(|(_, disk)| disk.id);
        let removed = self.vms.values().flat_map(|vm| &vm.removed_disks).map(|removed| removed.disk.id);
        used.chain(removed).collect()
    }

    pub(super) fn add_firmware_disk(&mut self, id: VmId, disk: DiskConfig) -> Result<Outcome, Refusal> {
        check_disk(&mut self.disk_ids(), FIRMWARE_DISK_PLACE, &disk)?;
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        check_not_reverting(vm)?;
        if vm.config.firmware != Firmware::Uefi || vm.config.firmware_disk.is_some() {
            return Err(Refusal::NoFirmwareDiskNeeded);
        }
        vm.authority = authority::with_firmware_disk(vm, disk.id)?;
        vm.config.firmware_disk = Some(disk);
        Ok(Outcome::Done)
    }

    pub(super) fn rename_vm(&mut self, id: VmId, name: String) -> Result<Outcome, Refusal> {
        check_name(&name)?;
        if self.vm_named(&name).is_some_and(|other| other.id != id) {
            return Err(Refusal::NameTaken(name));
        }
        self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?.name = name;
        Ok(Outcome::Done)
    }

    pub(super) fn desire(&mut self, id: VmId, desired: Desired) -> Result<Outcome, Refusal> {
        if desired == Desired::Running {
            self.check_not_held(id)?;
        }
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        if matches!(desired, Desired::Reboot | Desired::ForceReboot) && vm.authority.power == Power::Off {
            return Err(Refusal::NotRunning);
        }
        if desired == Desired::Running {
            check_not_reverting(vm)?;
        }
        vm.desired = desired;
        self.forget_exit(id, desired);
        Ok(Outcome::Done)
    }

    pub(super) fn set_boot(&mut self, id: VmId, boot: Boot) -> Result<Outcome, Refusal> {
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        if matches!(boot, Boot::Kernel { .. }) || matches!(vm.config.boot, Boot::Kernel { .. }) {
            return Err(Refusal::BootsKernel(vm.name.clone()));
        }
        vm.next_boot = Some(boot);
        Ok(Outcome::Done)
    }

    pub(super) fn place(
        &mut self,
        unix_ms: u64,
        id: VmId,
        level: Level,
        hosts: BTreeSet<HostId>,
    ) -> Result<Outcome, Refusal> {
        let needed = if level == Level::Unprotected { 1 } else { 2 };
        if hosts.len() != needed {
            return Err(Refusal::WrongHostCount { level: level.number(), needed, given: hosts.len() });
        }
        if hosts.iter().any(|host| !self.hosts().any(|member| member.id == *host)) {
            return Err(Refusal::NoSuchMember);
        }
        let vm = self.vms.get(&id).ok_or(Refusal::NoSuchVm)?;
        hosts.difference(&vm.hosts).try_for_each(|host| self.check_takes_vms(*host))?;
        let runs = vm.authority.power != Power::Off;
        if let Some(active) = vm.authority.active.filter(|active| runs && !hosts.contains(active)) {
            return Err(Refusal::ActiveHostLeftOut(self.member_name(active)));
        }
        if vm.level == level && vm.hosts == hosts {
            return Ok(Outcome::Done);
        }
        check_not_reverting(vm)?;
        if level > vm.level {
            self.check_has_own_data(id)?;
        }
        // A move ends with it: the VM may have left the hosts between which it moved.
        let mut new = Vm { level, hosts, moving: None, moved_from: None, ..vm.clone() };
        new.authority = authority::placed(vm, &new, self.features)?;
        self.keep_replicas(vm, &mut new, KeptReplicas { unix_ms, why: LeftBy::Placement });
        new.place_removed_disks();
        self.place_snapshots(unix_ms, id, &new.hosts);
        self.vms.insert(id, new);
        Ok(Outcome::Done)
    }

    pub(super) fn change_authority(
        &mut self,
        unix_ms: u64,
        id: VmId,
        seen: Generation,
        change: &AuthorityChange,
    ) -> Result<Outcome, Refusal> {
        self.check_relied_on(change)?;
        if matches!(change, AuthorityChange::Start { .. }) {
            self.check_not_held(id)?;
        }
        let fills_snapshot = self.check_snapshots_saved(id).is_err();
        let at = Applied { unix_ms, features: self.features_at(unix_ms) };
        let is_wanted = self.vms.get(&id).is_some_and(|vm| self.wants_takeover(vm));
        let vm = self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)?;
        if vm.authority.generation != seen {
            return Err(Refusal::Superseded(vm.authority.clone()));
        }
        check_not_reverting(vm)?;
        vm.authority = authority::changed(vm, change, is_wanted)?;
        match change {
            AuthorityChange::Start { .. } => {
                // A guest that was taken over is asked to shut down again.
                if vm.desired != Desired::Shutdown {
                    vm.desired = Desired::Running;
                }
                for disk in hardware::at_start(vm, at, fills_snapshot) {
                    self.compared.remove(&disk);
                }
                // An Availability Manager that was started before an upgrade knows no ports, and its guest could not move to a host that gives it
                // one. The same is true of the bridge, which VMs get only when all their Availability Managers know it.
                vm.config.agent_port |= vm.config.devices.has_bridge;
            }
            AuthorityChange::Ended { .. } if vm.desired == Desired::Running => vm.desired = Desired::Shutdown,
            AuthorityChange::Ended { .. }
            | AuthorityChange::ReplicaLost { .. }
            | AuthorityChange::Revert { .. }
            | AuthorityChange::MemoryHeld { .. }
            | AuthorityChange::StandbyLost { .. }
            | AuthorityChange::Continue { .. }
            | AuthorityChange::HandOver { .. }
            | AuthorityChange::MemoryReleased
            | AuthorityChange::StandbyBehind { .. }
            | AuthorityChange::ReplicaGood { .. } => {}
        }
        Ok(Outcome::Authority(vm.authority.clone()))
    }

    /// Whether another host should run the guest if its own one fails. A guest can ignore a shutdown and keep serving, so that
    /// request ends no protection. The exception is a shutdown for a host that leaves service, perhaps because the power fails.
    #[must_use]
    pub fn wants_takeover(&self, vm: &Vm) -> bool {
        match vm.desired {
            Desired::Running | Desired::Reboot | Desired::ForceReboot => true,
            Desired::Shutdown => {
                let is_leaving = |host: &HostId| self.stage_of(*host) == Some(Stage::Leaving);
                self.features >= FeatureLevel::PROTECTED_SHUTDOWNS
                    && vm.authority.power != Power::Off
                    && !vm.hosts.iter().any(is_leaving)
            }
            Desired::ForceOff => false,
        }
    }
}

pub(super) fn too_many(what: &str, max: usize, asked: usize) -> Refusal {
    Refusal::TooManyDevices { what: what.to_owned(), max, asked }
}

pub(super) fn check_disk(taken: &mut BTreeSet<DiskId>, index: usize, disk: &DiskConfig) -> Result<(), Refusal> {
    if !taken.insert(disk.id) {
        return Err(Refusal::DiskTaken { index, disk: disk.id });
    }
    if disk.size_bytes == 0 || !disk.size_bytes.is_multiple_of(SECTOR_BYTES) {
        return Err(Refusal::DiskSize { index, size_bytes: disk.size_bytes });
    }
    Ok(())
}
