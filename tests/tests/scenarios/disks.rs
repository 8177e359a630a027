//! Disks of hosts: failed, replaced by a blank one, full.

use std::os::unix::fs::FileExt;
use std::time::Duration;

use ev_api::event::{AlertView, EventView, Severity};
use ev_api::job::JobView;
use ev_lab::{DiskKind, RepairKind};
use ev_tests::{Pool, Protected, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(120);

#[test]
fn a_failed_disk_under_the_guest_is_served_from_the_other_host() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let boot_id = protected.boot_id();
    let active = protected.in_sync("h1").active.expect("it runs");
    lab.fail_disk(&active, DiskKind::Storage).expect("fails");
    load.wait_for_more(100, LIMIT);
    lab.repair_disk(&active, DiskKind::Storage, RepairKind::Same).expect("repairs");
    load.wait_for_more(100, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest did not notice");
    let view = protected.in_sync(&active);
    assert_eq!(view.active.as_deref(), Some(active.as_str()), "its replica came back under it");
    assert!(view.disks.iter().filter_map(|disk| disk.copy.as_ref()).all(|copy| !copy.full), "{view:?}");
    assert_eq!(protected.boot_id(), boot_id, "nor did it notice that");
    // What came back is all there.
    let other = protected.other_than(&active);
    lab.kill(&other).expect("dies");
    load.wait_for_more(50, LIMIT);
    lab.kill(&active).expect("dies");
    lab.start(&active).expect("starts");
    load.wait_for_more(50, LIMIT);
    lab.start(&other).expect("starts");
    protected.in_sync(&active);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

#[test]
fn the_active_hosts_disk_fails_and_the_vm_keeps_running_through_restarts() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let first = protected.in_sync("h1").active.expect("it runs");
    let second = protected.other_than(&first);
    let runs_on = |host: &str| {
        protected.pool.wait_vm("h1", "tiny", "the guest on the host with the good disk", LIMIT, |vm| {
            vm.active.as_deref() == Some(host)
        });
        load.wait_for_more(50, LIMIT);
    };
    lab.fail_disk(&first, DiskKind::Storage).expect("fails");
    load.wait_for_more(50, LIMIT);

    // The guest is rebooted: it starts where the good disk is.
    let boot_id = protected.boot_id();
    protected.pool.ok("h1", &["vm-reboot", "tiny", "--force"]);
    runs_on(&second);
    assert_ne!(protected.boot_id(), boot_id);
    lab.repair_disk(&first, DiskKind::Storage, RepairKind::Same).expect("repairs");
    protected.in_sync("h1");

    // The other way round. The partner's AM is restarted: the guest notices nothing.
    lab.fail_disk(&second, DiskKind::Storage).expect("fails");
    load.wait_for_more(50, LIMIT);
    let boot_id = protected.boot_id();
    assert_eq!(lab.kill_program(&first, "ev-am").expect("on"), 1);
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id);

    // The partner's host loses its power, and with it what the guest had not flushed: the guest starts again there.
    lab.kill(&first).expect("dies");
    lab.start(&first).expect("starts");
    runs_on(&first);
    assert_ne!(protected.boot_id(), boot_id);

    lab.repair_disk(&second, DiskKind::Storage, RepairKind::Same).expect("repairs");
    protected.in_sync(&first);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(2..=2);
}

#[test]
fn a_failed_disk_of_the_partner_is_copied_anew_after_its_replacement() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let boot_id = protected.boot_id();
    let active = protected.in_sync("h1").active.expect("it runs");
    let other = if active == "h1" { "h2" } else { "h1" };
    lab.fail_disk(other, DiskKind::Storage).expect("fails");
    load.wait_for_more(100, LIMIT);
    lab.repair_disk(other, DiskKind::Storage, RepairKind::Blank).expect("replaces");
    load.wait_for_more(100, LIMIT);
    protected.in_sync(&active);
    lab.kill(&active).expect("dies");
    load.wait_for_more(50, LIMIT);
    assert_ne!(protected.boot_id(), boot_id);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(1..=1);
}

/// Waits for a regular comparison that finds no difference. It leaves an event and no job.
fn compare_regularly(pool: Pool<'_>, host: &str) {
    let jobs = || pool.json::<Vec<JobView>>(host, &["job-list"]).iter().map(|job| job.number).max();
    let last_success = || {
        let events: Vec<EventView> = pool.try_json(host, &["event-list"]).map_err(|failure| failure.to_string())?;
        let is_success =
            |event: &&EventView| event.kind.as_deref() == Some("disk-compared") && event.severity == Severity::Info;
        Ok::<_, String>(events.iter().filter(is_success).map(|event| event.number).max())
    };
    let (job, success) = (jobs(), eventually("the pool to answer", LIMIT, last_success));
    pool.ok(host, &["pool-set", "--scrub-interval", "1s"]);
    eventually("the event of a regular comparison", LIMIT, || match last_success()? {
        last if last > success => Ok(()),
        last => Err(format!("the last one is event {last:?}")),
    });
    pool.ok(host, &["pool-set", "--scrub-interval", "0"]);
    assert_eq!(jobs(), job, "nobody has asked for it");
}

/// Both drives seem sound, so `--repair` must ask which one is right.
fn assert_no_side_is_chosen(pool: Pool<'_>, host: &str) {
    let failure = eventually("the pool to know the difference", LIMIT, || {
        let failure = pool.compare(host, "tiny", &["--repair"]).expect_err("the replicas still differ");
        if failure.message.contains("can't choose") { Ok(failure) } else { Err(failure) }
    });
    assert!(failure.message.contains("--repair-from HOST"), "{failure}");
}

/// Storage of either host changes a block. Nothing is overwritten before a person says which host is right.
#[test]
fn a_replica_that_rots_is_found_on_demand_and_in_the_background_and_repaired_from_the_chosen_host() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let view = protected.in_sync("h1");
    let active = view.active.expect("it runs");
    let other = if active == "h1" { "h2" } else { "h1" };
    let file = |host: &str| {
        let node = lab.plan().node(host).expect("a host");
        let replica = lab.plan().state_dir(node).join("vms").join(view.uuid.to_string()).join("disk-0.raw");
        std::fs::File::options().read(true).write(true).open(replica).expect("the replica is there")
    };
    // Far behind what the guest writes.
    let rot = |host: &str, at_mib: u64| file(host).write_all_at(&[0x5a; 4096], at_mib << 20).expect("it is written");
    let first_byte = |host: &str, at_mib: u64| {
        let mut byte = [0];
        file(host).read_exact_at(&mut byte, at_mib << 20).expect("it is read");
        byte[0]
    };
    let pool = protected.pool;
    let compare = |more: &[&str]| pool.compare(&active, "tiny", more);
    let alike = compare(&[]).expect("they are alike");
    assert!(alike.contains("alike"), "{alike}");

    rot(other, 200);
    let failure = compare(&[]).expect_err("they differ");
    assert!(failure.message.contains("the replicas differ"), "{failure}");
    assert_no_side_is_chosen(pool, &active);
    let repaired = compare(&["--repair-from", &active]).expect("they are made alike");
    assert!(repaired.contains(&format!("replaced by those of {active}")), "{repaired}");
    let alike = compare(&[]).expect("they are alike");
    assert!(alike.contains("alike"), "{alike}");
    pool.ok(&active, &["disk-put-back", "tiny", "--host", other]);
    assert_eq!((first_byte(&active, 200), first_byte(other, 200)), (0, 0x5a), "the old block is there again");
    compare(&["--repair-from", &active]).expect("they are made alike");

    compare_regularly(pool, &active);

    // The active host's own disk: the background comparison used to copy this block over the right one.
    rot(&active, 210);
    pool.ok(&active, &["pool-set", "--scrub-interval", "1s"]);
    let alert = format!("at offset {}", 210 << 20);
    let has_alert = || {
        // A table would break the text into lines.
        let alerts = pool.ev(&active, &["alert-list", "--output", "json"]).map_err(|failure| failure.to_string())?;
        Ok::<_, String>((alerts.contains(&alert), alerts))
    };
    eventually("the alert of the comparison in the background", LIMIT, || match has_alert()? {
        (true, _) => Ok(()),
        (false, alerts) => Err(alerts),
    });
    assert_eq!((first_byte(&active, 210), first_byte(other, 210)), (0x5a, 0), "nothing was overwritten");
    pool.ok(&active, &["pool-set", "--scrub-interval", "0"]);
    println!("{}", pool.ok(&active, &["disk-show", "tiny"]));
    compare(&["--repair-from", other]).expect("they are made alike");
    assert_eq!((first_byte(&active, 210), first_byte(other, 210)), (0, 0));
    compare(&[]).expect("they are alike");
    eventually("the end of the alert", LIMIT, || match has_alert()? {
        (false, _) => Ok(()),
        (true, alerts) => Err(alerts),
    });
    load.wait_for_more(10, LIMIT);
    protected.in_sync(&active);
    lab.kill(&active).expect("dies");
    load.wait_for_more(10, LIMIT);
    protected.assert_nothing_lost(load);
}

#[test]
fn a_storage_that_is_not_mounted_is_away_and_its_replicas_come_back_when_it_is() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let active = protected.in_sync("h1").active.expect("it runs");
    let other = protected.other_than(&active);
    lab.unmount_disk(&other, DiskKind::Storage).expect("is unmounted");
    for program in ["ev-am", "evd"] {
        lab.kill_program(&other, program).expect("on");
    }
    eventually("the alert", LIMIT, || {
        let alerts: Vec<AlertView> =
            protected.pool.try_json(&active, &["alert-list"]).map_err(|error| error.to_string())?;
        let text = alerts.iter().map(|alert| alert.message.as_str()).collect::<Vec<_>>().join("; ");
        if text.contains("not mounted") { Ok(()) } else { Err(text) }
    });
    load.wait_for_more(50, LIMIT);
    let node = lab.plan().node(&other).expect("a host");
    let point = lab.plan().mount_point(node, DiskKind::Storage);
    assert_eq!(
        std::fs::read_dir(&point).expect("the folder is there").count(),
        0,
        "nothing is created where it belongs"
    );

    lab.repair_disk(&other, DiskKind::Storage, RepairKind::Same).expect("is mounted");
    let view = protected.in_sync(&active);
    assert!(view.disks.iter().filter_map(|disk| disk.copy.as_ref()).all(|copy| !copy.full), "{view:?}");
    protected.assert_nothing_lost(load);
}
