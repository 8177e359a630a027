//! Asks other hosts of the pool, over HTTPS with this host's certificate. A whole request can be carried there too: from the local socket to
//! the pool master, and from the master to the host that has an image or a console.

use std::future::pending;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::response::Response;
use ev_api::route::{Nothing, Route, Row};
use ev_api::token::AdminToken;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::HostId;
use ev_core::pool::Member as PoolMember;
use ev_wire::identity::{API_SERVER_NAME, Role, peer_of_certificates};
use hyper::client::conn::http1::SendRequest;
use hyper::header::HeaderValue;
use hyper::upgrade::Upgraded;
use hyper::{Request, StatusCode, header};
use hyper_util::rt::TokioIo;
use rustix::net::sockopt;
use rustls::pki_types::ServerName;
use serde::de::DeserializeOwned;
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::errors::internal;
use crate::host::clock;

use crate::pool::member::Member;

/// The address of the client for whom another host passes a request on. It is ignored in requests of others.
pub const PASSED_ON_FOR: &str = "evenkeel-for";
/// Browsers add it to each request, and no web page can remove it.
pub const SENT_BY_PAGE: &str = "sec-fetch-site";

/// How long the other host may take to accept the connection, handshake included.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// A request can take hours. The end of a host that loses its power in the middle is noticed after four times this time.
const ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// A byte stream to another host ends when no heartbeat of that host has arrived for this time.
const SILENCE_MAX: Duration = Duration::from_secs(5);
/// How often a byte stream checks the heartbeats of the other host.
const SILENCE_INTERVAL: Duration = Duration::from_secs(1);

/// Where the API of a host is.
///
/// # Errors
/// Its record is damaged: every host has an API.
pub fn api_of(host: &PoolMember) -> Result<SocketAddr, ApiError> {
    host.api.ok_or_else(|| ApiError::new(ErrorCode::Internal, format!("host {} has no API address", host.name)))
}

/// Asks the daemon of another host, or has it do something.
///
/// # Errors
/// It can't be reached, or it refuses.
pub async fn ask<R: Route<Query = Nothing>>(
    member: &Member,
    host: &PoolMember,
    request: R,
) -> Result<R::Answer, ApiError> {
    let (key, Nothing {}, body) = request.parts();
    let body = serde_json::to_vec(&body).map_err(|error| internal("encoding a request", &error))?;
    parse(&ask_with_json(member, host, &R::ROW, &key, body).await?)
}

/// The part of [`ask`] that is the same for all routes, and so is compiled once.
async fn ask_with_json(
    member: &Member,
    host: &PoolMember,
    row: &Row,
    key: &str,
    body: Vec<u8>,
) -> Result<Bytes, ApiError> {
    let request = Request::builder()
        .method(row.verb.method())
        .uri(row.path_of(key))
        .header(header::HOST, "host")
        .header(header::CONTENT_TYPE, "application/json")
        .body(Body::from(body))
        .map_err(|error| internal("making a request", &error))?;
    answer(forward(member, api_of(host)?, request).await?).await
}

/// Sends `request` to the host whose API is at `to`, and answers what that answers; joins both byte streams after an upgrade.
///
/// # Errors
/// The host can't be reached or broke off, or another member has its address.
pub async fn forward(member: &Member, to: SocketAddr, mut request: Request<Body>) -> Result<Response, ApiError> {
    strip(&mut request);
    connect(member, to).await?.send(member, request).await
}

/// The same for a client at the address `from`, with its token if it has one: the other host gives it no more rights than this client has.
///
/// # Errors
/// As [`forward`].
pub async fn forward_for(
    member: &Member,
    to: SocketAddr,
    mut request: Request<Body>,
    token: Option<&AdminToken>,
    from: IpAddr,
) -> Result<Response, ApiError> {
    speak_for(&mut request, token, from)?;
    connect(member, to).await?.send(member, request).await
}

/// Makes `request` that of the client at the address `from`.
pub(crate) fn speak_for(request: &mut Request<Body>, token: Option<&AdminToken>, from: IpAddr) -> Result<(), ApiError> {
    strip(request);
    let value = |text: String| HeaderValue::try_from(text).map_err(|error| internal("passing on a request", &error));
    if let Some(token) = token {
        request.headers_mut().insert(header::AUTHORIZATION, value(format!("Bearer {token}"))?);
    }
    request.headers_mut().insert(PASSED_ON_FOR, value(from.to_string())?);
    Ok(())
}

/// Removes what the client has said about itself: the other host takes the request for this host's.
pub(crate) fn strip(request: &mut Request<Body>) {
    for name in [header::AUTHORIZATION.as_str(), header::ORIGIN.as_str(), SENT_BY_PAGE, PASSED_ON_FOR] {
        request.headers_mut().remove(name);
    }
}

/// Opens a byte stream on another host.
///
/// # Errors
/// As [`forward`], or the other host refuses it.
pub async fn open<R: Route>(member: &Member, to: SocketAddr, key: &str) -> Result<TokioIo<Upgraded>, ApiError> {
    let request = Request::builder()
        .uri(R::ROW.path_of(key))
        .header(header::HOST, "host")
        .header(header::CONNECTION, "upgrade")
        .header(header::UPGRADE, "evenkeel-stream")
        .body(Body::empty())
        .map_err(|error| internal("making a request", &error))?;
    let sent = connect(member, to).await?.sender.send_request(request).await;
    let mut response = sent.map_err(|error| unreachable(to, &error))?;
    if response.status() == StatusCode::SWITCHING_PROTOCOLS {
        let stream = hyper::upgrade::on(&mut response).await;
        return stream.map(TokioIo::new).map_err(|error| unreachable(to, &error));
    }
    match json::<serde_json::Value>(response.map(Body::new)).await {
        Err(error) => Err(error),
        Ok(_) => Err(unreachable(to, &"it opened no stream")),
    }
}

/// Waits until no heartbeats arrive any more from the host whose API is at `to`. TCP alone can need many minutes to
/// notice that this host has lost its power.
pub fn silence_of(member: &Member, to: SocketAddr) -> impl Future<Output = ()> + Send + use<> {
    let (state, ear) = (member.state(), Arc::clone(&member.ear));
    let other = state.hosts().find(|host| host.api == Some(to) && host.id != member.host).map(|host| host.id);
    let is_heard = move |host: HostId| {
        let now = clock::now();
        ear.last().iter().any(|((from, _), at)| *from == host && now.since(*at) < SILENCE_MAX)
    };
    async move {
        // This host itself is never silent.
        let Some(other) = other else { return pending().await };
        loop {
            tokio::time::sleep(SILENCE_INTERVAL).await;
            if !is_heard(other) {
                return;
            }
        }
    }
}

fn unreachable(to: SocketAddr, error: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Unreachable, format!("cannot reach the host at {to}: {error}"))
        .hint("see ev host-list for the state of the hosts")
}

/// A connection to the API of another host, over which nothing was sent yet.
pub(crate) struct Connection {
    to: SocketAddr,
    sender: SendRequest<Body>,
}

impl Connection {
    /// Sends `request` as it is, and joins both byte streams after an upgrade.
    pub(crate) async fn send(self, member: &Member, mut request: Request<Body>) -> Result<Response, ApiError> {
        let Self { to, mut sender } = self;
        *request.uri_mut() = request
            .uri()
            .path_and_query()
            .and_then(|path| path.as_str().parse().ok())
            .unwrap_or_else(|| hyper::Uri::from_static("/"));
        let inbound = hyper::upgrade::on(&mut request);
        let mut response = sender.send_request(request).await.map_err(|error| unreachable(to, &error))?;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let (outbound, silence) = (hyper::upgrade::on(&mut response), silence_of(member, to));
            tokio::spawn(async move {
                if let (Ok(inbound), Ok(outbound)) = (inbound.await, outbound.await) {
                    let (mut inbound, mut outbound) = (TokioIo::new(inbound), TokioIo::new(outbound));
                    tokio::select! {
                        _ = tokio::io::copy_bidirectional(&mut inbound, &mut outbound) => {}
                        () = silence => {}
                    }
                }
            });
        }
        Ok(response.map(Body::new))
    }
}

/// Connects to the API of a host of the pool.
pub(crate) async fn connect(member: &Member, to: SocketAddr) -> Result<Connection, ApiError> {
    let unreachable = |error: &dyn std::fmt::Display| unreachable(to, error);
    let attempt = async {
        let stream = TcpStream::connect(to).await?;
        stream.set_nodelay(true)?;
        sockopt::set_socket_keepalive(&stream, true)?;
        sockopt::set_tcp_keepidle(&stream, ALIVE_INTERVAL)?;
        sockopt::set_tcp_keepintvl(&stream, ALIVE_INTERVAL)?;
        sockopt::set_tcp_keepcnt(&stream, 3)?;
        let name = ServerName::try_from(API_SERVER_NAME).expect("a fixed DNS name");
        TlsConnector::from(member.tls()).connect(name, stream).await
    };
    let stream = tokio::time::timeout(CONNECT_TIMEOUT, attempt)
        .await
        .map_err(|_| unreachable(&"no answer"))?
        .map_err(|error| unreachable(&error))?;
    // What is sent can be a secret of the hosts. A former member or a quorum server can have taken the address.
    let found = peer_of_certificates(stream.get_ref().1.peer_certificates()).map_err(|error| unreachable(&error))?;
    let wanted = member.state().hosts().find(|host| host.api == Some(to)).map(|host| host.id);
    if found.role != Role::Host || Some(found.member) != wanted {
        return Err(unreachable(&"another member of the pool answers there"));
    }
    let (sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(|error| unreachable(&error))?;
    tokio::spawn(connection.with_upgrades());
    Ok(Connection { to, sender })
}

/// Most bytes of another daemon's answer that are read into memory.
const ANSWER_BYTES_MAX: usize = 8 << 20;

/// Reads the JSON answer of another daemon.
///
/// # Errors
/// The error that it answered, or the answer is not understood.
pub async fn json<T: DeserializeOwned>(response: Response) -> Result<T, ApiError> {
    parse(&answer(response).await?)
}

/// The body of a good answer, or the error that the other daemon has answered.
async fn answer(response: Response) -> Result<Bytes, ApiError> {
    let success = response.status().is_success();
    let body =
        axum::body::to_bytes(response.into_body(), ANSWER_BYTES_MAX).await.map_err(|error| unreadable(&error))?;
    if success { Ok(body) } else { Err(parse(&body)?) }
}

fn parse<T: DeserializeOwned>(body: &[u8]) -> Result<T, ApiError> {
    serde_json::from_slice(body).map_err(|error| unreadable(&error))
}

fn unreadable(error: &dyn std::fmt::Display) -> ApiError {
    ApiError::new(ErrorCode::Internal, format!("another host's answer is not understood: {error}"))
        .hint("are all hosts of the same version?")
}
