//! Carries out one step of a hand-over, or of a start from a copy.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use ev_api::ApiError;
use ev_core::ids::{HostId, VmId};
use ev_core::pool::Command;
use ev_core::sites::{CustodyChange, Step};

use super::{change_vm, failed};
use crate::ops::snapshots::revert::{self, OfHosts};
use crate::ops::{Call, resolve};

/// How long a host may take to act on a new record.
const RECORD_TIMEOUT: Duration = Duration::from_secs(20);
/// Between two looks at its report.
const LOOK: Duration = Duration::from_millis(50);

pub async fn take(call: &Call, vm: VmId, step: Step) -> Result<(), ApiError> {
    let name = resolve::vm_by_id(&call.state(), vm)?.name.clone();
    let older = |error: ApiError| {
        error.hint(format!(
            "a planned start fetches lost files again. If the other site is lost, choose an older state: ev standby-start {name} --other-site-is-off --snapshot NAME"
        ))
    };
    let give_up = |error: ApiError| {
        error.hint(format!(
            "check that the storage works and is not full (ev alert-list). To discard the data that it last had here instead: ev standby-start {name} --give-up-present"
        ))
    };
    match step {
        Step::Change(change @ CustodyChange::Fit { .. }) => {
            check_own_data(call, vm).await.map_err(give_up)?;
            change_vm(call, vm, change).await
        }
        Step::Change(change) => change_vm(call, vm, change).await,
        Step::KeepOwnData { name: snapshot } => revert::keep_present(call, vm, &snapshot).await.map_err(give_up),
        Step::BeginRevert { id, host, change } => {
            wait_for_record(call, vm, host).await?;
            outcome(revert::prepare(call, vm, Some(id), &BTreeSet::from([host])).await).map_err(older)?;
            revert::check_copy(call, id, &BTreeSet::from([host])).await.map_err(older)?;
            call.propose(Command::Snapshot { id, change }).await.map(drop)
        }
        Step::Replace { id, host, at } => {
            outcome(revert::replace(call, vm, id, at, &BTreeSet::from([host])).await).map_err(older)?;
            change_vm(call, vm, CustodyChange::Own { id, host, at }).await
        }
    }
}

/// The next steps replace the disks, so a host must really have the files of their snapshot.
async fn check_own_data(call: &Call, vm: VmId) -> Result<(), ApiError> {
    let state = call.state();
    let custody = state.sites.custody.get(&vm).filter(|custody| custody.has_own_data);
    let Some((id, kept)) = custody.and_then(|custody| state.snapshot_named(vm, &custody.name_for_own_data())) else {
        return Ok(());
    };
    revert::check_copy(call, id, &kept.hosts.iter().copied().filter(|host| call.member.is_online(*host)).collect())
        .await
}

fn outcome(of_hosts: OfHosts) -> Result<(), ApiError> {
    of_hosts.into_values().next().unwrap_or_else(|| Err(failed("the host of the copy has left the pool")))
}

/// An Availability Manager ignores new disks and sizes while the disks go back to a snapshot.
async fn wait_for_record(call: &Call, vm: VmId, host: HostId) -> Result<(), ApiError> {
    let (state, begun) = (call.state(), Instant::now());
    let generation = resolve::vm_by_id(&state, vm)?.authority.generation;
    while call.member.live.reports_of(vm).get(&host).is_none_or(|report| report.generation < generation) {
        if begun.elapsed() >= RECORD_TIMEOUT {
            return Err(
                failed(format!("{} does not report on the VM", state.member_name(host))).hint("see ev alert-list")
            );
        }
        tokio::time::sleep(LOOK).await;
    }
    Ok(())
}
