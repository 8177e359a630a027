//! Changes the hardware of existing VMs: disks, network adapters, processors, memory, and the start order.
//!
//! ```text
//!                  the VM is off
//!   (no device) ────────────────────────────► Now ─────────────────────► (no device)
//!        │                                    ▲ │  the VM is off, or its guest has released the device
//!        │ the VM runs                        │ │
//!        └──────► FromNextStart ──────────────┘ └──► UntilNextStart ───► (no device)
//!                    the next start, or                 the next start
//!                    the running guest has the device
//! ```
//!
//! So `Now` always means that a running guest has the device. At Level 3, both hosts give the guest the devices that
//! are `Now` in the pool state.
//!
//! The hosts keep the files of removed disks until they are purged, like the files of deleted VMs.

use std::collections::BTreeSet;

use derive_more::Display;
use serde::{Deserialize, Serialize};

use super::reverts::check_not_reverting;
use super::{cds, check_disk, growth, too_many};
use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::{DiskId, Generation, HostId, VmId};
use crate::pool::authority;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::size::DiskSize;
use crate::vm::{
    Bus, CdDrive, DISKS_MAX, Device, Devices, DiskBus, DiskConfig, LibraryFile, NICS_MAX, NicConfig, Presence,
    RemovedDisk, Size, Trays, Vm,
};

/// Most removed disks in the record of a VM. If there are more, the oldest purged disk is dropped from the record. Disks
/// that are not purged keep their places in the VM, so there are always fewer of them.
pub const REMOVED_DISKS_MAX: usize = 64;

/// A change of a VM's hardware. If the same change is requested twice, the second request changes nothing.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum HardwareChange {
    /// `good`: the hosts that have made an empty replica, or have the disk's data.
    AddDisk {
        disk: DiskConfig,
        good: BTreeSet<HostId>,
    },
    /// Gives the VM a removed disk again. If the disk would be removed at the next start, it stays.
    RestoreDisk {
        disk: DiskId,
    },
    AddNic {
        nic: NicConfig,
    },
    /// The running guest now has the device. `since` is the start of this guest.
    Plugged {
        device: Device,
        since: Generation,
    },
    /// `released`: the guest that was started at this generation has released the device.
    Remove {
        device: Device,
        released: Option<Generation>,
    },
    RemoveAtNextStart {
        device: Device,
    },
    /// The hosts delete the files of a removed disk.
    PurgeDisk {
        disk: DiskId,
    },
    /// Takes effect at the next start.
    Resize {
        size: Size,
    },
    StartOrder {
        start_order: u32,
    },
    /// Takes effect at the next start.
    CpuModel {
        model: String,
    },
    /// Takes effect at the next start.
    Machine {
        machine: String,
    },
    /// Gives the VM a PCI bridge at its next start.
    AddBridge,
    /// Gives the VM's NICs offloads at its next start.
    AddOffloads,
    /// Gives Windows the timers of Hyper-V at its next start.
    AddTimers,
    /// From the VM's next start on, its CDs can change while it runs.
    AddTrays,
    /// Gives Windows a generation ID at its next start.
    AddGenerationId,
    /// The running guest gets this CD, or none.
    Cd {
        drive: CdDrive,
        cd: Option<LibraryFile>,
    },
    /// Each host makes its replica larger when it learns of this.
    GrowDisk {
        disk: DiskId,
        size_bytes: u64,
    },
}

impl HardwareChange {
    pub(in crate::pool) fn needs(&self) -> FeatureLevel {
        if matches!(self, Self::CpuModel { .. }) {
            FeatureLevel::PROCESSOR_MODELS
        } else if matches!(self, Self::Machine { .. }) {
            FeatureLevel::MACHINE_TYPES
        } else if *self == Self::AddOffloads {
            FeatureLevel::OFFLOADS
        } else if *self == Self::AddTimers {
            FeatureLevel::EXTRA_DEVICES
        } else if matches!(self, Self::GrowDisk { .. }) {
            FeatureLevel::GROWING_DISKS
        } else if matches!(self, Self::AddTrays | Self::Cd { .. }) {
            FeatureLevel::CD_CHANGES
        } else if *self == Self::AddGenerationId {
            FeatureLevel::GUESTS_OF_TODAY
        } else {
            FeatureLevel::FLOOR
        }
    }
}

/// A change of hardware, as events describe it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum HardwareNews {
    #[display("disk {disk} added, with {}", DiskSize(*size_bytes))]
    DiskAdded { disk: usize, size_bytes: u64 },
    #[display("disk {disk} added again")]
    DiskRestored { disk: usize },
    #[display("disk {disk} removed; its hosts keep its files for now")]
    DiskRemoved { disk: usize },
    #[display("disk {disk} will be removed at the next start")]
    DiskLeaves { disk: usize },
    #[display("network adapter {nic} added, on network {network}")]
    NicAdded { nic: usize, network: String },
    #[display("network adapter {nic} removed")]
    NicRemoved { nic: usize },
    #[display("network adapter {nic} will be removed at the next start")]
    NicLeaves { nic: usize },
    #[display("{vcpus} processors and {memory_mib} MiB of memory, from the next start on")]
    Resized { vcpus: u16, memory_mib: u32 },
    #[display("start order {start_order}")]
    StartOrder { start_order: u32 },
    #[display("processor model {model}, from the next start on")]
    CpuModel { model: String },
    #[display("machine type {machine}, from the next start on")]
    Machine { machine: String },
    #[display("disk {disk} grown to {}", DiskSize(*size_bytes))]
    DiskGrown { disk: usize, size_bytes: u64 },
    #[display("{} {name} inserted", drive.holds())]
    CdInserted { drive: CdDrive, name: String },
    #[display("{} ejected", drive.holds())]
    CdEjected { drive: CdDrive },
}

/// When a command is applied, and at which feature level.
#[derive(Debug, Clone, Copy)]
pub(in crate::pool) struct Applied {
    pub(in crate::pool) unix_ms: u64,
    pub(in crate::pool) features: FeatureLevel,
}

impl PoolState {
    pub(in crate::pool) fn change_hardware(
        &mut self,
        unix_ms: u64,
        id: VmId,
        change: HardwareChange,
    ) -> Result<Outcome, Refusal> {
        // While a snapshot is restored, the hosts need the VM's present disks and its present record.
        check_not_reverting(self.vm_mut(id)?)?;
        let at = Applied { unix_ms, features: self.features_at(unix_ms) };
        match change {
            HardwareChange::AddDisk { disk, good } => self.add_disk(id, disk, good)?,
            HardwareChange::RestoreDisk { disk } => {
                let removed = self.vm_mut(id)?.removed_disks.iter().find(|removed| removed.disk.id == disk).cloned();
                // Another disk can use the same file or device by now.
                self.check_places(removed.iter().map(|removed| (removed.disk.place, &removed.disk)))?;
                restore_disk(self.vm_mut(id)?, disk)?;
            }
            HardwareChange::AddNic { nic } => self.add_nic(id, nic)?,
            HardwareChange::Plugged { device, since } => plugged(self.vm_mut(id)?, device, since),
            HardwareChange::Remove { device, released } => {
                remove(self.vm_mut(id)?, device, released, at)?;
                if let Device::Disk(disk) = device {
                    self.compared.remove(&disk);
                }
            }
            HardwareChange::RemoveAtNextStart { device } => {
                if let Device::Disk(_) = device {
                    self.check_snapshots_saved(id)?;
                }
                let vm = self.vm_mut(id)?;
                let is_used = vm.authority.power != Power::Off;
                match vm.config.presence_mut(device).filter(|presence| is_used && presence.is_now()) {
                    Some(presence) => *presence = Presence::UntilNextStart,
                    None => remove(vm, device, None, at)?,
                }
            }
            HardwareChange::PurgeDisk { disk } => {
                let vm = self.vm_mut(id)?;
                let removed = vm.removed_disks.iter_mut().find(|removed| removed.disk.id == disk);
                if !std::mem::replace(&mut removed.ok_or(Refusal::NoSuchDisk)?.is_purged, true) {
                    vm.authority = authority::with_other_devices(vm, |_| {});
                }
            }
            HardwareChange::Resize { size } => resize(self.vm_mut(id)?, size)?,
            HardwareChange::StartOrder { start_order } => self.vm_mut(id)?.config.start_order = start_order,
            HardwareChange::Machine { machine } => set_machine(self.vm_mut(id)?, machine),
            HardwareChange::CpuModel { model } => set_cpu_model(self.vm_mut(id)?, model),
            HardwareChange::GrowDisk { disk, size_bytes } => growth::grow(self.vm_mut(id)?, disk, size_bytes)?,
            HardwareChange::AddBridge => ensure_bridge(self.vm_mut(id)?),
            HardwareChange::Cd { drive, cd } => cds::change(self.vm_mut(id)?, drive, cd),
            HardwareChange::AddTimers => self.next_devices_mut(id)?.has_timers = true,
            HardwareChange::AddTrays => self.next_devices_mut(id)?.trays = Trays::Usual,
            HardwareChange::AddOffloads => self.next_devices_mut(id)?.has_offloads = true,
            HardwareChange::AddGenerationId => _ = self.next_devices_mut(id)?.generation_seed.get_or_insert(unix_ms),
        }
        Ok(Outcome::Done)
    }

    fn vm_mut(&mut self, id: VmId) -> Result<&mut Vm, Refusal> {
        self.vms.get_mut(&id).ok_or(Refusal::NoSuchVm)
    }

    fn next_devices_mut(&mut self, id: VmId) -> Result<&mut Devices, Refusal> {
        let vm = self.vm_mut(id)?;
        Ok(vm.next_devices.get_or_insert_with(|| vm.config.devices.clone()))
    }

    fn add_disk(&mut self, id: VmId, mut disk: DiskConfig, good: BTreeSet<HostId>) -> Result<(), Refusal> {
        if self.vm_mut(id)?.config.presence_of(Device::Disk(disk.id)).is_some() {
            return Ok(());
        }
        check_disk(&mut self.disk_ids(), disk.place, &disk)?;
        self.check_places(std::iter::once((disk.place, &disk)))?;
        let vm = self.vm_mut(id)?;
        if vm.config.disks.len() >= DISKS_MAX {
            return Err(too_many("disks", DISKS_MAX, vm.config.disks.len() + 1));
        }
        if disk.place >= DISKS_MAX || vm.is_disk_place_taken(disk.place) {
            return Err(Refusal::PlaceTaken(disk.place));
        }
        if !good.is_subset(&vm.hosts) {
            return Err(Refusal::NotAHostOfTheVm);
        }
        if good.is_empty() || vm.authority.active.is_some_and(|active| !good.contains(&active)) {
            return Err(Refusal::ReplicaNotGood);
        }
        disk.presence = of_new_device(vm);
        insert_disk(vm, disk, good);
        Ok(())
    }

    fn add_nic(&mut self, id: VmId, mut nic: NicConfig) -> Result<(), Refusal> {
        if self.vm_mut(id)?.config.presence_of(Device::Nic(nic.mac)).is_some() {
            return Ok(());
        }
        if !self.networks.contains_key(&nic.network) {
            return Err(Refusal::NoSuchNetwork);
        }
        if self.vms.values().flat_map(|vm| &vm.config.nics).any(|other| other.mac == nic.mac) {
            return Err(Refusal::MacTaken(nic.mac.to_string()));
        }
        let vm = self.vm_mut(id)?;
        if vm.config.nics.len() >= NICS_MAX {
            return Err(too_many("NICs", NICS_MAX, vm.config.nics.len() + 1));
        }
        if nic.place >= NICS_MAX || vm.config.nics.iter().any(|other| other.place == nic.place) {
            return Err(Refusal::PlaceTaken(nic.place));
        }
        nic.presence = of_new_device(vm);
        if nic.bus == Bus::Bridge {
            ensure_bridge(vm);
        }
        vm.config.nics.push(nic);
        vm.config.nics.sort_by_key(|nic| nic.place);
        vm.authority = authority::with_other_devices(vm, |_| {});
        Ok(())
    }

    /// The text of the event about a change. `self` and `vm` are the state before the change.
    pub(in crate::pool) fn news_of(&self, vm: &Vm, change: &HardwareChange) -> Option<HardwareNews> {
        let number = |device: Device| match device {
            Device::Disk(id) => vm.config.place_of(id),
            Device::Nic(mac) => vm.config.nics.iter().find(|nic| nic.mac == mac).map(|nic| nic.place),
        };
        match *change {
            HardwareChange::AddDisk { ref disk, .. } if vm.config.place_of(disk.id).is_none() => {
                Some(HardwareNews::DiskAdded { disk: disk.place, size_bytes: disk.size_bytes })
            }
            HardwareChange::RestoreDisk { disk } => {
                let place = match vm.config.presence_of(Device::Disk(disk)) {
                    Some(Presence::UntilNextStart) => vm.config.place_of(disk),
                    Some(Presence::Now | Presence::FromNextStart) => None,
                    None => vm.removed_disks.iter().find(|removed| removed.disk.id == disk).map(|it| it.disk.place),
                };
                place.map(|disk| HardwareNews::DiskRestored { disk })
            }
            HardwareChange::AddNic { ref nic } if number(Device::Nic(nic.mac)).is_none() => {
                Some(HardwareNews::NicAdded { nic: nic.place, network: self.network_name(nic.network) })
            }
            HardwareChange::Remove { device, .. } => number(device).map(|number| match device {
                Device::Disk(_) => HardwareNews::DiskRemoved { disk: number },
                Device::Nic(_) => HardwareNews::NicRemoved { nic: number },
            }),
            HardwareChange::RemoveAtNextStart { device } => number(device).map(|number| match device {
                Device::Disk(_) => HardwareNews::DiskLeaves { disk: number },
                Device::Nic(_) => HardwareNews::NicLeaves { nic: number },
            }),
            HardwareChange::Resize { size: Size { vcpus, memory_mib } } => {
                Some(HardwareNews::Resized { vcpus, memory_mib })
            }
            HardwareChange::StartOrder { start_order } => Some(HardwareNews::StartOrder { start_order }),
            HardwareChange::Machine { ref machine } => Some(HardwareNews::Machine { machine: machine.clone() }),
            HardwareChange::CpuModel { ref model } => Some(HardwareNews::CpuModel { model: model.clone() }),
            HardwareChange::GrowDisk { disk, size_bytes } => {
                let smaller = vm.config.disks.iter().find(|it| it.id == disk && it.size_bytes < size_bytes);
                smaller.map(|disk| HardwareNews::DiskGrown { disk: disk.place, size_bytes })
            }
            HardwareChange::Cd { drive, ref cd } => cds::changes(vm, drive, cd.as_ref()).then(|| match cd {
                Some(cd) => HardwareNews::CdInserted { drive, name: cd.name.clone() },
                None => HardwareNews::CdEjected { drive },
            }),
            HardwareChange::AddDisk { .. }
            | HardwareChange::AddTrays
            | HardwareChange::AddGenerationId
            | HardwareChange::AddNic { .. }
            | HardwareChange::Plugged { .. }
            | HardwareChange::PurgeDisk { .. }
            | HardwareChange::AddBridge
            | HardwareChange::AddTimers
            | HardwareChange::AddOffloads => None,
        }
    }
}

fn of_new_device(vm: &Vm) -> Presence {
    match vm.authority.power {
        Power::Off => Presence::Now,
        Power::On { .. } => Presence::FromNextStart,
    }
}

/// Gives the VM a PCI bridge at its next start, if it has none. The VM then keeps the bridge.
fn ensure_bridge(vm: &mut Vm) {
    let next = vm.devices_of_next_start();
    if !next.has_bridge {
        vm.next_devices = Some(Devices { has_bridge: true, ..next.clone() });
    }
}

fn insert_disk(vm: &mut Vm, disk: DiskConfig, good: BTreeSet<HostId>) {
    if disk.bus == Bus::Bridge {
        ensure_bridge(vm);
    }
    vm.authority = authority::with_other_devices(vm, |replicas| {
        replicas.insert(disk.id, good);
    });
    vm.config.disks.push(disk);
    vm.config.disks.sort_by_key(|disk| disk.place);
}

/// Gives a removed disk to the VM again. At first, only one replica is good, because the others may lack the last
/// writes.
fn restore_disk(vm: &mut Vm, disk: DiskId) -> Result<(), Refusal> {
    if let Some(presence) = vm.config.presence_mut(Device::Disk(disk)) {
        if *presence == Presence::UntilNextStart {
            *presence = Presence::Now;
        }
        return Ok(());
    }
    let is_it = |removed: &RemovedDisk| removed.disk.id == disk && !removed.is_purged;
    let index = vm.removed_disks.iter().position(is_it).ok_or(Refusal::NoSuchDisk)?;
    let good = &vm.removed_disks[index].good;
    let home = match vm.authority.active {
        Some(active) => Some(active).filter(|active| good.contains(active)),
        None => good.intersection(&vm.hosts).next().copied(),
    };
    let home = home.ok_or(Refusal::ReplicaNotGood)?;
    let removed = vm.removed_disks.remove(index);
    insert_disk(vm, DiskConfig { presence: of_new_device(vm), ..removed.disk }, BTreeSet::from([home]));
    Ok(())
}

fn plugged(vm: &mut Vm, device: Device, since: Generation) {
    let is_same_guest = vm.authority.power == Power::On { since };
    if let Some(presence) = vm.config.presence_mut(device).filter(|_| is_same_guest)
        && *presence == Presence::FromNextStart
    {
        *presence = Presence::Now;
        vm.authority = authority::with_other_devices(vm, |_| {});
    }
}

fn remove(vm: &mut Vm, device: Device, released: Option<Generation>, at: Applied) -> Result<(), Refusal> {
    let Some(presence) = vm.config.presence_of(device) else { return Ok(()) };
    let is_free = match vm.authority.power {
        Power::Off => true,
        Power::On { since } => !presence.is_now() || released == Some(since),
    };
    if !is_free {
        return Err(Refusal::DeviceInUse(vm.name.clone()));
    }
    take_out(vm, device, at);
    Ok(())
}

fn take_out(vm: &mut Vm, device: Device, Applied { unix_ms, features }: Applied) {
    match device {
        Device::Nic(mac) => {
            vm.config.nics.retain(|nic| nic.mac != mac);
            vm.authority = authority::with_other_devices(vm, |_| {});
        }
        Device::Disk(id) => {
            let Some(index) = vm.config.disks.iter().position(|disk| disk.id == id) else { return };
            let disk = vm.config.disks.remove(index);
            let is_only_copy = features >= FeatureLevel::PROVED_DELETIONS && vm.has_only_copy_of(&disk);
            // A person gets a file or device back at once and can change it. So it no longer counts as a replica.
            let is_given = |host: &HostId| disk.given().any(|(given, _)| given == *host);
            let mut good = vm.authority.good.get(&id).cloned().unwrap_or_default();
            good.retain(|host| !is_given(host));
            let purged = vm.removed_disks.iter().position(|removed| removed.is_purged);
            if let Some(oldest) = purged.filter(|_| vm.removed_disks.len() >= REMOVED_DISKS_MAX) {
                vm.removed_disks.remove(oldest);
            }
            // Any other replica is kept, because the person's drive or its host can be lost.
            let is_purged = vm.hosts.iter().all(is_given);
            vm.removed_disks.push(RemovedDisk { disk, unix_ms, good, is_purged, is_only_copy });
            vm.authority = authority::with_other_devices(vm, |replicas| {
                replicas.remove(&id);
            });
        }
    }
}

fn resize(vm: &mut Vm, size: Size) -> Result<(), Refusal> {
    if size.vcpus == 0 {
        return Err(Refusal::TooFewDevices("virtual processor".to_owned()));
    }
    if size.memory_mib == 0 {
        return Err(Refusal::TooFewDevices("MiB of memory".to_owned()));
    }
    vm.next_size = Some(size);
    if vm.authority.power == Power::Off {
        take_size(vm);
    }
    Ok(())
}

fn set_cpu_model(vm: &mut Vm, model: String) {
    if vm.authority.power == Power::Off {
        vm.config.cpu_model.clone_from(&model);
    }
    vm.next_cpu_model = Some(model).filter(|model| *model != vm.config.cpu_model);
}

fn set_machine(vm: &mut Vm, machine: String) {
    if vm.authority.power == Power::Off {
        vm.config.machine.clone_from(&machine);
    }
    vm.next_machine = Some(machine).filter(|machine| *machine != vm.config.machine);
}

fn take_size(vm: &mut Vm) {
    if let Some(Size { vcpus, memory_mib }) = vm.next_size.take() {
        (vm.config.vcpus, vm.config.memory_mib) = (vcpus, memory_mib);
    }
}

/// Applies all changes that wait for the VM's start. Returns the disks that were removed. `keeps_disks`: the disks are
/// removed only at the start after this one.
pub(in crate::pool) fn at_start(vm: &mut Vm, at: Applied, keeps_disks: bool) -> Vec<DiskId> {
    vm.config.boot = vm.boot_of_next_start();
    vm.next_boot = None;
    if let Some(devices) = vm.next_devices.take() {
        vm.config.devices = devices;
    }
    vm.config.devices.trays = vm.config.devices.trays.at_start();
    if vm.config.disk_bus() != DiskBus::Virtio {
        // Only virtio disks can be behind the bridge.
        let removed = vm.removed_disks.iter_mut().map(|removed| &mut removed.disk);
        vm.config.disks.iter_mut().chain(removed).for_each(|disk| disk.bus = Bus::Root);
    }
    take_size(vm);
    if let Some(model) = vm.next_cpu_model.take() {
        vm.config.cpu_model = model;
    }
    if let Some(machine) = vm.next_machine.take() {
        vm.config.machine = machine;
    }
    let leaves = |presence| presence == Presence::UntilNextStart;
    let leaving = vm.config.disks.iter().filter(|disk| leaves(disk.presence) && !keeps_disks);
    let disks: Vec<DiskId> = leaving.map(|disk| disk.id).collect();
    for disk in &disks {
        take_out_at_start(vm, *disk, at);
    }
    vm.config.nics.retain(|nic| !leaves(nic.presence));
    for disk in vm.config.disks.iter_mut().filter(|disk| !leaves(disk.presence)) {
        disk.presence = Presence::Now;
    }
    for nic in &mut vm.config.nics {
        nic.presence = Presence::Now;
    }
    disks
}

/// Removes a disk during a start. The record keeps its generation, because the generation identifies the start.
fn take_out_at_start(vm: &mut Vm, disk: DiskId, at: Applied) {
    let generation = vm.authority.generation;
    take_out(vm, Device::Disk(disk), at);
    vm.authority.generation = generation;
}

#[cfg(test)]
mod tests;
