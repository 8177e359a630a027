//! Decides what to do about a replica that is missing on this host: create it, or ask the pool for a record without it.

use std::collections::BTreeSet;

use ev_core::authority::{Authority, AuthorityChange, Power};
use ev_core::ids::{DiskId, Generation, HostId};
use ev_core::vm::{FIRMWARE_DISK_PLACE, Vm};
use ev_mirror::{Disk, DiskSpec, Initial, ReplicaOwner};
use ev_wire::am::AmConfig;

use super::{Fault, Slot, State};
use crate::{firmware, storage};

/// The first records of a VM: made (1), placed on a second host (2). Later ones come when its disks are made.
const NEW_VM_GENERATION_MAX: Generation = Generation(2);

/// The action for a disk whose replica is missing on this host.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Making {
    /// The VM is new: the replica as it lies there, or an empty one, is the disk.
    Source,
    /// The other host has the data; this one gets a copy.
    Target,
    /// The record still counts on the lost replica: first ask for a record without it.
    AskToLose,
    /// It was the only good one.
    Nothing,
}

fn making(record: &Authority, disk: DiskId, host: HostId) -> Making {
    let none = BTreeSet::new();
    let good = record.good.get(&disk).unwrap_or(&none);
    let new = record.generation <= NEW_VM_GENERATION_MAX && record.power == Power::Off && record.clean;
    match (good.contains(&host), new) {
        (true, true) => Making::Source,
        (true, false) if good.len() > 1 => Making::AskToLose,
        (true, false) => Making::Nothing,
        (false, _) => Making::Target,
    }
}

/// Whether another disk than the firmware disk was lost on this host, although the record counts on it. The storage was probably replaced by a blank
/// one. The UEFI variables were lost with it, and the VM must not get new ones in their place.
pub(super) fn has_lost_disk(slots: &[Slot], record: &Authority, host: HostId) -> bool {
    let is_lost = |slot: &Slot| {
        slot.place != FIRMWARE_DISK_PLACE
            && matches!(slot.state, State::Broken { fault: Fault::Lost, .. })
            && record.good.get(&slot.spec.disk).is_some_and(|good| good.contains(&host))
            && !slot.spec.metadata.exists()
    };
    slots.iter().any(is_lost)
}

/// The reason why a new VM gets no empty disk: the VM was created with data on this disk, and the data is gone.
fn missing_data(vm: &Vm, spec: &DiskSpec) -> Option<String> {
    let begins_with_data = vm.config.all_disks().any(|(_, disk)| disk.id == spec.disk && disk.begins_with_data);
    // A person's drive can have another path by now. If it is gone, its location says so.
    (begins_with_data && spec.owner == ReplicaOwner::Evenkeel && !spec.replica.exists()).then(|| {
        format!(
            "the VM was created with data on this disk, and {} is missing. Its storage may have been replaced: mount the earlier one. If the \
             data is lost, delete the VM (ev vm-delete {}) and create it again",
            spec.replica.display(),
            vm.name
        )
    })
}

/// Makes a missing replica as far as the record allows. `has_lost_disk`: see the function of this name.
pub(super) fn repair(slot: &mut Slot, vm: &Vm, config: &AmConfig, has_lost_disk: bool) -> Option<AuthorityChange> {
    let spec = &slot.spec;
    let has_metadata = spec.metadata.exists();
    match making(&vm.authority, spec.disk, config.host) {
        Making::Source if !has_metadata => match missing_data(vm, spec) {
            Some(why) => slot.state = State::Broken { fault: Fault::Lost, why },
            None => slot.create(config, Initial::Source),
        },
        // The VM is not new, but its firmware disk is.
        Making::Nothing
            if !has_metadata && !has_lost_disk && slot.place == FIRMWARE_DISK_PLACE && firmware::may_begin(spec) =>
        {
            slot.create(config, Initial::Source);
        }
        // Damaged or lost, and the record does not count on it: what is there is put aside for a person to look at.
        Making::Target => {
            match slot.witness.take().map_or_else(|| slot.location.target(config), |_| Ok(Initial::Target)) {
                Ok(initial) => {
                    put_aside(spec);
                    slot.create(config, initial);
                }
                Err(why) => slot.state = State::Broken { fault: Fault::Lost, why },
            }
        }
        Making::AskToLose => return Some(AuthorityChange::ReplicaLost { disk: spec.disk, host: config.host }),
        Making::Source => {}
        Making::Nothing => {
            if !has_metadata {
                let why = "the only good replica of this disk was here and its metadata is gone: is the file system of the \
                           state folder mounted?";
                slot.state = State::Broken { fault: Fault::Lost, why: why.into() };
            }
        }
    }
    None
}

impl Slot {
    fn create(&mut self, config: &AmConfig, initial: Initial) {
        let prepared = self.location.prepare(config).map_err(|error| format!("cannot make the VM's folder: {error}"));
        let created = prepared.and_then(|()| match self.place {
            FIRMWARE_DISK_PLACE => firmware::create(&self.spec, initial, config.vm.config.devices.extras.secure_boot)
                .map_err(|error| format!("{error:#}")),
            _ => {
                super::cloud_init::adapt(&config.vm, &self.spec, initial)
                    .map_err(|error| format!("cannot change the disk for cloud-init: {error}"))?;
                Disk::create(&self.spec, initial).map_err(|error| error.to_string())
            }
        });
        match created {
            Ok(()) => tracing::info!(disk = %self.spec.disk, ?initial, "the replica was created"),
            Err(error) => {
                tracing::error!(disk = %self.spec.disk, %error, "the replica can't be created on this host");
                self.state = State::Broken { fault: Fault::Lost, why: error.to_string() };
            }
        }
    }
}

/// A file or device that a person has named stays where it is.
pub(super) fn put_aside(spec: &DiskSpec) {
    let replica = (spec.owner == ReplicaOwner::Evenkeel).then_some(&spec.replica);
    for path in std::iter::once(&spec.metadata).chain(replica).filter(|path| path.exists()) {
        let aside = storage::free_name(path);
        if let Err(error) = std::fs::rename(path, &aside) {
            tracing::error!(path = %path.display(), %error, "cannot put a damaged file aside; move it away by hand");
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;
    use std::sync::Arc;
    use std::sync::mpsc::sync_channel;

    use ev_core::vm::{DiskConfig, Firmware, RemovedDisk};
    use ev_mirror::Gate;
    use ev_mirror::metadata::MetadataFile;
    use uuid::Uuid;

    use super::*;
    use crate::config::tests::sample;
    use crate::disks::Disks;

    const DISK: DiskId = DiskId(Uuid::from_u128(1));
    const HERE: HostId = ev_core::ids::MemberId(1);
    const THERE: HostId = ev_core::ids::MemberId(2);

    fn record(generation: u64, power: Power, clean: bool, good: &[HostId]) -> Authority {
        Authority {
            generation: Generation(generation),
            active: Some(HERE),
            standby: None,
            power,
            clean,
            good: [(DISK, good.iter().copied().collect())].into(),
            ..Authority::default()
        }
    }

    #[test]
    fn only_a_new_vm_gets_an_empty_disk() {
        let made = |record: &Authority| making(record, DISK, HERE);
        assert_eq!(made(&record(1, Power::Off, true, &[HERE])), Making::Source);
        assert_eq!(made(&record(2, Power::Off, true, &[HERE])), Making::Source);
        // It ran already, and its only replica is gone: an empty disk in its place would be a lie.
        assert_eq!(made(&record(3, Power::Off, true, &[HERE])), Making::Nothing);
        assert_eq!(made(&record(2, Power::On { since: Generation(2) }, false, &[HERE])), Making::Nothing);
    }

    /// The configuration of a VM with one disk, whose folders are below `outer`. The state folder is empty.
    fn config(outer: &Path, record: Authority, disk: DiskConfig) -> AmConfig {
        let [state_dir, run_dir] = ["state/web01", "run/web01"].map(|name| outer.join(name));
        for folder in [&state_dir, &run_dir] {
            std::fs::create_dir_all(folder).unwrap();
        }
        let mut config = AmConfig { state_dir, run_dir, ..sample() };
        config.vm.authority = record;
        config.vm.config.disks.push(disk);
        config
    }

    fn disks(config: &AmConfig) -> Disks {
        // Without a receiver, the disks' events are dropped.
        Disks::open(config, &config.vm, &Arc::new(Gate::new()), sync_channel(1_000).0)
    }

    #[test]
    fn an_imported_disk_whose_storage_was_replaced_before_the_first_start_does_not_become_an_empty_one() {
        let outer = tempfile::tempdir().unwrap();
        let disk = DiskConfig { begins_with_data: true, ..DiskConfig::new(0, DISK, 1 << 20) };
        let config = config(outer.path(), record(1, Power::Off, true, &[HERE]), disk);
        let (replica, image) = (config.state_dir.join("disk-0.raw"), vec![7; 1 << 20]);
        let mut disks = disks(&config);
        disks.act(&config.vm);
        assert!(!replica.exists(), "an empty disk has taken the place of the data");
        let why = disks.reports()[0].trouble.clone().unwrap();
        assert!(why.contains("disk-0.raw is missing") && why.contains("ev vm-delete web01"), "{why}");

        std::fs::write(&replica, &image).unwrap();
        disks.act(&config.vm);
        assert!(config.state_dir.join("disk-0.meta").exists(), "the data is the disk");
        assert_eq!(std::fs::read(&replica).unwrap(), image);
    }

    #[test]
    fn a_vm_whose_storage_was_replaced_by_a_blank_one_gets_no_new_uefi_variables() {
        let outer = tempfile::tempdir().unwrap();
        let mut config = config(outer.path(), record(7, Power::Off, true, &[HERE]), DiskConfig::new(0, DISK, 1 << 20));
        let firmware_disk = DiskId(Uuid::from_u128(2));
        // If this machine has no UEFI firmware, the AM can't create variables. Then any size will do.
        let size_bytes = ev_vm::firmware::variables_bytes().unwrap_or(540_672);
        config.vm.config.firmware = Firmware::Uefi;
        config.vm.config.firmware_disk = Some(DiskConfig::new(FIRMWARE_DISK_PLACE, firmware_disk, size_bytes));
        config.vm.authority.good.insert(firmware_disk, BTreeSet::from([HERE]));
        disks(&config).act(&config.vm);
        assert_eq!(std::fs::read_dir(&config.state_dir).unwrap().count(), 0);
    }

    #[test]
    fn a_new_disk_gets_its_files_only_when_those_of_a_purged_disk_in_its_place_are_deleted() {
        let outer = tempfile::tempdir().unwrap();
        let mut config = config(outer.path(), record(7, Power::Off, true, &[THERE]), DiskConfig::new(0, DISK, 1 << 20));
        let purged = DiskConfig::new(0, DiskId(Uuid::from_u128(2)), 1 << 20);
        let old = Slot::new(&config, 0, &purged).spec;
        Disk::create(&old, Initial::Source).unwrap();
        let removed =
            RemovedDisk { disk: purged, unix_ms: 0, good: BTreeSet::new(), is_purged: true, is_only_copy: false };
        config.vm.removed_disks.push(removed);
        let mut disks = disks(&config);
        // Its lock makes the deletion slow.
        let lock = MetadataFile::open(&old.metadata, (old.pool, old.vm, old.disk, old.host), old.size_bytes).unwrap();
        disks.act(&config.vm);
        drop(lock);
        let deadline = std::time::Instant::now() + ev_pace::deadline(std::time::Duration::from_secs(20));
        while disks.slots[0].disk().is_none() {
            assert!(std::time::Instant::now() < deadline, "{:?}", disks.reports());
            std::thread::sleep(std::time::Duration::from_millis(20));
            disks.act(&config.vm);
        }
        let files = std::fs::read_dir(&config.state_dir).unwrap().map(|file| file.unwrap().file_name());
        assert_eq!(files.collect::<BTreeSet<_>>(), ["disk-0.meta".into(), "disk-0.raw".into()].into());
    }

    #[test]
    fn a_lost_replica_is_copied_anew_once_the_record_does_not_count_on_it() {
        let on = Power::On { since: Generation(2) };
        assert_eq!(making(&record(7, on, false, &[HERE, THERE]), DISK, HERE), Making::AskToLose);
        assert_eq!(making(&record(8, on, false, &[THERE]), DISK, HERE), Making::Target);
        assert_eq!(making(&record(1, Power::Off, true, &[THERE]), DISK, HERE), Making::Target);
    }
}
