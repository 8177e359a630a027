//! Joining: this host's side, and the pool master's.
//!
//! ```text
//! host                                        pool master
//!   | recognises the pool by its authority's
//!   | fingerprint; makes a key (pending.json)
//!   | -- secret, key request, facts -------->| token unused and in time? processor fits? name free?
//!   |                                        | commits member and use of the token in one step
//!   |<- certificate, authority, secrets -----|
//!   | keeps them: Joining; listens           | takes it into the consensus group, first to learn
//!   |<- pool state --------------------------|
//!   | sees itself in it: Member              |
//! ```
//! An answer that was lost is got by asking again: the master knows the host by its uuid. A host that stops while
//! Joining goes on when it starts again.

use std::sync::Arc;
use std::time::Duration;

use ev_api::client::{Client, ClientError, Target};
use ev_api::pool::{JoinedPool, PoolJoin};
use ev_api::token::{AdminToken, JoinTokenText};
use ev_api::{ApiError, ErrorCode};
use ev_core::candidacy::processor_differences;
use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{Author, Command, Outcome, PoolState, Refusal, Token, TokenPurpose};
use ev_wire::identity::{Peer, Role, key_of_request, new_key_and_request, sign_request};
use uuid::Uuid;

use super::create::{papers_fault, require_no_pool};
use super::member::Member;
use super::papers::{MemberFile, Papers, PendingJoin, Phase};
use super::record::own_record;
use super::{refusals, secrets};
use crate::app::App;
use crate::between_hosts::{AdmitHost, JoinAnswer, JoinRequest};
use crate::errors::internal;
use crate::host::clock::unix_ms_now;

/// How long the pool may take to bring a new member up to date.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(60);

/// For how long a host can ask again for an answer that was lost.
const ANSWERED_AGAIN_FOR_MS: u64 = 3_600_000;

/// The host's side.
///
/// # Errors
/// The token is damaged, not this pool's, used or expired; the pool can't be reached or refuses; this host is in a
/// pool. Nothing is changed then.
pub async fn join(app: &Arc<App>, request: PoolJoin) -> Result<JoinedPool, ApiError> {
    let _changing = app.changing.lock().await;
    require_no_pool(app)?;
    let token: JoinTokenText = request
        .token
        .parse()
        .map_err(|error: ev_api::token::BadToken| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    let pending = pending(app)?;
    let record = own_record(app, MemberId(0), pending.uuid).await?;
    let (secret, key_request) = (token.secret.clone(), pending.request.clone());
    let request = JoinRequest { secret, key_request, record, features: FeatureLevel::SUPPORTED };
    let as_bearer = AdminToken { fingerprint: token.fingerprint, secret: token.secret.clone() };
    let client = Client::new(Target::Remote { addresses: vec![token.address], token: as_bearer });
    let answer = client.ask(AdmitHost { request }).await.map_err(|error| unjoined(&token, error))?;
    let papers = Papers { shared: answer.keys, certificate: answer.certificate, key: pending.key };
    let file = MemberFile {
        version: 1,
        pool: answer.pool,
        pool_name: answer.pool_name.clone(),
        host: answer.host,
        phase: Phase::Joining,
    };
    app.papers.keep(&file, &papers).map_err(|error| papers_fault(&error))?;
    let member =
        app.start_member(&file).await.map_err(|error| internal("taking up the membership", &format!("{error:#}")))?;
    app.set_member(Some(Arc::clone(&member)));
    arrive(app, &member, &file).await?;
    Ok(JoinedPool {
        pool: answer.pool_name,
        uuid: answer.pool.0,
        host: app.config.name.clone(),
        id: answer.host.0,
        warnings: answer.warnings,
    })
}

/// Takes up a join that was begun, or begins one.
fn pending(app: &App) -> Result<PendingJoin, ApiError> {
    if let Some(pending) = app.papers.pending() {
        return Ok(pending);
    }
    let key = new_key_and_request().map_err(|error| internal("making a key", &error))?;
    let pending = PendingJoin { uuid: Uuid::new_v4(), key: key.key_pem, request: key.request_pem };
    app.papers.keep_pending(&pending).map_err(|error| papers_fault(&error))?;
    Ok(pending)
}

fn unjoined(token: &JoinTokenText, error: ClientError) -> ApiError {
    match error {
        ClientError::Api(error) => error,
        ClientError::NotThisPool { address, .. } => ApiError::new(
            ErrorCode::Refused,
            format!(
                "the host at {address} does not belong to the pool that issued the token: its certificate is from \
                 another authority"
            ),
        )
        .hint("nothing was sent to it. Get a new token with ev host-token on a host of the pool"),
        error @ ClientError::Unreachable(_) => ApiError::new(ErrorCode::Unreachable, error.to_string())
            .hint(format!("is {} up, and does this host reach it on the management network?", token.address)),
        error @ (ClientError::TimedOut(_)
        | ClientError::Broken(_)
        | ClientError::Unreadable(_)
        | ClientError::RedirectedInCircles) => ApiError::new(ErrorCode::Unreachable, error.to_string())
            .hint("run the same command again: it continues where it stopped"),
    }
}

/// Waits until this host sees itself in the pool state.
///
/// # Errors
/// Not in time; the arrival goes on in the background.
pub async fn arrive(app: &App, member: &Member, file: &MemberFile) -> Result<(), ApiError> {
    let mut states = member.states();
    let seen = states.wait_for(|state| state.members.contains_key(&member.host));
    match tokio::time::timeout(ARRIVAL_TIMEOUT, seen).await {
        Ok(Ok(_)) => {}
        Ok(Err(error)) => return Err(internal("waiting for the pool state", &error)),
        Err(_) => {
            return Err(ApiError::new(
                ErrorCode::TimedOut,
                format!("pool {} has accepted this host and has not sent its state yet", file.pool_name),
            )
            .hint("the host joins automatically as soon as the pool master reaches it (ev pool-show)"));
        }
    }
    let file = MemberFile { phase: Phase::Member, ..file.clone() };
    app.papers.keep_member(&file).map_err(|error| papers_fault(&error))?;
    app.papers.drop_pending();
    Ok(())
}

/// The master's side.
///
/// # Errors
/// As [`join`] says.
pub async fn admit(member: &Member, request: JoinRequest) -> Result<JoinAnswer, ApiError> {
    let state = member.state();
    let hash = secrets::hash(&request.secret);
    let token = state.tokens.get(&hash).ok_or_else(|| refusals::of_state(&Refusal::TokenUnknown))?;
    if token.purpose != TokenPurpose::JoinHost {
        return Err(refusals::of_state(&Refusal::TokenUnknown));
    }
    let known = state.hosts().find(|host| host.uuid == request.record.uuid && host.name == request.record.name);
    let its_request = secrets::hash(&request.key_request);
    let (host, warnings) = match known {
        Some(host) if is_lost_answer(token, &its_request) => (host.id, Vec::new()),
        Some(_) | None => {
            if token.used {
                return Err(refusals::of_state(&Refusal::TokenUsed));
            }
            if unix_ms_now() >= token.expires_unix_ms {
                return Err(refusals::of_state(&Refusal::TokenExpired));
            }
            let warnings = check_fit(&state, &request)?;
            let mut record = Box::new(request.record.clone());
            // An older member would drop the models. The host reports them when all members know them.
            record.cpu.offer.take_if(|_| state.features_at(unix_ms_now()) < FeatureLevel::PROCESSOR_MODELS);
            let command = Command::MemberJoin {
                token_hash: hash,
                member: record,
                request: Some(its_request),
                key: key_of_request(&request.key_request),
            };
            match member.propose_by(Author::Pool, command).await? {
                Outcome::MemberAdded(id) => (id, warnings),
                Outcome::Done | Outcome::Authority(_) | Outcome::Job(_) | Outcome::Refused(_) => {
                    return Err(ApiError::new(ErrorCode::Internal, "the join has an outcome of another kind"));
                }
            }
        }
    };
    let peer = Peer { pool: member.pool, member: host, role: Role::Host };
    let name = &request.record.name;
    let keys = member.keys();
    let certificate = sign_request(&keys.authority, &request.key_request, peer, name, &[request.record.peer.ip()])
        .map_err(|error| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    Ok(JoinAnswer {
        pool: member.pool,
        pool_name: member.pool_name.clone(),
        host,
        certificate,
        keys: keys.shared.clone(),
        warnings,
    })
}

/// Whether a host asks again because the first answer did not reach it. The answer contains the pool's keys, so nobody else gets it.
fn is_lost_answer(token: &Token, its_request: &str) -> bool {
    token.used_by.as_ref().is_some_and(|used| {
        used.request == its_request && unix_ms_now() < used.unix_ms.saturating_add(ANSWERED_AGAIN_FOR_MS)
    })
}

/// Whether the newcomer can run what the pool's hosts run; what to know if so.
fn check_fit(state: &PoolState, request: &JoinRequest) -> Result<Vec<String>, ApiError> {
    if request.features < state.features_at(unix_ms_now()) {
        let text = format!("{} runs an older version of Evenkeel than the pool needs", request.record.name);
        return Err(ApiError::new(ErrorCode::Refused, text).hint("upgrade Evenkeel on that host, and join again"));
    }
    let new = &request.record;
    let same_address = state.members.values().find(|member| member.peer.ip() == new.peer.ip());
    if let Some(member) = same_address {
        return Err(ApiError::new(
            ErrorCode::Conflict,
            format!("{} has the management address {} already", member.name, new.peer.ip()),
        )
        .hint(
            "give each host its own management_address in evd.toml, or remove the old record (ev host-remove --force)",
        ));
    }
    let mut warnings = processor_differences(&new.cpu, state);
    for host in state.hosts() {
        if new.qemu_version != host.qemu_version {
            warnings.push(format!(
                "QEMU is {} on {} and {} on {}",
                new.qemu_version, new.name, host.qemu_version, host.name
            ));
        }
        if !host.machines.iter().any(|machine| new.machines.contains(machine)) {
            return Err(ApiError::new(
                ErrorCode::Refused,
                format!(
                    "QEMU {} of {} and QEMU {} of {} have no machine type in common",
                    new.qemu_version, new.name, host.qemu_version, host.name
                ),
            )
            .hint("install QEMU of a similar version on both"));
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use ev_core::pool::UsedBy;

    use super::*;

    #[test]
    fn a_lost_answer_is_given_again_to_the_same_host_for_an_hour_only() {
        let used = |minutes_ago: u64| Token {
            purpose: TokenPurpose::JoinHost,
            expires_unix_ms: 0,
            used: true,
            used_by: Some(UsedBy { request: "its".to_owned(), unix_ms: unix_ms_now() - minutes_ago * 60_000 }),
        };
        assert!(is_lost_answer(&used(59), "its"));
        assert!(!is_lost_answer(&used(61), "its"));
        assert!(!is_lost_answer(&used(1), "another's"));
        assert!(!is_lost_answer(&Token { used_by: None, ..used(1) }, "its"));
    }
}
