//! Quorum servers change while a VM runs: the first one is added, one is lost and another one gets its vote, and one moves to another port.

use std::fs::OpenOptions;
use std::io::Write;
use std::time::Duration;

use ev_api::pool::{MemberKind, PoolView};
use ev_lab::Network;
use ev_tests::{Pool, Protected, TestLab, TinyImage, eventually};

const LIMIT: Duration = Duration::from_secs(180);

/// Waits until this quorum server votes, and no other one.
fn votes_alone(pool: Pool<'_>, asked: &str, server: &str) {
    eventually(&format!("{server} to vote"), LIMIT, || {
        let view: PoolView = pool.try_json(asked, &["pool-show"]).map_err(|failure| failure.to_string())?;
        let servers = view.members.iter().filter(|member| member.kind == MemberKind::QuorumServer);
        let voting: Vec<&str> = servers.filter(|member| member.votes).map(|member| member.name.as_str()).collect();
        if voting == [server] { Ok(()) } else { Err(format!("{voting:?} vote")) }
    });
}

#[test]
pub fn a_pool_gets_its_first_quorum_server_while_a_vm_runs_and_then_a_host_dies() {
    let lab = TestLab::up(2, 1);
    let pool = Pool::of_hosts(&lab);
    let arguments = TinyImage::find().create_arguments("tiny", "256M", TinyImage::ADDRESS);
    let (protected, load) = Protected::created(&lab, pool, &arguments);
    let boot_id = protected.boot_id();
    pool.add_quorum_servers();
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");
    protected.kill_active(&load, "h1");
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(1..=1);
}

#[test]
pub fn the_second_quorum_server_gets_the_vote_of_a_lost_one_and_then_a_host_dies() {
    let lab = TestLab::up(2, 2);
    let (protected, load) = Protected::tiny(&lab);
    votes_alone(protected.pool, "h1", "q1");
    lab.kill("q1").expect("dies");
    votes_alone(protected.pool, "h1", "q2");
    let takeover = protected.kill_active(&load, "h1");
    lab.start("q1").expect("starts");
    load.wait_for_more(50, LIMIT);
    votes_alone(protected.pool, &takeover.active, "q2");
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
    protected.assert_owner_moved(1..=1);
}

#[test]
pub fn a_quorum_server_moves_to_another_port_while_a_vm_runs() {
    let lab = TestLab::up(2, 1);
    let (protected, load) = Protected::tiny(&lab);
    let pool = protected.pool;
    let boot_id = protected.boot_id();
    let server = lab.plan().node("q1").expect("a machine of the lab");
    let address = format!("{}:7512", server.address(Network::Management).expect("it is on this network"));
    let refused = pool.ev("h1", &["quorum-set", "q1", &address]).expect_err("nothing listens there yet");
    assert!(refused.message.contains("Nothing was changed"), "{refused}");

    let mut config = OpenOptions::new().append(true).open(lab.plan().config_path(server)).expect("it has one");
    writeln!(config, "port = 7512").expect("the lab's folders can be written");
    lab.kill_program("q1", "ev-quorumd").expect("it runs");
    eventually("the quorum server at its new port", LIMIT, || pool.ev("h1", &["quorum-set", "q1", &address]));
    votes_alone(pool, "h1", "q1");
    load.wait_for_more(50, LIMIT);
    assert_eq!(protected.boot_id(), boot_id, "the guest ran on");

    protected.kill_active(&load, "h1");
    let refused = pool.ev("h2", &["quorum-set", "q1", &address.replace(":7512", ":7513")]).expect_err("h1 is away");
    let advice = format!("{refused:?}");
    assert!(
        advice.contains("first start h1") && !advice.contains("systemctl"),
        "a restart would stop the pool: {advice}"
    );
    protected.assert_nothing_lost(load);
    protected.one_guest_process();
}
