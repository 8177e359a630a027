//! Tells the heartbeat sender where the other hosts listen, whenever the pool state says otherwise than before.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::Arc;

use ev_core::availability::master::quick_partners;
use ev_core::ids::HostId;
use ev_core::pool::PoolState;
use tokio::sync::watch;

use crate::pool::heartbeats::Targets;
use crate::pool::member::Member;

/// Where other hosts listen for heartbeats, by the pool state.
fn targets_of(state: &PoolState, me: HostId) -> Targets {
    let others = state.hosts().filter(|host| host.id != me);
    others
        .map(|host| {
            let all = std::iter::once(host.peer.ip()).chain(host.private.iter().copied());
            (host.id, all.map(|address| SocketAddr::new(address, host.heartbeat_port)).collect())
        })
        .collect::<BTreeMap<_, _>>()
}

/// The members whose program repeats heartbeats: each one that has reported a feature level.
fn answering(state: &PoolState) -> BTreeSet<HostId> {
    state.supports.keys().copied().collect()
}

/// Runs until the task is ended.
pub async fn follow(member: Arc<Member>, targets: watch::Sender<Targets>, quick: watch::Sender<BTreeSet<HostId>>) {
    // A host that is heard can be given guests.
    let mut twin = member.looked.twin();
    tokio::select! {
        () = member.looked.done() => {}
        _ = twin.wait_for(|has_twin| *has_twin) => {}
    }
    let mut states = member.states();
    loop {
        let state = states.borrow_and_update().clone();
        let new = targets_of(&state, member.host);
        member.ear.set_hosts(|host| new.contains_key(&host), answering(&state));
        targets.send_if_modified(|old| {
            let changed = *old != new;
            *old = new;
            changed
        });
        quick.send_replace(quick_partners(&state, member.host));
        if states.changed().await.is_err() {
            return;
        }
    }
}
