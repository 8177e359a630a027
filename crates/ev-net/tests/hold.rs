//! Tests output commit with a real pump and TAP: frames wait until their epoch is released.

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

use ev_engines::checkpoint::Epoch;
use ev_net::NicPump;
use ev_net::pump::HELD_BYTES_MAX;
use tokio::net::{UnixListener, UnixStream};

use crate::support::in_namespace;
use crate::support::place::{GUEST, PEER, Place, accept, frame, number, receive, send, until};

async fn send_numbers(qemu: &mut UnixStream, numbers: std::ops::Range<u32>) {
    for number in numbers {
        send(qemu, &frame(GUEST, number, 60)).await;
    }
}

#[test]
fn frames_leave_in_order_when_their_epoch_is_released_also_without_a_lease() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        let told = Arc::new(Mutex::new(Vec::new()));
        let tell = Arc::clone(&told);
        place.hold.on_waiting(move |epoch| tell.lock().unwrap().push(epoch.0));

        send_numbers(&mut qemu, 0..1).await;
        assert_eq!(place.seen(number).await, 0, "frames are not held before hold_from");
        place.hold.hold_from(Epoch(2));
        place.gate.store(false, Ordering::SeqCst);
        for epoch in 2..5 {
            send_numbers(&mut qemu, epoch * 10..epoch * 10 + 5).await;
            until("the frames", || pump.counters().held_frames == u64::from(epoch - 1) * 5).await;
            place.hold.advance_to(Epoch(u64::from(epoch) + 1));
        }
        assert_eq!(*told.lock().unwrap(), [2, 3, 4], "the callback must be called once for each epoch");
        assert!(place.hold.has_waited(Epoch(4)) && !place.hold.has_waited(Epoch(5)));
        // The pump counts a frame before the hold does.
        let all_wait = || (place.hold.waiting().frames, place.hold.waiting().bytes) == (15, 15 * 60);
        until("the hold's count", all_wait).await;
        place.hold.release_through(Epoch(3));
        for expected in (20..25).chain(30..35) {
            assert_eq!(place.seen(number).await, expected);
        }
        until("the count", || pump.counters().sent_frames == 11).await;
        assert_eq!(
            (pump.counters().held_frames, place.hold.waiting().frames),
            (5, 5),
            "the frames of epoch 4 must still wait"
        );
        // The pump notes the delays after the last frame has left.
        until("the delays", || place.hold.added_delay().is_some_and(|delay| delay.frames == 10)).await;
        place.hold.release_through(Epoch(4));
        for expected in 40..45 {
            assert_eq!(place.seen(number).await, expected);
        }
        assert_eq!(pump.counters().dropped_gate_closed, 0);
    });
}

#[test]
fn after_free_held_frames_leave_before_newer_ones_or_are_dropped_if_the_gate_is_closed() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        place.hold.hold_from(Epoch(2));
        send_numbers(&mut qemu, 0..10).await;
        until("the frames", || pump.counters().held_frames == 10).await;
        place.hold.free();
        send_numbers(&mut qemu, 10..20).await;
        for expected in 0..20 {
            assert_eq!(place.seen(number).await, expected);
        }
        // If the gate is closed, the held frames are dropped.
        place.hold.hold_from(Epoch(2));
        place.gate.store(false, Ordering::SeqCst);
        send_numbers(&mut qemu, 20..30).await;
        until("the frames", || pump.counters().held_frames == 10).await;
        place.hold.free();
        until("the drops", || pump.counters().dropped_gate_closed == 10).await;
        place.gate.store(true, Ordering::SeqCst);
        send_numbers(&mut qemu, 30..31).await;
        assert_eq!(place.seen(number).await, 30);
    });
}

#[test]
fn frames_of_a_new_session_wait_although_an_earlier_session_released_higher_epochs() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        place.hold.hold_from(Epoch(2));
        place.hold.advance_to(Epoch(70));
        place.hold.release_through(Epoch(69));
        place.hold.free();
        // A new session begins at low numbers again.
        place.hold.hold_from(Epoch(2));
        send_numbers(&mut qemu, 0..5).await;
        until("the frames", || pump.counters().held_frames == 5).await;
        place.hold.advance_to(Epoch(3));
        place.hold.release_through(Epoch(2));
        for expected in 0..5 {
            assert_eq!(place.seen(number).await, expected);
        }
    });
}

#[test]
fn held_frames_of_a_guest_leave_also_after_the_guest_has_ended() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        place.hold.hold_from(Epoch(2));
        send_numbers(&mut qemu, 0..10).await;
        drop((qemu, listener));
        until("the end", || pump.counters().held_frames == 10 && !pump.is_connected()).await;
        place.hold.advance_to(Epoch(3));
        place.hold.release_through(Epoch(2));
        for expected in 0..10 {
            assert_eq!(place.seen(number).await, expected);
        }
        drop(pump);
        assert_eq!(place.hold.waiting().frames, 0);
    });
}

/// Length of each frame when a test sends as many frames as possible.
const FLOOD_FRAME_BYTES: usize = 9_000;
/// With this number of bytes, the queue of held frames is full. This is less than its limit, because the pump keeps
/// room for one more read with frames of any size.
const FULL_BYTES: usize = HELD_BYTES_MAX * 3 / 4;

async fn until_full(pump: &NicPump) {
    until("the hold to be full", || pump.counters().held_bytes > u64::try_from(FULL_BYTES).unwrap()).await;
}

#[test]
fn a_flood_waits_in_qemu_and_nothing_is_lost() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let (mut from_qemu, mut to_qemu) = accept(&listener).await.into_split();
        place.hold.hold_from(Epoch(2));
        let look = async {
            until_full(&pump).await;
            // Frames for the guest still arrive.
            place.send(&frame(PEER, 7, 60));
            assert_eq!(receive(&mut from_qemu).await, 7);
            let held = pump.counters().held_bytes;
            assert!(held <= u64::try_from(HELD_BYTES_MAX).unwrap(), "{held}");
            place.hold.advance_to(Epoch(3));
            place.hold.free();
        };
        // These are more frames than the queue, the socket and the pump's buffer can hold together.
        let count = u32::try_from(2 * HELD_BYTES_MAX / FLOOD_FRAME_BYTES).unwrap();
        let flood = async {
            for number in 0..count {
                send(&mut to_qemu, &frame(GUEST, number, FLOOD_FRAME_BYTES)).await;
            }
        };
        tokio::join!(flood, look);
        until("all frames", || pump.counters().sent_frames == u64::from(count)).await;
        assert_eq!((pump.counters().connections, pump.counters().dropped_by_tap), (1, 0));
    });
}

#[test]
fn released_frames_wait_while_the_standby_does_not_respond() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        let heard = Arc::new(AtomicBool::new(true));
        let asked = Arc::clone(&heard);
        place.hold.leave_while(move || asked.load(Ordering::SeqCst));
        place.hold.hold_from(Epoch(2));
        send_numbers(&mut qemu, 0..3).await;
        until("the frames", || pump.counters().held_frames == 3).await;
        place.hold.advance_to(Epoch(3));
        heard.store(false, Ordering::SeqCst);
        place.hold.release_through(Epoch(2));
        // Two more frames arrive, one after the other. When the second one is held, the pump has decided again about
        // all earlier frames.
        for number in 3..5 {
            send_numbers(&mut qemu, number..number + 1).await;
            until("the next frame", || pump.counters().held_frames == u64::from(number) + 1).await;
        }
        assert_eq!(pump.counters().sent_frames, 0);
        heard.store(true, Ordering::SeqCst);
        place.hold.look_again();
        for expected in 0..3 {
            assert_eq!(place.seen(number).await, expected);
        }
    });
}

#[test]
fn a_guest_that_ended_while_the_hold_was_full_is_read_to_its_last_frame() {
    in_namespace(|| async {
        let place = Place::new().await;
        let listener = UnixListener::bind(&place.socket).unwrap();
        let pump = place.pump();
        let mut qemu = accept(&listener).await;
        place.hold.hold_from(Epoch(2));
        let mut whole_frames = 0;
        let write_on = async {
            loop {
                send(&mut qemu, &frame(GUEST, whole_frames, FLOOD_FRAME_BYTES)).await;
                whole_frames += 1;
            }
        };
        // The guest ends in the middle of a frame, or between two frames.
        tokio::select! {
            () = write_on => unreachable!("it never ends"),
            () = until_full(&pump) => {}
        }
        drop(qemu);
        // The next frame is for the guest, which has ended. The pump must not lose the guest's last frames because of
        // it.
        let arrived = || pump.counters().received_frames + pump.counters().dropped_to_guest;
        let before = arrived();
        place.send(&frame(PEER, 7, 60));
        until("a frame for the guest that ended", || arrived() > before).await;
        place.hold.advance_to(Epoch(3));
        place.hold.release_through(Epoch(2));
        // The frames that were still in the socket are read only now, and count to the present epoch. The pump
        // reconnects when it has read all of them.
        until("the end", || pump.counters().connections == 2).await;
        place.hold.advance_to(Epoch(4));
        place.hold.release_through(Epoch(3));
        until("all frames", || pump.counters().sent_frames == u64::from(whole_frames)).await;
        accept(&listener).await;
    });
}
