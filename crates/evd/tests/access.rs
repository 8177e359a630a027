//! A token allows what its role allows, and a token for one VM or for a label shows no other VM.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_api::ErrorCode;
use ev_api::client::{Client, empty_body};
use ev_api::event::EventsSince;
use ev_api::hardware::VmChange;
use ev_api::history::HistoryPart;
use ev_api::lines::Lines;
use ev_api::pool::{Role, SettingsView, TokenCreate};
use ev_api::route::{About, Route, Row};
use ev_api::routes::{
    ALL, ChangePower, ChangeSettings, ChangeVm, CreateToken, CreateVm, DeleteVm, FollowPool, ListAlerts, ListDisks,
    ListEvents, ListHosts, ListJobs, ListTokens, ListVms, ShowHistory, ShowPool, ShowSettings, ShowVm,
};
use ev_api::stream::{self, Line, StreamFrom};
use ev_api::vm::{DesiredChange, DesiredState, VmCreate};
use ev_core::access::{Caller, Grant, Object, Scope, may};
use ev_core::ids::VmId;

use crate::harness::{Host, curl, eventually, is_code, patience, refusal, small_vm, url, while_heard};

async fn client(host: &Host, role: Role, vm: Option<&str>) -> Client {
    let token = TokenCreate { role: Some(role), vm: vm.map(str::to_owned), ..TokenCreate::default() };
    host.remote(&host.local().ask(CreateToken { token }).await.unwrap().token)
}

fn show(vm: &str) -> ShowVm {
    ShowVm { vm: vm.to_owned() }
}

fn shut_down(vm: &str) -> ChangePower {
    ChangePower { vm: vm.to_owned(), change: DesiredChange { desired: DesiredState::Shutdown } }
}

#[tokio::test]
async fn each_role_does_what_it_is_for_and_no_more() {
    let host = Host::start(1);
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("shop") }).await.unwrap();
    let viewer = client(&host, Role::Viewer, None).await;
    viewer.ask(show("shop")).await.unwrap();
    is_code(&refusal(viewer.ask(shut_down("shop")).await), ErrorCode::Forbidden, "the role operator");
    let operator = client(&host, Role::Operator, None).await;
    operator.ask(shut_down("shop")).await.unwrap();
    let delete = || DeleteVm { vm: "shop".to_owned() };
    is_code(&refusal(operator.ask(delete()).await), ErrorCode::Forbidden, "the role administrator");
    let change = || ChangeSettings { change: SettingsView { sync_at_once: Some(2), ..SettingsView::default() } };
    is_code(&refusal(operator.ask(change()).await), ErrorCode::Forbidden, "the role administrator");
    let administrator = client(&host, Role::Administrator, None).await;
    administrator.ask(change()).await.unwrap();
    administrator.ask(delete()).await.unwrap();
}

/// Sends a request without a body, and returns the HTTP status of the answer. `page`: the web page that the request
/// names as its sender.
async fn status(client: &Client, row: &Row, key: &str, page: Option<&str>) -> u16 {
    let request = || {
        // Only hosts can speak for somebody else.
        let request = hyper::Request::builder().header("evenkeel-for", "127.0.0.1");
        let request = request.method(row.verb.method()).uri(row.path_of(key));
        let request = if let Some(page) = page { request.header("origin", page) } else { request };
        Ok(request.body(empty_body()).unwrap())
    };
    client.follow(request).await.unwrap().status().as_u16()
}

/// Sends all requests about a VM that this caller has no right to make, and returns their number.
async fn refused(
    client: &Client,
    caller: &Caller,
    (vm, id, labels): &(&str, VmId, BTreeSet<String>),
    page: Option<&str>,
) -> usize {
    let is_known = async || (status(client, &ListVms::ROW, "", page).await == 200).then_some(());
    eventually("the host to know the token", is_known).await;
    let mut count = 0;
    for route in ALL {
        let row = &route.row;
        let object = match row.about {
            About::Pool => Object::Pool,
            About::Vm => Object::Vm(*id, labels),
            About::Part => Object::Part,
        };
        if may(caller, row.action, object).is_err() {
            let name = row.name;
            assert_eq!(status(client, row, vm, page).await, 403, "{name} by {caller:?}");
            count += 1;
        }
    }
    count
}

/// `docs/user/rights.md` has the same table for people.
#[tokio::test]
async fn each_request_that_a_role_does_not_allow_is_refused_by_every_host() {
    let (a, b) = (Host::start(1), Host::start(2));
    a.create_pool().await;
    b.join(&a.token().await).await.unwrap();
    let make = async |name: &str| {
        let made = while_heard(async || a.local().ask(CreateVm { new: small_vm(name) }).await).await.unwrap();
        VmId(made.vm.uuid)
    };
    let (shop, secret) = (make("shop").await, make("secret").await);
    let page = format!("https://{}:7411", b.address);
    a.local().ask(label("shop", &["sales"])).await.unwrap();
    let (own, other) = (("shop", shop, BTreeSet::from(["sales".to_owned()])), ("secret", secret, BTreeSet::new()));
    let of_pool = [Role::Viewer, Role::Operator, Role::Administrator].map(|role| (role, Scope::Pool, None, &own));
    let mut cases = Vec::from(of_pool);
    for role in [Role::Viewer, Role::Operator] {
        for (on, text) in [(Scope::Vm(shop), "shop"), (Scope::Label("sales".to_owned()), "label=sales")] {
            cases.extend([&own, &other].map(|vm| (role, on.clone(), Some(text.to_owned()), vm)));
        }
    }
    for (role, on, only, vm) in cases {
        let caller = Caller::Token(Grant { role: role.into(), on });
        let token = TokenCreate { role: Some(role), vm: only, ..TokenCreate::default() };
        let token = a.local().ask(CreateToken { token }).await.unwrap().token;
        let (master, other) = (a.remote(&token), b.remote(&token));
        let count = refused(&master, &caller, vm, None).await;
        assert!(count > 0, "{caller:?} may do everything");
        // A host that is not pool master passes requests of pages on.
        assert_eq!(refused(&other, &caller, vm, Some(&page)).await, count);
    }
}

#[tokio::test]
async fn a_token_for_one_vm_shows_nothing_of_the_others() {
    let host = Host::start(1);
    host.create_pool().await;
    for name in ["shop", "secret"] {
        host.local().ask(CreateVm { new: small_vm(name) }).await.unwrap();
    }
    let shop = client(&host, Role::Operator, Some("shop")).await;
    shop.ask(shut_down("shop")).await.unwrap();
    for nobodys in ["secret", "nothing"] {
        let (seen, ordered) = (shop.ask(show(nobodys)).await, shop.ask(shut_down(nobodys)).await);
        is_code(&refusal(seen), ErrorCode::Forbidden, "the role viewer");
        is_code(&refusal(ordered), ErrorCode::Forbidden, "the role operator");
    }
    is_code(&refusal(shop.ask(ShowSettings {}).await), ErrorCode::Forbidden, "the role viewer");
    let text = lists(&shop).await;
    assert!(text.contains("shop") && !text.contains("secret"), "{text}");
}

/// All that a caller can list.
async fn lists(client: &Client) -> String {
    format!(
        "{:?} {:?} {:?} {:?} {:?} {:?} {:?}",
        client.ask(ListVms {}).await.unwrap(),
        client.ask(ListDisks {}).await.unwrap(),
        client.ask(ListEvents { since: EventsSince::default() }).await.unwrap(),
        client.ask(ListAlerts {}).await.unwrap(),
        client.ask(ListJobs {}).await.unwrap(),
        client.ask(ListHosts {}).await.unwrap(),
        client.ask(ShowPool {}).await.unwrap(),
    )
}

fn label(vm: &str, labels: &[&str]) -> ChangeVm {
    let labels = labels.iter().map(|label| (*label).to_owned()).collect();
    ChangeVm { vm: vm.to_owned(), change: VmChange { labels: Some(labels), ..VmChange::default() } }
}

/// Waits until the stream sends the whole pool again and shows exactly these VMs. Returns all objects as text.
async fn whole_with(lines: &mut Lines, vms: &[&str]) -> String {
    let name = |object: &stream::Object| if let stream::Object::Vm(vm) = object { Some(vm.name.clone()) } else { None };
    let search = async {
        loop {
            let Line::Whole { objects, .. } = lines.next().await.unwrap() else { continue };
            if objects.iter().filter_map(name).collect::<Vec<_>>() == vms {
                return format!("{objects:?}");
            }
        }
    };
    tokio::time::timeout(patience(), search).await.unwrap_or_else(|_| panic!("the stream never shows only {vms:?}"))
}

#[tokio::test]
async fn a_role_for_a_label_shows_a_vm_only_while_it_has_the_label_also_in_an_open_stream() {
    let host = Host::start(1);
    host.create_pool().await;
    for name in ["shop", "secret"] {
        host.local().ask(CreateVm { new: small_vm(name) }).await.unwrap();
        host.local().ask(shut_down(name)).await.unwrap();
    }
    let token = TokenCreate { role: Some(Role::Operator), vm: Some("label=web".to_owned()), ..TokenCreate::default() };
    let client = host.remote(&host.local().ask(CreateToken { token }).await.unwrap().token);
    let history = || ShowHistory { vm: "shop".to_owned(), part: HistoryPart { last_s: 60, step_s: 0 } };
    let mut lines = client.follow_lines(FollowPool { from: StreamFrom::default() }).await.unwrap();
    whole_with(&mut lines, &[]).await;

    host.local().ask(label("shop", &["web", "old"])).await.unwrap();
    let told = whole_with(&mut lines, &["shop"]).await;
    assert!(
        told.contains("JobView") && !told.contains("secret"),
        "the stream must also show the unchanged job of the VM: {told}"
    );
    let listed = lists(&client).await;
    assert!(listed.contains("shop") && listed.contains("JobView") && !listed.contains("secret"), "{listed}");
    client.ask(history()).await.unwrap();
    client.ask(shut_down("shop")).await.unwrap();

    host.local().ask(label("shop", &["old"])).await.unwrap();
    let told = whole_with(&mut lines, &[]).await;
    let listed = lists(&client).await;
    assert!(!told.contains("shop") && !listed.contains("shop"), "{told} {listed}");
    is_code(&refusal(client.ask(history()).await), ErrorCode::Forbidden, "the role viewer");
    is_code(&refusal(client.ask(shut_down("shop")).await), ErrorCode::Forbidden, "the role operator");
}

#[tokio::test]
async fn a_caller_who_can_not_give_roles_can_not_give_labels_to_vms() {
    let host = Host::start(1);
    host.create_pool().await;
    host.local().ask(CreateVm { new: small_vm("shop") }).await.unwrap();
    let administrator = client(&host, Role::Administrator, None).await;
    is_code(&refusal(administrator.ask(label("shop", &["web"])).await), ErrorCode::Forbidden, "a token is not enough");
    let new = || VmCreate { labels: vec!["web".to_owned()], ..small_vm("shop2") };
    is_code(&refusal(administrator.ask(CreateVm { new: new() }).await), ErrorCode::Forbidden, "a token is not enough");
    assert_eq!(
        host.local().ask(CreateVm { new: new() }).await.unwrap().vm.labels,
        ["web"],
        "the refused request must not have left a VM"
    );
    is_code(&refusal(host.local().ask(label("shop", &["two words"])).await), ErrorCode::Invalid, "no valid name");
}

#[tokio::test]
async fn a_token_ends_at_its_time() {
    let host = Host::start(1);
    let created = host.create_pool().await;
    let days = (created.token_expires - jiff::Timestamp::now()).as_secs_f64() / 86_400.0;
    assert!((89.0..=90.0).contains(&days), "{days}");
    let token = TokenCreate { valid_s: Some(2), ..TokenCreate::default() };
    let short = host.remote(&host.local().ask(CreateToken { token }).await.unwrap().token);
    eventually("the end of the token", async || {
        tokio::time::sleep(Duration::from_millis(200)).await;
        short.ask(ListVms {}).await.err()
    })
    .await;
    is_code(&refusal(short.ask(ListVms {}).await), ErrorCode::Unauthorized, "has ended");
    let tokens = host.local().ask(ListTokens {}).await.unwrap();
    assert_eq!(tokens.len(), 1, "one that has ended is not listed: {tokens:?}");
    let alerts = host.local().ask(ListAlerts {}).await.unwrap();
    assert!(!alerts.iter().any(|alert| alert.message.contains("token")), "{alerts:?}");
    for (token, field) in [
        (TokenCreate { valid_s: Some(0), ..TokenCreate::default() }, "valid_s"),
        (TokenCreate { vm: Some("shop".to_owned()), ..TokenCreate::default() }, "role"),
    ] {
        let refused = refusal(host.local().ask(CreateToken { token }).await);
        assert_eq!((refused.error, refused.field.as_deref()), (ErrorCode::Invalid, Some(field)), "{refused:?}");
    }
}

#[tokio::test]
async fn curl_with_a_token_creates_shows_and_deletes_a_vm() {
    let host = Host::start(1);
    host.create_pool().await;
    let token = host.local().ask(CreateToken { token: TokenCreate::default() }).await.unwrap().token;
    let authorization = format!("authorization: Bearer {token}");
    let ask = async |path: &str, more: &[&str]| {
        curl(&[&["--insecure", "--header", &authorization, &url(&host, path)], more].concat()).await
    };
    let made = ask("/v1/vms", &["--json", &serde_json::to_string(&small_vm("shop")).unwrap()]).await;
    assert!(ask("/v1/vms/shop", &[]).await.contains(r#""name":"shop""#), "{made}");
    let deleted = ask("/v1/vms/shop", &["--request", "DELETE"]).await;
    assert!(host.local().ask(ListVms {}).await.unwrap().is_empty(), "{deleted}");
}
