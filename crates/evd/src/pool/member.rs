//! This host as a member of its pool: what the rest of the daemon asks it for. `start` makes it and starts its tasks.

use std::net::{IpAddr, SocketAddr};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, RwLock};
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{HostId, PoolId};
use ev_core::pool::{Author, Command, Outcome, PoolState};
use ev_core::troubles::HostTroubles;
use ev_pool::{PoolNode, ProposeError};
use ev_snmp::Engine;
use ev_wire::identity::{AuthorityError, Identity, PoolAuthority};
use ev_wire::transport::{PeerClient, PeerServer};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::heartbeats::{Ear, HeartKeys, SILENCE};

use super::looked::Looked;
use super::master::MasterHandle;
use super::papers::SharedKeys;
use super::refusals;
use super::reports::Live;
use crate::history::History;
use crate::host::clock;
use crate::stores::library::Library;
use crate::uplinks::handle::UplinksHandle;

/// How long a change of the pool state may take, an election included.
const PROPOSE_TIMEOUT: Duration = Duration::from_secs(8);

/// How long Availability Managers wait for a pool master after `evd` was started. It may know another history than this host.
const MASTER_AWAITED: Duration = Duration::from_secs(5);

/// The shared keys that are in use.
pub struct Keys {
    pub shared: SharedKeys,
    pub authority: PoolAuthority,
}

impl Keys {
    /// # Errors
    /// They are damaged.
    pub fn new(shared: SharedKeys) -> Result<Self, AuthorityError> {
        let authority = PoolAuthority::from_pem(&shared.authority_certificate, &shared.authority_key)?;
        Ok(Self { shared, authority })
    }
}

/// One per membership.
pub struct Member {
    pub host: HostId,
    pub pool: PoolId,
    pub pool_name: String,
    pub node: PoolNode,
    pub identity: Arc<Identity>,
    pub keys: RwLock<Arc<Keys>>,
    /// Held while this host renews the keys.
    pub renewing: tokio::sync::Mutex<()>,
    /// Why this host does not use the pool's present keys, if so.
    pub keys_trouble: Mutex<Option<String>>,
    pub heart_keys: watch::Sender<HeartKeys>,
    pub live: Live,
    pub history: History,
    pub ear: Arc<Ear>,
    pub master: MasterHandle,
    pub uplinks: UplinksHandle,
    pub looked: Looked,
    pub peers: PeerClient,
    pub started: Instant,
    pub library: Library,
    /// The default folder for replicas.
    pub vms_folder: PathBuf,
    pub tls: Arc<rustls::ClientConfig>,
    /// This host's identity in SNMP, once it is needed.
    pub snmp: Mutex<Option<Engine>>,
    /// Why this host does not answer SNMP, if so.
    pub snmp_trouble: Mutex<Option<String>>,
    /// Whether this host reaches the isolation address, if it asks it.
    pub reaches_isolation: Mutex<Option<bool>>,
    /// What this host's trials have found.
    pub found: Mutex<HostTroubles>,
    pub running: Mutex<Running>,
}

/// Ends with the membership.
#[derive(Default)]
pub struct Running {
    pub tasks: JoinSet<()>,
    pub heart: JoinSet<()>,
    pub peer_servers: Vec<PeerServer>,
}

impl Member {
    pub fn running(&self) -> MutexGuard<'_, Running> {
        self.running.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn found(&self) -> MutexGuard<'_, HostTroubles> {
        self.found.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The keys that all hosts share.
    #[must_use]
    pub fn keys(&self) -> Arc<Keys> {
        Arc::clone(&self.keys.read().unwrap_or_else(PoisonError::into_inner))
    }

    pub fn set_keys_trouble(&self, trouble: Option<String>) {
        *self.keys_trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
    }

    /// This host's identity in SNMP.
    ///
    /// # Errors
    /// Why it has none at present.
    pub fn snmp_engine(&self) -> Result<Engine, String> {
        let mut known = self.snmp.lock().unwrap_or_else(PoisonError::into_inner);
        if known.is_none() {
            *known = Some(Engine::start(self.pool.0, self.host.0)?);
        }
        Ok(known.clone().expect("it was just started"))
    }

    pub fn set_snmp_trouble(&self, trouble: Option<String>) {
        *self.snmp_trouble.lock().unwrap_or_else(PoisonError::into_inner) = trouble;
    }

    /// Stops everything and closes the pool state's file.
    pub async fn stop(&self) {
        let running = std::mem::take(&mut *self.running());
        drop(running);
        self.node.shutdown().await;
    }

    /// Whether Availability Managers may be started by the pool state that this host knows. If the pool master knows another history, they
    /// would replace the disks here by older ones.
    #[must_use]
    pub fn may_start_ams(&self) -> bool {
        !self.node.contradicts_master() && (self.node.is_up_to_date() || self.started.elapsed() >= MASTER_AWAITED)
    }

    /// The pool state as applied here.
    #[must_use]
    pub fn state(&self) -> Arc<PoolState> {
        Arc::clone(&self.node.state().borrow())
    }

    /// Whether a member of the pool has this address.
    #[must_use]
    pub fn is_address_of_member(&self, address: IpAddr) -> bool {
        ev_pool::membership::is_address_of_member(&self.node.state().borrow(), address)
    }

    /// Follows the pool state.
    #[must_use]
    pub fn states(&self) -> watch::Receiver<Arc<PoolState>> {
        self.node.state()
    }

    #[must_use]
    pub fn is_master(&self) -> bool {
        self.node.is_leader()
    }

    /// The pool master's API address, if there is a master.
    #[must_use]
    pub fn master_api(&self) -> Option<SocketAddr> {
        let master = self.node.leader()?.member;
        self.state().members.get(&master)?.api
    }

    /// For connections to other hosts' APIs.
    #[must_use]
    pub fn tls(&self) -> Arc<rustls::ClientConfig> {
        Arc::clone(&self.tls)
    }

    /// Whether this host hears the other one on any path.
    #[must_use]
    pub fn is_online(&self, host: HostId) -> bool {
        let detection = Duration::from_millis(self.state().settings.detection_ms);
        let now = clock::now();
        host == self.host || self.ear.last().iter().any(|((from, _), at)| *from == host && now.since(*at) < detection)
    }

    /// Whether this host hears the other one on the management network, where its API is.
    #[must_use]
    pub fn is_within_reach(&self, host: HostId) -> bool {
        host == self.host || self.ear.last().get(&(host, 0)).is_some_and(|at| clock::now().since(*at) < SILENCE)
    }

    /// When another host last showed life: by a heartbeat on any path, or by asking whether both have the same history.
    #[must_use]
    pub fn last_life(&self, host: HostId) -> Option<ev_core::time::Instant> {
        let heard = self.ear.last().into_iter().filter(|((from, _), _)| *from == host).map(|(_, at)| at);
        heard.chain(self.node.asked_ago().map(|ago| clock::now().before(ago))).max()
    }

    /// Commits a change of the pool state that this host itself asks for.
    ///
    /// # Errors
    /// The state refuses it, or the pool cannot commit now.
    pub async fn propose(&self, command: Command) -> Result<Outcome, ApiError> {
        self.propose_by(Author::Member(self.host), command).await
    }

    /// Commits a change of the pool state.
    ///
    /// # Errors
    /// The state refuses it, or the pool cannot commit now.
    pub async fn propose_by(&self, by: Author, command: Command) -> Result<Outcome, ApiError> {
        match self.node.propose_by(by, command, PROPOSE_TIMEOUT).await {
            Ok(Outcome::Refused(refusal)) => Err(refusals::of_state(&refusal)),
            Ok(outcome) => Ok(outcome),
            Err(error) => {
                let code = match &error {
                    ProposeError::NoMaster { .. } => ErrorCode::NoMaster,
                    ProposeError::Unknown => ErrorCode::TimedOut,
                    ProposeError::TooLarge { .. } => ErrorCode::Invalid,
                    ProposeError::Refused(_) | ProposeError::OtherTerm => ErrorCode::Refused,
                    ProposeError::Stopped => ErrorCode::Internal,
                };
                Err(ApiError::new(code, error.to_string()))
            }
        }
    }
}
