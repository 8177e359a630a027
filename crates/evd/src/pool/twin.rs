//! Finds out whether another machine is this host already, as after a system disk was copied.
//!
//! The other hosts repeat the newest heartbeat that they have received in this host's name. If that one rises although this machine has
//! sent none since its boot, a twin sends them. This machine then starts no VM, and changes nothing in the pool, while the twin runs.

use std::time::{Duration, Instant};

use super::heartbeats::INTERVAL;
use super::member::Member;

/// If no other host is heard for this time, none can tell of a twin.
const LISTENING_MAX: Duration = Duration::from_secs(1);
/// A twin that is silent for this time is switched off. The restart of its daemon takes less.
const GONE_AFTER: Duration = Duration::from_secs(30);

/// Returns when no twin runs. This host must not have sent heartbeats yet, and must have heard the pool master.
pub async fn wait_until_none_runs(member: &Member) {
    if member.state().hosts().count() < 2 || listen(member).await != Some(true) {
        return;
    }
    tracing::error!("another machine is this host already, so this one starts no VM: switch the old machine off");
    member.looked.set_twin();
    let mut heard = Instant::now();
    loop {
        member.node.stand_back(heard.elapsed() < GONE_AFTER);
        member.ear.forget_echoes();
        match listen(member).await {
            Some(true) => heard = Instant::now(),
            // Silence proves nothing, because the heartbeats can go to the twin, which has the same addresses.
            verdict if heard.elapsed() >= GONE_AFTER && (verdict.is_some() || member.is_master()) => break,
            Some(false) | None => {}
        }
    }
    tracing::warn!("the other machine is gone, so this one takes its place");
    member.node.stand_back(false);
}

async fn listen(member: &Member) -> Option<bool> {
    let start = Instant::now();
    while member.ear.hears_twin().is_none() && start.elapsed() < LISTENING_MAX {
        tokio::time::sleep(INTERVAL / 2).await;
    }
    member.ear.hears_twin()
}
