//! A running guest gets a disk, and the files of the disk stay when it is removed until it is purged.

use ev_core::ids::{DiskId, Generation};
use ev_core::pool::{Command, HardwareChange, Outcome};
use ev_core::vm::{Bus, Desired, Device, DiskConfig};
use ev_wire::am::{AmAnswer, AmCall, DeviceOrder};
use rustix::process::Signal;
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::support::pool::{DISK_BYTES, ONE, Pool, VM};
use crate::support::{Host, patience, running, signal, until, until_guest};

const NEW: DiskId = DiskId(Uuid::from_u128(0xd9));

fn change(pool: &Pool, change: HardwareChange) {
    assert_eq!(pool.command(Command::VmHardware { id: VM, change }), Outcome::Done);
}

/// Gives the order until the AM has carried it out.
async fn obeys(host: &Host, order: DeviceOrder) {
    let deadline = Instant::now() + patience();
    loop {
        match host.call(AmCall::Device(order.clone())).await {
            AmAnswer::Done => return,
            AmAnswer::UnderWay => assert!(Instant::now() < deadline, "waited in vain for {order:?}"),
            other => panic!("{order:?}: {other:?}"),
        }
        sleep(std::time::Duration::from_millis(50)).await;
    }
}

/// A running guest whose VM has the disk [`NEW`] from its next start on, and the generation since which it has run.
async fn guest_with_new_disk() -> (Pool, Host, Generation) {
    let pool = Pool::start(1).await;
    pool.upgrade();
    change(&pool, HardwareChange::AddBridge);
    let mut host = Host::new(&pool, ONE);
    host.import_boot_disk();
    host.configure(&pool, &[]);
    host.start_am();
    until("the replica", || host.file("disk-0.meta").exists()).await;
    pool.desire(Desired::Running);
    until_guest(&pool, ONE, "the guest's start", running).await;
    let since = Generation(pool.since().unwrap());

    let disk = DiskConfig { bus: Bus::Bridge, ..DiskConfig::new(1, NEW, DISK_BYTES) };
    for _ in 0..2 {
        obeys(&host, DeviceOrder::Make(disk.clone())).await;
    }
    assert!(host.file("disk-1.raw").exists());
    change(&pool, HardwareChange::AddDisk { disk, good: [ONE].into() });
    until("the record with the disk", || pool.report(ONE).is_some_and(|report| report.disks.len() == 2)).await;
    (pool, host, since)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_running_guest_gets_a_disk_whose_files_stay_until_it_is_purged() {
    let (pool, host, since) = guest_with_new_disk().await;
    let device = Device::Disk(NEW);
    // A job that removes a disk of the next start gives this order first. It learns that the guest lacks the disk.
    obeys(&host, DeviceOrder::Unplug { device, since }).await;
    obeys(&host, DeviceOrder::Plug { device, since }).await;
    change(&pool, HardwareChange::Plugged { device, since });
    obeys(&host, DeviceOrder::Plug { device, since }).await;
    assert_eq!(host.status().await.disks.len(), 2);
    let late = host.call(AmCall::Device(DeviceOrder::Plug { device, since: since.next() })).await;
    assert!(matches!(late, AmAnswer::Refused(_)), "that is another guest: {late:?}");

    // The boot sector would not release it.
    pool.desire(Desired::ForceOff);
    until("the guest's end", || pool.since().is_none()).await;
    change(&pool, HardwareChange::Remove { device, released: None });
    until("the AM to let go of the disk", || pool.report(ONE).is_some_and(|report| report.disks.len() == 1)).await;
    assert!(host.file("disk-1.raw").exists() && host.file("disk-1.meta").exists());
    change(&pool, HardwareChange::PurgeDisk { disk: NEW });
    until("the files to be deleted", || !host.file("disk-1.raw").exists() && !host.file("disk-1.meta").exists()).await;
}

/// While the guest has other devices than the record, its standby can't take over from it.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_availability_manager_compares_the_devices_of_a_qemu_that_answers_late() {
    let (pool, mut host, since) = guest_with_new_disk().await;
    obeys(&host, DeviceOrder::Plug { device: Device::Disk(NEW), since }).await;
    host.kill_am();
    let qemu = host.qemu_pid().unwrap();
    signal(qemu, Signal::STOP);
    host.configure(&pool, &[]);
    host.start_am();
    until("the new AM to find the guest", || host.log().contains("taking up the guest")).await;
    // It answers only when it no longer waits for QEMU.
    host.status().await;
    signal(qemu, Signal::CONT);
    until("the difference to be found", || host.log().contains("the guest has other devices")).await;
}
