//! Deleted VMs whose disks are kept: listed, restored, removed for good.

use ev_api::ApiError;
use ev_api::vm::{DeletedVmView, Done, VmRestore, VmView};
use ev_core::pool::{Command, DeletedVm, PoolState};

use super::vms;
use crate::host::clock::timestamp;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;

pub fn list(call: &Call) -> Result<Vec<DeletedVmView>, ApiError> {
    let member = &call.member;
    let state = member.state();
    let mut views: Vec<_> = state.deleted.values().map(|deleted| deleted_view(member, &state, deleted)).collect();
    views.sort_by(|a, b| (&a.name, a.deleted).cmp(&(&b.name, b.deleted)));
    Ok(views)
}

fn deleted_view(member: &Member, state: &PoolState, deleted: &DeletedVm) -> DeletedVmView {
    let vm = &deleted.vm;
    let said = vm.hosts.iter().filter_map(|host| member.live.status_of(*host)?.kept.deleted_bytes.get(&vm.id).copied());
    DeletedVmView {
        uuid: vm.id.0,
        name: vm.name.clone(),
        deleted: timestamp(deleted.unix_ms),
        kept_until: timestamp(kept_until_unix_ms(state, deleted)),
        is_only_copy: vm.config.disks.iter().any(|disk| vm.has_only_copy_of(disk)),
        hosts: vm.hosts.iter().map(|host| state.member_name(*host)).collect(),
        bytes: said.reduce(u64::saturating_add),
    }
}

fn kept_until_unix_ms(state: &PoolState, deleted: &DeletedVm) -> u64 {
    deleted.unix_ms.saturating_add(state.settings.deleted_kept_s.saturating_mul(1000))
}

pub async fn restore(call: &Call, vm: &str, request: VmRestore) -> Result<VmView, ApiError> {
    let id = resolve::deleted_vm(&call.state(), vm)?.vm.id;
    call.propose(Command::VmRestore { id, name: request.name }).await?;
    vms::shown(&call.member, &format!("uuid={id}"))
}

pub async fn purge(call: &Call, vm: &str) -> Result<Done, ApiError> {
    let id = resolve::deleted_vm(&call.state(), vm)?.vm.id;
    call.propose(Command::VmPurge { id }).await?;
    Ok(Done::default())
}
