//! Tests the pump of a NIC. The test takes the place of QEMU at one end, and of the network at the other end.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::sync::atomic::Ordering;

use ev_net::{OpenGate, announce};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixListener;
use tokio::time::timeout;

use crate::support::place::{GUEST, PEER, Place, accept, frame, number, receive, send, until};
use crate::support::{in_namespace, patience};

#[test]
fn frames_are_carried_in_both_directions_also_after_a_lost_connection() {
    in_namespace(|| async {
        let place = Place::new().await;
        // The pump starts before QEMU.
        let pump = place.pump();
        let listener = UnixListener::bind(&place.socket).unwrap();
        for round in 0..3 {
            let mut qemu = accept(&listener).await;
            for (step, length) in [(1, 60), (2, 1514), (3, 100)] {
                send(&mut qemu, &frame(GUEST, round * 10 + step, length)).await;
                assert_eq!(place.seen(number).await, round * 10 + step);
            }
            until("the connection", || pump.is_connected()).await;
            place.send(&frame(PEER, 7, 60));
            place.send(&frame(PEER, 8, 1514));
            assert_eq!((receive(&mut qemu).await, receive(&mut qemu).await), (7, 8));
            // QEMU ends in the middle of a frame.
            qemu.write_all(&[0, 0, 0, 60, 1, 2]).await.unwrap();
            drop(qemu);
        }
        // The pump counts a frame just after it has sent it.
        until("the count", || pump.counters().sent_frames >= 9).await;
        let counters = pump.counters();
        assert_eq!((counters.sent_frames, counters.sent_bytes), (9, 3 * (60 + 1514 + 100)));
        assert!(counters.connections >= 3 && counters.received_frames >= 6);
        assert_eq!(counters.dropped_gate_closed, 0);
    });
}

#[test]
fn no_frame_of_the_guest_leaves_while_the_gate_is_closed() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        send(&mut qemu, &frame(GUEST, 1, 60)).await;
        assert_eq!(place.seen(number).await, 1);
        place.gate.store(false, Ordering::SeqCst);
        for other in 2..12 {
            send(&mut qemu, &frame(GUEST, other, 60)).await;
        }
        until("the drops", || pump.counters().dropped_gate_closed == 10).await;
        announce(&place.tap, GUEST, &[], &|| false).await.unwrap();
        // Frames for the guest still arrive.
        place.send(&frame(PEER, 20, 60));
        assert_eq!(receive(&mut qemu).await, 20);
        place.gate.store(true, Ordering::SeqCst);
        send(&mut qemu, &frame(GUEST, 12, 60)).await;
        let next = |frame: &[u8]| (frame[6..12] == GUEST.0).then(|| number(frame));
        assert_eq!(place.seen(next).await, Some(12), "announcements and earlier frames must have been dropped");
        until("the count", || pump.counters().sent_frames >= 2).await;
        assert_eq!(pump.counters().sent_frames, 2);
    });
}

#[test]
fn the_pump_reconnects_after_qemu_has_sent_an_impossible_frame_length() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let _pump = place.pump();
        let mut qemu = accept(&listener).await;
        qemu.write_all(&[0xff; 64]).await.unwrap();
        let mut rest = Vec::new();
        let closed =
            timeout(patience(), qemu.read_to_end(&mut rest)).await.expect("the pump must close the connection");
        assert!(closed.is_ok() || closed.is_err_and(|error| error.kind() == std::io::ErrorKind::ConnectionReset));
        let mut qemu = accept(&listener).await;
        send(&mut qemu, &frame(GUEST, 1, 60)).await;
        assert_eq!(place.seen(number).await, 1);
    });
}

#[test]
fn if_qemu_does_not_read_frames_are_dropped_and_memory_stays_limited() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        until("the connection", || pump.is_connected()).await;
        for other in 0..5_000 {
            place.send(&frame(PEER, other, 1514));
        }
        // Frames of the guest still leave.
        send(&mut qemu, &frame(GUEST, 1, 60)).await;
        assert_eq!(place.seen(number).await, 1);
        // The buffers of the pump and the socket can't hold all frames. The frames in them arrive in order, from the
        // first on.
        let buffered = pump.counters().received_frames;
        assert!(buffered < 5_000, "{buffered}");
        for number in 0..u32::try_from(buffered).unwrap() / 2 {
            assert_eq!(receive(&mut qemu).await, number);
        }
    });
}

#[test]
fn addresses_are_learned_and_announced() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        let mut arp = vec![0xff; 6];
        arp.extend(GUEST.0);
        arp.extend([8, 6, 0, 1, 8, 0, 6, 4, 0, 1]);
        arp.extend(GUEST.0);
        arp.extend([192, 0, 2, 7]);
        arp.resize(60, 0);
        send(&mut qemu, &arp).await;
        until("the address", || !pump.learned().is_empty()).await;
        let learned = pump.learned();
        assert_eq!(learned, BTreeSet::from(["192.0.2.7".parse::<IpAddr>().unwrap()]));

        let mut addresses: Vec<IpAddr> = learned.into_iter().collect();
        addresses.push("2001:db8::7".parse().unwrap());
        drop(pump);
        let announced = tokio::join!(announce(&place.tap, GUEST, &addresses, &OpenGate), async {
            // Wait for two rounds of each announcement.
            for _ in 0..2 {
                for ethertype in [[0x80, 0x35], [0x08, 0x06], [0x86, 0xdd]] {
                    place.seen(|frame| (frame[6..12] == GUEST.0 && frame[12..14] == ethertype).then_some(())).await;
                }
            }
        });
        announced.0.unwrap();
        // From the announcements, the bridge has learned at which port the guest is.
        assert!(
            String::from_utf8(
                std::process::Command::new("bridge").args(["fdb", "show", "dev", "tap0"]).output().unwrap().stdout
            )
            .unwrap()
            .contains(&GUEST.to_string())
        );
    });
}
