//! Moves: when a guest continues on its new host, and what ends a move.

use super::tests::{Bench, TAKEOVER, at, report, since};
use super::tests_maintenance::leaves;
use super::*;
use crate::authority::AuthorityChange;
use crate::features::FeatureLevel;
use crate::pool::fixtures::{H1, H2, create, disk_id, pool, vm_id};
use crate::pool::{JobKind, Purpose};
use crate::report::{AmReport, EndCause, GuestState};
use crate::vm::Desired;

const CONTINUE: AuthorityChange = AuthorityChange::Continue { host: H2 };
const HELD: AuthorityChange = AuthorityChange::MemoryHeld { host: H2 };

/// A VM that runs on host 1 and moves to host 2, which is pool master and has its disks.
fn moving(mut bench: Bench, command: Command) -> Bench {
    bench.state.features = FeatureLevel::SUPPORTED;
    let kind = JobKind::Move { to: H2 };
    bench.state.must(Command::Job { vm: vm_id(1), kind, begin: Some(Box::new(command)) });
    // As in a pool of an earlier release, in which the pool master takes each step.
    bench.state.vms.get_mut(&vm_id(1)).unwrap().moving.as_mut().unwrap().hands_over = false;
    if !bench.state.record(1).holds_all_good(H2) {
        bench.commit((1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
    }
    bench
}

const MOVE: fn() -> Command = || Command::VmMove { id: vm_id(1), to: H2 };

fn at_level_0() -> Bench {
    let mut state = pool();
    state.must(create(1));
    state.start(1, H1, true);
    let since = since(&state, 1);
    let mut bench = Bench::new(state);
    bench.reporting = vec![(1, GuestState::Running { since })];
    moving(bench, MOVE())
}

/// The first command that the master proposes for a VM or its job, and the time that it took; `None` after `ms`.
fn next(bench: &mut Bench, ms: u64) -> Option<(Command, u64)> {
    let from_ms = bench.now_ms;
    while bench.now_ms < from_ms + ms {
        bench.now_ms += 50;
        for host in bench.beating.clone() {
            bench.master.heartbeat(at(bench.now_ms), host, Path(1));
        }
        for (vm, guest) in bench.reporting.clone() {
            bench.report(vm, guest);
        }
        let mut out = Vec::new();
        bench.master.decide(at(bench.now_ms), &bench.state, &mut out);
        if let Some(command) = out.into_iter().next() {
            return Some((command, bench.now_ms - from_ms));
        }
    }
    None
}

#[test]
fn a_guest_continues_on_its_new_host_a_second_after_that_host_has_its_memory() {
    let mut bench = moving(Bench::running(), MOVE());
    assert_eq!(bench.pass(5_000), []);
    bench.commit((1, HELD));
    let from_ms = bench.now_ms;
    assert_eq!(bench.pass(60_000), [(1, CONTINUE)]);
    let waited_ms = bench.now_ms - from_ms;
    assert!((1_000..=1_100).contains(&waited_ms), "{waited_ms} ms");
}

#[test]
fn a_standby_that_was_lost_meanwhile_is_waited_for_again() {
    let mut bench = moving(Bench::running(), MOVE());
    bench.commit((1, HELD));
    assert_eq!(bench.pass(900), []);
    bench.commit((1, AuthorityChange::StandbyLost { host: H2 }));
    assert_eq!(bench.pass(900), []);
    bench.commit((1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
    bench.commit((1, HELD));
    assert_eq!(bench.pass(900), [], "its first checkpoints are new ones");
    assert_eq!(bench.pass(200), [(1, CONTINUE)]);
}

#[test]
fn a_move_ends_with_its_job() {
    let mut bench = moving(Bench::running(), MOVE());
    bench.commit((1, HELD));
    assert_eq!(bench.pass(60_000), [(1, CONTINUE)]);
    bench.commit((1, CONTINUE));
    assert_eq!(next(&mut bench, 1_000), None, "the job is still to tell how it went");
    bench.state.must(Command::JobOver { number: 1, is_done: true, text: "it continues on h2".to_owned() });
    assert_eq!(next(&mut bench, 1_000), Some((Command::VmMoveEnd { id: vm_id(1) }, 50)));
}

#[test]
fn a_move_that_makes_no_progress_is_given_up_and_the_guest_stays() {
    let mut bench = moving(Bench::running(), MOVE());
    let power = bench.state.record(1).power;
    // The reports here do not speak of memory, like those of an older Availability Manager.
    let Some((Command::JobOver { number: 1, is_done: false, text }, waited_ms)) = next(&mut bench, 60_000) else {
        panic!("it goes on for ever");
    };
    assert!((30_000..=31_000).contains(&waited_ms), "{waited_ms} ms");
    assert!(text.starts_with("it still runs on h1") && text.ends_with("ev vm-move vm1 --restart"), "{text}");
    bench.state.must(Command::JobOver { number: 1, is_done: false, text });
    let (end, _) = next(&mut bench, 2_000).expect("nothing is sent any more");
    assert_eq!(end, Command::VmMoveEnd { id: vm_id(1) });
    bench.state.must(end);
    assert_eq!((bench.state.record(1).power, bench.state.record(1).active), (power, Some(H1)));
    assert_eq!(next(&mut bench, 5_000), None);
}

#[test]
fn a_move_to_a_manager_that_is_older_than_moves_ends_and_says_why() {
    let mut bench = moving(Bench::running(), MOVE());
    let old = AmReport { features: FeatureLevel(6), ..report(&bench.state, 1, H2, GuestState::Absent) };
    bench.master.report(at(bench.now_ms), old, &bench.state);
    let Some((Command::JobOver { is_done: false, text, .. }, _)) = next(&mut bench, 60_000) else { panic!("it waits") };
    assert!(text.contains("its Availability Manager on h2 is older"), "{text}");
}

#[test]
fn a_vm_that_is_shut_down_does_not_move() {
    let mut bench = moving(Bench::running(), MOVE());
    bench.state.wish(1, Desired::Shutdown);
    bench.commit((1, AuthorityChange::Ended { clean: true }));
    let Some((Command::JobOver { is_done: false, text, .. }, 50)) = next(&mut bench, 1_000) else { panic!("it waits") };
    assert!(text.starts_with("it was shut down"), "{text}");
}

#[test]
fn when_its_old_host_dies_a_vm_keeps_its_other_disks_and_starts_from_them() {
    let mut bench = moving(Bench::running(), MOVE());
    bench.host_1_dies();
    assert_eq!(bench.pass(60_000), [(1, TAKEOVER)]);
    let mut bench = moving(Bench::running(), MOVE());
    bench.commit((1, HELD));
    bench.host_1_dies();
    assert_eq!(bench.pass(60_000), [(1, CONTINUE)], "it has the memory");
}

#[test]
fn at_level_0_a_vm_waits_for_its_host_unless_the_other_one_has_its_memory() {
    let mut bench = at_level_0();
    bench.host_1_dies();
    assert_eq!(next(&mut bench, 120_000), None);
    let mut bench = at_level_0();
    bench.commit((1, HELD));
    bench.host_1_dies();
    assert_eq!(bench.pass(60_000), [(1, CONTINUE)]);
    // A person has forced the VM off and then started it again. The pool master does not know whether the VM still runs on host 1.
    let mut bench = at_level_0();
    bench.host_1_dies();
    bench.state.wish(1, Desired::ForceOff);
    assert_eq!(bench.pass(60_000), [(1, AuthorityChange::Ended { clean: false })]);
    bench.commit((1, AuthorityChange::Ended { clean: false }));
    bench.state.wish(1, Desired::Running);
    assert_eq!(bench.pass(60_000), []);
}

#[test]
fn a_vm_at_level_0_that_is_off_keeps_its_disks_on_both_hosts_while_its_home_is_down() {
    let mut bench = at_level_0();
    bench.host_1_dies();
    bench.state.wish(1, Desired::ForceOff);
    bench.commit((1, AuthorityChange::Ended { clean: false }));
    bench.state.must(Command::JobOver { number: 1, is_done: false, text: "it was shut down".to_owned() });
    assert_eq!(next(&mut bench, 120_000), None, "the disks on h2 may be the only ones that still exist");
    bench.beating = vec![H1, H2];
    assert_eq!(next(&mut bench, 1_000), Some((Command::VmMoveEnd { id: vm_id(1) }, 50)));
}

#[test]
fn a_guest_that_moves_by_a_restart_shuts_down_and_starts_there() {
    let mut bench = moving(Bench::running(), Command::VmMoveByRestart { id: vm_id(1), to: H2 });
    let reboot = Command::VmDesire { id: vm_id(1), desired: Desired::Reboot };
    assert_eq!(next(&mut bench, 1_000), Some((reboot.clone(), 50)));
    bench.state.must(reboot);
    assert_eq!(next(&mut bench, 120_000), None, "the guest takes its time");
    let ended = GuestState::Ended { since: since(&bench.state, 1), cause: EndCause::GuestShutdown, clean: true };
    bench.reporting = vec![(1, ended)];
    assert_eq!(bench.pass(1_000), [(1, AuthorityChange::Start { host: H2, clean: true })]);
}

#[test]
fn a_guest_is_not_shut_down_to_move_to_a_host_that_is_leaving() {
    let mut bench = moving(Bench::running(), Command::VmMoveByRestart { id: vm_id(1), to: H2 });
    leaves(&mut bench.state, H2, Purpose::Maintenance);
    let Some((Command::JobOver { is_done: false, text, .. }, _)) = next(&mut bench, 60_000) else {
        panic!("the guest would restart on h1 again and again")
    };
    assert!(text.starts_with("it still runs on h1") && text.ends_with("h2 is leaving"), "{text}");
}

#[test]
fn the_master_leaves_a_hand_over_to_the_active_host_and_ends_it_if_the_guest_must_shut_down() {
    let mut bench = moving(Bench::running(), MOVE());
    bench.state.vms.get_mut(&vm_id(1)).unwrap().moving.as_mut().unwrap().hands_over = true;
    bench.commit((1, HELD));
    assert_eq!(next(&mut bench, 60_000), None);
    bench.state.must(Command::VmDesire { id: vm_id(1), desired: Desired::Shutdown });
    assert!(matches!(next(&mut bench, 60_000), Some((Command::JobOver { is_done: false, .. }, _))));
}
