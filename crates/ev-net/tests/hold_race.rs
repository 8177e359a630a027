//! Tests output commit with a guest that sends all the time, while epochs end and the standby confirms them late. Each
//! frame must arrive once, in order, and never before its epoch was released.

use std::io::Write;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use ev_engines::checkpoint::Epoch;
use ev_net::{NicPump, OutputHold};
use proptest::prelude::*;
use tokio::net::UnixListener;

use crate::support::in_namespace;
use crate::support::place::{GUEST, Place, accept, frame, number};

/// Most frames of one run. The longest schedule needs almost as many, and the network's buffers can hold them.
const FRAMES_MAX: u32 = 4_000;

/// One epoch of a schedule.
#[derive(Debug, Clone, Copy)]
struct Step {
    /// Number of frames until the guest is paused.
    frames: u32,
    /// Number of epochs by which the standby's confirmation is late.
    lag: u64,
}

fn schedules() -> impl Strategy<Value = Vec<Step>> {
    let step = (0..60_u32, 0..4_u64).prop_map(|(frames, lag)| Step { frames, lag });
    proptest::collection::vec(step, 1..60)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    #[test]
    fn no_frame_leaves_before_its_epoch_is_released_and_all_leave_in_order(schedule in schedules()) {
        in_namespace(move || race(schedule));
    }
}

/// The guest locks this value while it sends a frame. If another thread has locked it, the guest is paused.
struct Guest {
    epoch: u64,
    sent: u32,
    socket: std::os::unix::net::UnixStream,
}

impl Guest {
    /// Sends a frame that contains its number and its epoch.
    fn send(&mut self) {
        let mut frame = frame(GUEST, self.sent, 60);
        frame[20..28].copy_from_slice(&self.epoch.to_be_bytes());
        self.socket.write_all(&60_u32.to_be_bytes()).unwrap();
        self.socket.write_all(&frame).unwrap();
        self.sent += 1;
    }
}

fn epoch_of(frame: &[u8]) -> u64 {
    u64::from_be_bytes(frame[20..28].try_into().unwrap())
}

/// The values that the threads of a run share.
struct Shared {
    guest: Mutex<Guest>,
    hold: Arc<OutputHold>,
    pump: NicPump,
    /// The newest released epoch. It is raised just before the hold releases the epoch.
    released: AtomicU64,
    over: AtomicBool,
}

impl Shared {
    fn send_on(&self) {
        for _ in 0..FRAMES_MAX {
            self.guest.lock().unwrap().send();
            if self.over.load(Ordering::SeqCst) {
                return;
            }
            std::thread::yield_now();
        }
    }

    fn sent(&self) -> u32 {
        self.guest.lock().unwrap().sent
    }

    /// Ends the present epoch, and returns its number.
    fn pause(&self) -> u64 {
        let mut guest = self.guest.lock().unwrap();
        let ended = guest.epoch;
        guest.epoch += 1;
        self.hold.advance_to(Epoch(guest.epoch));
        ended
    }

    fn release(&self, epoch: u64) {
        self.released.fetch_max(epoch, Ordering::SeqCst);
        self.hold.release_through(Epoch(epoch));
    }

    fn take_checkpoints(&self, schedule: &[Step]) {
        for step in schedule {
            let enough = (self.sent() + step.frames).min(FRAMES_MAX);
            while self.sent() < enough {
                std::thread::yield_now();
            }
            self.release(self.pause().saturating_sub(step.lag).max(1));
        }
        self.over.store(true, Ordering::SeqCst);
    }

    /// Ends the last epoch after the pump has read all frames. Returns the number of frames.
    fn end(&self) -> u32 {
        // A frame can leave between the two reads. In this order, it is then not counted. In the other order, it would
        // be counted twice.
        let was_read = || {
            let sent = self.pump.counters().sent_frames;
            sent + self.pump.counters().held_frames
        };
        while was_read() < u64::from(self.sent()) {
            std::thread::yield_now();
        }
        self.release(self.pause());
        self.sent()
    }
}

async fn race(schedule: Vec<Step>) {
    let place = Place::new().await;
    let listener = UnixListener::bind(&place.socket).unwrap();
    let pump = place.pump();
    // The lease is not valid, so frames leave only when their epoch is released.
    place.gate.store(false, Ordering::SeqCst);
    let socket = accept(&listener).await.into_std().unwrap();
    socket.set_nonblocking(false).unwrap();
    place.hold.hold_from(Epoch(2));
    let shared = Arc::new(Shared {
        guest: Mutex::new(Guest { epoch: 2, sent: 0, socket }),
        hold: Arc::clone(&place.hold),
        pump,
        released: AtomicU64::new(1),
        over: AtomicBool::new(false),
    });
    let of_threads = Arc::clone(&shared);
    let mut threads = tokio::task::spawn_blocking(move || {
        std::thread::scope(|scope| {
            scope.spawn(|| of_threads.send_on());
            scope.spawn(|| of_threads.take_checkpoints(&schedule));
        });
        of_threads.end()
    });
    let (mut expected, mut total) = (0, None);
    while total != Some(expected) {
        tokio::select! {
            (number, epoch) = place.seen(|frame| Some((number(frame)?, epoch_of(frame)))) => {
                let released = shared.released.load(Ordering::SeqCst);
                assert!(epoch <= released, "frame {number} of epoch {epoch} left, and {released} was released");
                assert_eq!(number, expected);
                expected += 1;
            }
            sent = &mut threads, if total.is_none() => total = Some(sent.unwrap()),
        }
    }
    assert_eq!((shared.pump.counters().held_frames, shared.pump.counters().dropped_gate_closed), (0, 0));
    assert_eq!(shared.hold.waiting().frames, 0);
}
