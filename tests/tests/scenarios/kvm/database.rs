//! PostgreSQL in Debian survives a takeover, a move and a snapshot, and its client keeps one connection.

use std::time::Duration;

use ev_tests::{
    DebianGuest, Load, Pool, Postgres, Service, System, TestLab, eventually, in_client, rows_after_recovery,
};

use super::KVM;
use crate::snapshots::{copy, snapshots};

/// Debian boots, or its memory is sent.
const LIMIT: Duration = Duration::from_secs(300);
const VM: &str = "db01";
const ROWS_EACH_STEP: u64 = 10;

#[test]
fn a_database_survives_a_takeover_at_level_3_a_move_at_level_2_and_a_snapshot() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let system = System::unprotected(&lab, pool, VM, &DebianGuest::find().import_arguments(VM));
    system.assert_runs_with("h1", KVM);
    pool.ok("h1", &["vm-protect", VM, "--level", "2", "--wait"]);
    let load = Load::start(&lab, 0, Postgres::connect_patiently);
    let more_rows = |after: &str| {
        load.wait_for_more(ROWS_EACH_STEP, LIMIT);
        println!("{} rows after {after}", load.acknowledged());
    };
    more_rows("the boot");

    pool.ok("h1", &["vm-protect", VM, "--level", "3", "--wait"]);
    more_rows("the raise to Level 3");
    system.protected_on("h1");
    lab.kill("h1").expect("the host dies");
    more_rows("the takeover");

    pool.ok("h2", &["vm-protect", VM, "--level", "2"]);
    lab.start("h1").expect("the host starts");
    pool.wait_in_sync("h2", VM, LIMIT);
    pool.ok("h2", &["vm-move", VM]);
    system.wait("h1", "the guest on h1", |view| view.is_at_home_on("h1"));
    more_rows("the move");
    system.assert_runs_with("h1", KVM);

    let vm = pool.wait_in_sync("h1", VM, LIMIT);
    let before_snapshot = load.acknowledged();
    pool.ok("h1", &["vm-snapshot", VM, "--wait"]);
    more_rows("the snapshot");

    let report = load.stop();
    assert_eq!(report.reconnects, 0, "{report:?}");
    let missing = || Postgres::connect_patiently()?.missing(report.acknowledged);
    assert_eq!(in_client(&lab, || eventually("the database to answer", LIMIT, missing)), Vec::<u64>::new());
    let snapshot = snapshots(pool, VM).pop().expect("it is listed");
    assert_eq!(rows_after_recovery(&copy(&lab, "h1", &vm, &snapshot, 0), before_snapshot), before_snapshot);
}
