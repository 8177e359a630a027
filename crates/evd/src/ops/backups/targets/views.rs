//! Lists the present and the removed backup targets.

use std::collections::BTreeSet;

use ev_api::backup::{BackupTargetView, RemovedTargetView, TargetFailure};
use ev_core::pool::{BackupAccess, BackupTarget, JobKind, PoolState, RemovedTarget};

use crate::host::clock::timestamp;
use crate::ops::Call;

pub fn list(call: &Call) -> Vec<BackupTargetView> {
    let state = call.state();
    let view = |(name, target): (&String, &BackupTarget)| BackupTargetView {
        name: name.clone(),
        location: target.access.location.clone(),
        is_key_stored: target.is_key_stored,
        is_list_unknown: target.list.is_unknown,
        is_away: target.list.is_away,
        checked: timestamp(target.checked_unix_ms),
        is_unchecked: target.is_unchecked,
        trouble: target.damage.as_ref().or(target.trouble.as_ref()).or(target.undeleted.as_ref()).cloned(),
        is_unconfirmed: !target.is_confirmed(),
        former_location: target.guard.former.as_ref().map(BackupAccess::place),
        local_drive: target.guard.local.as_ref().map(ToString::to_string),
        is_append_only: target.guard.is_append_only,
        is_key_pending: target.guard.next_key.is_some(),
        region: target.access.region.clone(),
        proxy: target.access.proxy.clone(),
        is_virtual_host: target.access.is_virtual_host,
        free_bytes: target.guard.room.map(|room| room.free_bytes),
        total_bytes: target.guard.room.map(|room| room.total_bytes),
        last_failure: last_failure(&state, name),
    };
    state.backup_targets.iter().map(view).collect()
}

/// The newest failed job of a target, unless the same work has succeeded since.
fn last_failure(state: &PoolState, name: &str) -> Option<TargetFailure> {
    let mut succeeded = BTreeSet::new();
    for (number, job) in state.jobs.iter().rev() {
        let (JobKind::Backup { target, .. } | JobKind::BackupWork { target, .. }) = &job.kind else { continue };
        let Some(end) = job.end.as_ref().filter(|_| target == name && !job.is_cancelled) else { continue };
        let work = (job.vm, job.kind.to_string());
        if end.is_done {
            succeeded.insert(work);
        } else if !succeeded.contains(&work) {
            let message = format!("{}: cannot {}: {}", job.object, job.kind, end.text);
            return Some(TargetFailure { job: *number, time: timestamp(end.unix_ms), message });
        }
    }
    None
}

pub fn list_removed(call: &Call) -> Vec<RemovedTargetView> {
    let state = call.state();
    let view = |(name, removed): (&String, &RemovedTarget)| RemovedTargetView {
        name: name.clone(),
        location: removed.target.guard.former.as_ref().unwrap_or(&removed.target.access).place(),
        removed: timestamp(removed.unix_ms),
        left_s: removed.target.is_key_stored.then(|| state.guard.left_ms(removed.until_ms) / 1000),
    };
    state.guard.removed.iter().map(view).collect()
}
