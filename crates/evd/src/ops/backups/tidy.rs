//! Deletes and checks backups, and makes the pool's list agree with the target's.

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Listed, Work};
use ev_core::ids::VmId;
use ev_core::pool::{Backup, BackupChange, BackupId, Listing, PoolState, check_name};
use ev_core::schedules::Made;
use uuid::Uuid;

use super::change;
use super::orders::{Fault, access, follow, scope_of, unexpected};
use crate::between_hosts::BackupTask;
use crate::errors::refuse;
use crate::ops::Call;
use crate::ops::schedules::zone;

/// Deletes those of the backups that their schedule no longer keeps, and that [`PoolState::spare_backups`] allows.
///
/// # Errors
/// A target has failed.
pub async fn forget(call: &Call, ids: &[BackupId]) -> Result<(), ApiError> {
    let (state, mut outcome) = (call.state(), Ok(()));
    for target in state.backup_targets.keys() {
        if !state.spare_backups(target, ids).is_empty() {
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
    let _turn = call.app.backups.tidying(target).lock_owned().await;
    relist(call, target).await?;
    // A check can hold the lock for hours, and find damage. A person can change the schedule meanwhile.
    let mut ids = call.state().spare_backups(target, ids);
    ids.retain(|id| is_expired(&call.state(), id));
    if ids.is_empty() { Ok(()) } else { delete_listed(call, target, ids, false).await }
}

#[must_use]
pub fn is_expired(state: &PoolState, id: &BackupId) -> bool {
    let Some(backup) = state.backups.get(id) else { return false };
    let schedule = backup.schedule.as_ref().and_then(|name| state.schedules.get(name));
    schedule.is_some_and(|one| one.expired(backup.vm, state, &zone(&one.plan)).contains(&Made::Backup(id.clone())))
}

pub async fn delete(call: &Call, target: &str, ids: Vec<BackupId>, force: bool) -> Result<(), ApiError> {
    let _turn = call.app.backups.tidying(target).lock_owned().await;
    // A backup that has vanished must not count as the one that stays.
    relist(call, target).await?;
    delete_listed(call, target, ids, force).await
}

/// The caller holds the target's lock, and has just listed its backups.
async fn delete_listed(call: &Call, target: &str, ids: Vec<BackupId>, force: bool) -> Result<(), ApiError> {
    let access = access(call, target)?;
    change(call, target, BackupChange::Leave { ids: ids.clone(), force }).await?;
    let state = call.state();
    let last = state.last_good_backups_in(target);
    let mut kept: Vec<String> = ids
        .iter()
        .filter(|_| !force)
        .filter_map(|id| Some(last.get(&state.backups.get(id)?.vm)?.0.to_string()))
        .collect();
    kept.sort();
    kept.dedup();
    let work = Work::Forget { ids: ids.iter().map(BackupId::to_string).collect(), kept };
    if let Err(fault) = follow(call, call.member.host, Uuid::new_v4(), &access, BackupTask::Plain(work)).await {
        if let Some(damage) = fault.damage() {
            change(call, target, BackupChange::Checked { damage: Some(damage) }).await?;
        }
        // If this fails too, the next check finds out which backups are left.
        let _ = relist(call, target).await;
        return Err(fault.into());
    }
    change(call, target, BackupChange::Gone { ids }).await.map(drop)
}

/// The caller holds the target's lock, or has just added the target.
pub async fn relist(call: &Call, target: &str) -> Result<(), ApiError> {
    let (before, access) = (call.state(), access(call, target)?);
    let answer = follow(call, call.member.host, Uuid::new_v4(), &access, BackupTask::Plain(Work::List)).await?;
    let Answer::Listed(listed) = answer else { return Err(unexpected()) };
    let found = |Listed { id, vm, number, unix_ms, summary, .. }: Listed| {
        let vm = VmId(vm.parse().ok()?);
        let name = if check_name(&summary).is_ok() { summary } else { vm.to_string() };
        Some((BackupId(id), (Backup { number, ..Backup::found(vm, name, target.to_owned(), unix_ms) }, None)))
    };
    let changes = call.state().changes_by_listing(
        target,
        &before.backups.keys().cloned().collect(),
        Listing { backups: listed.into_iter().filter_map(found).collect(), unreadable: 0 },
    );
    for one in changes {
        change(call, target, one).await?;
    }
    Ok(())
}

pub async fn verify(call: &Call, job: u64, target: &str, percent: u8) -> Result<String, ApiError> {
    let _turn = call.app.backups.tidying(target).lock_owned().await;
    let (access, task) = (access(call, target)?, BackupTask::Plain(Work::Verify { percent }));
    let fault = follow(call, call.member.host, scope_of(job), &access, task).await.err();
    let damage = fault.as_ref().and_then(Fault::damage);
    let listed = relist(call, target).await;
    let outcome = fault.map_or(listed, |fault| Err(fault.into()));
    // A part of the data says nothing about damage that an earlier check has found.
    let earlier =
        call.state().backup_targets.get(target).and_then(|known| known.damage.clone()).filter(|_| percent < 100);
    let result = match (&outcome, damage) {
        (Err(error), None) => BackupChange::NotChecked { why: error.message.clone() },
        (_, damage) => BackupChange::Checked { damage: damage.or(earlier) },
    };
    change(call, target, result).await?;
    outcome?;
    match call.state().backups.values().filter(|backup| backup.target == target && backup.damaged.is_some()).count() {
        0 => Ok(format!("no damage was found in the structure, and in {percent} % of the data")),
        count => {
            refuse(ErrorCode::Refused, format!("damaged or vanished backups: {count}"), "ev backup-list shows them")
        }
    }
}
