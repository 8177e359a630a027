//! Deletes the backups that have expired.

use ev_api::ApiError;
use ev_core::backup_jobs::{Engine, Reason};
use ev_core::pool::{BackupChange, BackupId};
use futures::FutureExt;

use super::change;
use super::driver::{Driver, error_of};
use crate::ops::Call;

/// Deletes those of the backups that their schedule no longer keeps, and that `PoolState::spare_backups` allows.
///
/// # Errors
/// A target has failed.
pub async fn forget(call: &Call, ids: &[BackupId]) -> Result<(), ApiError> {
    let (state, mut outcome) = (call.state(), Ok(()));
    for (target, known) in &state.backup_targets {
        if !known.list.is_away && !state.spare_backups(target, ids).is_empty() {
            let done = forget_in(call, target, ids).await;
            let noted = note_deletion(call, target, done.as_ref().err().map(|error| error.message.clone())).await;
            outcome = outcome.and(done).and(noted);
        }
    }
    outcome
}

/// Raises or ends the alert about a target's expired backups. `why` is the cause of a failed deletion.
///
/// # Errors
/// The pool has no master.
pub async fn note_deletion(call: &Call, target: &str, why: Option<String>) -> Result<(), ApiError> {
    if call.state().backup_targets.get(target).is_none_or(|known| known.undeleted == why) {
        return Ok(());
    }
    change(call, target, BackupChange::NotDeleted { why }).await.map(drop)
}

async fn forget_in(call: &Call, target: &str, ids: &[BackupId]) -> Result<(), ApiError> {
    let end = Driver::new(call, None, None).run(Engine::expiring(target.to_owned(), ids.to_vec())).boxed().await;
    super::targets::note_room_after(call, target, end.outcome.is_ok()).await;
    match end.outcome {
        // The backups on that drive are deleted when it is back.
        Ok(_) | Err(Reason::Away(_)) => Ok(()),
        Err(reason) => Err(error_of(&reason)),
    }
}
