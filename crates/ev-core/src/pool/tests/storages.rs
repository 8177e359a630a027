//! Storages, and disks whose replicas lie on them or on files and devices that a person has named.

use std::collections::BTreeMap;

use proptest::prelude::*;
use uuid::Uuid;

use super::super::fixtures::{H1, H2, QUORUM, config, create, disk_id, place, pool, protected, upgraded, vm_id};
use super::super::*;
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::ids::{HostId, StorageId};
use crate::replica_place::{GivenReplica, ReplicaPlace, StorageFolder};
use crate::vm::{Device, DiskConfig, Level, Vm};

fn folder(id: u128, path: &str) -> StorageFolder {
    StorageFolder { id: StorageId(Uuid::from_u128(id)), path: path.to_owned() }
}

fn ask(change: StorageChange) -> Command {
    Command::Storages { change }
}

fn add(name: &str, host: HostId, folder: &StorageFolder) -> Command {
    ask(StorageChange::Add { name: name.to_owned(), host, folder: folder.clone() })
}

fn remove(name: &str, host: Option<HostId>) -> Command {
    ask(StorageChange::Remove { name: name.to_owned(), host })
}

fn given(path: &str, device: &str, overwrites: Option<&str>) -> ReplicaPlace {
    let device = Some(device.to_owned()).filter(|device| !device.is_empty());
    ReplicaPlace::Given(GivenReplica { path: path.to_owned(), device, overwrites: overwrites.map(str::to_owned) })
}

/// Creates VM `number`, whose disk lies in these places.
fn create_in<const N: usize>(number: u8, places: [(HostId, ReplicaPlace); N]) -> Command {
    let mut config = config(number);
    config.disks[0].storages = places.into();
    Command::VmCreate { id: vm_id(number), name: format!("vm{number}"), config: Box::new(config), host: H1 }
}

#[test]
fn a_storage_stays_while_a_vm_has_a_disk_there() {
    let mut state = upgraded(pool());
    let fast = folder(1, "/srv/fast");
    assert!(matches!(state.must_refuse(remove("fast", None)), Refusal::NoSuchStorage(_)));
    let on_fast = || create_in(1, [(H1, ReplicaPlace::Storage(folder(1, "/srv/fast")))]);
    assert!(matches!(state.must_refuse(on_fast()), Refusal::NoSuchStorage(_)));
    state.must(add("fast", H1, &fast));
    state.must(on_fast());
    assert!(matches!(state.must_refuse(remove("fast", None)), Refusal::StorageInUse { .. }));
    state.must(Command::VmDelete { id: vm_id(1) });
    assert!(matches!(state.must_refuse(remove("fast", Some(H1))), Refusal::StorageInUse { .. }), "it can be restored");
    state.must(Command::VmPurge { id: vm_id(1) });
    state.must(remove("fast", Some(H1)));
    assert_eq!(state.storages, BTreeMap::new());
}

#[test]
fn two_hosts_never_keep_replicas_in_one_folder() {
    let mut state = upgraded(pool());
    state.must(add("fast", H1, &folder(1, "/srv/fast")));
    for (name, host, folder) in [
        ("fast", H2, folder(1, "/mnt/same")),
        ("other", H1, folder(2, "/srv/fast")),
        ("other", H1, folder(1, "/srv/link")),
    ] {
        let refusal = state.must_refuse(add(name, host, &folder));
        assert!(matches!(refusal, Refusal::FolderTaken { .. }), "{refusal:?}");
    }
    state.must(add("fast", H2, &folder(2, "/srv/fast")));
    assert_eq!(state.must_refuse(add("big", QUORUM, &folder(3, "/x"))), Refusal::NoSuchMember);
    let default = add(DEFAULT_STORAGE, H1, &folder(3, "/x"));
    assert!(matches!(state.must_refuse(default), Refusal::NameTaken(_)));
}

#[test]
fn a_storage_that_is_mounted_elsewhere_takes_its_disks_along() {
    let mut state = upgraded(pool());
    state.must(add("fast", H1, &folder(1, "/srv/fast")));
    state.must(create_in(1, [(H1, ReplicaPlace::Storage(folder(1, "/srv/fast")))]));
    let moved = folder(1, "/mnt/fast");
    state.must(add("fast", H1, &moved));
    assert_eq!(state.vm(1).config.disks[0].storages[&H1], ReplicaPlace::Storage(moved));
}

#[test]
fn replicas_do_not_count_in_another_folder_and_the_last_ones_are_not_given_up() {
    let mut state = upgraded(pool());
    state.must(add("fast", H2, &folder(1, "/srv/fast")));
    state.must(create_in(1, [(H2, ReplicaPlace::Storage(folder(1, "/srv/fast")))]));
    state.must(place(1, Level::Component, &[H1, H2]));
    let good = |host| AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host };
    state.must(state.change(1, good(H2)));
    let empty = folder(2, "/srv/fast");
    state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
    assert!(matches!(state.must_refuse(add("fast", H2, &empty)), Refusal::OnlyCopyOnStorage { .. }));
    state.must(state.change(1, good(H1)));
    state.must(add("fast", H2, &empty));
    assert_eq!(state.record(1).good[&disk_id(1, 0)], [H1].into());
    assert_eq!(state.vm(1).config.disks[0].storages[&H2], ReplicaPlace::Storage(empty));
}

#[test]
fn only_vms_with_a_disk_in_a_folder_that_was_set_back_are_copied_to() {
    let mut state = upgraded(protected());
    state.must(add("fast", H2, &folder(1, "/srv/fast")));
    state.must(create_in(2, [(H2, ReplicaPlace::Storage(folder(1, "/srv/fast")))]));
    state.must(place(2, Level::Component, &[H1, H2]));
    state.must(state.change(2, AuthorityChange::ReplicaGood { disk: disk_id(2, 0), host: H2 }));
    let id = StorageId(Uuid::from_u128(1));
    for (mark, known) in [(5, 5), (3, 5)] {
        let marks = [(id, mark), (StorageId(Uuid::from_u128(9)), 1)].into();
        state.must(ask(StorageChange::Marks { host: H2, marks }));
        assert_eq!(state.folder_mark(id), known);
    }
    assert_eq!(state.folder_marks.len(), 1, "nobody knows the other folder");
    state.must(ask(StorageChange::SetBack { host: H2, folder: id }));
    assert_eq!(state.record(1).good[&disk_id(1, 0)], [H1, H2].into());
    assert_eq!(state.record(2).good[&disk_id(2, 0)], [H1].into());
}

#[test]
fn a_disk_that_existed_before_is_used_only_where_its_data_is_and_by_one_vm() {
    let mut state = upgraded(pool());
    let refusal = state.must_refuse(create_in(1, [(H2, given("/dev/vg0/a", "lvm-a", None))]));
    assert!(matches!(refusal, Refusal::SourceElsewhere { index: 0, .. }), "{refusal:?}");
    let two = [(H1, given("/dev/vg0/a", "", None)), (H2, given("/dev/vg0/a", "", None))];
    assert_eq!(state.must_refuse(create_in(1, two)), Refusal::TwoSources { index: 0 });
    state.must(create_in(1, [(H1, given("/dev/vg0/a", "lvm-a", None))]));
    assert_eq!(state.record(1).good[&disk_id(1, 0)], [H1].into());
    for again in [given("/dev/vg0/a", "", None), given("/dev/dm-1", "lvm-a", None)] {
        let refusal = state.must_refuse(create_in(2, [(H1, again)]));
        assert!(matches!(refusal, Refusal::ReplicaTaken { .. }), "{refusal:?}");
    }
}

#[test]
fn a_disk_with_data_can_be_added_and_is_free_again_when_it_was_removed() {
    let mut state = upgraded(protected());
    let disk = |id, place| {
        let storages = [(H1, given("/dev/vg0/data", "lvm-data", None))].into();
        DiskConfig { storages, ..DiskConfig::new(place, id, 512) }
    };
    let (first, second) = (disk_id(1, 8), disk_id(1, 9));
    assert!(disk(first, 1).begins_on(H1) && !disk(first, 1).begins_on(H2), "the other host gets a copy");
    let change = |change| Command::VmHardware { id: vm_id(1), change };
    let add = |disk| change(HardwareChange::AddDisk { disk, good: [H1].into() });
    state.must(add(disk(first, 1)));
    assert!(matches!(state.must_refuse(add(disk(second, 2))), Refusal::ReplicaTaken { .. }));
    state.must(change(HardwareChange::Remove { device: Device::Disk(first), released: None }));
    state.must(add(disk(second, 2)));
}

#[test]
fn a_removed_disk_of_a_person_can_be_restored_from_the_other_host_s_replica() {
    let change = |change| Command::VmHardware { id: vm_id(1), change };
    let id = disk_id(1, 8);
    let removed = |places: &[HostId]| {
        let mut state = upgraded(protected());
        let place = |host: &HostId| (*host, given("/dev/sda", &format!("wwn-{host}"), (*host == H2).then_some("hash")));
        let disk = DiskConfig { storages: places.iter().map(place).collect(), ..DiskConfig::new(1, id, 512) };
        state.must(change(HardwareChange::AddDisk { disk, good: [H1, H2].into() }));
        state.must(change(HardwareChange::Remove { device: Device::Disk(id), released: None }));
        state
    };
    assert!(removed(&[H1, H2]).vm(1).removed_disks[0].is_purged, "the person has both replicas");
    let mut state = removed(&[H1]);
    assert!(!state.vm(1).removed_disks[0].is_purged, "the person's drive can be lost");
    state.start(1, H2, true);
    state.must(change(HardwareChange::RestoreDisk { disk: id }));
    assert_eq!(state.vm(1).authority.good[&id], [H2].into(), "the person can have changed the drive");
}

#[test]
fn a_storage_stays_while_a_removed_disk_there_can_be_restored() {
    let mut state = upgraded(protected());
    state.must(add("fast", H1, &folder(1, "/srv/fast")));
    let storages = [(H1, ReplicaPlace::Storage(folder(1, "/srv/fast")))].into();
    let disk = DiskConfig { storages, ..DiskConfig::new(1, disk_id(1, 9), 512) };
    let change = |change| Command::VmHardware { id: vm_id(1), change };
    state.must(change(HardwareChange::AddDisk { disk, good: [H1, H2].into() }));
    state.must(change(HardwareChange::Remove { device: Device::Disk(disk_id(1, 9)), released: None }));
    assert!(matches!(state.must_refuse(remove("fast", None)), Refusal::StorageInUse { .. }));
    state.must(change(HardwareChange::PurgeDisk { disk: disk_id(1, 9) }));
    state.must(remove("fast", None));
}

#[test]
fn a_mirror_on_one_device_is_refused() {
    let mut state = upgraded(pool());
    let places = |there: &str| [(H1, given("/dev/sda", "wwn-1", None)), (H2, given("/dev/sdb", there, Some("hash")))];
    let refusal = state.must_refuse(create_in(1, places("wwn-1")));
    assert!(matches!(refusal, Refusal::OneDevice { .. }), "{refusal:?}");
    state.must(create_in(1, places("wwn-2")));
}

#[test]
fn a_replica_that_counts_is_never_overwritten() {
    let mut state = upgraded(pool());
    let places = [(H1, given("/dev/sda", "wwn-1", None)), (H2, given("/dev/sdb", "wwn-2", Some("old")))];
    state.must(create_in(1, places));
    let overwrite = |host, path: &str| {
        let ReplicaPlace::Given(given) = given(path, "wwn-3", Some("new")) else { unreachable!("it is given") };
        ask(StorageChange::Overwrite { vm: vm_id(1), disk: disk_id(1, 0), host, given })
    };
    assert_eq!(state.must_refuse(overwrite(H1, "/dev/sda")), Refusal::ReplicaIsGood);
    let mut older = state.clone();
    older.features = FeatureLevel(9);
    assert_eq!(older.must_refuse(overwrite(H2, "/dev/sdc")), Refusal::NoSuchDisk);
    for path in ["/dev/sdb", "/dev/sdc"] {
        state.must(overwrite(H2, path));
        assert_eq!(state.vm(1).config.disks[0].storages[&H2], given(path, "wwn-3", Some("new")));
    }
}

fn overwrite(vm: u8, host: HostId, path: &str, identity: &str) -> Command {
    let ReplicaPlace::Given(given) = given(path, identity, Some("agreed")) else { unreachable!("it is given") };
    ask(StorageChange::Overwrite { vm: vm_id(vm), disk: disk_id(vm, 0), host, given })
}

fn rename(vm: u8, host: HostId, path: &str, identity: &str) -> Command {
    let (identity, path) = (identity.to_owned(), path.to_owned());
    ask(StorageChange::Rename { vm: vm_id(vm), disk: disk_id(vm, 0), host, identity, path })
}

#[test]
fn after_drives_swap_their_names_no_vm_overwrites_the_drive_of_another_one() {
    let mut state = upgraded(pool());
    state.must(create_in(1, [(H2, given("/dev/sdb", "naa.a", Some("old")))]));
    state.must(create_in(2, [(H2, given("/dev/sdc", "naa.b", Some("old")))]));
    let taken = Refusal::ReplicaTaken { path: "/dev/sdb".to_owned(), vm: "vm2".to_owned() };
    assert_eq!(state.must_refuse(overwrite(1, H2, "/dev/sdb", "naa.b")), taken);
    assert_eq!(state.must_refuse(rename(1, H2, "/dev/sdb", "naa.b")), Refusal::NoSuchDisk);
    state.must(rename(1, H2, "/dev/sdc", "naa.a"));
    assert!(state.events.back().unwrap().text.contains("its drive on h2 is now /dev/sdc"));
    assert_eq!(state.vm(1).config.disks[0].storages[&H2], given("/dev/sdc", "naa.a", Some("old")));
    state.must(Command::VmDelete { id: vm_id(2) });
    state.must(rename(2, H2, "/dev/sdb", "naa.b"));
    assert_eq!(state.must_refuse(overwrite(1, H2, "/dev/sdb", "naa.b")), taken);
}

/// Paths and identities, each with the sectors that it covers. The `naa` drives are seen from both hosts.
const PLACES: [(&str, &str, std::ops::Range<u8>); 9] = [
    ("/dev/sdb", "naa.a", 0..2),
    ("/dev/sdc", "naa.a", 0..2),
    ("/dev/sdb1", "naa.a, partition 1", 0..1),
    ("/dev/sdb2", "naa.a, partition 12", 1..2),
    ("/dev/sdb", "naa.b", 2..3),
    ("/dev/vda", "serial (host 2)", 3..5),
    ("/dev/vda1", "serial, partition 1 (host 2)", 3..4),
    ("/srv/a.raw", "file 7, made at 5 ns (host 2)", 5..6),
    ("/dev/loop0", "/srv/a.raw (host 2)", 5..6),
];

fn sectors(given: &GivenReplica) -> std::ops::Range<u8> {
    PLACES.into_iter().find(|place| given.device.as_deref() == Some(place.1)).unwrap().2
}

proptest! {
    #[test]
    fn a_drive_is_refused_exactly_if_another_replica_has_one_of_its_sectors(
        steps in prop::collection::vec((1..4_u8, 0..PLACES.len(), any::<bool>()), 1..12),
    ) {
        let mut state = upgraded(pool());
        for (vm, place, is_shared) in steps {
            let (path, identity, wanted) = PLACES[place].clone();
            let is_new = !state.vms.contains_key(&vm_id(vm));
            let host = if is_new && is_shared && identity.starts_with("naa") { H1 } else { H2 };
            if !is_new && !state.vm(vm).config.disks[0].storages.contains_key(&H2) {
                continue;
            }
            let is_free = state.given_replicas().filter(|(of, ..)| of.id != vm_id(vm)).all(|(.., given)| {
                sectors(given).all(|sector| !wanted.contains(&sector))
            });
            let agreed = (host == H2).then_some("old");
            let command =
                if is_new { create_in(vm, [(host, given(path, identity, agreed))]) } else { overwrite(vm, host, path, identity) };
            let outcome = state.run(command);
            prop_assert_eq!(!matches!(outcome, Outcome::Refused(_)), is_free, "{} {:?}", identity, outcome);
        }
    }
}

#[test]
fn a_removed_host_takes_its_folders_along() {
    let mut state = upgraded(pool());
    state.must(add("fast", H1, &folder(1, "/srv/fast")));
    state.must(add("fast", H2, &folder(2, "/srv/fast")));
    state.must(Command::MemberRemove { id: H2 });
    assert_eq!(state.storages["fast"].folders.keys().copied().collect::<Vec<_>>(), [H1]);
}

#[test]
fn a_pool_with_an_older_member_takes_no_disks_on_storages() {
    let mut state = pool();
    state.must(create(1));
    assert!(matches!(state.must_refuse(add("fast", H1, &folder(1, "/srv/fast"))), Refusal::NeedsUpgrade { .. }));
}

#[test]
fn the_last_replica_of_a_removed_disk_is_kept_after_the_other_host_has_left_and_returned() {
    let mut state = upgraded(protected());
    let (id, disk) = (vm_id(1), disk_id(1, 9));
    let change = |change| Command::VmHardware { id, change };
    state.must(change(HardwareChange::AddDisk { disk: DiskConfig::new(1, disk, 512), good: [H1, H2].into() }));
    state.must(change(HardwareChange::Remove { device: Device::Disk(disk), released: None }));
    state.must(Command::VmPlace { id, level: Level::Unprotected, hosts: [H1].into() });
    state.must(Command::VmPlace { id, level: Level::Component, hosts: [H1, H2].into() });
    // The second host has deleted its files meanwhile, and gets a copy only of the disks that the VM has.
    let on_second = Vm { hosts: [H2].into(), ..state.vm(1).clone() };
    assert!(on_second.keeps_removed_disk_on(H1));
}
