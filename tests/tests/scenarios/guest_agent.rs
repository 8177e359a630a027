//! Snapshots of a guest in which the QEMU guest agent runs: its file systems are at rest, and always continue.

use std::time::Duration;

use ev_api::snapshot::SnapshotView;
use ev_tests::{DebianGuest, Load, Pool, Postgres, TestLab, eventually, in_client, was_at_rest};

use crate::snapshots::{copy, snapshots};

/// Longest time until Debian has booted. Its processor is emulated.
const BOOT_LIMIT: Duration = Duration::from_secs(180);
/// Longest time until the agent answers, and until the database continues. While the test waits for the agent, it takes
/// a snapshot every two seconds. A VM can have 64 snapshots.
const LIMIT: Duration = Duration::from_secs(50);
/// A snapshot waits for an agent that takes this many seconds, as that of a busy Windows can.
const SLOW_S: u32 = 10;
/// A snapshot waits for 65 seconds at most.
const TOO_SLOW_S: u32 = 72;

fn take(pool: Pool<'_>, name: &str) -> SnapshotView {
    pool.ok("h1", &["vm-snapshot", "db01", "--name", name, "--wait"]);
    let found = snapshots(pool, "db01").into_iter().find(|snapshot| snapshot.name == name);
    found.expect("it is listed")
}

/// Takes snapshots until the agent takes part in one.
#[track_caller]
fn take_at_rest(pool: Pool<'_>, name: &str) -> SnapshotView {
    let mut attempt = 0;
    eventually("a snapshot with the file systems at rest", LIMIT, || {
        attempt += 1;
        let snapshot = take(pool, &format!("{name}-{attempt}"));
        snapshot.not_quiesced.clone().map_or(Ok(snapshot), Err)
    })
}

#[test]
fn a_snapshot_has_file_systems_at_rest_and_is_taken_all_the_same_if_the_agent_hangs() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &DebianGuest::find().import_arguments("db01"));
    pool.ok("h1", &["vm-start", "db01"]);
    let load = Load::start(&lab, 0, Postgres::connect_patiently);
    load.wait_for_more(50, BOOT_LIMIT);
    let vm = pool.vm("h1", "db01");
    let shows_rest = |snapshot: &SnapshotView| was_at_rest(&copy(&lab, "h1", &vm, snapshot, 0));

    let snapshot = take_at_rest(pool, "agent-runs");
    assert!(shows_rest(&snapshot), "{snapshot:?}");
    load.wait_for_more(50, LIMIT);
    let inside = pool.wait_vm("h1", "db01", "what the agent says", BOOT_LIMIT, |vm| vm.inside.system.is_some()).inside;
    assert!(inside.system.as_ref().is_some_and(|system| system.starts_with("Debian")), "{inside:?}");
    assert!(inside.file_systems.iter().any(|one| one.path == "/" && one.free_bytes > 1 << 30), "{inside:?}");
    println!("{}", pool.ok("h1", &["vm-show", "db01"]));
    assert!(pool.ok("h1", &["vm-list"]).contains("10.10.3.20"));

    pool.ok("h1", &["vm-snapshot", "db01", "--name", "left-alone", "--no-freeze", "--wait"]);
    let snapshot =
        snapshots(pool, "db01").pop().filter(|snapshot| snapshot.name == "left-alone").expect("it is the newest");
    assert!(snapshot.not_quiesced.is_some() && !shows_rest(&snapshot), "{snapshot:?}");

    let hang = |seconds| {
        in_client(&lab, || eventually("the database to answer", LIMIT, || Postgres::connect()?.hang_agent(seconds)));
    };
    hang(SLOW_S);
    let snapshot = take(pool, "agent-is-slow");
    assert!(snapshot.not_quiesced.is_none() && shows_rest(&snapshot), "{snapshot:?}");

    hang(TOO_SLOW_S);
    let snapshot = take(pool, "agent-hangs");
    let why = snapshot.not_quiesced.as_deref().unwrap_or_default();
    assert!(why.contains("did not finish guest-fsfreeze-freeze"), "{snapshot:?}");
    assert!(!shows_rest(&snapshot), "{snapshot:?}");

    // The agent stops hanging after the snapshot, and only then brings the file systems to rest. They must continue.
    take_at_rest(pool, "agent-continues");
    load.wait_for_more(50, LIMIT);

    // The Availability Manager dies before the file systems are at rest. The next one must let them continue.
    let mut database = in_client(&lab, || eventually("the database to answer", LIMIT, Postgres::connect));
    in_client(&lab, || database.hang_agent(SLOW_S)).expect("the database answers");
    pool.ok("h1", &["vm-snapshot", "db01", "--name", "manager-dies"]);
    in_client(&lab, || {
        eventually("the agent to hang", LIMIT, || match database.agent_hangs() {
            Ok(true) => Ok(()),
            other => Err(format!("{other:?}")),
        });
    });
    lab.kill_program("h1", "ev-am").expect("it runs");
    eventually("the next Availability Manager to let the file systems continue", LIMIT, || {
        let log: String = lab.manager_logs().into_values().collect();
        let of_next = log.rsplit_once("taking up the guest").map_or("", |(_, rest)| rest);
        if of_next.contains("were still at rest, and continue") { Ok(()) } else { Err("it has not logged that") }
    });
    load.wait_for_more(50, LIMIT);
    assert_eq!(load.stop().reconnects, 0, "the guest ran on");
}

#[test]
fn a_backup_has_file_systems_at_rest_unless_a_person_declines() {
    let lab = TestLab::up(1, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &DebianGuest::find().import_arguments("db01"));
    pool.ok("h1", &["vm-start", "db01"]);
    pool.ok("h1", &["backup-target-add", "nas", lab.outside("nas").to_str().expect("a plain path")]);
    let vm = pool.wait_vm("h1", "db01", "what the agent says", BOOT_LIMIT, |vm| vm.inside.system.is_some());
    let plan = lab.plan();
    let folder = plan.state_dir(plan.node("h1").expect("a host")).join(format!("vms/{}/snapshots", vm.uuid));
    for (options, is_at_rest) in [(&[][..], true), (&["--no-freeze"], false)] {
        pool.ok("h1", &[&["vm-backup", "db01", "--wait"], options].concat());
        // The snapshot of the newest backup stays as the base of the next one.
        let base = eventually("one snapshot to be left", LIMIT, || {
            let all: Vec<_> = std::fs::read_dir(&folder).expect("a folder").flatten().collect();
            if let [only] = &all[..] { Ok(only.path()) } else { Err(all.len()) }
        });
        assert_eq!(was_at_rest(&base.join("disk-0.raw")), is_at_rest, "{options:?}");
    }
}
