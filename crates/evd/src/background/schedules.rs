//! On the pool master: begins the runs of schedules, notes how they ended, and deletes expired copies.

use std::sync::Arc;
use std::time::Duration;

use ev_core::pool::{Author, Command, SnapshotChange};
use ev_core::schedules::{Made, Work};

use super::expiry::Expiry;
use crate::app::App;
use crate::ops::Call;
use crate::ops::schedules::runs::advance;
use crate::ops::schedules::zone;
use crate::pool::member::Member;

/// Time between two looks at the schedules.
const INTERVAL: Duration = Duration::from_secs(1);

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let call = Call::of_master(app, Arc::clone(&member), Author::Pool);
    let mut expiry = Expiry::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        if !member.is_master() || !member.node.is_up_to_date() {
            expiry = Expiry::default();
            continue;
        }
        let (state, mut runs) = (call.state(), Vec::new());
        for (name, schedule) in &state.schedules {
            runs.extend(schedule.plan.subjects(&state).into_iter().map(|vm| (schedule.run(vm).due_unix_ms, name, vm)));
            thin_out(&call, name).await;
        }
        expiry.look(&call).await;
        // The run that has waited longest gets the next turn.
        runs.sort_unstable();
        for (_, name, vm) in runs {
            if let Err(error) = advance(&call, name, vm).await {
                tracing::debug!(schedule = %name, %error, "could not note a run; will retry");
            }
        }
    }
}

/// Deletes the expired snapshots of a schedule.
async fn thin_out(call: &Call, name: &str) {
    let state = call.state();
    let Some(schedule) = state.schedules.get(name).filter(|one| matches!(one.plan.work, Work::Snapshot { .. })) else {
        return;
    };
    let zone = zone(&schedule.plan);
    for vm in schedule.plan.vms(&state) {
        let expired = schedule.expired(vm, &call.state(), &zone);
        for made in expired {
            if let Made::Snapshot(id) = made
                && let Err(error) = call.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await
            {
                tracing::debug!(snapshot = %id, %error, "could not delete an expired snapshot; will retry");
            }
        }
    }
}
