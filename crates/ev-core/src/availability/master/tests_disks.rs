//! Where a guest starts when a disk has failed, what happens after a refusal, and VMs on a host that is lost for good.

use super::tests::{Bench, at, report, since};
use super::*;
use crate::authority::AuthorityChange;
use crate::pool::fixtures::{H1, H2, create, disk_id, pool, vm_id};
use crate::pool::{Alert, Outcome, Refusal, Stamped};
use crate::report::{DiskReport, EndCause, GuestState, ReplicaState};
use crate::vm::Desired;

const LOST_HERE: fn() -> AuthorityChange = || AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H1 };

fn start(host: HostId, clean: bool) -> (u8, AuthorityChange) {
    (1, AuthorityChange::Start { host, clean })
}

fn ended(bench: &Bench, cause: EndCause, clean: bool) -> Vec<(u8, GuestState)> {
    vec![(1, GuestState::Ended { since: since(&bench.state, 1), cause, clean })]
}

/// The AM on host 1 reports that its replica failed, and a guest.
fn report_failed_disk(bench: &mut Bench, guest: GuestState) {
    let disk =
        DiskReport { partner: Some(ReplicaState::Online), ..DiskReport::new(disk_id(1, 0), ReplicaState::Failed) };
    let report = AmReport { disks: vec![disk], ..report(&bench.state, 1, H1, guest) };
    bench.master.report(at(bench.now_ms), report, &bench.state);
}

/// What one tick proposes.
fn tick(bench: &mut Bench) -> Vec<Command> {
    bench.now_ms += 50;
    for host in bench.beating.clone() {
        bench.master.heartbeat(at(bench.now_ms), host, Path(1));
    }
    let mut out = Vec::new();
    bench.master.tick(at(bench.now_ms), 0, &bench.state, &mut out);
    out
}

#[test]
fn a_reboot_after_the_active_hosts_disk_failed_starts_the_guest_on_the_other_host() {
    for (desired, cause) in [(Desired::Reboot, EndCause::GuestShutdown), (Desired::ForceReboot, EndCause::Forced)] {
        let mut bench = Bench::running();
        bench.commit((1, LOST_HERE()));
        bench.state.wish(1, desired);
        bench.reporting = ended(&bench, cause, true);
        assert_eq!(bench.pass(1_000), [start(H2, true)]);
        bench.commit(start(H2, true));
    }
}

#[test]
fn a_reboot_keeps_the_guest_on_its_host_while_the_disks_there_work() {
    let mut bench = Bench::running();
    bench.state.wish(1, Desired::Reboot);
    bench.reporting = ended(&bench, EndCause::GuestShutdown, true);
    assert_eq!(bench.pass(1_000), [start(H1, true)]);
}

/// The record still calls the failed disk good. A start on it would leave no other good replica.
#[test]
fn a_guest_that_ends_right_after_its_disk_failed_does_not_start_on_that_disk() {
    let mut bench = Bench::running();
    let crashed = |bench: &Bench| ended(bench, EndCause::Crashed("killed".to_owned()), false).remove(0).1;
    bench.reporting.clear();
    let guest = crashed(&bench);
    report_failed_disk(&mut bench, guest);
    assert_eq!(bench.pass(100), [start(H2, false)]);

    // While the other host is down, nothing starts: the good replica is there.
    let mut bench = Bench::running();
    bench.master = Master::new(H1);
    bench.master.elected(at(bench.now_ms));
    bench.beating = vec![H1];
    assert_eq!(bench.pass(1_000), []);
    bench.reporting.clear();
    let guest = crashed(&bench);
    report_failed_disk(&mut bench, guest);
    assert_eq!(bench.pass(200), []);
    let stranded = format!("vm-stranded/{}", vm_id(1));
    let raised = |command: &Command| matches!(command, Command::AlertRaise { key, .. } if *key == stranded);
    assert!(tick(&mut bench).iter().any(raised));
}

#[test]
fn a_guest_whose_disk_was_set_back_starts_where_the_good_replica_is() {
    let mut bench = Bench::running();
    bench.commit((1, LOST_HERE()));
    bench.reporting = ended(&bench, EndCause::DiskSetBack, false);
    assert_eq!(bench.pass(1_000), [start(H2, false)]);
}

fn refused_alert(commands: &[Command]) -> Option<&Alert> {
    let wanted = format!("vm-refused/{}", vm_id(1));
    commands.iter().find_map(|command| match command {
        Command::AlertRaise { key, alert } if *key == wanted => Some(alert),
        _ => None,
    })
}

/// One tick, in which the pool state refuses what the master proposes. Returns whether it proposed anything, and the alert.
fn refuse(bench: &mut Bench, why: &Refusal) -> (bool, Option<Alert>) {
    let commands = tick(bench);
    let proposed = commands.iter().any(|command| matches!(command, Command::VmAuthority { .. }));
    if proposed {
        let (now, seen) = (at(bench.now_ms), bench.state.generation(1));
        bench.master.proposal_refused(now, vm_id(1), seen, why.clone());
    }
    (proposed, refused_alert(&commands).cloned())
}

/// The guest on host 1 has crashed and is to be started again.
fn crashed() -> Bench {
    let mut bench = Bench::running();
    let (number, guest) = ended(&bench, EndCause::Crashed("killed".to_owned()), true).remove(0);
    bench.report(number, guest);
    bench
}

#[test]
fn a_proposal_that_is_refused_again_and_again_is_an_alert_until_another_one_is_accepted() {
    let mut bench = crashed();
    let (mut refusals, mut last) = (0, None);
    for _ in 0..70 {
        let (proposed, alert) = refuse(&mut bench, &Refusal::ReplicaNotGood);
        assert_eq!(alert.is_some(), refusals >= 2, "one refusal is no news");
        refusals += u32::from(proposed);
        last = alert;
    }
    assert_eq!(refusals, 4, "once a second");
    let alert = last.expect("it was refused often enough");
    assert!(alert.text.contains("cannot start it on h1: that host has no up-to-date replica"), "{alert:?}");
    let key = format!("vm-refused/{}", vm_id(1));
    bench.state.must(Command::AlertRaise { key: key.clone(), alert });

    bench.commit(start(H1, true));
    assert!(tick(&mut bench).contains(&Command::AlertClear { key }));
}

#[test]
fn a_refusal_because_somebody_else_was_faster_is_no_alert() {
    let mut bench = crashed();
    let newest = bench.state.record(1).clone();
    for _ in 0..10 {
        assert_eq!(refuse(&mut bench, &Refusal::Superseded(newest.clone())), (true, None));
    }
}

#[test]
fn an_unprotected_vm_on_a_host_that_burnt_down_can_be_deleted_and_the_host_removed() {
    let mut state = pool();
    state.must(create(1));
    state.start(1, H1, true);
    let running = vec![(1, GuestState::Running { since: since(&state, 1) })];
    let mut bench = Bench::new(state);
    bench.reporting = running;
    assert_eq!(bench.pass(5_000), []);
    bench.host_1_dies();
    assert_eq!(bench.pass(60_000), [], "it is to run, and only its host has its disks");
    bench.state.wish(1, Desired::ForceOff);
    let end = AuthorityChange::Ended { clean: false };
    assert_eq!(bench.pass(1_000), [(1, end.clone())]);
    bench.commit((1, end));
    for command in [Command::VmDelete { id: vm_id(1) }, Command::MemberRemove { id: H1 }] {
        let outcome = bench.state.apply(Stamped { unix_ms: 1, by: None, command });
        assert_eq!(outcome, Outcome::Done);
    }
}

/// It may be shutting down in order, and would be ended the hard way.
#[test]
fn an_unprotected_vm_is_not_taken_for_ended_in_a_short_network_failure() {
    let mut state = pool();
    state.must(create(1));
    state.start(1, H1, true);
    state.wish(1, Desired::Shutdown);
    let running = vec![(1, GuestState::Running { since: since(&state, 1) })];
    let mut bench = Bench::new(state);
    bench.reporting.clone_from(&running);
    assert_eq!(bench.pass(5_000), []);
    bench.host_1_dies();
    assert_eq!(bench.pass(10_000), []);
    bench.beating = vec![H1, H2];
    bench.reporting = running;
    assert_eq!(bench.pass(30_000), []);
}

#[test]
fn an_alert_about_a_disk_names_the_host_that_reports_it() {
    let mut bench = Bench::running();
    let guest = GuestState::Running { since: since(&bench.state, 1) };
    let troubles = vec!["disk 0: the storage of this host's replica does not answer".to_owned()];
    let report = AmReport { troubles, ..report(&bench.state, 1, H2, guest) };
    bench.master.report(at(bench.now_ms), report, &bench.state);
    let texts: Vec<String> = tick(&mut bench)
        .into_iter()
        .filter_map(|command| match command {
            Command::AlertRaise { key, alert } if key.starts_with("vm-trouble/") => Some(alert.text),
            _ => None,
        })
        .collect();
    assert_eq!(texts, ["h2: disk 0: the storage of this host's replica does not answer"]);
}
