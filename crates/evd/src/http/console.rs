//! Serves the console to browsers.

use std::net::SocketAddr;
use std::sync::Arc;

use axum::extract::{Request, State};
use axum::http::{HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use ev_api::{ApiError, ErrorCode, PREFIX};
use ev_core::pool::PoolState;

use super::answer::Instead;
use crate::app::App;
use crate::errors::internal;

const FOR_EVER: HeaderValue = HeaderValue::from_static("public, max-age=31536000, immutable");
/// The page names the files of its own version, so an old one must not be kept.
const NEVER: HeaderValue = HeaderValue::from_static("no-store");

/// Whatever is no route of the API: a file of the console, or an error.
pub async fn file(State(app): State<Arc<App>>, request: Request) -> Response {
    let (path, is_get) = (request.uri().path(), request.method() == Method::GET);
    let Some(file) = ev_console::file(path).filter(|_| is_get) else { return no_such_path(path) };
    let policy = match HeaderValue::try_from(policy(path, app.member().ok().map(|member| member.state()).as_deref())) {
        Ok(policy) => policy,
        Err(error) => return Instead::from(internal("describing the console's rights", &error)).into_response(),
    };
    let mut response = file.content.into_response();
    let headers = response.headers_mut();
    headers.insert(header::CONTENT_TYPE, HeaderValue::from_static(file.kind));
    if file.is_gzip {
        headers.insert(header::CONTENT_ENCODING, HeaderValue::from_static("gzip"));
    }
    headers.insert(header::CACHE_CONTROL, if file.is_final { FOR_EVER } else { NEVER });
    headers.insert(header::CONTENT_SECURITY_POLICY, policy);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    headers.insert(header::REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    response
}

/// What the page may load and whom it may ask: files of this host, and the API of each host of the pool.
fn policy(path: &str, state: Option<&PoolState>) -> String {
    let hosts = state.into_iter().flat_map(|state| state.hosts().filter_map(|host| host.api));
    let hosts: String = hosts.map(source).map(|api| format!(" https://{api} wss://{api}")).collect();
    // The terminal writes its own styles. So it is a document of its own, in a frame.
    let (styles, frames) = if path == "/serial.html" { (" 'unsafe-inline'", "'self'") } else { ("", "'none'") };
    format!(
        "default-src 'none'; script-src 'self'; style-src 'self'{styles}; font-src 'self'; img-src 'self' data: blob:; \
         connect-src 'self'{hosts}; frame-src 'self'; form-action 'none'; base-uri 'none'; frame-ancestors {frames}; \
         require-trusted-types-for 'script'"
    )
}

/// A host in the words of a content security policy. These have none for a single IPv6 address.
fn source(api: SocketAddr) -> String {
    if api.is_ipv6() { format!("*:{}", api.port()) } else { api.to_string() }
}

fn no_such_path(path: &str) -> Response {
    let error = if path.starts_with(PREFIX) {
        ApiError::new(ErrorCode::NotFound, "there is no such path in this API, version 1")
            .hint("GET /v1/openapi.json lists them. Is ev of the same version as evd?")
    } else {
        ApiError::new(ErrorCode::NotFound, "there is no such file").hint("the console begins at /")
    };
    Instead::from(error).into_response()
}

/// The certificate of the web authority, with the type of file that browsers offer to import.
pub fn authority_file(certificate: String) -> Response {
    ([(header::CONTENT_TYPE, "application/x-x509-ca-cert")], certificate).into_response()
}
