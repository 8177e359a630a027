//! Hosts that leave service: protected guests keep running on the other host, and Evenkeel names all obstacles before it changes anything.

use std::time::Duration;

use ev_api::host::{HostState, HostView};
use ev_api::maintenance::MaintenanceStage;
use ev_api::pool::PoolView;
use ev_api::vm::PowerState;
use ev_tests::{Load, Pool, Protected, Service, System, TestLab, TinyGuest, TinyImage, eventually, in_client};

const LIMIT: Duration = Duration::from_secs(180);
/// Address of a guest at Level 2.
const ARCHIVE: &str = "10.10.3.31";
/// Address of a guest without protection.
const TRY_OUT: &str = "10.10.3.32";

/// The host, once `fits` says that it is as wanted.
#[track_caller]
pub fn wait_host(pool: Pool<'_>, asked: &str, name: &str, what: &str, fits: impl Fn(&HostView) -> bool) -> HostView {
    eventually(what, LIMIT, || {
        let hosts: Vec<HostView> = pool.try_json(asked, &["host-list"]).map_err(|failure| failure.to_string())?;
        match hosts.iter().find(|host| host.name == name).filter(|host| fits(host)) {
            Some(host) => Ok(host.clone()),
            None => Err(format!("{hosts:?}")),
        }
    })
}

fn stage(host: &HostView) -> Option<MaintenanceStage> {
    host.maintenance.as_ref().map(|maintenance| maintenance.stage)
}

#[test]
fn a_host_is_switched_off_for_maintenance_and_only_its_unprotected_guest_stops() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let pool = system.pool;
    for (name, address) in [("archive", ARCHIVE), ("try-out", TRY_OUT)] {
        System::unprotected(&lab, pool, name, &TinyImage::find().create_arguments(name, "256M", address));
    }
    pool.ok("h1", &["vm-protect", "archive", "--level", "2", "--wait"]);
    let boot_id =
        |address: &str| in_client(&lab, || eventually("the guest", LIMIT, || TinyGuest::connect(address)?.boot_id()));
    let first_boots = [ARCHIVE, TRY_OUT].map(boot_id);
    let load = Load::start(&lab, 0, || TinyGuest::connect(ARCHIVE));
    let both_work = || {
        system.goes_on(&stream);
        load.wait_for_more(50, LIMIT);
    };
    both_work();
    pool.wait_in_sync("h1", "archive", LIMIT);
    system.protected("h1");

    pool.ok("h2", &["host-maintenance", "h1", "--yes"]);
    pool.wait_vm("h2", "try-out", "it to be asked to shut down", LIMIT, |vm| vm.power == PowerState::Stopping);
    // This guest does not know power buttons.
    in_client(&lab, || {
        let mut guest = eventually("the guest to be reached", LIMIT, || TinyGuest::connect(TRY_OUT));
        drop(guest.call("poweroff"));
    });
    let host = wait_host(pool, "h2", "h1", "h1 to be empty", |host| stage(host) == Some(MaintenanceStage::Out));
    assert_eq!(host.vms, Vec::<String>::new());
    lab.kill("h1").expect("it is switched off");
    both_work();
    assert_eq!(boot_id(ARCHIVE), first_boots[0], "the guest was restarted");

    lab.start("h1").expect("it is switched on");
    wait_host(pool, "h2", "h1", "h1 to answer", |host| host.state == HostState::Online);
    pool.ok("h2", &["host-maintenance", "h1", "--end"]);
    system.protected_on("h2");
    pool.wait_in_sync("h2", "archive", LIMIT);
    pool.wait_in_sync("h2", "try-out", LIMIT);
    both_work();
    stream.stop();
    let acknowledged = load.stop().acknowledged;
    let missing =
        in_client(&lab, || eventually("the guest", LIMIT, || TinyGuest::connect(ARCHIVE)?.missing(acknowledged)));
    assert_eq!(missing, Vec::<u64>::new());
}

#[test]
fn a_client_does_not_notice_that_each_host_is_rebooted_in_turn() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    for (host, other) in [("h1", "h2"), ("h2", "h1")] {
        system.pool.wait_in_sync(other, system.vm, LIMIT);
        system.pool.ok(other, &["host-reboot", host, "--stay", "--yes", "--wait"]);
        system.goes_on(&stream);
        // In a lab, evd leaves this to others.
        lab.kill(host).expect("it goes down");
        system.goes_on(&stream);
        lab.start(host).expect("it boots");
        system.protected_on(other);
        wait_host(system.pool, other, host, "it to be in service", |host| host.maintenance.is_none());
    }
    system.unnoticed(stream, &["h1", "h2", "h1"]);
}

#[test]
fn the_pool_master_of_two_hosts_is_rebooted_while_the_other_one_leads_the_pool() {
    let lab = TestLab::up(2, 0);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, boot_id) = (protected.pool, protected.boot_id());
    let before: PoolView = pool.json("h2", &["pool-show"]);
    assert_eq!(before.master.as_deref(), Some("h1"));
    pool.ok("h2", &["host-reboot", "h1", "--stay", "--yes", "--wait"]);
    eventually("h2 to lead the pool alone", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        let voters: Vec<&str> = view.members.iter().filter(|one| one.votes).map(|one| one.name.as_str()).collect();
        if (view.master.as_deref(), &voters[..]) == (Some("h2"), &["h2"]) { Ok(()) } else { Err(format!("{view:?}")) }
    });
    lab.kill("h1").expect("it goes down");
    load.wait_for_more(50, LIMIT);
    lab.start("h1").expect("it boots");
    wait_host(pool, "h2", "h1", "it to be in service", |host| host.maintenance.is_none());
    assert_eq!(protected.in_sync("h2").active.as_deref(), Some("h2"));
    assert_eq!(protected.boot_id(), boot_id, "the guest was restarted");
    protected.assert_nothing_lost(load);
}

#[test]
fn a_host_that_its_guest_needs_stays_in_service_and_says_why() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let (pool, boot_id) = (protected.pool, protected.boot_id());
    lab.kill("h2").expect("dies");
    wait_host(pool, "h1", "h2", "h2 to count as dead", |host| host.state == HostState::Dead);
    let refusal = pool.ev("h1", &["host-maintenance", "h1", "--yes"]).expect_err("no other host can run the guest");
    assert!(refusal.message.contains("tiny can't leave, because the host h2 is down"), "{refusal}");
    let host = wait_host(pool, "h1", "h1", "h1 to be listed", |_| true);
    assert_eq!(host.maintenance, None);
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on through it");
    protected.assert_nothing_lost(load);
}
