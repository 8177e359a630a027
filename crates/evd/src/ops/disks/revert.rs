//! Restores an older state of a VM on one host, when the host with the newest state is lost. All newer writes are lost,
//! so a person decides this.
//!
//! First the Availability Manager of the host durably restores its replicas. The authority record still says that they
//! are out of date, so nobody starts the VM from them. Then the record says that only these replicas are good. If this
//! was interrupted, the same command continues it.
//!
//! The same command ends the return of a VM to a snapshot, if no host can finish that. The VM then keeps the disks of
//! the named host as they are.

use std::time::Duration;

use ev_api::vm::{Done, Revert, Reverted};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::{AuthorityChange, Power};
use ev_core::ids::{HostId, VmId};
use ev_core::pool::{Command, JobKind, Member as PoolMember, PoolState, SnapshotChange};
use ev_core::vm::Vm;
use ev_wire::am::{AmAnswer, AmCall};
use uuid::Uuid;

use crate::app::App;
use crate::between_hosts::RevertVmHere;
use crate::errors::{internal, refuse};
use crate::host::clock::timestamp;
use crate::ops::vm::ask_am::{ask_am, wrong_answer};
use crate::ops::vm::last_host;
use crate::ops::{Call, jobs, resolve};
use crate::pool::member::Member;
use crate::remote;

/// Writing back what a copy had overwritten.
const REVERT_TIMEOUT: Duration = Duration::from_secs(24 * 3600);

pub async fn revert(call: &Call, vm: &str, request: Revert) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let host = resolve::host(&state, &request.host)?;
    check(member, &state, vm, host)?;
    let warning = last_host::warning(member, &state, vm);
    // If the VM was going back to a snapshot, this host can have the newest state. Then no writes are lost.
    if !request.give_up_newer_writes && !vm.authority.holds_all_good(host.id) {
        let loss = format!("all that {} has written since the older state on {} would be lost", vm.name, host.name);
        return refuse(
            ErrorCode::Refused,
            warning.map_or(loss.clone(), |warning| format!("{loss}. {warning}")),
            "start the other host again if that is possible. If it is lost for good, add --give-up-newer-writes",
        );
    }
    let job = jobs::begin(call, vm.id, JobKind::Revert { host: host.id }, None).await?;
    Ok(Done { notes: warning.into_iter().collect(), job })
}

fn check(member: &Member, state: &PoolState, vm: &Vm, host: &PoolMember) -> Result<(), ApiError> {
    let refused = |message: String, hint: &str| Err(ApiError::new(ErrorCode::Refused, message).hint(hint));
    if !vm.hosts.contains(&host.id) {
        return refused(format!("{} has no replica on {}", vm.name, host.name), "ev vm-show names its hosts");
    }
    if vm.authority.power != Power::Off {
        return refused(format!("{} is running", vm.name), "switch the VM off first: ev vm-force-off");
    }
    let has_newest = vm.authority.holds_all_good(host.id);
    if has_newest && vm.reverting.is_none() {
        let hint = "it has no older state to restore. Start the VM: ev vm-start";
        return refused(format!("{} has the newest state of every disk", host.name), hint);
    }
    let newest = state.hosts().find(|other| vm.hosts.contains(&other.id) && vm.authority.holds_all_good(other.id));
    if let Some(newest) = newest.filter(|newest| !has_newest && member.is_online(newest.id)) {
        let message = format!("{} is up and has the newest state of every disk", newest.name);
        let hint = if vm.reverting.is_some() {
            format!("keep the disks of that host: ev vm-revert {} --host {}", vm.name, newest.name)
        } else {
            "start the VM (ev vm-start). Evenkeel then brings the other replica up to date automatically".to_owned()
        };
        return refused(message, &hint);
    }
    if !member.is_online(host.id) {
        return refused(
            format!("{} is down or cut off", host.name),
            "start that host again, or repair the network to it",
        );
    }
    Ok(())
}

/// Returns what was done. Another pool master may have done it already, or a part of it.
pub async fn carry_out(call: &Call, vm: VmId, host: HostId, job: u64) -> Result<String, ApiError> {
    let state = call.state();
    let vm = resolve::vm_by_id(&state, vm)?;
    let host = resolve::host(&state, &state.member_name(host))?;
    check(&call.member, &state, vm, host)?;
    let question = RevertVmHere { vm: vm.id.to_string() };
    let answer = tokio::time::timeout(REVERT_TIMEOUT, remote::ask(&call.member, host, question)).await;
    let reverted = answer.map_err(|error| internal("waiting for the host", &error))??;
    let at = vm.authority.generation;
    let command = match vm.reverting {
        Some(id) => Command::Snapshot { id, change: SnapshotChange::EndRevert { host: host.id, at } },
        None => {
            let change = AuthorityChange::Revert { host: host.id };
            Command::VmAuthority { id: vm.id, if_generation: at, change }
        }
    };
    jobs::step(call, job, Some(command)).await?;
    let state = match reverted.kept_at {
        Some(time) => format!("as it was before the copy that began at {time}"),
        None if vm.authority.holds_all_good(host.id) => "as it was before it began to go back to a snapshot".to_owned(),
        None => "as it was when it fell behind".to_owned(),
    };
    Ok(format!("{} is now {state}, on {}; start it with ev vm-start", vm.name, host.name))
}

pub async fn revert_here(app: &App, vm: Uuid) -> Result<Reverted, ApiError> {
    let answer = ask_am(app, VmId(vm), &AmCall::Revert, REVERT_TIMEOUT).await?;
    let AmAnswer::Reverted { kept_at_unix_s } = answer else { return Err(wrong_answer()) };
    Ok(Reverted { kept_at: kept_at_unix_s.map(|seconds| timestamp(seconds.saturating_mul(1000))) })
}
