//! People sign in with their names and second factors, do what their roles allow, and are locked out by nobody but root.

use ev_api::ErrorCode;
use ev_api::audit::AuditView;
use ev_api::client::{Client, ClientError};
use ev_api::event::{EventView, EventsSince};
use ev_api::pool::{Role, SecondFactorFrom, SettingsView, TokenCreate};
use ev_api::routes::{
    ChangeSettings, CreateToken, CreateVm, DeleteVm, GivePasswordAgain, HandOverSession, ListEvents, ListUsers,
    ListVms, OfferSecondFactor, RemoveSecondFactor, RemoveUser, RenewRecoveryCodes, ShowPool, ShowSettings, SignInUser,
    SignOut, TurnOffSecondFactor, TurnOnSecondFactor, VerifyAudit,
};
use ev_api::user::{FirstCode, HandOver, PasswordAgain, Proof, SignIn, SignedIn};
use totp_rs::Totp;

use crate::harness::{Host, PASSWORD, accept, audit_with, eventually, invite, is_code, refusal, small_vm, stranger};

async fn sign_in(client: &Client, user: &str, password: &str, browser: Option<&str>) -> Result<SignedIn, ClientError> {
    let (user, password, browser) = (user.to_owned(), password.to_owned(), browser.map(str::to_owned));
    client.ask(SignInUser { who: SignIn { user, password, browser, code: None } }).await
}

/// The page of another host continues here.
async fn hand_over(client: &Client, code: &str) -> Result<SignedIn, ClientError> {
    client.ask(HandOverSession { how: HandOver { code: code.to_owned() } }).await
}

/// Anna signs in.
async fn sign_in_with(client: &Client, code: &str, browser: Option<&str>) -> Result<SignedIn, ClientError> {
    let (user, password, browser) = ("anna".to_owned(), PASSWORD.to_owned(), browser.map(str::to_owned));
    client.ask(SignInUser { who: SignIn { user, password, browser, code: Some(code.to_owned()) } }).await
}

/// The password, and a code.
fn proof(code: Option<&str>) -> Proof {
    Proof { password: PASSWORD.to_owned(), code: code.map(str::to_owned) }
}

/// A phone with an app for one-time passwords.
struct Phone {
    secret: Totp,
    step: u64,
}

impl Phone {
    fn new(address: &str) -> Self {
        Self { secret: Totp::from_url(address).unwrap(), step: 0 }
    }

    /// A code that was not used yet. Only the present step and the next one are sure to be valid, so a test gets two within 30 s.
    fn code(&mut self) -> String {
        let now = u64::try_from(jiff::Timestamp::now().as_second()).unwrap() / 30;
        self.step = now.max(self.step + 1);
        assert!(self.step <= now + 1, "use a recovery code");
        self.secret.generate(self.step * 30).to_string()
    }
}

/// Gives the user who is signed in a second factor. Returns the phone and the recovery codes.
async fn turn_on(client: &Client) -> (Phone, Vec<String>) {
    let mut phone = Phone::new(&client.ask(OfferSecondFactor { proof: proof(None) }).await.unwrap().address);
    let first = |code: String| TurnOnSecondFactor { first: FirstCode { password: PASSWORD.to_owned(), code } };
    is_code(&refusal(client.ask(first("12345".to_owned())).await.map(drop)), ErrorCode::Unauthorized, "code is wrong");
    let codes = client.ask(first(phone.code())).await.unwrap().codes;
    (phone, codes)
}

#[tokio::test]
async fn an_invited_user_sets_a_password_and_does_what_the_role_allows() {
    let host = Host::start(1);
    host.create_pool().await;
    for name in ["db01", "web01"] {
        host.local().ask(CreateVm { new: small_vm(name) }).await.unwrap();
    }
    let invitation = invite(&host, "anna", &[(Role::Administrator, None)]).await;
    is_code(
        &refusal(accept(&host, &invitation, "anna anna anna").await.map(drop)),
        ErrorCode::Invalid,
        "easy to guess",
    );
    let anna = accept(&host, &invitation, PASSWORD).await.unwrap();
    is_code(&refusal(accept(&host, &invitation, PASSWORD).await.map(drop)), ErrorCode::Unauthorized, "used already");

    let as_anna = host.remote(&anna.token);
    as_anna.ask(DeleteVm { vm: "web01".to_owned() }).await.unwrap();
    let events: Vec<EventView> = as_anna.ask(ListEvents { since: EventsSince::default() }).await.unwrap();
    let deleted = events.iter().find(|event| event.message.starts_with("deleted")).unwrap();
    assert_eq!(deleted.by.as_deref(), Some("anna"));
    let token = TokenCreate { name: "backup".to_owned(), role: Some(Role::Viewer), vm: None, ..TokenCreate::default() };
    as_anna.ask(CreateToken { token }).await.unwrap();

    let invitation = invite(&host, "ben", &[(Role::Operator, Some("db01"))]).await;
    let ben = accept(&host, &invitation, "window copper nineteen violin").await.unwrap();
    let as_ben = host.remote(&ben.token);
    assert_eq!(as_ben.ask(ListVms {}).await.unwrap().len(), 1);
    is_code(&refusal(as_ben.ask(ShowSettings {}).await), ErrorCode::Forbidden, "role viewer");
    is_code(&refusal(as_ben.ask(DeleteVm { vm: "db01".to_owned() }).await), ErrorCode::Forbidden, "administrator");

    let (phone, codes) = turn_on(&as_anna).await;
    let users = host.local().ask(ListUsers {}).await.unwrap();
    assert!(users.iter().all(|user| user.has_password && user.sessions[0].from.starts_with("127.")), "{users:?}");
    as_anna.ask(SignOut {}).await.unwrap();
    is_code(&refusal(as_anna.ask(ShowPool {}).await), ErrorCode::Unauthorized, "signed out");
    host.local().ask(RemoveUser { name: "ben".to_owned() }).await.unwrap();
    is_code(&refusal(as_ben.ask(ShowPool {}).await), ErrorCode::Unauthorized, "ev login");

    let audit = audit_with(&host, |one| one.action == "RemoveUser").await;
    let has = |by: &str, action: &str, object: &str, outcome: &str| {
        audit
            .iter()
            .any(|one| one.by == by && one.action == action && one.object == object && one.outcome.contains(outcome))
    };
    assert!(has("anna", "AcceptInvitation", "", "done") && has("anna", "DeleteVm", "web01", "done"), "{audit:?}");
    assert!(has("ben", "DeleteVm", "db01", "needs the role administrator"), "{audit:?}");
    assert!(has("root on host1", "RemoveUser", "ben", "done"), "{audit:?}");
    assert!(!audit.iter().any(|one| one.action == "ListVms"), "looking leaves no record: {audit:?}");
    let verified = host.local().ask(VerifyAudit {}).await.unwrap();
    assert!(verified.iter().all(|host| host.trouble.is_none() && host.records > Some(5)), "{verified:?}");

    // A quorum server has this file, too.
    let state = std::fs::read(host.state().join("pool/raft.redb")).unwrap();
    let phone_secret = phone.secret.secret().to_base32();
    for secret in [PASSWORD, "argon2", &anna.token[70..], &invitation.secret, &phone_secret, &codes[0]] {
        assert!(!state.windows(secret.len()).any(|part| part == secret.as_bytes()), "{secret} is in the pool state");
    }
}

#[tokio::test]
async fn wrong_passwords_of_strangers_do_not_lock_a_user_out_of_a_known_machine() {
    let host = Host::start(1);
    host.create_pool().await;
    let invitation = invite(&host, "anna", &[(Role::Viewer, None)]).await;
    let anna = accept(&host, &invitation, PASSWORD).await.unwrap();
    let client = stranger(&host, &invitation);
    let unknown = refusal(sign_in(&client, "nobody", PASSWORD, None).await.map(drop));
    for _ in 0..ev_access::GUESSES_MAX {
        assert_eq!(refusal(sign_in(&client, "anna", "wrong password", None).await.map(drop)), unknown);
    }
    is_code(&refusal(sign_in(&client, "anna", PASSWORD, None).await.map(drop)), ErrorCode::Refused, "wait 15 minutes");
    is_code(
        &refusal(sign_in(&client, "anna", PASSWORD, Some("forged.00")).await.map(drop)),
        ErrorCode::Refused,
        "wait",
    );
    sign_in(&client, "anna", PASSWORD, Some(&anna.browser)).await.unwrap();
}

/// A host answers by itself as soon as the heartbeats of the pool master end. It names that master a moment longer.
async fn master_is_missed(host: &Host) {
    eventually("an answer without a pool master", async || {
        host.local().ask(ShowPool {}).await.ok().filter(|pool| pool.master.is_none())
    })
    .await;
}

#[tokio::test]
async fn without_a_pool_master_people_sign_in_and_look() {
    let (mut one, two) = (Host::start(1), Host::start(2));
    one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    let invitation = invite(&one, "anna", &[(Role::Administrator, None)]).await;
    let anna = accept(&one, &invitation, PASSWORD).await.unwrap();
    let (mut phone, _) = turn_on(&one.remote(&anna.token)).await;
    two.catches_up_with(&one).await;
    // Of two hosts without a quorum server, only the first one votes.
    one.kill();
    master_is_missed(&two).await;
    let client = stranger(&two, &invitation);
    eventually("the second factor to be known there", async || {
        let answer = sign_in(&client, "anna", PASSWORD, None).await;
        matches!(answer, Err(ClientError::Api(error)) if error.error == ErrorCode::CodeNeeded).then_some(())
    })
    .await;
    let code = phone.code();
    let anna = sign_in_with(&client, &code, None).await.unwrap();
    is_code(&refusal(sign_in_with(&client, &code, None).await.map(drop)), ErrorCode::Unauthorized, "used already");
    let as_anna = two.remote(&anna.token);
    assert_eq!(as_anna.ask(ShowPool {}).await.unwrap().master, None);
}

#[tokio::test]
async fn a_page_continues_at_another_host_with_a_code_that_works_once() {
    let (one, two) = (Host::start(1), Host::start(2));
    one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    let invitation = invite(&one, "anna", &[(Role::Administrator, None)]).await;
    let first = accept(&one, &invitation, PASSWORD).await.unwrap();
    let code = first.hand_over.expect("each member knows such codes");
    let client = stranger(&two, &invitation);
    let second = hand_over(&client, &code).await.unwrap();
    assert_eq!((second.user.as_str(), second.ends, second.browser.as_str()), ("anna", first.ends, ""));
    is_code(&refusal(hand_over(&client, &code).await.map(drop)), ErrorCode::Unauthorized, "works once");
    for token in [&first.token, &second.token] {
        eventually("a session that the second host knows", async || {
            two.remote(token).ask(ShowPool {}).await.ok().map(drop)
        })
        .await;
    }
    let next = second.hand_over.expect("the new page has a code of its own");
    let third = hand_over(&client, &next).await.unwrap();
    one.remote(&third.token).ask(SignOut {}).await.unwrap();
    let last = third.hand_over.unwrap();
    is_code(&refusal(hand_over(&client, &last).await.map(drop)), ErrorCode::Unauthorized, "signed out");

    let audit = audit_with(&one, |one| one.action == "HandOverSession" && one.outcome.contains("works once")).await;
    let has = |by: &str, outcome: &str| {
        let mut records = audit.iter().filter(|record| record.action == "HandOverSession" && record.by == by);
        records.any(|record| record.outcome.contains(outcome))
    };
    assert!(has("anna", "done") && has("", "works once"), "{audit:?}");
    let state = std::fs::read(one.state().join("pool/raft.redb")).unwrap();
    let written = [state, one.log().into_bytes(), two.log().into_bytes(), format!("{audit:?}").into_bytes()].concat();
    for code in [&code, &next, &last] {
        assert!(!written.windows(code.len()).any(|part| part == code.as_bytes()), "{code} was written down");
    }
}

#[tokio::test]
async fn without_a_pool_master_a_page_continues_and_can_look() {
    let (mut one, two) = (Host::start(1), Host::start(2));
    one.create_pool().await;
    two.join(&one.token().await).await.unwrap();
    let invitation = invite(&one, "anna", &[(Role::Administrator, None)]).await;
    let anna = accept(&one, &invitation, PASSWORD).await.unwrap();
    let is_known = async || two.remote(&anna.token).ask(ShowPool {}).await.ok().map(drop);
    eventually("a session that the second host knows", is_known).await;
    // Of two hosts without a quorum server, only the first one votes.
    one.kill();
    master_is_missed(&two).await;
    let (client, code) = (stranger(&two, &invitation), anna.hand_over.unwrap());
    let alone = hand_over(&client, &code).await.unwrap();
    assert_eq!(alone.hand_over, None, "no other host knows this session");
    let as_anna = two.remote(&alone.token);
    assert_eq!(as_anna.ask(ShowPool {}).await.unwrap().master, None);
    let change = || ChangeSettings { change: SettingsView::default() };
    is_code(&refusal(as_anna.ask(change()).await), ErrorCode::NoMaster, "no master");
    is_code(&refusal(hand_over(&client, &code).await.map(drop)), ErrorCode::Unauthorized, "works once");
}

#[tokio::test]
async fn each_code_of_a_second_factor_signs_in_once() {
    let mut host = Host::start(1);
    host.create_pool().await;
    let invitation = invite(&host, "anna", &[(Role::Administrator, None)]).await;
    let anna = accept(&host, &invitation, PASSWORD).await.unwrap();
    let (as_anna, client) = (host.remote(&anna.token), stranger(&host, &invitation));
    as_anna.ask(OfferSecondFactor { proof: proof(None) }).await.unwrap();
    let before = sign_in(&client, "anna", PASSWORD, None).await.unwrap();
    let (mut phone, codes) = turn_on(&as_anna).await;
    assert_eq!(codes.len(), ev_access::RECOVERY_CODES);
    is_code(&refusal(host.remote(&before.token).ask(ShowPool {}).await), ErrorCode::Unauthorized, "signed out");

    let without = refusal(sign_in(&client, "anna", PASSWORD, None).await.map(drop));
    assert_eq!((without.error, without.field.as_deref()), (ErrorCode::CodeNeeded, Some("code")));
    let code = phone.code();
    sign_in_with(&client, &code, None).await.unwrap();
    sign_in_with(&client, &codes[0], None).await.unwrap();
    // The next pool master knows only the pool state.
    host.restart();
    host.finds_pool_master().await;
    for used in [&code, &codes[0]] {
        is_code(&refusal(sign_in_with(&client, used, None).await.map(drop)), ErrorCode::Unauthorized, "used already");
    }

    as_anna.ask(GivePasswordAgain { password: PasswordAgain { password: PASSWORD.to_owned() } }).await.unwrap();
    is_code(
        &refusal(as_anna.ask(RenewRecoveryCodes { proof: proof(None) }).await.map(drop)),
        ErrorCode::CodeNeeded,
        "phone",
    );
    let renewed = as_anna.ask(RenewRecoveryCodes { proof: proof(Some(&codes[1])) }).await.unwrap().codes;
    is_code(&refusal(sign_in_with(&client, &codes[2], None).await.map(drop)), ErrorCode::Unauthorized, "code is wrong");
    sign_in_with(&client, &renewed[0].to_uppercase().replace('-', " "), None).await.unwrap();
    as_anna.ask(TurnOffSecondFactor { proof: proof(Some(&renewed[1])) }).await.unwrap();
    sign_in(&client, "anna", PASSWORD, None).await.unwrap();
}

#[tokio::test]
async fn wrong_codes_count_as_wrong_passwords_and_root_removes_a_lost_second_factor() {
    let host = Host::start(1);
    host.create_pool().await;
    let invitation = invite(&host, "anna", &[(Role::Viewer, None)]).await;
    let anna = accept(&host, &invitation, PASSWORD).await.unwrap();
    let (_, codes) = turn_on(&host.remote(&anna.token)).await;
    let client = stranger(&host, &invitation);
    for _ in 0..ev_access::GUESSES_MAX {
        // The right password alone takes nothing back.
        is_code(&refusal(sign_in(&client, "anna", PASSWORD, None).await.map(drop)), ErrorCode::CodeNeeded, "phone");
        let wrong = refusal(sign_in_with(&client, "00000", None).await.map(drop));
        assert_eq!((wrong.error, wrong.field.as_deref()), (ErrorCode::Unauthorized, Some("code")));
    }
    is_code(&refusal(sign_in_with(&client, &codes[0], None).await.map(drop)), ErrorCode::Refused, "wait 15 minutes");
    sign_in_with(&client, &codes[0], Some(&anna.browser)).await.unwrap();

    // A new password does not replace the second factor.
    let again = invite(&host, "anna", &[(Role::Viewer, None)]).await;
    is_code(&refusal(accept(&host, &again, PASSWORD).await.map(drop)), ErrorCode::CodeNeeded, "phone");
    let remove = || RemoveSecondFactor { name: "anna".to_owned() };
    is_code(&refusal(host.remote(&anna.token).ask(remove()).await), ErrorCode::Forbidden, "the role administrator");
    host.local().ask(remove()).await.unwrap();
    accept(&host, &again, PASSWORD).await.unwrap();

    let is_removal = |one: &AuditView| one.action == "RemoveSecondFactor" && one.object == "anna";
    audit_with(&host, |one| is_removal(one) && one.by == "root on host1").await;
    let events: Vec<EventView> = host.local().ask(ListEvents { since: EventsSince::default() }).await.unwrap();
    for text in ["anna signs in with a second factor", "recovery code; 9 are left", "anna signs in without a second"] {
        assert!(events.iter().any(|event| event.message.contains(text)), "{text}: {events:?}");
    }
}

#[tokio::test]
async fn a_user_whose_role_requires_a_second_factor_can_only_set_it_up() {
    let host = Host::start(1);
    host.create_pool().await;
    let invitation = invite(&host, "anna", &[(Role::Administrator, None)]).await;
    let anna = accept(&host, &invitation, PASSWORD).await.unwrap();
    assert!(!anna.needs_second_factor);
    let as_anna = host.remote(&anna.token);
    let change = SettingsView { second_factor_from: Some(SecondFactorFrom::Operator), ..SettingsView::default() };
    as_anna.ask(ChangeSettings { change }).await.unwrap();
    is_code(&refusal(as_anna.ask(ShowPool {}).await), ErrorCode::SecondFactorNeeded, "ev second-factor-on");

    let ben = accept(&host, &invite(&host, "ben", &[(Role::Viewer, None)]).await, PASSWORD).await.unwrap();
    assert!(!ben.needs_second_factor);
    host.remote(&ben.token).ask(ShowPool {}).await.unwrap();

    let again = sign_in(&stranger(&host, &invitation), "anna", PASSWORD, None).await.unwrap();
    assert!(again.needs_second_factor);
    let as_anna = host.remote(&again.token);
    is_code(&refusal(as_anna.ask(ListVms {}).await), ErrorCode::SecondFactorNeeded, "your role");
    turn_on(&as_anna).await;
    as_anna.ask(ShowPool {}).await.unwrap();
}
