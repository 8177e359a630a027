//! The pump of a NIC with offloads. The test writes and reads QEMU's TAP device.

use std::os::fd::{AsFd, OwnedFd};
use std::path::Path;
use std::sync::atomic::Ordering;

use ev_engines::checkpoint::Epoch;
use ev_net::{Links, NicPump, NicPumpSpec, OFFLOAD_BYTES, PrivateNetwork, QemuEnd, Tap};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};
use tokio::io::AsyncReadExt;
use tokio::net::UnixListener;
use tokio::time::timeout;

use crate::support::place::{GUEST, PEER, Place, accept, frame, number, until, until_forwarding};
use crate::support::{in_namespace, ip, patience};

const SEGMENT_BYTES: usize = 1_000;
const ADDRESSES: [u8; 8] = [10, 0, 0, 1, 10, 0, 0, 2];

fn connect(path: &Path) -> std::io::Result<QemuEnd> {
    let network = PrivateNetwork::of_process(std::process::id()).unwrap();
    network.connect(path.to_str().unwrap()).map(QemuEnd::Packets)
}

async fn with_offloads(name: &str, spec: NicPumpSpec) -> NicPump {
    let pump = NicPump::start(NicPumpSpec { socket: name.into(), connect, ..spec }).unwrap();
    until("the connection", || pump.is_connected()).await;
    pump
}

async fn another_tap(name: &str) -> Tap {
    let tap = Tap::create(name).unwrap();
    Links::open().unwrap().plug(&tap, "br0", PEER).await.unwrap();
    until_forwarding(name).await;
    tap
}

fn write(tap: &OwnedFd, frame: &[u8]) {
    rustix::io::write(tap, &[&[0; OFFLOAD_BYTES], frame].concat()).unwrap();
}

fn sum(parts: &[&[u8]]) -> u16 {
    let words = parts.concat();
    let sum: u32 = words.chunks(2).map(|word| u32::from(u16::from_be_bytes([word[0], word[1]]))).sum();
    u16::try_from((sum - 1) % 0xffff + 1).unwrap()
}

/// Three segments in one frame, as a guest leaves them to its NIC.
fn long_segment(tag: &[u8], data: &[u8]) -> Vec<u8> {
    let short = |number: usize| u16::try_from(number).unwrap();
    let mut ip =
        [&[0x45, 0][..], &short(40 + data.len()).to_be_bytes(), &[0, 0, 0x40, 0, 64, 6, 0, 0], &ADDRESSES].concat();
    let checksum = !sum(&[&ip]);
    ip[10..12].copy_from_slice(&checksum.to_be_bytes());
    let begun = sum(&[&ADDRESSES, &[0, 6], &short(20 + data.len()).to_be_bytes()]).to_be_bytes();
    let tcp = [0, 1, 0, 2, 0, 0, 0, 0, 0, 0, 0, 0, 0x50, 0x10, 1, 0, begun[0], begun[1], 0, 0];
    let tcp_at = 34 + tag.len();
    let offload = [tcp_at + 20, SEGMENT_BYTES, tcp_at, 16].map(|field| short(field).to_ne_bytes());
    [&[1, 1], offload.as_flattened(), &PEER.0, &GUEST.0, tag, &[8, 0], &ip, &tcp, data].concat()
}

/// The data of a frame, if it is TCP. Checks its tag and its checksum.
fn data_of(frame: &[u8], tag: &[u8]) -> Option<Vec<u8>> {
    (frame[6..12] == GUEST.0).then(|| {
        assert_eq!(frame[12..][..tag.len() + 2], [tag, &[8, 0]].concat());
        let tcp = &frame[34 + tag.len()..];
        let length = u16::try_from(tcp.len()).unwrap().to_be_bytes();
        assert_eq!((tcp.len(), sum(&[&ADDRESSES, &[0, 6], &length, tcp])), (20 + SEGMENT_BYTES, 0xffff));
        tcp[20..].to_vec()
    })
}

#[test]
fn a_long_segment_that_was_held_reaches_guests_without_offloads_in_complete_frames() {
    in_namespace(|| async {
        let place = Place::new().await;
        let network = PrivateNetwork::create().unwrap();
        let (sender, receiver) = (network.add_tap("nic-0").unwrap(), network.add_tap("nic-1").unwrap());
        let sending = with_offloads("nic-0", place.spec()).await;
        // This guest has not switched its offloads on, and the next one's QEMU has none.
        let _receiving = with_offloads("nic-1", NicPumpSpec { tap: another_tap("tap1").await, ..place.spec() }).await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let streaming = NicPump::start(NicPumpSpec { tap: another_tap("tap2").await, ..place.spec() }).unwrap();
        let mut stream = accept(&listener).await;
        until("the connection", || streaming.is_connected()).await;

        place.hold.hold_from(Epoch(1));
        let data: Vec<u8> = (0..=250).cycle().take(3 * SEGMENT_BYTES).collect();
        let tags: [&[u8]; 2] = [&[], &[0x81, 0, 0x20, 7]];
        for tag in tags {
            rustix::io::write(&sender, &long_segment(tag, &data)).unwrap();
        }
        until("both to be held", || sending.counters().held_frames == 2).await;
        // Linux writes its own hint at the length of the headers.
        let without_hint = |frame: &[u8]| [&frame[..2], &frame[4..]].concat();
        let last = place.hold.take_last_frames(Epoch(1));
        assert!(
            last.iter().map(|frame| without_hint(frame)).eq(tags.map(|tag| without_hint(&long_segment(tag, &data))))
        );
        place.hold.free();

        for tag in tags {
            let (mut by_stream, mut by_tap) = (Vec::new(), Vec::new());
            while by_stream.len() < data.len() {
                let length = timeout(patience(), stream.read_u32()).await.unwrap().unwrap();
                let mut frame = vec![0; usize::try_from(length).unwrap()];
                stream.read_exact(&mut frame).await.unwrap();
                by_stream.extend(data_of(&frame, tag).unwrap_or_default());
            }
            while by_tap.len() < data.len() {
                until("a frame", || is_readable(&receiver)).await;
                let mut packed = [0; 8_192];
                let length = rustix::io::read(&receiver, &mut packed).unwrap();
                by_tap.extend(data_of(&packed[OFFLOAD_BYTES..length], tag).unwrap_or_default());
            }
            assert_eq!([&by_stream, &by_tap], [&data; 2]);
        }
    });
}

/// A NIC that is plugged into a running guest has such a device for a moment.
#[test]
fn a_tap_device_that_is_not_up_yet_gives_no_connection() {
    in_namespace(|| async {
        let network = PrivateNetwork::create().unwrap();
        let _qemu = network.add_tap("nic-0").unwrap();
        let opened = OwnedFd::from(network);
        let switch = |state: &str| {
            ev_net::on_own_thread(|| {
                move_into_link_name_space(opened.as_fd(), Some(LinkNameSpaceType::Network))?;
                Ok(ip(&format!("link set nic-0 {state}")))
            })
        };
        switch("down").unwrap();
        assert_eq!(connect(Path::new("nic-0")).unwrap_err().kind(), std::io::ErrorKind::NetworkDown);
        switch("up").unwrap();
        connect(Path::new("nic-0")).unwrap();
    });
}

fn is_readable(tap: &OwnedFd) -> bool {
    use rustix::event::{PollFd, PollFlags, Timespec, poll};
    poll(&mut [PollFd::new(tap, PollFlags::IN)], Some(&Timespec::default())).unwrap() > 0
}

#[test]
fn no_frame_passes_a_closed_gate_and_the_last_frames_of_a_qemu_leave_before_the_next_one_is_connected() {
    in_namespace(|| async {
        let place = Place::new().await;
        let network = PrivateNetwork::create().unwrap();
        let qemu = network.add_tap("nic-0").unwrap();
        let pump = with_offloads("nic-0", place.spec()).await;
        place.gate.store(false, Ordering::SeqCst);
        write(&qemu, &frame(GUEST, 0, 60));
        until("the gate to drop it", || pump.counters().dropped_gate_closed == 1).await;
        place.gate.store(true, Ordering::SeqCst);
        (1..=500).for_each(|number| write(&qemu, &frame(GUEST, number, 1_500)));
        drop(qemu);
        for expected in 1..=500 {
            assert_eq!(place.seen(number).await, expected);
        }
        until("the end of the connection", || !pump.is_connected()).await;
        let qemu = network.add_tap("nic-0").unwrap();
        until("the next connection", || pump.is_connected()).await;
        write(&qemu, &frame(GUEST, 501, 60));
        assert_eq!(place.seen(number).await, 501);
    });
}
