//! Tries each path to each other host, for faults that let heartbeats through.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_core::ids::HostId;
use ev_core::troubles::{BadPath, PathFault};
use ev_wire::transport::PathTrial;
use futures::future::join_all;

use crate::host::clock;
use crate::pool::heartbeats::SILENCE;
use crate::pool::member::Member;

/// Time between two trials of a path, and between two that follow a failed one.
const INTERVAL: Duration = Duration::from_secs(2);
const AFTER_FAILURE: Duration = Duration::from_millis(500);
/// A path has a fault after this number of failed trials in a row. A daemon that restarts fails fewer.
const FAILURES: u32 = 3;

struct Watched {
    trial: PathTrial,
    failures: u32,
    fault: Option<PathFault>,
}

/// Runs until the task is ended.
pub async fn watch(member: Arc<Member>) {
    let mut paths: BTreeMap<(HostId, u8, SocketAddr), Watched> = BTreeMap::new();
    loop {
        let is_in_doubt = paths.values().any(|path| (1..FAILURES).contains(&path.failures));
        tokio::time::sleep(if is_in_doubt { AFTER_FAILURE } else { INTERVAL }).await;
        let heard = heard_paths(&member);
        paths.retain(|key, _| heard.contains(key));
        for key @ (_, _, address) in heard {
            paths.entry(key).or_insert_with(|| Watched { trial: PathTrial::to(address), failures: 0, fault: None });
        }
        join_all(paths.values_mut().map(|path| path.try_once(&member))).await;
        // A path that has fallen silent meanwhile has an alert of its own.
        let heard = heard_paths(&member);
        let faults = paths.iter().filter(|(key, _)| heard.contains(key)).filter_map(|((to, path, _), watched)| {
            let loss = member.ear.loses_packets(*to, (*path).into(), clock::now()).then_some(PathFault::Loss);
            Some(BadPath { to: *to, path: *path, fault: watched.fault.or(loss)? })
        });
        member.found().paths = faults.collect();
        member.found().doubled = member.ear.doubled(clock::now());
    }
}

/// The paths on which heartbeats arrive, each with the peer port at its other end.
fn heard_paths(member: &Member) -> Vec<(HostId, u8, SocketAddr)> {
    let (state, now) = (member.state(), clock::now());
    let heard = member.ear.last().into_iter().filter(|(_, at)| now.since(*at) < SILENCE);
    let with_address = |(host, path): (HostId, u16)| {
        let address = *ev_pool::membership::addresses(state.members.get(&host)?).get(usize::from(path))?;
        Some((host, u8::try_from(path).ok()?, address))
    };
    heard.filter_map(|(key, _)| with_address(key)).collect()
}

impl Watched {
    async fn try_once(&mut self, member: &Member) {
        match self.trial.run(member.identity.client_config(), member.pool).await {
            Ok(()) => (self.failures, self.fault) = (0, None),
            Err(None) => {}
            Err(fault) => {
                self.failures = self.failures.saturating_add(1);
                self.fault = fault.filter(|_| self.failures >= FAILURES);
            }
        }
    }
}
