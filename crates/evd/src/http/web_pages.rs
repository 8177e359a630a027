//! Lets only web pages of the pool use the API.
//!
//! A page of another web site can let the browser of an administrator send requests here. So a request is refused if it asks for a machine that is not
//! of this pool (DNS rebinding), or if a browser says that another site's page has sent it.

use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::PoolState;

use super::Door;
use super::answer::Instead;
use crate::app::App;
use crate::ops::access::audit;
use crate::remote::{PASSED_ON_FOR, SENT_BY_PAGE};

const METHODS: HeaderValue = HeaderValue::from_static("GET, POST, PUT, DELETE");
const HEADERS: HeaderValue =
    HeaderValue::from_static("authorization, content-type, evenkeel-other-token, idempotency-key");
/// For how long a browser remembers the two above, in seconds.
const REMEMBERED_S: HeaderValue = HeaderValue::from_static("600");

pub async fn guard(State(app): State<Arc<App>>, mut request: Request, next: Next) -> Response {
    let door = request.extensions().get::<Door>().copied();
    // Browsers can't reach the local socket. Without a pool there is no other door.
    let (Some(door), Ok(member)) = (door.filter(|door| *door != Door::Local), app.member()) else {
        return next.run(request).await;
    };
    let (door, page) = judge(door, request.headers(), &member.state());
    // An upload can take hours, and must not hold the membership.
    drop(member);
    request.extensions_mut().insert(door);
    let origin = match page {
        Ok(None) => return next.run(request).await,
        Ok(Some(origin)) => origin,
        Err(error) => {
            let wrong = text(request.headers(), error.field.as_deref().unwrap_or_default());
            return refuse(&app, door, &wrong, error);
        }
    };
    let is_question = request.method() == Method::OPTIONS;
    let mut response = if is_question { StatusCode::NO_CONTENT.into_response() } else { next.run(request).await };
    let headers = response.headers_mut();
    if is_question {
        headers.insert(header::ACCESS_CONTROL_ALLOW_METHODS, METHODS);
        headers.insert(header::ACCESS_CONTROL_ALLOW_HEADERS, HEADERS);
        headers.insert(header::ACCESS_CONTROL_MAX_AGE, REMEMBERED_S);
    }
    headers.insert(header::ACCESS_CONTROL_ALLOW_ORIGIN, origin);
    headers.append(header::VARY, HeaderValue::from_static("origin"));
    response
}

/// Through which door the request comes in truth, and the origin of the web page that has sent it, if one has.
fn judge(door: Door, headers: &HeaderMap, state: &PoolState) -> (Door, Result<Option<HeaderValue>, ApiError>) {
    match asked_through(door, headers, state) {
        (door @ Door::Remote(_), false) => (door, page(state, headers)),
        (door, _) => (door, Ok(None)),
    }
}

/// The origin of the web page that has sent the request, if one has. An error names the header that is wrong.
fn page(state: &PoolState, headers: &HeaderMap) -> Result<Option<HeaderValue>, ApiError> {
    let host = text(headers, header::HOST.as_str());
    // Every browser says whom it asks. A program may leave that out.
    let is_page = is_of_page(headers);
    if !host.is_empty() && !state.is_called(&host, is_page) {
        return Err(other_host(state, &host).field(header::HOST.as_str()));
    }
    match headers.get(header::ORIGIN) {
        Some(_) if !state.trusts_origin(&text(headers, header::ORIGIN.as_str()), &host) => {
            Err(other_page(state).field(header::ORIGIN.as_str()))
        }
        origin => Ok(origin.cloned()),
    }
}

fn text(headers: &HeaderMap, name: &str) -> String {
    headers.get(name).map_or_else(String::new, |value| value.to_str().unwrap_or("?").to_owned())
}

/// Whether a browser has sent the request.
pub fn is_of_page(headers: &HeaderMap) -> bool {
    headers.contains_key(header::ORIGIN) || headers.contains_key(SENT_BY_PAGE)
}

/// A host's certificate gives no rights to a web page, nor to the client for whom the host passes a request on. Also says whether that host has checked
/// already which web page has sent the request.
fn asked_through(door: Door, headers: &HeaderMap, state: &PoolState) -> (Door, bool) {
    let Door::Host(host, own) = door else { return (door, false) };
    // A host that was removed still has its certificate.
    let client = headers.get(PASSED_ON_FOR).filter(|_| state.members.contains_key(&host));
    let client = client.map(|value| value.to_str().ok().and_then(|text| text.parse().ok()));
    match client {
        Some(client) => (Door::Remote(client.unwrap_or(own)), true),
        None if is_of_page(headers) => (Door::Remote(own), false),
        None => (door, false),
    }
}

fn other_host(state: &PoolState, host: &str) -> ApiError {
    // The same text for all, because the audit trail counts equal refusals.
    ApiError::new(ErrorCode::Forbidden, "the request asks for a name or address that is not one of this pool").hint(
        format!(
            "use a name or address that ev host-list shows. An administrator can allow this one: {}",
            state.how_to_allow(host)
        ),
    )
}

fn other_page(state: &PoolState) -> ApiError {
    ApiError::new(ErrorCode::Forbidden, "a web page of another site has sent this request").hint(format!(
        "only pages of this pool's hosts can use the API. An administrator can allow another name: {}",
        state.how_to_allow("NAME")
    ))
}

fn refuse(app: &App, door: Door, wrong: &str, error: ApiError) -> Response {
    let from = if let Door::Remote(from) = door { Some(from) } else { None };
    let wrong: String = wrong.chars().take(100).collect();
    audit::note(app, ("", from), ("AskFromElsewhere", &wrong), true, Err(&error));
    Instead::from(error).into_response()
}
