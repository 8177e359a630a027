//! Storage that hangs: whose replica is dropped, when, and what happens to the operations that wait for it.

use super::super::super::message::CloseReason;
use super::*;

const FLUSH: OpId = OpId(2);
const READ: OpId = OpId(3);
const LOST_THERE: Action = Action::Wish(Wish::ReplicaLost { host: THERE, seen: Generation(2) });
const LOST_HERE: Action = Action::Wish(Wish::ReplicaLost { host: HERE, seen: Generation(2) });

const THERE_HANGS: &[Source] = &[Source::Partner];
const HERE_HANGS: &[Source] = &[Source::Local];
const BOTH_HANG: &[Source] = &[Source::Local, Source::Partner];

impl Bench {
    /// Lets time pass while the partner's host sends keep-alives. Storage that does not hang answers the engine's own flushes.
    fn wait(&mut self, milliseconds: u64, hangs: &[Source]) -> Vec<Action> {
        let mut seen = Vec::new();
        for _ in 0..milliseconds / 100 {
            self.now = self.now.after(Duration::from_millis(100));
            seen.extend(self.step(Input::Received(Message::KeepAlive)));
            for action in self.step(Input::Tick) {
                match action {
                    Action::Send(Message::Flush { op }) if !hangs.contains(&Source::Partner) => {
                        seen.extend(self.partner_answers(op));
                    }
                    Action::Local { op, io: LocalIo::Flush } if !hangs.contains(&Source::Local) => {
                        seen.extend(self.step(Input::LocalDone { op, ok: true }));
                    }
                    other => seen.push(other),
                }
            }
        }
        seen
    }

    fn partner_alone(&mut self, generation: u64) -> Vec<Action> {
        let good = Required { local: false, partner: true };
        let mut seen =
            self.step(Input::Record(Record { generation: Generation(generation), partner: Some(THERE), good }));
        let history = seen.iter().find_map(|action| match action {
            Action::Send(Message::History { op, .. }) => Some(*op),
            _ => None,
        });
        seen.extend(self.partner_answers(history.expect("the partner is told that it alone is good")));
        seen
    }
}

#[test]
fn the_guest_continues_without_a_partner_whose_storage_hangs() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    assert!(!bench.wait(2_900, THERE_HANGS).contains(&LOST_THERE), "it may only be busy");
    let hangs = bench.wait(300, THERE_HANGS);
    assert!(hangs.contains(&LOST_THERE), "{hangs:?}");
    assert!(hangs.contains(&Action::Trouble(Trouble::PartnerHangs { seconds: 3 })), "{hangs:?}");
    assert!(!bench.acknowledged(GUEST), "the record still counts on the partner");
    let dropped = bench.record(3, false);
    assert!(dropped.contains(&Action::CloseLink(CloseReason::Hangs)), "{dropped:?}");
    assert!(bench.acknowledged(GUEST));
    // The link comes back before the storage does: nothing is wanted of the partner, and nothing waits for it.
    bench.step(Input::LinkUp);
    bench.wait(10_000, THERE_HANGS);
    bench.step(Input::Write { op: READ, write: WRITE });
    bench.step(Input::LocalDone { op: READ, ok: true });
    assert!(bench.acknowledged(READ));
}

#[test]
fn a_partner_that_has_a_link_and_never_greets_is_dropped() {
    let mut bench = in_step();
    bench.step(Input::LinkDown);
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    // It waits for its storage first.
    bench.step(Input::LinkUp);
    let hangs = bench.wait(3_200, THERE_HANGS);
    assert!(hangs.contains(&LOST_THERE), "{hangs:?}");
    bench.record(3, false);
    assert!(bench.acknowledged(GUEST));
}

#[test]
fn the_guest_continues_with_the_partners_replica_when_its_own_disk_hangs() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::Read { op: READ, extent: WRITE.extent });
    bench.partner_answers(GUEST);
    let hangs = bench.wait(3_200, HERE_HANGS);
    assert!(hangs.contains(&LOST_HERE), "{hangs:?}");
    assert!(hangs.contains(&Action::Trouble(Trouble::LocalHangs { seconds: 3 })), "{hangs:?}");
    let continues = bench.partner_alone(3);
    assert!(bench.acknowledged(GUEST));
    assert!(continues.contains(&Action::Send(Message::Read { op: READ, extent: WRITE.extent })), "{continues:?}");
    assert!(bench.coordinator.local().is_failed(), "it is opened again before it is used again");
    assert_eq!(bench.step(Input::LocalDone { op: READ, ok: true }), [], "a late answer is ignored");
    let answer = bench.step(Input::Received(Message::ReadData { op: READ }));
    assert!(answer.contains(&Action::Answer { op: READ, source: Source::Partner }), "{answer:?}");
}

#[test]
fn storage_that_answers_before_the_record_changes_stays_in_use() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.partner_answers(GUEST);
    assert!(bench.wait(3_200, HERE_HANGS).contains(&LOST_HERE));
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    assert!(bench.acknowledged(GUEST));
    let calm = bench.wait(5_000, &[]);
    assert!(calm.contains(&Action::Trouble(Trouble::StorageAnswers)), "{calm:?}");
    assert!(!calm.contains(&LOST_HERE), "{calm:?}");
    assert!(!bench.coordinator.local().is_failed());
}

#[test]
fn neither_replica_is_dropped_while_both_hang() {
    let mut bench = in_step();
    bench.step(Input::Flush { op: FLUSH });
    let waits = bench.wait(20_000, BOTH_HANG);
    assert!(!waits.iter().any(|action| matches!(action, Action::Wish(_))), "{waits:?}");
    bench.step(Input::LocalDone { op: FLUSH, ok: true });
    assert!(bench.wait(100, THERE_HANGS).contains(&LOST_THERE), "the other one still hangs");
}

#[test]
fn storage_with_slow_flushes_is_given_more_time() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    bench.partner_answers(GUEST);
    bench.step(Input::Flush { op: FLUSH });
    bench.step(Input::LocalDone { op: FLUSH, ok: true });
    bench.wait(2_100, THERE_HANGS);
    bench.partner_answers(FLUSH);
    assert!(bench.acknowledged(FLUSH));
    bench.step(Input::Write { op: READ, write: WRITE });
    bench.step(Input::LocalDone { op: READ, ok: true });
    assert!(!bench.wait(7_900, THERE_HANGS).contains(&LOST_THERE));
    assert!(bench.wait(500, THERE_HANGS).contains(&LOST_THERE));
}

#[test]
fn a_write_that_waits_for_the_log_on_a_hanging_disk_is_not_forgotten() {
    let mut bench = in_step();
    let mut out = Vec::new();
    bench.coordinator.step(bench.now, Input::Write { op: GUEST, write: WRITE }, &mut out);
    assert!(matches!(out[..], [Action::Commit(_)]), "{out:?}");
    assert!(bench.wait(3_200, HERE_HANGS).contains(&LOST_HERE));
    let continues = bench.partner_alone(3);
    assert!(continues.contains(&Action::Send(Message::Write { op: GUEST, write: WRITE })), "{continues:?}");
    bench.partner_answers(GUEST);
    assert!(bench.acknowledged(GUEST));
}

#[test]
fn at_level_3_the_guest_leaves_a_hanging_disk_after_a_third_of_the_time() {
    let mut bench = in_step();
    let session = Session(1);
    bench.step(Input::MarkEpoch { session, epoch: Epoch::FIRST });
    bench.step(Input::Write { op: GUEST, write: WRITE });
    let stuck = Action::AheadStuck { session };
    assert!(!bench.wait(900, HERE_HANGS).contains(&stuck));
    let hangs = bench.wait(300, HERE_HANGS);
    assert!(hangs.contains(&stuck), "{hangs:?}");
    // The standby's disk is the standby's business.
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    assert!(bench.acknowledged(GUEST));
    let calm = bench.wait(5_000, THERE_HANGS);
    assert!(!calm.iter().any(|action| matches!(action, Action::Wish(_))), "{calm:?}");
}

#[test]
fn a_host_that_stood_still_takes_no_storage_for_hanging() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    bench.wait(1_000, THERE_HANGS);
    bench.now = bench.now.after(Duration::from_secs(60));
    // The partner's answer is still in the socket.
    assert!(!bench.wait(2_900, THERE_HANGS).contains(&LOST_THERE));
    assert!(bench.wait(300, THERE_HANGS).contains(&LOST_THERE));
}

/// The partner falls silent when this host's storage has already given no answer for a while.
fn silent_partner_stays_good(hangs_ms: u64) {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.wait(hangs_ms, HERE_HANGS);
    bench.step(Input::LinkDown);
    assert!(!bench.wait(5_000, HERE_HANGS).contains(&LOST_THERE), "the guest would be left with storage that hangs");
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    assert!(bench.wait(200, &[]).contains(&LOST_THERE), "the guest would wait for the partner for ever");
}

#[test]
fn a_silent_partner_stays_good_while_this_hosts_own_storage_is_slow() {
    silent_partner_stays_good(1_600);
}

#[test]
fn a_partner_that_falls_silent_after_this_hosts_storage_stays_good() {
    silent_partner_stays_good(200);
}
