//! Links between the hosts, cut and healed.

use std::time::Duration;

use ev_api::vm::VmView;
use ev_lab::{Direction, Flaw, Network};
use ev_pace::deadline;
use ev_tests::{System, TestLab, TinyImage};

use super::BLACKOUT_MAX;

#[test]
fn cut_private_links_are_not_noticed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    stream.take_longest_gap();
    for network in [Network::Private1, Network::Private2] {
        lab.cut("h1", "h2", Some(network), Direction::BothWays).expect("cuts");
        system.goes_on(&stream);
        let blackout = stream.take_longest_gap();
        assert!(blackout < deadline(BLACKOUT_MAX), "{network}: {blackout:?}");
    }
    lab.heal().expect("heals");
    system.goes_on(&stream);
    let view = system.protected("h1");
    assert_eq!(view.active.as_deref(), Some("h1"), "the guest stays where it is");
    system.kill_active(&stream, "h1");
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn a_packet_that_is_sent_once_during_a_takeover_is_answered_although_the_standby_has_heard_the_guest() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    // So the packet is sent well before the takeover.
    system.pool.ok("h1", &["pool-set", "--detection", "4000", "--lease", "10000"]);
    let printed = |node: &str, program: &str, arguments: &[&str]| {
        String::from_utf8(lab.command(node, program).unwrap().args(arguments).output().unwrap().stdout).unwrap()
    };
    let mac = system.pool.json::<VmView>("h1", &["vm-show", system.vm]).nics.remove(0).mac;
    system.goes_on_elsewhere_after(&stream, "h1", |active| {
        let known = printed("h2", "bridge", &["fdb", "show"]);
        assert!(known.contains(&mac), "the guest has announced itself: {known}");
        lab.kill(active).unwrap();
        std::thread::sleep(Duration::from_millis(300));
        let said = printed("client", "busybox", &["ping", "-c1", "-W30", TinyImage::ADDRESS]);
        assert!(said.contains("1 packets received"), "{said}");
        let waited_ms: f64 = said.split_once("time=").unwrap().1.split(' ').next().unwrap().parse().unwrap();
        assert!(waited_ms > 200.0, "the guest ran already: {said}");
    });
    system.unnoticed(stream, &["h1", "h2"]);
}

#[test]
fn memory_and_disks_use_different_private_links() {
    let lab = TestLab::up(2, 1);
    let (_system, load) = System::tiny_with_writes(&lab);
    load.wait_for_more(300, deadline(Duration::from_secs(60)));
    let sockets = lab.command("h1", "ss").unwrap().args(["-tinpOH", "state", "established"]).output().unwrap();
    let sockets = String::from_utf8(sockets.stdout).unwrap();
    let sent_to = |line: &str| {
        let bytes: u64 = line.split_once("bytes_sent:")?.1.split(' ').next()?.parse().ok()?;
        Some((bytes, line.split_whitespace().nth(3)?.rsplit_once(':')?.0.to_owned()))
    };
    let mut streams: Vec<_> = sockets.lines().filter(|line| line.contains("\"ev-am\"")).filter_map(sent_to).collect();
    streams.sort_unstable();
    let [.., (_, disk), (_, memory)] = &streams[..] else { panic!("{sockets}") };
    assert_ne!(disk, memory, "{streams:?}");
    load.stop();
}

#[test]
fn a_link_that_is_cut_one_way_is_not_noticed() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    for (from, to) in [("h1", "h2"), ("h2", "h1")] {
        for network in [Network::Private1, Network::Private2] {
            lab.cut(from, to, Some(network), Direction::FirstToSecond).expect("cuts");
        }
        system.goes_on(&stream);
        lab.heal().expect("heals");
        system.goes_on(&stream);
        system.protected("h1");
    }
    stream.stop();
}

#[test]
fn an_active_host_that_sends_but_receives_nothing_leaves_the_guest_to_the_pool_master() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let master = system.pool.master("h1");
    if system.protected(&master).active_host() == master {
        system.pool.ok(&master, &["vm-switch", system.vm, "--wait"]);
    }
    let boot_id = system.boot_id();
    let gone_on = system.goes_on_elsewhere_after(&stream, &master, |active| {
        for sender in ["q1", master.as_str()] {
            lab.cut(sender, active, None, Direction::FirstToSecond).expect("cuts");
        }
    });
    println!("no answer for {:?}", gone_on.blackout);
    lab.heal().expect("heals");
    system.protected(&master);
    system.goes_on(&stream);
    assert_eq!(system.boot_id(), boot_id);
    stream.stop();
}

#[test]
fn a_link_that_begins_to_lose_packets_is_left_within_a_second() {
    links_are_left_within_a_second(&TestLab::up(2, 1), Flaw::Loss(5));
}

#[test]
fn a_link_that_begins_to_drop_jumbo_frames_is_left_within_a_second() {
    let lab = TestLab::up(2, 1);
    for host in ["h1", "h2"] {
        for network in [Network::Private1, Network::Private2] {
            lab.set_mtu(host, network, 9_000).unwrap();
        }
    }
    links_are_left_within_a_second(&lab, Flaw::NoJumboFrames);
}

fn links_are_left_within_a_second(lab: &TestLab, flaw: Flaw) {
    let (system, stream) = System::tiny(lab);
    // The disks are on one of them, and the memory is on the other one.
    for network in [Network::Private1, Network::Private2] {
        stream.take_longest_gap();
        lab.spoil(network, flaw).expect("spoils");
        stream.wait_for_more(2_000, deadline(Duration::from_secs(60)));
        system.protected_on("h1");
        let blackout = stream.take_longest_gap();
        println!("{network}: no answer for {blackout:?}");
        assert!(blackout < deadline(Duration::from_secs(1)), "{network}: {blackout:?}");
    }
    system.unnoticed(stream, &["h1"]);
}

#[test]
fn all_networks_between_the_hosts_cut_leave_one_owner_that_goes_on() {
    let lab = TestLab::up(2, 1);
    let (system, stream) = System::tiny(&lab);
    let boot_id = system.boot_id();
    for network in [Network::Management, Network::Private1, Network::Private2] {
        lab.cut("h1", "h2", Some(network), Direction::BothWays).expect("cuts");
    }
    system.goes_on(&stream);
    println!("blackout {:?}", stream.take_longest_gap());
    lab.heal().expect("heals");
    system.goes_on(&stream);
    let active = system.protected("h1").active_host();
    assert_eq!(system.boot_id(), boot_id);
    system.kill_active(&stream, &active);
    stream.stop();
    lab.owners_seen("one or two moves of the guest", |seen| (2..=3).contains(&seen.len()));
}
