//! A disk hangs for a minute: it answers no write, and gives no error. The guest continues on the other host's disk, and the disk's replica
//! returns when the disk answers again.

use std::time::{Duration, Instant};

use ev_failpoint::Step;
use ev_lab::DiskKind;
use ev_pace::deadline;
use ev_tests::{Load, LoadReport, Protected, Service, System, TestLab, TinyGuest, TinyImage, eventually, in_client};

use crate::level3::steps::until_reached;

const HANG: Duration = Duration::from_secs(60);
/// A load writes for so long into a hang, and into the time after it. Its longest wait is at the beginning of each.
const WATCHED: Duration = Duration::from_secs(15);
const LIMIT: Duration = Duration::from_secs(180);
/// Writes by which the guest's longest flush is measured before any disk hangs.
const MEASURED_WRITES: u64 = 200;

/// How long a guest may wait for a disk that hangs: until the storage timeout is over and the pool has changed the VM's record.
struct Standstill {
    storage_timeout: Duration,
    change: Duration,
}

/// The product's own setting, in milliseconds. Other scenarios use a longer one.
const STORAGE_TIMEOUT: &str = "3000";

const LEVEL_2: Standstill = Standstill { storage_timeout: Duration::from_secs(3), change: Duration::from_secs(2) };
const LEVEL_3: Standstill = Standstill { storage_timeout: Duration::from_secs(1), change: Duration::from_secs(1) };

impl Standstill {
    /// The storage timeout is never below four times the longest flush.
    fn limit(&self, longest_flush: Duration) -> Duration {
        self.storage_timeout.max(longest_flush * 4) + deadline(self.change)
    }
}

/// A client of the guest that writes and flushes from now on. It keeps its connection: an attempt to connect during a takeover
/// would add the client's own timeout to the wait.
fn load(lab: &TestLab, before: &LoadReport) -> Load {
    let load = Load::start(lab, before.acknowledged, || TinyGuest::connect_eagerly(TinyImage::ADDRESS));
    load.wait_for_more(10, LIMIT);
    load
}

/// The disk hangs for a minute. Gives what a load saw at the beginning, and what one saw when the disk answered again.
fn hang(lab: &TestLab, host: &str, before: &LoadReport, whole_again: impl FnOnce()) -> [LoadReport; 2] {
    let (began, during) = (Instant::now(), load(lab, before));
    lab.hang_disk(host, DiskKind::Storage).expect("hangs");
    std::thread::sleep(WATCHED);
    during.wait_for_more(10, LIMIT);
    let during = during.stop();
    std::thread::sleep(HANG.saturating_sub(began.elapsed()));
    let after = load(lab, &during);
    lab.answer_disk(host, DiskKind::Storage).expect("answers");
    whole_again();
    after.wait_for_more(10, LIMIT);
    let seen = [during, after.stop()];
    println!("the disk of {host} hung: {seen:?}");
    assert!(seen.iter().all(|report| report.reconnects == 0), "the client lost its connection");
    seen
}

fn assert_nothing_is_missing(lab: &TestLab, report: &LoadReport) {
    let missing = in_client(lab, || {
        eventually("the guest to answer", LIMIT, || {
            TinyGuest::connect(TinyImage::ADDRESS)?.missing(report.acknowledged)
        })
    });
    assert!(missing.is_empty(), "acknowledged and lost: {missing:?}");
}

#[test]
fn a_disk_that_hangs_on_either_host_stops_a_level_2_guest_for_five_seconds_at_most() {
    let lab = TestLab::up(2, 1);
    let (protected, first) = Protected::tiny(&lab);
    protected.pool.ok("h1", &["pool-set", "--storage-timeout", STORAGE_TIMEOUT]);
    let boot_id = protected.boot_id();
    first.wait_for_more(MEASURED_WRITES, LIMIT);
    let mut report = first.stop();
    let limit = LEVEL_2.limit(report.longest_gap);
    println!("longest flush {:?}, so the guest may wait for {limit:?}", report.longest_gap);
    let active = protected.in_sync("h1").active.expect("it runs");
    for host in [protected.other_than(&active), active.clone()] {
        let [during, after] = hang(&lab, &host, &report, || {
            protected.in_sync(&active);
        });
        for seen in [&during, &after] {
            assert!(
                seen.longest_gap < limit,
                "the guest waited for {:?} with a hanging disk on {host}",
                seen.longest_gap
            );
        }
        report = after;
    }
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");
    assert_nothing_is_missing(&lab, &report);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

#[test]
fn a_disk_that_hangs_on_either_host_stops_a_level_3_guest_for_two_seconds_at_most() {
    let lab = TestLab::up(2, 1);
    let (system, first) = System::tiny_with_writes(&lab);
    system.pool.ok("h1", &["pool-set", "--storage-timeout", STORAGE_TIMEOUT]);
    let boot_id = system.boot_id();
    first.wait_for_more(MEASURED_WRITES, LIMIT);
    let mut report = first.stop();
    let limit = LEVEL_3.limit(report.longest_gap);
    println!("longest flush {:?}, so the guest may wait for {limit:?}", report.longest_gap);
    // The standby's disk, and then the active host's: then the guest continues on the standby.
    for host in ["h2", "h1"] {
        let before = system.protected("h1");
        let [during, after] = hang(&lab, host, &report, || {
            system.protected_anew("h1", &before);
        });
        // What follows is a new synchronisation, which has limits of its own.
        assert!(
            during.longest_gap < limit,
            "the guest waited for {:?} with a hanging disk on {host}",
            during.longest_gap
        );
        report = after;
    }
    assert_eq!(system.protected("h1").active_host(), "h2");
    assert_eq!(system.boot_id(), boot_id, "the guest went on");
    assert_nothing_is_missing(&lab, &report);
}

#[test]
fn the_guest_continues_on_the_standby_although_a_pause_fails_before_the_storage_timeout() {
    let lab = TestLab::up(2, 1);
    let (system, first) = System::tiny_with_writes(&lab);
    // Slow flushes make the timeout as long.
    system.pool.ok("h1", &["pool-set", "--storage-timeout", "15000"]);
    let boot_id = system.boot_id();
    first.wait_for_more(50, LIMIT);
    lab.hang_disk("h1", DiskKind::Storage).expect("hangs");
    eventually("the guest to continue on h2", Duration::from_secs(20), || {
        let host = system.view("h2").active;
        if host.as_deref() == Some("h2") { Ok(()) } else { Err(format!("it is on {host:?}")) }
    });
    first.wait_for_more(10, LIMIT);
    lab.answer_disk("h1", DiskKind::Storage).expect("answers");
    system.protected("h1");
    assert_eq!(system.boot_id(), boot_id);
    assert_nothing_is_missing(&lab, &first.stop());
}

#[test]
fn a_disk_that_hangs_at_the_first_checkpoint_does_not_end_the_guest() {
    let lab = TestLab::up(2, 1);
    let system = System::start_tiny(&lab);
    system.protected("h1");
    let load = Load::start(&lab, 0, || TinyGuest::connect_patiently(TinyImage::ADDRESS));
    let (pool, boot_id) = (system.pool, system.boot_id());
    pool.ok("h1", &["pool-set", "--storage-timeout", STORAGE_TIMEOUT]);
    for host in ["h2", "h1"] {
        pool.ok("h1", &["vm-protect", system.vm, "--level", "2", "--wait"]);
        system.wait("h1", "the standby to be released", |view| view.level == 2 && view.memory.is_none());
        pool.wait_in_sync("h1", system.vm, LIMIT);
        let before_pause = lab.stop_at("h1", Step::ActiveBeforeStop);
        pool.ok("h1", &["vm-protect", system.vm, "--level", "3"]);
        until_reached(&before_pause);
        lab.hang_disk(host, DiskKind::Storage).expect("hangs");
        before_pause.disarm().expect("the Availability Manager continues");
        std::thread::sleep(WATCHED);
        load.wait_for_more(10, LIMIT);
        lab.answer_disk(host, DiskKind::Storage).expect("answers");
        system.protected("h1");
        assert_eq!(system.boot_id(), boot_id, "the disk of {host} hung");
    }
    let report = load.stop();
    println!("{report:?}");
    assert_eq!(report.reconnects, 0);
    assert_nothing_is_missing(&lab, &report);
}
