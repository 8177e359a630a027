//! A host and the quorum server are lost for good, and a person lets the other host continue alone.

use std::time::Duration;

use ev_api::event::AlertView;
use ev_api::pool::{JoinToken, PoolView};
use ev_tests::{Protected, TestLab, eventually};

const LIMIT: Duration = Duration::from_secs(120);
const CONTINUE: &str = "pool-continue-alone";

#[test]
fn a_host_continues_alone_after_a_fire_and_what_comes_back_is_refused_and_keeps_its_disks() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let pool = &protected.pool;
    let burnt = protected.in_sync("h1").active.expect("it runs");
    let left = protected.other_than(&burnt);
    let refused = |arguments: &[&str], why: &str| {
        let failure = pool.ev(&left, arguments).expect_err("it is refused");
        assert!(failure.message.contains(why), "{failure}");
    };
    refused(&[CONTINUE, "--other-host-is-off"], "the pool works");

    lab.kill("q1").expect("dies");
    lab.kill(&burnt).expect("dies");
    eventually("the missing master to be noticed", LIMIT, || {
        let failure = pool.ev(&left, &[CONTINUE]).expect_err("it is refused");
        if failure.message.contains("would be left behind") { Ok(()) } else { Err(failure.to_string()) }
    });
    println!("{}", pool.ok(&left, &[CONTINUE, "--other-host-is-off"]));
    load.wait_for_more(50, LIMIT);
    let view: PoolView = pool.json(&left, &["pool-show"]);
    assert_eq!((view.master.as_deref(), view.members.len()), (Some(left.as_str()), 1), "{view:?}");
    // The token must outlast the time after which the pool replaces the keys that the other host knows.
    let token: JoinToken = pool.json(&left, &["host-token"]);
    std::thread::sleep(Duration::from_secs(35));

    // The fire was not that bad.
    lab.start("q1").expect("starts");
    lab.start(&burnt).expect("starts");
    eventually("the other host to learn that it was left behind", LIMIT, || {
        let failure = pool.ev(&burnt, &["pool-show"]).err().map(|failure| failure.to_string()).unwrap_or_default();
        if failure.contains("belongs to no pool") { Ok(()) } else { Err(failure) }
    });
    eventually("evd to join", LIMIT, || pool.ev_with(&burnt, &token.token, &["host-join"]));
    eventually("an alert that says where its disks are", LIMIT, || {
        let alerts: Vec<AlertView> = pool.try_json(&left, &["alert-list"]).map_err(|failure| failure.to_string())?;
        let fits = |alert: &AlertView| format!("{} {}", alert.message, alert.action).contains(".orphans");
        if alerts.iter().any(fits) { Ok(()) } else { Err(format!("{alerts:?}")) }
    });
    pool.ok(&left, &["vm-protect", "tiny", "--level", "2", "--wait"]);
    load.wait_for_more(50, LIMIT);
    protected.in_sync(&left);
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}
