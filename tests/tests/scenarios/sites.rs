//! Sites differ: a quorum server is far away, a network has outages, or all machines get new addresses.

use std::time::{Duration, Instant};

use ev_api::pool::{PoolView, SettingsView};
use ev_tests::{Far, Pool, Protected, TestLab, eventually};

use crate::causes::survives;

const LIMIT: Duration = Duration::from_secs(120);
const FAR: Duration = Duration::from_millis(250);

/// The number before ` ms` in a text.
fn milliseconds_in(text: &str) -> u64 {
    text.split(" ms").next().and_then(|head| head.rsplit(' ').next()?.parse().ok()).unwrap_or_else(|| panic!("{text}"))
}

#[test]
fn a_far_quorum_server_is_refused_with_the_figure_and_one_that_becomes_far_does_not_count() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::of_hosts(&lab);
    let (invitation, far) = (pool.invitation_of("q1"), Far::by(&lab, "q1", FAR));
    let refusal = eventually("the refusal", LIMIT, || {
        let message = pool.ev("h1", &["quorum-add", "q1", &invitation]).expect_err("it is too far").message;
        if message.contains("only after") { Ok(message) } else { Err(message) }
    });
    assert!((250..500).contains(&milliseconds_in(&refusal)), "{refusal}");
    drop(far);
    pool.ok("h1", &["quorum-add", "q1", &invitation]);
    pool.alerts_end("h1");

    let far = Far::by(&lab, "q1", FAR);
    let alert = pool.only_alert("h1", "quorum-server-slow");
    assert!((250..500).contains(&milliseconds_in(&alert.message)), "{alert:?}");
    assert!(survives(pool).starts_with("not the loss of h1 or h2"), "{}", survives(pool));
    drop(far);
    pool.alerts_end("h1");
    assert_eq!(survives(pool), "the loss of either host, or of the quorum server");
}

#[test]
fn with_longer_times_a_host_can_stand_still_for_seconds_and_a_dead_one_is_still_taken_over() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny_on(&lab, "h1");
    let (pool, boot_id) = (protected.pool, protected.boot_id());
    for (arguments, words) in [(["--detection", "8000"], "at least 17200 ms"), (["--lease", "1000"], "2000 to 30000")] {
        let refusal = pool.ev("h1", &[&["pool-set"][..], &arguments].concat()).expect_err(words).message;
        assert!(refusal.contains(words), "{refusal}");
    }
    let set: SettingsView = pool.json("h1", &["pool-set", "--detection", "8000", "--lease", "18000"]);
    assert_eq!((set.detection_ms, set.lease_ms), (Some(8_000), Some(18_000)));
    let refusal = pool.ev("h1", &["pool-set", "--lease", "17500"]).expect_err("a VM has the longer lease").message;
    assert!(refusal.contains("tiny"), "{refusal}");
    load.wait_for_more(100, LIMIT);
    lab.freeze("h1").unwrap();
    std::thread::sleep(Duration::from_secs(5));
    lab.thaw("h1").unwrap();
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");
    let takeover = protected.kill_active(&load, "h2");
    assert!(takeover.service_back > Duration::from_secs(17), "{takeover:?}");
    protected.assert_nothing_lost(load);
}

#[test]
fn a_site_whose_machines_all_get_new_addresses_finds_together_without_a_pool_master() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny_on(&lab, "h1");
    let pool = protected.pool;
    for node in lab.plan().nodes.iter().filter(|node| node.name.to_string() != "client") {
        let (name, config) = (node.name.to_string(), lab.plan().config_path(node));
        std::fs::write(&config, std::fs::read_to_string(&config).unwrap().replace("10.10.", "10.20.")).unwrap();
        for (network, old) in node.networks().iter().filter_map(|network| Some((network, node.address(*network)?))) {
            let new = old.to_string().replace("10.10.", "10.20.");
            lab.set_address(&name, *network, false).unwrap();
            lab.shell(&name, &format!("ip address add {new}/24 dev {}", network.interface()));
        }
    }
    for (machine, program) in [("h1", "evd"), ("h2", "evd"), ("q1", "ev-quorumd")] {
        lab.kill_program(machine, program).unwrap();
    }
    let begun = Instant::now();
    eventually("an alert that names the way", LIMIT, || {
        let alerts = pool.ev("h1", &["alert-list"]).map_err(|failure| failure.to_string())?;
        if alerts.contains("ev pool-locate") && begun.elapsed() > Duration::from_secs(3) { Ok(()) } else { Err(alerts) }
    });
    let wrong = pool.ev("h1", &["pool-locate", "h2", "10.20.0.101"]).expect_err("that is q1").message;
    assert!(wrong.contains("Nothing was changed"), "{wrong}");
    for (host, other, address) in [("h1", "h2", "12"), ("h1", "q1", "101"), ("h2", "h1", "11"), ("h2", "q1", "101")] {
        pool.ok(host, &["pool-locate", other, &format!("10.20.0.{address}")]);
    }
    eventually("the pool to know the new addresses", LIMIT, || {
        let view: PoolView = pool.try_json("h2", &["pool-show"]).map_err(|failure| failure.to_string())?;
        let is_known = view.members.iter().all(|one| one.reachable && one.address.to_string().starts_with("10.20."));
        if is_known { Ok(()) } else { Err(format!("{:?}", view.members)) }
    });
    protected.in_sync("h1");
    pool.alerts_end("h1");
    protected.kill_active(&load, "h1");
    protected.assert_nothing_lost(load);
}
