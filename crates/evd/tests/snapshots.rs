//! Tests that the pool refuses impossible requests about snapshots before it changes anything. Also tests that a
//! snapshot is taken although the pool master dies meanwhile. Scenarios with guests test the rest.

use std::pin::Pin;
use std::sync::{Arc, Mutex};

use ev_api::ErrorCode;
use ev_api::job::JobState;
use ev_api::routes::{CloneSnapshot, CreateVm, DeleteSnapshot, ListSnapshots, RevertToSnapshot, ShowJob, TakeSnapshot};
use ev_api::snapshot::{SnapshotClone, SnapshotTake, SnapshotsAsked};
use ev_core::ids::SnapshotId;
use ev_wire::am::{AmAnswer, AmCall};
use ev_wire::local::{LocalHandler, LocalServer};
use uuid::Uuid;

use crate::harness::{Host, eventually, is_code, refusal, small_vm};

#[tokio::test]
async fn a_snapshot_with_a_bad_name_or_on_an_unknown_host_is_refused() {
    let host = Host::start(1);
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("web01") }).await.unwrap();
    let take = async |vm: &str, how| host.local().ask(TakeSnapshot { vm: vm.to_owned(), how }).await;
    let named = |name: &str| SnapshotTake { name: Some(name.to_owned()), ..SnapshotTake::default() };
    is_code(&refusal(take("web01", named("../up")).await), ErrorCode::Invalid, "no valid name");
    is_code(&refusal(take("web02", named("before")).await), ErrorCode::NotFound, "ev vm-list");
    let elsewhere = SnapshotTake { host: Some("nowhere".to_owned()), ..named("before") };
    is_code(&refusal(take("web01", elsewhere).await), ErrorCode::NotFound, "ev host-list");
    let which = SnapshotsAsked { all: true };
    assert_eq!(host.local().ask(ListSnapshots { vm: "web01".to_owned(), which }).await.unwrap(), []);
}

#[tokio::test]
async fn an_unknown_snapshot_is_refused() {
    let host = Host::start(1);
    host.create_pool().await;
    let id = || Uuid::from_u128(7).to_string();
    let how = SnapshotClone { name: "test01".to_owned(), host: None };
    let refusals = [
        refusal(host.local().ask(DeleteSnapshot { id: id() }).await),
        refusal(host.local().ask(RevertToSnapshot { id: id() }).await),
        refusal(host.local().ask(CloneSnapshot { id: id(), how }).await),
    ];
    for error in refusals {
        is_code(&error, ErrorCode::NotFound, "ev snapshot-list");
    }
    is_code(&refusal(host.local().ask(DeleteSnapshot { id: "before".to_owned() }).await), ErrorCode::Invalid, "UUID");
}

/// The time that the Availability Manager below gives for its snapshot, in milliseconds since 1970.
const TAKEN_UNIX_MS: u64 = 5_000;

/// Stands for an Availability Manager that works on a snapshot when the pool master dies.
#[derive(Default)]
struct Manager {
    asked: Mutex<Vec<SnapshotId>>,
    deleted: Mutex<Vec<SnapshotId>>,
}

impl LocalHandler for Manager {
    fn call(&self, call: AmCall) -> Pin<Box<dyn Future<Output = AmAnswer> + Send + '_>> {
        Box::pin(async move {
            if let AmCall::SnapshotDelete { id } = call {
                self.deleted.lock().unwrap().push(id);
            }
            let AmCall::Snapshot { id, .. } = call else { return AmAnswer::Done };
            let number = {
                let mut asked = self.asked.lock().unwrap();
                asked.push(id);
                asked.len()
            };
            match number {
                1 => std::future::pending().await,
                2 => AmAnswer::Refused("another snapshot of this VM is being taken".to_owned()),
                _ => AmAnswer::Snapshot { unix_ms: TAKEN_UNIX_MS, not_quiesced: None },
            }
        })
    }
}

#[tokio::test]
async fn the_next_pool_master_takes_a_snapshot_again_and_deletes_the_unfinished_ones() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let vm = host.local().ask(CreateVm { new: small_vm("web01") }).await.unwrap().vm;
    let run = host.socket().with_file_name("vms").join(vm.uuid.to_string());
    eventually("the VM's folder", async || run.exists().then_some(())).await;
    let manager = Arc::new(Manager::default());
    let _server = LocalServer::start(&run.join("am.sock"), manager.clone()).unwrap();

    let how = SnapshotTake { name: Some("before".to_owned()), ..SnapshotTake::default() };
    let job = host.local().ask(TakeSnapshot { vm: "web01".to_owned(), how }).await.unwrap().job.unwrap();
    let is_asked = async || (!manager.asked.lock().unwrap().is_empty()).then_some(());
    eventually("the first attempt", is_asked).await;
    host.restart();

    let taken = async || {
        let which = SnapshotsAsked { all: true };
        let listed = host.local().ask(ListSnapshots { vm: "web01".to_owned(), which }).await.ok()?;
        let is_taken = |taken: jiff::Timestamp| taken.as_millisecond().unsigned_abs() == TAKEN_UNIX_MS;
        listed.into_iter().find(|snapshot| is_taken(snapshot.taken))
    };
    let snapshot = eventually("the snapshot", taken).await;
    let job = host.local().ask(ShowJob { job: job.to_string() }).await.unwrap();
    assert_eq!(job.state, JobState::UnderWay, "the host completes its copy: {job:?}");
    let asked = manager.asked.lock().unwrap().clone();
    assert_eq!(asked.last(), Some(&SnapshotId(snapshot.uuid)));
    let unfinished = &asked[..asked.len() - 1];
    let are_deleted = async || {
        let deleted = manager.deleted.lock().unwrap();
        unfinished.iter().all(|id| deleted.contains(id)).then_some(())
    };
    eventually("the unfinished copies to be deleted", are_deleted).await;
}
