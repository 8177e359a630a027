//! On the pool master: moves VMs away from a host on battery, and back.

use std::sync::Arc;
use std::time::Duration;

use ev_core::maintenance::BatteryMoves;
use ev_core::pool::Author;

use crate::host::clock;
use crate::ops::members::maintenance::Known;
use crate::pool::member::Member;

/// Time between two decisions.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is ended.
pub async fn run(member: Arc<Member>) {
    let mut engine = BatteryMoves::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let state = member.state();
        let is_on_battery = |host| member.live.status_of(host).is_some_and(|said| said.found.supply.is_battery());
        let has_work = || !state.homes.is_empty() || state.hosts().any(|host| is_on_battery(host.id));
        if !(member.is_master() && member.node.is_up_to_date() && has_work()) {
            engine = BatteryMoves::default();
            continue;
        }
        let known = Known::of(&member).await;
        for command in engine.next(clock::now(), known.situation()) {
            tracing::info!(?command, "the next step after a power failure");
            if let Err(error) = member.propose_by(Author::Pool, command).await {
                tracing::info!(%error, "this step was not taken");
            }
        }
    }
}
