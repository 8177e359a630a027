//! Heartbeats: sent to every other host on every network ten times a second, and noted when they arrive.

mod ear;

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ev_core::ids::{HostId, PoolId};
use ev_wire::heartbeat::{Beat, HEARTBEAT_BYTES_MAX, Heartbeat, HeartbeatError, HeartbeatKey};
use tokio::net::UdpSocket;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::host::clock;
pub use ear::Ear;

/// Between two heartbeats on one path.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// A path on which nothing came for so long is shown as silent.
pub const SILENCE: Duration = Duration::from_millis(1000);
/// After a failed bind (the address is not there yet, as a rule).
const BIND_RETRY: Duration = Duration::from_secs(1);
/// After a failed receive, so that the loop does not spin.
const RECEIVE_PAUSE: Duration = Duration::from_millis(50);

/// A path: 0 is the management network, n the n-th private link.
pub type Path = u16;

/// The network's name as users see it.
#[must_use]
pub fn path_name(path: Path) -> String {
    if path == 0 { "management".to_owned() } else { format!("private{path}") }
}

/// Where each other host listens, by path.
pub type Targets = BTreeMap<HostId, Vec<SocketAddr>>;

/// The keys of heartbeats. While the pool renews them, hosts change over one after the other.
#[derive(Debug, Clone)]
pub struct HeartKeys {
    pub own: HeartbeatKey,
    /// Those of hosts that have not changed over yet, or have already.
    pub believed: Vec<HeartbeatKey>,
}

/// What a beating heart needs.
#[derive(Clone)]
pub struct Heart {
    pub pool: PoolId,
    pub host: HostId,
    pub keys: watch::Receiver<HeartKeys>,
    /// Own addresses by path, and the port.
    pub addresses: Vec<IpAddr>,
    pub port: u16,
    /// The other hosts; followed as the pool changes.
    pub targets: watch::Receiver<Targets>,
    pub ear: Arc<Ear>,
    /// Whether another machine is this host.
    pub has_twin: watch::Receiver<bool>,
}

/// Sends and receives on every path until the set is dropped.
#[must_use]
pub fn start(heart: &Heart) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    for (index, address) in heart.addresses.iter().enumerate() {
        let path = Path::try_from(index).expect("a host has few addresses");
        tasks.spawn(run(heart.clone(), path, SocketAddr::new(*address, heart.port)));
    }
    tasks
}

async fn run(heart: Heart, path: Path, own: SocketAddr) {
    let mut beat = Beat { run: clock::unix_ns_now(), sequence: 0 };
    loop {
        match UdpSocket::bind(own).await {
            Ok(socket) => {
                let send = send(&heart, &socket, path, &mut beat);
                tokio::select! {
                    () = send => {}
                    () = receive(&heart, &socket, path) => {}
                }
            }
            Err(error) => {
                tracing::warn!(%own, %error, "cannot listen for heartbeats; is the address on this host?");
                tokio::time::sleep(BIND_RETRY).await;
            }
        }
    }
}

async fn send(heart: &Heart, socket: &UdpSocket, path: Path, beat: &mut Beat) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    loop {
        ticks.tick().await;
        beat.sequence += 1;
        heart.ear.sent(path, *beat, clock::now());
        let on_path =
            |(host, addresses): (&HostId, &Vec<SocketAddr>)| Some((*host, *addresses.get(usize::from(path))?));
        let targets: Vec<(HostId, SocketAddr)> = heart.targets.borrow().iter().filter_map(on_path).collect();
        for (host, target) in targets {
            let (beat, received) = if *heart.has_twin.borrow() {
                (Beat { run: ear::TWIN_RUN, ..*beat }, None)
            } else {
                (*beat, heart.ear.newest(host, path))
            };
            let heartbeat = Heartbeat { pool: heart.pool, host: heart.host, path, beat, received };
            let datagram = heartbeat.encode(&heart.keys.borrow().own);
            // A network that is down is what heartbeats are there to find out.
            let _ = socket.send_to(&datagram, target).await;
        }
    }
}

async fn receive(heart: &Heart, socket: &UdpSocket, path: Path) {
    let mut datagram = [0; HEARTBEAT_BYTES_MAX];
    loop {
        let Ok((length, _)) = socket.recv_from(&mut datagram).await else {
            tokio::time::sleep(RECEIVE_PAUSE).await;
            continue;
        };
        match decode(&datagram[..length], &heart.keys.borrow()) {
            Ok(beat) if beat.pool == heart.pool && beat.host != heart.host => heart.ear.note(&beat, path, clock::now()),
            Ok(_) => {}
            Err(error) => tracing::debug!(%error, "a datagram on the heartbeat port was not taken"),
        }
    }
}

fn decode(datagram: &[u8], keys: &HeartKeys) -> Result<Heartbeat, HeartbeatError> {
    let believed = keys.believed.iter().find_map(|key| Heartbeat::decode(datagram, key).ok());
    Heartbeat::decode(datagram, &keys.own).or_else(|error| believed.ok_or(error))
}
