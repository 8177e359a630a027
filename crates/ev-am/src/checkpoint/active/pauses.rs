//! Tells the disks of the guest's pauses, so that no pause waits for a flush. `ev_core::mirror::pause` has the rules.

use std::sync::Arc;
use std::time::{Duration, Instant};

use ev_mirror::{Disk, Withheld};
use ev_net::OutputHold;
use ev_vm::Guest;
use ev_vm::checkpoint::AroundPause;
use tokio::sync::oneshot;

use crate::checkpoint::DiskHandles;

/// Longest wait for the guest's requests before a pause. Then the pause begins, and waits for the rest.
const SETTLE_TIME_MAX: Duration = Duration::from_millis(250);
/// Longest wait for the flushes before the first pause of a session.
const EMPTYING_TIME_MAX: Duration = Duration::from_secs(30);
/// About the time that QEMU needs to stop the guest's processors. A guest that got withheld answers earlier could send new
/// requests, for which the pause would wait.
const STOP_TIME: Duration = Duration::from_micros(300);

/// The disks and the frames of a guest during one session.
#[derive(Debug)]
pub struct DiskPauses {
    disks: DiskHandles,
    hold: Arc<OutputHold>,
    withheld: Withheld,
}

impl DiskPauses {
    pub fn new(disks: DiskHandles, hold: Arc<OutputHold>) -> Self {
        Self { disks, hold, withheld: Withheld::Nothing }
    }
}

/// The disks that are in service. One that has ended has no requests for which a pause could wait.
fn in_service(disks: &DiskHandles) -> impl Iterator<Item = Arc<Disk>> {
    disks.iter().filter_map(|(_, disk)| disk.upgrade())
}

impl AroundPause for DiskPauses {
    fn before(&mut self) {
        // No flush may be answered early before frames are held. So the first pause must find nothing to flush.
        let is_first = !self.hold.is_held();
        let deadline = Instant::now() + SETTLE_TIME_MAX;
        let settling: Vec<_> = in_service(&self.disks).filter_map(|disk| disk.settle(is_first).ok()).collect();
        self.withheld = Withheld::Nothing;
        for disk in settling {
            if disk.wait(deadline) == Withheld::Answers {
                self.withheld = Withheld::Answers;
            }
        }
    }

    fn stopping(&mut self) {
        if self.withheld == Withheld::Answers {
            std::thread::sleep(STOP_TIME);
        }
        let is_held = self.hold.is_held();
        for disk in in_service(&self.disks) {
            let _ = if is_held { disk.guest_stops() } else { disk.guest_resumes() };
        }
    }

    fn after(&mut self) {
        for disk in in_service(&self.disks) {
            let _ = disk.guest_resumes();
        }
    }
}

/// Writes out what the guest has left in the caches of both hosts, which can take seconds. Returns the time that it took.
///
/// A guest can write as fast as the drives, so its writes wait during a second flush.
pub async fn empty_caches(disks: &DiskHandles) -> Duration {
    let start = Instant::now();
    let syncs = in_service(disks).map(|disk| tokio::task::spawn_blocking(move || disk.sync(EMPTYING_TIME_MAX)));
    for sync in syncs.collect::<Vec<_>>() {
        // The guest's own flushes and the first pause report a disk that fails.
        let _ = sync.await;
    }
    for disk in in_service(disks) {
        let _ = disk.flush_before_writes();
    }
    let _ = tokio::time::timeout(EMPTYING_TIME_MAX, are_durable(disks)).await;
    start.elapsed()
}

/// Waits until the disks have answered all requests of the guest.
///
/// A pause fails when a request hangs. The standby must outlast that, because the guest continues there when the storage timeout is over.
pub async fn finish_requests(disks: &DiskHandles) {
    let deadline = Instant::now() + EMPTYING_TIME_MAX;
    let settling: Vec<_> = in_service(disks).filter_map(|disk| disk.settle(false).ok()).collect();
    let wait = move || settling.into_iter().for_each(|disk| _ = disk.wait(deadline));
    let _ = tokio::task::spawn_blocking(wait).await;
    for disk in in_service(disks) {
        let _ = disk.guest_resumes();
    }
}

/// Waits until the flushes that were answered early are done on this host, and returns whether the guest's frames may leave.
///
/// If a flush has failed, the guest believes in data that may be lost. Then this ends the guest, as a power failure would.
pub async fn made_durable(disks: &DiskHandles, guest: &Guest) -> bool {
    let are_durable = are_durable(disks).await;
    if !are_durable {
        tracing::error!("a flush failed after the guest was told that it is done; ending the guest");
        if let Err(error) = guest.kill() {
            tracing::error!(pid = guest.pid(), %error, "cannot end QEMU; end it by hand");
        }
    }
    are_durable
}

async fn are_durable(disks: &DiskHandles) -> bool {
    let ask = |disk: Arc<Disk>| {
        let (done, answer) = oneshot::channel();
        // A disk that has ended drops the callback.
        let _ = disk.when_durable(Box::new(move |ok| {
            let _ = done.send(ok);
        }));
        answer
    };
    for answer in in_service(disks).map(ask).collect::<Vec<_>>() {
        if answer.await == Ok(false) {
            return false;
        }
    }
    true
}
