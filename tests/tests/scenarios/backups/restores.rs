//! Restores over a VM on bad days. The VMs have no guests: the tests read and change their replicas.

use std::fs;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use ev_api::job::{JobState, JobView};
use ev_api::schedule::ScheduleView;
use ev_lab::{DiskKind, RepairKind};
use ev_tests::{Pool, TestLab, eventually};

use super::{LIMIT, add_target, back_up, text};
use crate::last_copies::replica;

const DISK_BYTES: usize = 16 << 20;

/// No two MiB of it are alike, nor the contents of two seeds.
pub fn content(seed: u8) -> Vec<u8> {
    (0..16).flat_map(|mib| vec![seed.wrapping_mul(16) ^ mib ^ 0x80; DISK_BYTES / 16]).collect()
}

/// Makes a VM on h1 whose disk has [`content`].
pub fn import(lab: &TestLab, name: &str, seed: u8) {
    let image = lab.outside("images").join(format!("{name}.raw"));
    fs::write(&image, content(seed)).unwrap();
    Pool::of(lab).ok("h1", &["vm-import", name, text(&image), "--memory", "64", "--host", "h1"]);
}

#[track_caller]
pub fn assert_content(path: &Path, seed: u8) {
    assert!(fs::read(path).unwrap() == content(seed), "{} has other bytes", path.display());
}

fn overwrite(path: &Path, seed: u8) {
    let file = fs::File::options().write(true).open(path).unwrap();
    file.write_all_at(&content(seed), 0).and_then(|()| file.sync_all()).unwrap();
}

#[track_caller]
fn assert_starts(pool: Pool<'_>, vm: &str) {
    pool.ok("h1", &["vm-start", vm, "--wait"]);
    pool.ok("h1", &["vm-force-off", vm, "--wait"]);
}

#[track_caller]
pub fn refusal(pool: Pool<'_>, arguments: &[&str], words: &str) {
    let message = pool.ev("h1", arguments).expect_err("it must fail").message;
    assert!(message.contains(words), "{message}");
}

/// Each reader of this folder waits, until the returned function has put the folder back.
pub fn stall(path: &Path) -> impl FnOnce() + use<> {
    let (path, aside) = (path.to_owned(), path.with_extension("aside"));
    fs::rename(&path, &aside).unwrap();
    assert!(Command::new("mkfifo").arg(&path).status().unwrap().success());
    move || fs::remove_file(&path).and_then(|()| fs::rename(&aside, &path)).unwrap()
}

/// Waits until the newest job works with its target, and returns its number.
pub fn working_job(pool: Pool<'_>) -> String {
    eventually("a job that works with its target", LIMIT, || {
        let job = pool.json::<Vec<JobView>>("h1", &["job-list"]).pop().ok_or("there is no job")?;
        let is_working = job.state == JobState::UnderWay && job.message.contains("the target");
        if is_working { Ok(job.number.to_string()) } else { Err(job.message) }
    })
}

/// A pool of one host with the VM `a` on the storage `big`. Returns a backup of the VM, and its replica with newer data.
fn on_further_storage(lab: &TestLab) -> (String, PathBuf) {
    let (pool, big) = (Pool::create(lab), lab.further("h1", "big"));
    fs::create_dir(&big).unwrap();
    pool.ok("h1", &["storage-add", "big", "--path", text(&big)]);
    pool.ok("h1", &["vm-create", "a", "--memory", "64", "--disk", "16M", "--storage", "big"]);
    let disk = big.join(format!("vms/{}/disk-0.raw", pool.vm("h1", "a").uuid));
    eventually("the disk", LIMIT, || disk.with_extension("meta").metadata());
    overwrite(&disk, 1);
    add_target(pool, &lab.outside("backups"));
    let id = back_up(pool, "a").id;
    overwrite(&disk, 2);
    (id, disk)
}

#[test]
fn a_restore_over_a_vm_whose_storage_lacks_room_is_refused_and_the_vm_starts() {
    let lab = TestLab::up(1, 0);
    let (pool, (id, disk)) = (Pool::of(&lab), on_further_storage(&lab));
    lab.fill_disk("h1", DiskKind::Further, 8 << 20).unwrap();
    refusal(pool, &["backup-restore", &id, "--over", "--wait"], "The disks of a are unchanged");
    assert!(!pool.ok("h1", &["snapshot-list", "a"]).contains("backup-"), "it has fetched the disks");
    assert_content(&disk, 2);
    lab.unfill_disk("h1", DiskKind::Further).unwrap();
    assert_starts(pool, "a");
    pool.ok("h1", &["backup-restore", &id, "--over", "--wait"]);
    assert_content(&disk, 1);
}

#[test]
fn a_backup_is_restored_over_a_vm_whose_only_drive_was_replaced() {
    let lab = TestLab::up(1, 0);
    let (pool, (id, disk), big) = (Pool::of(&lab), on_further_storage(&lab), lab.further("h1", "big"));
    lab.fail_disk("h1", DiskKind::Further).unwrap();
    lab.repair_disk("h1", DiskKind::Further, RepairKind::Blank).unwrap();
    lab.kill("h1").unwrap();
    lab.start("h1").unwrap();
    fs::create_dir(&big).unwrap();
    let add = ["storage-add", "big", "--path", text(&big)];
    eventually("the advice", LIMIT, || match pool.ev("h1", &add) {
        Err(failure) if failure.message.contains("--disks-are-lost") => Ok(()),
        other => Err(format!("{other:?}")),
    });
    pool.ok("h1", &[&add[..], &["--disks-are-lost"]].concat());
    refusal(pool, &["backup-restore", &id, "--over", "--wait"], "--give-up-present");
    pool.ok("h1", &["backup-restore", &id, "--over", "--give-up-present", "--wait"]);
    assert_content(&disk, 1);
    assert_starts(pool, "a");
}

#[test]
fn a_backup_is_restored_over_a_vm_whose_files_are_damaged_or_gone() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    import(&lab, "a", 1);
    add_target(pool, &lab.outside("backups"));
    let (id, disk) = (back_up(pool, "a").id, replica(&lab, "h1", &pool.vm("h1", "a")));
    let damages: [&dyn Fn(); 3] =
        [&|| fs::remove_file(&disk).unwrap(), &|| fs::write(disk.with_extension("meta"), [7; 9000]).unwrap(), &|| {
            lab.fail_disk("h1", DiskKind::Storage).unwrap();
            lab.repair_disk("h1", DiskKind::Storage, RepairKind::Blank).unwrap();
        }];
    for damage in damages {
        damage();
        lab.kill_program("h1", "ev-am").unwrap();
        pool.wait_vm("h1", "a", "a lost disk", LIMIT, |vm| format!("{vm:?}").contains("Failed"));
        refusal(pool, &["backup-restore", &id, "--over", "--wait"], "--give-up-present");
        pool.ok("h1", &["backup-restore", &id, "--over", "--give-up-present", "--wait"]);
        assert_content(&disk, 1);
        assert_starts(pool, "a");
    }
}

#[test]
fn a_restore_overwrites_another_disk_with_the_same_number_only_if_the_person_names_it() {
    let lab = TestLab::up(1, 0);
    let (pool, own) = (Pool::create(&lab), lab.further("h1", "own.raw"));
    pool.ok("h1", &["vm-create", "a", "--memory", "64", "--disk", "8M", "--disk", "8M"]);
    add_target(pool, &lab.outside("backups"));
    let id = back_up(pool, "a").id;
    pool.ok("h1", &["disk-remove", "a", "1", "--yes"]);
    pool.ok("h1", &["disk-purge", "a", "1", "--yes"]);
    fs::write(&own, content(3)).unwrap();
    eventually("disk 1 to be free", LIMIT, || match pool.vm("h1", "a").removed_disks.len() {
        0 => pool
            .ev("h1", &["disk-add", "a", "--existing-disk", &format!("h1:{}", own.display())])
            .map_err(|e| e.message),
        count => Err(format!("{count} removed disks")),
    });
    refusal(pool, &["backup-restore", &id, "--over", "--wait"], "--overwrite-disk 1");
    refusal(pool, &["backup-restore", &id, "--over", "--overwrite-disk", "0", "--wait"], "--overwrite-disk 1");
    assert_content(&own, 3);
    pool.ok("h1", &["backup-restore", &id, "--over", "--overwrite-disk", "1", "--wait"]);
    assert!(fs::read(&own).unwrap().iter().all(|byte| *byte == 0));
}

#[test]
fn a_stalled_restore_holds_its_vm_but_no_other_target_and_can_be_cancelled() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    import(&lab, "a", 1);
    import(&lab, "b", 4);
    add_target(pool, &folder);
    let (id, disk) = (back_up(pool, "a").id, replica(&lab, "h1", &pool.vm("h1", "a")));
    pool.ok("h1", &["backup-target-add", "usb", text(&folder.join("usb"))]);
    overwrite(&disk, 2);
    let end_stall = stall(&folder.join("nas/keys"));
    pool.ok("h1", &["vm-backup", "b", "--to", "nas"]);
    let backup = working_job(pool);
    pool.ok("h1", &["backup-restore", &id, "--over"]);
    let restore = working_job(pool);
    refusal(pool, &["vm-start", "a"], &format!("ev job-cancel {restore}"));
    refusal(pool, &["job-show", &restore, "--wait", "--timeout", "1"], &format!("ev job-show {restore} --wait"));
    pool.ok("h1", &["vm-backup", "b", "--to", "usb", "--wait", "--timeout", "120"]);
    for job in [backup, restore] {
        pool.ok("h1", &["job-cancel", &job, "--wait", "--timeout", "30"]);
        refusal(pool, &["job-show", &job], "it was cancelled");
    }
    eventually("restic to end", LIMIT, || {
        let programs = format!("{:?}", lab.processes("h1").unwrap());
        if programs.contains("restic") || programs.contains("ev-backup") { Err(programs) } else { Ok(()) }
    });
    assert_content(&disk, 2);
    assert_starts(pool, "a");
    end_stall();
    pool.ok("h1", &["vm-backup", "b", "--to", "nas", "--wait"]);
}

#[test]
fn a_vm_that_replaces_a_deleted_one_inherits_its_schedules_and_a_copy_does_not() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    import(&lab, "a", 1);
    add_target(pool, &lab.outside("backups"));
    let id = back_up(pool, "a").id;
    pool.ok("h1", &["schedule-add", "nightly", "backup", "--vm", "a", "--to", "nas", "--every", "month"]);
    let scheduled = || pool.json::<Vec<ScheduleView>>("h1", &["schedule-list"]).remove(0);
    pool.ok("h1", &["backup-restore", &id, "--name", "copy", "--wait"]);
    assert_eq!((scheduled().settings.vm.as_deref(), scheduled().troubles), (Some("a"), Vec::new()));
    // The second time, the schedule belongs to a VM that the backup does not know.
    for _ in 0..2 {
        pool.ok("h1", &["vm-delete", "a", "--yes"]);
        pool.ok("h1", &["backup-restore", &id, "--wait"]);
        assert_eq!((scheduled().settings.vm.as_deref(), scheduled().troubles), (Some("a"), Vec::new()));
    }
}

#[test]
fn a_token_gives_no_label_back_by_a_restore() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    import(&lab, "a", 1);
    pool.ok("h1", &["vm-set", "a", "--label", "shop"]);
    add_target(pool, &lab.outside("backups"));
    let id = back_up(pool, "a").id;
    pool.ok("h1", &["vm-delete", "a", "--yes"]);
    let token = pool.json::<serde_json::Value>("h1", &["token-create", "--name", "script"])["token"]
        .as_str()
        .unwrap()
        .to_owned();
    pool.ev_with("h1", &token, &["backup-restore", &id, "--wait", "--pool", "10.10.0.11"]).unwrap();
    assert_eq!(pool.vm("h1", "a").labels, [""; 0]);
}

#[test]
fn a_backup_has_the_guests_bytes_although_the_standby_has_a_wrong_block_or_lacks_the_mount() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    import(&lab, "a", 1);
    pool.ok("h1", &["vm-protect", "a", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "a", "--wait"]);
    add_target(pool, &folder);
    let assert_next_backup = |name: &str| {
        pool.ok("h1", &["backup-restore", &back_up(pool, "a").id, "--name", name, "--host", "h1", "--wait"]);
        assert_content(&replica(&lab, "h1", &pool.vm("h1", name)), 1);
    };
    let standby = fs::File::options().write(true).open(replica(&lab, "h2", &pool.vm("h1", "a"))).unwrap();
    standby.write_all_at(&[0xee; 4096], 5 << 20).and_then(|()| standby.sync_all()).unwrap();
    pool.compare("h1", "a", &[]).expect_err("the replicas differ");
    assert_next_backup("known");
    pool.compare("h1", "a", &["--repair-from", "h1"]).unwrap();
    lab.shell("h2", &format!("mount -t tmpfs none {}", folder.display()));
    assert_next_backup("unmounted");
}
