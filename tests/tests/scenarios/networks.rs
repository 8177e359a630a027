//! Networks: one private link, all of them, the management network of one host; the guest goes on through all of it.

use std::net::UdpSocket;
use std::sync::Arc;
use std::time::Duration;

use ev_api::network::{NetworkView, UplinkState};
use ev_lab::{Direction, Network};
use ev_pace::deadline;
use ev_tests::{Pool, Protected, System, TestLab, eventually, in_client};

const LIMIT: Duration = Duration::from_secs(120);
/// The longest time without an answer when the uplink of a guest's host fails.
const GAP_MAX: Duration = Duration::from_secs(1);
/// Between two broadcasts of the client.
const BROADCAST_INTERVAL: Duration = Duration::from_millis(5);

#[test]
fn cut_private_links_cost_no_acknowledged_write_and_no_restart() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let boot_id = protected.boot_id();
    lab.cut("h1", "h2", Some(Network::Private1), Direction::BothWays).expect("cuts");
    load.wait_for_more(100, LIMIT);
    protected.in_sync("h1");
    lab.cut("h1", "h2", Some(Network::Private2), Direction::BothWays).expect("cuts");
    load.wait_for_more(100, LIMIT);
    lab.heal().expect("heals");
    lab.cut("h2", "h1", Some(Network::Private1), Direction::FirstToSecond).expect("cuts");
    load.wait_for_more(100, LIMIT);
    lab.heal().expect("heals");
    load.wait_for_more(100, LIMIT);
    protected.in_sync("h1");
    assert_eq!(protected.boot_id(), boot_id, "the guest ran through it");
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=0);
}

#[test]
fn all_networks_between_the_hosts_cut_leave_one_owner_that_goes_on() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    for network in [Network::Management, Network::Private1, Network::Private2] {
        lab.cut("h1", "h2", Some(network), Direction::BothWays).expect("cuts");
    }
    load.wait_for_more(100, LIMIT);
    lab.heal().expect("heals");
    load.wait_for_more(100, LIMIT);
    protected.in_sync("h1");
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=1);
}

#[test]
fn a_host_without_its_management_network_loses_no_acknowledged_write() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let active = protected.in_sync("h1").active.expect("it runs");
    let other = if active == "h1" { "h2" } else { "h1" };
    lab.unplug(&active, Network::Management).expect("unplugs");
    load.wait_for_more(100, LIMIT);
    lab.plug(&active, Network::Management).expect("plugs");
    load.wait_for_more(100, LIMIT);
    protected.in_sync(other);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(0..=1);
}

#[test]
fn a_guest_whose_host_loses_its_uplink_is_reached_through_the_other_host_and_no_frame_returns() {
    let lab = TestLab::up(2, 1);
    let (System { pool, .. }, stream) = System::tiny_unprotected(&lab);
    uplinks(pool, [UplinkState::Works, UplinkState::Works]);
    let broadcasts = Broadcasts::start(&lab);

    stream.take_longest_gap();
    lab.unplug("h1", Network::Vm).expect("unplugs");
    uplinks(pool, [UplinkState::Detour, UplinkState::Works]);
    stream.wait_for_more(100, LIMIT);
    assert_short(stream.take_longest_gap(), "the way through the other host");
    lab.plug("h1", Network::Vm).expect("plugs");
    uplinks(pool, [UplinkState::Works, UplinkState::Works]);
    stream.wait_for_more(100, LIMIT);
    assert_short(stream.take_longest_gap(), "the way back");

    // Both fail. The first uplink that returns serves both hosts.
    lab.unplug("h1", Network::Vm).expect("unplugs");
    uplinks(pool, [UplinkState::Detour, UplinkState::Works]);
    stream.wait_for_more(100, LIMIT);
    lab.unplug("h2", Network::Vm).expect("unplugs");
    stream.wait_for_silence(LIMIT);
    lab.plug("h1", Network::Vm).expect("plugs");
    stream.wait_for_more(100, LIMIT);
    uplinks(pool, [UplinkState::Works, UplinkState::Detour]);
    lab.plug("h2", Network::Vm).expect("plugs");
    uplinks(pool, [UplinkState::Works, UplinkState::Works]);
    stream.wait_for_more(100, LIMIT);

    drop(broadcasts);
    assert_eq!(lab.loops_seen(), Vec::<String>::new());
    let through = ["h1", "h2", "h1", "h2", "h1"];
    lab.owners_seen(&format!("the switch to have reached the guest through {through:?}"), |seen| seen == through);
    stream.stop();
}

#[track_caller]
fn assert_short(gap: Duration, way: &str) {
    println!("{way}: {gap:?} without an answer");
    assert!(gap < deadline(GAP_MAX), "{way}: {gap:?} without an answer");
}

/// Broadcasts of the client, until this is dropped. The switch sends them to all its ports, and a loop would bring them back.
struct Broadcasts {
    _lasts: Arc<()>,
}

impl Broadcasts {
    fn start(lab: &TestLab) -> Self {
        let socket = in_client(lab, || {
            let socket = UdpSocket::bind("0.0.0.0:0").expect("a free port");
            socket.set_broadcast(true).expect("everybody may");
            socket.connect("10.10.3.255:9").expect("the client is in this network");
            socket
        });
        let lasts = Arc::new(());
        let of_thread = Arc::downgrade(&lasts);
        std::thread::spawn(move || {
            while of_thread.upgrade().is_some() {
                // Nobody listens.
                let _ = socket.send(b"is there a loop?");
                std::thread::sleep(BROADCAST_INTERVAL);
            }
        });
        Self { _lasts: lasts }
    }
}

/// Waits until both hosts are connected with the VM network in these ways.
#[track_caller]
pub fn uplinks(pool: Pool<'_>, wanted: [UplinkState; 2]) {
    eventually("the uplinks to be as expected", LIMIT, || {
        let networks: Vec<NetworkView> =
            pool.try_json("h1", &["network-list"]).map_err(|failure| failure.to_string())?;
        let states: Vec<UplinkState> =
            networks.iter().flat_map(|network| &network.hosts).map(|host| host.state).collect();
        if states == wanted { Ok(()) } else { Err(format!("{networks:?}")) }
    });
}

#[test]
fn a_renamed_uplink_makes_no_loop_and_its_new_name_is_accepted_while_the_guest_runs() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let on_h2 = |line: &str| lab.command("h2", "sh").unwrap().args(["-c", line]).output().unwrap();
    protected.pool.ok("h1", &["network-set", "vm", "--uplink", "vmnet"]);
    let rename = "printf 'link set vmnet down\\nlink set vmnet name eno8\\nlink set eno8 up\\n' | ip -batch -";
    assert!(on_h2(rename).status.success());
    let cure = eventually("the cure", LIMIT, || {
        let ports = String::from_utf8(on_h2("bridge link").stdout).unwrap();
        assert!(!(ports.contains("eno8") && ports.contains("evout-")), "{ports}");
        let alerts = protected.pool.causes("h1");
        let cure = alerts.iter().find_map(|alert| alert.action.split_once("too: ev network-set"));
        cure.map(|(_, rest)| format!("network-set{}", rest.replace("NAME", "eno8"))).ok_or(format!("{alerts:?}"))
    });
    protected.pool.ok("h1", &cure.split(' ').collect::<Vec<_>>());
    protected.pool.alerts_end("h1");
    protected.kill_active(&load, "h2");
    protected.assert_nothing_lost(load);
}
