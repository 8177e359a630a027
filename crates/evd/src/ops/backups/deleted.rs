//! Deletes backups at once or with a grace period, and lists and undeletes those that are still in their target.

use ev_api::backup::{BackupDelete, DeletedBackupView, KeptBecause};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Caller, Object, may};
use ev_core::ids::VmId;
use ev_core::pool::{Backup, BackupChange, BackupFate, BackupId, BackupWork, DeletionCause, GuardChange, PoolState};

use super::{change, find, refused};
use crate::errors::{lacking, refuse};
use crate::host::clock::timestamp;
use crate::ops::schedules::zone;
use crate::ops::{Call, guard};

/// Whether the pool must delete this backup in its target now.
#[must_use]
pub fn is_expired(state: &PoolState, id: &BackupId) -> bool {
    let fate = |backup: &Backup| state.backup_fates(Some(backup.vm), zone).remove(id);
    state.backups.get(id).and_then(fate) == Some(BackupFate::Forget)
}

pub async fn delete(call: &Call, id: &str, BackupDelete { force }: BackupDelete) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    let proof = may(&call.caller, Action::GrantAccess, Object::Pool);
    if backup.deleted.is_some() && matches!(call.caller, Caller::User { .. }) {
        proof.map_err(lacking)?;
    }
    let (cause, note) = if proof.is_err() && guard::is_on(call) {
        (DeletionCause::Unproved, format!("for 7 days, this restores it: ev backup-undelete {}", id.short()))
    } else if state.is_append_only(&backup.target) {
        (DeletionCause::AppendOnly, format!("{} is append-only, so only its server frees the space", backup.target))
    } else {
        return change(call, &backup.target, BackupChange::Begin { work: BackupWork::Delete { id, force } }).await;
    };
    let done = guard::change(call, GuardChange::Delete { id, force, cause }).await?;
    Ok(Done { notes: vec![note], ..done })
}

pub async fn undelete(call: &Call, id: &str) -> Result<Done, ApiError> {
    let state = call.state();
    let (id, backup) = find(&state, id)?;
    let note = format!("backup {} of {} is listed again. It stays until you delete it", id.short(), backup.vm_name);
    guard::change(call, GuardChange::Undelete { id }).await.map(|_| Done::noting(vec![note]))
}

pub fn list(call: &Call) -> Vec<DeletedBackupView> {
    let state = call.state();
    let view = |(id, backup): (&BackupId, &Backup)| {
        let deleted = backup.deleted.as_ref().filter(|_| call.sees(&state, backup.vm))?;
        let is_append_only = state.is_append_only(&backup.target);
        Some(DeletedBackupView {
            id: id.to_string(),
            vm: state.vms.get(&backup.vm).map_or(&backup.vm_name, |vm| &vm.name).clone(),
            vm_uuid: backup.vm.0,
            target: backup.target.clone(),
            taken: timestamp(backup.unix_ms),
            deleted: timestamp(deleted.unix_ms),
            because: match deleted.cause {
                DeletionCause::Unproved => KeptBecause::NoFreshPassword,
                DeletionCause::ShorterRetention => KeptBecause::ShorterRetention,
                DeletionCause::AppendOnly => KeptBecause::AppendOnly,
            },
            left_s: (!is_append_only).then(|| state.guard.left_ms(deleted.until_ms) / 1000),
            damaged: backup.damaged.clone(),
        })
    };
    let mut all: Vec<_> = state.backups.iter().filter_map(view).collect();
    all.sort_by_key(|one| one.taken);
    all
}

/// The target of a new backup that a caller has asked for.
///
/// # Errors
/// The caller must name a target, or is an operator whose VM has too many backups.
pub(super) fn target_for(call: &Call, vm: VmId, asked: Option<String>) -> Result<String, ApiError> {
    let state = call.state();
    if may(&call.caller, Action::Administer, Object::Pool).is_err() {
        state.check_operators_backup(vm).map_err(refused)?;
    }
    let mut names: Vec<&str> = state.backup_targets.keys().map(String::as_str).collect();
    match (asked, &names[..]) {
        (Some(target), _) => Ok(target.trim().to_owned()),
        (None, [first, ..]) if state.targets_in_turn(first).len() == names.len() => Ok((*first).to_owned()),
        (None, []) => refuse(ErrorCode::Refused, "the pool has no backup target", "add one: ev backup-target-add"),
        (None, _) => {
            // A role for single VMs shows only the targets that have backups of the VM.
            names.retain(|name| {
                call.sees_all() || state.backups.values().any(|one| one.vm == vm && one.target == *name)
            });
            let known =
                if names.is_empty() { "ask an administrator for its name".to_owned() } else { names.join(", ") };
            refuse(ErrorCode::Invalid, "the pool has several backup targets", format!("name one with --to: {known}"))
        }
    }
}
