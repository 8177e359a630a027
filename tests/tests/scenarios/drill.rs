//! A drill passes in a sound pool and finds planted faults. Clients keep their connections.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ev_api::audit::AuditView;
use ev_api::drill::DrillVerdict::{self, Broken, Kept, Skipped, Unproven};
use ev_api::drill::{DrillFinding, DrillReport};
use ev_api::pool::PoolView;
use ev_api::vm::Done;
use ev_lab::DiskKind;
use ev_tests::{ChangedQemu, Pool, Server, System, TestLab, TinyImage, eventually, use_console};

const LIMIT: Duration = Duration::from_secs(90);

fn wait(what: &str, is_so: impl Fn() -> bool) {
    eventually(what, LIMIT, || if is_so() { Ok(()) } else { Err("not yet") });
}

pub fn back_up(lab: &TestLab, pool: Pool<'_>) {
    pool.ok("h1", &["backup-target-add", "nas", lab.outside("nas").to_str().unwrap()]);
    pool.ok("h1", &["vm-backup", "tiny", "--to", "nas", "--wait"]);
}

fn mail_server(lab: &TestLab) -> Server {
    Server::start(lab, "smtp_server.py", "plain", 2525, &[])
}

fn add_mail(lab: &TestLab, pool: Pool<'_>) {
    pool.ok("h1", &["notify-add", "mail", "anna@example.org", "--smtp", &Server::at(lab, 2525), "--security", "plain"]);
}

pub fn drill(pool: Pool<'_>, boot_s: u64) -> DrillReport {
    let outcome = pool.ev("h1", &["drill", "--yes", "--boot-seconds", &boot_s.to_string()]);
    println!("{}", pool.ok("h1", &["drill-show"]));
    let report: DrillReport = pool.json("h2", &["drill-show"]);
    assert_eq!(outcome.is_ok(), report.passed);
    report
}

#[track_caller]
pub fn assert_found<'a>(report: &'a DrillReport, promise: &str, verdict: DrillVerdict) -> &'a DrillFinding {
    let finding = report.findings.iter().find(|one| one.promise.starts_with(promise)).expect(promise);
    assert_eq!(finding.verdict, verdict, "{promise}: {}", finding.happened);
    finding
}

/// The test guest's QEMU and its disk servers.
fn test_processes(lab: &TestLab, host: &str) -> Vec<String> {
    let is_of_drill = |folder: &String| {
        let line = fs::read_to_string(format!("{folder}/cmdline")).unwrap_or_default();
        line.contains("evenkeel-drill-") || line.contains("qemu-storage-daemon")
    };
    lab.processes(host).unwrap().iter().map(|process| format!("/proc/{}", process.pid)).filter(is_of_drill).collect()
}

fn has_leftovers(lab: &TestLab, host: &str) -> bool {
    let (plan, mut find) = (lab.plan(), lab.command(host, "find").unwrap());
    let node = plan.node(host).unwrap();
    find.arg(plan.state_dir(node).join("vms/")).arg(plan.run_dir(node)).args(["-mindepth", "1", "-name", "drill*"]);
    !find.output().unwrap().stdout.is_empty() || !test_processes(lab, host).is_empty()
}

#[test]
fn a_sound_pool_passes_and_the_audit_trail_has_the_hash_of_the_page() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let (pool, mail) = (system.pool, mail_server(&lab));
    add_mail(&lab, pool);
    back_up(&lab, pool);
    assert!(pool.ok("h1", &["drill", "--plan"]).contains("takeover of tiny"));
    assert!(pool.ev("h1", &["drill"]).unwrap_err().message.contains("--yes"));
    let report = drill(pool, ev_pace::deadline(Duration::from_secs(30)).as_secs());
    assert!(report.passed);
    for promise in ["quorum server", "private link 1", "receiver", "return", "restore"] {
        assert_found(&report, promise, Kept);
    }
    assert!(assert_found(&report, "takeover", Kept).pause_ms.is_some());
    // This guest has neither an agent nor a login prompt.
    let boot = assert_found(&report, "boot", Unproven);
    assert!(boot.screen.is_some() && boot.serial.as_ref().unwrap().contains("EVENKEEL-GUEST"));
    assert!(!has_leftovers(&lab, "h1") && !has_leftovers(&lab, "h2"));
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2", "h1"]);

    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("drill.html");
    pool.ok("h1", &["drill-show", "--page", page.to_str().unwrap()]);
    if let Some(pictures) = std::env::var_os("EVENKEEL_SCREENSHOTS") {
        fs::create_dir_all(&pictures).unwrap();
        fs::copy(&page, Path::new(&pictures).join("drill.html")).unwrap();
    }
    let sum = String::from_utf8(Command::new("sha256sum").arg(&page).output().unwrap().stdout).unwrap();
    wait("the hash in the trails of both hosts", || {
        let trail: Vec<AuditView> = pool.json("h1", &["audit-list"]);
        trail.iter().filter(|record| record.object.ends_with(&sum[..64])).count() == 2
    });
    wait("the report by mail", || mail.messages().concat().contains("takeover of tiny: kept"));
    let master = pool.json::<PoolView>("h1", &["pool-show"]).master.unwrap();
    let other = system.other_than(&master);
    lab.kill(&master).unwrap();
    assert_eq!(eventually("the other copy", LIMIT, || pool.try_json::<DrillReport>(&other, &["drill-show"])), report);
}

#[test]
fn a_drill_restores_nothing_into_a_storage_that_is_nearly_full() {
    let lab = TestLab::up(2, 1);
    let (pool, hosts) = (Pool::create(&lab), ["h1", "h2"]);
    pool.ok("h1", &["vm-create", "tiny", "--disk", "16M"]);
    back_up(&lab, pool);
    let low_storages = || pool.causes("h1").iter().filter(|alert| alert.kind.as_deref() == Some("storage-low")).count();
    hosts.into_iter().for_each(|host| lab.fill_disk(host, DiskKind::Storage, 1 << 30).unwrap());
    wait("the alerts of both storages", || low_storages() == 2);
    let report = drill(pool, 1);
    assert!(assert_found(&report, "restore", Skipped).happened.contains("nearly full"));
    assert_found(&report, "boot", Skipped);
    assert!(!hosts.iter().any(|host| has_leftovers(&lab, host)));
    hosts.into_iter().for_each(|host| lab.unfill_disk(host, DiskKind::Storage).unwrap());
    wait("the alerts to end", || low_storages() == 0);
    assert_found(&drill(pool, 1), "restore", Kept);
}

/// Inverts each byte of all files below a folder.
fn damage(folder: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            damage(&path);
        } else {
            fs::write(&path, fs::read(&path).unwrap().iter().map(|byte| !byte).collect::<Vec<u8>>()).unwrap();
        }
    }
}

#[test]
fn a_drill_finds_a_standby_that_cannot_load_a_damaged_backup_and_a_dead_mail_server() {
    let qemu = ChangedQemu::default();
    // The spare QEMU passes its trial. Only the one that would run the guest lacks a part of the chipset.
    qemu.change("h2", r#"case "$*" in *evenkeel-spare*) ;; *-incoming*) set -- "$@" -machine smbus=off;; esac"#);
    let lab = TestLab::up_with(&qemu);
    let (system, stream) = System::tiny(&lab);
    let pool = system.pool;
    back_up(&lab, pool);
    damage(&lab.outside("nas").join("data"));
    add_mail(&lab, pool);
    let report = drill(pool, 1);
    assert!(!report.passed);
    assert!(assert_found(&report, "takeover", Broken).happened.contains("i2c_bus"));
    for (promise, verdict) in [("restore", Broken), ("receiver", Broken), ("boot", Skipped), ("quorum", Kept)] {
        assert_found(&report, promise, verdict);
    }
    let has_alert = || pool.ok("h1", &["alert-list", "--output", "json"]).contains("drill-failed");
    wait("the alert", has_alert);
    system.goes_on(&stream);

    let _mail = mail_server(&lab);
    qemu.change("h2", "");
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-protect", "tiny", "--level", "3", "--wait"]);
    pool.ok("h1", &["backup-target-add", "new", lab.outside("new").to_str().unwrap()]);
    pool.ok("h1", &["vm-backup", "tiny", "--to", "new", "--wait"]);
    assert!(drill(pool, 1).passed);
    wait("the end of the alert", || !has_alert());
    system.goes_on(&stream);
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}

#[test]
fn a_test_guest_has_no_network_and_neither_a_cancellation_nor_a_crash_leaves_it_behind() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_measured_arguments("tiny", 256, ""));
    back_up(&lab, pool);
    for end in ["cancelled", "interrupted"] {
        let done: Done = pool.json("h1", &["drill", "--yes", "--no-wait", "--boot-seconds", "3600"]);
        wait("the test guest", || test_processes(&lab, "h1").len() == 2);
        for process in test_processes(&lab, "h1") {
            let routes = fs::read_to_string(format!("{process}/net/fib_trie")).unwrap();
            assert!(!routes.contains("LOCAL"), "{routes}");
        }
        if end == "cancelled" {
            pool.ok("h1", &["drill", "--cancel"]);
        } else {
            lab.kill_program("h1", "evd").unwrap();
        }
        let job = done.job.unwrap().to_string();
        wait(end, || pool.ev("h1", &["job-show", &job]).is_err_and(|failure| failure.message.contains(end)));
        wait("nothing to be left", || !has_leftovers(&lab, "h1"));
    }
}

#[test]
fn a_person_finds_a_backup_that_does_not_boot_in_the_console() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_measured_arguments("tiny", 256, "rdinit=/missing"));
    back_up(&lab, pool);
    use_console(&lab, "q1", pool, "anna", "drill.js", "");
    assert_found(&pool.json("h1", &["drill-show"]), "boot", Broken);
}
