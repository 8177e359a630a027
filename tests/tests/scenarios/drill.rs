//! A drill passes only with proofs, and finds planted faults. Clients keep their connections.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use ev_api::audit::AuditView;
use ev_api::drill::DrillVerdict::{self, Broken, Kept, Skipped, Unproven};
use ev_api::drill::{DrillFinding, DrillReport, DrillResult, DrillView};
use ev_api::forecast::{BackupState, BootProof};
use ev_api::pool::{PoolView, TokenCreated};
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
    assert_eq!(outcome.is_ok(), report.result != DrillResult::Failed);
    assert_eq!(report.passed, report.result == DrillResult::Passed);
    report
}

#[track_caller]
pub fn assert_found<'a>(report: &'a DrillReport, promise: &str, verdict: DrillVerdict) -> &'a DrillFinding {
    let finding = report.findings.iter().find(|one| one.promise.starts_with(promise)).expect(promise);
    assert_eq!(finding.verdict, verdict, "{promise}: {}", finding.happened);
    finding
}

/// The test guest's QEMU and its disk servers.
pub fn test_processes(lab: &TestLab, host: &str) -> Vec<String> {
    let is_of_drill = |folder: &String| {
        let line = fs::read_to_string(format!("{folder}/cmdline")).unwrap_or_default();
        line.contains("evenkeel-drill-") || line.contains("qemu-storage-daemon")
    };
    lab.processes(host).unwrap().iter().map(|process| format!("/proc/{}", process.pid)).filter(is_of_drill).collect()
}

pub fn has_leftovers(lab: &TestLab, host: &str) -> bool {
    let (plan, mut find) = (lab.plan(), lab.command(host, "find").unwrap());
    let node = plan.node(host).unwrap();
    find.arg(plan.state_dir(node).join("vms/")).arg(plan.run_dir(node)).args(["-mindepth", "1", "-name", "drill*"]);
    !find.output().unwrap().stdout.is_empty() || !test_processes(lab, host).is_empty()
}

#[test]
fn a_sound_pool_keeps_its_promises_and_the_audit_trail_has_the_hash_of_the_page() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let (pool, mail) = (system.pool, mail_server(&lab));
    add_mail(&lab, pool);
    back_up(&lab, pool);
    assert!(pool.ok("h1", &["drill", "--plan"]).contains("takeover of tiny"));
    assert!(pool.ev("h1", &["drill"]).unwrap_err().message.contains("--yes"));
    let report = drill(pool, ev_pace::deadline(Duration::from_secs(30)).as_secs());
    assert_eq!(report.result, DrillResult::Incomplete, "no boot was proved");
    let line = &report.vms[0];
    assert_eq!((line.proved, line.takeover, line.restore, line.boot), (false, Kept, Kept, Unproven));
    assert_eq!(pool.vm("h1", "tiny").boot_proof, BootProof::Never);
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
fn a_vm_without_a_backup_says_so_and_its_drill_is_incomplete() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &["vm-create", "bare", "--disk", "16M"]);
    pool.ok("h1", &["vm-protect", "bare", "--level", "2", "--wait"]);
    let said = pool.ok("h1", &["drill", "--yes"]);
    for words in
        ["incomplete: ", "Not proved: bare", "not tested: a drill does not restart a Level 2 VM", "h2: Evenkeel "]
    {
        assert!(said.contains(words) && !said.contains("passed"), "{words}: {said}");
    }
    assert!(pool.ok("h1", &["event-list"]).contains("incomplete: "));
    assert!(pool.ev("h1", &["drill", "--yes", "--strict"]).unwrap_err().message.contains("incomplete"));
    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("drill.html");
    pool.ok("h1", &["drill-show", "--page", page.to_str().unwrap()]);
    assert!(fs::read_to_string(page).unwrap().contains(r#"class="result unproven">incomplete"#));
    assert_eq!(pool.vm("h1", "bare").backup_state, BackupState::None);
    assert!(pool.ok("h1", &["vm-list"]).contains("no backup"));
    assert!(pool.causes("h1").iter().all(|alert| alert.kind.as_deref() != Some("drill-failed")));
}

/// A pool whose VM `tiny` has a backup that a drill can prove.
fn pool_with_a_provable_backup(lab: &TestLab) -> Pool<'_> {
    let pool = Pool::create(lab);
    // This guest has no login prompt. Its kernel prints one instead, with the environment of the first program.
    pool.ok(
        "h1",
        &TinyImage::find().create_measured_arguments("tiny", 256, r#"ignore_loglevel prompt="tiny login: ""#),
    );
    back_up(lab, pool);
    pool
}

#[test]
fn a_drill_passes_if_each_backup_boots_and_the_pool_remembers_the_boot() {
    let lab = TestLab::up(2, 1);
    let pool = pool_with_a_provable_backup(&lab);
    let report = drill(pool, ev_pace::deadline(Duration::from_secs(60)).as_secs());
    assert!(report.passed && report.vms[0].proved);
    let (vm, backup) = (pool.vm("h2", "tiny"), report.vms[0].backup.as_ref().unwrap());
    assert_eq!(Some(backup.taken), vm.last_backup);
    assert!(pool.ok("h1", &["backup-list"]).contains(&backup.id[..8]));
    assert!(vm.boot_proof == BootProof::Proved && vm.last_proven_boot >= Some(report.begun));
}

#[test]
fn the_forecast_says_what_the_loss_of_both_hosts_leaves_and_a_viewer_reads_reports_without_screens() {
    let lab = TestLab::up(2, 1);
    let pool = pool_with_a_provable_backup(&lab);
    pool.ok("h1", &["vm-create", "bare", "--disk", "16M"]);
    let whole = drill(pool, ev_pace::deadline(Duration::from_secs(60)).as_secs());
    assert!(
        whole.summary.ends_with("Not proved: bare")
            && assert_found(&whole, "boot of the backup of tiny", Kept).serial.is_some()
    );
    let shown = pool.ok("h1", &["pool-show"]);
    println!("{shown}");
    for words in ["both hosts are lost", "bare is lost: it has no backup", "tiny can be restored", "last proven boot "]
    {
        assert!(shown.contains(words), "{words}");
    }

    let token: TokenCreated = pool.json("h1", &["token-create", "--name", "auditor", "--role", "viewer"]);
    let members = pool.json::<PoolView>("h1", &["pool-show"]).members;
    let address = members.iter().find(|member| member.name == "h1").unwrap().address.ip().to_string();
    pool.ev_with("q1", &token.token, &["login", &address]).unwrap();
    let seen: DrillReport = pool.json("q1", &["drill-show"]);
    assert!(seen.is_abridged && seen.findings.iter().all(|one| one.screen.is_none() && one.serial.is_none()));
    assert_eq!(seen.vms, whole.vms);
    let folder = tempfile::tempdir().unwrap();
    let page = folder.path().join("drill.html");
    pool.ok("q1", &["drill-show", "--page", page.to_str().unwrap()]);
    let html = fs::read_to_string(page).unwrap();
    assert!(html.contains("tiny (Level 0): proved") && !html.contains("<img") && !html.contains("<pre>"), "{html}");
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
    assert_eq!(report.result, DrillResult::Failed);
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
    assert_eq!(drill(pool, 1).result, DrillResult::Incomplete);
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
    for (end, way) in [("cancelled", "drill"), ("cancelled", "job-cancel"), ("interrupted", "crash")] {
        let done: Done = pool.json("h1", &["drill", "--yes", "--no-wait", "--boot-seconds", "3600"]);
        wait("the test guest", || test_processes(&lab, "h1").len() == 2);
        for process in test_processes(&lab, "h1") {
            let routes = fs::read_to_string(format!("{process}/net/fib_trie")).unwrap();
            assert!(!routes.contains("LOCAL"), "{routes}");
        }
        let job = done.job.unwrap().to_string();
        assert!(pool.ok("h1", &["job-show", &job]).contains("waiting up to 3600 s for the guest's agent"));
        match way {
            "drill" => drop(pool.ok("h1", &["drill", "--cancel"])),
            "job-cancel" => drop(pool.ok("h1", &["job-cancel", &job])),
            _ => drop(lab.kill_program("h1", "evd").unwrap()),
        }
        wait(end, || pool.ev("h1", &["job-show", &job]).is_err_and(|failure| failure.message.contains(end)));
        wait("nothing to be left", || !has_leftovers(&lab, "h1"));
    }
    let results: Vec<DrillResult> =
        pool.json::<Vec<DrillView>>("h1", &["drill-list"]).iter().map(|one| one.result).collect();
    assert_eq!(results, [DrillResult::Incomplete; 2]);
}

#[test]
fn a_person_finds_a_backup_that_does_not_boot_in_the_console() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_measured_arguments("tiny", 256, "rdinit=/missing"));
    back_up(&lab, pool);
    pool.ok("h1", &["vm-create", "bare", "--disk", "16M"]);
    use_console(&lab, "q1", pool, "anna", "drill.js", "");
    assert_found(&pool.json("h1", &["drill-show"]), "boot of the backup of tiny", Broken);
}
