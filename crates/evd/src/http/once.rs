//! Requests that are sent again because a connection broke. The first answer is given once more; after a change of the pool master, the pool state still
//! knows that the request was carried out.

use axum::http::HeaderMap;
use ev_api::route::Verb;

/// Names a request, so that it can be sent again.
pub const HEADER: &str = "idempotency-key";

/// The key of a request that changes something, if it has one.
pub fn key(verb: Verb, headers: &HeaderMap) -> Option<String> {
    let key = headers.get(HEADER).filter(|_| verb != Verb::Get)?;
    Some(key.to_str().ok()?.to_owned()).filter(|key| !key.is_empty())
}
