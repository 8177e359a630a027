//! The daemon as a process, with a host of a pool in this one.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::ids::{MemberId, NetworkId, PoolId};
use ev_core::pool::{Command as Change, CpuFacts, Member, MemberKind, MemoryTracking, Network, Outcome, PoolInfo};
use ev_pool::quorum::{EnlistError, Enlistment, dismiss, enlist};
use ev_pool::{PoolNode, PoolNodeConfig, RaftTimes, Reconciled, VoterRole};
use ev_wire::frame::{Frame, FrameKind};
use ev_wire::identity::{
    Identity, Peer, PoolAuthority, Role, create_authority, new_key_and_request, server_name, sign_request,
};
use ev_wire::peer::{PeerCall, PeerRequest, PeerResponse};
use ev_wire::quorum::Invitation;
use ev_wire::stream::{read_frame, write_frame};
use ev_wire::transport::{BoxFuture, PeerClient, PeerHandler, PeerServer};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tempfile::TempDir;
use tokio::net::TcpListener;
use tokio::time::Instant;
use uuid::Uuid;

fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(20))
}

struct Daemon {
    folder: TempDir,
    address: SocketAddr,
    process: Option<Child>,
}

/// Addresses that no other test uses, and no other daemon of this one: from this process's number.
fn address() -> SocketAddr {
    static MADE: AtomicU8 = AtomicU8::new(0);
    let [.., high, low] = std::process::id().to_be_bytes();
    let number = MADE.fetch_add(1, Ordering::Relaxed);
    SocketAddr::new(Ipv4Addr::new(127, 96 + number, high, low).into(), 7412)
}

impl Daemon {
    fn new() -> Self {
        let (folder, address) = (TempDir::new().unwrap(), address());
        let text = format!(
            "address = '{}'\nport = {}\nstate_dir = '{}'\ntell_after_s = 2\n",
            address.ip(),
            address.port(),
            folder.path().join("state").display()
        );
        std::fs::write(folder.path().join("quorumd.toml"), text).unwrap();
        Self { folder, address, process: None }
    }

    fn command(&self) -> Command {
        let mut command = Command::new(env!("CARGO_BIN_EXE_ev-quorumd"));
        command.env_remove("RUST_LOG").arg("--config").arg(self.folder.path().join("quorumd.toml"));
        command
    }

    fn start(&mut self) {
        let mut process = self.command().stderr(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(process.stderr.take().unwrap()).lines();
        let serving = lines.by_ref().map(Result::unwrap).find(|line| line.contains("serving"));
        assert!(serving.is_some(), "it ended before it served");
        // Read on, so that it never waits for us.
        std::thread::spawn(move || lines.for_each(|line| eprintln!("quorumd: {}", line.unwrap_or_default())));
        self.process = Some(process);
    }

    fn kill(&mut self) {
        let mut process = self.process.take().unwrap();
        process.kill().unwrap();
        process.wait().unwrap();
    }

    fn run(&self, arguments: &[&str]) -> (bool, String) {
        let output = self.command().args(arguments).output().unwrap();
        let text = [output.stdout, output.stderr].concat();
        (output.status.success(), String::from_utf8(text).unwrap())
    }

    /// Waits until its status has all of these.
    async fn says(&self, wanted: &[&str]) {
        let deadline = Instant::now() + patience();
        loop {
            let (good, text) = self.run(&["status"]);
            if good && wanted.iter().all(|one| text.contains(one)) {
                return;
            }
            assert!(Instant::now() < deadline, "{text}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    fn invitation(&self) -> Invitation {
        let (good, text) = self.run(&["invite"]);
        assert!(good, "{text}");
        text.parse().unwrap()
    }

    fn pool_folders(&self) -> Vec<PathBuf> {
        let dir = self.folder.path().join("state/pools");
        std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()).collect()
    }

    /// Waits until the daemon has the folders of exactly `count` pools.
    async fn has_pools(&self, count: usize) {
        let deadline = Instant::now() + patience();
        while self.pool_folders().len() != count {
            assert!(Instant::now() < deadline, "{:?}", self.pool_folders());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    fn resident_kib(&self) -> u64 {
        let path = format!("/proc/{}/status", self.process.as_ref().unwrap().id());
        let status = std::fs::read_to_string(path).unwrap();
        let line = status.lines().find(|line| line.starts_with("VmRSS:")).unwrap();
        line.split_whitespace().nth(1).unwrap().parse().unwrap()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        if self.process.is_some() {
            self.kill();
        }
    }
}

/// Member 1 of a pool, in this process.
struct Host {
    pool: PoolId,
    authority: PoolAuthority,
    identity: Arc<Identity>,
    node: PoolNode,
    _server: PeerServer,
    _folder: TempDir,
}

struct Handler(PoolNode);

impl PeerHandler for Handler {
    fn call(&self, from: Peer, request: PeerRequest) -> BoxFuture<'_, PeerResponse> {
        Box::pin(async move { self.0.answer(from, request).await.unwrap_or(PeerResponse::Failed(String::new())) })
    }
}

fn member(id: u64, name: &str, kind: MemberKind, peer: SocketAddr) -> Member {
    Member {
        id: MemberId(id),
        uuid: Uuid::new_v4(),
        name: name.to_owned(),
        kind,
        peer,
        api: None,
        heartbeat_port: 0,
        link_port_base: 0,
        private: Vec::new(),
        cpu: CpuFacts::default(),
        qemu_version: String::new(),
        machines: Vec::new(),
        memory_tracking: MemoryTracking::Untried,
    }
}

impl Host {
    async fn new() -> Self {
        let pool = PoolId(Uuid::new_v4());
        let authority = create_authority(pool).unwrap();
        let key = new_key_and_request().unwrap();
        let peer = Peer { pool, member: MemberId(1), role: Role::Host };
        let certificate = sign_request(&authority, &key.request_pem, peer, "h1", &[]).unwrap();
        let identity = Arc::new(Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap());
        let folder = TempDir::new().unwrap();
        let config = PoolNodeConfig {
            dir: folder.path().to_owned(),
            identity: Arc::clone(&identity),
            times: RaftTimes::default(),
            supports: FeatureLevel::SUPPORTED,
            was_member: false,
        };
        let node = PoolNode::start(config).await.unwrap();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = PeerServer::start(listener, identity.server_config(), Arc::new(Handler(node.clone()))).unwrap();
        node.initialize(&[address]).await.unwrap();
        let create = Change::PoolCreate {
            pool: PoolInfo { id: pool, name: "test".to_owned() },
            first: Box::new(member(1, "h1", MemberKind::Host, address)),
            network: Network {
                id: NetworkId(Uuid::new_v4()),
                name: "net".to_owned(),
                bridge: "br0".to_owned(),
                settings: Default::default(),
            },
            admin_token: "0".repeat(64),
        };
        assert_eq!(node.propose(create, patience()).await, Ok(Outcome::Done));
        Self { pool, authority, identity, node, _server: server, _folder: folder }
    }

    /// A host whose pool has this quorum server, which is up to date but has no vote yet.
    async fn with(daemon: &Daemon) -> (Self, MemberId) {
        let host = Self::new().await;
        let id = host.add("third", daemon.address).await;
        host.enlist(daemon.invitation(), id).await.unwrap();
        host.caught_up(id).await;
        (host, id)
    }

    async fn add(&self, name: &str, address: SocketAddr) -> MemberId {
        let one = member(0, name, MemberKind::QuorumServer, address);
        match self.node.propose(Change::MemberAdd { member: Box::new(one) }, patience()).await {
            Ok(Outcome::MemberAdded(id)) => id,
            other => panic!("{other:?}"),
        }
    }

    async fn enlist(&self, invitation: Invitation, member: MemberId) -> Result<(), EnlistError> {
        let enlistment = Enlistment { invitation, pool_name: "test".to_owned(), member, name: "third".to_owned() };
        enlist(&self.authority, &enlistment).await
    }

    /// Reconcile until the consensus group is as the pool state wants it.
    async fn settled(&self) {
        let deadline = Instant::now() + patience();
        while self.node.reconcile_membership().await != Ok(Reconciled::Settled) {
            assert!(Instant::now() < deadline, "{:?}", self.node.status());
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }

    /// Reconcile until a member has caught up with the log.
    async fn caught_up(&self, member: MemberId) {
        let deadline = Instant::now() + patience();
        loop {
            let status = self.node.status();
            let settled = self.node.reconcile_membership().await == Ok(Reconciled::Settled);
            let found = status.members.iter().find(|one| one.at.member == member);
            if settled && found.is_some_and(|one| one.lag_entries == Some(0)) {
                return;
            }
            assert!(Instant::now() < deadline, "{status:?}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_is_enlisted_survives_its_death_and_is_dismissed() {
    let mut daemon = Daemon::new();
    daemon.start();
    let host = Host::new().await;
    let (good, text) = daemon.run(&["status"]);
    assert!(good && text.contains("serves no pool yet"), "{text}");

    let id = host.add("third", daemon.address).await;
    host.enlist(daemon.invitation(), id).await.unwrap();
    host.caught_up(id).await;
    // It has the log, and learns last of all from the next append how far that is committed.
    daemon.says(&["member 2", "master: h1"]).await;
    println!("resident with one pool: {} KiB", daemon.resident_kib());

    // Let it vote, which the plan for one host does not ask for, so that its memory counts.
    host.node.promote(id).await.unwrap();
    assert!(host.node.status().members.iter().all(|one| one.role == VoterRole::Voter));
    daemon.kill();
    daemon.start();
    let note = Change::AdminTokenAdd { hash: "with its vote".to_owned(), name: String::new(), rights: None };
    assert_eq!(host.node.propose(note, patience()).await, Ok(Outcome::Done));

    host.node.propose(Change::MemberRemove { id }, patience()).await.unwrap();
    let from = Peer { role: Role::Quorum, member: id, ..host.identity.peer() };
    let is_told_to_go =
        async || matches!(host.node.answer(from, PeerRequest::Standing).await, Ok(PeerResponse::Removed));
    assert!(!is_told_to_go().await, "the pool needs its vote to take that vote away");
    host.settled().await;
    assert!(is_told_to_go().await);
    dismiss(&host.identity, id, daemon.address).await.unwrap();
    // If the daemon already knew of its removal from the pool, it confirms the dismissal while it is still deleting the
    // pool's folder.
    daemon.has_pools(0).await;
    // The daemon confirms the dismissal again, although it has forgotten the pool.
    dismiss(&host.identity, id, daemon.address).await.unwrap();
    daemon.kill();
    assert!(dismiss(&host.identity, id, daemon.address).await.is_err(), "nobody knows whether it has heard of it");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_with_a_damaged_database_gets_a_new_copy_and_votes_again() {
    let mut daemon = Daemon::new();
    daemon.start();
    let (host, id) = Host::with(&daemon).await;
    host.node.promote(id).await.unwrap();
    daemon.kill();
    let database = daemon.pool_folders()[0].join("raft.redb");
    std::fs::write(&database, b"not a database").unwrap();
    daemon.start();
    let note = Change::AdminTokenAdd { hash: "with its vote".to_owned(), name: String::new(), rights: None };
    assert_eq!(host.node.propose(note, patience()).await, Ok(Outcome::Done));
    let mut state = host.node.state();
    let told = state.wait_for(|state| state.events.iter().any(|event| event.text.contains("was damaged")));
    tokio::time::timeout(patience(), told).await.expect("an event tells of it").unwrap();
    assert_eq!(std::fs::read(database.with_extension("redb.damaged-1")).unwrap(), b"not a database");
    let (good, text) = daemon.run(&["trust"]);
    assert!(!good && text.contains("VMs continue from older disks") && text.contains("--accept-loss"), "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quorum_server_that_was_away_when_it_was_removed_forgets_the_pool_at_its_return() {
    let (mut daemon, mut second) = (Daemon::new(), Daemon::new());
    daemon.start();
    second.start();
    let (host, other) = (Host::new().await, Host::new().await);
    let id = other.add("third", daemon.address).await;
    other.enlist(daemon.invitation(), id).await.unwrap();
    // Both vote: only who votes asks the others how they stand.
    for (name, server) in [("third", &daemon), ("fourth", &second)] {
        let id = host.add(name, server.address).await;
        host.enlist(server.invitation(), id).await.unwrap();
        host.caught_up(id).await;
    }
    for id in [2, 3] {
        host.node.promote(MemberId(id)).await.unwrap();
    }
    daemon.kill();
    host.node.propose(Change::MemberRemove { id: MemberId(2) }, patience()).await.unwrap();
    host.settled().await;
    daemon.start();
    daemon.has_pools(1).await;
    assert!(daemon.pool_folders()[0].ends_with(other.pool.to_string()), "the other pool's stays");
}

/// It ends with the test, also if that fails.
struct Server(Child);

impl Drop for Server {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn people_are_told_by_the_quorum_server_when_no_host_is_heard() {
    const SERVERS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../ev-notify/tests");
    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    let mut daemon = Daemon::new();
    daemon.start();
    let (host, id) = Host::with(&daemon).await;

    // Each server numbers its files independently, so each needs its own folder.
    let (mails, hooks) = (TempDir::new().unwrap(), TempDir::new().unwrap());
    let ip = address().ip();
    let (mail_place, hook_place) = (format!("{ip}:8025"), format!("{ip}:8080"));
    let start = |program: &str, folder: &TempDir, arguments: &[&str]| {
        let mut command = Command::new("/usr/bin/python3");
        Server(command.arg(format!("{SERVERS}/{program}")).arg(folder.path()).args(arguments).spawn().unwrap())
    };
    let _mail_server = start("smtp_server.py", &mails, &["plain", &mail_place]);
    let _hook_server = start("hook_server.py", &hooks, &["http", &hook_place, SECRET, "0"]);
    // The second one corrects the first.
    for smtp in [&format!("{ip}:1"), &mail_place] {
        let how = ["notify-add", "mail", "ops@example.org", "--smtp", smtp, "--security", "plain"];
        let (good, text) = daemon.run(&how);
        assert!(good, "{text}");
    }
    let (url, secret) = (format!("http://{hook_place}/hook"), hooks.path().join("secret"));
    std::fs::write(&secret, SECRET).unwrap();
    let (good, text) = daemon.run(&["notify-add", "webhook", &url, "--secret-file", secret.to_str().unwrap()]);
    assert!(good && text.contains(&format!("{ip}-")), "{text}");
    let deadline = Instant::now() + patience();
    while !daemon.run(&["notify-test"]).0 {
        assert!(Instant::now() < deadline, "{:?}", daemon.run(&["notify-test"]));
    }
    let mut state = host.node.state();
    let told = state.wait_for(|state| state.tells.get(&id) == Some(&2));
    tokio::time::timeout(patience(), told).await.expect("the pool knows that it tells somebody").unwrap();

    host.node.clone().close().await;
    drop(host);
    let messages = || {
        let entries = [&mails, &hooks].map(|folder| std::fs::read_dir(folder.path()).unwrap()).into_iter().flatten();
        let files = entries.map(|entry| entry.unwrap().path());
        let messages = files.filter(|path| path.extension().is_some_and(|kind| kind == "mail" || kind == "json"));
        messages.map(|path| std::fs::read_to_string(path).unwrap()).collect::<String>()
    };
    let deadline = Instant::now() + patience();
    for part in ["Subject: [test] all hosts of test are silent", r#"{"kind": "hosts-silent"}"#] {
        while !messages().contains(part) {
            assert!(Instant::now() < deadline, "{part} is not in {}", messages());
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
    let (good, text) = daemon.run(&["notify-remove", "ops"]);
    assert!(good, "{text}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn several_pools_share_one_daemon() {
    let mut daemon = Daemon::new();
    daemon.start();
    let (one, two) = (Host::new().await, Host::new().await);
    for host in [&one, &two] {
        let id = host.add("third", daemon.address).await;
        host.enlist(daemon.invitation(), id).await.unwrap();
        host.caught_up(id).await;
    }
    let (_, text) = daemon.run(&["status", "--output", "json"]);
    assert!(text.contains(&one.pool.to_string()) && text.contains(&two.pool.to_string()), "{text}");
    dismiss(&one.identity, MemberId(2), daemon.address).await.unwrap();
    assert_eq!(daemon.pool_folders().len(), 1);
    two.caught_up(MemberId(2)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invitation_works_once_and_only_at_the_server_that_made_it() {
    let mut daemon = Daemon::new();
    daemon.start();
    let host = Host::new().await;
    let id = host.add("third", daemon.address).await;
    let good = daemon.invitation();

    let wrong_secret = Invitation { secret: "0".repeat(64), ..good.clone() };
    let error = host.enlist(wrong_secret, id).await.unwrap_err().to_string();
    assert!(error.contains("unknown, used or expired"), "{error}");

    let other = host.identity.authority_fingerprint();
    let wrong_server = Invitation { fingerprint: other, ..good.clone() };
    assert!(matches!(host.enlist(wrong_server, id).await, Err(EnlistError::Connect { .. })));

    host.enlist(good.clone(), id).await.unwrap();
    let error = host.enlist(good, id).await.unwrap_err().to_string();
    assert!(error.contains("unknown, used or expired"), "{error}");

    // A second time under the same number: refused; under a new number, after the first was given up: taken.
    let error = host.enlist(daemon.invitation(), id).await.unwrap_err().to_string();
    assert!(error.contains("already is member 2"), "{error}");
    host.node.propose(Change::MemberRemove { id }, patience()).await.unwrap();
    let again = host.add("third", daemon.address).await;
    host.enlist(daemon.invitation(), again).await.unwrap();
    host.caught_up(again).await;
    assert_eq!(daemon.pool_folders().len(), 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rubbish_on_the_port_and_a_damaged_pool_stop_nobody_else() {
    let mut daemon = Daemon::new();
    daemon.start();
    let (one, two) = (Host::new().await, Host::new().await);
    for host in [&one, &two] {
        let id = host.add("third", daemon.address).await;
        host.enlist(daemon.invitation(), id).await.unwrap();
        host.caught_up(id).await;
    }
    for rubbish in [&b"GET / HTTP/1.1\r\n\r\n"[..], &[0x16, 3, 1, 0xff, 0xff, 1, 2, 3], &[0; 4_096]] {
        TcpStream::connect(daemon.address).unwrap().write_all(rubbish).unwrap();
    }
    two.caught_up(MemberId(2)).await;

    daemon.kill();
    let folder = daemon.folder.path().join("state/pools").join(one.pool.to_string());
    std::fs::write(folder.join("member.key"), b"not a key").unwrap();
    daemon.start();
    let note = Change::AdminTokenAdd { hash: "goes on".to_owned(), name: String::new(), rights: None };
    two.node.propose(note, patience()).await.unwrap();
    two.caught_up(MemberId(2)).await;
    let (_, text) = daemon.run(&["status"]);
    assert!(text.contains("not served: "), "{text}");
}

/// What root of any host of a pool can do: it connects to the quorum server as its own pool, with a certificate that names a
/// host of another pool, and asks something.
async fn ask_as_host_of(
    other: PoolId,
    authority: &PoolAuthority,
    server: SocketAddr,
    request: PeerRequest,
) -> Option<Frame> {
    let key = new_key_and_request().unwrap();
    let claimed = Peer { pool: other, member: MemberId(1), role: Role::Host };
    let forged = sign_request(authority, &key.request_pem, claimed, "h1", &[]).unwrap();
    let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(certificate(authority.certificate_pem())).unwrap();
    #[expect(deprecated, reason = "ring has no post-quantum key exchange, and stays (ADR 106)")]
    let config = rustls::ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_root_certificates(roots)
        .with_client_auth_cert(
            vec![certificate(&forged)],
            PrivateKeyDer::from_pem_slice(key.key_pem.as_bytes()).unwrap(),
        )
        .unwrap();
    let tcp = tokio::net::TcpStream::connect(server).await.unwrap();
    let connector = tokio_rustls::TlsConnector::from(Arc::new(config));
    let mut stream = connector.connect(server_name(authority.pool()), tcp).await.unwrap();
    let call =
        Frame::of(FrameKind::PEER_CALL, &PeerCall { id: 1, features: FeatureLevel::SUPPORTED, request }).unwrap();
    write_frame(&mut stream, &call).await.ok()?;
    read_frame(&mut stream).await.ok()?
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_host_of_one_pool_cannot_dismiss_the_quorum_server_of_another_pool() {
    let mut daemon = Daemon::new();
    daemon.start();
    let (attacker, victim) = (Host::new().await, Host::new().await);
    for host in [&attacker, &victim] {
        let id = host.add("third", daemon.address).await;
        host.enlist(daemon.invitation(), id).await.unwrap();
        host.caught_up(id).await;
    }
    for request in [PeerRequest::Standing, PeerRequest::Dismiss] {
        let answer = ask_as_host_of(victim.pool, &attacker.authority, daemon.address, request).await;
        assert!(answer.is_none(), "{answer:?}");
    }
    assert_eq!(daemon.pool_folders().len(), 2);
    victim.caught_up(MemberId(2)).await;
}

/// All that a person or a pool has entrusted to the quorum server.
fn secrets(daemon: &Daemon) -> Vec<String> {
    let state = daemon.folder.path().join("state");
    let keys = [state.join("server.key"), daemon.pool_folders()[0].join("member.key")];
    let keys = keys.iter().flat_map(|path| {
        let text = std::fs::read_to_string(path).unwrap();
        text.lines().filter(|line| !line.starts_with("---")).map(str::to_owned).collect::<Vec<_>>()
    });
    keys.chain(["a secret word".to_owned()]).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_supporter_learns_how_the_quorum_server_is_and_neither_secrets_nor_other_pools() {
    let mut daemon = Daemon::new();
    daemon.start();
    let password = daemon.folder.path().join("password");
    std::fs::write(&password, "a secret word").unwrap();
    let password = password.to_str().unwrap();
    let mail = ["notify-add", "mail", "ops@example.org", "--smtp", "127.0.0.1", "--user", "pool"];
    let (good, text) = daemon.run(&[mail.as_slice(), &["--password-file", password]].concat());
    assert!(good, "{text}");
    let (host, id) = Host::with(&daemon).await;
    let unused = daemon.invitation().secret;
    let client = PeerClient::new(&host.identity);
    let ask = async || match client.call(daemon.address, Some(id), PeerRequest::Diagnose, patience()).await {
        Ok(PeerResponse::Diagnosis { status, log }) => (status, log),
        other => panic!("{other:?}"),
    };
    let (status, log) = ask().await;
    assert!(status.contains(&host.pool.to_string()) && log.contains("serving"), "{status}\n{log}");
    for secret in secrets(&daemon).iter().chain([&unused]) {
        assert!(!status.contains(secret) && !log.contains(secret), "{secret} is in what supporters get");
    }

    let other = Host::new().await;
    let second = other.add("third", daemon.address).await;
    other.enlist(daemon.invitation(), second).await.unwrap();
    let (status, log) = ask().await;
    assert!(!status.contains(&other.pool.to_string()) && !log.contains(&other.pool.to_string()), "{status}\n{log}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invitation_does_not_let_a_stranger_take_the_place_of_a_known_pool() {
    let mut daemon = Daemon::new();
    daemon.start();
    let victim = Host::new().await;
    let id = victim.add("third", daemon.address).await;
    victim.enlist(daemon.invitation(), id).await.unwrap();
    victim.caught_up(id).await;

    // The pool's identity is no secret: clients send it in clear text as the server name.
    let own_authority = create_authority(victim.pool).unwrap();
    let enlistment = Enlistment {
        invitation: daemon.invitation(),
        pool_name: "test".to_owned(),
        member: MemberId(99),
        name: "third".to_owned(),
    };
    let refused = enlist(&own_authority, &enlistment).await;
    assert!(matches!(&refused, Err(EnlistError::Refused(why)) if why.contains("authority")), "{refused:?}");
    victim.caught_up(id).await;
}
