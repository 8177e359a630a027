//! Other pools that the console shows: listed, entered, removed, and asked.

use std::net::SocketAddr;
use std::time::Duration;

use ev_api::client::{Client, ClientError, Target};
use ev_api::other_pool::{OtherPoolSet, OtherPoolView};
use ev_api::routes::ShowVersion;
use ev_api::token::{AdminToken, BadFingerprint, Fingerprint};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode, VersionView};
use ev_core::features::FeatureLevel;
use ev_core::pool::{ADDRESSES_MAX, Command, OtherPool, OtherPoolsChange, Refusal};
use futures::StreamExt;
use futures::stream::FuturesUnordered;

use super::Call;
use crate::errors::{internal, refuse};
use crate::pool::refusals;
use crate::pool::secrets::fingerprint;

/// How long a host of another pool may take to say that it is there.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);

pub fn list(call: &Call) -> Vec<OtherPoolView> {
    let state = call.state();
    let view = |(name, pool): (&String, &OtherPool)| {
        let seen = call.member.live.other_pool(name);
        OtherPoolView {
            name: name.clone(),
            addresses: pool.addresses.clone(),
            fingerprint: pool.fingerprint.clone(),
            heard: seen.heard,
            trouble: seen.trouble,
        }
    };
    state.other_pools.shown.iter().map(view).collect()
}

/// Asks the other pool first, so that a wrong address or fingerprint is noticed now.
pub async fn set(call: &Call, name: String, how: OtherPoolSet) -> Result<Done, ApiError> {
    let field = |error: BadFingerprint| ApiError::new(ErrorCode::Invalid, error.to_string()).field("fingerprint");
    let pinned: Fingerprint = how.fingerprint.trim().parse().map_err(field)?;
    if pinned == fingerprint(&call.member.keys().shared.authority_certificate)? {
        let hint = "run ev pool-show on a host of the other pool, and enter the fingerprint that it prints there";
        return refuse(ErrorCode::Invalid, "this is the fingerprint of the pool that you are using", hint);
    }
    if how.addresses.is_empty() {
        return refuse(ErrorCode::Invalid, "no address was given", "give the address of at least one host");
    }
    if how.addresses.len() > ADDRESSES_MAX {
        return Err(refusals::of_state(&Refusal::TooMany(ADDRESSES_MAX)));
    }
    let pool = OtherPool { addresses: how.addresses, fingerprint: pinned.to_string() };
    let (_, found) = look(&name, &pool).await?;
    // An older pool would take a session through this console for one of its own, and let it do everything.
    if found.features < FeatureLevel::FLOOR.0 {
        let message = format!("the pool {name} can't limit what other consoles do there: its Evenkeel is too old");
        return refuse(ErrorCode::Refused, message, "upgrade all its members, and try again an hour later");
    }
    call.propose(Command::OtherPools { change: OtherPoolsChange::Show { name, pool } }).await?;
    Ok(Done::default())
}

pub async fn remove(call: &Call, name: String) -> Result<Done, ApiError> {
    call.propose(Command::OtherPools { change: OtherPoolsChange::Hide { name } }).await?;
    Ok(Done::default())
}

/// A client that asks the other pool with a person's token for that pool. It tries the hosts in the order of `addresses`.
pub fn client(pool: &OtherPool, addresses: Vec<SocketAddr>, token: Option<AdminToken>) -> Result<Client, ApiError> {
    let pinned: Result<Fingerprint, BadFingerprint> = pool.fingerprint.parse();
    let pinned = pinned.map_err(|error| internal("reading the fingerprint of another pool", &error))?;
    // The token of one pool must not get into the hands of another one.
    let token = token.filter(|token| token.fingerprint == pinned).unwrap_or_else(|| AdminToken::of_stranger(pinned));
    Ok(Client::new(Target::Remote { addresses, token }))
}

/// Asks all hosts of another pool at the same time. Returns the address of the first one that answers.
///
/// # Errors
/// None answers, or another pool does.
pub async fn look(name: &str, pool: &OtherPool) -> Result<(SocketAddr, VersionView), ApiError> {
    let mut asked = FuturesUnordered::new();
    for address in pool.addresses.iter().copied() {
        let client = client(pool, vec![address], None)?.within(LOOK_TIMEOUT);
        asked.push(async move { client.ask(ShowVersion {}).await.map(|found| (address, found)) });
    }
    let mut why = ClientError::TimedOut(LOOK_TIMEOUT);
    while let Some(answer) = asked.next().await {
        match answer {
            Ok(found) => return Ok(found),
            Err(error) => why = error,
        }
    }
    Err(away(name, why))
}

/// Says why a request has not reached the other pool.
pub fn away(name: &str, error: ClientError) -> ApiError {
    match error {
        ClientError::Api(error) => error,
        ClientError::NotThisPool { address, .. } => {
            let message =
                format!("the host at {address} does not have the fingerprint that was entered for pool {name}");
            ApiError::new(ErrorCode::Unreachable, message).hint(
                "run ev pool-show on that host. If that pool has new keys, enter the fingerprint that it prints \
                 (ev other-pool-add). If not, another machine has the address",
            )
        }
        error => ApiError::new(ErrorCode::Unreachable, format!("pool {name} does not answer: {error}"))
            .hint("check that its hosts are up, and that the hosts of this pool can reach their addresses"),
    }
}
