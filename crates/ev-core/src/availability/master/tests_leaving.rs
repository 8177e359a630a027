//! A host that leaves service gives up its part only when the other one has shown that it runs the guest.

use super::Path;
use super::tests::{Bench, TAKEOVER, at, since};
use super::tests_maintenance::leaves;
use crate::authority::AuthorityChange;
use crate::pool::fixtures::{H1, H2, disk_id, vm_id};
use crate::pool::{Command, Exit, MaintenanceChange, Purpose, Stage, Until};
use crate::report::{EndCause, GuestState};

/// The guest runs on host 1, and host 2 leaves.
fn leaving(purpose: Purpose) -> Bench {
    let mut bench = Bench::running();
    leaves(&mut bench.state, H2, purpose);
    bench
}

/// Lets time pass, and commits the pool master's steps of maintenance. The fixtures stamp each command with 1,000 ms.
fn pass(bench: &mut Bench, ms: u64) {
    for _ in 0..ms / 50 {
        bench.now_ms += 50;
        for host in &bench.beating {
            bench.master.heartbeat(at(bench.now_ms), *host, Path(1));
        }
        for (vm, guest) in bench.reporting.clone() {
            bench.report(vm, guest);
        }
        let mut out = Vec::new();
        bench.master.tick(at(bench.now_ms), bench.now_ms - 4_000, &bench.state, &mut out);
        for command in out.into_iter().filter(|command| matches!(command, Command::Maintenance { .. })) {
            bench.state.must(command);
        }
    }
}

fn end_text(bench: &Bench) -> &str {
    &bench.state.jobs.values().find_map(|job| job.end.as_ref()).expect("the job has ended").text
}

#[test]
fn a_host_can_go_when_the_other_one_has_reported_its_running_guest() {
    let mut bench = leaving(Purpose::Reboot);
    assert!(!bench.state.can_go(H2));
    pass(&mut bench, 200);
    assert!(bench.state.can_go(H2));
}

#[test]
fn a_host_that_begins_to_leave_just_after_the_other_one_has_died_takes_the_guest_over() {
    let mut bench = leaving(Purpose::Reboot);
    bench.host_1_dies();
    pass(&mut bench, 1_500);
    assert!(!bench.state.can_go(H2));
    assert_eq!(bench.pass(60_000), [(1, TAKEOVER)]);
}

#[test]
fn the_replicas_of_a_host_that_has_left_stay_good_until_the_active_host_gives_them_up() {
    let mut bench = leaving(Purpose::Reboot);
    pass(&mut bench, 200);
    bench.host_1_dies();
    let change = |change| Command::Maintenance { host: H2, change };
    bench.state.must(change(MaintenanceChange::Gone));
    assert_eq!(bench.state.vms[&vm_id(1)].host_out, Some(H2));
    bench.state.must(change(MaintenanceChange::End { stay: false, why: None }));
    assert_eq!(bench.state.vms[&vm_id(1)].host_out, None);
    assert_eq!(bench.pass(60_000), [(1, TAKEOVER)]);
}

#[test]
fn a_guest_that_cannot_start_on_the_other_host_keeps_the_host_in_service_unless_it_must_go() {
    for must_go in [false, true] {
        let mut bench = leaving(Purpose::Reboot);
        bench.state.maintenance.get_mut(&H2).unwrap().how.system_stops = must_go;
        let cause = EndCause::StartFailed("QEMU is missing".to_owned());
        bench.reporting = vec![(1, GuestState::Ended { since: since(&bench.state, 1), cause, clean: true })];
        pass(&mut bench, 200);
        assert_eq!(bench.state.can_go(H2), must_go);
        if !must_go {
            assert_eq!(end_text(&bench), "vm1 can't start on h1: QEMU is missing");
        }
    }
}

#[test]
fn a_guest_that_never_comes_up_keeps_the_host_in_service() {
    let mut bench = leaving(Purpose::Maintenance);
    bench.reporting = vec![(1, GuestState::Starting { since: since(&bench.state, 1) })];
    pass(&mut bench, 119_000);
    assert_eq!((bench.state.stage_of(H2), bench.state.can_go(H2)), (Some(Stage::Leaving), false));
    pass(&mut bench, 2_000);
    assert!(end_text(&bench).starts_with("h1 has not reported that it runs vm1"), "{}", end_text(&bench));
}

#[test]
fn a_host_that_is_switched_off_waits_whether_the_other_one_is_too_if_it_has_the_time() {
    for (within_s, waits_ms) in [(60, 20_000), (10, 5_000)] {
        let mut bench = leaving(Purpose::PowerOff);
        // As after a move to host 1.
        bench.commit((1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
        let how = &mut bench.state.maintenance.get_mut(&H2).unwrap().how;
        (how.system_stops, how.until) = (true, Some(Until::within(1_000, within_s)));
        pass(&mut bench, waits_ms - 500);
        assert!(!bench.state.can_go(H2));
        pass(&mut bench, 1_000);
        assert!(bench.state.can_go(H2) && bench.state.record(1).holds_all_good(H1));
    }
}

#[test]
fn hosts_wait_for_a_while_until_both_have_the_last_writes_of_a_guest_that_was_shut_down() {
    for gets_in_sync in [true, false] {
        let mut bench = leaving(Purpose::Reboot);
        let change = MaintenanceChange::Leave { vm: vm_id(1), exit: Exit::ShutsDown };
        bench.state.must(Command::Maintenance { host: H2, change });
        pass(&mut bench, 60_000);
        bench.commit((1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
        bench.commit((1, AuthorityChange::Ended { clean: true }));
        pass(&mut bench, 19_000);
        assert!(!bench.state.can_go(H2));
        if gets_in_sync {
            bench.commit((1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
        } else {
            pass(&mut bench, 2_000);
        }
        assert!(bench.state.can_go(H2));
    }
}

#[test]
fn the_last_writes_of_a_guest_that_is_ended_at_the_time_limit_get_a_part_of_the_time_that_is_left() {
    for (within_s, ended_ms, waits_ms) in [(30, 25_000, 3_333), (90, 75_000, 10_000), (1_080, 1_050_000, 20_000)] {
        for gets_in_sync in [true, false] {
            let mut bench = leaving(Purpose::PowerOff);
            let how = &mut bench.state.maintenance.get_mut(&H2).unwrap().how;
            (how.system_stops, how.until) = (true, Some(Until::within(bench.now_ms - 4_000, within_s)));
            let change = MaintenanceChange::Leave { vm: vm_id(1), exit: Exit::ShutsDown };
            bench.state.must(Command::Maintenance { host: H2, change });
            pass(&mut bench, ended_ms);
            bench.commit((1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
            bench.commit((1, AuthorityChange::Ended { clean: true }));
            pass(&mut bench, waits_ms - 200);
            assert!(!bench.state.can_go(H2), "within {within_s} s");
            if gets_in_sync {
                bench.commit((1, AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 }));
            } else {
                pass(&mut bench, 400);
            }
            assert!(bench.state.can_go(H2), "within {within_s} s");
        }
    }
}
