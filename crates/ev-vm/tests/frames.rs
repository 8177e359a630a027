//! A checkpoint drops no frame that the guest sends, although nobody reads QEMU's socket for a while.

use std::io::Read;
use std::os::unix::net::UnixStream;
use std::time::Duration;

use crate::support::checkpoints::{capture_by, taken, ways};
use crate::support::tracked::running_tiny;
use crate::support::{Folders, patience};

/// Ethernet, IP and UDP.
const HEADER_BYTES: usize = 42;
const DATAGRAM_BYTES: usize = 1_400;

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
        let parameters = "ev.address=10.0.0.2/24 ev.datagrams=10.0.0.255:9";
        let guest = running_tiny(&folders, &qemu, machine, parameters, "ready on port").await;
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
