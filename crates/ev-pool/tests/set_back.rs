//! Members whose copy of the pool's state is older than what they had confirmed, or damaged, or gone.

use std::path::{Path, PathBuf};

use ev_core::ids::MemberId;
use ev_core::pool::Severity;
use ev_core::pulse::{Certainty, Pulse};
use ev_pool::PoolNode;
use ev_wire::identity::Role;

use crate::support::{TestPool, detection, wait_answer, wait_note, wait_state, wait_until};

const HOST: Role = Role::Host;
const QUORUM: Role = Role::Quorum;
const QUORUM_SERVER: u64 = 3;

fn database(pool: &TestPool, member: u64) -> PathBuf {
    pool.dir(member).join("raft.redb")
}

fn knows(node: &PoolNode, text: &str) -> bool {
    node.state().borrow().events.iter().any(|event| event.text.contains(text))
}

/// The member runs on until this node has heard of its next pulses. Three, as the first may be older than the caller thinks, and the last
/// may not be on this node's disk yet.
async fn wait_pulses(node: &PoolNode, member: u64) {
    let heard = || node.status().pulses.get(&MemberId(member)).copied().unwrap_or_default();
    let Pulse(before) = heard();
    wait_until("newer pulses", || heard() >= Pulse(before + 3)).await;
}

/// One host fails, the pool continues, and then the quorum server is restored from a backup while the other host is down as well.
/// The first host and the quorum server of yesterday run. Returns both hosts, the one that knows everything first.
async fn stale_host_meets_yesterdays_quorum_server(pool: &mut TestPool, backup: &Path) -> (u64, u64) {
    let (master, node) = pool.master().await;
    let stale = 3 - master;
    pool.kill(QUORUM_SERVER).await;
    std::fs::copy(database(pool, QUORUM_SERVER), backup).unwrap();
    pool.restart(QUORUM_SERVER).await;
    wait_pulses(&pool.node(stale), QUORUM_SERVER).await;
    pool.kill(stale).await;
    pool.note(&node, "after the host failed").await;
    // That it is committed is written to the disk with the next pulse at the latest.
    wait_pulses(&node, master).await;
    drop(node);
    pool.kill(master).await;
    pool.kill(QUORUM_SERVER).await;
    std::fs::copy(backup, database(pool, QUORUM_SERVER)).unwrap();
    (master, stale)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_that_was_set_back_does_not_elect_a_stale_host() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let backup = pool.dir(QUORUM_SERVER).join("backup");
    let (complete, stale) = stale_host_meets_yesterdays_quorum_server(&mut pool, &backup).await;
    pool.restart(QUORUM_SERVER).await;
    pool.restart(stale).await;

    let node = pool.node(stale);
    let quorum_server = pool.node(QUORUM_SERVER);
    wait_until("the older copy is noticed", || quorum_server.status().certainty == Certainty::SetBack).await;
    wait_until("several elections were possible", || node.leaderless_for() >= 3 * detection()).await;
    assert_eq!(node.status().leadership.master, None, "it would serve old data");
    let names_the_reason = async || {
        let silence = node.silence().await.to_string();
        silence.contains("m3 does not vote") && silence.contains("ev-quorumd trust")
    };
    wait_answer("the reason, and what to do", names_the_reason).await;

    pool.restart(complete).await;
    let (_, master) = pool.master().await;
    for member in [complete, stale, QUORUM_SERVER] {
        wait_note(&pool.node(member), "after the host failed").await;
    }
    wait_until("the quorum server votes again", || quorum_server.status().certainty == Certainty::Sure).await;
    wait_state(&master, "an event", |state| {
        state.events.iter().any(|event| event.object == "m3" && event.text.contains("older copy"))
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_that_is_set_back_while_the_master_runs_is_brought_up_to_date() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    pool.kill(QUORUM_SERVER).await;
    let backup = pool.dir(QUORUM_SERVER).join("backup");
    std::fs::copy(database(&pool, QUORUM_SERVER), &backup).unwrap();
    pool.restart(QUORUM_SERVER).await;
    pool.note(&node, "after the backup").await;
    wait_note(&pool.node(QUORUM_SERVER), "after the backup").await;
    pool.kill(QUORUM_SERVER).await;
    std::fs::copy(&backup, database(&pool, QUORUM_SERVER)).unwrap();
    pool.restart(QUORUM_SERVER).await;
    wait_note(&pool.node(QUORUM_SERVER), "after the backup").await;
    pool.kill(3 - master).await;
    pool.note(&node, "its vote is enough").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn after_a_power_failure_of_the_whole_site_one_host_may_stay_away() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    wait_pulses(&pool.node(3 - master), QUORUM_SERVER).await;
    pool.note(&node, "before the failure").await;
    wait_note(&pool.node(3 - master), "before the failure").await;
    drop(node);
    for member in 1..=3 {
        pool.kill(member).await;
    }
    pool.restart(3 - master).await;
    pool.restart(QUORUM_SERVER).await;
    let (_, node) = pool.master().await;
    pool.note(&node, "the pool continues").await;
    assert!(knows(&node, "before the failure"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_whose_database_is_gone_or_damaged_comes_back_automatically() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let broken = 3 - master;
    pool.note(&node, "known before").await;
    for (damage, event) in [(None, "was missing"), (Some("not a database"), "was damaged")] {
        pool.kill(broken).await;
        std::fs::remove_file(database(&pool, broken)).unwrap();
        if let Some(damage) = damage {
            std::fs::write(database(&pool, broken), damage.repeat(1_000)).unwrap();
        }
        pool.restart(broken).await;
        wait_note(&pool.node(broken), "known before").await;
        wait_state(&node, event, |state| state.events.iter().any(|one| one.text.contains(event))).await;
    }
    let aside = std::fs::read(pool.dir(broken).join("raft.redb.damaged-1")).unwrap();
    assert!(aside.starts_with(b"not a database"), "the damaged file is kept");

    // It votes again, and can lead.
    drop(node);
    pool.kill(master).await;
    let (_, node) = pool.master().await;
    pool.note(&node, "the repaired host leads").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_changes_that_the_master_does_not_know_keeps_them_and_says_so() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let backup = pool.dir(QUORUM_SERVER).join("backup");
    let (complete, stale) = stale_host_meets_yesterdays_quorum_server(&mut pool, &backup).await;
    // A person takes the other host for lost.
    ev_pool::trust(&pool.dir(QUORUM_SERVER)).unwrap();
    pool.restart(QUORUM_SERVER).await;
    pool.restart(stale).await;
    let (_, master) = pool.master().await;
    pool.note(&master, "without the other host").await;

    pool.restart(complete).await;
    let returned = pool.node(complete);
    wait_until("the contradiction is noticed", || returned.status().stopped.is_some()).await;
    let reason = returned.status().stopped.unwrap();
    assert!(reason.contains("the pool master does not know") && reason.contains("the disks stay"), "{reason}");
    assert!(knows(&returned, "after the host failed") && !knows(&returned, "without the other host"));
    assert!(!returned.is_up_to_date(), "what depends on the pool's state must not act");
    wait_state(&master, "an event", |state| {
        state.events.iter().any(|event| event.severity == Severity::Error && event.text.contains("does not know"))
    })
    .await;
}
