//! A storage fails just as this host's replica returns.

use super::*;

fn record(bench: &mut Bench, generation: u64, local: bool) -> Vec<Action> {
    let good = Required { local, partner: true };
    bench.step(Input::Record(Record { generation: Generation(generation), partner: Some(THERE), good }))
}

/// Completes each flush and each change of the partner's history.
fn complete(bench: &mut Bench, actions: Vec<Action>) {
    for action in actions {
        let more = match action {
            Action::Send(Message::History { op, .. } | Message::Flush { op }) => bench.partner_answers(op),
            Action::Local { op, io: LocalIo::Flush } => bench.step(Input::LocalDone { op, ok: true }),
            _ => continue,
        };
        complete(bench, more);
    }
}

/// This host's replica has everything again, and the record does not say so yet.
fn just_copied() -> Bench {
    let mut bench = Bench::new(shared(1));
    record(&mut bench, 2, false);
    let seen = bench.greet(7, 1);
    complete(&mut bench, seen);
    let seen = record(&mut bench, 3, false);
    complete(&mut bench, seen);
    bench
}

/// Both replicas are good again. Also returns the order to stop marking writes, which the partner has not answered.
fn just_returned() -> (Bench, OpId) {
    let mut bench = just_copied();
    let end = record(&mut bench, 4, true).into_iter().find_map(|action| match action {
        Action::Send(Message::CopyEnd { op, .. }) => Some(op),
        _ => None,
    });
    let end = end.unwrap_or_else(|| panic!("the copy has not ended: {:?}", bench.done));
    (bench, end)
}

#[test]
fn a_replica_that_is_lost_as_it_returns_misses_no_write_before_the_partner_marks_again() {
    for storage_fails in [true, false] {
        let (mut bench, end) = just_returned();
        bench.done.clear();
        if storage_fails {
            bench.step(Input::LocalLost);
        }
        record(&mut bench, 5, false);
        bench.step(Input::Write { op: GUEST, write: WRITE });
        let sent = Action::Send(Message::Write { op: GUEST, write: WRITE });
        let written = Action::Local { op: GUEST, io: LocalIo::Write(WRITE) };
        assert_eq!(bench.done.contains(&sent), bench.done.contains(&written), "{:?}", bench.done);

        let entrusts = |seen: &[Action]| seen.iter().any(|a| matches!(a, Action::Send(Message::History { .. })));
        assert!(!entrusts(&bench.done), "the partner would still clear its map afterwards");
        let seen = bench.partner_answers(end);
        assert!(entrusts(&seen), "{seen:?}");
        complete(&mut bench, seen);
        bench.step(Input::LocalDone { op: GUEST, ok: true });
        bench.partner_answers(GUEST);
        assert!(bench.acknowledged(GUEST), "{:?}", bench.done);
    }
}

#[test]
fn a_replica_that_was_just_copied_answers_a_read_that_the_partner_fails() {
    let mut bench = just_copied();
    bench.step(Input::Read { op: GUEST, extent: WRITE.extent });
    let seen = bench.step(Input::Received(Message::Ack { op: GUEST, outcome: Outcome::Failed }));
    assert_eq!(seen, [Action::Local { op: GUEST, io: LocalIo::Read { extent: WRITE.extent } }]);
}

#[test]
fn a_replica_that_was_just_copied_is_proposed_under_each_newer_record_also_without_the_partner() {
    for partner_restarts in [false, true] {
        let mut bench = just_copied();
        bench.step(Input::Write { op: GUEST, write: WRITE });
        bench.step(Input::LocalDone { op: GUEST, ok: true });
        bench.partner_answers(GUEST);
        bench.step(Input::LinkDown);
        if partner_restarts {
            bench.greet(8, 3);
        }
        // A move or a change of level has come before the proposal, and made it void.
        let seen = record(&mut bench, 4, false);
        assert!(seen.contains(&Action::Wish(Wish::ReplicaGood { host: HERE, seen: Generation(4) })), "{seen:?}");

        bench.now = bench.now.after(Duration::from_secs(2));
        let seen = record(&mut bench, 5, true);
        assert!(seen.contains(&Action::Wish(Wish::ReplicaLost { host: THERE, seen: Generation(5) })), "{seen:?}");
        bench.record(6, false);
        let flush = OpId(2);
        let seen = bench.step(Input::Flush { op: flush });
        complete(&mut bench, seen);
        assert!(bench.acknowledged(flush), "{:?}", bench.done);
    }
}
