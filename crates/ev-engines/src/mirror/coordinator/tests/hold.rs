//! Tests of holding writes for a snapshot: when a disk is held, which replicas are marked, and that writes never wait for long.

use ev_types::ids::SnapshotId;
use uuid::Uuid;

use super::super::super::message::CloseReason;
use super::super::super::snapshot::SnapshotRefusal;
use super::*;

const MARK: SnapshotMark = SnapshotMark { snapshot: SnapshotId(Uuid::from_u128(5)), unix_ms: 9, disks: 1 };
const BOTH: Required = Required { local: true, partner: true };
const LATER: OpId = OpId(2);

fn snapshot(bench: &mut Bench, on: Required) -> Vec<Action> {
    bench.step(Input::Snapshot { mark: MARK, on, during: Standstill::Hold })
}

fn in_pause(bench: &mut Bench) -> Vec<Action> {
    bench.step(Input::Snapshot { mark: MARK, on: BOTH, during: Standstill::Pause })
}

fn refused(refusal: SnapshotRefusal) -> Action {
    Action::SnapshotMarked(Err(refusal))
}

#[test]
fn a_snapshot_has_every_write_before_the_hold_and_none_after_it() {
    let mut bench = in_step();
    bench.step(Input::Write { op: GUEST, write: WRITE });
    assert_eq!(bench.step(Input::Hold), [], "a write is under way");
    assert_eq!(bench.step(Input::Write { op: LATER, write: WRITE }), [], "it waits");
    bench.step(Input::LocalDone { op: GUEST, ok: true });
    let seen = bench.partner_answers(GUEST);
    assert!(bench.acknowledged(GUEST) && seen.contains(&Action::Held(Ok(()))), "{seen:?}");
    let marked = [Action::Send(Message::Snapshot(MARK)), Action::Snapshot(MARK), Action::SnapshotMarked(Ok(BOTH))];
    assert_eq!(snapshot(&mut bench, BOTH), marked);
    let sent = Action::Send(Message::Write { op: LATER, write: WRITE });
    let released = bench.step(Input::Release);
    assert_eq!(released, [sent, Action::Local { op: LATER, io: LocalIo::Write(WRITE) }]);
}

#[test]
fn reads_and_flushes_continue_while_writes_are_held() {
    let mut bench = in_step();
    assert_eq!(bench.step(Input::Hold), [Action::Held(Ok(()))]);
    let read = bench.step(Input::Read { op: GUEST, extent: WRITE.extent });
    assert_eq!(read, [Action::Local { op: GUEST, io: LocalIo::Read { extent: WRITE.extent } }]);
    assert!(bench.step(Input::Flush { op: LATER }).contains(&Action::Local { op: LATER, io: LocalIo::Flush }));
}

#[test]
fn the_guest_continues_after_the_longest_hold_whatever_the_caller_does() {
    for write_is_under_way in [false, true] {
        let mut bench = in_step();
        if write_is_under_way {
            bench.step(Input::Write { op: GUEST, write: WRITE });
        }
        bench.step(Input::Hold);
        bench.step(Input::Write { op: LATER, write: Write { extent: Extent { offset: 4096, length: 512 }, ..WRITE } });
        bench.now = bench.now.after(HOLD_TIME_MAX);
        let seen = bench.step(Input::Tick);
        assert!(seen.iter().any(|action| matches!(action, Action::Local { op: LATER, .. })), "{seen:?}");
        assert_eq!(seen.contains(&Action::Held(Err(SnapshotRefusal::Busy))), write_is_under_way);
        assert_eq!(snapshot(&mut bench, BOTH), [refused(SnapshotRefusal::Busy)]);
    }
}

#[test]
fn only_replicas_with_the_newest_state_are_marked() {
    let mut bench = in_step();
    bench.step(Input::LinkDown);
    bench.step(Input::Hold);
    let here = Required { local: true, partner: false };
    assert_eq!(snapshot(&mut bench, BOTH), [Action::Snapshot(MARK), Action::SnapshotMarked(Ok(here))]);
    let there = Required { local: false, partner: true };
    assert_eq!(snapshot(&mut bench, there), [refused(SnapshotRefusal::NoReplica)]);
}

#[test]
fn at_level_3_the_mark_comes_before_the_end_of_the_epoch_and_nothing_is_held() {
    let mut bench = in_step();
    let (session, epoch) = (Session(7), Epoch::FIRST);
    bench.step(Input::MarkEpoch { session, epoch });
    assert_eq!(bench.step(Input::Hold), [Action::Held(Err(SnapshotRefusal::Ahead))]);
    assert!(in_pause(&mut bench).contains(&Action::Send(Message::Snapshot(MARK))));
    bench.step(Input::Write { op: GUEST, write: WRITE });
    assert_eq!(in_pause(&mut bench), [refused(SnapshotRefusal::Busy)], "QEMU has a request under way");
}

#[test]
fn a_hold_is_of_no_use_any_more_when_the_guest_is_protected_by_checkpoints() {
    let mut bench = in_step();
    assert_eq!(bench.step(Input::Hold), [Action::Held(Ok(()))]);
    bench.step(Input::MarkEpoch { session: Session(7), epoch: Epoch::FIRST });
    assert_eq!(snapshot(&mut bench, BOTH), [refused(SnapshotRefusal::Busy)], "the guest may go back behind it");
}

#[test]
fn a_partner_does_not_mark_snapshots() {
    let mut bench = in_step();
    let seen = bench.step(Input::Received(Message::Snapshot(MARK)));
    assert!(seen.contains(&Action::CloseLink(CloseReason::OutOfPlace)), "{seen:?}");
}
