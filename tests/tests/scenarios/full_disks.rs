//! File systems that run full: guests wait for room and lose nothing, and the pool continues.

use std::time::Duration;

use ev_api::snapshot::SnapshotView;
use ev_lab::DiskKind;
use ev_tests::{BESIDE_LOAD, Protected, TestLab, eventually};

const HOSTS: [&str; 2] = ["h1", "h2"];
const LIMIT: Duration = Duration::from_secs(90);
/// Commands that change the pool while its database has no room but its own.
const CHANGES: u64 = 100;
/// Running VMs may use this space. Snapshots may not.
const LEFT_BYTES: u64 = 1 << 30;

/// The guest's program counts what it has stored, as a database counts its rows.
#[test]
fn a_guest_waits_while_the_storage_of_both_hosts_is_full_and_loses_no_row() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let boot_id = protected.boot_id();
    let (first, count) = BESIDE_LOAD;
    let alerts = || protected.pool.ev("h1", &["alert-list", "--output", "json"]).map_err(|failure| failure.to_string());
    for host in HOSTS {
        lab.fill_disk(host, DiskKind::Storage, 0).expect("fills");
    }
    std::thread::scope(|scope| {
        // In case what the load writes has its room already.
        let bulk = scope.spawn(|| protected.fill(first, count, 7));
        eventually("an alert that says how much room is missing", LIMIT, || {
            let alerts = alerts()?;
            if alerts.contains("the VM waits") && alerts.contains("MiB more") { Ok(()) } else { Err(alerts) }
        });
        println!("{}", protected.pool.ok("h1", &["alert-list"]));
        assert!(!bulk.is_finished(), "the guest waits");
        for host in HOSTS {
            lab.unfill_disk(host, DiskKind::Storage).expect("empties");
        }
        bulk.join().expect("all of it is written");
    });
    load.wait_for_more(100, LIMIT);
    protected.check(first, count, 7);
    protected.in_sync("h1");
    assert_eq!(protected.boot_id(), boot_id, "it was not restarted");
    eventually("the end of the alert", LIMIT, || {
        let alerts = alerts()?;
        if alerts.contains("MiB more") { Err(alerts) } else { Ok(()) }
    });
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

/// The guest's own disks have room: it must not notice anything.
#[test]
fn a_pool_continues_while_the_file_system_of_its_database_is_full() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let before = protected.in_sync("h1");
    let boot_id = protected.boot_id();
    for host in HOSTS {
        lab.fill_disk(host, DiskKind::System, 0).expect("fills");
    }
    for change in 0..CHANGES {
        protected.pool.ok("h1", &["pool-set", "--blackout", &(20 + change % 2).to_string()]);
    }
    load.wait_for_more(100, LIMIT);
    assert_eq!(protected.boot_id(), boot_id);
    assert_eq!(protected.in_sync("h1").generation, before.generation);
    for host in HOSTS {
        lab.unfill_disk(host, DiskKind::System).expect("empties");
    }
    protected.assert_nothing_lost(load);
}

#[test]
fn a_snapshot_without_room_is_refused_with_what_helps_and_the_guest_continues() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, boot_id) = (protected.pool, protected.boot_id());
    lab.fill_disk("h2", DiskKind::Storage, LEFT_BYTES).expect("fills");
    let take = ["vm-snapshot", "tiny", "--wait"];
    let refused = pool.ev("h1", &take).expect_err("h2 has no room").message;
    assert!(refused.contains("h2 has no room") && refused.contains("free space on h2"), "{refused}");
    assert!(pool.json::<Vec<SnapshotView>>("h1", &["snapshot-list", "tiny"]).is_empty(), "nothing was changed");
    load.wait_for_more(50, LIMIT);

    lab.unfill_disk("h2", DiskKind::Storage).expect("empties");
    pool.ok("h1", &["vm-snapshot", "tiny", "--name", "second", "--host", "h2", "--wait"]);
    lab.fill_disk("h2", DiskKind::Storage, LEFT_BYTES).expect("fills");
    let file = lab.plan().dir.join("second.ova").display().to_string();
    let refused = pool.ev("h1", &["snapshot-export", "tiny", "second", &file]).expect_err("h2 has no room").message;
    assert!(refused.contains("h2 has no room"), "{refused}");
    lab.unfill_disk("h2", DiskKind::Storage).expect("empties");
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");
    protected.assert_nothing_lost(load);
}
