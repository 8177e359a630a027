//! The backup of a busy database at Level 3 has its files, and boots in a scheduled drill.

use std::process::Command;

use ev_api::drill::{DrillReport, DrillVerdict};
use ev_tests::{DebianGuest, Load, Pool, Postgres, System, TestLab, eventually};

use super::{LIMIT, add_target, back_up, lend_kernel, text};

#[test]
fn the_backup_of_a_database_at_level_3_has_its_files_and_boots_in_a_scheduled_drill() {
    let lab = TestLab::up(2, 1);
    let (pool, folder) = (Pool::create(&lab), lab.outside("backups"));
    let system = System::unprotected(&lab, pool, "db01", &DebianGuest::find().import_arguments("db01"));
    let load = Load::start(&lab, 0, Postgres::connect_patiently);
    load.wait_for_more(100, LIMIT);
    pool.ok("h1", &["vm-protect", "db01", "--level", "3", "--wait"]);
    system.protected("h1");
    add_target(pool, &folder);
    let backup = back_up(pool, "db01");
    assert_eq!(load.stop().reconnects, 0);

    for host in ["h1", "h2"] {
        lend_kernel(&lab, host);
    }
    let tar = folder.join("files.tar");
    pool.ok("h1", &["backup-files", &backup.id, "/etc/passwd", "--into", text(&tar)]);
    let accounts = Command::new("tar").args(["-xOf", text(&tar), "etc/passwd"]).output().unwrap().stdout;
    assert!(String::from_utf8_lossy(&accounts).contains("\npostgres:"));

    pool.ok("h1", &["schedule-add", "proof", "drill", "--all", "--every", "5s"]);
    let report: DrillReport = eventually("a report", LIMIT * 3, || pool.try_json("h1", &["drill-show"]));
    println!("{}", pool.ok("h1", &["drill-show"]));
    for promise in ["takeover", "return", "restore", "boot"] {
        crate::drill::assert_found(&report, promise, DrillVerdict::Kept);
    }
}
