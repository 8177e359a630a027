//! One host is away, and then the majority is lost too. The guest on the last host keeps running.

use std::time::Duration;

use ev_api::forecast::{FailureKind, Fate};
use ev_api::pool::PoolView;
use ev_api::vm::PowerState;
use ev_lab::{Direction, Network};
use ev_pace::deadline;
use ev_tests::{Load, Pool, Protected, System, TestLab, TinyGuest, TinyImage, Unhurried, eventually, logged};

const LIMIT: Duration = Duration::from_secs(120);
/// Longer than a lease and the grace together.
const SECOND_FAULT: Duration = Duration::from_secs(15);
/// A guest without a lease would wait until the fault is over.
const UNNOTICED: Duration = Duration::from_secs(2);

fn unhurried(lab: &TestLab, load: Load) -> Load {
    Load::start(lab, load.stop().acknowledged, || TinyGuest::connect(TinyImage::ADDRESS).map(Unhurried))
}

/// Waits until the pool says that the guest would survive the loss of the quorum server.
#[track_caller]
fn forecast_to_continue(protected: &Protected<'_>, asked: &str) {
    eventually("the forecast", LIMIT, || {
        let pool: PoolView = protected.pool.try_json(asked, &["pool-show"]).map_err(|failure| failure.to_string())?;
        let line = pool.forecast.iter().find(|line| line.failure == FailureKind::QuorumServer);
        let is_alone = pool.members.iter().any(|member| !member.reachable);
        let continues = line.is_some_and(|line| line.vms.iter().all(|vm| vm.fate == Fate::Continues));
        if is_alone && continues { Ok(()) } else { Err(format!("{line:?}")) }
    });
}

/// The client notices nothing of `fault`, and the guest is not paused when the programs of `last` crash. Then everything returns.
fn survives(protected: &Protected<'_>, load: Load, last: &str, fault: impl FnOnce(), returns: [&dyn Fn(); 2]) {
    let lab = protected.lab;
    forecast_to_continue(protected, last);
    load.wait_for_more(20, LIMIT);
    let (boot_id, load) = (protected.boot_id(), unhurried(lab, load));
    let pauses = || lab.manager_logs().values().map(|log| logged(log, "paused_ms").len()).sum::<usize>();
    let pauses_before = pauses();
    load.wait_for_more(5, LIMIT);
    fault();
    std::thread::sleep(SECOND_FAULT);
    load.wait_for_more(20, LIMIT);
    let seen = load.stop();
    assert!(seen.longest_gap < deadline(UNNOTICED) && seen.reconnects == 0, "{seen:?}");

    let load = Load::start(lab, seen.acknowledged, || TinyGuest::connect(TinyImage::ADDRESS).map(Unhurried));
    for program in ["evd", "ev-am", "ev-am"] {
        assert_eq!(lab.kill_program(last, program).expect("it is killed"), 1);
        load.wait_for_more(50, LIMIT);
    }
    for comes_back in returns {
        comes_back();
        load.wait_for_more(100, LIMIT);
    }
    protected.in_sync(last);
    protected.pool.alerts_end(last);
    assert_eq!((protected.boot_id(), pauses()), (boot_id, pauses_before));
    protected.assert_nothing_lost(load);
}

#[test]
fn a_guest_that_was_restarted_on_the_last_host_does_not_notice_the_loss_of_the_quorum_server() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    protected.pool.ok("h1", &["vm-protect", "tiny", "--level", "1", "--wait"]);
    let takeover = protected.kill_active(&load, "h2");
    let start = |name: &str| lab.start(name).expect("it starts");
    let fault = || lab.kill("q1").expect("it dies");
    survives(&protected, load, &takeover.active, fault, [&|| start("q1"), &|| start(&takeover.dead)]);
}

#[test]
fn a_guest_with_two_disks_does_not_notice_the_loss_of_the_management_network_during_maintenance() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let pool = protected.pool;
    pool.ok("h1", &["disk-add", "tiny", "--size", "16M"]);
    protected.in_sync("h1");
    pool.ok("h1", &["host-maintenance", "h2", "--yes", "--wait"]);
    lab.kill("h2").expect("it is switched off");
    let fault = || lab.unplug("h1", Network::Management).expect("it is unplugged");
    let host_returns = || {
        lab.start("h2").expect("it starts");
        // Only the pool master's own host can reach its API now.
        let end = |asked| pool.ev(asked, &["host-maintenance", "h2", "--end"]);
        eventually("the end of the maintenance", LIMIT, || end("h1").or_else(|_| end("h2")));
    };
    let network_returns = || lab.plug("h1", Network::Management).expect("it is plugged in");
    survives(&protected, load, "h1", fault, [&host_returns, &network_returns]);
}

#[test]
fn a_level_3_guest_that_has_continued_on_the_last_host_does_not_notice_the_loss_of_the_quorum_server() {
    let lab = TestLab::up(2, 1);
    let (system, load) = System::tiny_with_writes(&lab);
    let protected = Protected { lab: &lab, pool: system.pool, vm: system.vm };
    let takeover = protected.kill_active(&load, "h2");
    let start = |name: &str| lab.start(name).expect("it starts");
    let fault = || lab.kill("q1").expect("it dies");
    survives(&protected, load, &takeover.active, fault, [&|| start(&takeover.dead), &|| start("q1")]);
    system.protected(&takeover.active);
}

#[test]
fn a_person_is_told_that_a_last_host_which_is_cut_off_may_still_run_the_vm() {
    force_off_while_cut_off(|_, _| {});
}

#[test]
fn a_vm_that_is_deleted_and_restored_while_its_last_host_is_cut_off_loses_nothing() {
    force_off_while_cut_off(|lab, pool| {
        let deleted = lab.command("h2", "ev").unwrap().args(["vm-delete", "tiny", "--yes"]).output().unwrap();
        assert!(String::from_utf8_lossy(&deleted.stderr).contains("may run tiny until it is back"), "{deleted:?}");
        pool.ok("h2", &["vm-restore", "tiny"]);
    });
}

/// `meanwhile` runs while the record says "off", and the last host still runs the guest.
fn force_off_while_cut_off(meanwhile: impl FnOnce(&TestLab, Pool<'_>)) {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, load) = (protected.pool, unhurried(&lab, load));
    lab.kill("h2").expect("it dies");
    forecast_to_continue(&protected, "h1");
    for other in ["h2", "q1"] {
        lab.cut("h1", other, None, Direction::BothWays).expect("it is cut off");
    }
    lab.start("h2").expect("it starts");
    eventually("a pool master without h1", LIMIT, || pool.ev("h2", &["vm-force-off", "tiny", "--wait"]));
    let said = pool.ok("h2", &["job-list"]);
    assert!(said.contains("If h1 is only cut off, it still runs the VM"), "{said}");
    pool.wait_vm("h2", "tiny", "it to be off by its record", LIMIT, |vm| vm.power == PowerState::Off);
    load.wait_for_more(20, LIMIT);
    let refusal = pool.ev("h2", &["vm-revert", "tiny", "--host", "h2"]).expect_err("it asks first").to_string();
    assert!(refusal.contains("h1 does not answer, and may still run tiny"), "{refusal}");
    meanwhile(&lab, pool);

    lab.heal().expect("the network works again");
    eventually("the guest to end", LIMIT, || {
        let processes = lab.processes("h1").map_err(|error| error.to_string())?;
        let runs = processes.iter().any(|process| process.program.starts_with("qemu-system"));
        if runs { Err("it runs".to_owned()) } else { Ok(()) }
    });
    pool.ok("h2", &["vm-start", "tiny"]);
    load.wait_for_more(20, LIMIT);
    protected.assert_nothing_lost(load);
}
