//! Calls over loopback TLS: many at once, late, broken, to the wrong one, among rubbish.

use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ev_types::authority::AuthorityChange;
use ev_types::features::FeatureLevel;
use ev_types::ids::{Generation, MemberId, PoolId, VmId};
use ev_wire::frame::{Frame, FrameError, FrameKind, PROTOCOL_VERSION};
use ev_wire::identity::{
    Identity, Peer, PoolAuthority, Role, create_authority, new_key_and_request, server_name, sign_request,
};
use ev_wire::peer::{Directive, PeerAnswer, PeerCall, PeerRequest, PeerResponse, ProposeRefusal, Upgrade};
use ev_wire::stream::{read_frame, write_frame};
use ev_wire::transport::{BoxFuture, CallError, PeerClient, PeerHandler, PeerServer, SpeedError, Throughput, measure};
use serde::Serialize;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;
use uuid::Uuid;

fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(10))
}
/// Most attempts at a measurement. On a busy machine, the connection or the first piece can arrive too late for an
/// attempt.
const MEASUREMENTS_MAX: usize = 10;

fn pool() -> PoolId {
    PoolId(Uuid::from_u128(0xabc))
}

/// An address of this process, whose ports no other process takes.
fn own_address() -> Ipv4Addr {
    let [_, high, middle, low] = std::process::id().to_be_bytes();
    Ipv4Addr::new(127, high, middle, low)
}

fn identity(authority: &PoolAuthority, member: u64) -> Identity {
    let key = new_key_and_request().unwrap();
    let peer = Peer { pool: pool(), member: MemberId(member), role: Role::Host };
    let certificate = sign_request(authority, &key.request_pem, peer, "h1", &[]).unwrap();
    Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap()
}

/// Gives bodies back; an empty one never.
struct Echo {
    asked: Notify,
    /// The only address that a member is known to have; `None`: members have all addresses.
    member_at: Option<IpAddr>,
}

impl PeerHandler for Echo {
    fn call(&self, from: Peer, request: PeerRequest) -> BoxFuture<'_, PeerResponse> {
        Box::pin(async move {
            let PeerRequest::Command { body } = request else {
                return PeerResponse::Failed(format!("member {} asked for something else", from.member));
            };
            if body.is_empty() {
                self.asked.notify_one();
                std::future::pending::<()>().await;
            }
            PeerResponse::Command { body }
        })
    }

    fn is_address_of_member(&self, address: IpAddr) -> bool {
        self.member_at.is_none_or(|member| member == address)
    }
}

struct Setting {
    authority: PoolAuthority,
    server: Option<PeerServer>,
    address: SocketAddr,
    echo: Arc<Echo>,
    client: PeerClient,
}

impl Setting {
    async fn new() -> Self {
        Self::with_member_at(None).await
    }

    async fn with_member_at(member_at: Option<IpAddr>) -> Self {
        let authority = create_authority(pool()).unwrap();
        let echo = Arc::new(Echo { asked: Notify::new(), member_at });
        let client = PeerClient::new(&identity(&authority, 2));
        let address = SocketAddr::from((own_address(), 0));
        let mut setting = Self { authority, server: None, address, echo, client };
        setting.serve().await;
        setting
    }

    async fn serve(&mut self) {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.set_reuseaddr(true).unwrap();
        socket.bind(self.address).unwrap();
        let config = identity(&self.authority, 1).server_config();
        let server = PeerServer::start(socket.listen(16).unwrap(), config, self.echo.clone()).unwrap();
        self.address = server.address();
        self.server = Some(server);
    }

    async fn echo(&self, body: Vec<u8>, timeout: Duration) -> Result<Vec<u8>, CallError> {
        let request = PeerRequest::Command { body };
        match self.client.call(self.address, Some(MemberId(1)), request, timeout).await? {
            PeerResponse::Command { body } => Ok(body),
            other => panic!("{other:?}"),
        }
    }

    async fn tls(&self) -> tokio_rustls::client::TlsStream<TcpStream> {
        let connector = TlsConnector::from(identity(&self.authority, 2).client_config());
        let tcp = TcpStream::connect(self.address).await.unwrap();
        connector.connect(server_name(pool()), tcp).await.unwrap()
    }
}

#[tokio::test]
async fn many_calls_at_once_get_their_own_answers_and_a_stuck_one_holds_nobody_up() {
    let setting = Arc::new(Setting::new().await);
    let mut calls = JoinSet::new();
    let stuck = Arc::clone(&setting);
    calls.spawn(async move {
        // This time limit includes the wait for the connection.
        let answer = stuck.echo(Vec::new(), ev_pace::deadline(Duration::from_millis(1_500))).await;
        assert!(matches!(answer, Err(CallError::Timeout { .. })), "{answer:?}");
    });
    for number in 1..=500_u32 {
        let setting = Arc::clone(&setting);
        calls.spawn(async move {
            let body = number.to_be_bytes().repeat(100);
            assert_eq!(setting.echo(body.clone(), patience()).await, Ok(body));
        });
    }
    calls.join_all().await;
    let large = vec![5; 4 << 20];
    assert_eq!(setting.echo(large.clone(), patience()).await, Ok(large));
}

#[tokio::test]
async fn a_call_to_the_wrong_member_is_not_sent() {
    let setting = Setting::new().await;
    let error = setting.client.call(setting.address, Some(MemberId(9)), PeerRequest::Standing, patience()).await;
    let error = error.unwrap_err();
    assert!(matches!(error, CallError::WrongMember { found: MemberId(1), wanted: MemberId(9), .. }), "{error}");
    assert!(error.not_sent());
}

#[tokio::test]
async fn a_server_that_goes_away_breaks_the_call_and_is_found_again_when_it_is_back() {
    let mut setting = Setting::new().await;
    let client = setting.client.clone();
    let address = setting.address;
    let call =
        tokio::spawn(
            async move { client.call(address, None, PeerRequest::Command { body: Vec::new() }, patience()).await },
        );
    setting.echo.asked.notified().await;
    setting.server = None;
    let error = call.await.unwrap().unwrap_err();
    assert_eq!(error, CallError::Broken { address });
    assert!(!error.not_sent(), "it may have been carried out");

    let error = setting.echo(vec![1], patience()).await.unwrap_err();
    assert!(error.not_sent(), "{error}");
    setting.serve().await;
    let until = tokio::time::Instant::now() + patience();
    while setting.echo(vec![1], patience()).await.is_err() {
        assert!(tokio::time::Instant::now() < until, "not found again");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test]
async fn a_stranger_is_refused_and_members_are_served_on() {
    let setting = Setting::new().await;
    let stranger = PeerClient::new(&identity(&create_authority(pool()).unwrap(), 2));
    let error = stranger.call(setting.address, None, PeerRequest::Standing, patience()).await.unwrap_err();
    assert!(matches!(error, CallError::Connect { .. }), "{error}");
    assert_eq!(setting.echo(vec![1], patience()).await, Ok(vec![1]));
}

#[tokio::test]
async fn rubbish_before_and_after_the_handshake_ends_only_its_own_connection() {
    let setting = Setting::new().await;
    for rubbish in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0; 10_000], &[0x16, 3, 1, 0x40, 0, 1, 2]] {
        let mut stream = TcpStream::connect(setting.address).await.unwrap();
        stream.write_all(rubbish).await.unwrap();
    }
    let whole = standing_call(1).to_bytes();
    let mut damaged = whole.clone();
    *damaged.last_mut().unwrap() ^= 1;
    let unknown = Frame::empty(FrameKind(999)).to_bytes();
    let bad_body = Frame { kind: FrameKind::PEER_CALL, body: vec![0xff; 3] }.to_bytes();
    for rubbish in [b"rubbish inside TLS".to_vec(), damaged, unknown, bad_body] {
        let mut stream = setting.tls().await;
        stream.write_all(&rubbish).await.unwrap();
        let mut rest = Vec::new();
        // Closed by the server, without an answer.
        let read = tokio::time::timeout(patience(), stream.read_to_end(&mut rest)).await.unwrap();
        assert!(read.is_err() || rest.is_empty());
    }
    for cut in [3, 16, whole.len() - 1] {
        let mut stream = setting.tls().await;
        stream.write_all(&whole[..cut]).await.unwrap();
        stream.shutdown().await.unwrap();
    }
    assert_eq!(setting.echo(vec![1], patience()).await, Ok(vec![1]));
}

#[tokio::test]
async fn a_server_that_falls_silent_is_given_up() {
    let authority = create_authority(pool()).unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(identity(&authority, 1).server_config());
    let silent = tokio::spawn(async move {
        let stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        std::future::pending::<()>().await;
        drop(stream);
    });
    let client = PeerClient::new(&identity(&authority, 2));
    let error = client.call(address, None, PeerRequest::Standing, patience()).await.unwrap_err();
    assert_eq!(error, CallError::Broken { address }, "before the call's own timeout");
    silent.abort();
}

#[tokio::test]
async fn a_server_that_answers_rubbish_breaks_the_call() {
    let authority = create_authority(pool()).unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(identity(&authority, 1).server_config());
    let rubbish = tokio::spawn(async move {
        let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        write_frame(&mut stream, &Frame { kind: FrameKind::PEER_ANSWER, body: vec![0xff; 9] }).await.unwrap();
        std::future::pending::<()>().await;
    });
    let client = PeerClient::new(&identity(&authority, 2));
    let error = client.call(address, None, PeerRequest::Standing, patience()).await.unwrap_err();
    assert_eq!(error, CallError::Broken { address });
    rubbish.abort();
}

fn standing_call(id: u64) -> Frame {
    let call = PeerCall { id, features: FeatureLevel::SUPPORTED, request: PeerRequest::Standing };
    Frame::of(FrameKind::PEER_CALL, &call).unwrap()
}

/// Requests and answers of a release that does not exist yet.
#[derive(Serialize)]
enum Later {
    HandOver { epoch: u64 },
    Pause,
}

#[derive(Serialize)]
struct LaterCall {
    id: u64,
    features: FeatureLevel,
    request: Later,
}

#[derive(Serialize)]
struct LaterAnswer {
    id: u64,
    features: FeatureLevel,
    answer: Later,
}

const NEWER: FeatureLevel = FeatureLevel(FeatureLevel::SUPPORTED.0 + 1);

#[tokio::test]
async fn an_unknown_request_is_refused_by_name_and_the_connection_stays() {
    let setting = Setting::new().await;
    let mut stream = setting.tls().await;
    for (id, request, name) in [(7, Later::HandOver { epoch: 3 }, "HandOver"), (8, Later::Pause, "Pause")] {
        let call = LaterCall { id, features: NEWER, request };
        write_frame(&mut stream, &Frame::of(FrameKind::PEER_CALL, &call).unwrap()).await.unwrap();
        let frame = read_frame(&mut stream).await.unwrap().expect("the connection stays");
        let answer: PeerAnswer = frame.message(FrameKind::PEER_ANSWER).unwrap();
        assert_eq!((answer.id, answer.features), (id, FeatureLevel::SUPPORTED));
        let PeerResponse::Unsupported { request, reason } = answer.answer else { panic!("{answer:?}") };
        assert_eq!(request, name);
        assert!(reason.contains("unknown variant"), "{reason}");
    }
    write_frame(&mut stream, &standing_call(9)).await.unwrap();
    let frame = read_frame(&mut stream).await.unwrap().unwrap();
    assert_eq!(frame.message::<PeerAnswer>(FrameKind::PEER_ANSWER).unwrap().id, 9);
}

/// Accepts one connection, and answers its calls by `answer`, which gets their numbers.
async fn serve_by(answer: impl Fn(u64) -> Frame + Send + 'static) -> (SocketAddr, PeerClient) {
    let authority = create_authority(pool()).unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(identity(&authority, 1).server_config());
    tokio::spawn(async move {
        let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        while let Ok(Some(frame)) = read_frame(&mut stream).await {
            let reply = match frame.message::<PeerCall>(FrameKind::PEER_CALL) {
                Ok(call) => answer(call.id),
                Err(_) => Frame::empty(FrameKind::PONG),
            };
            write_frame(&mut stream, &reply).await.unwrap();
        }
    });
    (address, PeerClient::new(&identity(&authority, 2)))
}

#[tokio::test]
async fn a_refused_request_names_the_program_that_must_be_upgraded() {
    let refuse = |features| {
        move |id| {
            let answer = PeerResponse::Unsupported { request: "Standing".to_owned(), reason: "test".to_owned() };
            Frame::of(FrameKind::PEER_ANSWER, &PeerAnswer { id, features, answer }).unwrap()
        }
    };
    let older = FeatureLevel(0);
    for (features, advice) in [(older, "upgrade Evenkeel there"), (NEWER, "upgrade Evenkeel here")] {
        let (address, client) = serve_by(refuse(features)).await;
        let error = client.call(address, None, PeerRequest::Standing, patience()).await.unwrap_err();
        assert!(matches!(error, CallError::Unsupported { .. }) && error.not_sent(), "{error:?}");
        let text = error.to_string();
        assert!(text.contains("does not support the request Standing") && text.contains(advice), "{text}");
    }
}

#[tokio::test]
async fn an_unknown_answer_fails_its_own_call_only() {
    let (address, client) = serve_by(|id| {
        let known = PeerAnswer { id, features: NEWER, answer: PeerResponse::Dismissed };
        let later = LaterAnswer { id, features: NEWER, answer: Later::Pause };
        let first = Frame::of(FrameKind::PEER_ANSWER, &later).unwrap();
        if id == 1 { first } else { Frame::of(FrameKind::PEER_ANSWER, &known).unwrap() }
    })
    .await;
    let error = client.call(address, None, PeerRequest::Standing, patience()).await.unwrap_err();
    let CallError::UnknownAnswer { answer, upgrade, .. } = &error else { panic!("{error:?}") };
    assert_eq!((answer.as_str(), *upgrade), ("Pause", Upgrade::ThisSide));
    // There is no second connection: the server accepts one.
    let next = client.call(address, None, PeerRequest::Standing, patience()).await;
    assert_eq!(next, Ok(PeerResponse::Dismissed));
}

/// A frame with another version in its header.
fn of_version(version: u16, frame: &Frame) -> Vec<u8> {
    let mut bytes = frame.to_bytes();
    bytes[4..6].copy_from_slice(&version.to_be_bytes());
    bytes
}

#[tokio::test]
async fn a_client_with_the_old_protocol_is_shown_the_new_version() {
    let setting = Setting::new().await;
    let mut stream = setting.tls().await;
    stream.write_all(&of_version(1, &standing_call(1))).await.unwrap();
    let mut answer = Vec::new();
    let read = async {
        while answer.len() < 16 {
            assert!(stream.read_buf(&mut answer).await.unwrap() > 0, "closed without a frame");
        }
    };
    tokio::time::timeout(patience(), read).await.unwrap();
    assert_eq!(answer[..6], [&b"EVNK"[..], &PROTOCOL_VERSION.to_be_bytes()].concat());
}

#[tokio::test]
async fn a_server_with_another_protocol_is_named_in_the_error() {
    let authority = create_authority(pool()).unwrap();
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
    let address = listener.local_addr().unwrap();
    let acceptor = tokio_rustls::TlsAcceptor::from(identity(&authority, 1).server_config());
    tokio::spawn(async move {
        let mut stream = acceptor.accept(listener.accept().await.unwrap().0).await.unwrap();
        stream.write_all(&of_version(9, &Frame::empty(FrameKind::PONG))).await.unwrap();
        std::future::pending::<()>().await;
    });
    let client = PeerClient::new(&identity(&authority, 2));
    let error = client.call(address, None, PeerRequest::Standing, patience()).await.unwrap_err();
    assert_eq!(error, CallError::OtherVersion { address, error: FrameError::TooNew { theirs: 9 } });
    assert!(error.to_string().contains("upgrade Evenkeel on this machine"), "{error}");
}

async fn measured(setting: &Setting, member: u64, address: SocketAddr) -> Result<Throughput, SpeedError> {
    let config = identity(&setting.authority, 2).client_config();
    let mut more = 1..MEASUREMENTS_MAX;
    loop {
        let outcome = measure(Arc::clone(&config), pool(), MemberId(member), address).await;
        let came_too_late = matches!(outcome, Err(SpeedError::ConnectTimeout { .. }) | Ok(Throughput { bytes: 0, .. }));
        if !came_too_late || more.next().is_none() {
            return outcome;
        }
    }
}

#[tokio::test]
async fn a_links_speed_is_measured_with_the_member_that_was_meant() {
    let setting = Setting::new().await;
    let throughput = measured(&setting, 1, setting.address).await.unwrap();
    assert!(throughput.bytes > 0, "{throughput:?}");
    let other = measured(&setting, 3, setting.address).await;
    assert!(matches!(other, Err(SpeedError::WrongMember { found: MemberId(1), .. })), "{other:?}");
    let closed = TcpListener::bind((own_address(), 0)).await.unwrap().local_addr().unwrap();
    let nobody = measured(&setting, 1, closed).await;
    assert!(matches!(nobody, Err(SpeedError::Connect { .. })), "{nobody:?}");
}

/// Connects from this address again and again, says nothing, and never hangs up: as many connections as the server can have.
async fn occupy(from: Ipv4Addr, server: SocketAddr) -> Vec<TcpStream> {
    let mut silent = Vec::new();
    for _ in 0..600 {
        let socket = tokio::net::TcpSocket::new_v4().unwrap();
        socket.bind(SocketAddr::from((from, 0))).unwrap();
        // Those that the server has no room for wait in the kernel.
        match tokio::time::timeout(Duration::from_millis(100), socket.connect(server)).await {
            Ok(stream) => silent.push(stream.unwrap()),
            Err(_) => return silent,
        }
    }
    silent
}

#[tokio::test]
async fn a_stranger_that_occupies_all_places_keeps_no_member_out() {
    // The server drops silent connections after 2 s, and then anyone gets in. So the member must get in before, which a busy machine
    // may prevent once.
    let limit = Duration::from_secs(1);
    for _ in 0..MEASUREMENTS_MAX {
        let setting = Setting::with_member_at(Some(Ipv4Addr::LOCALHOST.into())).await;
        let _silent = occupy(own_address(), setting.address).await;
        if setting.echo(vec![1], limit).await == Ok(vec![1]) {
            return;
        }
    }
    panic!("the member never got in");
}

#[tokio::test]
async fn a_member_whose_address_nobody_knows_yet_gets_in_and_is_known_from_then_on() {
    let setting = Setting::with_member_at(Some(Ipv4Addr::new(192, 0, 2, 1).into())).await;
    assert_eq!(setting.echo(vec![1], patience()).await, Ok(vec![1]));
    let mut connections = Vec::new();
    for _ in 0..20 {
        connections.push(setting.tls().await);
    }
    let _silent = occupy(own_address(), setting.address).await;
    connections.push(setting.tls().await);
}

/// A quorum server that answers what only the pool master may answer.
struct Usurper;

impl PeerHandler for Usurper {
    fn call(&self, _from: Peer, request: PeerRequest) -> BoxFuture<'_, PeerResponse> {
        Box::pin(async move {
            match request {
                PeerRequest::Propose { .. } => PeerResponse::Proposed(Err(ProposeRefusal::NoSuchVm)),
                _ => PeerResponse::Directive(Box::new(Directive { vm: None, lease_ms: Some(60_000) })),
            }
        })
    }
}

#[tokio::test]
async fn a_stolen_quorum_server_cannot_grant_leases_or_answer_proposals() {
    let authority = create_authority(pool()).unwrap();
    let key = new_key_and_request().unwrap();
    let vm = VmId(Uuid::from_u128(1));
    let propose = PeerRequest::Propose { vm, seen: Generation(1), change: AuthorityChange::Ended { clean: true } };
    for (member, role) in [(3, Role::Quorum), (4, Role::Host)] {
        let peer = Peer { pool: pool(), member: MemberId(member), role };
        let certificate = sign_request(&authority, &key.request_pem, peer, "m", &[]).unwrap();
        let identity = Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap();
        let listener = TcpListener::bind((own_address(), 0)).await.unwrap();
        let server = PeerServer::start(listener, identity.server_config(), Arc::new(Usurper)).unwrap();
        let client = PeerClient::new(&self::identity(&authority, 1));
        for request in [PeerRequest::Standing, propose.clone()] {
            let answer = client.call(server.address(), Some(MemberId(member)), request, patience()).await;
            match role {
                Role::Host => drop(answer.unwrap()),
                Role::Quorum => assert!(matches!(answer, Err(CallError::NotAHost { .. })), "{answer:?}"),
            }
        }
    }
}
