//! The consensus group: election, loss and return of members, change of members, compaction.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{Command, Leaving, MaintenanceChange, Outcome, PoolState, Purpose, Settings, Severity};
use ev_pool::{ConfirmError, ProposeError, VoterRole};
use ev_wire::identity::Role;
use ev_wire::peer::{PeerRequest, PeerResponse};
use ev_wire::transport::{CallError, PeerClient};
use tokio::time::Instant;

use crate::support::{TestPool, detection, patience, wait_answer, wait_note, wait_state, wait_until};

const HOST: Role = Role::Host;
const QUORUM: Role = Role::Quorum;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_member_keeps_its_state_over_a_restart() {
    let mut pool = TestPool::founded().await;
    pool.note(&pool.node(1), "before").await;
    pool.kill(1).await;
    pool.restart(1).await;
    let (_, master) = pool.master().await;
    wait_note(&master, "before").await;
    pool.note(&master, "after").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_dead_masters_place_is_taken_and_it_comes_back_as_a_follower() {
    let mut pool = TestPool::of(&[HOST, HOST, HOST]).await;
    let (first, _) = pool.master().await;
    let follower = (1..=3).find(|id| *id != first).unwrap();
    pool.note(&pool.node(follower), "handed on").await;

    pool.kill(first).await;
    let began = Instant::now();
    let (second, master) = pool.master().await;
    println!("elected {} ms after the master's loss", began.elapsed().as_millis());
    assert_ne!(first, second);
    pool.note(&master, "while away").await;

    pool.restart(first).await;
    let returned = pool.node(first);
    wait_note(&returned, "while away").await;
    wait_until("the old master follows", || returned.leader().is_some_and(|leader| leader.member.0 != first)).await;
    pool.note(&returned, "from the returned one").await;
}

/// The voter hears the master every 150 ms, which is too often for an election by any other rule.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_that_misses_quick_heartbeats_gets_a_vote_without_the_voters_wait() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (first, _) = pool.master().await;
    let other = pool.node(3 - first);
    let voters_term = || pool.node(3).status().leadership.term;
    let before = voters_term();
    let heard = std::cell::Cell::new(Instant::now());
    wait_until("the voter's vote", || {
        // The members of a new pool still propose changes, and a host that lacks one gets no vote.
        if other.status().last_log < pool.node(3).status().last_log {
            pool.heal();
            heard.set(Instant::now());
        } else {
            pool.cut(1, 2);
            pool.cut(first, 3);
            other.miss_master_early();
        }
        voters_term() > before
    })
    .await;
    assert!(heard.get().elapsed() < detection(), "the vote came after {:?}", heard.get().elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_may_take_longer_for_its_vote_than_it_waits_for_a_silent_master() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (first, _) = pool.master().await;
    *pool.vote_time.lock().unwrap() = ev_pool::election::EARLY + Duration::from_millis(30);
    pool.kill(first).await;
    let (_, master) = pool.master().await;
    pool.note(&master, "with a slow vote").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_voter_that_gets_heartbeats_but_no_entries_does_not_count_as_confirming() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (_, node) = pool.master().await;
    let confirms = async || node.try_members().await.get(&MemberId(3)).map(|answered| answered.confirms);
    *pool.starved.lock().unwrap() = Some(3);
    pool.note(&node, "without the quorum server").await;
    wait_answer("the doubt", async || confirms().await == Some(false)).await;
    *pool.starved.lock().unwrap() = None;
    wait_answer("the end of the doubt", async || confirms().await == Some(true)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_stands_back_votes_but_does_not_lead() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (first, node) = pool.master().await;
    node.stand_back(true);
    let (second, master) = pool.master_where(|id| id != first).await;
    pool.cut(second, 3);
    pool.note(&master, "with its vote").await;
    node.stand_back(false);
    pool.heal();
    pool.cut(second, first);
    pool.cut(second, 3);
    pool.master_where(|id| id == first).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_members_down_and_up_again_lose_nothing() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    pool.note(&pool.master().await.1, "kept").await;
    for member in 1..=3 {
        pool.kill(member).await;
    }
    for member in [3, 2, 1] {
        pool.restart(member).await;
    }
    pool.note(&pool.master().await.1, "again").await;
    for member in 1..=3 {
        wait_note(&pool.node(member), "kept").await;
        wait_note(&pool.node(member), "again").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_member_and_one_far_behind_get_a_snapshot() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master_id, master) = pool.master().await;
    let behind = if master_id == 2 { 1 } else { 2 };
    pool.kill(behind).await;
    for count in 0..1_100 {
        pool.note(&master, &format!("n{count}")).await;
    }
    wait_until("a snapshot", || master.status().snapshot.is_some_and(|index| index >= 900)).await;
    pool.restart(behind).await;
    wait_note(&pool.node(behind), "n1099").await;
    assert!(pool.node(behind).status().snapshot.is_some_and(|index| index >= 500), "it came by snapshot");

    pool.add(4, HOST).await;
    pool.settle().await;
    wait_note(&pool.node(4), "n1099").await;
    assert_eq!(pool.node(4).state().borrow().members, master.state().borrow().members);
    // Members make equal snapshots only if each state is read as it was written.
    let state = master.state().borrow().clone();
    let read: PoolState = serde_json::from_slice(&serde_json::to_vec(&*state).unwrap()).unwrap();
    assert_eq!(read, *state);

    // And a restart from a snapshot and the log after it.
    pool.note(&master, "last").await;
    wait_note(&pool.node(4), "last").await;
    pool.kill(4).await;
    pool.restart(4).await;
    wait_note(&pool.node(4), "n1099").await;
    wait_note(&pool.node(4), "last").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_masters_decision_is_void_in_any_other_term() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (old, node) = pool.master().await;
    let term = node.leadership().borrow().term;
    let note = |text: &str| Command::EventAdd {
        severity: Severity::Info,
        object: "test".to_owned(),
        text: text.to_owned(),
        kind: None,
    };
    let made = node.propose_in_term(term, note("in time"), patience()).await;
    assert_eq!(made, Ok(Outcome::Done), "in term {}", node.leadership().borrow().term);
    for other in [term - 1, term + 1] {
        assert_eq!(node.propose_in_term(other, note("void"), patience()).await, Err(ProposeError::OtherTerm));
    }
    drop(node);
    pool.kill(old).await;
    let (_, next) = pool.master().await;
    assert_eq!(next.propose_in_term(term, note("void"), patience()).await, Err(ProposeError::OtherTerm));
    pool.restart(old).await;
    let not_master = pool.node(old);
    wait_note(&not_master, "in time").await;
    let newest = next.leadership().borrow().term;
    assert_eq!(not_master.propose_in_term(newest, note("void"), patience()).await, Err(ProposeError::OtherTerm));
    assert!(next.state().borrow().events.iter().all(|event| event.text != "void"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_votes_and_is_never_master() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let roles: Vec<_> = pool.node(3).status().members.iter().map(|member| member.role).collect();
    assert_eq!(roles, [VoterRole::Voter; 3]);
    for round in 0..3 {
        let (master, node) = pool.master().await;
        assert_ne!(master, 3);
        pool.note(&node, &format!("round {round}")).await;
        drop(node);
        pool.kill(master).await;
        let (next, node) = pool.master().await;
        assert_ne!(next, 3);
        pool.note(&node, &format!("round {round} without {master}")).await;
        pool.restart(master).await;
        wait_note(&pool.node(master), &format!("round {round} without {master}")).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn entries_that_only_the_dead_master_and_the_quorum_server_had_are_not_lost() {
    the_master_dies_while_the_other_host_lags(TestPool::of(&[HOST, HOST, QUORUM]).await).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_hands_entries_over_although_the_pool_does_not_know_its_key_yet() {
    let pool = TestPool::without_key_of(3, &[HOST, HOST, QUORUM]).await;
    wait_until("signatures are needed", || pool.node(3).state().borrow().signed_entries.needed).await;
    // The quorum server looks at its key again after its attempt to tell it, which lasts 5 s.
    tokio::time::sleep(ev_pace::deadline(Duration::from_secs(6))).await;
    assert_eq!(pool.node(3).state().borrow().key_of(MemberId(3)), None);
    the_master_dies_while_the_other_host_lags(pool).await;
}

async fn the_master_dies_while_the_other_host_lags(mut pool: TestPool) {
    let (master, node) = pool.master().await;
    let other = 3 - master;
    pool.cut(other, master);
    pool.cut(other, 3);
    pool.note(&node, "only two have it").await;
    drop(node);
    pool.kill(master).await;
    pool.heal();
    let (next, node) = pool.master().await;
    assert_eq!(next, other);
    wait_note(&node, "only two have it").await;
    pool.note(&node, "and on").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_master_that_is_cut_off_stops_calling_itself_one() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (old, node) = pool.master().await;
    let other = 3 - old;
    assert_eq!(node.ensure_linearizable(patience()).await, Ok(()));
    pool.cut(old, other);
    pool.cut(old, 3);
    assert_eq!(
        node.ensure_linearizable(Duration::from_millis(300)).await,
        Err(ConfirmError::NoMajority),
        "nobody can confirm it"
    );
    let (new, _) = pool.master_where(|id| id != old).await;
    assert_eq!(new, other);
    wait_until("the old master gives up", || !node.is_leader()).await;
    pool.heal();
    wait_until("it follows", || node.leader().is_some_and(|leader| leader.member.0 != old)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_was_cut_off_unseats_nobody_when_it_returns() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    pool.cut(other, master);
    pool.cut(other, 3);
    let cut_off = pool.node(other);
    wait_until("it has lost the master", || cut_off.leader().is_none()).await;
    let its_term = cut_off.status().leadership.term;
    // Long enough for several elections if it held any.
    tokio::time::sleep(3 * detection()).await;
    assert_eq!(cut_off.status().leadership.term, its_term);
    let term = node.status().leadership.term;
    pool.heal();
    wait_until("it follows again", || cut_off.leader().is_some()).await;
    pool.note(&cut_off, "handed on again").await;
    assert_eq!(node.status().leadership.term, term);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_a_majority_nothing_is_committed_and_the_silent_are_named() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, _) = pool.master().await;
    let other = 3 - master;
    pool.kill(master).await;
    pool.kill(3).await;
    let node = pool.node(other);
    wait_until("the master's loss is seen", || node.leader().is_none()).await;
    let command = Command::AdminTokenAdd { hash: "lost".to_owned(), name: String::new(), rights: None };
    let error = node.propose(command, Duration::from_millis(500)).await.unwrap_err();
    let ProposeError::NoMaster { silence, .. } = &error else { panic!("{error}") };
    let mut expected = vec![format!("m{master}"), "m3".to_owned()];
    expected.sort();
    assert_eq!(silence.silent, expected);
    assert!(error.to_string().contains("of 3 voters these don't answer"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_time_without_a_master_does_not_include_a_members_own_time_as_master() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    tokio::time::sleep(Duration::from_secs(2)).await;
    let still_led = std::time::Instant::now();
    pool.note(&node, "led").await;
    pool.kill(3 - master).await;
    pool.kill(3).await;
    wait_until("the loss of the majority is seen", || node.leader().is_none()).await;
    assert!(node.leaderless_for() <= still_led.elapsed(), "{:?}", node.leaderless_for());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn two_hosts_alone_have_one_voter_and_survive_the_others_death() {
    let mut pool = TestPool::of(&[HOST, HOST]).await;
    let node = pool.node(1);
    let roles: Vec<_> = node.status().members.iter().map(|one| (one.at.member.0, one.role)).collect();
    assert_eq!(roles, [(1, VoterRole::Voter), (2, VoterRole::Learner)]);
    pool.kill(2).await;
    pool.note(&node, "alone").await;
    pool.restart(2).await;
    wait_note(&pool.node(2), "alone").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pool_master_of_two_that_goes_out_of_service_leaves_its_vote_to_the_other_host() {
    let mut pool = TestPool::of(&[HOST, HOST]).await;
    let (first, node) = pool.master().await;
    wait_state(&node, "the feature level of both hosts", |state| state.supports.len() == 2).await;
    let how = Leaving {
        purpose: Purpose::Maintenance,
        force: false,
        stay: false,
        system_stops: false,
        at_once: false,
        until: None,
    };
    let begin = MaintenanceChange::Begin { how, boot: uuid::Uuid::nil(), vms: BTreeMap::new() };
    for change in [begin, MaintenanceChange::Gone] {
        let outcome = node.propose(Command::Maintenance { host: MemberId(first), change }, patience()).await;
        assert!(matches!(outcome, Ok(Outcome::Job(_) | Outcome::Done)), "{outcome:?}");
    }
    pool.settle().await;
    let (_, second) = pool.master_where(|id| id != first).await;
    drop(node);
    pool.kill(first).await;
    pool.note(&second, "while the first one is switched off").await;
    pool.restart(first).await;
    wait_note(&pool.node(first), "while the first one is switched off").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_removed_member_is_out_and_told_so() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    let removed = node.propose(Command::MemberRemove { id: MemberId(other) }, patience()).await;
    removed.unwrap();
    pool.settle().await;
    let left: Vec<_> = node.status().members.iter().map(|one| one.at.member.0).collect();
    assert_eq!(left, if master == 1 { [1, 3] } else { [2, 3] });
    let client = PeerClient::new(&pool.members[&other].identity);
    let answer = client.call(pool.members[&master].address, None, PeerRequest::Standing, patience()).await.unwrap();
    assert_eq!(answer, PeerResponse::Removed);
    pool.kill(other).await;
    pool.note(&node, "without it").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_removed_while_it_was_away_learns_it_at_its_return() {
    removed_while_away(&[HOST, HOST, QUORUM]).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_without_a_vote_removed_while_it_was_away_learns_it_too() {
    removed_while_away(&[HOST, HOST]).await;
}

async fn removed_while_away(roles: &[Role]) {
    let mut pool = TestPool::of(roles).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    pool.kill(other).await;
    node.propose(Command::MemberRemove { id: MemberId(other) }, patience()).await.unwrap();
    pool.settle().await;
    pool.restart(other).await;
    let told = pool.node(other);
    tokio::time::timeout(patience(), told.removed()).await.expect("it hears of it");
    assert!(told.state().borrow().members.contains_key(&MemberId(other)), "not from its own log");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_that_moved_is_reached_at_its_new_address() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    pool.kill(other).await;
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    pool.members.get_mut(&other).unwrap().address = free;
    pool.restart(other).await;
    let mut member = node.state().borrow().members[&MemberId(other)].clone();
    member.peer = free;
    node.propose(Command::MemberUpdate { member: Box::new(member) }, patience()).await.unwrap();
    pool.settle().await;
    pool.note(&node, "moved").await;
    wait_note(&pool.node(other), "moved").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_with_a_new_port_tells_the_pool_master_which_can_not_reach_it() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    pool.kill(other).await;
    let free = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    pool.members.get_mut(&other).unwrap().address = free;
    pool.restart(other).await;
    let moved = pool.node(other);
    // For a moment after its start, the host still remembers the pool master.
    wait_until("it to hear no pool master", || moved.leader().is_none()).await;
    let mut member = moved.state().borrow().members[&MemberId(other)].clone();
    member.peer = free;
    moved.propose(Command::MemberUpdate { member: Box::new(member) }, patience()).await.unwrap();
    pool.settle().await;
    pool.note(&node, "moved").await;
    wait_note(&moved, "moved").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pool_with_an_isolation_address_continues_when_its_quorum_server_is_removed_while_a_host_is_away() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    wait_state(&node, "the feature level of all members", |state| state.supports.len() == 3).await;
    let isolation_address = Some(IpAddr::from([192, 0, 2, 200]));
    let settings = Settings { isolation_address, ..node.state().borrow().settings };
    assert_eq!(node.propose(Command::SettingsSet { settings }, patience()).await, Ok(Outcome::Done));
    let other = 3 - master;
    pool.kill(other).await;
    node.propose(Command::MemberRemove { id: MemberId(3) }, patience()).await.unwrap();
    pool.settle().await;
    pool.kill(3).await;
    pool.note(&node, "without the other two").await;

    pool.restart(other).await;
    let both_vote = async || {
        pool.settle().await;
        let members = node.status().members;
        members.len() == 2 && members.iter().all(|one| one.role == VoterRole::Voter)
    };
    wait_answer("both hosts to vote", both_vote).await;
}

const OLD: FeatureLevel = FeatureLevel::SUPPORTED;
const NEW: FeatureLevel = FeatureLevel(OLD.0 + 1);

/// Hand a command of a later release to the master, as the daemon of another host would.
async fn hand_on_newer(pool: &TestPool, from: u64, to: u64, command: &str) -> Result<PeerResponse, CallError> {
    let body = format!(r#"{{"needs": {NEW}, "command": {command}}}"#).into_bytes();
    let client = PeerClient::new(&pool.members[&from].identity);
    client.call(pool.members[&to].address, None, PeerRequest::Command { body }, patience()).await
}

fn note_of(text: &str) -> String {
    format!(r#"{{"EventAdd": {{"severity": "info", "object": "test", "text": "{text}"}}}}"#)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_downgraded_member_stops_at_a_newer_command_but_votes_and_continues_once_upgraded() {
    let mut pool = TestPool::with_programs(NEW, &[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let other = 3 - master;
    wait_state(&node, "the level of all members", |state| state.features_at(u64::MAX) == NEW).await;
    pool.kill(other).await;
    pool.supports = OLD;
    pool.restart(other).await;
    hand_on_newer(&pool, other, master, &note_of("newer")).await.unwrap();
    wait_note(&node, "newer").await;
    let old = pool.node(other);
    wait_until("the old program stops", || old.status().stopped.is_some()).await;
    let reason = old.status().stopped.unwrap();
    assert!(reason.contains("upgrade Evenkeel here") && reason.contains("VMs keep running"), "{reason}");

    // Without the quorum server each commit needs the vote of the old program.
    pool.kill(3).await;
    pool.note(&node, "with its vote").await;
    let knows = |text: &str| old.state().borrow().events.iter().any(|event| event.text == text);
    assert!(!knows("newer") && !knows("with its vote") && !old.is_up_to_date());

    drop(old);
    pool.kill(other).await;
    pool.supports = NEW;
    pool.restart(other).await;
    wait_note(&pool.node(other), "newer").await;
    wait_note(&pool.node(other), "with its vote").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_old_master_refuses_a_newer_command_and_says_who_must_be_upgraded() {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    for command in [note_of("newer").as_str(), r#"{"HandOver": {"epoch": 3}}"#] {
        let error = hand_on_newer(&pool, 3 - master, master, command).await.unwrap_err();
        assert!(matches!(error, CallError::Unsupported { .. }) && error.not_sent(), "{error}");
    }
    pool.note(&node, "the pool goes on").await;
    assert!(node.state().borrow().events.iter().all(|event| event.text != "newer"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_member_reports_its_feature_level_when_it_starts() {
    let mut pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    let (master, node) = pool.master().await;
    let level = |state: &PoolState, id: u64| state.supports.get(&MemberId(id)).map(|support| support.level);
    wait_state(&node, "the first level", |state| (1..=3).all(|id| level(state, id) == Some(OLD))).await;
    pool.supports = NEW;
    for upgraded in [3 - master, 3] {
        pool.kill(upgraded).await;
        pool.restart(upgraded).await;
        wait_state(&node, "the new level", |state| level(state, upgraded) == Some(NEW)).await;
    }
    assert_eq!(node.state().borrow().features_at(u64::MAX), OLD, "the master is not upgraded yet");
}
