//! Schedules make snapshots and backups, delete the older ones, and raise an alert while they fail.

use std::collections::BTreeSet;
use std::process::Command;
use std::time::Duration;

use ev_api::job::JobView;
use ev_api::schedule::ScheduleView;
use ev_tests::{Pool, TestLab, TinyImage, eventually, use_console};

use crate::snapshots::snapshots;

const LIMIT: Duration = Duration::from_secs(120);
const OF_A_PERSON: &str = "often-2020-01-01-000000";

fn ev(pool: Pool<'_>, line: &str) -> String {
    pool.ok("h1", &line.split(' ').collect::<Vec<_>>())
}

/// Waits until the only schedule has had four good runs, and keeps two copies.
fn wait_for_retention(pool: Pool<'_>) {
    let mut runs = BTreeSet::new();
    eventually("four runs, of which two are kept", LIMIT, || {
        let listed: Vec<ScheduleView> = pool.json("h1", &["schedule-list"]);
        runs.extend(listed[0].last_good);
        if runs.len() >= 4 && listed[0].copies == 2 { Ok(()) } else { Err(format!("{listed:?}")) }
    });
}

fn wait_for_alerts(pool: Pool<'_>, what: &str, fit: impl Fn(&str) -> bool) {
    eventually(what, LIMIT, || {
        let alerts =
            pool.ev("h1", &["alert-list", "--all", "--output", "json"]).map_err(|failure| failure.to_string())?;
        if fit(&alerts) { Ok(()) } else { Err(alerts) }
    });
}

#[test]
fn a_schedule_keeps_its_newest_copies_and_raises_an_alert_while_it_fails() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    ev(pool, "vm-create till --disk 16M --host h2 --label shop");
    ev(pool, "vm-create mail --disk 16M");
    ev(pool, &format!("vm-snapshot till --name {OF_A_PERSON} --wait"));
    ev(pool, "schedule-add often snapshot --label shop --every 5s --keep-last 2");
    wait_for_retention(pool);
    assert!(snapshots(pool, "mail").is_empty());

    // A job whose only host dies would wait for that host, so the host dies between two runs.
    ev(pool, "schedule-set often --every month");
    eventually("the last run to end", LIMIT, || {
        let listed: Vec<ScheduleView> = pool.json("h1", &["schedule-list"]);
        if listed[0].is_running { Err("it is running") } else { Ok(()) }
    });
    lab.kill("h2").expect("the host dies");
    wait_for_alerts(pool, "the host to be down", |alerts| alerts.contains("host-down"));
    ev(pool, "schedule-set often --every 5s");
    wait_for_alerts(pool, "the run to fail", |alerts| alerts.contains("It still keeps 2 snapshots"));
    lab.start("h2").expect("the host starts");
    wait_for_alerts(pool, "the alert to end", |alerts| !alerts.contains("schedule-failed"));
    ev(pool, "schedule-remove often");

    pool.ok("h1", &["backup-target-add", "nas", lab.outside("nas").to_str().expect("a plain path")]);
    ev(pool, "vm-backup mail --to nas --wait");
    ev(pool, "schedule-add often backup --vm mail --to nas --every 10s --keep-last 2");
    wait_for_retention(pool);
    let backups: Vec<serde_json::Value> = pool.json("h1", &["backup-list", "mail"]);
    assert_eq!(backups.iter().filter(|backup| backup["schedule"].is_null()).count(), 1, "{backups:?}");
    let kept = snapshots(pool, "till");
    assert!(kept.len() >= 3 && kept[0].name == OF_A_PERSON, "{kept:?}");
}

#[test]
fn a_target_that_refuses_deletions_raises_an_alert_until_the_schedule_keeps_more() {
    let lab = TestLab::up(1, 0);
    let (pool, nas) = (Pool::create(&lab), lab.outside("nas"));
    ev(pool, "vm-create till --disk 16M");
    pool.ok("h1", &["backup-target-add", "nas", nas.to_str().expect("a plain path")]);
    ev(pool, "schedule-add often backup --vm till --to nas --every 10s --keep-last 2");
    let count = || pool.json::<Vec<serde_json::Value>>("h1", &["backup-list"]).len();
    eventually("a backup", LIMIT, || if count() > 0 { Ok(()) } else { Err("none yet") });
    let chattr = |flag| {
        Command::new("find")
            .arg(nas.join("snapshots"))
            .args(["-type", "f", "-exec", "chattr", flag, "{}", "+"])
            .status()
    };
    let _unlock = scopeguard::guard((), |()| drop(chattr("-i")));
    assert!(chattr("+i").expect("find runs").success());
    wait_for_alerts(pool, "the deletion to fail", |alerts| alerts.contains("backups-not-deleted"));
    println!("{}", ev(pool, "alert-list"));
    ev(pool, "schedule-set often --keep-last 50");
    wait_for_alerts(pool, "the alert to end", |alerts| !alerts.contains("backups-not-deleted"));
}

#[test]
fn a_schedule_takes_no_further_snapshots_while_its_target_is_away() {
    let lab = TestLab::up(1, 0);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let [nas, away] = ["nas", "away"].map(|name| folder.join(name));
    pool.ok("h1", &TinyImage::find().create_arguments("till", "16M", TinyImage::ADDRESS));
    ev(pool, "vm-start till --wait");
    pool.ok("h1", &["backup-target-add", "nas", nas.to_str().expect("a plain path")]);
    std::fs::rename(&nas, &away).expect("it is there");
    ev(pool, "schedule-add often backup --vm till --to nas --every 5s");
    eventually("three failed runs", LIMIT, || {
        let jobs: Vec<JobView> = pool.json("h1", &["job-list"]);
        let failed = jobs.iter().filter(|job| job.message.contains("has no repository")).count();
        if failed >= 3 { Ok(()) } else { Err(format!("{jobs:?}")) }
    });
    let log: String = lab.manager_logs().into_values().collect();
    assert_eq!(log.matches("the disks were held for a snapshot").count(), 1);
    std::fs::rename(&away, &nas).expect("it is there");
    wait_for_alerts(pool, "a good run", |alerts| !alerts.contains("schedule-failed"));
    assert!(pool.vm("h1", "till").last_backup.is_some());
}

#[test]
fn a_person_adds_changes_and_removes_a_schedule_in_the_console() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    ev(pool, "vm-create till --disk 16M");
    use_console(&lab, "h1", pool, "anna", "schedules.js", "");
}
