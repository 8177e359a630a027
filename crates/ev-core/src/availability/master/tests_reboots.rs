//! Guests that restart themselves.

use super::tests::{Bench, since};
use crate::authority::AuthorityChange;
use crate::pool::Command;
use crate::pool::fixtures::{H1, H2, disk_id, vm_id};
use crate::report::{EndCause, GuestState};

fn reboots(bench: &mut Bench) {
    let ended = GuestState::Ended { since: since(&bench.state, 1), cause: EndCause::GuestReboot, clean: true };
    bench.reporting = vec![(1, ended)];
}

fn runs(bench: &mut Bench) {
    bench.reporting = vec![(1, GuestState::Running { since: since(&bench.state, 1) })];
}

const AGAIN: AuthorityChange = AuthorityChange::Start { host: H1, clean: true };

#[test]
fn a_guest_that_reboots_starts_at_once_on_its_host_and_is_no_failure() {
    let mut bench = Bench::running();
    reboots(&mut bench);
    let from_ms = bench.now_ms;
    assert_eq!(bench.pass(1_000), [(1, AGAIN)]);
    assert_eq!(bench.now_ms - from_ms, 50);
    assert_eq!(bench.master.guests.failures(vm_id(1)), 0);
}

#[test]
fn a_reboot_is_told_once() {
    let mut bench = Bench::running();
    reboots(&mut bench);
    let (now_ms, state) = (bench.now_ms, bench.state.clone());
    let ended = bench.reporting[0].1.clone();
    bench.report(1, ended);
    let mut out = Vec::new();
    for tick in 0..3 {
        bench.master.tick(super::tests::at(now_ms + tick), 0, &state, &mut out);
    }
    let texts: Vec<_> = out
        .into_iter()
        .filter_map(|command| match command {
            Command::EventAdd { object, text, .. } => Some((object, text)),
            _ => None,
        })
        .collect();
    assert_eq!(texts, [("vm1".to_owned(), "the guest rebooted itself".to_owned())]);
}

#[test]
fn a_guest_that_reboots_after_its_disk_failed_starts_on_the_other_host() {
    let mut bench = Bench::running();
    bench.state.must(bench.state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 }));
    reboots(&mut bench);
    assert_eq!(bench.pass(1_000), [(1, AuthorityChange::Start { host: H2, clean: true })]);
}

#[test]
fn a_guest_that_reboots_without_end_waits_after_some_reboots_and_is_still_no_failure() {
    let mut bench = Bench::running();
    let mut waits_ms = Vec::new();
    for _ in 0..7 {
        reboots(&mut bench);
        let from_ms = bench.now_ms;
        let change = bench.pass(60_000).remove(0);
        assert_eq!(change, (1, AGAIN));
        waits_ms.push(bench.now_ms - from_ms);
        bench.commit(change);
        runs(&mut bench);
        assert_eq!(bench.pass(2_000), []);
    }
    assert_eq!(waits_ms, [50, 50, 50, 50, 50, 10_050, 10_050]);
    assert_eq!(bench.master.guests.failures(vm_id(1)), 0);
    assert_eq!(bench.pass(60_000), [], "it runs");
    reboots(&mut bench);
    let from_ms = bench.now_ms;
    assert_eq!(bench.pass(60_000), [(1, AGAIN)]);
    assert_eq!(bench.now_ms - from_ms, 50, "it ran for long in between");
}
