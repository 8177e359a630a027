//! Tokens: one-time ones for hosts that join, and those for the API.

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_api::pool::{JoinToken, JoinTokenRequest, Role, TokenCreate, TokenCreated, TokenView};
use ev_api::token::{AdminToken, Fingerprint, JoinTokenText};
use ev_api::user::RoleOn;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{
    AdminTokenInfo, Author, Command, PoolState, TOKEN_ID_DIGITS, Token, TokenPurpose, TokenRights, token_id,
};
use ipnet::IpNet;

use super::roles;
use crate::errors::refuse;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::{Call, to_the_end};
use crate::pool::keys;
use crate::pool::secrets::{self, API_TOKEN_VALID_S, fingerprint, hash, secret};

/// How long the end of a token takes to be in this host's copy of the state.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

/// Ten years.
const API_TOKEN_VALID_S_MAX: u64 = 3650 * 24 * 3600;

/// Longest validity of a one-time token.
const TOKEN_VALID_S_MAX: u64 = 7 * 24 * 3600;

/// A token names the pool's authority. A renewal of the keys that is due would end the token, so it comes first.
pub async fn lasting_fingerprint(call: &Call) -> Result<Fingerprint, ApiError> {
    let own = call.clone();
    let renewal = async move { keys::renew_if_known_outside(&own.app, &own.member).await };
    // The pool tries again by itself, and raises an alert meanwhile.
    if let Err(error) = to_the_end("renewing the pool's keys", renewal).await {
        tracing::warn!(%error, "the keys were not renewed before a token was made");
    }
    fingerprint(&call.member.keys().shared.authority_certificate)
}

pub async fn create_for_host(call: &Call, request: JoinTokenRequest) -> Result<JoinToken, ApiError> {
    if !(1..=TOKEN_VALID_S_MAX).contains(&request.valid_s) {
        return refuse(
            ErrorCode::Invalid,
            format!("a token cannot be valid for {} s", request.valid_s),
            format!("give 1 to {TOKEN_VALID_S_MAX} s"),
        );
    }
    let fingerprint = lasting_fingerprint(call).await?;
    let expires_unix_ms = unix_ms_now().saturating_add(request.valid_s.saturating_mul(1000));
    let token = JoinTokenText { fingerprint, secret: secret(), address: call.app.config.api_address() };
    let command = Command::TokenAdd {
        hash: hash(&token.secret),
        token: Token { purpose: TokenPurpose::JoinHost, expires_unix_ms, used: false, used_by: None },
    };
    call.propose(command).await?;
    Ok(JoinToken { token: token.to_string(), expires: timestamp(expires_unix_ms) })
}

pub async fn create(call: &Call, request: TokenCreate) -> Result<TokenCreated, ApiError> {
    let fingerprint = lasting_fingerprint(call).await?;
    let rights = rights(&call.state(), &request)?;
    let token = AdminToken { fingerprint, secret: secret() };
    let hash = hash(&token.secret);
    let (name, networks, expires_unix_ms) = (request.name, networks(&request.from)?, rights.expires_unix_ms);
    call.propose(if networks.is_empty() {
        Command::AdminTokenAdd { hash, name, rights: Some(rights) }
    } else {
        Command::LimitedTokenAdd { hash, name, rights, networks }
    })
    .await?;
    Ok(TokenCreated { token: token.to_string(), expires: timestamp(expires_unix_ms) })
}

/// The networks that a token is limited to. An address stands for itself alone.
fn networks(texts: &[String]) -> Result<Vec<IpNet>, ApiError> {
    let network = |text: &String| {
        let network = text.parse::<IpNet>().or_else(|_| text.parse::<IpAddr>().map(IpNet::from));
        network.map(|network| network.trunc()).map_err(|_| {
            ApiError::new(ErrorCode::Invalid, format!("{text:?} is no network"))
                .hint("give an address and the length of its prefix, such as 192.0.2.0/24 or 2001:db8::/64")
                .field("from")
        })
    };
    texts.iter().map(network).collect()
}

fn rights(state: &PoolState, request: &TokenCreate) -> Result<TokenRights, ApiError> {
    let role = request.role.unwrap_or(Role::Administrator);
    let role = RoleOn { role, vm: request.vm.clone() };
    let grant = roles::grant(state, &role, "role")?;
    let valid_s = request.valid_s.unwrap_or(API_TOKEN_VALID_S);
    if !(1..=API_TOKEN_VALID_S_MAX).contains(&valid_s) {
        return Err(ApiError::new(ErrorCode::Invalid, format!("a token can't be valid for {valid_s} s"))
            .hint(format!("give 1 to {API_TOKEN_VALID_S_MAX} s"))
            .field("valid_s"));
    }
    Ok(secrets::rights(grant, valid_s))
}

pub fn list(call: &Call) -> Result<Vec<TokenView>, ApiError> {
    let (state, now) = (call.state(), unix_ms_now());
    let view = |(hash, token): (&String, &AdminTokenInfo)| {
        let RoleOn { role, vm } = roles::view(&state, &state.grant_of(token, now)?);
        Some(TokenView {
            id: token_id(hash),
            name: token.name.clone(),
            created: token.created_unix_ms.map(timestamp),
            role,
            vm,
            expires: token.rights.as_ref().map(|rights| timestamp(rights.expires_unix_ms)),
            from: token.networks.iter().map(ToString::to_string).collect(),
            last_used: token.last_use.map(|last| timestamp(last.unix_ms)),
            last_used_from: token.last_use.map(|last| last.from),
            yours: call.by == Author::Token(token_id(hash)),
        })
    };
    Ok(state.admin_tokens.iter().filter_map(view).collect())
}

/// Answers when this host, which is the master, refuses the token; the others do so when they have heard of it.
pub async fn revoke(call: &Call, id: &str) -> Result<Done, ApiError> {
    if id.len() < TOKEN_ID_DIGITS {
        return refuse(
            ErrorCode::Invalid,
            format!("{id:?} is too short for the id of a token"),
            "ev token-list shows the ids",
        );
    }
    call.propose(Command::AdminTokenRevoke { hash_start: id.to_owned() }).await?;
    let gone = |state: &Arc<PoolState>| !state.admin_tokens.keys().any(|hash| hash.starts_with(id));
    let _ = tokio::time::timeout(APPLY_TIMEOUT, call.member.states().wait_for(gone)).await;
    Ok(Done::default())
}
