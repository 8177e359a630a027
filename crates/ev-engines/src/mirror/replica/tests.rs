//! A replica by itself while a session of checkpoints is on: what it holds back, when it writes, what it refuses.

mod order;

use ev_types::ids::MemberId;

use super::super::history::History;
use super::super::log::RegionLog;
use super::super::message::{CopyKind, Durability, Epochs, WriteKind};
use super::super::region::Geometry;
use super::super::snapshot::SnapshotMark;
use super::staging::{EPOCHS_MAX, STAGED_BYTES_MAX, UNFLUSHED_BYTES_MAX};
use super::*;

const HERE: HostId = MemberId(2);
const THERE: HostId = MemberId(1);
const SESSION: Session = Session(7);

/// A replica whose storage ends what the test says.
struct Bench {
    replica: Replica,
    /// Under way on the storage, oldest first.
    running: Vec<(OpId, LocalIo)>,
}

fn write(offset: u64, length: u32) -> Write {
    Write { extent: Extent { offset, length }, kind: WriteKind::Data, durability: Durability::AtFlush }
}

fn durable(offset: u64) -> Write {
    Write { durability: Durability::BeforeReply, ..write(offset, 512) }
}

fn ack(op: u64, outcome: Outcome) -> Action {
    Action::Send(Message::Ack { op: OpId(op), outcome })
}

fn applied(epoch: u64) -> Action {
    Action::EpochApplied { session: SESSION, epoch: Epoch(epoch) }
}

fn staged(epoch: u64, flushed: bool) -> Action {
    Action::EpochStaged { session: SESSION, epoch: Epoch(epoch), flushed }
}

const LOST: Action = Action::EpochsLost { session: SESSION };

impl Bench {
    /// Linked, with nothing under way.
    fn new() -> Self {
        let geometry = Geometry::new(1 << 20, 1 << 16, 1 << 12);
        let history = History { current: Generation(1), bitmap_base: Generation(1) };
        let info = ReplicaInfo { health: Health::Good, history };
        let local = LocalReplica::new(HERE, 1, info, RegionLog::new(geometry, &[], &[]));
        let replica = Replica::new(local, THERE, Generation(1));
        let mut bench = Self { replica, running: Vec::new() };
        assert_eq!(bench.link(), Some(Epochs::None));
        bench
    }

    /// In a session, after its first epoch, which is applied.
    fn in_session() -> Self {
        let mut bench = Self::new();
        assert_eq!(bench.mark(1), [staged(1, false)]);
        assert_eq!(bench.apply(1), [applied(1)]);
        bench
    }

    /// Takes an input and gives what follows from it. Metadata is stored at once; storage I/O is kept; data is not followed.
    fn step(&mut self, input: ReplicaInput) -> Vec<Action> {
        let mut inputs = std::collections::VecDeque::from([input]);
        let mut seen = Vec::new();
        while let Some(input) = inputs.pop_front() {
            let mut out = Vec::new();
            self.replica.step(input, &mut out);
            for action in out {
                match action {
                    Action::Commit(_) => inputs.push_back(ReplicaInput::Committed { ok: true }),
                    Action::Superblock(_) => inputs.push_back(ReplicaInput::SuperblockStored { ok: true }),
                    Action::Local { op, io } => self.running.push((op, io)),
                    Action::Stage { .. } | Action::Forget { .. } => {}
                    other => seen.push(other),
                }
            }
        }
        seen
    }

    /// A new link; what the replica says of epochs.
    fn link(&mut self) -> Option<Epochs> {
        let seen = self.step(ReplicaInput::LinkUp);
        let replica = self.replica.local.info();
        let hello = Hello { host: THERE, instance: 5, generation: Generation(9), replica, epochs: Epochs::None };
        self.receive(Message::Hello(hello));
        seen.iter().find_map(|action| match action {
            Action::Send(Message::Hello(hello)) => Some(hello.epochs),
            _ => None,
        })
    }

    fn receive(&mut self, message: Message) -> Vec<Action> {
        self.step(ReplicaInput::Received(message))
    }

    fn write(&mut self, op: u64, write: Write) -> Vec<Action> {
        self.receive(Message::Write { op: OpId(op), write })
    }

    fn flush(&mut self, op: u64) -> Vec<Action> {
        self.receive(Message::Flush { op: OpId(op) })
    }

    fn mark(&mut self, epoch: u64) -> Vec<Action> {
        self.receive(Message::EpochEnd { session: SESSION, epoch: Epoch(epoch) })
    }

    fn apply(&mut self, epoch: u64) -> Vec<Action> {
        self.step(ReplicaInput::ApplyEpoch { session: SESSION, epoch: Epoch(epoch) })
    }

    fn copy_begins(&mut self, op: u64) -> Vec<Action> {
        self.receive(Message::CopyBegin { op: OpId(op), kind: CopyKind::Delta, current: Generation(9) })
    }

    /// Ends the oldest operation on the storage.
    fn end(&mut self, ok: bool) -> Vec<Action> {
        let (op, _) = self.running.remove(0);
        self.step(ReplicaInput::LocalDone { op, ok })
    }

    fn under_way(&self) -> Vec<LocalIo> {
        self.running.iter().map(|(_, io)| *io).collect()
    }
}

#[test]
fn an_epoch_is_written_when_it_is_told_to_be_and_flushed_where_the_guest_did() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.flush(2);
    bench.write(3, write(512, 512));
    assert_eq!(bench.mark(2), [staged(2, true)]);
    bench.write(4, write(1024, 512));
    assert_eq!(bench.under_way(), [], "nothing is decided");
    assert_eq!(bench.apply(2), []);
    assert_eq!(bench.under_way(), [LocalIo::Write(write(0, 512))]);
    assert_eq!(bench.end(true), []);
    assert_eq!(bench.under_way(), [LocalIo::Flush]);
    assert_eq!(bench.end(true), [ack(2, Outcome::Done)], "its word for the coordinator's log");
    assert_eq!(bench.under_way(), [LocalIo::Write(write(512, 512))], "not before the flush");
    assert_eq!(bench.end(true), [applied(2)]);
    assert_eq!(bench.mark(3), [staged(3, false)]);
    assert!(bench.under_way().is_empty() && !bench.replica.is_applying());
    assert_eq!(bench.replica.staged_bytes(), 512 + 256, "the third write");
}

#[test]
fn a_takeover_flushes_only_what_is_decided_and_not_flushed() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.flush(2);
    bench.mark(2);
    bench.write(3, write(512, 512));
    bench.mark(3);
    bench.apply(2);
    (0..2).for_each(|_| drop(bench.end(true)));
    bench.step(ReplicaInput::FlushEpochs);
    assert!(!bench.replica.is_applying(), "the guest has flushed epoch 2");

    bench.apply(3);
    bench.step(ReplicaInput::FlushEpochs);
    assert_eq!(bench.end(true), [applied(3)]);
    assert!(bench.under_way() == [LocalIo::Flush] && bench.replica.is_applying());
    assert_eq!(bench.end(true), [], "the coordinator has not asked for it");
    assert!(!bench.replica.is_applying() && bench.replica.staged_bytes() == 0);
}

#[test]
fn many_writes_without_a_flush_are_flushed_behind_their_epoch() {
    let mut bench = Bench::in_session();
    let quarter = u32::try_from(UNFLUSHED_BYTES_MAX / 4).unwrap();
    for epoch in 2..10 {
        bench.write(epoch, write(0, quarter));
        assert_eq!(bench.mark(epoch), [staged(epoch, false)]);
        bench.apply(epoch);
        assert_eq!(bench.end(true), [applied(epoch)], "no answer to the guest's clients waits for it");
        assert_eq!(bench.under_way() == [LocalIo::Flush], epoch % 4 == 1, "epoch {epoch}");
        if bench.replica.is_applying() {
            bench.end(true);
        }
    }
}

#[test]
fn a_snapshot_shows_the_replica_with_all_that_came_before_the_mark_and_nothing_else() {
    let mark = SnapshotMark { snapshot: ev_types::ids::SnapshotId(uuid::Uuid::nil()), unix_ms: 3, disks: 1 };
    let mut bench = Bench::new();
    assert_eq!(bench.receive(Message::Snapshot(mark)), [Action::Snapshot(mark)]);
    bench.write(1, write(0, 512));
    assert_eq!(bench.receive(Message::Snapshot(mark)), [], "a write is under way: this would be no single instant");

    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    assert_eq!(bench.receive(Message::Snapshot(mark)), []);
    assert_eq!(bench.mark(2), [staged(2, false)]);
    bench.write(2, write(0, 512));
    bench.mark(3);
    assert_eq!(bench.apply(3), [], "the write of epoch 2 comes first");
    assert_eq!(bench.end(true), [Action::Snapshot(mark), applied(2)]);
    assert_eq!(bench.under_way(), [LocalIo::Write(write(0, 512))]);
    assert_eq!(bench.end(true), [applied(3)]);
    assert_eq!(bench.replica.staged_bytes(), 0);

    bench.write(3, write(0, 512));
    bench.receive(Message::Snapshot(mark));
    bench.mark(4);
    let discarded = bench.step(ReplicaInput::DiscardEpochs);
    assert!(!discarded.contains(&Action::Snapshot(mark)), "the guest continues from before it: {discarded:?}");
}

#[test]
fn a_durable_write_counts_as_a_flush_and_nothing_passes_it() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.write(2, durable(512));
    bench.write(3, write(1024, 512));
    assert_eq!(bench.mark(2), [staged(2, true)]);
    bench.apply(2);
    assert_eq!(bench.under_way(), [LocalIo::Write(write(0, 512)), LocalIo::Write(durable(512))]);
    bench.end(true);
    assert_eq!(bench.under_way(), [LocalIo::Write(durable(512))]);
    bench.end(true);
    assert_eq!(bench.under_way(), [LocalIo::Write(write(1024, 512))]);
}

#[test]
fn writes_that_overlap_are_written_in_their_order_within_and_between_epochs() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 1024));
    bench.write(2, write(512, 1024));
    bench.mark(2);
    bench.write(3, write(512, 512));
    bench.mark(3);
    bench.apply(3);
    for expected in [write(0, 1024), write(512, 1024), write(512, 512)] {
        assert_eq!(bench.under_way(), [LocalIo::Write(expected)]);
        bench.end(true);
    }
    assert_eq!(bench.under_way(), []);
}

#[test]
fn what_came_directly_is_written_before_anything_of_a_session() {
    let mut bench = Bench::new();
    bench.write(1, write(0, 512));
    assert_eq!(bench.mark(1), [staged(1, false)]);
    bench.write(2, write(0, 512));
    bench.mark(2);
    assert_eq!(bench.apply(2), [], "neither is applied yet");
    assert_eq!(bench.running.len(), 1);
    assert_eq!(bench.end(true), [ack(1, Outcome::Done), applied(1)]);
    assert_eq!(bench.end(true), [applied(2)]);
}

#[test]
fn a_lost_link_leaves_whole_epochs_and_ends_the_one_that_was_coming() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.flush(2);
    bench.mark(2);
    bench.write(3, write(512, 512));
    bench.step(ReplicaInput::LinkDown);
    assert_eq!(bench.replica.staged_bytes(), 512 + 2 * 256);
    bench.apply(3);
    assert_eq!(bench.under_way(), [], "it will never be whole");
    bench.apply(2);
    bench.end(true);
    assert_eq!(bench.end(true), [applied(2)], "the link is gone: nobody is told of the flush");
    assert_eq!(bench.under_way(), []);
}

#[test]
fn on_a_later_link_nothing_is_taken_before_a_copy() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    assert_eq!(bench.link(), Some(Epochs::Held));
    let refused = |op| vec![ack(op, Outcome::NotNow)];
    assert_eq!(bench.write(4, write(0, 512)), refused(4));
    assert_eq!(bench.flush(5), refused(5));
    let extent = Extent { offset: 0, length: 512 };
    assert_eq!(bench.receive(Message::CopyData { op: OpId(6), extent }), refused(6));
    assert_eq!(bench.receive(Message::Read { op: OpId(7), extent }), refused(7));
    let (current, bitmap_base) = (Generation(3), Generation(2));
    assert_eq!(bench.receive(Message::History { op: OpId(8), current, bitmap_base }), refused(8));
    assert_eq!(bench.receive(Message::CopyEnd { op: OpId(9), current }), refused(9));
    assert_eq!(bench.under_way(), []);
    assert_eq!(bench.mark(3), [Action::CloseLink(CloseReason::EpochOutOfOrder)]);
    bench.apply(2);
    assert_eq!(bench.under_way(), [LocalIo::Write(write(0, 512))], "what was staged is still there");
}

#[test]
fn a_new_link_is_greeted_when_what_is_decided_is_written() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.apply(2);
    assert_eq!(bench.link(), None);
    let seen = bench.end(true);
    assert!(seen.contains(&applied(2)), "{seen:?}");
    assert!(seen.iter().any(|action| matches!(action, Action::Send(Message::Hello(_)))), "{seen:?}");
}

#[test]
fn a_copy_ends_the_session_after_what_is_decided_is_written() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.write(2, write(512, 512));
    bench.mark(3);
    bench.link();
    bench.apply(2);
    assert_eq!(bench.copy_begins(9), [LOST]);
    assert_eq!(bench.replica.local.info().health, Health::Good, "it is one state until then");
    assert_eq!(bench.end(true), [applied(2), ack(9, Outcome::Done)]);
    assert_eq!(bench.replica.local.info().health, Health::Copying);
    bench.apply(3);
    assert_eq!(bench.under_way(), []);
    assert_eq!(bench.replica.staged_bytes(), 0);
    bench.write(10, write(0, 512));
    assert_eq!(bench.under_way(), [LocalIo::Write(write(0, 512))], "plain writes again");
    bench.end(true);
    assert_eq!(bench.mark(1), [Action::CloseLink(CloseReason::EpochOutOfOrder)], "not while it is copied");
}

#[test]
fn marks_that_do_not_follow_close_the_link_and_nothing_is_applied_by_them() {
    let closes = [Action::CloseLink(CloseReason::EpochOutOfOrder)];
    for epoch in [0, 1, 2, 4] {
        let mut bench = Bench::in_session();
        bench.write(1, write(0, 512));
        bench.mark(2);
        bench.write(2, write(512, 512));
        assert_eq!(bench.mark(epoch), closes, "{epoch}");
        bench.apply(epoch);
        assert!(bench.running.len() <= 1, "no more than epoch 2");
    }
    let mut bench = Bench::in_session();
    let other = Message::EpochEnd { session: Session(8), epoch: Epoch(2) };
    assert_eq!(bench.receive(other), closes);
    assert_eq!(Bench::new().mark(2), closes, "a session begins with its first epoch");
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.step(ReplicaInput::ApplyEpoch { session: Session(8), epoch: Epoch(2) });
    bench.apply(3);
    assert_eq!(bench.under_way(), [], "another session, and an epoch that is not there");
}

#[test]
fn all_disks_of_a_vm_share_the_limit_for_staged_writes() {
    let closes = Action::CloseLink(CloseReason::EpochsLost);
    let mut bench = Bench::in_session();
    bench.replica.set_staged_elsewhere(STAGED_BYTES_MAX - 4096);
    assert_eq!(bench.write(1, write(0, 512)), []);
    assert_eq!(bench.replica.staged_of_vm_bytes(), STAGED_BYTES_MAX - 4096 + 512 + 256);
    assert_eq!(bench.write(2, write(0, 4096)), [LOST, closes]);
}

#[test]
fn too_much_is_given_up_and_what_was_decided_is_still_written() {
    let closes = Action::CloseLink(CloseReason::EpochsLost);
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.apply(2);
    let many = STAGED_BYTES_MAX / (1 << 25);
    for number in 0..many - 1 {
        assert_eq!(bench.write(10 + number, write(0, 1 << 25)), []);
    }
    assert_eq!(bench.write(30, write(0, 1 << 25)), [LOST, closes.clone()]);
    assert_eq!(bench.end(true), [applied(2)]);
    assert_eq!(bench.replica.staged_bytes(), 0);
    let mut bench = Bench::in_session();
    for epoch in 0..EPOCHS_MAX {
        assert_eq!(bench.mark(u64::try_from(epoch).expect("few") + 2).len(), 1);
    }
    assert_eq!(bench.mark(u64::try_from(EPOCHS_MAX).expect("few") + 2), [LOST, closes]);
}

#[test]
fn a_failed_storage_loses_the_session() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.write(2, write(512, 512));
    bench.flush(3);
    bench.mark(2);
    bench.apply(2);
    let seen = bench.end(false);
    let closes = Action::CloseLink(CloseReason::EpochsLost);
    assert_eq!(seen, [Action::Trouble(Trouble::LocalFailed), LOST, closes]);
    assert_eq!(bench.end(true), [], "neither flushed nor applied");
    assert_eq!(bench.under_way(), []);
    assert!(bench.replica.is_idle());
}

#[test]
fn the_role_changes_when_what_was_decided_is_written_and_not_more() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.write(2, write(512, 512));
    bench.mark(3);
    bench.apply(2);
    bench.step(ReplicaInput::LinkDown);
    assert!(!bench.replica.is_idle());
    bench.end(true);
    assert!(bench.replica.is_idle());
    assert_eq!(bench.under_way(), []);
}

#[test]
fn what_is_discarded_is_not_written_and_not_added_to() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    assert_eq!(bench.step(ReplicaInput::DiscardEpochs), [Action::CloseLink(CloseReason::EpochsLost)]);
    bench.apply(2);
    assert_eq!(bench.under_way(), []);
    assert_eq!(bench.link(), Some(Epochs::Held), "it lacks what the record counts on");
    assert_eq!(bench.write(3, write(0, 512)), [ack(3, Outcome::NotNow)]);
    assert_eq!(bench.copy_begins(4), [ack(4, Outcome::Done)], "who discarded it need not be told");
}

#[test]
fn data_is_kept_under_a_number_of_its_own() {
    let mut bench = Bench::in_session();
    let mut kept = Vec::new();
    for _ in 0..2 {
        let mut out = Vec::new();
        let message = Message::Write { op: OpId(5), write: write(0, 512) };
        bench.replica.step(ReplicaInput::Received(message), &mut out);
        kept.extend(out.iter().filter_map(|action| match action {
            Action::Stage { op: OpId(5), staged } => Some(*staged),
            _ => None,
        }));
    }
    assert!(kept.len() == 2 && kept[0] != kept[1] && kept.iter().all(|op| op.is_staged()), "{kept:?}");
}

/// A replica that is good is not being copied to: what comes as a part of a copy is a person's repair.
#[test]
fn the_block_that_a_repair_replaces_is_saved_first() {
    for room in [true, false] {
        let (mut bench, op, extent) = (Bench::new(), OpId(3), Extent { offset: 4096, length: 4096 });
        assert_eq!(bench.receive(Message::CopyData { op, extent }), []);
        assert_eq!(bench.running, [(op, LocalIo::Keep { extent })]);
        bench.running.clear();
        let seen = bench.step(ReplicaInput::LocalDone { op, ok: room });
        if room {
            assert_eq!((&seen[..], &bench.running[..]), (&[][..], &[(op, LocalIo::Write(write(4096, 4096)))][..]));
        } else {
            assert_eq!(seen, [ack(3, Outcome::NotNow)], "it stays as it is, and the replica is in order");
            assert!(bench.running.is_empty() && !bench.replica.local().is_failed());
        }
    }
}

#[test]
fn a_standby_without_room_ends_the_session_and_writes_what_was_decided_when_there_is_room() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    bench.mark(2);
    bench.apply(2);
    bench.write(2, write(4096, 512));
    bench.mark(3);
    let seen = bench.step(ReplicaInput::Room(Room::Full));
    assert_eq!(seen, [LOST, Action::CloseLink(CloseReason::EpochsLost)]);
    assert!(!bench.replica.local().is_failed());
    let [(op, LocalIo::Write(waits))] = bench.running[..] else { panic!("{:?}", bench.running) };
    assert_eq!(waits, write(0, 512));
    assert_eq!(bench.step(ReplicaInput::LocalDone { op, ok: true }), [applied(2)]);
}

#[test]
fn a_write_that_waits_for_room_does_not_hold_up_the_next_link() {
    let mut bench = Bench::new();
    bench.write(1, write(0, 512));
    bench.step(ReplicaInput::Room(Room::Full));
    bench.step(ReplicaInput::LinkDown);
    assert_eq!(bench.link(), None, "the write could still be done, after a later one");
    let seen = bench.step(ReplicaInput::Abandoned { op: OpId(1) });
    assert!(
        matches!(seen[..2], [Action::Send(Message::Hello(_)), Action::Send(Message::Room(Room::Full))]),
        "{seen:?}"
    );
}

#[test]
fn the_memory_of_a_session_that_has_caught_up_is_void_as_soon_as_the_replica_changes() {
    let mut bench = Bench::in_session();
    assert_eq!(bench.receive(Message::CatchUp { op: OpId(1) }), [ack(1, Outcome::Done)]);
    assert_eq!(bench.link(), Some(Epochs::None));
    assert_eq!(bench.write(2, write(0, 512)), [LOST]);
    assert_eq!(bench.write(3, write(512, 512)), []);
    assert_eq!(bench.running.len(), 2);
}

#[test]
fn a_replica_does_not_catch_up_with_a_write_that_is_not_decided() {
    let mut bench = Bench::in_session();
    bench.write(1, write(0, 512));
    assert_eq!(bench.receive(Message::CatchUp { op: OpId(2) }), [Action::CloseLink(CloseReason::EpochOutOfOrder)]);
    assert!(bench.running.is_empty() && bench.replica.is_staging());
}
