//! The host with the newest disks is lost while they are copied. A person can then return to the older disks of another host.

use std::time::Duration;

use ev_api::event::AlertView;
use ev_api::pool::PoolView;
use ev_api::vm::{DiskView, PowerState};
use ev_tests::{Pool, Protected, TestLab, TinyImage, eventually, use_console};

const LIMIT: Duration = Duration::from_secs(120);
/// Parts of the disk in MiB: one that is written before and after, one that makes the copy take its time.
const REWRITTEN: (u64, u64) = (16, 64);
const LARGE: (u64, u64) = (128, 800);
/// The copy takes most of a minute, so it is still under way when the guest has written and a host has died.
const COPY_RATE: &str = "20M";

fn wait_for_the_middle_of_a_copy(pool: &Pool<'_>) {
    eventually("a copy in the middle", LIMIT, || {
        let disks: Vec<DiskView> =
            pool.try_json("h1", &["disk-show", "tiny"]).map_err(|failure| failure.to_string())?;
        // `moved_bytes` also counts what the other host has not written yet.
        let middle = |disk: &DiskView| disk.copy.as_ref().is_some_and(|copy| copy.running && copy.done_bytes > 0);
        if disks.iter().any(middle) { Ok(()) } else { Err(format!("{disks:?}")) }
    });
}

fn wait_for_another_master(pool: &Pool<'_>) {
    eventually("another host to lead the pool", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        if view.master.as_deref().is_some_and(|master| master != "h1") {
            Ok(())
        } else {
            Err(format!("{:?}", view.master))
        }
    });
}

/// A VM whose newest disks were on h1, which has died while it copied them to h2.
fn stranded(lab: &TestLab) -> Protected<'_> {
    let pool = Pool::create(lab);
    pool.ok("h1", &TinyImage::find().create_arguments("tiny", "1G", TinyImage::ADDRESS));
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    let protected = Protected { lab, pool, vm: "tiny" };
    protected.boot_id();
    protected.fill(REWRITTEN.0, REWRITTEN.1, 7);
    protected.in_sync("h1");
    lab.kill("h2").expect("dies");
    protected.fill(REWRITTEN.0, REWRITTEN.1, 8);
    protected.fill(LARGE.0, LARGE.1, 9);
    pool.ok("h1", &["pool-set", "--copy-rate", COPY_RATE]);
    lab.start("h2").expect("starts");
    wait_for_the_middle_of_a_copy(&pool);
    lab.kill("h1").expect("dies");
    wait_for_another_master(&pool);

    eventually("an alert", LIMIT, || {
        let alerts: Vec<AlertView> = pool.try_json("h2", &["alert-list"]).map_err(|failure| failure.to_string())?;
        let stranded = |alert: &AlertView| alert.object == "tiny" && alert.action.contains("ev vm-revert");
        if alerts.iter().any(stranded) { Ok(()) } else { Err(format!("{alerts:?}")) }
    });
    protected
}

#[test]
fn a_person_goes_back_to_the_older_state_in_the_console() {
    let lab = TestLab::up(2, 1);
    let protected = stranded(&lab);
    use_console(&lab, "q1", protected.pool, "anna", "older-state.js", protected.vm);
    protected.boot_id();
    protected.check(REWRITTEN.0, REWRITTEN.1, 7);
}

#[test]
fn the_state_before_a_copy_is_had_back_when_the_good_host_is_lost() {
    let lab = TestLab::up(2, 1);
    let protected = stranded(&lab);
    let pool = protected.pool;
    let refused = |arguments: &[&str], why: &str| {
        let failure = pool.ev("h2", arguments).expect_err("it is refused");
        assert!(failure.message.contains(why), "{failure}");
    };
    refused(&["vm-revert", "tiny", "--host", "h2", "--give-up-newer-writes"], "vm-force-off");
    pool.ok("h2", &["vm-force-off", "tiny"]);
    pool.wait_vm("h2", "tiny", "the end to be on record", LIMIT, |vm| vm.power == PowerState::Off);
    refused(&["vm-revert", "tiny", "--host", "h2"], "--give-up-newer-writes");
    refused(&["vm-revert", "tiny", "--host", "h1", "--give-up-newer-writes"], "no older state to restore");
    // The record is written before the AM is told.
    eventually("the older state", LIMIT, || {
        pool.ev("h2", &["vm-revert", "tiny", "--host", "h2", "--give-up-newer-writes"])
    });
    pool.ok("h2", &["vm-start", "tiny"]);
    protected.boot_id();
    protected.check(REWRITTEN.0, REWRITTEN.1, 7);

    // The lost host was not lost after all: it is brought in step with the older state.
    pool.ok("h2", &["pool-set", "--copy-rate", "0"]);
    lab.start("h1").expect("starts");
    let view = protected.in_sync("h2");
    assert_eq!(view.active.as_deref(), Some("h2"));
    println!("{}", pool.compare("h2", "tiny", &[]).expect("they are alike"));
    protected.in_sync("h2");
    lab.kill("h2").expect("dies");
    pool.wait_vm("h1", "tiny", "the guest on h1", LIMIT, |vm| vm.active.as_deref() == Some("h1"));
    protected.boot_id();
    protected.check(REWRITTEN.0, REWRITTEN.1, 7);
    protected.one_guest_process();
}

#[test]
fn the_standbys_copy_is_had_back_when_the_active_host_is_lost_while_a_third_one_takes_the_standbys_place() {
    let lab = TestLab::up(3, 0);
    let pool = Pool::create(&lab);
    pool.ok("h1", &TinyImage::find().create_arguments("tiny", "1G", TinyImage::ADDRESS));
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--host", "h2", "--wait"]);
    pool.ok("h1", &["vm-start", "tiny"]);
    let protected = Protected { lab: &lab, pool, vm: "tiny" };
    protected.boot_id();
    protected.fill(REWRITTEN.0, REWRITTEN.1, 7);
    protected.fill(LARGE.0, LARGE.1, 9);
    protected.in_sync("h1");

    pool.ok("h1", &["pool-set", "--copy-rate", COPY_RATE]);
    let mut protect = lab.command("h1", "ev").expect("h1 is in the lab");
    let output = protect.args(["vm-protect", "tiny", "--level", "2", "--host", "h3"]).output().expect("ev runs");
    let notes = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success() && notes.contains("ev vm-revert tiny --host h2"), "{notes}");
    wait_for_the_middle_of_a_copy(&pool);
    protected.fill(REWRITTEN.0, REWRITTEN.1, 8);
    lab.kill("h1").expect("dies");
    wait_for_another_master(&pool);

    // As the note says.
    pool.ok("h2", &["vm-protect", "tiny", "--level", "2", "--host", "h2"]);
    pool.ok("h2", &["vm-force-off", "tiny"]);
    pool.wait_vm("h2", "tiny", "the end to be on record", LIMIT, |vm| vm.power == PowerState::Off);
    eventually("the older state", LIMIT, || {
        pool.ev("h2", &["vm-revert", "tiny", "--host", "h2", "--give-up-newer-writes"])
    });
    pool.ok("h2", &["vm-start", "tiny"]);
    protected.boot_id();
    protected.check(REWRITTEN.0, REWRITTEN.1, 7);
    protected.check(LARGE.0, LARGE.1, 9);
}
