//! Finds out whether another machine is this host already, as after a system disk was copied.
//!
//! The other hosts repeat the newest heartbeat that they have received in this host's name. If that one rises although this machine has
//! sent none since its boot, a twin sends them. This machine then starts no VM, and changes nothing in the pool, until its daemon restarts.

use std::time::{Duration, Instant};

use super::heartbeats::INTERVAL;
use super::member::Member;

/// If no other host is heard for this time, none can tell of a twin.
const LISTENING_MAX: Duration = Duration::from_secs(1);

/// Whether a twin runs. This host must not have sent heartbeats yet, and must have heard the pool master.
pub async fn runs(member: &Member) -> bool {
    let start = Instant::now();
    while member.state().hosts().count() > 1 && start.elapsed() < LISTENING_MAX {
        if let Some(has_twin) = member.ear.hears_twin() {
            return has_twin;
        }
        tokio::time::sleep(INTERVAL / 2).await;
    }
    false
}
