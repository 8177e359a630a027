//! A pool whose members run in this process and talk over real TLS on the loopback interface.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::ids::{MemberId, NetworkId, PoolId};
use ev_core::pool::{
    Command, CpuFacts, Member, MemberKind, MemoryTracking, Network, Outcome, PoolInfo, PoolState, Settings, Severity,
};
use ev_pool::{PoolNode, PoolNodeConfig, RaftTimes, Reconciled};
use ev_wire::identity::{Identity, Peer, PoolAuthority, Role, create_authority, new_key_and_request, sign_request};
use ev_wire::peer::{PeerRequest, PeerResponse, RaftKind};
use ev_wire::transport::{BoxFuture, PeerHandler, PeerServer};
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpSocket};
use tokio::time::Instant;
use uuid::Uuid;

/// How long anything may take before a test gives up.
pub fn patience() -> Duration {
    ev_pace::deadline(Duration::from_secs(20))
}

/// How long a pool master is silent before the others elect a new one. The default of 400 ms is too short for tests. On
/// a busy machine, a pool master can wait that long for a processor, and the others would replace it.
pub fn detection() -> Duration {
    ev_pace::deadline(Duration::from_secs(1))
}

/// Pairs (asker, asked) whose messages are lost.
pub type Cuts = Arc<Mutex<BTreeSet<(u64, u64)>>>;
/// Members whose commands are held up on their way to the pool master.
type Unheard = Arc<Mutex<BTreeSet<u64>>>;

pub struct TestPool {
    pub id: PoolId,
    pub authority: PoolAuthority,
    pub members: BTreeMap<u64, TestMember>,
    pub cuts: Cuts,
    unheard: Unheard,
    /// How long each vote takes, as on a slow disk.
    pub vote_time: Arc<Mutex<Duration>>,
    /// The member that gets heartbeats but no entries, as on a path that drops large packets.
    pub starved: Arc<Mutex<Option<u64>>>,
    /// The feature level of the programs that are started from now on.
    pub supports: FeatureLevel,
    pub times: RaftTimes,
    folder: TempDir,
    /// Those of dead members. Otherwise the kernel could give them to other tests.
    kept_ports: Vec<TcpSocket>,
}

pub struct TestMember {
    pub role: Role,
    pub address: SocketAddr,
    pub identity: Arc<Identity>,
    pub running: Option<(PoolNode, PeerServer)>,
}

/// Answers for a node, but loses what is cut.
struct Lossy {
    node: PoolNode,
    cuts: Cuts,
    unheard: Unheard,
    vote_time: Arc<Mutex<Duration>>,
    starved: Arc<Mutex<Option<u64>>>,
}

impl PeerHandler for Lossy {
    fn call(&self, from: Peer, request: PeerRequest) -> BoxFuture<'_, PeerResponse> {
        Box::pin(async move {
            let me = self.node.me().member.0;
            let is_command = matches!(request, PeerRequest::Command { .. });
            while is_command && self.unheard.lock().unwrap().contains(&from.member.0) {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
            if self.cuts.lock().unwrap().contains(&(from.member.0, me)) {
                std::future::pending::<()>().await;
            }
            if let PeerRequest::Raft { kind: RaftKind::Append, body } = &request
                && *self.starved.lock().unwrap() == Some(me)
                && serde_json::from_slice::<serde_json::Value>(body).unwrap()["entries"][0].is_object()
            {
                std::future::pending::<()>().await;
            }
            if matches!(request, PeerRequest::Raft { kind: RaftKind::Vote, .. }) {
                let vote_time = *self.vote_time.lock().unwrap();
                tokio::time::sleep(vote_time).await;
            }
            let answer = self.node.answer(from, request).await;
            if self.cuts.lock().unwrap().contains(&(me, from.member.0)) {
                std::future::pending::<()>().await;
            }
            answer.unwrap_or_else(|_| PeerResponse::Failed("not served in this test".to_owned()))
        })
    }
}

/// A server that is dropped closes its port a moment later.
async fn bound_to(address: SocketAddr) -> TcpSocket {
    let socket = TcpSocket::new_v4().unwrap();
    socket.set_reuseaddr(true).unwrap();
    wait_until("a free port", || socket.bind(address).is_ok()).await;
    socket
}

pub fn identity_of(authority: &PoolAuthority, pool: PoolId, member: u64, role: Role) -> Identity {
    let key = new_key_and_request().unwrap();
    let peer = Peer { pool, member: MemberId(member), role };
    let certificate = sign_request(authority, &key.request_pem, peer, &format!("m{member}"), &[]).unwrap();
    Identity::from_pem(&certificate, &key.key_pem, authority.certificate_pem()).unwrap()
}

impl TestPool {
    pub fn new() -> Self {
        let filter = tracing_subscriber::EnvFilter::from_default_env();
        let _ = tracing_subscriber::fmt().with_env_filter(filter).with_test_writer().try_init();
        let id = PoolId(Uuid::new_v4());
        let authority = create_authority(id).unwrap();
        let (members, cuts, supports) = (BTreeMap::new(), Cuts::default(), FeatureLevel::SUPPORTED);
        let (times, unheard) = (RaftTimes::default(), Unheard::default());
        let (vote_time, starved) = (Arc::default(), Arc::default());
        let (folder, kept_ports) = (TempDir::new().unwrap(), Vec::new());
        Self { id, authority, members, cuts, unheard, vote_time, starved, supports, times, folder, kept_ports }
    }

    /// One member that leads a pool whose state names it.
    pub async fn founded() -> Self {
        Self::new().found().await
    }

    async fn found(mut self) -> Self {
        let pool = &mut self;
        pool.start_new(1, Role::Host).await;
        pool.node(1).initialize(&[pool.members[&1].address]).await.unwrap();
        let create = Command::PoolCreate {
            pool: PoolInfo { id: pool.id, name: "test".to_owned() },
            first: Box::new(pool.member(1)),
            network: Network {
                id: NetworkId(Uuid::new_v4()),
                name: "net".to_owned(),
                bridge: "br0".to_owned(),
                settings: Default::default(),
            },
            admin_token: "0".repeat(64),
        };
        assert_eq!(pool.node(1).propose(create, patience()).await, Ok(Outcome::Done));
        let detection_ms = u64::try_from(detection().as_millis()).unwrap();
        let settings = Settings { detection_ms, ..Settings::default() };
        assert_eq!(pool.node(1).propose(Command::SettingsSet { settings }, patience()).await, Ok(Outcome::Done));
        self
    }

    /// Founded, and these members added, and the group as it should be.
    pub async fn of(roles: &[Role]) -> Self {
        Self::with_programs(FeatureLevel::SUPPORTED, roles).await
    }

    /// The same, of programs of a feature level.
    pub async fn with_programs(supports: FeatureLevel, roles: &[Role]) -> Self {
        Self { supports, ..Self::new() }.with_members(roles).await
    }

    /// The same, with pulses so fast that a test can wait for several.
    pub async fn with_fast_pulses(roles: &[Role]) -> Self {
        let times = RaftTimes { pulse: ev_pace::deadline(Duration::from_millis(300)), ..RaftTimes::default() };
        Self { times, ..Self::new() }.with_members(roles).await
    }

    /// The same, with a voter that can't tell the pool its key.
    pub async fn without_key_of(member: u64, roles: &[Role]) -> Self {
        // Once the pool knows the keys of all hosts, a member without a key gets no vote. So the others wait until it has its vote.
        let joining = (2..).take(roles.len() - 1).collect();
        let pool = Self { unheard: Arc::new(Mutex::new(joining)), ..Self::new() }.with_members(roles).await;
        pool.unheard.lock().unwrap().retain(|id| *id == member);
        pool
    }

    async fn with_members(self, roles: &[Role]) -> Self {
        let mut pool = self.found().await;
        for (member, role) in (2..).zip(roles.iter().skip(1)) {
            pool.add(member, *role).await;
        }
        pool.settle().await;
        pool
    }

    /// Add a member to the state, and start it.
    pub async fn add(&mut self, member: u64, role: Role) {
        self.start_new(member, role).await;
        let command = Command::MemberAdd { member: Box::new(self.member(member)) };
        let outcome = self.master().await.1.propose(command, patience()).await;
        assert_eq!(outcome, Ok(Outcome::MemberAdded(MemberId(member))));
    }

    pub fn member(&self, member: u64) -> Member {
        let one = &self.members[&member];
        Member {
            id: MemberId(member),
            uuid: Uuid::new_v4(),
            name: format!("m{member}"),
            kind: if one.role == Role::Host { MemberKind::Host } else { MemberKind::QuorumServer },
            peer: one.address,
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

    /// Reconcile until nothing is left to do.
    pub async fn settle(&self) {
        let deadline = Instant::now() + patience();
        loop {
            let (_, master) = self.master().await;
            match master.reconcile_membership().await {
                Ok(Reconciled::Settled) => return self.all_know_the_group_of(&master).await,
                Ok(Reconciled::Changed(_)) => {}
                other => {
                    assert!(Instant::now() < deadline, "not settled: {other:?}");
                    tokio::time::sleep(Duration::from_millis(20)).await;
                }
            }
        }
    }

    /// A change is settled when a majority has it: the others come to know of it later.
    async fn all_know_the_group_of(&self, master: &PoolNode) {
        let group = |node: &PoolNode| -> Vec<_> {
            node.status().members.iter().map(|member| (member.at.member, member.role)).collect()
        };
        let members: Vec<u64> = group(master).iter().map(|(member, _)| member.0).collect();
        let knows = |(id, node): (u64, &PoolNode)| !members.contains(&id) || group(node) == group(master);
        wait_until("all to know the group", || self.running().all(knows)).await;
    }

    pub fn dir(&self, member: u64) -> PathBuf {
        self.folder.path().join(member.to_string())
    }

    async fn start_new(&mut self, member: u64, role: Role) {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).await.unwrap();
        let address = listener.local_addr().unwrap();
        let identity = Arc::new(identity_of(&self.authority, self.id, member, role));
        self.members.insert(member, TestMember { role, address, identity, running: None });
        self.run(member, listener, false).await;
    }

    async fn run(&mut self, member: u64, listener: TcpListener, was_member: bool) {
        let dir = self.dir(member);
        let one = self.members.get_mut(&member).unwrap();
        let (identity, times, supports) = (Arc::clone(&one.identity), self.times, self.supports);
        let config = PoolNodeConfig { dir, identity, times, supports, was_member };
        let node = PoolNode::start(config).await.unwrap();
        let (cuts, unheard) = (Arc::clone(&self.cuts), Arc::clone(&self.unheard));
        let (vote_time, starved) = (Arc::clone(&self.vote_time), Arc::clone(&self.starved));
        let handler = Arc::new(Lossy { node: node.clone(), cuts, unheard, vote_time, starved });
        let server = PeerServer::start(listener, one.identity.server_config(), handler).unwrap();
        one.running = Some((node, server));
    }

    /// Start a member again from its folder, at its old address.
    pub async fn restart(&mut self, member: u64) {
        let socket = bound_to(self.members[&member].address).await;
        self.run(member, socket.listen(64).unwrap(), true).await;
    }

    /// End a member without a goodbye.
    pub async fn kill(&mut self, member: u64) {
        let (node, server) = self.members.get_mut(&member).unwrap().running.take().unwrap();
        let address = server.address();
        drop(server);
        self.kept_ports.push(bound_to(address).await);
        node.close().await;
    }

    pub fn node(&self, member: u64) -> PoolNode {
        self.members[&member].running.as_ref().expect("it runs").0.clone()
    }

    fn running(&self) -> impl Iterator<Item = (u64, &PoolNode)> {
        self.members.iter().filter_map(|(id, one)| Some((*id, &one.running.as_ref()?.0)))
    }

    /// Wait for a member that is master.
    pub async fn master(&self) -> (u64, PoolNode) {
        self.master_where(|_| true).await
    }

    pub async fn master_where(&self, accept: impl Fn(u64) -> bool) -> (u64, PoolNode) {
        let deadline = Instant::now() + patience();
        loop {
            if let Some((id, node)) = self.running().find(|(id, node)| node.is_leader() && accept(*id)) {
                return (id, node.clone());
            }
            assert!(
                Instant::now() < deadline,
                "no master: {:?}",
                self.running().map(|one| one.1.status()).collect::<Vec<_>>()
            );
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }

    /// Lose everything between two members.
    pub fn cut(&self, a: u64, b: u64) {
        self.cuts.lock().unwrap().extend([(a, b), (b, a)]);
    }

    pub fn heal(&self) {
        self.cuts.lock().unwrap().clear();
    }

    /// Commit a harmless change that can be found again.
    pub async fn note(&self, node: &PoolNode, text: &str) {
        let object = "test".to_owned();
        let command = Command::EventAdd { severity: Severity::Info, object, text: text.to_owned(), kind: None };
        assert_eq!(node.propose(command, patience()).await, Ok(Outcome::Done), "{text}");
    }
}

/// Wait until the state that a node has applied is as wished.
pub async fn wait_state(node: &PoolNode, what: &str, wish: impl Fn(&PoolState) -> bool) {
    let mut state = node.state();
    let found = tokio::time::timeout(patience(), state.wait_for(|state| wish(state))).await;
    assert!(matches!(found, Ok(Ok(_))), "{what} was not applied on member {}", node.me().member);
}

pub async fn wait_note(node: &PoolNode, text: &str) {
    wait_state(node, text, |state| state.events.iter().any(|event| event.text == text)).await;
}

/// Wait until something is so.
pub async fn wait_until(what: &str, wish: impl Fn() -> bool) {
    let deadline = Instant::now() + patience();
    while !wish() {
        assert!(Instant::now() < deadline, "{what} did not come about");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

/// Like `wait_until`, for a condition that a member checks by asking other members. They have 250 ms to answer.
pub async fn wait_answer(what: &str, wish: impl AsyncFn() -> bool) {
    let deadline = Instant::now() + patience();
    while !wish().await {
        assert!(Instant::now() < deadline, "{what} did not come about");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}
