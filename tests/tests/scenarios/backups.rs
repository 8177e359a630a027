//! Backups of running guests, and the ways back from them.

mod browsing;
mod database;
mod distance;
mod places;
mod restores;
mod series;
mod targets;
pub mod thief;

use std::path::Path;
use std::time::Duration;

use ev_api::backup::BackupView;
use ev_api::job::{JobState, JobView};
use ev_api::vm::VmView;
use ev_lab::DiskKind;
use ev_tests::{
    BESIDE_LOAD, DebianGuest, Load, Pool, Postgres, Protected, Service, TestLab, TinyImage, eventually, in_client,
    use_console,
};

use crate::firmware::ask;
use crate::tpm::{has_secrets, seal};

const LIMIT: Duration = Duration::from_secs(180);
const FIRST_MIB: u64 = BESIDE_LOAD.0;

fn text(path: &Path) -> &str {
    path.to_str().expect("the lab's paths are text")
}

/// Adds the target `nas`, and saves its key as an editor on Windows does.
fn add_target(pool: Pool<'_>, folder: &Path) {
    std::fs::create_dir_all(folder).expect("a folder");
    let key = pool.ok("h1", &["backup-target-add", "nas", text(&folder.join("nas"))]);
    std::fs::write(folder.join("key"), format!("\u{feff}{key}\r\n")).expect("it is written");
}

/// guestfish boots the host's kernel, and a machine for tests may have none on its disk. Only `evd` sees these mounts.
pub fn lend_kernel(lab: &TestLab, host: &str) {
    let evd = lab.processes(host).unwrap().into_iter().find(|process| process.program == "evd").unwrap();
    let script = r#"mount -t tmpfs modules /lib/modules; cp -r "$0"/lib/modules/* /lib/modules
        mount --bind "$0/boot" /boot; depmod $(ls /lib/modules)"#;
    let mut command = std::process::Command::new("nsenter");
    command.args(["--mount", "--target", &evd.pid.to_string(), "sh", "-ec", script]);
    assert!(command.arg(ev_tests::programs().with_file_name("guests/kernel")).status().unwrap().success());
}

fn listed(pool: Pool<'_>) -> Vec<BackupView> {
    pool.json("h1", &["backup-list"])
}

fn back_up(pool: Pool<'_>, vm: &str) -> BackupView {
    pool.ok("h1", &["vm-backup", vm, "--wait"]);
    listed(pool).pop().expect("it is listed")
}

/// Begins a backup, and returns the number of its job when one of `hosts` works with the target.
fn begin_on(pool: Pool<'_>, hosts: &[&str]) -> String {
    pool.ok("h1", &["vm-backup", "tiny"]);
    eventually("the host to begin", LIMIT, || {
        let job = pool.json::<Vec<JobView>>("h1", &["job-list"]).pop().expect("it is listed");
        assert_eq!(job.state, JobState::UnderWay, "{job:?}");
        if hosts.iter().any(|host| job.message.starts_with(host)) {
            Ok(job.number.to_string())
        } else {
            Err(job.message)
        }
    })
}

fn wait_for_alert(pool: Pool<'_>, words: &str, stands: bool) {
    eventually(words, LIMIT, || {
        let alerts = pool.ok("h1", &["alert-list", "--output", "json"]);
        if alerts.contains(words) == stands { Ok(()) } else { Err(alerts) }
    });
}

fn assert_writes(lab: &TestLab, acknowledged: u64) {
    assert_eq!(ask(lab, "the guest's writes", |guest| guest.missing(acknowledged)), Vec::<u64>::new());
}

#[test]
fn a_backup_reads_little_after_a_takeover_and_is_restored_in_both_ways() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, folder) = (protected.pool, lab.outside("backups"));
    add_target(pool, &folder);
    wait_for_alert(pool, "backup-key-not-stored", true);
    pool.ok("h1", &["backup-key-confirm", "nas", "--key-file", text(&folder.join("key"))]);
    wait_for_alert(pool, "backup-key-not-stored", false);
    let acknowledged = load.stop().acknowledged;
    protected.fill(FIRST_MIB, 64, 7);
    let first = back_up(pool, "tiny");

    lab.kill("h1").expect("dies");
    pool.wait_vm("h2", "tiny", "the takeover", LIMIT, |vm| vm.active.as_deref() == Some("h2"));
    protected.fill(FIRST_MIB, 1, 8);
    lab.start("h1").expect("starts");
    protected.in_sync("h2");
    protected.in_sync("h1");
    let second = back_up(pool, "tiny");
    let [all, changed] = [&first, &second].map(|backup| backup.read_bytes.expect("this pool has made it"));
    // Each backup can read the kernel and the initrd.
    assert!(changed + (48 << 20) < all, "{changed} of {all} bytes");
    assert_eq!(pool.vm("h1", "tiny").last_backup, Some(second.taken));

    let refusal = pool.ev("h1", &["backup-restore", &first.id, "--over"]).expect_err("it runs");
    assert!(refusal.message.contains("is running"), "{refusal}");
    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    pool.ok("h1", &["backup-restore", &first.id[..8], "--over", "--wait"]);
    assert!(pool.ok("h1", &["snapshot-list", "tiny"]).contains("before-revert-"));
    pool.ok("h1", &["vm-start", "tiny"]);
    protected.check(FIRST_MIB, 64, 7);

    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    pool.ok("h1", &["backup-delete", &first.id, "--yes", "--wait"]);
    let refusal = pool.ev("h1", &["backup-delete", &second.id, "--yes"]).expect_err("it is the last one");
    assert!(refusal.message.contains("no other good backup"), "{refusal}");
    pool.ok("h1", &["backup-restore", &second.id, "--name", "copy", "--wait"]);
    assert_ne!(pool.vm("h1", "copy").nics[0].mac, pool.vm("h1", "tiny").nics[0].mac);
    pool.ok("h1", &["vm-start", "copy"]);
    assert_writes(&lab, acknowledged);
    protected.check(FIRST_MIB, 1, 8);
}

#[test]
fn each_backup_restores_although_the_working_host_or_the_pool_master_died() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, mut rounds) = (protected.pool, Vec::new());
    add_target(pool, &lab.outside("backups"));
    // One of both hosts is the pool master. h2 completes the first backup, so it also begins the second one.
    for (seed, victim, other) in [(1, "h1", "h2"), (2, "h2", "h1")] {
        protected.fill(FIRST_MIB, 16, seed);
        let acknowledged = load.acknowledged();
        let job = begin_on(pool, &["h2"]);
        lab.kill(victim).expect("dies");
        eventually("the backup", LIMIT, || pool.ev(other, &["job-show", &job, "--wait"]));
        lab.start(victim).expect("starts");
        protected.in_sync(victim);
        rounds.push((listed(pool).pop().expect("it is listed").taken, seed, acknowledged));
    }
    protected.assert_nothing_lost(load);
    pool.ok("h1", &["vm-force-off", "tiny", "--wait"]);
    pool.ok("h1", &["backup-verify", "nas", "--wait"]);
    assert!(rounds[0].0 < rounds[1].0, "{rounds:?}");
    for backup in listed(pool) {
        let (_, seed, acknowledged) = rounds.iter().find(|round| round.0 >= backup.taken).expect("its round");
        let name = format!("copy-{:.8}", backup.id);
        pool.ok("h1", &["backup-restore", &backup.id, "--name", &name, "--wait"]);
        pool.ok("h1", &["vm-start", &name]);
        assert_writes(&lab, *acknowledged);
        protected.check(FIRST_MIB, 16, *seed);
        pool.ok("h1", &["vm-force-off", &name, "--wait"]);
    }
}

/// Writes the key in capitals and in groups, and saves it as Windows PowerShell does.
fn retype_from_paper(key: &Path) {
    let digits: Vec<char> =
        std::fs::read_to_string(key).expect("the key").chars().filter(char::is_ascii_hexdigit).collect();
    let groups: Vec<String> = digits.chunks(4).map(String::from_iter).collect();
    let typed = format!("\u{feff}{}\r\n", groups.join("-").to_uppercase());
    std::fs::write(key, typed.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()).expect("it is written");
}

/// Backs a VM up, destroys all machines, and starts the VM in a new pool.
fn after_fire(old: TestLab, vm: &str) -> TestLab {
    let folder = tempfile::tempdir_in("/var/tmp").expect("a folder");
    add_target(Pool::of(&old), folder.path());
    back_up(Pool::of(&old), vm);
    let before = Pool::of(&old).vm("h1", vm);
    drop(old);

    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let [nas, key] = ["nas", "key"].map(|name| folder.path().join(name));
    retype_from_paper(&key);
    pool.ok("h1", &["backup-target-add", "nas", text(&nas), "--key-file", text(&key)]);
    pool.ok("h1", &["backup-key-confirm", "nas", "--key-file", text(&key)]);
    for _ in 0..2 {
        pool.ok("h1", &["backup-restore-all", "nas", "--wait"]);
    }
    let identity = |vm: &VmView| (vm.uuid, vm.name.clone(), vm.level, vm.nics[0].mac.clone(), vm.labels.clone());
    let restored: Vec<VmView> = pool.json("h1", &["vm-list"]);
    assert_eq!(restored.iter().map(identity).collect::<Vec<_>>(), [identity(&before)]);
    pool.ok("h1", &["vm-start", vm]);
    pool.wait_in_sync("h1", vm, LIMIT);
    lab
}

#[test]
fn a_new_pool_restores_a_database_with_every_row() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &DebianGuest::find().import_arguments("db01"));
    pool.ok("h1", &["vm-protect", "db01", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "db01"]);
    let load = Load::start(&lab, 0, Postgres::connect);
    load.wait_for_more(200, LIMIT);
    let acknowledged = load.stop().acknowledged;
    let lab = after_fire(lab, "db01");
    let missing = in_client(&lab, || eventually("the database", LIMIT, || Postgres::connect()?.missing(acknowledged)));
    assert_eq!(missing, Vec::<u64>::new());
    assert_eq!(Postgres::check_integrity(&lab), Ok(()));
}

#[test]
fn a_new_pool_restores_the_kernel_the_variables_of_uefi_and_the_tpm() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let mut arguments = TinyImage::find().create_arguments("tiny", "64M", TinyImage::ADDRESS);
    arguments.extend(["--uefi", "--tpm"].map(str::to_owned));
    pool.ok("h1", &arguments);
    pool.ok("h1", &["vm-protect", "tiny", "--level", "1", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    seal(&lab, 1);
    ask(&lab, "a boot entry", |guest| guest.write_boot_entry(0xaa, "before"));
    let lab = after_fire(lab, "tiny");
    has_secrets(&lab, &[1]);
    assert_eq!(ask(&lab, "the boot entry", |guest| guest.boot_entry(0xaa)), "before");
}

#[test]
fn the_guest_does_not_notice_a_wrong_key_or_a_target_that_is_full_stalls_or_loses_backups() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, folder, boot_id) = (protected.pool, lab.further("h2", "backups"), protected.boot_id());
    add_target(pool, &folder);
    let wrong = folder.join("wrong");
    std::fs::write(&wrong, "wrong").expect("it is written");
    let refusal = pool.ev("h1", &["backup-target-set", "nas", "--key-file", text(&wrong)]).expect_err("a wrong key");
    assert!(refusal.message.contains("its own recovery key"), "{refusal}");
    let first = back_up(pool, "tiny");

    protected.fill(FIRST_MIB, 16, 7);
    lab.fill_disk("h2", DiskKind::Further, 0).expect("fills");
    let refusal = pool.ev("h1", &["vm-backup", "tiny", "--wait"]).expect_err("it is full");
    assert!(refusal.message.contains("The last good backup is from"), "{refusal}");
    load.wait_for_more(50, LIMIT);
    lab.unfill_disk("h2", DiskKind::Further).expect("empties");

    lab.hang_disk("h2", DiskKind::Further).expect("hangs");
    let job = begin_on(pool, &["h2"]);
    load.wait_for_more(500, LIMIT);
    protected.in_sync("h1");
    assert_eq!(listed(pool), [first]);
    lab.answer_disk("h2", DiskKind::Further).expect("answers");
    pool.ok("h1", &["job-show", &job, "--wait"]);

    for entry in std::fs::read_dir(folder.join("nas/snapshots")).expect("a repository") {
        std::fs::remove_file(entry.expect("a file").path()).expect("it is removed");
    }
    pool.ev("h1", &["backup-verify", "nas", "--wait"]).expect_err("they have vanished");
    wait_for_alert(pool, "Still kept: 0 of 2 backups", true);
    assert_eq!(pool.vm("h1", "tiny").last_backup, None);
    assert_eq!(protected.boot_id(), boot_id);
    protected.assert_nothing_lost(load);
}

#[test]
fn a_person_backs_a_vm_up_and_restores_it_in_the_console() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let (files, image) = (lab.outside("files"), lab.outside("images").join("disk.raw"));
    std::fs::write(files.join("letter"), "Dear Anna").expect("it is written");
    let made = std::process::Command::new("mkfs.ext4").args(["-q", "-d", text(&files), text(&image), "16M"]).status();
    assert!(made.expect("mkfs.ext4 is installed").success());
    pool.ok("h1", &["vm-import", "tiny", text(&image)]);
    ["h1", "h2"].into_iter().for_each(|host| lend_kernel(&lab, host));
    use_console(&lab, "q1", pool, "anna", "backups.js", text(&lab.outside("backups")));
    assert_ne!(pool.vm("h1", "copy").uuid, pool.vm("h1", "tiny").uuid);
}

#[test]
fn a_backup_keeps_its_schedule_in_a_target_that_returns_and_ctrl_c_cancels_a_fetch() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let run = |line: &str| pool.ok("h1", &line.split(' ').collect::<Vec<_>>());
    let backup = || eventually("the backup", LIMIT, || listed(pool).pop().ok_or_else(|| "none".to_owned()));
    let has_ended = || {
        eventually("the end of the jobs", LIMIT, || {
            let jobs = run("job-list");
            if jobs.contains("under-way") { Err(jobs) } else { Ok(jobs) }
        })
    };
    let (add, key) = (format!("backup-target-add nas {}/nas", text(&folder)), folder.join("key"));
    std::fs::create_dir(folder.join("nas")).unwrap();
    run("vm-create till --memory 64 --disk 16M");
    std::fs::write(&key, run(&add)).unwrap();
    run("schedule-add nightly backup --vm till --to nas --every month");
    run("schedule-run nightly");
    let id = backup().id;
    has_ended();
    run("backup-target-remove nas --yes");
    run(&format!("{add} --key-file {}", text(&key)));
    assert_eq!(backup().schedule.as_deref(), Some("nightly"));

    lend_kernel(&lab, "h1");
    let fetch = ["--signal=INT", "6", "ev", "backup-files", &id, "/a", "--into"];
    let output = lab.command("h1", "timeout").unwrap().args(fetch).arg(folder.join("a.tar")).output().unwrap();
    assert!(!folder.join("a.tar.part").exists() && has_ended().contains("cancel"), "{output:?}");
}
