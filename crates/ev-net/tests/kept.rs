//! Tests a standby's pump: it keeps frames for the guest, and sends the guest's last frames again.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ev_net::{Continued, NicPump};
use ev_types::ids::MacAddress;
use tokio::net::UnixListener;

use crate::support::in_namespace;
use crate::support::ip;
use crate::support::place::{GUEST, PEER, Place, accept, frame, number, receive, send, until};

fn to(receiver: MacAddress, number: u32) -> Vec<u8> {
    [&receiver.0, &frame(PEER, number, 1_000)[6..]].concat()
}

/// Sends the frames, and waits until the pump has read them. The kernel counts a frame of a TAP then.
async fn arrive(place: &Place, frames: &[Vec<u8>]) {
    let read = || -> usize {
        let text = ip("-s link show tap0");
        text.lines()
            .skip_while(|line| !line.contains("TX:"))
            .nth(1)
            .unwrap()
            .split_whitespace()
            .nth(1)
            .unwrap()
            .parse()
            .unwrap()
    };
    for frames in frames.chunks(500) {
        let before = read();
        frames.iter().for_each(|frame| place.send(frame));
        until("the pump to read", || read() >= before + frames.len()).await;
    }
}

fn packed(frame: Vec<u8>) -> Box<[u8]> {
    [vec![0; ev_net::OFFLOAD_BYTES], frame].concat().into()
}

#[test]
fn a_guest_that_continues_gets_what_came_after_its_checkpoint_once_its_answers_can_leave() {
    in_namespace(|| async {
        let place = Place::new().await;
        place.gate.store(false, Ordering::SeqCst);
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = NicPump::start_keeping(place.spec()).unwrap();
        // The pump has noted the time of the first frame when it has read the second one.
        arrive(&place, &[to(GUEST, 0), frame(PEER, 0, 60)]).await;
        // The frame is no TCP, and came too soon after the checkpoint.
        let since = Instant::now() - Duration::from_millis(100);
        // More than QEMU's socket and the pump's buffer hold.
        let kept: Vec<_> = (3..800).map(|number| to(GUEST, number)).collect();
        arrive(&place, &[to(MacAddress([0x52, 0x54, 0, 0, 0, 9]), 0)]).await;
        arrive(&place, &kept).await;
        assert_eq!(pump.counters().connections, 0);

        pump.connect();
        let mut qemu = accept(&listener).await;
        send(&mut qemu, &frame(GUEST, 3, 60)).await;
        let last_frames = [frame(GUEST, 1, 60), frame(PEER, 9, 60), frame(GUEST, 2, 60)].map(packed).into();
        // These have reached the old host, and come first.
        let arrived = [to(GUEST, 1), to(PEER, 9), to(GUEST, 2)].map(packed).into();
        pump.deliver(Continued { since, last_frames, arrived });
        arrive(&place, &[to(GUEST, 800)]).await;
        place.gate.store(true, Ordering::SeqCst);
        for expected in 1..=800 {
            assert_eq!(receive(&mut qemu).await, expected);
        }
        for expected in 1..=3 {
            assert_eq!(place.seen(number).await, expected);
        }
        assert_eq!(pump.counters().dropped_gate_closed, 0);
    });
}

#[test]
fn without_a_lease_no_frame_is_sent_again() {
    in_namespace(|| async {
        let place = Place::new().await;
        place.gate.store(false, Ordering::SeqCst);
        let _listener = UnixListener::bind(&place.socket).unwrap();
        let pump = NicPump::start_keeping(place.spec()).unwrap();
        pump.connect();
        pump.deliver(Continued {
            since: Instant::now(),
            last_frames: vec![packed(frame(GUEST, 1, 60))],
            arrived: Vec::new(),
        });
        until("the pump to give up", || pump.counters().dropped_gate_closed == 1).await;
        assert_eq!(pump.counters().sent_frames, 0);
    });
}
