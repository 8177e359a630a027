//! Confirms and replaces recovery keys.
//!
//! ```text
//! replace: the pool notes and shows the next key ─► confirm: a person shows a copy ─► the repository changes ─► the pool changes
//! ```
//! The old key works until a person has stored the new one. After an interruption, the pool and the person still have both.

use ev_api::backup::RecoveryKey;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Cause, Work};
use ev_core::pool::{BackupChange, GuardChange, JobKind, Refusal, Sealed};
use uuid::Uuid;

use super::settings::{as_printed, plain};
use crate::between_hosts::BackupTask;
use crate::errors::{internal, refuse};
use crate::ops::alerts::receivers::seal;
use crate::ops::backups::orders::follow;
use crate::ops::backups::{change, refused};
use crate::ops::{Call, guard, to_the_end};
use crate::pool::receivers::opened;
use crate::pool::secrets::{hash, secret};

fn text_of(call: &Call, key: &Sealed) -> Result<String, ApiError> {
    opened(&call.app, key).map_err(|why| internal("reading the key", &why))
}

/// Shows the next key. A repeated request shows the same one.
pub async fn replace(call: &Call, name: &str) -> Result<RecoveryKey, ApiError> {
    let next = GuardChange::NextKey { target: name.to_owned(), key: seal(call, &secret())? };
    guard::change(&call.unfinished(), next).await?;
    match &call.state().backup_target(name).map_err(refused)?.guard.next_key {
        Some(key) => Ok(RecoveryKey { key: text_of(call, key)? }),
        None => refuse(ErrorCode::Conflict, format!("the key of {name} was replaced meanwhile"), "repeat the command"),
    }
}

pub async fn confirm(call: &Call, name: &str, copy: RecoveryKey) -> Result<Done, ApiError> {
    let (target, typed) = (call.state().backup_target(name).map_err(refused)?.clone(), plain(&copy.key)?);
    let copies = [as_printed(&typed), Some(typed)];
    let is_copy_of = |key| text_of(call, key).map(|key| copies.iter().flatten().any(|copy| hash(copy) == hash(&key)));
    if let Some(next) = &target.guard.next_key
        && is_copy_of(next)?
    {
        let (call, name, next) = (call.clone(), name.to_owned(), next.clone());
        return to_the_end("replacing a recovery key", async move { change_key(&call, name, next).await }).await;
    }
    if !is_copy_of(&target.access.key)? {
        let hint = format!("check your copy. If the key is lost, make a new one: ev backup-key-replace {name}");
        return refuse(ErrorCode::Invalid, format!("this is not the recovery key of {name}"), hint);
    }
    let note =
        target.guard.next_key.as_ref().map(|_| "this is the old key. The new one still waits for your copy".to_owned());
    change(call, name, BackupChange::KeyStored).await.map(|_| Done::noting(note.into_iter().collect()))
}

async fn change_key(call: &Call, name: String, next: Sealed) -> Result<Done, ApiError> {
    let state = call.state();
    state.check_key_can_change(&name).map_err(refused)?;
    // A job would lose its key halfway.
    let uses_it = |kind: &JobKind| matches!(kind, JobKind::Backup { target, .. } | JobKind::BackupWork { target, .. } if *target == name);
    if let Some((job, _)) = state.open_jobs().find(|(_, job)| uses_it(&job.kind)) {
        return Err(refused(Refusal::BackupInUse(job)));
    }
    let access = &state.backup_target(&name).map_err(refused)?.access;
    let task = BackupTask::Plain(Work::ReplaceKey { new: text_of(call, &next)? });
    if let Err(fault) = Box::pin(follow(call, call.member.host, Uuid::new_v4(), access, task)).await {
        let is_denied = fault.failure.as_ref().is_some_and(|failure| failure.cause == Cause::Denied);
        let cure = if is_denied {
            "if the server is append-only, let it accept deletions for a moment"
        } else {
            "remove the cause"
        };
        return Err(
            ApiError::from(fault).hint(format!("keep both keys, and {cure}. Then: ev backup-key-confirm {name}"))
        );
    }
    guard::change(call, GuardChange::KeyReplaced { target: name, key: next }).await?;
    let note = "only the new key opens the repository now. Somebody who has opened it before can have kept restic's master \
                key. Against that, only a new target with new credentials helps";
    Ok(Done::noting(vec![note.to_owned()]))
}
