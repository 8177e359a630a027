//! Two doors to one router: the administrator's local socket, and HTTPS. Each request carries a [`Door`] that says
//! through which it came.

mod answer;
pub mod audit;
pub mod auth;
mod compressed;
mod console;
mod download;
mod follow;
mod http2;
mod master;
mod metrics;
mod once;
pub mod other_pool;
mod request;
pub mod routes;
mod serve;
mod socket;
mod stalled;
mod streams;
mod unread;
mod upload;
pub mod web_pages;

use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use ev_core::ids::MemberId;
use ev_wire::transport::{Admission, StrangerLimits};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, UnixListener};
use tokio::sync::Semaphore;
use tokio_rustls::TlsAcceptor;

use stalled::{LimitedStream, limit_body};

/// Most HTTPS connections at once; the next one waits to be accepted.
const CONNECTIONS_MAX: usize = 256;
/// What machines that are no members can take of them. The rest is for the hosts of the pool.
const STRANGERS: StrangerLimits = StrangerLimits { places: 192, places_of_one_address: 16, held_min: Duration::ZERO };
const _: () = assert!(STRANGERS.places < CONNECTIONS_MAX);
/// A client that has not finished its TLS handshake by then is dropped.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// A client that has not sent its request's head by then is dropped.
const HEAD_TIMEOUT: Duration = Duration::from_secs(15);
/// After a failed accept (no file handles left, as a rule), so that the loop does not spin.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// Through which door a request came.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Door {
    /// The local socket: its file's mode lets only root in.
    Local,
    /// HTTPS, by a client at this address that showed the certificate of this host of the pool.
    Host(MemberId, IpAddr),
    /// HTTPS, by a client at this address that showed no certificate.
    Remote(IpAddr),
}

/// Serves the local socket until the process ends.
///
/// # Errors
/// The socket can't be made.
pub fn serve_local(path: &Path, router: Router) -> std::io::Result<tokio::task::JoinHandle<()>> {
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => return Err(error),
        Ok(()) | Err(_) => {}
    }
    let listener = UnixListener::bind(path)?;
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o600))?;
    Ok(tokio::spawn(async move {
        loop {
            match listener.accept().await {
                Ok((stream, _)) => {
                    // One that stops reading must not keep this host's membership for ever.
                    tokio::spawn(serve(LimitedStream::new(stream), router.clone(), Door::Local));
                }
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a connection on the local socket");
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }))
}

/// Tells hosts of the pool from others.
pub trait Hosts: Send + Sync + 'static {
    /// Which host's certificate a TLS connection showed.
    fn host_of(&self, connection: &rustls::ServerConnection) -> Option<MemberId>;
    /// Whether a member of the pool has this address.
    fn is_address_of_member(&self, address: IpAddr) -> bool;
}

/// Serves HTTPS until the task is aborted.
pub async fn serve_tls(listener: TcpListener, tls: Arc<rustls::ServerConfig>, hosts: Arc<dyn Hosts>, router: Router) {
    let acceptor = TlsAcceptor::from(tls);
    let admission = Admission::new("API", STRANGERS);
    let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
    loop {
        let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
        let (stream, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!(%error, "cannot accept an HTTPS connection");
                tokio::time::sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        let of_member = hosts.is_address_of_member(from.ip().to_canonical());
        let Some(mut admitted) = admission.admit(from, of_member) else { continue };
        let (acceptor, router, hosts) = (acceptor.clone(), router.clone(), Arc::clone(&hosts));
        tokio::spawn(async move {
            let _place = place;
            let _ = stream.set_nodelay(true);
            match tokio::time::timeout(HANDSHAKE_TIMEOUT, acceptor.accept(LimitedStream::new(stream))).await {
                Ok(Ok(stream)) => {
                    let host = hosts.host_of(stream.get_ref().1);
                    if host.is_some() {
                        admitted.is_member();
                    }
                    let from = from.ip().to_canonical();
                    let door = host.map_or(Door::Remote(from), |host| Door::Host(host, from));
                    if stream.get_ref().1.alpn_protocol() == Some(http2::NAME) {
                        note(http2::serve(stream, with_door(router, door)).await);
                    } else {
                        serve(stream, router, door).await;
                    }
                }
                Ok(Err(error)) => tracing::debug!(%error, "TLS handshake failed"),
                Err(_) => tracing::debug!("TLS handshake took too long"),
            }
        });
    }
}

async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, router: Router, door: Door) {
    let service = TowerToHyperService::new(with_door(router, door));
    let connection = hyper::server::conn::http1::Builder::new()
        .timer(TokioTimer::new())
        .header_read_timeout(HEAD_TIMEOUT)
        .serve_connection(TokioIo::new(stream), service)
        .with_upgrades();
    note(connection.await);
}

fn with_door(router: Router, door: Door) -> Router {
    router.layer(axum::Extension(door)).layer(axum::middleware::map_request(limit_body))
}

fn note(end: hyper::Result<()>) {
    if let Err(error) = end {
        tracing::debug!(%error, "an API connection broke");
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use axum::routing::{get, post, put};
    use ev_core::ids::PoolId;
    use ev_wire::identity::{Identity, Peer, Role, create_authority, new_key_and_request, server_name, sign_request};
    use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
    use tokio::net::{TcpSocket, TcpStream};
    use tokio::time::Instant;

    use super::*;
    use answer::Instead;

    const POOL: PoolId = PoolId(uuid::Uuid::from_u128(1));

    /// A stream to the API of a router, with room for 1 KiB in each direction.
    fn connect(router: Router) -> DuplexStream {
        let (client, server) = tokio::io::duplex(1024);
        tokio::spawn(serve(LimitedStream::new(server), router, Door::Remote(IpAddr::from([192, 0, 2, 1]))));
        client
    }

    async fn rest(stream: &mut DuplexStream) -> String {
        let mut text = Vec::new();
        stream.read_to_end(&mut text).await.unwrap();
        String::from_utf8(text).unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn a_small_request_that_never_ends_loses_its_place_after_30_s() {
        let mut client = connect(Router::new().route(
            "/",
            post(async |request| {
                request::Asked::receive(String::new(), request, true).await.map(|_| "done").map_err(Instead::from)
            }),
        ));
        client
            .write_all(b"POST / HTTP/1.1\r\nhost: h\r\ncontent-type: application/json\r\ncontent-length: 99\r\n\r\n")
            .await
            .unwrap();
        let start = Instant::now();
        let dribble = async {
            // It makes progress, a byte at a time.
            while client.write_all(b" ").await.is_ok() {
                tokio::time::sleep(Duration::from_secs(10)).await;
                if start.elapsed() > Duration::from_secs(600) {
                    break;
                }
            }
        };
        dribble.await;
        assert!(start.elapsed() <= Duration::from_secs(50), "{:?}", start.elapsed());
        assert!(rest(&mut client).await.starts_with("HTTP/1.1 504"));
    }

    #[tokio::test(start_paused = true)]
    async fn an_upload_may_take_hours_but_not_pause_for_30_s() {
        async fn take(request: axum::extract::Request) -> Result<String, axum::http::StatusCode> {
            let body = axum::body::to_bytes(request.into_body(), usize::MAX).await;
            body.map(|body| body.len().to_string()).map_err(|_| axum::http::StatusCode::REQUEST_TIMEOUT)
        }
        let head = b"PUT / HTTP/1.1\r\nhost: h\r\nconnection: close\r\ncontent-length: 1000\r\n\r\n";
        let mut steady = connect(Router::new().route("/", put(take)));
        steady.write_all(head).await.unwrap();
        for _ in 0..1000 {
            tokio::time::sleep(Duration::from_secs(20)).await;
            steady.write_all(b"x").await.unwrap();
        }
        let answer = rest(&mut steady).await;
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("1000"), "{answer}");

        let mut stuck = connect(Router::new().route("/", put(take)));
        stuck.write_all(head).await.unwrap();
        let start = Instant::now();
        assert!(rest(&mut stuck).await.starts_with("HTTP/1.1 408"));
        assert!(start.elapsed() < Duration::from_secs(31), "{:?}", start.elapsed());
    }

    #[tokio::test(start_paused = true)]
    async fn a_client_that_asks_and_never_reads_loses_its_place_after_30_s() {
        let mut client = connect(Router::new().route("/", get(async || "x".repeat(4096))));
        client.write_all(b"GET / HTTP/1.1\r\nhost: h\r\n\r\n").await.unwrap();
        tokio::time::sleep(Duration::from_secs(40)).await;
        // What had room, and not the rest.
        assert!(rest(&mut client).await.len() <= 1024);
    }

    fn identity() -> Identity {
        let authority = create_authority(POOL).unwrap();
        let key = new_key_and_request().unwrap();
        let peer = Peer { pool: POOL, member: MemberId(1), role: Role::Host };
        let certificate = sign_request(&authority, &key.request_pem, peer, "h1", &[]).unwrap();
        Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap()
    }

    /// The only member has the address 127.0.0.1.
    struct OneMember;

    impl Hosts for OneMember {
        fn host_of(&self, _connection: &rustls::ServerConnection) -> Option<MemberId> {
            None
        }

        fn is_address_of_member(&self, address: IpAddr) -> bool {
            address == IpAddr::from([127, 0, 0, 1])
        }
    }

    async fn connect_from(from: [u8; 4], to: SocketAddr) -> TcpStream {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind((from, 0).into()).unwrap();
        socket.connect(to).await.unwrap()
    }

    #[tokio::test(start_paused = true)]
    async fn strangers_that_occupy_the_api_leave_places_for_hosts() {
        // The test's clock does not advance while this thread runs. Otherwise the server would drop silent strangers
        // before a busy machine has finished the test.
        let (_end, ended) = std::sync::mpsc::channel::<()>();
        let _clock =
            tokio::task::spawn_blocking(move || ended.recv_timeout(ev_pace::deadline(Duration::from_secs(60))));
        let identity = identity();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let router = Router::new().route("/", get(async || "here"));
        let server = tokio::spawn(serve_tls(listener, identity.api_server_config(), Arc::new(OneMember), router));
        let mut silent = Vec::new();
        for host in 1..=20 {
            for _ in 0..20 {
                silent.push(connect_from([127, 1, 1, host], address).await);
            }
        }
        let connector = tokio_rustls::TlsConnector::from(identity.client_config());
        let stream = connect_from([127, 0, 0, 1], address).await;
        let mut stream = connector.connect(server_name(POOL), stream).await.unwrap();
        stream.write_all(b"GET / HTTP/1.1\r\nhost: h\r\nconnection: close\r\n\r\n").await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.ends_with("here"), "{answer}");
        // A stranger has 16 places. The server closes the rest without a word.
        let patience = ev_pace::deadline(Duration::from_secs(10));
        for closed in [399, 16] {
            assert!(tokio::time::timeout(patience, silent[closed].read_u8()).await.expect("it is closed").is_err());
        }
        for open in [0, 15] {
            let error = silent[open].try_read(&mut [0]).expect_err("it is open and says nothing");
            assert_eq!(error.kind(), std::io::ErrorKind::WouldBlock);
        }
        server.abort();
    }
}
