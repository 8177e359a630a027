//! Who asks, and whether the caller may: root through the local socket, hosts of the pool by their certificate, programs by token.

use std::net::IpAddr;
use std::sync::{Arc, Weak};
use std::time::Duration;

use axum::http::{HeaderMap, header};
use ev_api::route::{About, Row};
use ev_api::token::AdminToken;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Caller, Object, Scope, SignIn, may};
use ev_core::ids::MemberId;
use ev_core::pool::{AdminTokenInfo, Author, Command, MemberKind, NOTED_MS, PoolState, Session, token_id};
use ev_wire::identity::{Role as PeerRole, peer_of_certificates};

use super::other_pool::through;
use super::{Door, Hosts, master};
use crate::app::App;
use crate::errors::lacking;
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;
use crate::pool::secrets::hash;

/// The caller of a request.
pub struct Known {
    pub caller: Caller,
    /// Whom events name as the one who asked for a change.
    pub by: Author,
    /// The hash of the secret with which a person is signed in.
    pub session: Option<String>,
    pub from: Option<IpAddr>,
    /// The other pool whose console is between, or was when the person signed in.
    pub through: Option<String>,
}

impl Known {
    fn new(caller: Caller, by: Author) -> Self {
        Self { caller, by, session: None, from: None, through: None }
    }
}

/// Finds out who asks.
///
/// # Errors
/// The pool does not know the caller, and the action is not open to everybody.
pub fn identify(app: &App, action: Action, door: Door, headers: &HeaderMap) -> Result<Known, ApiError> {
    let known = match door {
        Door::Local => {
            let here = app.member().map_or(MemberId(0), |member| member.host);
            return Ok(Known::new(Caller::Root, Author::Root(here)));
        }
        Door::Host(host, _) => app.member().and_then(|member| of_host(&member.state(), host)),
        Door::Remote(from) => app.member().and_then(|member| of_bearer(app, &member.state(), headers, from)),
    };
    let from = if let Door::Remote(from) = door { Some(from) } else { None };
    match known {
        Err(_) if action == Action::Open => {
            Ok(Known { from, through: through(headers), ..Known::new(Caller::Stranger, Author::Pool) })
        }
        known => known.map(|known| Known { from, ..known }),
    }
}

fn of_host(state: &PoolState, host: MemberId) -> Result<Known, ApiError> {
    if state.members.get(&host).is_some_and(|member| member.kind == MemberKind::Host) {
        // What root asks for on another host comes through that host's daemon.
        Ok(Known::new(Caller::Host, Author::Root(host)))
    } else {
        Err(ApiError::new(ErrorCode::Unauthorized, "that host was removed from the pool"))
    }
}

/// A program with its token, or a person who has signed in.
fn of_bearer(app: &App, state: &PoolState, headers: &HeaderMap, from: IpAddr) -> Result<Known, ApiError> {
    let refused = |message: &str| {
        Err(ApiError::new(ErrorCode::Unauthorized, message)
            .hint("sign in with ev login, or make a token as root on a host of the pool (ev token-create)"))
    };
    let Some(text) = bearer(headers) else { return refused("no token was given") };
    let Ok(token) = text.parse::<AdminToken>() else { return refused("the token is malformed") };
    let hash = hash(&token.secret);
    if let Some((user, sign_in)) = of_session(app, state, &hash) {
        let Some(sign_in) = sign_in else { return refused("you have not signed in for thirty days") };
        let through = through(headers);
        let caller = person(state, &user, sign_in, (&hash, through.as_deref()));
        let began = state.sessions.get(&hash).and_then(|session| session.through.clone());
        let known = Known::new(caller, Author::User(user));
        return Ok(Known { session: Some(hash), through: began.or(through), ..known });
    }
    if let Some((site, _)) = state.sites.standbys.iter().find(|(_, standby)| standby.token_hash == hash) {
        return Ok(Known::new(Caller::StandbySite(site.clone()), Author::Token(token_id(&hash))));
    }
    let Some(known) = state.admin_tokens.get(&hash) else {
        return refused("the token is not one of this pool's, or was revoked, or you are signed out");
    };
    if through(headers).is_some() {
        return refused("the token of a program does not work through the console of another pool");
    }
    if !known.works_from(from) {
        let message = format!("the token {} does not work from the address {from}", token_id(&hash));
        return Err(ApiError::new(ErrorCode::Forbidden, message)
            .hint("ev token-list shows its networks. To use another one, make a new token: ev token-create --from"));
    }
    match state.grant_of(known, unix_ms_now()) {
        Some(grant) => Ok(Known::new(Caller::Token(grant), Author::Token(token_id(&hash)))),
        None => refused("the token has ended"),
    }
}

/// What a person who has signed in may do. The console of another pool can limit it: the one that the session with this hash began through, and the one
/// that this request comes through.
fn person(state: &PoolState, user: &str, sign_in: SignIn, (session, through): (&str, Option<&str>)) -> Caller {
    let grants = state.users.get(user).map(|user| user.grants.clone()).unwrap_or_default();
    let began = state.sessions.get(session).and_then(|session| session.through.as_deref());
    Caller::User { grants, sign_in, most: state.most_through(began.into_iter().chain(through)) }
}

/// Who is signed in with this secret, and what the session can be used for. `None`: it has ended.
fn of_session(app: &App, state: &PoolState, hash: &str) -> Option<(String, Option<SignIn>)> {
    let (user, sign_in) = match state.sessions.get(hash) {
        Some(session) => (session.user.clone(), session.sign_in(unix_ms_now())),
        // It began while the pool had no master, and is good only for so long.
        None if app.member().is_ok_and(|member| member.node.leader().is_none()) => {
            (app.desk.user_alone(hash, state)?, Some(SignIn::Looks))
        }
        None => return None,
    };
    let lacks_factor = state.lacks_second_factor(&user);
    Some((user, sign_in.map(|sign_in| if lacks_factor { SignIn::SetsUp } else { sign_in })))
}

/// Notes that somebody uses a session for more than looking. Then the password is not asked for again so soon.
pub fn note_activity(app: &App, action: Action, known: &Known) {
    note_token_use(app, known);
    let looks = matches!(action, Action::See | Action::OwnSignIn | Action::Open);
    if let (Some(hash), Ok(member), false) = (&known.session, app.member(), looks) {
        note_session_use(member, hash.clone());
    }
}

/// `hash` is that of the session's secret.
pub fn note_session_use(member: Arc<Member>, hash: String) {
    let is_due = |session: &Session| unix_ms_now() >= session.active_unix_ms.saturating_add(NOTED_MS);
    if !member.is_master() || !member.state().sessions.get(&hash).is_some_and(is_due) {
        return;
    }
    tokio::spawn(async move {
        if let Err(error) = member.propose(Command::SessionUse { hash, is_proved: false }).await {
            tracing::debug!(%error, "the use of a session is not noted");
        }
    });
}

/// Notes when and from where a token is used, once in some minutes.
fn note_token_use(app: &App, known: &Known) {
    let (Author::Token(id), Some(from), Ok(member)) = (&known.by, known.from, app.member()) else { return };
    let (state, now) = (member.state(), unix_ms_now());
    // Only the pool master records the use of a token. Other hosts forward requests to it.
    if !member.is_master() {
        return;
    }
    let is_news = |(hash, token): &(&String, &AdminTokenInfo)| hash.starts_with(id) && token.is_use_news(now, from);
    let Some(hash) = state.admin_tokens.iter().find(is_news).map(|(hash, _)| hash.clone()) else { return };
    let Ok(place) = Arc::clone(&app.desk.noting).try_acquire_owned() else { return };
    tokio::spawn(async move {
        if let Err(error) = member.propose(Command::AdminTokenUse { hash, from }).await {
            tracing::debug!(%error, "the use of a token is not noted");
        }
        drop(place);
    });
}

/// What the reader of a stream may do now. `None`: the token or session has ended, or the user needs a second factor first, or the host has left the
/// pool.
pub fn still(call: &Call) -> Option<Caller> {
    let state = call.state();
    if let Some(hash) = &call.session {
        let (user, sign_in) = of_session(&call.app, &state, hash)?;
        let sign_in = sign_in.filter(|sign_in| *sign_in > SignIn::SetsUp)?;
        return Some(person(&state, &user, sign_in, (hash, call.through.as_deref())));
    }
    let id = match &call.by {
        Author::Token(id) => id,
        Author::Root(host) if call.caller == Caller::Host && !state.members.contains_key(host) => return None,
        _ => return Some(call.caller.clone()),
    };
    let (_, token) = state.admin_tokens.iter().find(|(hash, _)| hash.starts_with(id.as_str()))?;
    state.grant_of(token, unix_ms_now()).map(Caller::Token)
}

/// How often it is looked whether somebody may still use a stream that is open.
const RIGHTS_INTERVAL: Duration = Duration::from_secs(2);

/// Waits until the caller may no longer do this. For example, a role was taken away, or a VM has lost a label.
pub async fn has_lost_right(call: Call, action: Action, on: Scope) {
    let may_do = |caller: &Caller| may(caller, action, call.state().object(&on)).is_ok();
    while still(&call).as_ref().is_some_and(may_do) && !can_only_look(&call, action).await {
        tokio::time::sleep(RIGHTS_INTERVAL).await;
    }
}

/// Whether the caller can only read, because this host has lost the pool master. Such a host does not learn that a role
/// was taken away.
async fn can_only_look(call: &Call, action: Action) -> bool {
    if action == Action::See || matches!(call.caller, Caller::Root | Caller::Host) {
        return false;
    }
    master::wait_for_master(&call.member).await;
    call.member.node.leader().is_none()
}

/// Waits until the caller no longer has the role for work that is under way. The work can take hours, so the session
/// may need the password again meanwhile. That does not end the work.
pub async fn has_lost_role(call: Call, action: Action, on: Scope) {
    let has_role = |caller: Caller| {
        let caller = match caller {
            Caller::User { grants, most, .. } => Caller::User { grants, sign_in: SignIn::Fresh, most },
            other @ (Caller::Root | Caller::Host | Caller::Token(_) | Caller::StandbySite(_) | Caller::Stranger) => {
                other
            }
        };
        may(&caller, action, call.state().object(&on)).is_ok()
    };
    while still(&call).is_some_and(has_role) {
        tokio::time::sleep(RIGHTS_INTERVAL).await;
    }
}

/// The token that a request carries.
pub fn token(headers: &HeaderMap) -> Option<AdminToken> {
    bearer(headers)?.parse().ok()
}

/// Before the token, in the list of protocols that a browser names for a WebSocket. It can set no other header there.
const TOKEN_PROTOCOL: &str = "evenkeel-token.";

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let text = |name| headers.get(name)?.to_str().ok();
    if let Some(value) = text(header::AUTHORIZATION) {
        return value.strip_prefix("Bearer ");
    }
    let protocols = text(header::SEC_WEBSOCKET_PROTOCOL)?;
    protocols.split(',').find_map(|name| name.trim().strip_prefix(TOKEN_PROTOCOL))
}

/// Checks that the caller may make this request about the object that its path names. Returns what to call that object from here on: another VM
/// could get the name before the request is carried out.
///
/// # Errors
/// What the caller lacks.
pub fn check(app: &App, row: &Row, key: String, known: &Known) -> Result<String, ApiError> {
    let may_do = |object: Object<'_>| may(&known.caller, row.action, object).map_err(lacking);
    match row.about {
        About::Pool => may_do(Object::Pool)?,
        About::Part => may_do(Object::Part)?,
        About::Vm => {
            let state = app.member()?.state();
            let Ok(vm) = resolve::vm(&state, &key) else {
                // There is no such VM. Only callers who may see all VMs learn this, from the operation.
                may_do(Object::Pool)?;
                return Ok(key);
            };
            may_do(state.object(&Scope::Vm(vm.id)))?;
            return Ok(format!("uuid={}", vm.id));
        }
    }
    Ok(key)
}

/// Tells the hosts of this pool from others.
pub struct PoolHosts(Weak<Member>);

impl PoolHosts {
    #[must_use]
    pub fn new(member: &Arc<Member>) -> Self {
        Self(Arc::downgrade(member))
    }
}

impl Hosts for PoolHosts {
    fn host_of(&self, connection: &rustls::ServerConnection) -> Option<MemberId> {
        let peer = peer_of_certificates(connection.peer_certificates()).ok()?;
        (peer.role == PeerRole::Host).then_some(peer.member)
    }

    fn is_address_of_member(&self, address: IpAddr) -> bool {
        self.0.upgrade().is_some_and(|member| member.is_address_of_member(address))
    }
}
