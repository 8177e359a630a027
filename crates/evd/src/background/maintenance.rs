//! On the pool master: moves VMs away from hosts that leave service, and back when they return.

use std::sync::Arc;
use std::time::Duration;

use ev_core::maintenance::Steps;
use ev_core::pool::Author;

use crate::host::clock;
use crate::ops::members::maintenance::Known;
use crate::pool::member::Member;

/// How often the pool master checks the VMs while a host is not in service.
const INTERVAL: Duration = Duration::from_millis(300);

/// Runs until the task is ended.
pub async fn run(member: Arc<Member>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    let mut steps = Steps::default();
    loop {
        ticks.tick().await;
        if !member.is_master() || !member.node.is_up_to_date() {
            steps = Steps::default();
            continue;
        }
        if member.state().maintenance.is_empty() {
            continue;
        }
        let known = Known::of(&member).await;
        for command in steps.next(clock::now(), clock::unix_ms_now(), known.situation()) {
            tracing::info!(?command, "the next step of a host's maintenance");
            if let Err(error) = member.propose_by(Author::Pool, command).await {
                // The state has changed meanwhile. The next look decides again.
                tracing::info!(%error, "this step was not taken");
                break;
            }
        }
    }
}
