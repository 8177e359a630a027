//! A typed client: over the local socket, or over HTTPS to any host of the pool, from which it finds the master.

use std::any::TypeId;
use std::future::Future;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::pin::Pin;
use std::time::{Duration, Instant};

use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::body::{Bytes, Incoming};
use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use uuid::Uuid;

use crate::download::Download;
use crate::error::{ApiError, ErrorCode};
use crate::lines::Lines;
use crate::route::{Route, Verb};
use crate::token::AdminToken;
use crate::vm::Done;

/// How long one host may take to accept a connection before the next one is tried.
pub const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
/// How long an answer may take, unless the call says otherwise.
pub const ANSWER_TIMEOUT: Duration = Duration::from_secs(60);
/// How often a call follows "another host is the master" before it gives up.
pub const REDIRECTS_MAX: usize = 4;
/// For how long, and how often, a request is sent again after its connection broke.
const AGAIN_FOR: Duration = Duration::from_secs(10);
const AGAIN_AFTER: Duration = Duration::from_millis(200);
/// By this name hosts know that the client recognises the pool by its fingerprint. Browsers get another certificate. No machine has the name.
const SERVER_NAME: &str = "api.evenkeel.invalid";
/// Longest answer that is read into memory.
pub const ANSWER_BYTES_MAX: usize = 64 << 20;

/// Body of a request.
pub type Body = UnsyncBoxBody<Bytes, std::io::Error>;

/// A byte stream of any kind.
pub trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}
type BoxStream = Box<dyn Stream>;
type BoxFuture<'a, T> = Pin<Box<dyn Future<Output = T> + Send + 'a>>;

/// Where the API is reached.
#[derive(Clone)]
pub enum Target {
    /// The socket of the `evd` on this machine; needs no token.
    Local(PathBuf),
    /// Hosts of the pool, any of which may know the master.
    Remote { addresses: Vec<SocketAddr>, token: AdminToken },
}

/// Why a call got no answer of the kind that was asked for.
#[derive(Debug, thiserror::Error)]
pub enum ClientError {
    /// The API answered that it did not do it.
    #[error("{0}")]
    Api(ApiError),
    #[error("cannot reach {}: {}", .0.address, .0.source)]
    Unreachable(Box<Unreachable>),
    #[error(
        "{address} is not a host of this pool: its certificate is not one that the pool's authority gave to a host ({source})"
    )]
    NotThisPool { address: SocketAddr, source: std::io::Error },
    #[error("no answer within {} s", .0.as_secs())]
    TimedOut(Duration),
    #[error("the connection broke: {0}")]
    Broken(Box<dyn std::error::Error + Send + Sync>),
    #[error("the answer is not of the expected form ({0}): is the program on the other side of another version?")]
    Unreadable(serde_json::Error),
    #[error("hosts keep naming each other as pool master: an election is under way. Try again in a few seconds")]
    RedirectedInCircles,
}

/// The last address that was tried, and what happened there.
#[derive(Debug)]
pub struct Unreachable {
    pub address: String,
    pub source: std::io::Error,
}

fn broken(source: impl std::error::Error + Send + Sync + 'static) -> ClientError {
    ClientError::Broken(Box::new(source))
}

/// A client. Each request uses a connection of its own.
#[derive(Clone)]
pub struct Client {
    target: Target,
    answer_timeout: Duration,
}

/// A body of which all is there.
#[must_use]
pub fn whole_body(bytes: Bytes) -> Body {
    Full::new(bytes).map_err(|never| match never {}).boxed_unsync()
}

/// An empty body.
#[must_use]
pub fn empty_body() -> Body {
    whole_body(Bytes::new())
}

/// Path and query of a request.
///
/// # Errors
/// The query has a value that fits in no address.
pub fn address<R: Route>(key: &str, query: &R::Query) -> Result<String, ClientError> {
    let query = serde_urlencoded::to_string(query).map_err(broken)?;
    let path = R::ROW.path_of(key);
    Ok(if query.is_empty() { path } else { format!("{path}?{query}") })
}

impl Client {
    #[must_use]
    pub fn new(target: Target) -> Self {
        Self { target, answer_timeout: ANSWER_TIMEOUT }
    }

    /// The same client, whose answers may take this long.
    #[must_use]
    pub fn within(&self, answer_timeout: Duration) -> Self {
        Self { answer_timeout, ..self.clone() }
    }

    /// Makes a request. If the connection breaks before the answer, it is sent again, which does nothing twice.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn ask<R: Route>(&self, request: R) -> Result<R::Answer, ClientError> {
        const { assert!(!matches!(R::ROW.verb, Verb::Upload | Verb::Download | Verb::Connect | Verb::Follow | Verb::Text)) }
        let (key, query, body) = request.parts();
        let body = Bytes::from(serde_json::to_vec(&body).map_err(ClientError::Unreadable)?);
        // Only this answer can be made from what the pool remembers.
        let is_done = TypeId::of::<R::Answer>() == TypeId::of::<Done>();
        let answer = self.ask_with_json(R::ROW.verb, &address::<R>(&key, &query)?, &body, is_done).await?;
        serde_json::from_slice(&answer).map_err(ClientError::Unreadable)
    }

    /// The part of [`Self::ask`] that is the same for all routes, and so is compiled once.
    async fn ask_with_json(
        &self,
        verb: Verb,
        address: &str,
        body: &Bytes,
        is_done: bool,
    ) -> Result<Bytes, ClientError> {
        let once = Uuid::new_v4().to_string();
        let request = || {
            Request::builder()
                .method(verb.method())
                .uri(address)
                .header(header::CONTENT_TYPE, "application/json")
                .header("Idempotency-Key", &once)
                .body(whole_body(body.clone()))
                .map_err(broken)
        };
        let work = async {
            let mut broke_at: Option<Instant> = None;
            loop {
                let answer = async { read_answer(self.follow(request).await?).await }.await;
                let is_hopeless = broke_at.is_some_and(|at| at.elapsed() > AGAIN_FOR);
                match answer {
                    Err(ClientError::Broken(_)) if !is_hopeless => {
                        broke_at.get_or_insert_with(Instant::now);
                    }
                    Err(error) if broke_at.is_some() && !is_hopeless && may_pass(&error) => {}
                    Err(ClientError::Api(error)) if is_done && error.error == ErrorCode::DoneBefore => {
                        return done_before(&error);
                    }
                    answer => return answer,
                }
                tokio::time::sleep(AGAIN_AFTER).await;
            }
        };
        let timeout = self.answer_timeout;
        tokio::time::timeout(timeout, work).await.map_err(|_| ClientError::TimedOut(timeout))?
    }

    /// Sends a file, whose body can be made again for each host that is tried.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn upload<R: Route>(
        &self,
        request: R,
        length_bytes: u64,
        mut body: impl FnMut() -> std::io::Result<Body>,
    ) -> Result<R::Answer, ClientError> {
        const { assert!(matches!(R::ROW.verb, Verb::Upload)) }
        let (key, query, _) = request.parts();
        let address = address::<R>(&key, &query)?;
        let response = self
            .follow(|| {
                Request::builder()
                    .method(R::ROW.verb.method())
                    .uri(&address)
                    .header(header::CONTENT_LENGTH, length_bytes)
                    .body(body().map_err(broken)?)
                    .map_err(broken)
            })
            .await?;
        serde_json::from_slice(&read_answer(response).await?).map_err(ClientError::Unreadable)
    }

    /// Reads a file from `offset` on.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn download<R: Route>(&self, request: R, offset: u64) -> Result<Download, ClientError> {
        const { assert!(matches!(R::ROW.verb, Verb::Download)) }
        let (key, query, _) = request.parts();
        let address = address::<R>(&key, &query)?;
        let part = format!("bytes={offset}-");
        let request =
            || Request::builder().uri(&address).header(header::RANGE, &part).body(empty_body()).map_err(broken);
        let response = self.follow(request).await?;
        // Some files are given out as a whole only.
        let is_whole = offset == 0 && response.status() == StatusCode::OK;
        if !is_whole && response.status() != StatusCode::PARTIAL_CONTENT {
            return Err(ClientError::Api(read_error(response).await?));
        }
        Ok(Download::new(response.into_body()))
    }

    /// Follows what a route tells, until the connection ends.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn follow_lines<R: Route>(&self, request: R) -> Result<Lines, ClientError> {
        const { assert!(matches!(R::ROW.verb, Verb::Follow)) }
        let (key, query, _) = request.parts();
        let address = address::<R>(&key, &query)?;
        let request = || Request::builder().uri(&address).body(empty_body()).map_err(broken);
        let response = self.follow(request).await?;
        if !response.status().is_success() {
            return Err(ClientError::Api(read_error(response).await?));
        }
        Ok(Lines::new(response.into_body()))
    }

    /// Opens a byte stream in both directions.
    ///
    /// # Errors
    /// As [`ClientError`] says.
    pub async fn open<R: Route>(&self, request: R) -> Result<TokioIo<hyper::upgrade::Upgraded>, ClientError> {
        const { assert!(matches!(R::ROW.verb, Verb::Connect)) }
        let (key, query, _) = request.parts();
        let address = address::<R>(&key, &query)?;
        let response = self
            .follow(|| {
                Request::builder()
                    .uri(&address)
                    .header(header::CONNECTION, "upgrade")
                    .header(header::UPGRADE, "evenkeel-stream")
                    .body(empty_body())
                    .map_err(broken)
            })
            .await?;
        if response.status() != StatusCode::SWITCHING_PROTOCOLS {
            return Err(match read_answer(response).await {
                Err(error) => error,
                Ok(_) => ClientError::Broken("the host did not switch to a byte stream".into()),
            });
        }
        Ok(TokioIo::new(hyper::upgrade::on(response).await.map_err(broken)?))
    }

    /// Sends the request to one host after the other until one answers, and on to the master where one is named.
    ///
    /// # Errors
    /// As [`ClientError`] says. A refusal is an answer.
    pub async fn follow(
        &self,
        mut request: impl FnMut() -> Result<Request<Body>, ClientError>,
    ) -> Result<Response<Incoming>, ClientError> {
        let mut master = None;
        for _ in 0..REDIRECTS_MAX {
            let (stream, host) = self.connect(master).await?;
            let response = self.send(stream, &host, request()?).await?;
            if response.status() != StatusCode::MISDIRECTED_REQUEST {
                return Ok(response);
            }
            let error = read_error(response).await?;
            match error.master {
                Some(address) => master = Some(address),
                None => return Err(ClientError::Api(error)),
            }
        }
        Err(ClientError::RedirectedInCircles)
    }

    async fn send(
        &self,
        stream: BoxStream,
        host: &str,
        mut request: Request<Body>,
    ) -> Result<Response<Incoming>, ClientError> {
        let headers = request.headers_mut();
        if let Ok(value) = header::HeaderValue::from_str(host) {
            headers.insert(header::HOST, value);
        }
        if let Target::Remote { token, .. } = &self.target {
            let value = header::HeaderValue::from_str(&format!("Bearer {token}")).map_err(broken)?;
            headers.insert(header::AUTHORIZATION, value);
        }
        let (mut sender, connection) =
            hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(broken)?;
        tokio::spawn(connection.with_upgrades());
        sender.send_request(request).await.map_err(broken)
    }

    fn connect(&self, master: Option<SocketAddr>) -> BoxFuture<'_, Result<(BoxStream, String), ClientError>> {
        Box::pin(async move {
            let (addresses, token) = match &self.target {
                Target::Local(path) => {
                    let stream = UnixStream::connect(path).await.map_err(|source| {
                        ClientError::Unreachable(Box::new(Unreachable { address: path.display().to_string(), source }))
                    })?;
                    let stream: BoxStream = Box::new(stream);
                    return Ok((stream, "localhost".to_owned()));
                }
                Target::Remote { addresses, token } => (addresses, token),
            };
            let config = crate::tls::client_config(token.fingerprint).map_err(broken)?;
            let connector = tokio_rustls::TlsConnector::from(config);
            let mut last = None;
            for address in master.iter().chain(addresses) {
                match connect_tls(&connector, *address).await {
                    Ok(stream) => return Ok((stream, address.to_string())),
                    Err(error) => last = Some(error),
                }
            }
            Err(last.unwrap_or_else(|| ClientError::Broken("no address of a host is known".into())))
        })
    }
}

/// Errors that end within seconds: a daemon restarts, or the pool elects another master.
fn may_pass(error: &ClientError) -> bool {
    match error {
        ClientError::Unreachable(_) | ClientError::RedirectedInCircles => true,
        ClientError::Api(error) => {
            matches!(error.error, ErrorCode::NoMaster | ErrorCode::NotMaster | ErrorCode::Uninitialised)
        }
        _ => false,
    }
}

/// The answer to a request whose own answer was lost with its host. Few answers tell more than this.
fn done_before(error: &ApiError) -> Result<Bytes, ClientError> {
    let done = Done { notes: Vec::new(), job: error.job.map(Into::into) };
    serde_json::to_vec(&done).map(Bytes::from).map_err(ClientError::Unreadable)
}

async fn connect_tls(connector: &tokio_rustls::TlsConnector, address: SocketAddr) -> Result<BoxStream, ClientError> {
    let unreachable = |source| ClientError::Unreachable(Box::new(Unreachable { address: address.to_string(), source }));
    let attempt = async {
        let stream = TcpStream::connect(address).await.map_err(unreachable)?;
        let name = ServerName::try_from(SERVER_NAME).expect("a fixed DNS name");
        connector.connect(name, stream).await.map_err(|source| match source.kind() {
            std::io::ErrorKind::InvalidData => ClientError::NotThisPool { address, source },
            _ => unreachable(source),
        })
    };
    match tokio::time::timeout(CONNECT_TIMEOUT, attempt).await {
        Ok(stream) => Ok(Box::new(stream?)),
        Err(_) => Err(unreachable(std::io::ErrorKind::TimedOut.into())),
    }
}

async fn read_answer(response: Response<Incoming>) -> Result<Bytes, ClientError> {
    if !response.status().is_success() {
        return Err(ClientError::Api(read_error(response).await?));
    }
    read_body(response).await
}

async fn read_body(response: Response<Incoming>) -> Result<Bytes, ClientError> {
    let limited = http_body_util::Limited::new(response.into_body(), ANSWER_BYTES_MAX);
    Ok(limited.collect().await.map_err(ClientError::Broken)?.to_bytes())
}

async fn read_error(response: Response<Incoming>) -> Result<ApiError, ClientError> {
    let body = read_body(response).await?;
    serde_json::from_slice(&body).map_err(ClientError::Unreadable)
}

/// `text` as one segment of a path or value of a query.
#[must_use]
pub fn escape(text: &str) -> String {
    const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');
    utf8_percent_encode(text, RESERVED).to_string()
}
