//! Raft messages over the peer protocol, on whichever of a member's addresses answers.

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use ev_core::ids::MemberId;
use ev_wire::peer::{PeerRequest, PeerResponse, RaftKind};
use ev_wire::transport::{CallError, PeerClient};
use openraft::BasicNode;
use openraft::errors::{NetworkError, RPCError, ReplicationClosed, StreamingError, Unreachable};
use openraft::network::{Backoff, RPCOption, RaftNetworkFactory, RaftNetworkV2};
use openraft::raft::{AppendEntriesRequest, AppendResult, SnapshotResponse, VoteRequest, VoteResponse};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::watch;

use crate::messages::{Answer, Appended, Canvass, SnapshotPart};
use crate::pulse::PulseKeeper;
use crate::store::{StoredSnapshot, json};
use crate::types::{LogId, NodeId, Snapshot, TypeConfig, Vote, addresses_of};

/// Pause before an unreachable member is tried again.
const UNREACHABLE_PAUSE: Duration = Duration::from_millis(100);
/// Bytes of a snapshot in one message. As JSON they take four times as much.
const SNAPSHOT_PART_BYTES: usize = 256 << 10;

/// Addresses that a person has named, and that the pool state does not have yet.
type Named = Arc<Mutex<HashMap<MemberId, SocketAddr>>>;

/// How a member keeps up with this member's log.
#[derive(Debug, Default)]
struct Confirmed {
    /// The last entry that was sent to it.
    sent: Option<LogId>,
    /// When it last had all that was sent. A member also answers heartbeats while entries don't reach it or its disk.
    at: Option<Instant>,
}

/// Reaches members on any of their addresses, and remembers which one works.
#[derive(Debug, Clone)]
pub(crate) struct Route {
    pub member: MemberId,
    pub addresses: Vec<SocketAddr>,
    /// Which address to use; counted up when one fails.
    preferred: Arc<AtomicUsize>,
    confirmed: Arc<Mutex<Confirmed>>,
    named: Named,
    client: PeerClient,
    removed: watch::Sender<bool>,
    pulses: Arc<PulseKeeper>,
}

/// Why a member gave no usable answer.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RouteError {
    #[error("member {0} has no address that can be read")]
    NoAddress(MemberId),
    #[error(transparent)]
    Call(#[from] CallError),
    #[error("member {member} refused: {reason}")]
    Refused { member: MemberId, reason: String },
    #[error("member {0} gave an unexpected answer")]
    Unexpected(MemberId),
}

impl Route {
    /// Ask on the preferred address; if that fails, the next call goes to the next one.
    pub(crate) async fn call(&self, request: PeerRequest, timeout: Duration) -> Result<PeerResponse, RouteError> {
        let turn = self.preferred.load(Ordering::Relaxed);
        let named = self.named.lock().unwrap_or_else(PoisonError::into_inner).get(&self.member).copied();
        let addresses = self.addresses.iter().copied().chain(named.filter(|named| !self.addresses.contains(named)));
        let address = turn.checked_rem(addresses.clone().count()).and_then(|index| addresses.clone().nth(index));
        let address = address.ok_or(RouteError::NoAddress(self.member))?;
        let mut guard = Turn { route: self, turn, failed: true };
        let answer = self.client.call(address, Some(self.member), request, timeout).await;
        guard.failed = answer.is_err();
        if let Ok(PeerResponse::Removed) = answer {
            self.removed.send_replace(true);
        }
        Ok(answer?)
    }

    pub(crate) fn has_confirmed_within(&self, time: Duration) -> bool {
        self.confirmed().at.is_some_and(|at| at.elapsed() < time)
    }

    fn confirmed(&self) -> MutexGuard<'_, Confirmed> {
        self.confirmed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn raft<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: RaftKind,
        message: &Q,
        timeout: Duration,
    ) -> Result<A, RouteError> {
        match self.call(PeerRequest::Raft { kind, body: json(message) }, timeout).await? {
            PeerResponse::Raft { body } => {
                serde_json::from_slice(&body).map_err(|_| RouteError::Unexpected(self.member))
            }
            PeerResponse::Failed(reason) | PeerResponse::Stopped { why: reason, .. } => {
                Err(RouteError::Refused { member: self.member, reason })
            }
            _ => Err(RouteError::Unexpected(self.member)),
        }
    }
}

/// Counts up the preferred address unless the call succeeded; in `drop`, because the consensus library can cancel
/// a call.
struct Turn<'a> {
    route: &'a Route,
    turn: usize,
    failed: bool,
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if self.failed {
            let next = self.turn.wrapping_add(1);
            // When another call has counted up meanwhile, that is enough.
            let _ = self.route.preferred.compare_exchange(self.turn, next, Ordering::Relaxed, Ordering::Relaxed);
        }
    }
}

/// Keeps a [`Route`] to each member, for the consensus library and for ourselves.
#[derive(Clone)]
pub(crate) struct Network {
    client: PeerClient,
    /// Whether a member said that this one was removed from the pool.
    removed: watch::Sender<bool>,
    routes: Arc<Mutex<HashMap<MemberId, Route>>>,
    named: Named,
    pulses: Arc<PulseKeeper>,
}

impl Network {
    pub(crate) fn new(client: PeerClient, pulses: Arc<PulseKeeper>) -> Self {
        Self { client, removed: watch::Sender::new(false), routes: Arc::default(), named: Arc::default(), pulses }
    }

    /// The one route to a member, which knows what address worked last. Routes to members that were removed stay,
    /// a few dozen bytes each.
    pub(crate) fn route(&self, member: MemberId, addresses: Vec<SocketAddr>) -> Route {
        let mut routes = self.routes.lock().unwrap_or_else(PoisonError::into_inner);
        let known = routes.get(&member).filter(|route| route.addresses == addresses);
        if let Some(route) = known {
            return route.clone();
        }
        let (client, removed, pulses) = (self.client.clone(), self.removed.clone(), Arc::clone(&self.pulses));
        // The consensus library can keep the route with the old addresses.
        let confirmed = routes.get(&member).map(|old| Arc::clone(&old.confirmed)).unwrap_or_default();
        let named = Arc::clone(&self.named);
        let route = Route { member, addresses, preferred: Arc::default(), confirmed, named, client, removed, pulses };
        routes.insert(member, route.clone());
        route
    }

    pub(crate) fn also_try(&self, member: MemberId, address: SocketAddr) {
        self.named.lock().unwrap_or_else(PoisonError::into_inner).insert(member, address);
    }

    /// This member's pool was continued without it.
    pub(crate) fn leave(&self) {
        self.removed.send_replace(true);
    }

    /// For questions to machines that are no members.
    pub(crate) fn client(&self) -> &PeerClient {
        &self.client
    }

    /// Ends when a member has said that this one was removed from the pool; `false` if this end is gone before.
    pub(crate) fn removed(&self) -> impl Future<Output = bool> + Send + use<> {
        let mut removed = self.removed.subscribe();
        async move { removed.wait_for(|removed| *removed).await.is_ok() }
    }
}

impl RaftNetworkFactory<TypeConfig> for Network {
    type Network = Route;

    async fn new_client(&mut self, target: NodeId, node: &BasicNode) -> Route {
        self.route(MemberId(target), addresses_of(node))
    }
}

type RpcResult<T> = Result<T, RPCError<TypeConfig>>;

impl Route {
    async fn rpc<Q: Serialize, A: DeserializeOwned>(
        &self,
        kind: RaftKind,
        message: &Q,
        option: &RPCOption,
    ) -> RpcResult<A> {
        match self.raft::<Q, Answer<A>>(kind, message, option.hard_ttl()).await {
            Ok(Ok(answer)) => Ok(answer),
            Ok(Err(_)) => Err(self.unexpected()),
            Err(RouteError::Call(error)) if !error.not_sent() => Err(RPCError::Network(NetworkError::new(&error))),
            Err(error) => Err(RPCError::Unreachable(Unreachable::new(&error))),
        }
    }

    fn unexpected(&self) -> RPCError<TypeConfig> {
        RPCError::Unreachable(Unreachable::new(&RouteError::Unexpected(self.member)))
    }

    /// After an error, the library sends the snapshot again from its start.
    async fn send_parts(
        &self,
        vote: Vote,
        snapshot: StoredSnapshot,
        option: &RPCOption,
    ) -> RpcResult<SnapshotResponse<TypeConfig>> {
        let mut offset = 0;
        loop {
            let end = snapshot.data.len().min(offset + SNAPSHOT_PART_BYTES);
            let (data, done) = (snapshot.data[offset..end].to_vec(), end == snapshot.data.len());
            let part = SnapshotPart { vote, meta: snapshot.meta.clone(), offset, data, done };
            let answer: SnapshotResponse<TypeConfig> = self.rpc(RaftKind::InstallSnapshot, &part, option).await?;
            if done || answer.vote > vote {
                return Ok(answer);
            }
            offset = end;
        }
    }
}

impl RaftNetworkV2<TypeConfig> for Route {
    type SnapshotData = StoredSnapshot;

    async fn append_entries(
        &mut self,
        rpc: AppendEntriesRequest<TypeConfig>,
        option: RPCOption,
    ) -> RpcResult<AppendResult<TypeConfig>> {
        let last = rpc.entries.last().map(|entry| entry.log_id).or(rpc.prev_log_id);
        if !rpc.entries.is_empty() {
            self.confirmed().sent = last;
        }
        let answer: Appended = self.rpc(RaftKind::Append, &rpc, &option).await?;
        let mut confirmed = self.confirmed();
        if answer == Appended::Success && last >= confirmed.sent {
            confirmed.at = Some(Instant::now());
        }
        answer.into_result(rpc.prev_log_id, last).ok_or_else(|| self.unexpected())
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        option: RPCOption,
    ) -> Result<SnapshotResponse<TypeConfig>, StreamingError<TypeConfig>> {
        tokio::select! {
            answer = self.send_parts(vote, snapshot.snapshot, &option) => Ok(answer?),
            closed = cancel => Err(closed.into()),
        }
    }

    async fn vote(&mut self, rpc: VoteRequest<TypeConfig>, option: RPCOption) -> RpcResult<VoteResponse<TypeConfig>> {
        let shown = Some(self.pulses.stands_before(self.member));
        self.rpc(RaftKind::Vote, &Canvass { vote: rpc.vote, last_log_id: rpc.last_log_id, shown }, &option).await
    }

    fn backoff(&self) -> Option<Backoff> {
        Some(Backoff::new(std::iter::repeat(UNREACHABLE_PAUSE)))
    }
}
