//! The frames that a guest sends arrive: also if nobody reads QEMU's socket at a checkpoint, and after a missed kick.

use std::fs::File;
use std::io::Read;
use std::os::unix::fs::FileExt;
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::Duration;

use ev_vm::Guest;
use serde_json::{Value, json};

use crate::support::checkpoints::{capture_by, taken, ways};
use crate::support::tracked::{machines, running_tiny};
use crate::support::{Folders, patience};

/// Ethernet, IP and UDP.
const HEADER_BYTES: usize = 42;
const DATAGRAM_BYTES: usize = 1_400;
const SENDING: &str = "ev.address=10.0.0.2/24 ev.datagrams=10.0.0.255:9";

/// The number in the guest's next datagram.
fn next(socket: &mut UnixStream) -> u64 {
    loop {
        let mut length = [0; 4];
        socket.read_exact(&mut length).unwrap();
        let mut frame = vec![0; usize::try_from(u32::from_be_bytes(length)).unwrap()];
        socket.read_exact(&mut frame).unwrap();
        if frame.len() == HEADER_BYTES + DATAGRAM_BYTES {
            return u64::from_be_bytes(frame[HEADER_BYTES..][..8].try_into().unwrap());
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn no_datagram_is_lost_at_a_checkpoint_while_hundreds_wait() {
    for (qemu, machine, way) in ways() {
        let folders = Folders::new();
        let guest = running_tiny(&folders, &qemu, machine, SENDING, "ready on port").await;
        let mut socket = UnixStream::connect(folders.paths.nic(0)).unwrap();
        socket.set_read_timeout(Some(patience())).unwrap();
        let first = next(&mut socket);
        let mut capture = capture_by(way, &guest, 1);
        let mut epoch = capture.buffer().unwrap();
        // A socket of the usual size takes about 90.
        let waiting = |socket: &UnixStream| rustix::io::ioctl_fionread(socket).unwrap() / 1_446;
        for _ in 0..40 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            epoch = taken(&mut capture, epoch).await.epoch;
            epoch.clear();
            if waiting(&socket) > 500 {
                break;
            }
        }
        for number in first + 1..first + 1_000 {
            assert_eq!(next(&mut socket), number, "{machine}, {way:?}");
        }
    }
}

/// Tells the guest that QEMU wants a kick for a frame that was sent long ago. A missed kick leaves the queue so (ADR 9).
async fn miss_a_kick(guest: &Guest) {
    let qmp = guest.qmp().await.unwrap();
    let queue = json!({"path": "/machine/peripheral/virtio-nic-0/virtio-backend", "queue": 1});
    qmp.execute("stop", Value::Null).await.unwrap();
    let status = qmp.execute("x-query-virtio-queue-status", queue).await.unwrap();
    let number = |name: &str| status[name].as_u64().unwrap();
    let avail_event = number("vring-used") + 4 + 8 * number("vring-num");
    let long_ago = u16::try_from(number("last-avail-idx")).unwrap().wrapping_sub(1_000);
    let is_memory = |path: &PathBuf| std::fs::metadata(path).is_ok_and(|file| file.len() == 128 << 20);
    let files = std::fs::read_dir(format!("/proc/{}/fd", guest.pid())).unwrap();
    let memory = files.map(|file| file.unwrap().path()).find(is_memory).unwrap();
    File::options().write(true).open(memory).unwrap().write_all_at(&long_ago.to_le_bytes(), avail_event).unwrap();
    qmp.cont().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn an_emulated_guest_goes_on_sending_after_a_missed_kick() {
    for (qemu, machine) in machines() {
        let folders = Folders::new();
        let guest = running_tiny(&folders, &qemu, machine, SENDING, "first instruction").await;
        let mut socket = UnixStream::connect(folders.paths.nic(0)).unwrap();
        socket.set_read_timeout(Some(patience())).unwrap();
        next(&mut socket);
        // QEMU mends the queue itself if it has frames to send when it is stopped, so one attempt shows nothing.
        for _ in 0..5 {
            miss_a_kick(&guest).await;
            for _ in 0..300 {
                next(&mut socket);
            }
        }
    }
}
