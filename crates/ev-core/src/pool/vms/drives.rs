//! Who owns the files and block devices that people have named as replicas.
//!
//! Each command that gives a disk such a place passes [`PoolState::check_drive`]. So no two replicas overlap.

use crate::features::FeatureLevel;
use crate::ids::{DiskId, HostId, VmId};
use crate::pool::command::Outcome;
use crate::pool::events::event_kind::EventKind;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::replica_place::{GivenReplica, ReplicaPlace};
use crate::vm::{DiskConfig, Vm};

impl PoolState {
    /// Each file or device that a person has named, also for a deleted VM whose disks are kept.
    pub fn given_replicas(&self) -> impl Iterator<Item = (&Vm, &DiskConfig, HostId, &GivenReplica)> {
        let disks = self.all_vms().flat_map(|vm| vm.config.all_disks().map(move |(_, disk)| (vm, disk)));
        disks.flat_map(|(vm, disk)| disk.given().map(move |(host, given)| (vm, disk, host, given)))
    }

    /// Checks that the replica of `disk` on `host` may be this file or device. `None`: the disk is not made yet.
    ///
    /// # Errors
    /// It overlaps another replica. The refusal names that one's VM.
    pub fn check_drive(&self, disk: Option<DiskId>, host: HostId, wanted: &GivenReplica) -> Result<(), Refusal> {
        let mut others = self.given_replicas().filter(|(_, other, on, _)| (Some(other.id), *on) != (disk, host));
        match others.find(|(.., on, given)| wanted.overlaps(host, (*on, given))) {
            None => Ok(()),
            Some((_, other, ..)) if Some(other.id) == disk => {
                Err(Refusal::OneDevice { index: other.place, device: wanted.device.clone().unwrap_or_default() })
            }
            Some((vm, ..)) => Err(Refusal::ReplicaTaken { path: wanted.path.clone(), vm: vm.name.clone() }),
        }
    }

    /// Checks the files and devices of disks that no VM has yet, against those of the pool and against each other.
    pub(super) fn check_new_drives(&self, disks: &[(usize, &DiskConfig)]) -> Result<(), Refusal> {
        // Members of release 0.2 compare only equal paths and identities on one host, and all must decide alike.
        let knows_overlaps = self.features >= FeatureLevel::KNOWN_DRIVES;
        let mut named: Vec<(DiskId, HostId, &GivenReplica)> = Vec::new();
        for &(index, disk) in disks {
            if disk.given().filter(|(_, given)| given.overwrites.is_none()).count() > 1 {
                return Err(Refusal::TwoSources { index });
            }
            for (host, given) in disk.given() {
                let taken = |vm: &str| Err(Refusal::ReplicaTaken { path: given.path.clone(), vm: vm.to_owned() });
                let has_identity = |other: &GivenReplica| given.device.is_some() && given.device == other.device;
                if named.iter().any(|(id, _, other)| *id == disk.id && has_identity(other)) {
                    return Err(Refusal::OneDevice { index, device: given.device.clone().unwrap_or_default() });
                }
                let is_equal =
                    |on, other: &GivenReplica| on == host && (other.path == given.path || has_identity(other));
                if knows_overlaps {
                    self.check_drive(Some(disk.id), host, given)?;
                } else if let Some((vm, ..)) =
                    self.given_replicas().find(|(_, of, on, other)| of.id != disk.id && is_equal(*on, other))
                {
                    return taken(&vm.name);
                }
                let is_twice = |&(_, on, other): &(DiskId, HostId, &GivenReplica)| {
                    (on == host && other.path == given.path) || (knows_overlaps && given.overlaps(host, (on, other)))
                };
                if named.iter().any(is_twice) {
                    return taken("this VM");
                }
                named.push((disk.id, host, given));
            }
        }
        Ok(())
    }

    /// Notes that a person has agreed to overwrite a file or device, as it is now. It takes the place of the one that the disk had.
    pub(super) fn overwrite_replica(
        &mut self,
        (vm, disk, host): (VmId, DiskId, HostId),
        given: GivenReplica,
    ) -> Result<Outcome, Refusal> {
        let record = &self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?.authority;
        if record.good.get(&disk).is_none_or(|good| good.contains(&host)) {
            return Err(Refusal::ReplicaIsGood);
        }
        let knows_overlaps = self.features >= FeatureLevel::KNOWN_DRIVES;
        if knows_overlaps {
            self.check_drive(Some(disk), host, &given)?;
        }
        let known = self.given_mut((vm, disk, host))?;
        if given.overwrites.is_none() || (known.path != given.path && !knows_overlaps) {
            return Err(Refusal::NoSuchDisk);
        }
        *known = given;
        Ok(Outcome::Done)
    }

    /// Notes the present path of a file or device. A command about one that was replaced meanwhile is refused.
    pub(super) fn rename_drive(
        &mut self,
        unix_ms: u64,
        (vm, disk, host): (VmId, DiskId, HostId),
        (identity, path): (&str, String),
    ) -> Result<Outcome, Refusal> {
        let known = self.given_mut((vm, disk, host))?.clone();
        if known.device.as_deref() != Some(identity) {
            return Err(Refusal::NoSuchDisk);
        }
        if known.path == path {
            return Ok(Outcome::Done);
        }
        self.check_drive(Some(disk), host, &GivenReplica { path: path.clone(), ..known.clone() })?;
        self.given_mut((vm, disk, host))?.path.clone_from(&path);
        let owner = self.given_replicas().find(|(_, of, ..)| of.id == disk);
        if let Some((vm, disk)) = owner.map(|(vm, disk, ..)| (vm.name.clone(), disk.place)) {
            let host = self.member_name(host);
            self.add_event(unix_ms, vm, EventKind::DriveRenamed { disk, host, before: known.path, path });
        }
        Ok(Outcome::Done)
    }

    fn given_mut(&mut self, (vm, disk, host): (VmId, DiskId, HostId)) -> Result<&mut GivenReplica, Refusal> {
        let deleted = self.deleted.get_mut(&vm).map(|deleted| &mut deleted.vm);
        let config = &mut self.vms.get_mut(&vm).or(deleted).ok_or(Refusal::NoSuchVm)?.config;
        let disk = config.disks.iter_mut().chain(&mut config.firmware_disk).find(|known| known.id == disk);
        match disk.and_then(|disk| disk.storages.get_mut(&host)) {
            Some(ReplicaPlace::Given(known)) => Ok(known),
            Some(ReplicaPlace::Storage(_)) | None => Err(Refusal::NoSuchDisk),
        }
    }
}
