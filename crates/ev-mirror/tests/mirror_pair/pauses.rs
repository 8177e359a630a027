//! A disk around the pauses of its guest: answers wait before a pause, and flushes are answered early during it.

use std::sync::Arc;
use std::sync::mpsc::{Receiver, channel};
use std::time::{Duration, Instant};

use ev_engines::checkpoint::{Epoch, Session};
use ev_mirror::{DiskEvent, Withheld};

use super::client::Client;
use super::pair::{A, Pair, wait_timeout};
use super::{SIZE_BYTES, pattern};

/// An answer that is not withheld comes far sooner.
const NO_ANSWER: Duration = Duration::from_millis(200);

fn gets_no_answer(client: &mut Client) -> bool {
    client.set_timeout(Some(NO_ANSWER));
    let is_silent = client.reply().is_err();
    client.set_timeout(None);
    is_silent
}

fn durable(pair: &Pair) -> Receiver<bool> {
    let (done, answer) = channel();
    pair.a.disk().when_durable(Box::new(move |ok| done.send(ok).unwrap())).unwrap();
    answer
}

#[test]
fn an_answer_is_withheld_before_a_pause_and_sent_when_the_guest_stops() {
    let pair = Pair::in_step(SIZE_BYTES);
    let (disk, mut client) = (pair.a.disk(), Client::connect(&pair.a.socket()));
    let settled = || disk.settle(true).unwrap().wait(Instant::now() + wait_timeout());
    assert_eq!(settled(), Withheld::Nothing);
    client.start_write(0, &pattern(1, 4096));
    assert!(gets_no_answer(&mut client));
    assert_eq!(settled(), Withheld::Answers);
    assert!(pair.b.bytes()[..4096] == pattern(1, 4096), "the write itself is done");
    disk.guest_stops().unwrap();
    assert_eq!(client.reply().unwrap(), 0);
}

/// A flush waits for a partner that is gone until the record changes. So here it takes as long as the test wants.
#[test]
fn a_slow_flush_is_answered_in_the_pause_and_later_writes_and_frames_wait_for_it() {
    let mut pair = Pair::in_step(SIZE_BYTES);
    let mut client = Client::connect(&pair.a.socket());
    client.write(0, &pattern(1, 4096));
    pair.cut();
    client.start_flush();
    assert!(gets_no_answer(&mut client));
    pair.a.disk().guest_stops().unwrap();
    assert_eq!(client.reply().unwrap(), 0);
    client.flush();
    pair.a.disk().guest_resumes().unwrap();

    let durable = durable(&pair);
    client.start_write(0, &pattern(2, 4096));
    assert!(gets_no_answer(&mut client) && durable.try_recv().is_err());
    assert!(pair.a.bytes()[..4096] == pattern(1, 4096), "the write has passed the flush");
    (pair.good, pair.generation) = ([A].into(), pair.generation.next());
    pair.commit();
    assert_eq!(durable.recv_timeout(wait_timeout()), Ok(true));
    assert_eq!(client.reply().unwrap(), 0);
}

#[test]
fn a_flush_that_is_answered_early_belongs_to_its_epoch_on_the_standby() {
    let pair = Pair::in_step(SIZE_BYTES);
    let (disk, mut client) = (pair.a.disk(), Client::connect(&pair.a.socket()));
    let mark = |epoch| disk.mark_epoch(Session(1), Epoch(epoch)).unwrap().wait(wait_timeout()).unwrap();
    mark(1);
    client.write(0, &pattern(1, 4096));
    disk.guest_stops().unwrap();
    client.flush();
    mark(2);
    let is_second = |event: &DiskEvent| matches!(event, DiskEvent::EpochStaged { epoch: Epoch(2), .. });
    assert!(matches!(pair.b.until_event("epoch 2", is_second), DiskEvent::EpochStaged { flushed: true, .. }));
    assert_eq!(durable(&pair).recv_timeout(wait_timeout()), Ok(true));
}

#[test]
fn a_write_waits_for_the_flush_that_another_disk_of_the_vm_has_answered_early() {
    for other_ends in [false, true] {
        let mut data = Pair::in_step(SIZE_BYTES);
        let mut log = Pair::new(SIZE_BYTES);
        log.a.gate = Arc::clone(&data.a.gate);
        let log = log.into_step();
        let [mut to_data, mut to_log] = [&data, &log].map(|pair| Client::connect(&pair.a.socket()));
        to_data.write(0, &pattern(1, 4096));
        data.cut();
        data.a.disk().guest_stops().unwrap();
        to_data.flush();

        to_log.start_write(0, &pattern(2, 4096));
        assert!(gets_no_answer(&mut to_log) && log.a.bytes()[..4096] == [0; 4096], "the write has passed the flush");
        if other_ends {
            data.a.kill();
        } else {
            (data.good, data.generation) = ([A].into(), data.generation.next());
            data.commit();
        }
        assert_eq!(to_log.reply().unwrap(), 0);
    }
}
