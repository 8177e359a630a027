//! New shared keys, so that a host that has left can't use the old ones: with them it could make certificates and heartbeats.
//!
//! ```text
//! pool master                                other hosts
//!   | makes keys, keeps them as the next ones
//!   |-- next keys --------------------------->| keep them, too; believe heartbeats that are made with them
//!   | commits their fingerprint               |
//!   | takes them into use  <- pool state ->   | take them into use
//!                                             | one that was away asks the others for them
//! ```
//! Nothing is interrupted by it: members know each other by their own keys, which stay.

use std::sync::{Arc, PoisonError};
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Author, Command, Member as PoolMember, PoolState, SharedKeysInfo};
use ev_wire::heartbeat::HeartbeatKey;
use ev_wire::identity::{AuthorityError, Peer, Role, create_authority, sign_key};

use super::create::papers_fault;
use super::heartbeats::HeartKeys;
use super::member::{Keys, Member};
use super::papers::{PapersError, Renewals, SharedKeys};
use super::{seal, secrets, web};
use crate::app::App;
use crate::between_hosts::{ShowKeysHere, TakeKeys};
use crate::errors::internal;
use crate::remote;

/// How long another host may take to answer.
const TIMEOUT: Duration = Duration::from_secs(5);
/// Heartbeats that were made with the old keys count for so long after the new ones are in use here.
const OLD_HEARTBEATS: Duration = Duration::from_secs(600);
/// Earlier and next keys of heartbeats that are believed.
const BELIEVED_MAX: usize = 3;
/// Authorities that vouch for the next one. A member that missed more renewals needs the pool master to bring it up to date.
const VOUCHERS_MAX: usize = 6;
/// Earlier keys of sealed secrets that are kept. A password that was sealed before must be given again.
const OLDER_SEALS_MAX: usize = 100;

impl Keys {
    /// `newest` is the generation that the pool state knows.
    fn successor(&self, newest: u64) -> Result<SharedKeys, ApiError> {
        let fault = |error: AuthorityError| internal("making new keys", &error);
        let next = create_authority(self.authority.pool()).map_err(fault)?;
        let voucher = self.authority.vouch_for(&next).map_err(fault)?;
        let Renewals { generation, succession, mut older_seals } = self.shared.renewals.clone();
        older_seals.insert(0, seal::key_text(&self.authority.key_der()));
        older_seals.truncate(OLDER_SEALS_MAX);
        let older = succession.split_inclusive("-----END CERTIFICATE-----").take(VOUCHERS_MAX - 1);
        let succession = std::iter::once(voucher.as_str()).chain(older).collect();
        Ok(SharedKeys {
            authority_certificate: next.certificate_pem().to_owned(),
            authority_key: next.key_pem(),
            heartbeat_secret: format!("{}{}", secrets::secret(), secrets::secret()),
            renewals: Renewals { generation: generation.max(newest) + 1, succession, older_seals },
        })
    }
}

/// What the pool state says about keys.
fn info(keys: &SharedKeys) -> Result<SharedKeysInfo, ApiError> {
    let fingerprint = secrets::fingerprint(&keys.authority_certificate)?.to_string();
    Ok(SharedKeysInfo { generation: keys.renewals.generation, fingerprint, known_outside: false })
}

/// Gives all hosts new shared keys. Answers what a person should know.
///
/// # Errors
/// Nothing was changed: a member would be locked out, or no other host could take them although there are others online.
pub async fn renew(app: &App, member: &Member, by: Author) -> Result<Vec<String>, ApiError> {
    let _one_at_a_time = member.renewing.lock().await;
    replace(app, member, by).await
}

/// Renews the keys if a host that has left knows them.
///
/// # Errors
/// As [`renew`].
pub async fn renew_if_known_outside(app: &App, member: &Member) -> Result<(), ApiError> {
    let _one_at_a_time = member.renewing.lock().await;
    if member.state().shared_keys.known_outside {
        replace(app, member, Author::Pool).await?;
    }
    Ok(())
}

async fn replace(app: &App, member: &Member, by: Author) -> Result<Vec<String>, ApiError> {
    let state = member.state();
    check(&state)?;
    let next = member.keys().successor(state.shared_keys.generation)?;
    let command = Command::KeysRenewed { keys: info(&next)? };
    take_next(app, member, &next)?;
    let mut notes = Vec::new();
    let mut holders = 0;
    let others: Vec<&PoolMember> = state.hosts().filter(|host| host.id != member.host).collect();
    for host in &others {
        match ask(member, host, TakeKeys { keys: next.clone() }).await {
            Ok(()) => holders += 1,
            Err(_) => notes.push(format!("{} gets the new keys when it answers again", host.name)),
        }
    }
    // Else they would be lost with this host.
    if holders == 0 && others.iter().any(|host| member.is_online(host.id)) {
        return Err(ApiError::new(ErrorCode::Unreachable, "no other host could take the new keys")
            .hint("see ev host-list, and run ev pool-renew-keys"));
    }
    member.propose_by(by, command).await?;
    // A token that somebody makes next is to name the new authority.
    let mut in_use = member.heart_keys.subscribe();
    let is_in_use = in_use.wait_for(|_| member.keys().shared.renewals.generation >= next.renewals.generation);
    let _ = tokio::time::timeout(TIMEOUT, is_in_use).await;
    // A pool of an older version gets its web authority now, because all programs need new tokens and certificates anyway. If there is one already,
    // `background::web` renews it.
    if member.state().web.authority.is_none()
        && let Err(error) = web::renew_authority(app, member, Author::Pool, web::Key::New).await
    {
        tracing::warn!(%error, "the pool has no web authority yet: ev certificate-authority --renew makes one");
    }
    Ok(notes)
}

fn check(state: &PoolState) -> Result<(), ApiError> {
    // It is known by its certificate, which the old authority has signed.
    if let Some(unknown) = state.members.values().find(|member| state.key_of(member.id).is_none()) {
        let text = format!("{} would be locked out, because the pool does not know its own key yet", unknown.name);
        return Err(ApiError::new(ErrorCode::Refused, text)
            .hint("start that machine, or remove it from the pool; the pool then does the rest"));
    }
    Ok(())
}

async fn ask<R: ev_api::route::Route<Query = ev_api::route::Nothing>>(
    member: &Member,
    host: &PoolMember,
    request: R,
) -> Result<R::Answer, ApiError> {
    let late = |_| ApiError::new(ErrorCode::TimedOut, format!("{} has not answered in time", host.name));
    tokio::time::timeout(TIMEOUT, remote::ask(member, host, request)).await.map_err(late)?
}

/// Keeps the next keys, and believes heartbeats that are made with them.
///
/// # Errors
/// The disk is full or faulty.
pub fn take_next(app: &App, member: &Member, next: &SharedKeys) -> Result<(), ApiError> {
    app.papers.keep_next_keys(next).map_err(|error| papers_fault(&error))?;
    let key = HeartbeatKey::derive(next.heartbeat_secret.as_bytes());
    member.heart_keys.send_modify(|keys| believe(keys, key));
    Ok(())
}

fn believe(keys: &mut HeartKeys, key: HeartbeatKey) {
    keys.believed.insert(0, key);
    keys.believed.truncate(BELIEVED_MAX);
}

/// For another host: the keys with this fingerprint.
///
/// # Errors
/// They are not here, or this host may not know yet that the other one was removed.
pub fn show(app: &App, member: &Member, fingerprint: &str) -> Result<SharedKeys, ApiError> {
    if !member.node.is_up_to_date() {
        return Err(ApiError::new(ErrorCode::Refused, "this host does not know the newest members yet"));
    }
    let wanted = SharedKeysInfo { fingerprint: fingerprint.to_owned(), ..member.state().shared_keys.clone() };
    find(app, member, &wanted).ok_or_else(|| ApiError::new(ErrorCode::NotFound, "this host does not have these keys"))
}

fn find(app: &App, member: &Member, wanted: &SharedKeysInfo) -> Option<SharedKeys> {
    let is_wanted = |keys: &SharedKeys| {
        info(keys)
            .is_ok_and(|info| (info.generation, info.fingerprint) == (wanted.generation, wanted.fingerprint.clone()))
    };
    app.papers.next_keys().into_iter().chain([member.keys().shared.clone()]).find(is_wanted)
}

/// Gets the keys that the pool uses now and takes them into use.
///
/// # Errors
/// No host that answers has them, or the disk is full or faulty.
pub async fn catch_up(app: &App, member: &Member) -> Result<(), String> {
    let state = member.state();
    let wanted = &state.shared_keys;
    let mut found = find(app, member, wanted);
    for host in state.hosts().filter(|host| host.id != member.host) {
        if found.is_none() {
            found = ask(member, host, ShowKeysHere { fingerprint: wanted.fingerprint.clone() }).await.ok();
        }
    }
    // If `renewals.json` was lost, the rest is here all the same.
    let own = member.keys().shared.clone();
    let own = Some(own).filter(|own| info(own).is_ok_and(|info| info.fingerprint == wanted.fingerprint));
    let own = own.map(|own| {
        let renewals = Renewals { generation: wanted.generation, ..own.renewals.clone() };
        SharedKeys { renewals, ..own }
    });
    let keys = found.or(own).ok_or(
        "this host has not got the pool's new keys yet: no host that answers has them. If the others are lost, run ev pool-renew-keys",
    )?;
    use_keys(app, member, keys).map_err(|error| error.to_string())
}

fn use_keys(app: &App, member: &Member, shared: SharedKeys) -> Result<(), PapersError> {
    let keys = Keys::new(shared)?;
    let peer = Peer { pool: member.pool, member: member.host, role: Role::Host };
    let addresses = [app.config.management_address];
    let certificate = sign_key(&keys.authority, &app.papers.key_text()?, peer, &app.config.name, &addresses)?;
    app.papers.take_keys(keys.shared.clone(), certificate)?;
    member.identity.take_over(&app.papers.identity()?);
    let own = HeartbeatKey::derive(keys.shared.heartbeat_secret.as_bytes());
    tracing::info!(generation = keys.shared.renewals.generation, "this host uses the pool's new keys");
    *member.keys.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(keys);
    member.heart_keys.send_modify(|keys| {
        let old = std::mem::replace(&mut keys.own, own);
        believe(keys, old);
    });
    Ok(())
}

/// After a while, heartbeats that are made with the old keys count no more.
pub async fn forget_old_heartbeats(app: &App, member: &Member) {
    tokio::time::sleep(OLD_HEARTBEATS).await;
    let next = app.papers.next_keys();
    let next = next.iter().map(|next| HeartbeatKey::derive(next.heartbeat_secret.as_bytes())).collect();
    member.heart_keys.send_modify(|keys| keys.believed = next);
}
