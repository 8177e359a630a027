//! One member of a pool's consensus group.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, OnceLock, PoisonError, Weak};
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{MemberKind, PoolState};
use ev_core::pulse::{Certainty, Heard};
use ev_wire::identity::{Identity, Peer, Role};
use ev_wire::peer::{LogPosition, PeerRequest, PeerResponse, Standing};
use ev_wire::transport::PeerClient;
use openraft::errors::{Fatal, RaftError};
use openraft::rt::WatchReceiver;
use openraft::{ServerState, SnapshotPolicy};
use serde::Serialize;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::alone::{self, AloneError};
use crate::disk::DiskWatch;
use crate::driver;
use crate::election::{ElectionTimes, VOTE_TIME};
use crate::histories::{self, Histories};
use crate::hurry::Hurry;
use crate::incoming::Incoming;
use crate::kept::{self, Kept};
use crate::keys;
use crate::log::Log;
use crate::machine::{Machine, Views};
use crate::network::Network;
use crate::pulse::{self, PulseKeeper};
use crate::silent::Silent;
use crate::store::{self, OpenError};
use crate::support;
use crate::types::{LogId, MemberAt, Metrics, Raft, StoredMembership, TypeConfig, addresses_of};

/// A snapshot is made after this many entries, and the log before it dropped but for [`LOG_KEPT_ENTRIES`].
pub(crate) const SNAPSHOT_AFTER_ENTRIES: u64 = 500;
/// Entries kept that a snapshot already covers, so that a member that was away shortly needs no snapshot.
const LOG_KEPT_ENTRIES: u64 = 100;
/// Most entries in one message; with [`crate::propose::COMMAND_BYTES_MAX`] it fits into a frame.
const APPEND_ENTRIES_MAX: u64 = 32;
/// A leader that no majority has confirmed for this long takes no more commands. By then it no longer calls itself pool master.
const LEASE: Duration = Duration::from_secs(2);
/// Most callers waiting for a confirmation that this member still leads.
const CONFIRMATIONS_MAX: usize = 256;
/// How long the file may take to close.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// Times of the consensus group.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RaftTimes {
    /// How often the leader lets itself be heard.
    pub heartbeat: Duration,
    /// How often a member's pulse rises ([`ev_core::pulse`]), with a durable write each time.
    pub pulse: Duration,
}

impl Default for RaftTimes {
    fn default() -> Self {
        Self { heartbeat: Duration::from_millis(100), pulse: Duration::from_secs(30) }
    }
}

/// What a member needs to start.
#[derive(Debug, Clone)]
pub struct PoolNodeConfig {
    /// Folder for `raft.redb`; made if missing.
    pub dir: PathBuf,
    /// Says which pool, which member, and whether it is a host or a quorum server.
    pub identity: Arc<Identity>,
    pub times: RaftTimes,
    /// What this program understands: [`FeatureLevel::SUPPORTED`], except in tests.
    pub supports: FeatureLevel,
    /// It was up to date at some time before. If the folder has no database then, that was lost.
    pub was_member: bool,
}

/// Why a member could not be started.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    #[error("making the folder {} failed: {source}", path.display())]
    Folder { path: PathBuf, source: std::io::Error },
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Alone(#[from] AloneError),
    #[error("the times of the consensus group don't fit together: {0}")]
    Times(#[from] openraft::ConfigError),
    #[error("starting the consensus failed: {0}")]
    Raft(#[from] Fatal<TypeConfig>),
}

/// Who leads, as this member knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Leadership {
    /// Rises with each election.
    pub term: u64,
    /// The pool master, if it was heard lately. Never a quorum server.
    pub master: Option<MemberId>,
    /// Whether it is this member, and a majority confirmed it lately. Not a proof: see
    /// [`PoolNode::ensure_linearizable`].
    pub is_me: bool,
}

/// How a member takes part.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum VoterRole {
    Voter,
    Learner,
}

/// One member in [`PoolStatus`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberStatus {
    pub at: MemberAt,
    pub role: VoterRole,
    /// On the master: by how many entries it lags behind. `None` elsewhere, or when it was never heard.
    pub lag_entries: Option<u64>,
}

/// The consensus group as this member sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolStatus {
    pub leadership: Leadership,
    pub members: Vec<MemberStatus>,
    pub last_log: Option<u64>,
    pub applied: Option<u64>,
    pub snapshot: Option<u64>,
    /// On a quorum server: whether a host has signed the snapshot. Hosts take no other one from it.
    pub snapshot_is_signed: bool,
    /// Why this member no longer follows the pool's state, if it does not: its program is too old, or it has confirmed changes that the
    /// pool master does not know, or the consensus has stopped for good (see [`PoolNode::failed`]).
    pub stopped: Option<String>,
    /// Whether this member's state has everything that it has confirmed. If not, it may refuse to vote.
    pub certainty: Certainty,
    /// The newest pulse of each member that this one has heard of. Its own is missing while it is not certain.
    pub pulses: Heard,
}

/// A member; cheap to clone. It stops when the last clone is dropped, or by [`Self::shutdown`].
#[derive(Clone)]
pub struct PoolNode {
    pub(crate) shared: Arc<Shared>,
    owned: Arc<Owned>,
}

/// What the tasks of the member share.
pub(crate) struct Shared {
    pub me: Peer,
    pub identity: Arc<Identity>,
    pub raft: Raft,
    pub log: Log,
    /// The number of the last command that this member has signed since its start.
    pub signed: tokio::sync::Mutex<u64>,
    pub kept: Kept,
    /// A snapshot that the leader is sending.
    pub incoming: tokio::sync::Mutex<Incoming>,
    pub network: Network,
    pub state: watch::Receiver<Arc<PoolState>>,
    /// What this program understands.
    pub supports: FeatureLevel,
    /// Why this program is too old to follow the pool's state, if it is.
    pub outdated: watch::Receiver<Option<String>>,
    /// What this member has confirmed and the pool master does not know, if there is such a thing.
    pub contradiction: OnceLock<String>,
    pub pulses: Arc<PulseKeeper>,
    pub disk: DiskWatch,
    /// The first error that writing the database has given.
    pub write_failure: watch::Receiver<Option<String>>,
    pub leadership: watch::Sender<Leadership>,
    pub confirmations: mpsc::Sender<oneshot::Sender<Result<(), crate::propose::ConfirmError>>>,
    pub silent: Silent,
    pub histories: Histories,
    /// When a leader was last heard, or a vote given.
    heard: Mutex<Instant>,
    /// When this member last was the master. A master hears no leader.
    pub led_at: Mutex<Instant>,
    pub hurry: Hurry,
    /// The pool does not know this host's key yet, so nobody would carry out what it signs.
    pub cant_lead: AtomicBool,
    /// See [`PoolNode::stand_back`].
    pub stands_back: AtomicBool,
    /// A quorum server that leads and wants a host to take over.
    pub standing_down: AtomicBool,
}

/// A node that this does not keep alive.
pub(crate) struct WeakNode {
    shared: Weak<Shared>,
    owned: Weak<Owned>,
}

impl WeakNode {
    /// `None`: the node has ended.
    pub(crate) fn upgrade(&self) -> Option<PoolNode> {
        Some(PoolNode { shared: self.shared.upgrade()?, owned: self.owned.upgrade()? })
    }
}

/// Ends with the last clone of the node.
struct Owned {
    tasks: Mutex<JoinSet<()>>,
    writer: Mutex<Option<std::thread::JoinHandle<()>>>,
}

impl std::fmt::Debug for PoolNode {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("PoolNode").field("me", &self.shared.me).finish_non_exhaustive()
    }
}

impl PoolNode {
    /// While this is on, the member still votes, but does not lead.
    pub fn stand_back(&self, is_on: bool) {
        self.shared.stands_back.store(is_on, Ordering::Relaxed);
        if !is_on && !self.shared.is_outdated() {
            self.shared.standing_down.store(false, Ordering::Relaxed);
            self.shared.raft.runtime_config().heartbeat(true);
        }
    }

    /// Start from what the folder holds; with an empty folder the member waits to be added by the master, or for
    /// [`Self::initialize`]. Requests of others have to be handed to [`Self::answer`].
    ///
    /// # Errors
    /// See [`StartError`].
    pub async fn start(config: PoolNodeConfig) -> Result<Self, StartError> {
        let dir = config.dir;
        std::fs::create_dir_all(&dir).map_err(|source| StartError::Folder { path: dir.clone(), source })?;
        let me = config.identity.peer();
        alone::carry_out(&dir, me.member, config.supports)?;
        let path = dir.join("raft.redb");
        let (found, (mut contents, writer, thread)) = store::open_or_put_aside(&path)?;
        // A leader that starts again has to be elected again. If its disk was set back, it would otherwise write other entries in the place
        // of those that the others have from it.
        if let Some(vote) = contents.vote.as_mut().filter(|vote| vote.leader_id.node_id == me.member.0) {
            vote.committed = false;
        }
        if me.role == Role::Quorum {
            writer.write_little();
        }
        let disk = DiskWatch::start(dir.clone(), me.role).map_err(OpenError::Thread)?;
        let pulses =
            PulseKeeper::new(me, dir, writer.clone(), (found, config.was_member), std::mem::take(&mut contents.pulses));
        let pulses = Arc::new(pulses);
        let raft_config = Arc::new(raft_config(me, &config.times).validate()?);
        let log = Log::new(&mut contents, writer.clone());
        let supports = config.supports;
        let (machine, Views { state, outdated, unsigned, kept }) =
            Machine::new(&mut contents, writer.clone(), &path, supports)?;
        let network = Network::new(PeerClient::new(&config.identity), Arc::clone(&pulses));
        let raft = Raft::new(me.member.0, raft_config, network.clone(), log.clone(), machine).await;
        let raft = raft.map_err(|error| match error {
            RaftError::APIError(times) => StartError::Times(times),
            RaftError::Fatal(fatal) => StartError::Raft(fatal),
        })?;
        let (confirmations, waiting) = mpsc::channel(CONFIRMATIONS_MAX);
        let shared = Arc::new(Shared {
            me,
            identity: config.identity,
            raft,
            log,
            signed: tokio::sync::Mutex::default(),
            kept,
            incoming: tokio::sync::Mutex::default(),
            network,
            state,
            supports,
            outdated,
            contradiction: OnceLock::new(),
            pulses,
            disk,
            write_failure: writer.failure.clone(),
            leadership: watch::channel(Leadership::default()).0,
            confirmations,
            silent: Silent::default(),
            histories: Histories::default(),
            heard: Mutex::new(Instant::now()),
            led_at: Mutex::new(Instant::now()),
            hurry: Hurry::default(),
            cant_lead: AtomicBool::new(false),
            stands_back: AtomicBool::new(false),
            standing_down: AtomicBool::new(false),
        });
        let owned = Owned { tasks: Mutex::default(), writer: Mutex::new(Some(thread)) };
        let node = Self { shared, owned: Arc::new(owned) };
        node.accept_known_members();
        node.spawn(crate::propose::confirm_in_rounds(node.shared.raft.clone(), config.times.heartbeat, waiting));
        node.spawn(pulse::tell_of_unsigned(Arc::clone(&node.shared.pulses), unsigned));
        node.start_tasks(path, writer, config.times);
        Ok(node)
    }

    fn start_tasks(&self, database: PathBuf, writer: store::Writer, times: RaftTimes) {
        let shared = Arc::clone(&self.shared);
        self.spawn(async move { shared.stop_after_write_failure().await });
        self.spawn(driver::drive_elections(Arc::clone(&self.shared)));
        self.spawn(keys::follow(self.downgrade()));
        self.spawn(support::report(self.downgrade()));
        self.spawn(pulse::run(self.downgrade(), times.pulse));
        match self.shared.me.role {
            Role::Host => {
                writer.keep_reserve(database);
                self.spawn(histories::compare(self.downgrade()));
            }
            Role::Quorum => self.spawn(kept::have_signed(self.downgrade(), writer)),
        }
    }

    fn spawn(&self, task: impl Future<Output = ()> + Send + 'static) {
        self.owned.tasks.lock().unwrap_or_else(PoisonError::into_inner).spawn(task);
    }

    fn downgrade(&self) -> WeakNode {
        WeakNode { shared: Arc::downgrade(&self.shared), owned: Arc::downgrade(&self.owned) }
    }

    /// Who this is.
    #[must_use]
    pub fn me(&self) -> Peer {
        self.shared.me
    }

    /// The replicated state as applied here; each change is seen.
    #[must_use]
    pub fn state(&self) -> watch::Receiver<Arc<PoolState>> {
        self.shared.state.clone()
    }

    /// Who leads; each change is seen.
    #[must_use]
    pub fn leadership(&self) -> watch::Receiver<Leadership> {
        self.shared.leadership.subscribe()
    }

    /// The pool master, if one is known and was heard lately, and where its peer port is.
    #[must_use]
    pub fn leader(&self) -> Option<MemberAt> {
        let member = self.shared.leadership.borrow().master?;
        self.shared.locate(member)
    }

    /// Whether the state applied here has everything that was committed before the present master's term. Right after this member's start it
    /// may be older, although there is a master: what was committed last is learned from that.
    #[must_use]
    pub fn is_up_to_date(&self) -> bool {
        let metrics = self.shared.metrics();
        // Each leader commits an entry of its own term before any other. A member that was set back, or gets all entries again, can have
        // applied older ones of the same term.
        let applied = metrics.last_applied.is_some_and(|last| last.leader_id.term == metrics.current_term);
        let complete = self.shared.pulses.certainty() == Certainty::Sure;
        applied && complete && !self.shared.is_outdated() && self.shared.leadership.borrow().master.is_some()
    }

    /// Whether this member has confirmed changes that the pool master does not know. Then its records and disks must stay as they are.
    #[must_use]
    pub fn contradicts_master(&self) -> bool {
        self.shared.contradiction.get().is_some()
    }

    /// Whether this member is pool master. Not a proof: see [`Self::ensure_linearizable`].
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.shared.leadership.borrow().is_me
    }

    /// The group as this member sees it.
    #[must_use]
    pub fn status(&self) -> PoolStatus {
        let metrics = self.shared.metrics();
        let voters: BTreeSet<u64> = metrics.membership_config.voter_ids().collect();
        let last = metrics.last_log_index;
        let lags = lags(&metrics);
        let member = |(id, node): (&u64, &openraft::BasicNode)| MemberStatus {
            at: MemberAt { member: MemberId(*id), addresses: addresses_of(node) },
            role: if voters.contains(id) { VoterRole::Voter } else { VoterRole::Learner },
            lag_entries: lags.get(&MemberId(*id)).copied(),
        };
        PoolStatus {
            leadership: *self.shared.leadership.borrow(),
            members: metrics.membership_config.nodes().map(member).collect(),
            last_log: last,
            applied: metrics.last_applied.map(|id| id.index),
            snapshot: metrics.snapshot.map(|id| id.index),
            snapshot_is_signed: self.shared.kept.is_signed(),
            stopped: self
                .shared
                .stopped()
                .or_else(|| self.shared.outdated.borrow().clone())
                .or_else(|| self.shared.contradiction.get().cloned()),
            certainty: self.shared.pulses.certainty(),
            pulses: self.shared.pulses.told(),
        }
    }

    /// Ends when the consensus has stopped for good (its disk failed, say), with the reason.
    pub async fn failed(&self) -> String {
        let mut metrics = self.shared.raft.metrics();
        loop {
            if let Err(fatal) = &metrics.borrow_and_update().running_state {
                return fatal.to_string();
            }
            if metrics.changed().await.is_err() {
                return "the consensus task has ended".to_owned();
            }
        }
    }

    /// Ends when another member has said that this one was removed from the pool. One that was away when it happened
    /// learns it so: nothing is sent to it any more. `false` if the node itself is gone first.
    pub fn removed(&self) -> impl Future<Output = bool> + Send + use<> {
        self.shared.network.removed()
    }

    /// From now on, this member looks for the other one at this address too. That is needed if the pool state has only old addresses.
    pub fn also_try(&self, member: MemberId, address: SocketAddr) {
        self.shared.network.also_try(member, address);
    }

    /// Tells the pool something that a person should know about this member's files. The pool master makes an event of it.
    pub fn report_finding(&self, text: String) {
        self.shared.pulses.found(text, false);
    }

    /// Answer a request of the consensus group. Requests that are none of it are given back, but for those of strangers
    /// and of members that were removed.
    ///
    /// # Errors
    /// The request, when it is for somebody else.
    pub async fn answer(&self, from: Peer, request: PeerRequest) -> Result<PeerResponse, PeerRequest> {
        match request {
            _ if from.pool != self.shared.me.pool => {
                Ok(PeerResponse::Failed("this is another pool: ask a member of the own one".to_owned()))
            }
            // Also of a host that was removed: it may have continued alone.
            PeerRequest::Continued { steps, takes_back } if from.role == Role::Host => {
                Ok(self.shared.answer_continued(from.member, steps, takes_back))
            }
            _ if self.shared.state.borrow().is_removed(from.member) => {
                // It forgets the pool when it hears this. But the change that takes its vote away may need that vote.
                let votes = self.shared.metrics().membership_config.voter_ids().any(|voter| voter == from.member.0);
                let waits = || PeerResponse::Failed("this member is being removed from the pool".to_owned());
                Ok(if votes { waits() } else { PeerResponse::Removed })
            }
            _ if self.shared.state.borrow().awaited.contains(&from.member) => Ok(PeerResponse::Failed(
                "the pool has continued without this host, and takes it back within some seconds".to_owned(),
            )),
            PeerRequest::Raft { .. } | PeerRequest::Standing if let Some(stopped) = self.shared.answer_if_stopped() => {
                Ok(stopped)
            }
            PeerRequest::Raft { kind, body } => Ok(self.shared.answer_raft(from, kind, &body).await),
            PeerRequest::Command { body } => Ok(self.answer_command(from, &body).await),
            PeerRequest::Standing => Ok(PeerResponse::Standing(self.shared.standing(from.member))),
            PeerRequest::SignSnapshot { hash } => Ok(self.shared.sign_snapshot(&hash)),
            PeerRequest::Pulses { heard } => Ok(self.shared.pulses.answer(from, heard)),
            other @ (PeerRequest::Report(_)
            | PeerRequest::Propose { .. }
            | PeerRequest::LibraryRead { .. }
            | PeerRequest::SnapshotRead { .. }
            | PeerRequest::Dismiss
            | PeerRequest::Diagnose
            | PeerRequest::Continued { .. }
            | PeerRequest::Detour { .. }
            | PeerRequest::Renew(_)) => Err(other),
        }
    }

    /// Stop, and wait until the file is closed so that it can be opened again.
    pub async fn shutdown(&self) {
        self.owned.tasks.lock().unwrap_or_else(PoisonError::into_inner).abort_all();
        if self.shared.raft.shutdown().await.is_err() {
            tracing::debug!("the consensus task ended by itself before");
        }
    }

    /// Stop and wait until the last user of the file is gone. For use when nothing else holds a clone.
    pub async fn close(self) {
        self.shutdown().await;
        let writer = self.owned.writer.lock().unwrap_or_else(PoisonError::into_inner).take();
        drop(self);
        if let Some(writer) = writer {
            let joined = tokio::task::spawn_blocking(move || writer.join());
            if tokio::time::timeout(CLOSE_TIMEOUT, joined).await.is_err() {
                tracing::warn!("the pool's database is still in use after {} s", CLOSE_TIMEOUT.as_secs());
            }
        }
    }
}

fn raft_config(me: Peer, times: &RaftTimes) -> openraft::Config {
    let ms = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
    openraft::Config {
        cluster_name: me.pool.to_string(),
        heartbeat_interval: ms(times.heartbeat),
        election_timeout_min: ms(VOTE_TIME),
        election_timeout_max: ms(LEASE),
        enable_elect: false,
        // Without this, a leader panics when a follower has lost its database.
        allow_log_reversion: Some(true),
        install_snapshot_timeout: 2_000,
        max_payload_entries: APPEND_ENTRIES_MAX,
        replication_lag_threshold: SNAPSHOT_AFTER_ENTRIES,
        // The state machine is asked after each entry, and makes a snapshot only at the places where all members do.
        snapshot_policy: SnapshotPolicy::LogsSinceLast(1),
        max_in_snapshot_log_to_keep: LOG_KEPT_ENTRIES,
        ..openraft::Config::default()
    }
}

/// On the leader: by how many entries each member lags behind.
pub(crate) fn lags(metrics: &Metrics) -> BTreeMap<MemberId, u64> {
    let last = metrics.last_log_index.map_or(0, |index| index + 1);
    let replication = metrics.replication.iter().flatten();
    replication
        .filter_map(|(id, matched)| Some((MemberId(*id), last.saturating_sub(matched.as_ref()?.index + 1))))
        .collect()
}

pub(crate) fn position_of(id: LogId) -> LogPosition {
    LogPosition { term: id.leader_id.term, leader: MemberId(id.leader_id.node_id), index: id.index }
}

impl Shared {
    pub(crate) fn metrics(&self) -> Metrics {
        self.raft.metrics().borrow_watched().clone()
    }

    pub(crate) fn membership(&self) -> Arc<StoredMembership> {
        Arc::clone(&self.raft.metrics().borrow_watched().membership_config)
    }

    /// Where a member is, by the group's membership.
    pub(crate) fn locate(&self, member: MemberId) -> Option<MemberAt> {
        let membership = self.membership();
        let addresses = addresses_of(membership.membership().get_node(&member.0)?);
        Some(MemberAt { member, addresses })
    }

    /// Whether this member can't follow the pool's state: its program is too old, or it knows what the pool master does not.
    pub(crate) fn is_outdated(&self) -> bool {
        self.outdated.borrow().is_some() || self.contradiction.get().is_some()
    }

    pub(crate) fn silence(&self) -> Duration {
        self.heard.lock().unwrap_or_else(PoisonError::into_inner).elapsed()
    }

    /// Start the wait for the leader anew.
    pub(crate) fn hear(&self) {
        *self.heard.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now();
    }

    pub(crate) fn role_of(&self, member: MemberId) -> Role {
        match self.state.borrow().members.get(&member).map(|member| member.kind) {
            Some(MemberKind::QuorumServer) => Role::Quorum,
            Some(MemberKind::Host) | None => Role::Host,
        }
    }

    /// By the pool's present settings.
    pub(crate) fn election_times(&self) -> ElectionTimes {
        ElectionTimes::of(Duration::from_millis(self.state.borrow().settings.detection_ms))
    }

    /// How this member stands, for another one that thinks of an election.
    pub(crate) fn standing(&self, asking: MemberId) -> Standing {
        let metrics = self.metrics();
        let leads = metrics.state == ServerState::Leader && !self.standing_down.load(Ordering::Relaxed);
        let heard = self.silence() < self.election_times().detection;
        let leader = if leads { Some(self.me.member) } else { metrics.current_leader.filter(|_| heard).map(MemberId) };
        Standing {
            leader: leader.filter(|leader| leads || *leader != self.me.member),
            silent_ms: u64::try_from(self.silence().as_millis()).ok().filter(|_| !leads),
            votes_early: true,
            term: metrics.current_term,
            last_log: self.log.last_log_id().map(position_of),
            shown: Some(self.pulses.shown_to(asking)),
            disk: self.disk.fault(),
        }
    }

    /// Addresses of every member of the group but this one.
    pub(crate) fn others(&self) -> Vec<(MemberId, Vec<SocketAddr>)> {
        let membership = self.membership();
        let others = membership.nodes().filter(|(id, _)| **id != self.me.member.0);
        others.map(|(id, node)| (MemberId(*id), addresses_of(node))).collect()
    }
}
