//! The last good copy of a disk or a snapshot stays, also when the pool state names another one.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_api::vm::{DeletedVmView, VmView};
use ev_lab::{DiskKind, RepairKind};
use ev_tests::{Pool, Protected, TestLab, eventually};

use crate::snapshots::{copy, snapshots};

const LIMIT: Duration = Duration::from_secs(120);
/// A host that may delete files does so within this time.
const DELETION: Duration = Duration::from_secs(8);

pub fn replica(lab: &TestLab, host: &str, vm: &VmView) -> PathBuf {
    lab.plan().state_dir(lab.plan().node(host).expect("a host")).join(format!("vms/{}/disk-0.raw", vm.uuid))
}

fn wait_until_deleted(path: &Path) {
    eventually("the file to be deleted", LIMIT, || if path.exists() { Err("it is there") } else { Ok(()) });
}

/// A VM at Level 2 that is off, and was created on h1.
fn protected_vm(pool: Pool<'_>, more: &[&str]) -> VmView {
    pool.ok("h1", &[&["vm-create", "db", "--memory", "64", "--host", "h1"], more].concat());
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--wait"]);
    pool.vm("h1", "db")
}

#[test]
fn a_vm_whose_drive_has_not_returned_keeps_the_other_host_when_its_protection_ends() {
    let lab = TestLab::up(2, 1);
    let (pool, fast) = (Pool::create(&lab), lab.further("h1", "fast"));
    fs::create_dir(&fast).unwrap();
    pool.ok("h1", &["storage-add", "fast", "--path", &fast.display().to_string(), "--host", "h1"]);
    let vm = protected_vm(pool, &["--disk", "64M", "--storage", "fast"]);
    pool.ok("h1", &["pool-set", "--keep-deleted", "0"]);
    lab.kill_and_unmount("h1", &fast);
    lab.start("h1").unwrap();
    eventually("an alert that names the storage", LIMIT, || {
        let alerts = pool.ev("h1", &["alert-list"]).map_err(|failure| failure.to_string())?;
        if alerts.contains("not mounted") { Ok(()) } else { Err(alerts) }
    });
    pool.ok("h2", &["vm-unprotect", "db"]);
    std::thread::sleep(DELETION);
    assert_eq!(pool.vm("h2", "db").hosts, ["h2"]);
    assert!(replica(&lab, "h2", &vm).exists());
}

#[test]
fn a_host_deletes_its_replica_only_when_the_time_is_over_and_the_other_host_has_opened_its_own() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let kept = replica(&lab, "h2", &protected_vm(pool, &["--disk", "64M"]));
    pool.ok("h1", &["vm-unprotect", "db"]);
    std::thread::sleep(DELETION);
    assert!(kept.exists(), "it is kept for a day");
    lab.kill("h1").unwrap();
    std::thread::sleep(DELETION);
    eventually("a pool master", LIMIT, || pool.ev("h2", &["pool-set", "--keep-deleted", "0"]));
    std::thread::sleep(DELETION);
    assert!(kept.exists(), "h1 may be lost for good");
    lab.start("h1").unwrap();
    wait_until_deleted(&kept);
}

#[test]
fn a_lost_or_damaged_copy_of_a_snapshot_is_fetched_again_and_survives_the_end_of_the_other_host() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny_on(&lab, "h1");
    let pool = protected.pool;
    pool.ok("h1", &["pool-set", "--keep-deleted", "0"]);
    let vm = protected.in_sync("h1");
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "monday", "--wait"]);
    let listed_on = |hosts: &[&str]| {
        eventually("the hosts that have the snapshot", LIMIT, || {
            let listed = snapshots(pool, "tiny").pop().expect("it is listed");
            if listed.hosts == hosts { Ok(listed) } else { Err(format!("{listed:?}")) }
        })
    };
    let snapshot = listed_on(&["h1", "h2"]);
    let [first, second] = ["h1", "h2"].map(|host| copy(&lab, host, &vm, &snapshot, 0));
    let content = fs::read(&first).unwrap();
    let is_fetched = |path: &Path| {
        eventually("the copy to be fetched", LIMIT, || match fs::metadata(path) {
            Ok(found) if usize::try_from(found.len()) == Ok(content.len()) => Ok(()),
            found => Err(format!("{found:?}")),
        });
        assert!(fs::read(path).unwrap() == content, "the copies differ");
        listed_on(&["h1", "h2"]);
    };
    lab.fail_disk("h2", DiskKind::Storage).unwrap();
    load.wait_for_more(50, LIMIT);
    load.stop();
    lab.repair_disk("h2", DiskKind::Storage, RepairKind::Blank).unwrap();
    is_fetched(&second);
    fs::File::options().write(true).open(&first).and_then(|file| file.set_len(1 << 20)).unwrap();
    is_fetched(&first);
    assert!(pool.ok("h1", &["event-list"]).contains("lacks copies of snapshots"));
    protected.in_sync("h1");
    pool.ok("h1", &["vm-move", "tiny"]);
    protected.in_sync("h1");
    pool.ok("h1", &["vm-unprotect", "tiny"]);
    wait_until_deleted(&replica(&lab, "h1", &vm));
    listed_on(&["h2"]);
    assert!(fs::read(&second).unwrap() == content);
    pool.ok("h1", &["snapshot-clone", "tiny", "monday", "again", "--wait"]);
}

#[test]
fn a_persons_outdated_file_is_given_back_only_by_force_and_the_newest_data_stays() {
    let lab = TestLab::up(2, 1);
    let (pool, own) = (Pool::create(&lab), lab.further("h1", "db.raw"));
    fs::write(&own, vec![7; 8 << 20]).unwrap();
    let place = format!("h1:{}", own.display());
    pool.ok("h1", &["pool-set", "--keep-deleted", "0"]);
    pool.ok("h1", &["vm-create", "db", "--memory", "64", "--existing-disk", &place]);
    pool.ok("h1", &["vm-start", "db", "--wait"]);
    pool.ok("h1", &["vm-move", "db"]);
    let vm = pool.wait_vm("h1", "db", "the end of the move", LIMIT, |vm| vm.hosts == ["h2"]);
    pool.ok("h1", &["vm-force-off", "db", "--wait"]);
    wait_until_deleted(replica(&lab, "h1", &vm).parent().unwrap());
    let stays = || {
        std::thread::sleep(DELETION);
        assert!(replica(&lab, "h2", &vm).exists());
    };
    for command in [&["disk-remove", "db", "0", "--yes"][..], &["vm-delete", "db", "--yes"]] {
        let refusal = pool.ev("h1", command).expect_err("the file is out of date").message;
        assert!(refusal.contains(&format!("{place} lacks the newest data")), "{refusal}");
    }
    pool.ok("h1", &["vm-delete", "db", "--force", "--yes"]);
    stays();
    assert_eq!(pool.json::<Vec<DeletedVmView>>("h1", &["vm-list", "--deleted"]).len(), 1);
    pool.ok("h1", &["vm-restore", "db"]);
    pool.ok("h1", &["disk-remove", "db", "0", "--force", "--yes"]);
    stays();
    pool.ok("h1", &["disk-restore", "db", "0"]);

    // What the refusal advises.
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--host", "h1", "--overwrite", &place, "--wait"]);
    pool.ok("h1", &["vm-delete", "db", "--yes"]);
    wait_until_deleted(&replica(&lab, "h2", &vm));
}

#[test]
fn a_persons_file_that_was_changed_after_the_protection_had_ended_is_copied_anew() {
    let lab = TestLab::up(2, 1);
    let (pool, own) = (Pool::create(&lab), lab.further("h2", "db.raw"));
    fs::write(&own, vec![0; 8 << 20]).unwrap();
    let place = format!("h2:{}", own.display());
    protected_vm(pool, &["--disk", "8M", "--replica", &place]);
    pool.ok("h1", &["vm-unprotect", "db"]);
    std::thread::sleep(DELETION);
    fs::write(&own, vec![7; 8 << 20]).unwrap();
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--overwrite", &place, "--wait"]);
    assert!(fs::read(&own).unwrap() == vec![0; 8 << 20], "the replicas differ");
}

#[test]
fn a_return_to_a_damaged_snapshot_leaves_the_vm_as_it_was() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "db", "--memory", "64", "--disk", "64M"]);
    eventually("the disk", LIMIT, || pool.ev("h1", &["vm-snapshot", "db", "--name", "monday", "--wait"]));
    let damaged = copy(&lab, "h1", &pool.vm("h1", "db"), &snapshots(pool, "db")[0], 0);
    fs::File::options().write(true).open(damaged).and_then(|file| file.set_len(1 << 20)).unwrap();
    let refusal = pool.ev("h1", &["snapshot-revert", "db", "monday", "--wait"]).expect_err("it is damaged").message;
    assert!(refusal.contains("the disks are unchanged"), "{refusal}");
    pool.ok("h1", &["vm-start", "db", "--wait"]);
    pool.ok("h1", &["snapshot-delete", "db", "monday", "--yes"]);
}

#[test]
fn a_persons_files_stay_replicas_when_the_drives_with_their_metadata_are_replaced() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let places = ["h1", "h2"].map(|host| {
        fs::write(lab.further(host, "db.raw"), vec![u8::from(host == "h1"); 8 << 20]).unwrap();
        format!("{host}:{}", lab.further(host, "db.raw").display())
    });
    let vm = protected_vm(pool, &["--existing-disk", &places[0], "--replica", &places[1]]);
    pool.ok("h1", &["vm-start", "db", "--wait"]);
    for host in ["h2", "h1"] {
        lab.fail_disk(host, DiskKind::Storage).unwrap();
        lab.repair_disk(host, DiskKind::Storage, RepairKind::Blank).unwrap();
        eventually("new metadata, and two good replicas", LIMIT, || {
            let (has_metadata, now) = (replica(&lab, host, &vm).with_extension("meta").exists(), pool.vm("h1", "db"));
            if has_metadata && now.disks[0].in_sync { Ok(()) } else { Err(format!("{has_metadata}: {:?}", now.disks)) }
        });
    }
    assert!(["h1", "h2"].iter().all(|host| fs::read(lab.further(host, "db.raw")).unwrap() == vec![1; 8 << 20]));
}

#[test]
fn a_file_that_is_deleted_or_replaced_while_it_is_open_is_an_alert_whose_advice_saves_the_data() {
    let lab = TestLab::up(2, 1);
    let (pool, own, data) = (Pool::create(&lab), lab.further("h1", "db.raw"), vec![7; 8 << 20]);
    fs::write(&own, &data).unwrap();
    pool.ok("h1", &["vm-import", "web", own.to_str().unwrap(), "--memory", "64", "--host", "h1"]);
    pool.ok("h1", &["vm-create", "db", "--memory", "64", "--existing-disk", &format!("h1:{}", own.display())]);
    for (vm, file) in [("web", replica(&lab, "h1", &pool.vm("h1", "web"))), ("db", own)] {
        pool.ok("h1", &["vm-start", vm, "--wait"]);
        fs::remove_file(&file).unwrap();
        if vm == "db" {
            fs::write(&file, vec![8; data.len()]).unwrap();
        }
        eventually("the alert", Duration::from_secs(30), || {
            let alerts = pool.ok("h1", &["alert-list", "--output", "json"]);
            alerts.contains(&format!("{} was deleted or replaced", file.display())).then_some(()).ok_or(alerts)
        });
        let saved = format!("{vm}-saved");
        pool.ok("h1", &["vm-force-off", vm, "--wait"]);
        pool.ok("h1", &["vm-snapshot", vm, "--name", "last", "--wait"]);
        pool.ok("h1", &["snapshot-clone", vm, "last", &saved, "--wait"]);
        assert!(fs::read(replica(&lab, "h1", &pool.vm("h1", &saved))).unwrap() == data);
    }
}

#[test]
fn the_advice_for_a_deleted_file_of_a_mirrored_disk_brings_both_replicas_back() {
    let lab = TestLab::up(2, 1);
    let (pool, file, data) = (Pool::create(&lab), lab.further("h1", "db.raw"), vec![7; 8 << 20]);
    fs::write(&file, &data).unwrap();
    pool.ok("h1", &["vm-import", "db", file.to_str().unwrap(), "--memory", "64", "--host", "h1"]);
    pool.ok("h1", &["vm-protect", "db", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "db", "--wait"]);
    let replicas = ["h1", "h2"].map(|host| replica(&lab, host, &pool.vm("h1", "db")));
    fs::remove_file(&replicas[0]).unwrap();
    eventually("the alert", Duration::from_secs(30), || {
        let alerts = pool.ok("h1", &["alert-list", "--output", "json"]);
        alerts.contains("move the VM there, and restart this host").then_some(()).ok_or(alerts)
    });
    pool.ok("h1", &["vm-move", "db"]);
    lab.kill("h1").unwrap();
    lab.start("h1").unwrap();
    eventually("two whole replicas", LIMIT, || {
        let whole = replicas.each_ref().map(|replica| fs::read(replica).is_ok_and(|read| read == data));
        if whole == [true; 2] { Ok(()) } else { Err(format!("{whole:?}")) }
    });
}
