//! Heartbeats: sent to every other host on every network ten times a second, and noted when they arrive.
//!
//! Hosts that share a guest at Level 3 also send each other [`quick`] heartbeats (ADR 91).

mod ear;
mod large;
mod quick;
mod thread;

use std::collections::{BTreeMap, BTreeSet};
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use ev_core::ids::{HostId, PoolId};
use ev_wire::heartbeat::HeartbeatKey;
use tokio::sync::watch;
use tokio::task::JoinSet;

use crate::host::clock;
pub use ear::Ear;

/// Between two heartbeats on one path.
pub const INTERVAL: Duration = Duration::from_millis(100);
/// A path on which nothing came for so long is shown as silent.
pub const SILENCE: Duration = Duration::from_millis(1000);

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
    /// Those of them that get quick heartbeats.
    pub quick: watch::Receiver<BTreeSet<HostId>>,
    pub ear: Arc<Ear>,
    /// Whether another machine is this host.
    pub has_twin: watch::Receiver<bool>,
}

/// Sends and receives on every path until the set is dropped.
#[must_use]
pub fn start(heart: &Heart) -> JoinSet<()> {
    let mut tasks = JoinSet::new();
    tasks.spawn(keep_beating(heart.clone()));
    tasks
}

/// Starts the thread, and shows it that this daemon's tasks still run.
async fn keep_beating(heart: Heart) {
    let worked_at = watch::Sender::new(clock::now());
    let beat = || {
        let (heart, worked_at) = (heart.clone(), worked_at.subscribe());
        std::thread::Builder::new().name("heartbeats".to_owned()).spawn(move || thread::run(&heart, &worked_at))
    };
    loop {
        worked_at.send_replace(clock::now());
        if worked_at.is_closed()
            && let Err(error) = beat()
        {
            tracing::error!(%error, "cannot start the thread for heartbeats; trying again");
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, UdpSocket};

    use ev_core::ids::MemberId;

    use super::*;

    /// The test's runtime has one thread, so the daemon hangs while the test blocks it.
    #[tokio::test]
    async fn heartbeats_stop_while_the_daemon_hangs_and_come_again_afterwards() {
        let other = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        other.set_nonblocking(true).unwrap();
        let arrived = || std::iter::from_fn(|| other.recv(&mut [0; 512]).ok()).count();
        let keys = HeartKeys { own: HeartbeatKey::derive(b"secret"), believed: Vec::new() };
        let _beating = start(&Heart {
            pool: PoolId(uuid::Uuid::from_u128(1)),
            host: MemberId(1),
            keys: watch::channel(keys).1,
            addresses: vec![Ipv4Addr::LOCALHOST.into()],
            port: 0,
            targets: watch::channel(Targets::from([(MemberId(2), vec![other.local_addr().unwrap()])])).1,
            quick: watch::channel(BTreeSet::from([MemberId(2)])).1,
            ear: Arc::default(),
            has_twin: watch::channel(false).1,
        });
        let beats = || {
            tokio::time::timeout(ev_pace::deadline(Duration::from_secs(10)), async {
                while arrived() == 0 {
                    tokio::time::sleep(INTERVAL).await;
                }
            })
        };
        beats().await.unwrap();
        std::thread::sleep(SILENCE);
        arrived();
        std::thread::sleep(SILENCE);
        assert_eq!(arrived(), 0);
        beats().await.unwrap();
    }
}
