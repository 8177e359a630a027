//! Takeovers by a standby whose disk is slow, or does not answer.

use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

const SESSION: Session = Session(5);
const DISK: DiskId = DiskId(uuid::Uuid::from_u128(1));

fn driver() -> Driver {
    let make_spec: MakeSpec = Box::new(|| Err("not needed".to_owned()));
    let spec = WaitingSpec {
        qemu: Qemu::at(Path::new("/bin/false"), None),
        make_spec,
        disks: Vec::new(),
        storage_timeout: APPLY_TIME_MAX,
        heard: None,
        alive: tokio::sync::watch::Sender::new(()),
        firmware_disk: None,
    };
    Driver::new(spec, mpsc::channel(QUEUE_MAX).0)
}

fn started(driver: Driver) -> Waiting {
    let (orders, queue) = mpsc::channel(QUEUE_MAX);
    Waiting { orders, _task: tokio::spawn(driver.run(queue)) }
}

/// A standby that has decided its first epoch and has all of it but the disk's part applied.
fn waiting() -> Waiting {
    let mut driver = driver();
    let (session, disk, epoch) = (SESSION, DISK, Epoch::FIRST);
    driver.tell(StandbyEvent::Begin { session, disks: [DISK].into() });
    driver.tell(StandbyEvent::MemoryStaged { session, epoch });
    driver.tell(StandbyEvent::DiskStaged { session, disk, epoch, flushed: true });
    driver.tell(StandbyEvent::MemoryApplied { session, epoch });
    started(driver)
}

/// A standby whose QEMU is still being started, and a flag that is set when that has ended.
fn preparing() -> (Driver, Arc<AtomicBool>) {
    let has_ended = Arc::new(AtomicBool::new(false));
    let flag = Arc::clone(&has_ended);
    let preparing = tokio::spawn(async move {
        tokio::time::sleep(Duration::from_secs(1)).await;
        flag.store(true, Ordering::Relaxed);
        Err("it is needed no more".to_owned())
    });
    let devices = BTreeSet::new();
    let mut driver = driver();
    driver.begun = Some(Begun { session: SESSION, disks: vec![DISK], devices, preparing, replaced_by: None });
    (driver, has_ended)
}

#[tokio::test(start_paused = true)]
async fn no_qemu_that_was_being_started_is_left_when_a_host_is_the_standby_no_more() {
    let (driver, has_ended) = preparing();
    started(driver).end().await;
    assert!(has_ended.load(Ordering::Relaxed), "the next QEMU of the VM could not start");
    let (driver, has_ended) = preparing();
    let waiting = started(driver);
    let outcome = waiting.take_over().await;
    assert!(has_ended.load(Ordering::Relaxed), "the guest could not start from its disks");
    assert!(outcome.await.is_ok_and(|outcome| outcome.is_err()));
}

#[tokio::test(start_paused = true)]
async fn a_takeover_has_failed_only_when_the_guest_can_start_from_its_disks() {
    let (mut driver, has_ended) = preparing();
    let (outcome, result) = oneshot::channel();
    driver.outcome = Some(outcome);
    driver.tell(StandbyEvent::TakeOver);
    let (_orders, queue) = mpsc::channel(QUEUE_MAX);
    tokio::spawn(driver.finish(queue));
    assert!(result.await.is_ok_and(|outcome| outcome.is_err_and(|why| why.contains("no whole checkpoint"))));
    assert!(has_ended.load(Ordering::Relaxed), "a QEMU of the VM was left");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_goes_on_as_soon_as_the_disk_has_applied_what_was_decided() {
    let start = tokio::time::Instant::now();
    let waiting = waiting();
    let outcome = waiting.take_over().await;
    waiting.disk(DiskNotice::Applied { disk: DISK, session: SESSION, epoch: Epoch::FIRST });
    // There is no QEMU in this test that could be handed over: the outcome is dropped.
    assert!(outcome.await.is_err());
    assert!(start.elapsed() < APPLY_TIME_MAX, "it waited for what had been told");
}

#[tokio::test(start_paused = true)]
async fn a_takeover_ends_without_the_disk_after_a_while() {
    let waiting = waiting();
    let outcome = waiting.take_over().await;
    assert!(outcome.await.is_ok_and(|outcome| outcome.is_err_and(|why| why.contains("not applied in time"))));
}
