//! Somebody controls the quorum server: he has its key, the whole log, and the right to vote. He can't change the pool.

use ev_core::pool::PoolState;
use ev_wire::identity::Role;
use ev_wire::peer::{PeerRequest, PeerResponse, RaftKind};
use ev_wire::transport::PeerClient;
use serde_json::{Value, json};

use crate::support::{TestPool, patience, wait_note, wait_state, wait_until};

const HOST: Role = Role::Host;
const QUORUM: Role = Role::Quorum;
/// The quorum server's number.
const STOLEN: u64 = 3;

/// Speaks with the quorum server's key.
struct Thief<'a> {
    pool: &'a TestPool,
    /// The term in which it claims to lead.
    term: u64,
}

impl Thief<'_> {
    async fn ask(&self, host: u64, request: PeerRequest) -> PeerResponse {
        let client = PeerClient::new(&self.pool.members[&STOLEN].identity);
        client.call(self.pool.members[&host].address, None, request, patience()).await.unwrap()
    }

    async fn send(&self, host: u64, kind: RaftKind, message: Value) -> PeerResponse {
        self.ask(host, PeerRequest::Raft { kind, body: serde_json::to_vec(&message).unwrap() }).await
    }

    fn vote_of(&self, leader: u64) -> Value {
        json!({"leader_id": {"term": self.term, "node_id": leader}, "committed": true})
    }

    /// Where a host's log ends.
    async fn end_of_log(&self, host: u64) -> (u64, Value) {
        let PeerResponse::Standing(standing) = self.ask(host, PeerRequest::Standing).await else { panic!("no answer") };
        let last = standing.last_log.unwrap();
        (last.index, json!({"leader_id": {"term": last.term, "node_id": last.leader}, "index": last.index}))
    }

    /// Writes entries behind the last one of a host's log, and says that they are committed. `writer` leads then.
    async fn write(&self, host: u64, writer: (u64, u64), entries: &[Value]) -> PeerResponse {
        let (end, last) = self.end_of_log(host).await;
        let id = |index: u64| json!({"leader_id": {"term": writer.0, "node_id": writer.1}, "index": index});
        let entries: Vec<Value> =
            (end + 1..).zip(entries).map(|(index, payload)| json!({"log_id": id(index), "payload": payload})).collect();
        let commit = entries.last().unwrap()["log_id"].clone();
        let message =
            json!({"vote": self.vote_of(STOLEN), "prev_log_id": last, "entries": entries, "leader_commit": commit});
        self.send(host, RaftKind::Append, message).await
    }
}

/// A command that leaves a trace, as an entry's content.
fn note(text: &str, signed: Option<&Value>) -> Value {
    let command = json!({"EventAdd": {"severity": "info", "object": "test", "text": text}});
    json!({"Normal": {"if_term": null, "needs": 1, "stamped": {"unix_ms": 5, "command": command}, "signed": signed}})
}

fn has_note(state: &PoolState, text: &str) -> usize {
    state.events.iter().filter(|event| event.text == text).count()
}

async fn pool_that_knows_its_hosts() -> TestPool {
    let pool = TestPool::of(&[HOST, HOST, QUORUM]).await;
    for member in 1..=3 {
        wait_state(&pool.node(member), "the keys of all hosts", |state| state.signed_entries.needed).await;
    }
    pool
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_a_quorum_server_writes_into_the_log_changes_nothing_and_people_hear_of_it() {
    let mut pool = pool_that_knows_its_hosts().await;
    let (master, node) = pool.master().await;
    pool.note(&node, "an old command").await;
    let term = node.leadership().borrow().term;
    // The real program is gone; the thief has its key and its log.
    wait_note(&pool.node(STOLEN), "an old command").await;
    pool.kill(STOLEN).await;
    let host = 3 - master;
    wait_note(&pool.node(host), "an old command").await;
    let old = entry_of_log(&pool.dir(STOLEN), "an old command");

    let thief = Thief { pool: &pool, term: term + 50 };
    let (own, of_master) = ((term + 50, STOLEN), (term, master));
    let forged = [note("forged", None), note("forged", Some(&old["Normal"]["signed"])), old.clone()];
    // First in the name of the host that was pool master.
    for (writer, entries) in [(of_master, &[old, note("forged", None)][..]), (own, &forged[..])] {
        let taken = thief.write(host, writer, entries).await;
        assert!(matches!(taken, PeerResponse::Raft { .. }), "consensus follows any leader: {taken:?}");
    }
    wait_state(&pool.node(host), "a warning", |state| {
        state.events.iter().any(|event| event.text.contains("Somebody else may control"))
    })
    .await;
    for member in 1..=2 {
        pool.note(&pool.node(member), &format!("still works for {member}")).await;
        wait_note(&pool.node(member), &format!("still works for {member}")).await;
        let state = pool.node(member).state().borrow().clone();
        assert_eq!(has_note(&state, "forged"), 0);
        assert_eq!(has_note(&state, "an old command"), 1, "it was not carried out again");
    }
}

/// The content of an entry, from the database of a member that does not run.
fn entry_of_log(dir: &std::path::Path, text: &str) -> Value {
    use redb::{ReadableDatabase, ReadableTable};
    let database = redb::Database::open(dir.join("raft.redb")).unwrap();
    let log = redb::TableDefinition::<u64, &[u8]>::new("log");
    let table = database.begin_read().unwrap().open_table(log).unwrap();
    let entries = table.iter().unwrap().map(|entry| serde_json::from_slice::<Value>(entry.unwrap().1.value()).unwrap());
    let found = entries.into_iter().find(|entry| entry.to_string().contains(text));
    found.expect("the entry is there")["payload"].clone()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nobody_sends_messages_of_another_leader() {
    let pool = pool_that_knows_its_hosts().await;
    let (master, node) = pool.master().await;
    let thief = Thief { pool: &pool, term: node.leadership().borrow().term + 50 };
    let (_, last) = thief.end_of_log(3 - master).await;
    let message = json!({"vote": thief.vote_of(master), "prev_log_id": last, "entries": [], "leader_commit": last});
    let answer = thief.send(3 - master, RaftKind::Append, message).await;
    assert!(matches!(&answer, PeerResponse::Failed(why) if why.contains("another member as its sender")), "{answer:?}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_takes_a_snapshot_from_a_quorum_server_only_if_another_host_has_signed_it() {
    let mut pool = pool_that_knows_its_hosts().await;
    let (master, node) = pool.master().await;
    let behind = 3 - master;
    pool.kill(behind).await;
    for count in 0..1_100 {
        pool.note(&node, &format!("n{count}")).await;
    }
    wait_note(&pool.node(STOLEN), "n1099").await;
    let is_signed = || {
        let status = pool.node(STOLEN).status();
        status.snapshot.is_some_and(|index| index >= 1_000) && status.snapshot_is_signed
    };
    wait_until("a signed snapshot", is_signed).await;
    drop(node);
    pool.kill(master).await;
    pool.restart(behind).await;
    // Only the quorum server has the newest state. It leads until the host has everything.
    let (now, node) = pool.master().await;
    assert_eq!(now, behind);
    wait_note(&node, "n1099").await;
    assert!(node.status().snapshot.is_some_and(|index| index >= 1_000), "it came by snapshot");

    let mut state = serde_json::to_value(&**node.state().borrow()).unwrap();
    state["pool"]["name"] = json!("forged");
    let term = node.leadership().borrow().term + 50;
    let thief = Thief { pool: &pool, term };
    let last = json!({"leader_id": {"term": term, "node_id": STOLEN}, "index": 5_000});
    let voters = json!({"log_id": last, "membership": {"configs": [[STOLEN]], "nodes": {"3": {"addr": ""}}}});
    let meta = json!({"last_log_id": last, "last_membership": voters, "snapshot_id": "forged"});
    let data = serde_json::to_vec(&json!({"version": 1, "needs": 1, "state": state})).unwrap();
    let message = json!({"vote": thief.vote_of(STOLEN), "meta": meta, "offset": 0, "data": data, "done": true});
    let answer = thief.send(behind, RaftKind::InstallSnapshot, message).await;
    assert!(matches!(&answer, PeerResponse::Failed(why) if why.contains("has signed")), "{answer:?}");
    assert_eq!(node.state().borrow().pool.as_ref().unwrap().name, "test");
    pool.note(&pool.master().await.1, "still works").await;
}
