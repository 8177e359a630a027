//! What the next process is told of the partner's replica, while that one alone is good.

use super::*;

fn partner_alone(bench: &mut Bench, generation: u64) -> Vec<Action> {
    let good = Required { local: false, partner: true };
    bench.step(Input::Record(Record { generation: Generation(generation), partner: Some(THERE), good }))
}

/// Answers each order about the partner's history, until no further one comes.
fn answer_orders(bench: &mut Bench, mut seen: Vec<Action>) {
    while let Some(op) = seen.iter().find_map(|action| match action {
        Action::Send(Message::CopyBegin { op, .. } | Message::CopyEnd { op, .. } | Message::History { op, .. }) => {
            Some(*op)
        }
        _ => None,
    }) {
        seen = bench.partner_answers(op);
    }
}

#[test]
fn a_record_that_comes_as_a_copy_begins_does_not_make_the_partners_instance_unknown() {
    let mut bench = Bench::new(shared(1));
    bench.record(2, false);
    bench.record(3, false);
    let seen = bench.greet(7, 1);
    bench.record(4, false);
    answer_orders(&mut bench, seen);
    bench.record(5, true);
    write(&mut bench, 1);
    let seen = partner_alone(&mut bench, 6);
    answer_orders(&mut bench, seen);
    assert_eq!(bench.coordinator.relied_on(), Some(7));

    bench.step(Input::LinkDown);
    let seen = bench.greet(7, 6);
    assert!(!seen.iter().any(|action| matches!(action, Action::Wish(Wish::GuestEnd { .. }))), "{seen:?}");
}

#[test]
fn the_next_process_takes_no_partner_that_this_one_would_refuse() {
    let mut bench = in_step();
    write(&mut bench, 1);
    // The partner's storage fails while the record without this host's replica is on its way.
    bench.step(Input::Flush { op: OpId(2) });
    bench.step(Input::Received(Message::Ack { op: OpId(2), outcome: Outcome::Failed }));
    partner_alone(&mut bench, 3);
    let end = Action::Wish(Wish::GuestEnd { seen: Generation(3) });
    assert!(bench.greet(8, 1).contains(&end));

    let mut next = Bench::new(shared(1));
    if let Some(partner) = bench.coordinator.relied_on() {
        next.step(Input::ReliedOn { partner });
    }
    partner_alone(&mut next, 3);
    let seen = next.greet(8, 1);
    assert!(seen.contains(&end), "the guest would continue without its unflushed write: {seen:?}");
}
