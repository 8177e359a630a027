//! Guests that restart themselves or switch themselves off, also while no AM watches them.

use std::time::Duration;

use ev_core::report::{EndCause, GuestState};
use ev_core::vm::{Desired, Level};

use crate::support::pool::{ONE, Pool, TWO};
use crate::support::{Host, Serial, running, until, until_guest};

/// A guest at level 1 that obeys its serial port.
async fn obedient_guest() -> (Pool, Host, Serial) {
    let pool = Pool::start(1).await;
    let mut host = Host::new(&pool, ONE);
    host.import_boot_disk();
    host.configure(&pool, &[]);
    host.start_am();
    until("the replica", || host.file("disk-0.meta").exists()).await;
    pool.place(Level::Restart, &[ONE, TWO]);
    pool.desire(Desired::Running);
    until_guest(&pool, ONE, "the guest's start", running).await;
    let mut serial = Serial::connect(&host).await;
    serial.wake().await;
    (pool, host, serial)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_that_reboots_starts_again_at_once_in_a_new_qemu() {
    let (pool, host, mut serial) = obedient_guest().await;
    for _ in 0..2 {
        let (since, qemu) = (pool.since().unwrap(), host.qemu_pid());
        let rebooted = std::time::Instant::now();
        serial.send("b").await;
        until("a new start", || pool.since().is_some_and(|new| new > since)).await;
        until_guest(&pool, ONE, "the guest's restart", running).await;
        println!("QEMU runs again after {:?}", rebooted.elapsed());
        assert_ne!(host.qemu_pid(), qemu);
        serial = Serial::connect(&host).await;
        serial.wake().await;
    }
    host.until_logged("GuestReboot").await;
    assert!(!host.log().contains("Crashed"), "{}", host.log());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_guest_that_ends_itself_while_its_am_is_away_starts_again_only_after_a_reboot() {
    let (pool, mut host, mut serial) = obedient_guest().await;
    let since = pool.since().unwrap();
    host.kill_am();
    serial.send("b").await;
    // QEMU flushes its disks before it ends, so it waits for the next process.
    tokio::time::sleep(Duration::from_secs(1)).await;
    host.start_am();
    until("a new start", || pool.since().is_some_and(|new| new > since)).await;
    until_guest(&pool, ONE, "the guest's restart", running).await;

    let mut serial = Serial::connect(&host).await;
    serial.wake().await;
    host.kill_am();
    serial.send("s").await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    host.start_am();
    until("the record that it is off", || pool.since().is_none()).await;
    let ended = |guest: &GuestState| {
        matches!(guest, GuestState::Absent | GuestState::Ended { cause: EndCause::GuestShutdown, .. })
    };
    until_guest(&pool, ONE, "the report", ended).await;
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert_eq!((pool.since(), host.qemu_pid()), (None, None), "it stays off");
}
