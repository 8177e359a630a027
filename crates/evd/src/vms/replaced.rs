//! Notices that a person has replaced a file or device in which a VM has a replica.
//!
//! The replica's metadata says which of its blocks lack the newest data. That is wrong for the file or device that is there now. With this metadata, only a
//! few blocks would be copied to it, and the replica would be taken for up to date. `ev-am` can't notice this if it did not run meanwhile.

use std::io;
use std::path::{Path, PathBuf};

use ev_core::ids::{DiskId, HostId};
use ev_core::vm::VmConfig;
use ev_storage::durable;
use ev_wire::am::AmConfig;

use crate::stores::files;

/// Puts aside the metadata of replaced replicas, before `am.json` in the VM's folder names the new files and devices. `ev-am` then copies the whole disk.
///
/// # Errors
/// The storage fails.
pub fn put_metadata_aside(folder: &Path, new: &AmConfig) -> io::Result<()> {
    let Some(old) = files::last_config(folder) else { return Ok(()) };
    let replaced = replaced(&old.vm.config, &new.vm.config, new.host);
    for place in &replaced {
        tracing::info!(vm = %new.vm.name, disk = place, "the file or device of this disk was replaced: the whole disk is copied to it");
        forget_device(folder, *place)?;
    }
    Ok(())
}

/// Puts aside the metadata of all files and devices that people get back. They can change them from now on.
///
/// # Errors
/// The storage fails.
pub fn forget_given(folder: &Path, config: &AmConfig) -> io::Result<()> {
    let mut given = config.vm.config.all_disks().filter(|(_, disk)| disk.given().any(|(on, _)| on == config.host));
    given.try_for_each(|(place, _)| forget_device(folder, place))
}

/// The undo file has old data of the earlier drive, which must never be written to the new one.
fn forget_device(folder: &Path, place: usize) -> io::Result<()> {
    durable::put_aside(&undo_file(folder, place))?;
    durable::put_aside(&files::metadata(folder, place))?;
    durable::sync_folder(folder)
}

/// The file that keeps what a copy has overwritten on a person's file or device.
pub fn undo_file(folder: &Path, place: usize) -> PathBuf {
    files::replica(folder, place).with_added_extension("undo")
}

/// The places of the disks for which a person has named another file or device on this host.
fn replaced(old: &VmConfig, new: &VmConfig, host: HostId) -> Vec<usize> {
    let given = |config: &VmConfig, id: DiskId| {
        let (_, disk) = config.all_disks().find(|(_, disk)| disk.id == id)?;
        disk.given().find(|(on, _)| *on == host).map(|(_, given)| given.clone())
    };
    let is_replaced = |id: DiskId| {
        let both = given(old, id).zip(given(new, id));
        both.is_some_and(|(before, now)| before.device != now.device)
    };
    new.all_disks().filter(|(_, disk)| is_replaced(disk.id)).map(|(place, _)| place).collect()
}

#[cfg(test)]
mod tests {
    use ev_core::ids::MemberId;
    use ev_core::replica_place::{GivenReplica, ReplicaPlace};
    use ev_core::vm::{Boot, Devices, DiskConfig, Firmware, GuestSystem};
    use uuid::Uuid;

    use super::*;

    /// A VM whose second disk is on this device of the host 1.
    fn with_device(device: &str) -> VmConfig {
        let mut disk = DiskConfig::new(1, DiskId(Uuid::from_u128(2)), 512);
        let given = GivenReplica { path: "/dev/vg0/db".to_owned(), device: Some(device.to_owned()), overwrites: None };
        disk.storages.insert(MemberId(1), ReplicaPlace::Given(given));
        VmConfig {
            vcpus: 1,
            memory_mib: 64,
            firmware: Firmware::Bios,
            firmware_disk: None,
            machine: "pc-q35-7.2".to_owned(),
            cpu_model: "qemu64".to_owned(),
            boot: Boot::Disk,
            disks: vec![DiskConfig::new(0, DiskId(Uuid::from_u128(1)), 512), disk],
            nics: Vec::new(),
            start_order: 0,
            system: GuestSystem::Linux,
            devices: Devices::default(),
            agent_port: false,
        }
    }

    #[test]
    fn a_device_that_was_replaced_while_no_manager_ran_is_noticed_on_its_host_only() {
        let (old, new) = (with_device("LVM-old"), with_device("LVM-new"));
        assert_eq!(replaced(&old, &new, MemberId(1)), [1]);
        assert!(replaced(&old, &new, MemberId(2)).is_empty());
        assert!(replaced(&old, &old, MemberId(1)).is_empty());
    }

    #[test]
    fn the_old_data_of_a_replaced_drive_is_put_aside_with_its_metadata() {
        let folder = tempfile::tempdir().unwrap();
        for name in ["disk-1.meta", "disk-1.raw.undo"] {
            std::fs::write(folder.path().join(name), name).unwrap();
        }
        forget_device(folder.path(), 1).unwrap();
        let mut names: Vec<_> =
            std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
        names.sort();
        assert_eq!(names, ["disk-1.meta.damaged-1", "disk-1.raw.undo.damaged-1"]);
    }
}
