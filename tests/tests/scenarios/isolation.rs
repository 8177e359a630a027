//! Two hosts without a quorum server decide by an isolation address who continues. The machine that has the address does nothing else.

use std::time::Duration;

use ev_api::event::AlertView;
use ev_api::pool::{JoinToken, PoolView};
use ev_api::vm::PowerState;
use ev_lab::{Direction, DiskKind, Network};
use ev_tests::{Load, Pool, Protected, TestLab, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(120);
/// The machine that answers at the isolation address.
const DEVICE: &str = "q1";
const BETWEEN_HOSTS: [Network; 3] = [Network::Management, Network::Private1, Network::Private2];

/// A VM at Level 2 in such a pool, and a client that writes to it.
fn protected(lab: &TestLab) -> (Protected<'_>, Load) {
    let pool = Pool::of_hosts(lab);
    let device = lab.plan().node(DEVICE).expect("a machine of the lab");
    let address = device.address(Network::Management).expect("it is on this network").to_string();
    eventually("the isolation address to be set", LIMIT, || {
        pool.ev("h1", &["pool-set", "--isolation-address", &address, "--yes"])
    });
    both_decide(pool, "h1");
    Protected::created(lab, pool, &TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS))
}

fn join(pool: Pool<'_>, asked: &str, host: &str) {
    let token: JoinToken = pool.json(asked, &["host-token"]);
    eventually("evd to join", LIMIT, || pool.ev_with(host, &token.token, &["host-join"]));
}

/// Waits until either host could continue alone.
fn both_decide(pool: Pool<'_>, asked: &str) {
    eventually("both hosts to vote and to reach the address", LIMIT, || {
        let view: PoolView = pool.try_json(asked, &["pool-show"]).map_err(|failure| failure.to_string())?;
        let reached = view.isolation.as_ref().map_or(0, |found| found.hosts.iter().filter(|host| host.reaches).count());
        let voters = view.members.iter().filter(|member| member.votes && member.reachable).count();
        if (reached, voters) == (2, 2) { Ok(()) } else { Err(format!("{view:?}")) }
    });
}

fn cut_hosts(lab: &TestLab) {
    for network in BETWEEN_HOSTS {
        lab.cut("h1", "h2", Some(network), Direction::BothWays).expect("cuts");
    }
}

#[test]
fn either_host_continues_the_vms_of_the_other_one_and_takes_it_back() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = protected(&lab);
    let first = protected.kill_active(&load, "h1");
    println!("{first:?}");
    let back = protected.bring_back(&first);
    assert!(back.by_delta_copy(), "{back:?}");
    both_decide(protected.pool, &first.active);
    println!("{:?}", protected.kill_active(&load, &first.active));
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(2..=2);
}

#[test]
fn of_two_hosts_that_lose_each_other_the_one_that_reaches_the_address_continues() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = protected(&lab);
    let cut_off = protected.in_sync("h1").active.expect("it runs");
    let left = protected.other_than(&cut_off);
    lab.cut(&cut_off, DEVICE, Some(Network::Management), Direction::BothWays).expect("cuts");
    cut_hosts(&lab);
    protected.pool.wait_vm(&left, "tiny", "the guest on the other host", LIMIT, |vm| {
        vm.active.as_deref() == Some(left.as_str()) && vm.power == PowerState::Running
    });
    load.wait_for_more(50, LIMIT);
    lab.heal().expect("heals");
    load.wait_for_more(50, LIMIT);
    protected.in_sync(&left);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(1..=1);
}

/// The sound host may continue alone only if the other one is silent. A daemon that waits for its disk would stop both.
#[test]
fn a_guest_continues_when_the_system_disk_of_the_other_host_fails() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = protected(&lab);
    let active = protected.in_sync("h1").active.expect("it runs");
    let (other, boot_id) = (protected.other_than(&active), protected.boot_id());
    lab.fail_disk(&other, DiskKind::System).expect("fails");
    eventually("the sound host to change the pool alone", LIMIT, || {
        protected.pool.ev(&active, &["pool-set", "--scrub-interval", "0"])
    });
    // Longer than a lease.
    std::thread::sleep(Duration::from_secs(15));
    load.wait_for_more(50, LIMIT);
    protected.assert_nothing_lost(load);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");
}

#[test]
fn two_hosts_that_both_continue_keep_their_disks_and_a_person_decides() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = protected(&lab);
    let pool = protected.pool;
    cut_hosts(&lab);
    for host in ["h1", "h2"] {
        pool.wait_vm(host, "tiny", "a guest on each host", LIMIT, |vm| {
            vm.active.as_deref() == Some(host) && vm.power == PowerState::Running
        });
    }
    load.wait_for_more(50, LIMIT);
    drop(load);
    lab.heal().expect("heals");
    for host in ["h1", "h2"] {
        has_alert(pool, host, "the VM has two histories");
        let view = pool.vm(host, "tiny");
        assert_eq!(view.active.as_deref(), Some(host), "nobody has decided yet");
        assert!(view.troubles.iter().any(|trouble| trouble.contains("ev host-leave")), "{view:?}");
    }

    // As the alert says.
    pool.ok("h2", &["vm-force-off", "--all", "--wait"]);
    pool.ok("h2", &["host-leave", "--end-pool"]);
    join(pool, "h1", "h2");
    has_alert(pool, "h1", ".orphans");
    pool.ok("h1", &["vm-protect", "tiny", "--level", "2", "--wait"]);
    protected.in_sync("h1");
    protected.one_guest_process();
}

fn has_alert(pool: Pool<'_>, host: &str, text: &str) {
    eventually(text, LIMIT, || {
        let alerts: Vec<AlertView> = pool.try_json(host, &["alert-list"]).map_err(|failure| failure.to_string())?;
        let fits = |alert: &AlertView| format!("{} {}", alert.message, alert.action).contains(text);
        if alerts.iter().any(fits) { Ok(()) } else { Err(format!("{alerts:?}")) }
    });
}
