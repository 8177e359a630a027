//! The console of one pool shows another one. Both are real, and only what the other pool allows goes through.

use ev_api::ErrorCode;
use ev_api::audit::AuditView;
use ev_api::client::ClientError;
use ev_api::other_pool::{OtherPoolSet, OtherPoolView};
use ev_api::pool::{Role, SettingsView};
use ev_api::routes::{
    AcceptInvitation, ChangePower, ChangeSettings, CreateVm, InviteUser, ListOtherPools, ListUsers, RemoveOtherPool,
    SetOtherPool, SetUser, ShowPool,
};
use ev_api::token::InvitationText;
use ev_api::user::{InvitationAccept, RoleOn, SignedIn, UserSet};
use ev_api::vm::{DesiredChange, DesiredState, Done};
use serde_json::{Value, json};

use crate::harness::{Host, audit_with, curl, eventually, is_code, refusal, small_vm, url};

const PASSWORD: &str = "lamp orbit seven mustard";

/// A pool named `plant` with the VM `db01`, and with the administrator Ben.
async fn plant() -> Host {
    let plant = Host::start(2);
    plant.create_pool_named("plant").await;
    plant.local().ask(CreateVm { new: small_vm("db01") }).await.unwrap();
    let (name, roles) = ("ben".to_owned(), vec![RoleOn { role: Role::Administrator, vm: None }]);
    plant.local().ask(SetUser { name: name.clone(), how: UserSet { roles } }).await.unwrap();
    let invitation = plant.local().ask(InviteUser { name }).await.unwrap().invitation;
    let secret = invitation.parse::<InvitationText>().unwrap().secret;
    let how = InvitationAccept { secret, password: PASSWORD.to_owned(), code: None };
    plant.local().ask(AcceptInvitation { how }).await.unwrap();
    plant
}

async fn fingerprint(host: &Host) -> String {
    host.local().ask(ShowPool {}).await.unwrap().fingerprint
}

async fn enter(office: &Host, plant: &Host, fingerprint: String) -> Result<Done, ClientError> {
    let how = OtherPoolSet { addresses: vec![(plant.address, 7411).into()], fingerprint };
    office.local().ask(SetOtherPool { pool: "plant".to_owned(), how }).await
}

/// The page of a host of the pool `office`, which has a token there.
struct Page<'a> {
    office: &'a Host,
    token: String,
    /// For the other pool.
    other_token: String,
}

impl Page<'_> {
    /// Status and answer of a request.
    async fn ask(&self, method: &str, path: &str, body: &Value) -> (u16, String) {
        let tokens =
            [format!("authorization: Bearer {}", self.token), format!("evenkeel-other-token: {}", self.other_token)];
        let (address, body) = (url(self.office, path), body.to_string());
        let mut arguments = vec!["--insecure", "--request", method, "--header", &tokens[0], "--header", &tokens[1]];
        if method != "GET" {
            arguments.extend(["--header", "content-type: application/json", "--data", &body]);
        }
        arguments.push(&address);
        let said = curl(&arguments).await;
        let status = said.split(' ').nth(1).and_then(|status| status.parse().ok()).unwrap_or_default();
        (status, said.split_once("\r\n\r\n").map_or_else(|| said.clone(), |(_, answer)| answer.to_owned()))
    }

    async fn look(&self, path: &str) -> (u16, String) {
        self.ask("GET", path, &Value::Null).await
    }
}

fn shut_down() -> DesiredChange {
    DesiredChange { desired: DesiredState::Shutdown }
}

#[tokio::test]
async fn another_pool_is_looked_at_through_the_console_and_changed_only_if_it_trusts_that_console() {
    let (office, plant) = (Host::start(1), plant().await);
    let token = office.create_pool().await.token;
    enter(&office, &plant, fingerprint(&plant).await).await.unwrap();
    let mut page = Page { office: &office, token, other_token: String::new() };

    assert_eq!(page.look("/v1/pools/plant/v1/vms").await.0, 401, "nobody has signed in there");
    let who = json!({ "user": "ben", "password": PASSWORD });
    let (status, signed_in) = page.ask("POST", "/v1/pools/plant/v1/sign-in", &who).await;
    assert_eq!(status, 200, "{signed_in}");
    page.other_token = serde_json::from_str::<SignedIn>(&signed_in).unwrap().token;
    let (status, vms) = page.look("/v1/pools/plant/v1/vms").await;
    assert!(status == 200 && vms.contains("db01"), "{vms}");
    let users = plant.local().ask(ListUsers {}).await.unwrap();
    assert!(users[0].sessions.iter().any(|session| session.from.ends_with(" through office")), "{users:?}");

    let desired = "/v1/pools/plant/v1/vms/db01/desired";
    let (status, refused) = page.ask("PUT", desired, &json!(shut_down())).await;
    assert!(status == 403 && refused.contains("--trust-console-of"), "{refused}");
    // Nor can a host of the pool `office` that has kept the session, and does not say where it began.
    let kept = plant.remote(&page.other_token);
    let change = || ChangePower { vm: "db01".to_owned(), change: shut_down() };
    is_code(&refusal(kept.ask(change()).await), ErrorCode::Forbidden, "console of another pool");

    let trust = SettingsView { trusted_consoles: Some(vec!["office".to_owned()]), ..SettingsView::default() };
    plant.local().ask(ChangeSettings { change: trust }).await.unwrap();
    let (status, answer) = page.ask("PUT", desired, &json!(shut_down())).await;
    assert_eq!(status, 200, "{answer}");
    let (status, refused) = page.ask("POST", "/v1/pools/plant/v1/tokens/api", &json!({})).await;
    assert_eq!(status, 403, "a token would outlast the session: {refused}");
    let (status, refused) =
        page.ask("POST", "/v1/pools/plant/v1/second-factor", &json!({ "password": PASSWORD })).await;
    assert_eq!(status, 403, "the hosts between would know its secret: {refused}");
    for action in ["SignInUser", "ChangePower"] {
        let is_it = |one: &AuditView| one.by == "ben through office" && one.action == action;
        audit_with(&plant, is_it).await;
    }
}

#[tokio::test]
async fn a_host_passes_on_only_requests_of_its_users_to_the_api_of_pools_that_were_entered() {
    let (office, plant) = (Host::start(1), plant().await);
    let token = office.create_pool().await.token;
    enter(&office, &plant, fingerprint(&plant).await).await.unwrap();
    let page = Page { office: &office, token, other_token: String::new() };
    assert_eq!(page.look("/v1/pools/plant/v1/version").await.0, 200);
    for (path, status) in [("/v1/pools/plant/metrics", 404), ("/v1/pools/lab/v1/version", 404)] {
        assert_eq!(page.look(path).await.0, status, "{path}");
    }
    let stranger = Page { token: String::new(), other_token: String::new(), office: &office };
    assert_eq!(stranger.look("/v1/pools/plant/v1/version").await.0, 401);

    // Pools that show each other do not pass a request back and forth.
    let how = OtherPoolSet { addresses: vec![(office.address, 7411).into()], fingerprint: fingerprint(&office).await };
    plant.local().ask(SetOtherPool { pool: "office".to_owned(), how }).await.unwrap();
    let who = json!({ "user": "ben", "password": PASSWORD });
    let (_, signed_in) = page.ask("POST", "/v1/pools/plant/v1/sign-in", &who).await;
    let other_token = serde_json::from_str::<SignedIn>(&signed_in).unwrap().token;
    let page = Page { other_token, ..page };
    let (status, refused) = page.look("/v1/pools/plant/v1/pools/office/v1/version").await;
    assert!(status == 403 && refused.contains("not passed on again"), "{refused}");
}

#[tokio::test]
async fn a_wrong_fingerprint_is_refused_and_a_silent_pool_stays_with_the_time_when_it_was_heard() {
    let (office, mut plant) = (Host::start(1), plant().await);
    let token = office.create_pool().await.token;
    let right = fingerprint(&plant).await;
    let own = enter(&office, &plant, fingerprint(&office).await).await;
    is_code(&refusal(own), ErrorCode::Invalid, "the pool that you are using");
    is_code(&refusal(enter(&office, &plant, right[1..].to_owned()).await), ErrorCode::Invalid, "64 digits");
    let wrong: String = right.chars().rev().collect();
    is_code(&refusal(enter(&office, &plant, wrong).await), ErrorCode::Unreachable, "ev pool-show");
    enter(&office, &plant, right).await.unwrap();

    let seen = async |is_wanted: fn(&OtherPoolView) -> bool| {
        eventually("what the host knows of the other pool", async || {
            office.local().ask(ListOtherPools {}).await.unwrap().into_iter().find(is_wanted)
        })
        .await
    };
    seen(|pool| pool.heard.is_some() && pool.trouble.is_none()).await;
    plant.kill();
    let silent = seen(|pool| pool.trouble.is_some()).await;
    assert!(silent.heard.is_some(), "{silent:?}");
    let page = Page { office: &office, token, other_token: String::new() };
    let (status, refused) = page.look("/v1/pools/plant/v1/version").await;
    assert!(status == 502 && refused.contains("pool plant does not answer"), "{refused}");
    office.local().ask(RemoveOtherPool { pool: "plant".to_owned() }).await.unwrap();
    assert_eq!(office.local().ask(ListOtherPools {}).await.unwrap(), []);
}
