//! A host that continues without the pool's other members, and those that come back.

use std::net::IpAddr;
use std::time::Duration;

use ev_core::ids::MemberId;
use ev_core::pool::{Command, NUMBERS_LEFT_FREE, Outcome, Settings};
use ev_pool::{Decider, VoterRole};
use ev_wire::identity::Role;

use crate::support::{TestPool, patience, wait_answer, wait_note, wait_state, wait_until};

const HOST: Role = Role::Host;
const QUORUM: Role = Role::Quorum;
const QUORUM_SERVER: u64 = 3;

/// What `ev pool-continue-alone` does with the member's files.
async fn let_continue(pool: &mut TestPool, member: u64) {
    continue_by(pool, member, Decider::Person).await;
}

async fn continue_by(pool: &mut TestPool, member: u64, decider: Decider) {
    let state = pool.node(member).state().borrow().clone();
    ev_pool::continue_alone(&pool.dir(member), &state, decider).unwrap();
    pool.kill(member).await;
    pool.restart(member).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_continues_alone_and_refuses_those_that_it_left_behind() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let survivor = 3 - master;
    pool.note(&node, "before the fire").await;
    wait_note(&pool.node(survivor), "before the fire").await;
    drop(node);
    pool.kill(master).await;
    let has_majority = async || pool.node(survivor).silence().await.has_majority();
    wait_answer("the answer of the quorum server, which is enough", has_majority).await;
    pool.kill(QUORUM_SERVER).await;
    assert!(!pool.node(survivor).silence().await.has_majority());
    let_continue(&mut pool, survivor).await;

    let (leads, node) = pool.master().await;
    assert_eq!(leads, survivor);
    pool.note(&node, "after the fire").await;
    wait_note(&node, "before the fire").await;
    let state = node.state().borrow().clone();
    assert_eq!(state.members.keys().copied().collect::<Vec<_>>(), [MemberId(survivor)]);
    let names = std::fs::read_dir(pool.dir(survivor)).unwrap().map(|entry| entry.unwrap().file_name());
    let names: Vec<String> = names.map(|name| name.into_string().unwrap()).collect();
    assert!(names.iter().any(|name| name.starts_with("raft.redb.before-")), "the old state is kept: {names:?}");
    assert!(!names.contains(&"continue-alone".to_owned()), "it is done once: {names:?}");

    // They were not lost after all, and together they are a majority of the old pool.
    pool.restart(master).await;
    pool.restart(QUORUM_SERVER).await;
    for member in [master, QUORUM_SERVER] {
        let told = pool.node(member);
        tokio::time::timeout(patience(), told.removed()).await.expect("it hears that it was removed");
        drop(told);
        pool.kill(member).await;
    }
    let next = MemberId(node.state().borrow().next_member);
    assert!(next.0 > NUMBERS_LEFT_FREE);
    let newcomer = Command::MemberAdd { member: Box::new(pool.member(master)) };
    assert_eq!(node.propose(newcomer, patience()).await, Ok(Outcome::MemberAdded(next)));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_hosts_that_both_continue_alone_both_tell_a_person() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    pool.kill(QUORUM_SERVER).await;
    pool.cut(1, 2);
    for member in [1, 2] {
        let_continue(&mut pool, member).await;
    }
    for member in [1, 2] {
        let node = pool.node(member);
        wait_until("each of them to lead", || node.is_leader()).await;
        pool.note(&node, "only here").await;
    }
    pool.heal();
    for member in [1, 2] {
        wait_state(&pool.node(member), "an event that tells of the other one", |state| {
            state.events.iter().any(|event| event.text.contains("continues the pool as well"))
        })
        .await;
        assert!(pool.node(member).is_leader(), "neither gives way");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_host_that_continues_alone_does_not_end_the_pool_that_removed_it() {
    let mut pool = TestPool::with_fast_pulses(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let removed = 3 - master;
    pool.cut(removed, master);
    pool.cut(removed, QUORUM_SERVER);
    node.propose(Command::MemberRemove { id: MemberId(removed) }, patience()).await.unwrap();
    pool.settle().await;
    let_continue(&mut pool, removed).await;
    wait_until("it to lead a pool of its own", || pool.node(removed).is_leader()).await;
    pool.heal();
    wait_state(&pool.node(removed), "an event that tells of the pool", |state| {
        state.events.iter().any(|event| event.text.contains("continues the pool as well"))
    })
    .await;
    let left = tokio::time::timeout(std::time::Duration::from_secs(1), node.removed()).await;
    assert!(left.is_err(), "the pool was told that it is an old one, and its host left it");
    pool.note(&node, "it works").await;
}

/// Two hosts that both vote, because the pool has an isolation address.
async fn pair() -> TestPool {
    let pool = TestPool::with_fast_pulses(&[HOST, HOST]).await;
    let isolation_address = Some(IpAddr::from([192, 0, 2, 200]));
    let (_, master) = pool.master().await;
    let settings = Settings { isolation_address, ..master.state().borrow().settings };
    wait_state(&master, "the feature level of both hosts", |state| state.supports.len() == 2).await;
    assert_eq!(master.propose(Command::SettingsSet { settings }, patience()).await, Ok(Outcome::Done));
    pool.settle().await;
    for member in [1, 2] {
        let (node, partner) = (pool.node(member), MemberId(3 - member));
        wait_until("both hosts to vote", || node.partner() == Some(partner)).await;
        assert!(node.is_confirmed_by(partner, patience()).await);
        assert!(pool.node(partner.0).asked_ago().is_some());
    }
    pool
}

/// The other host may continue by the isolation rule, so the master must not continue too.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_master_of_a_pair_takes_the_other_hosts_vote_only_with_its_consent() {
    let pool = pair().await;
    let (master, node) = pool.master().await;
    pool.cut(1, 2);
    assert!(node.remove(MemberId(3 - master)).await.is_err());
    wait_until("the master to give up", || !node.is_leader()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn both_hosts_are_partners_again_after_a_change_of_the_voters_that_was_interrupted() {
    let pool = pair().await;
    let (master, _) = pool.master().await;
    let (node, other) = (pool.node(master), 3 - master);
    // Heartbeats keep the master in place, and the first step of the change does not arrive.
    *pool.starved.lock().unwrap() = Some(other);
    assert_eq!(node.remove(MemberId(other)).await, Err(ev_pool::ChangeError::Timeout));
    *pool.starved.lock().unwrap() = None;
    pool.note(&node, "after the first step").await;
    wait_note(&pool.node(other), "after the first step").await;
    pool.settle().await;
    wait_until("a partner", || pool.node(other).partner() == Some(MemberId(master))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_the_pool_was_continued_without_by_the_rule_comes_back_as_what_it_was() {
    let mut pool = pair().await;
    let (master, node) = pool.master().await;
    let survivor = 3 - master;
    pool.note(&node, "before").await;
    wait_note(&pool.node(survivor), "before").await;
    drop(node);
    pool.kill(master).await;
    continue_by(&mut pool, survivor, Decider::IsolationRule).await;
    let (leads, node) = pool.master().await;
    assert_eq!((leads, node.partner()), (survivor, None));
    pool.note(&node, "while it was away").await;

    pool.restart(master).await;
    let returned = pool.node(master);
    wait_state(&node, "the return of the other host", |state| state.members.len() == 2).await;
    pool.settle().await;
    wait_note(&returned, "while it was away").await;
    wait_note(&returned, "before").await;
    let left = tokio::time::timeout(Duration::from_millis(100), returned.removed()).await;
    assert!(left.is_err(), "it has left the pool");
    assert!(node.status().members.iter().all(|member| member.role == VoterRole::Voter), "{:?}", node.status());
    wait_until("its vote", || returned.partner() == Some(MemberId(survivor))).await;
    assert!(returned.is_confirmed_by(MemberId(survivor), patience()).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_went_down_before_it_continued_by_the_rule_lets_the_rule_decide_again() {
    let mut pool = pair().await;
    let state = pool.node(2).state().borrow().clone();
    ev_pool::continue_alone(&pool.dir(2), &state, Decider::IsolationRule).unwrap();
    // As an earlier process would have left it.
    let file = pool.dir(2).join("continue-alone");
    let mut order: serde_json::Value = serde_json::from_slice(&std::fs::read(&file).unwrap()).unwrap();
    order["process"] = uuid::Uuid::new_v4().to_string().into();
    std::fs::write(&file, order.to_string()).unwrap();
    pool.kill(2).await;
    pool.restart(2).await;
    assert!(!file.exists() && pool.node(2).state().borrow().continued.is_empty());
    pool.settle().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_hosts_that_both_continue_by_the_rule_keep_their_histories_when_they_meet() {
    let mut pool = pair().await;
    pool.cut(1, 2);
    for member in [1, 2] {
        continue_by(&mut pool, member, Decider::IsolationRule).await;
    }
    for member in [1, 2] {
        let node = pool.node(member);
        wait_until("each of them to lead", || node.is_leader()).await;
        pool.note(&node, &format!("only on {member}")).await;
    }
    pool.heal();
    for member in [1, 2] {
        let node = pool.node(member);
        wait_state(&node, "an event that tells of the other one", |state| {
            state.events.iter().any(|event| event.text.contains("continues the pool as well"))
        })
        .await;
        wait_note(&node, &format!("only on {member}")).await;
        assert!(node.is_leader() && !node.state().borrow().members.contains_key(&MemberId(3 - member)));
    }
}
