//! Storage without room: the guest waits, or continues with the replica that has some.

use super::super::super::message::{CloseReason, Trouble};
use super::super::super::room::Room;
use super::super::room::PATIENCE;
use super::*;

fn lost(host: HostId, seen: u64) -> Action {
    Action::Wish(Wish::ReplicaLost { host, seen: Generation(seen) })
}

fn partner_says(bench: &mut Bench, room: Room) -> Vec<Action> {
    bench.step(Input::Received(Message::Room(room)))
}

/// Lets time pass while the partner is heard. Returns what the engine asked for.
fn wait(bench: &mut Bench, time: Duration) -> Vec<Action> {
    let step = Duration::from_millis(500);
    let mut seen = Vec::new();
    for _ in 0..time.as_millis() / step.as_millis() {
        bench.now = bench.now.after(step);
        seen.extend(bench.step(Input::Received(Message::KeepAlive)));
        seen.extend(bench.step(Input::Tick));
    }
    seen
}

fn asks_to_lose(seen: &[Action]) -> bool {
    seen.iter().any(|action| matches!(action, Action::Wish(Wish::ReplicaLost { .. })))
}

fn begins_copy(seen: &[Action]) -> bool {
    seen.iter().any(|action| matches!(action, Action::Send(Message::CopyBegin { .. })))
}

#[test]
fn a_full_partner_is_left_after_a_while_and_copied_to_when_it_has_room() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    partner_says(&mut bench, Room::Full);
    let half = wait(&mut bench, PATIENCE / 2);
    assert!(!asks_to_lose(&half), "a person may make room soon: {half:?}");
    let seen = wait(&mut bench, PATIENCE);
    assert!(seen.contains(&lost(THERE, 2)), "{seen:?}");
    assert!(!bench.acknowledged(GUEST));

    let seen = bench.record(3, false);
    assert!(seen.contains(&Action::CloseLink(CloseReason::NoRoom)), "{seen:?}");
    assert!(bench.acknowledged(GUEST), "the partner's write still waits");
    assert!(!seen.iter().any(|action| matches!(action, Action::Wish(Wish::ReplicaGood { .. }))), "{seen:?}");

    bench.step(Input::LinkUp);
    let history = shared(1);
    let replica = ReplicaInfo { health: Health::Good, history };
    let hello = Hello { host: THERE, instance: 7, generation: Generation(3), replica, epochs: Epochs::None };
    bench.step(Input::Received(Message::Hello(hello)));
    partner_says(&mut bench, Room::Low);
    for map in [RegionMap::WriteIntent, RegionMap::OutOfSync] {
        let seen = bench.step(Input::Received(Message::Regions { map, first_word: 0, words: vec![], last: true }));
        assert!(!begins_copy(&seen), "it would soon wait again: {seen:?}");
    }
    assert!(begins_copy(&partner_says(&mut bench, Room::Enough)));
}

#[test]
fn the_guest_continues_on_the_partners_replica_when_only_this_host_is_full() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.partner_answers(GUEST);
    bench.step(Input::Room(Room::Full));
    let seen = wait(&mut bench, PATIENCE);
    assert!(seen.contains(&lost(HERE, 2)), "{seen:?}");
    assert!(!bench.coordinator.local().is_failed(), "if the partner is lost now, this replica has everything");

    let good = Required { local: false, partner: true };
    let seen = bench.step(Input::Record(Record { generation: Generation(3), partner: Some(THERE), good }));
    let told = seen.iter().find_map(|action| match action {
        Action::Send(Message::History { op, .. }) => Some(*op),
        _ => None,
    });
    let seen = bench.partner_answers(told.expect("the partner is told that it alone is good"));
    assert!(seen.contains(&Action::Trouble(Trouble::LocalFull)), "{seen:?}");
    // The disk's thread ends what waited.
    bench.step(Input::LocalDone { op: GUEST, ok: false });
    assert!(bench.acknowledged(GUEST));
    assert_eq!(bench.coordinator.reads_from(), Some(Source::Partner));
}

#[test]
fn a_replica_that_the_record_left_is_out_even_if_its_host_has_room_again() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.partner_answers(GUEST);
    bench.step(Input::Room(Room::Full));
    assert!(wait(&mut bench, PATIENCE).contains(&lost(HERE, 2)));
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    bench.step(Input::Room(Room::Enough));
    let good = Required { local: false, partner: true };
    let seen = bench.step(Input::Record(Record { generation: Generation(3), partner: Some(THERE), good }));
    let told = seen.iter().find_map(|action| match action {
        Action::Send(Message::History { op, .. }) => Some(*op),
        _ => None,
    });
    let seen = bench.partner_answers(told.expect("the partner is told that it alone is good"));
    assert!(seen.contains(&Action::Trouble(Trouble::LocalLeft)), "{seen:?}");
    // A repair from this replica would replace what only the partner has.
    let seen = bench.step(Input::Verify { right: Some(Source::Local), bytes_per_s: None });
    assert!(matches!(seen[..], [Action::Verified(Verified { complete: false, .. })]), "{seen:?}");
}

#[test]
fn with_both_hosts_full_none_is_left_and_the_write_is_done_when_there_is_room() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::Room(Room::Full));
    partner_says(&mut bench, Room::Full);
    let seen = wait(&mut bench, PATIENCE * 10);
    assert!(!asks_to_lose(&seen), "{seen:?}");
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    bench.partner_answers(GUEST);
    assert!(bench.acknowledged(GUEST));
}

#[test]
fn a_guest_of_one_full_host_alone_waits_and_sees_no_error() {
    let mut bench = Bench::new(shared(1));
    let good = Required { local: true, partner: false };
    bench.step(Input::Record(Record { generation: Generation(2), partner: None, good }));
    bench.step(Input::Write { op: GUEST, write: WRITE });
    bench.step(Input::Room(Room::Full));
    assert_eq!(wait(&mut bench, PATIENCE * 2), []);
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    assert!(bench.acknowledged(GUEST));
}

#[test]
fn at_level_3_the_guest_of_a_full_host_is_to_continue_on_the_standby() {
    let session = Session(7);
    let mark = Input::MarkEpoch { session, epoch: Epoch::FIRST };
    let stuck = Action::AheadStuck { session };
    let mut bench = in_step();
    bench.step(mark.clone());
    assert!(bench.step(Input::Room(Room::Full)).contains(&stuck));
    assert!(!bench.coordinator.local().is_failed());
    assert!(!wait(&mut bench, PATIENCE * 2).contains(&stuck), "it is said once");
    bench.step(Input::Room(Room::Enough));
    assert!(bench.step(Input::Room(Room::Full)).contains(&stuck), "another time");

    let mut bench = in_step();
    bench.step(mark.clone());
    partner_says(&mut bench, Room::Full);
    assert_eq!(bench.step(Input::Room(Room::Full)), [], "there is no room on the standby either");
    assert!(partner_says(&mut bench, Room::Enough).contains(&stuck));

    let mut bench = in_step();
    bench.step(Input::Room(Room::Full));
    let refused = Action::Marked(Err(super::super::super::message::MarkRefusal::NotInStep));
    assert_eq!(bench.step(mark), [refused], "a guest whose writes wait can't be paused");
}
