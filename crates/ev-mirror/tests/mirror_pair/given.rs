//! Replicas on files and block devices that a person has named. Loop devices need root.

use std::io::ErrorKind;
use std::path::PathBuf;
use std::process::Command;

use ev_mirror::{Disk, Initial, ReplicaOwner};
use ev_storage::alone;

use super::client::Client;
use super::pair::Pair;
use super::{MIB, pattern};

/// Size of the disk.
const BYTES: u64 = 32 * MIB;

/// A loop device on a file of its own. Dropped, it is detached.
struct LoopDevice {
    path: PathBuf,
    _file: tempfile::NamedTempFile,
}

impl LoopDevice {
    fn new() -> Self {
        let file = tempfile::NamedTempFile::new().unwrap();
        file.as_file().set_len(BYTES).unwrap();
        let output = Command::new("losetup").args(["--find", "--show"]).arg(file.path()).output().unwrap();
        assert!(output.status.success(), "root and a loop device are needed: {output:?}");
        Self { path: String::from_utf8(output.stdout).unwrap().trim().into(), _file: file }
    }
}

impl Drop for LoopDevice {
    fn drop(&mut self) {
        let _ = Command::new("losetup").arg("--detach").arg(&self.path).status();
    }
}

/// A new disk whose replica on `B` is this file or device.
pub fn pair_with(replica: PathBuf, initial: Initial) -> Pair {
    let mut pair = Pair::new(BYTES);
    std::fs::remove_file(&pair.b.spec.metadata).unwrap();
    std::fs::remove_file(&pair.b.spec.replica).unwrap();
    (pair.b.spec.replica, pair.b.spec.owner) = (replica, ReplicaOwner::Person);
    Disk::create(&pair.b.spec, initial).unwrap();
    pair
}

#[test]
fn a_replica_on_a_block_device_is_kept_in_step_and_no_other_program_can_use_the_device() {
    let device = LoopDevice::new();
    let pair = pair_with(device.path.clone(), Initial::Target).into_step();
    let mut client = Client::connect(&pair.a.socket());
    client.write(5 * MIB, &pattern(1, 64 << 10));
    assert_eq!(alone::open(&device.path).unwrap_err().kind(), ErrorKind::ResourceBusy);
    let disk = pair.close_and_compare();
    assert!(disk[5 << 20..][..64 << 10] == pattern(1, 64 << 10));
    alone::open(&device.path).unwrap();
}

#[test]
fn data_that_a_copy_overwrites_can_be_restored_until_the_copy_has_ended() {
    is_restored(Initial::Overwritten);
}

#[test]
fn so_can_data_in_a_file_that_seemed_blank() {
    is_restored(Initial::SeemsBlank);
}

fn is_restored(initial: Initial) {
    let file = tempfile::NamedTempFile::new().unwrap();
    let old = pattern(7, usize::try_from(BYTES).unwrap());
    std::fs::write(file.path(), &old).unwrap();
    let mut pair = pair_with(file.path().to_owned(), initial);
    std::fs::write(&pair.a.spec.replica, pattern(9, old.len())).unwrap();
    pair.a.spec.copy_rate_limit = Some(4 * MIB);
    pair.a.open();
    pair.commit();
    pair.until_confirmed();
    pair.b.open();
    pair.commit();
    pair.connect();
    pair.until_copy_half_way(&old);
    pair.cut();
    pair.a.kill();
    pair.b.kill();
    assert!(pair.b.bytes() != old);
    assert!(Disk::give_back(&pair.b.spec).unwrap());
    assert!(pair.b.bytes() == old);
    assert!(!Disk::give_back(&pair.b.spec).unwrap(), "it is a person's again");
    assert!(!pair.b.spec.undo_paths().file.exists());
}

#[test]
fn after_the_copy_nothing_is_left_of_what_it_has_overwritten() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), pattern(7, usize::try_from(BYTES).unwrap())).unwrap();
    let pair = pair_with(file.path().to_owned(), Initial::Overwritten).into_step();
    assert!(!pair.b.spec.undo_paths().file.exists());
    pair.close_and_compare();
}

#[test]
fn a_drive_is_found_under_another_name_and_the_drive_with_its_old_name_is_left_alone() {
    let (own, foreign, folder) = (LoopDevice::new(), LoopDevice::new(), tempfile::tempdir().unwrap());
    let name = folder.path().join("sdb");
    std::os::unix::fs::symlink(&own.path, &name).unwrap();
    let mut pair = pair_with(name.clone(), Initial::Target);
    pair.b.spec.device = ev_storage::device::name(&name, pair.b.spec.host).unwrap();
    std::fs::remove_file(&name).and_then(|()| std::os::unix::fs::symlink(&foreign.path, &name)).unwrap();
    let pair = pair.into_step();
    Client::connect(&pair.a.socket()).write(0, &pattern(1, 4096));
    assert!(std::fs::read(&own.path).unwrap()[..4096] == pattern(1, 4096));
    assert!(std::fs::read(&foreign.path).unwrap().iter().all(|byte| *byte == 0));
}
