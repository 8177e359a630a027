//! On the pool master: asks every host how it is, which host it hears on which network, and what is wrong.

use std::sync::Arc;
use std::time::Duration;

use crate::app::App;
use crate::pool::host_status;
use crate::pool::member::Member;

/// How often the master asks each host.
const INTERVAL: Duration = Duration::from_secs(2);
/// How long a host may take to answer.
const TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the task is ended.
pub async fn watch(app: Arc<App>, member: Arc<Member>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        ticks.tick().await;
        if !member.is_master() {
            continue;
        }
        member.live.sweep();
        host_status::ask(&app, &member, member.state().hosts().cloned().collect(), TIMEOUT).await;
    }
}
