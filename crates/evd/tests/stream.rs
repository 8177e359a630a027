//! The stream of any host begins with the whole pool, and each change follows within a second. A token gets only what it may see.

use std::time::Duration;

use ev_api::client::{Client, ClientError};
use ev_api::lines::Lines;
use ev_api::pool::{Role, TokenCreate};
use ev_api::routes::{CreateToken, CreateVm, DeleteVm, FollowPool, ListTokens, RevokeToken};
use ev_api::stream::{Line, Object, ObjectId, StreamFrom};

use crate::harness::{Host, patience, small_vm, timed, while_heard};

async fn follow(client: &Client, from: StreamFrom) -> Lines {
    client.follow_lines(FollowPool { from }).await.unwrap()
}

/// The first line for which `wanted` has something.
async fn until<T>(lines: &mut Lines, what: &str, mut wanted: impl FnMut(&Line) -> Option<T>) -> T {
    let search = async {
        loop {
            if let Some(found) = wanted(&lines.next().await.unwrap()) {
                return found;
            }
        }
    };
    tokio::time::timeout(patience(), search).await.unwrap_or_else(|_| panic!("in vain: {what}"))
}

fn vm_names(objects: &[Object]) -> Vec<&str> {
    objects
        .iter()
        .filter_map(|object| if let Object::Vm(vm) = object { Some(vm.name.as_str()) } else { None })
        .collect()
}

fn whole(line: &Line) -> Option<(String, Vec<Object>)> {
    if let Line::Whole { at, objects, .. } = line { Some((at.clone(), objects.clone())) } else { None }
}

fn new_vm(line: &Line) -> Option<(String, String)> {
    match line {
        Line::Change { at, object: Object::Vm(vm) } => Some((at.clone(), vm.name.clone())),
        _ => None,
    }
}

#[tokio::test]
async fn everything_comes_first_then_each_change_and_a_reader_that_returns_misses_none() {
    let host = Host::start(1);
    host.create_pool().await;
    let client = host.local();
    let mut lines = follow(&client, StreamFrom::default()).await;
    let (_, objects) = until(&mut lines, "everything", whole).await;
    assert!(objects.iter().any(|object| matches!(object, Object::Pool(pool) if pool.name == "office")));
    assert!(objects.iter().any(|object| matches!(object, Object::Host(host) if host.name == "host1")));

    let made = client.ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let ((at, name), took) = timed(until(&mut lines, "the new VM", new_vm)).await;
    assert_eq!(name, "db01");
    assert!(took < ev_pace::deadline(Duration::from_secs(1)), "{took:?}");
    until(&mut lines, "figures", |line| matches!(line, Line::Figures { vms, .. } if vms.len() == 1).then_some(()))
        .await;
    drop(lines);

    client.ask(DeleteVm { vm: "db01".to_owned() }).await.unwrap();
    let mut lines = follow(&client, StreamFrom { since: Some(at), ..StreamFrom::default() }).await;
    let (mut is_gone, mut is_told) = (false, false);
    until(&mut lines, "the end of the VM", |line| {
        assert!(!matches!(line, Line::Whole { .. }), "the changes are known");
        is_gone |= matches!(line, Line::Gone { id, .. } if *id == ObjectId::Vm(made.vm.uuid));
        is_told |= matches!(line, Line::Event { event, .. } if event.kind.as_deref() == Some("vm-deleted"));
        (is_gone && is_told).then_some(())
    })
    .await;
}

#[tokio::test]
async fn any_host_tells_and_goes_on_when_the_pool_master_dies() {
    let (mut a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let client = b.local();
    let mut lines = follow(&client, StreamFrom::default()).await;
    until(&mut lines, "everything", whole).await;
    while_heard(async || a.local().ask(CreateVm { new: small_vm("db01") }).await).await.unwrap();
    // If `b` did not know the pool master yet, it described the pool itself. Then the pool master's first line has the whole pool again, with the
    // new VM.
    let has_vm = |line: &Line| match line {
        Line::Whole { objects, .. } => (vm_names(objects) == ["db01"]).then_some(()),
        line => new_vm(line).map(drop),
    };
    until(&mut lines, "the new VM", has_vm).await;
    a.kill();
    let is_alone = |line: &Line| {
        let alert =
            |object: &Object| matches!(object, Object::Alert(alert) if alert.kind.as_deref() == Some("no-pool-master"));
        match line {
            Line::Whole { objects, .. } => objects.iter().any(alert).then_some(()),
            Line::Change { object, .. } => alert(object).then_some(()),
            _ => None,
        }
    };
    until(&mut lines, "that there is no pool master", is_alone).await;
}

#[tokio::test]
async fn a_token_is_told_of_its_vm_only_and_nothing_after_its_end() {
    let host = Host::start(1);
    host.create_pool().await;
    for name in ["db01", "web01"] {
        host.local().ask(CreateVm { new: small_vm(name) }).await.unwrap();
    }
    let token = TokenCreate {
        name: "shop".to_owned(),
        role: Some(Role::Viewer),
        vm: Some("web01".to_owned()),
        valid_s: Some(3_600),
        from: Vec::new(),
    };
    let token = host.local().ask(CreateToken { token }).await.unwrap();
    let mut lines = follow(&host.remote(&token.token), StreamFrom::default()).await;
    let (_, objects) = until(&mut lines, "everything", whole).await;
    assert_eq!(vm_names(&objects), ["web01"]);
    let text = format!("{objects:?}");
    assert!(!text.contains("db01") && text.contains("host1"), "{text}");
    let tokens = host.local().ask(ListTokens {}).await.unwrap();
    let id = tokens.into_iter().find(|token| token.name == "shop").unwrap().id;
    host.local().ask(RevokeToken { id }).await.unwrap();
    let end = async { while !matches!(lines.next().await, Err(ClientError::Broken(_))) {} };
    let (ended, took) = timed(tokio::time::timeout(patience(), end)).await;
    ended.expect("it ends");
    assert!(took < ev_pace::deadline(Duration::from_secs(5)), "{took:?}");
}

#[tokio::test]
async fn the_stream_of_a_pool_in_which_nothing_happens_is_never_silent_for_long() {
    let host = Host::start(1);
    host.create_pool().await;
    let mut lines = follow(&host.local(), StreamFrom::default()).await;
    until(&mut lines, "everything", whole).await;
    for _ in 0..3 {
        let is_sign_of_life = |line: &Line| matches!(line, Line::Beat { .. } | Line::Figures { .. }).then_some(());
        let ((), took) = timed(until(&mut lines, "a beat or figures", is_sign_of_life)).await;
        assert!(took < ev_pace::deadline(Duration::from_secs(3)), "{took:?}");
    }
}
