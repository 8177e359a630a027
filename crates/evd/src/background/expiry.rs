//! On the pool master: deletes expired backups, and measures the time of grace periods.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use ev_core::pool::{BackupFate, BackupId, DeletionCause, GRACE_TICK_MS, GuardChange};
use tokio::task::{AbortHandle, JoinSet};

use crate::ops::schedules::zone;
use crate::ops::{Call, backups, guard};

/// The pause after a target has not deleted all expired backups. A change of their schedule ends it.
const FORGET_PAUSE: Duration = Duration::from_secs(600);
/// Time between two looks during that pause.
const INTERVAL: Duration = Duration::from_secs(1);
/// Most backups in one command. The others follow at the next look.
const IN_COMMAND_MAX: usize = 200;

/// Dropping it ends its deletions.
#[derive(Default)]
pub struct Expiry {
    /// Each target has a task of its own, so a target that stalls holds up no other one.
    forgetting: BTreeMap<String, AbortHandle>,
    tasks: JoinSet<()>,
    /// When the present tick began, and the guard's clock at that time.
    tick: Option<(Instant, u64)>,
}

impl Expiry {
    /// A step that fails is repeated at the next look.
    pub async fn look(&mut self, call: &Call) {
        while self.tasks.try_join_next().is_some() {}
        self.forgetting.retain(|_, task| !task.is_finished());
        let state = call.state();
        let (mut held, mut due) =
            (BTreeMap::<DeletionCause, Vec<BackupId>>::new(), BTreeMap::<&str, Vec<BackupId>>::new());
        for (id, fate) in state.backup_fates(None, zone) {
            match fate {
                BackupFate::Hold(cause) => held.entry(cause).or_default().push(id),
                BackupFate::Forget => due.entry(&state.backups[&id].target).or_default().push(id),
            }
        }
        for (cause, mut ids) in held {
            ids.truncate(IN_COMMAND_MAX);
            commit(call, GuardChange::Expire { ids, cause }).await;
        }
        for target in state.backup_targets.keys() {
            match (self.forgetting.contains_key(target), due.remove(target.as_str())) {
                (true, _) => {}
                (false, Some(ids)) => {
                    drop(self.forgetting.insert(target.clone(), self.tasks.spawn(forget(call.clone(), ids))))
                }
                (false, None) => drop(backups::note_deletion(call, target, None).await),
            }
        }
        let from_ms = state.guard.clock_ms;
        let begun = self.tick.filter(|(_, at_ms)| *at_ms == from_ms).map_or_else(Instant::now, |(begun, _)| begun);
        self.tick = state.has_running_grace().then_some((begun, from_ms));
        if self.tick.is_some() && begun.elapsed() >= Duration::from_millis(GRACE_TICK_MS) {
            commit(call, GuardChange::Tick { from_ms }).await;
        }
    }
}

async fn commit(call: &Call, change: GuardChange) {
    if let Err(error) = guard::change(call, change).await {
        tracing::debug!(%error, "could not begin or advance a grace period; will retry");
    }
}

async fn forget(call: Call, ids: Vec<BackupId>) {
    if let Err(error) = backups::forget(&call, &ids).await {
        tracing::warn!(%error, "could not delete expired backups; will retry in {} s", FORGET_PAUSE.as_secs());
    }
    let end = Instant::now() + FORGET_PAUSE;
    while Instant::now() < end && ids.iter().any(|id| backups::is_expired(&call.state(), id)) {
        tokio::time::sleep(INTERVAL).await;
    }
}
