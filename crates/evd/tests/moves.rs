//! Moves of VMs, as far as no guest is needed: what is refused before anything is changed, and how a move is cancelled.

use std::path::Path;

use ev_api::ErrorCode;
use ev_api::client::{Client, ClientError};
use ev_api::job::JobState;
use ev_api::routes::{CancelMove, ChangePower, CreateVm, MoveVm, ShowJob, ShowVm, SwitchVm};
use ev_api::vm::{DesiredChange, DesiredState, Done, PowerState, SwitchTo, VmCreate, VmMove, VmView};

use crate::harness::{Host, eventually, is_code, refusal, small_vm, while_heard};

async fn move_to(client: &Client, host: &str, restart: bool) -> Result<Done, ClientError> {
    let how = VmMove { host: Some(host.to_owned()), restart };
    while_heard(async || client.ask(MoveVm { vm: "db01".to_owned(), how: how.clone() }).await).await
}

async fn cancel(client: &Client) -> Result<Done, ClientError> {
    while_heard(async || client.ask(CancelMove { vm: "db01".to_owned() }).await).await
}

async fn show(client: &Client) -> VmView {
    client.ask(ShowVm { vm: "db01".to_owned() }).await.unwrap()
}

#[tokio::test]
async fn a_move_is_refused_with_what_to_do_and_one_that_was_begun_can_be_cancelled() {
    // Without its library, the second host can't follow a guest's memory.
    let folder = tempfile::tempdir().unwrap();
    let evd = folder.path().join("evd");
    std::fs::copy(env!("CARGO_BIN_EXE_evd"), &evd).unwrap();
    assert!(!Path::new("/usr/lib/evenkeel/libev_ramtrack.so").exists(), "installed here: the library would be found");
    let (a, b) = (Host::start(1), Host::start_as(2, &evd, ""));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let client = a.local();
    let new = VmCreate { disks: Vec::new(), host: Some("host1".to_owned()), ..small_vm("db01") };
    client.ask(CreateVm { new }).await.unwrap();
    is_code(&refusal(move_to(&client, "host2", false).await), ErrorCode::Refused, "db01 is off");
    is_code(&refusal(cancel(&client).await), ErrorCode::Refused, "db01 is not moving");

    let change = DesiredChange { desired: DesiredState::Running };
    client.ask(ChangePower { vm: "db01".to_owned(), change }).await.unwrap();
    // Availability Managers do not run in this test, so nobody hears of the guest.
    eventually("the start", async || (show(&client).await.power == PowerState::Unknown).then_some(())).await;
    is_code(&refusal(move_to(&client, "host9", false).await), ErrorCode::NotFound, "ev host-list");
    let there = move_to(&client, "host1", false).await.unwrap();
    assert_eq!((there.notes, there.job), (vec!["db01 is on host1 already".to_owned()], None));
    let refused = eventually("the second host to have tried it", async || {
        let refused = refusal(move_to(&client, "host2", false).await);
        refused.message.contains("host2 can't track changes of a guest's memory").then_some(refused)
    })
    .await;
    is_code(&refused, ErrorCode::Refused, "ev vm-move db01 --to host2 --restart");
    assert_eq!(show(&client).await.moving_to, None);

    let begun = move_to(&client, "host2", true).await.unwrap();
    assert_eq!(show(&client).await.moving_to.as_deref(), Some("host2"));
    assert_eq!(move_to(&client, "host2", true).await.unwrap().job, begun.job, "the same request again");
    cancel(&client).await.unwrap();
    let view = show(&client).await;
    assert_eq!((view.moving_to, view.hosts, view.level), (None, vec!["host1".to_owned()], 0));
    let number = begun.job.unwrap().to_string();
    let job = eventually("the job's end", async || {
        let job = client.ask(ShowJob { job: number.clone() }).await.ok()?;
        job.ended.is_some().then_some(job)
    })
    .await;
    assert_eq!(job.state, JobState::Failed);
    assert!(job.message.ends_with("it stays on host1"), "{job:?}");
}

#[tokio::test]
async fn a_switch_to_the_host_that_a_vm_is_on_does_nothing() {
    let host = Host::start(1);
    host.create_pool().await;
    let client = host.local();
    client.ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let switch = |to: Option<&str>| SwitchVm { vm: "db01".to_owned(), to: SwitchTo { host: to.map(str::to_owned) } };
    let done = client.ask(switch(Some("host1"))).await.unwrap();
    assert_eq!((done.notes, done.job), (vec!["db01 is on host1 already".to_owned()], None));
    is_code(&refusal(client.ask(switch(None)).await), ErrorCode::Refused, "ev vm-move");
}
