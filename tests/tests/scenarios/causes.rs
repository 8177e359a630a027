//! Faults that heartbeats do not show: the pool finds each one, names it in one alert, and its forecast stays true.

use std::time::{Duration, Instant};

use ev_api::pool::PoolView;
use ev_lab::{DiskKind, Flaw, Network, RepairKind};
use ev_tests::{Load, Pool, Protected, TestLab, TinyGuest, TinyImage, eventually, in_client};

const LIMIT: Duration = Duration::from_secs(120);
const HOSTS: [&str; 2] = ["h1", "h2"];
const PRIVATE: [Network; 2] = [Network::Private1, Network::Private2];

pub fn survives(pool: Pool<'_>) -> String {
    pool.json::<PoolView>("h1", &["pool-show"]).survives
}

/// A guest at Level 2 under load, in a pool without alerts. Also returns the number of the newest event.
fn sound(lab: &TestLab) -> (Protected<'_>, Load, u64) {
    let (protected, load) = Protected::tiny_on(lab, "h1");
    protected.pool.alerts_end("h1");
    (protected, load, protected.pool.newest_event("h1"))
}

/// Bytes that h1 has sent on a private link.
fn sent(lab: &TestLab, link: Network) -> u64 {
    let path = format!("/sys/class/net/{}/statistics/tx_bytes", link.interface());
    let output = lab.command("h1", "cat").unwrap().arg(path).output().unwrap();
    String::from_utf8(output.stdout).unwrap().trim().parse().unwrap()
}

#[test]
fn protecting_two_vms_raises_no_warning_and_the_death_of_their_host_is_one_alert() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    pool.alerts_end("h1");
    let before = pool.newest_event("h1");
    for (name, address, level) in [("db01", "10.10.3.31", "3"), ("web01", "10.10.3.32", "2")] {
        let mut arguments = TinyImage::find().light().create_arguments(name, "256M", address);
        arguments.extend(["--host", "h1"].map(str::to_owned));
        pool.ok("h1", &arguments);
        pool.ok("h1", &["vm-start", name, "--wait"]);
        pool.ok("h1", &["vm-protect", name, "--level", level, "--wait"]);
        pool.wait_in_sync("h1", name, LIMIT);
    }
    assert_eq!(pool.warnings_after("h1", before), []);
    lab.kill("h1").unwrap();
    eventually("the alert to say where the VMs run", LIMIT, || {
        let alert = pool.only_alert("h2", "host-down");
        if alert.message == "h1 is down. db01 and web01 run on h2, without redundancy" {
            Ok(())
        } else {
            Err(alert.message)
        }
    });
    let table = pool.ok("h2", &["alert-list"]);
    println!("{table}");
    assert!(table.contains("To do: check h1's power and cables") && !table.contains("has no redundancy"), "{table}");
    eventually("the consequences", LIMIT, || {
        let all = pool.ok("h2", &["alert-list", "--all"]);
        if all.contains("web01 has no redundancy") { Ok(()) } else { Err(all) }
    });
    assert_eq!(pool.first_alert_after("h2", before).as_deref(), Some("host-down"));
}

#[test]
fn a_link_that_drops_jumbo_frames_or_loses_packets_is_named_and_left() {
    let lab = TestLab::up(2, 1);
    for (host, link) in HOSTS.into_iter().flat_map(|host| PRIVATE.map(|link| (host, link))) {
        lab.set_mtu(host, link, 9_000).unwrap();
    }
    let (protected, load, before) = sound(&lab);
    let pool = protected.pool;
    let bytes_during_writes = |link| {
        let before = sent(&lab, link);
        protected.fill(200, 8, 1);
        sent(&lab, link) - before
    };
    let mut links = PRIVATE;
    links.sort_by_cached_key(|link| std::cmp::Reverse(bytes_during_writes(*link)));
    for (link, flaw, words) in
        [(links[0], Flaw::NoJumboFrames, "drops large packets"), (links[1], Flaw::Loss(5), "loses")]
    {
        assert!(bytes_during_writes(link) > 4 << 20, "the disk uses {link}");
        lab.spoil(link, flaw).unwrap();
        let title = pool.only_alert("h1", "network-faulty").title;
        assert!(title.starts_with(&format!("private link {} {words}", &link.interface()[4..])), "{title}");
        eventually("the disk to leave the link", LIMIT, || {
            protected.in_sync("h1");
            if bytes_during_writes(link) < 4 << 20 { Ok(()) } else { Err("it is still used") }
        });
        lab.heal().unwrap();
        pool.alerts_end("h1");
    }
    assert_eq!(pool.first_alert_after("h1", before).as_deref(), Some("network-faulty"));
    protected.assert_nothing_lost(load);
}

#[test]
fn a_firewall_on_the_ports_of_the_vms_is_named_with_the_port() {
    let lab = TestLab::up(2, 1);
    let (protected, load, before) = sound(&lab);
    for network in [Network::Management, Network::Private1, Network::Private2] {
        lab.spoil(network, Flaw::PortsFrom(7_500)).unwrap();
    }
    let alert = protected.pool.only_alert("h1", "link-ports-blocked");
    assert!(alert.title.starts_with("port 750") && alert.title.ends_with("of h2 is blocked"), "{alert:?}");
    assert_eq!(protected.pool.first_alert_after("h1", before), alert.kind);
    lab.heal().unwrap();
    protected.pool.alerts_end("h1");
    protected.assert_nothing_lost(load);
}

#[test]
fn a_private_address_that_comes_after_the_start_of_the_daemon_carries_votes() {
    let lab = TestLab::up(2, 1);
    let (protected, load, _) = sound(&lab);
    let give = |has_it| {
        HOSTS
            .into_iter()
            .for_each(|host| PRIVATE.into_iter().for_each(|link| lab.set_address(host, link, has_it).unwrap()))
    };
    give(false);
    HOSTS.into_iter().for_each(|host| assert_eq!(lab.kill_program(host, "evd").unwrap(), 1));
    std::thread::sleep(Duration::from_secs(5));
    give(true);
    protected.in_sync("h1");
    protected.pool.alerts_end("h1");
    HOSTS.into_iter().for_each(|host| lab.unplug(host, Network::Management).unwrap());
    std::thread::sleep(Duration::from_secs(5));
    load.wait_for_more(50, Duration::from_secs(30));
    protected.assert_nothing_lost(load);
}

#[test]
fn a_system_disk_that_is_full_or_hangs_or_fails_is_named_and_the_guest_runs_on() {
    let lab = TestLab::up(2, 1);
    let (protected, load, _) = sound(&lab);
    let (pool, boot_id, disk) = (protected.pool, protected.boot_id(), DiskKind::System);
    let acknowledged = load.stop().acknowledged;
    let is_named = |words: &str| {
        let title = format!("the system disk of h1 {words}");
        eventually(&title, LIMIT, || match &pool.causes("h2")[..] {
            [alert] if alert.title == title => Ok(()),
            others => Err(format!("{others:?}")),
        });
        let load = Load::start(&lab, acknowledged, || TinyGuest::connect(TinyImage::ADDRESS));
        load.wait_for_more(50, LIMIT);
        protected.assert_nothing_lost(load);
        assert_eq!(protected.boot_id(), boot_id, "{title}");
    };
    lab.fill_disk("h1", disk, 0).unwrap();
    is_named("is full");
    lab.unfill_disk("h1", disk).unwrap();
    pool.alerts_end("h2");

    lab.hang_disk("h1", disk).unwrap();
    // The Availability Manager writes a line into its log.
    lab.cut("h1", "h2", Some(Network::Private2), ev_lab::Direction::BothWays).unwrap();
    std::thread::sleep(Duration::from_secs(2));
    lab.heal().unwrap();
    is_named("does not answer");
    assert!(pool.json::<PoolView>("h2", &["pool-show"]).survives.starts_with("not the loss of h2"));
    lab.answer_disk("h1", disk).unwrap();
    pool.alerts_end("h2");

    lab.fail_disk("h1", disk).unwrap();
    eventually("an alert about the disk", LIMIT, || {
        let titles: Vec<String> = pool.causes("h2").into_iter().map(|alert| alert.title).collect();
        if titles.iter().any(|title| title == "the system disk of h1 can't be written") {
            Ok(())
        } else {
            Err(format!("{titles:?}"))
        }
    });
    std::thread::sleep(Duration::from_secs(15));
    assert!(pool.causes("h2").iter().all(|alert| alert.title != "h1 is down"));
    assert_eq!(protected.boot_id(), boot_id);
}

#[test]
fn a_quorum_server_whose_disk_has_failed_does_not_count_and_votes_again_when_the_disk_works() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    lab.fill_disk("q1", DiskKind::System, 0).unwrap();
    assert_eq!(pool.only_alert("h1", "system-disk-fails").title, "the system disk of q1 is full");
    lab.unfill_disk("q1", DiskKind::System).unwrap();
    pool.alerts_end("h1");
    lab.fail_disk("q1", DiskKind::System).unwrap();
    assert_eq!(pool.only_alert("h1", "system-disk-fails").title, "the system disk of q1 can't be written");
    assert!(survives(pool).starts_with("not the loss of h1 or h2"), "{}", survives(pool));
    lab.repair_disk("q1", DiskKind::System, RepairKind::Same).unwrap();
    pool.alerts_end("h1");
    lab.kill("h2").unwrap();
    eventually("a change with the vote of q1", LIMIT, || pool.ev("h1", &["pool-set", "--keep-deleted", "1h"]));
}

/// Each fault comes just after the server's start, so the next regular trial of its disk is far away.
#[test]
fn the_first_alert_names_a_quorum_servers_disk_although_a_change_of_the_pool_fails_before_the_next_trial() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let first_alert_of = |fault: &dyn Fn()| {
        pool.alerts_end("h1");
        let before = pool.newest_event("h1");
        fault();
        for hours in 1..=10 {
            eventually("a change", LIMIT, || pool.ev("h1", &["pool-set", "--keep-deleted", &format!("{hours}h")]));
        }
        pool.only_alert("h1", "system-disk-fails");
        pool.first_alert_after("h1", before).unwrap()
    };
    assert_eq!(first_alert_of(&|| lab.fill_disk("q1", DiskKind::System, 0).unwrap()), "system-disk-fails");
    lab.unfill_disk("q1", DiskKind::System).unwrap();
    assert_eq!(first_alert_of(&|| lab.fail_disk("q1", DiskKind::System).unwrap()), "system-disk-fails");
}

#[test]
fn a_quorum_server_with_the_address_of_a_guest_is_an_alert_and_counts_in_the_forecast() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::create(&lab);
    let address = lab.plan().node("q1").unwrap().address(Network::Management).unwrap().to_string();
    let mut arguments = TinyImage::find().light().create_arguments("witness", "16M", &address);
    arguments.extend(["--host", "h1", "--start"].map(str::to_owned));
    pool.ok("h1", &arguments);
    lab.shell("client", "ip address add 10.10.0.200/24 dev vmnet");
    in_client(&lab, || eventually("the guest to answer", LIMIT, || TinyGuest::connect(&address)?.boot_id()));
    assert!(pool.only_alert("h1", "quorum-server-in-pool").message.contains("the VM witness"));
    assert!(survives(pool).starts_with("not the loss of h1 now"), "{}", survives(pool));
}

#[test]
fn a_firewall_that_drops_bridged_frames_is_an_alert_whose_command_helps() {
    let lab = TestLab::up(2, 1);
    let (protected, load, _) = sound(&lab);
    let chain = "add table ip own; add chain ip own out { type filter hook forward priority 0; policy drop; }";
    lab.shell("h1", &format!("sysctl -w net.bridge.bridge-nf-call-iptables=1 && nft '{chain}'"));
    let alert = protected.pool.only_alert("h1", "firewall-drops-frames");
    assert!(in_client(&lab, || TinyGuest::connect(TinyImage::ADDRESS)).is_err(), "the guest is cut off");
    lab.shell("h1", alert.action.strip_prefix("run on h1: ").expect("a command"));
    load.wait_for_more(50, LIMIT);
    load.stop();
    protected.pool.alerts_end("h1");
}

#[test]
fn an_uplink_that_another_program_takes_out_of_its_bridge_is_put_back_at_once() {
    let lab = TestLab::up(1, 0);
    Pool::create(&lab);
    let is_bridged = || {
        let status = lab.command("h1", "test").unwrap().args(["-e", "/sys/class/net/vmnet/master"]).status();
        if status.unwrap().success() { Ok(()) } else { Err("it is in no bridge") }
    };
    let mut waits: Vec<Duration> = Vec::new();
    for _ in 0..5 {
        eventually("the uplink to be in its bridge", LIMIT, is_bridged);
        std::thread::sleep(Duration::from_millis(300));
        lab.shell("h1", "ip link set dev vmnet nomaster");
        let taken = Instant::now();
        eventually("the uplink to be put back", LIMIT, is_bridged);
        waits.push(taken.elapsed());
    }
    waits.sort();
    assert!(waits[2] < Duration::from_secs(2), "{waits:?}");
}

#[test]
fn the_pool_keeps_deciding_while_the_system_disk_of_its_master_hangs() {
    let lab = TestLab::up(2, 1);
    let (protected, load, _) = sound(&lab);
    let (pool, limit) = (protected.pool, Duration::from_secs(15));
    let master = pool.master("h1");
    let other = protected.other_than(&master);
    lab.hang_disk(&master, DiskKind::System).unwrap();
    // At first the master leads on. These changes are more than its queue of writes holds.
    let mut longest = Duration::ZERO;
    for minutes in 61..=260 {
        let began = Instant::now();
        let change = ["pool-set".to_owned(), format!("--keep-deleted={minutes}m")];
        eventually("a change", limit, || pool.ev(&other, &change).inspect_err(|failure| println!("{failure}")));
        longest = longest.max(began.elapsed());
    }
    println!("the longest change took {longest:?}");
    assert!(longest < ev_pace::deadline(limit));
    assert_eq!(pool.master(&other), other);
    load.wait_for_more(50, LIMIT);
    lab.answer_disk(&master, DiskKind::System).unwrap();
    pool.alerts_end(&other);
    protected.assert_nothing_lost(load);
    protected.assert_owner_moved(0..=0);
}
