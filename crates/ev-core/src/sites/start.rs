//! Decides the pool master's next step for a VM that a person hands over, or starts from its copy.

use super::{Custody, CustodyChange, Role};
use crate::authority::Power;
use crate::ids::{Generation, HostId, SnapshotId, VmId};
use crate::pool::{PoolState, SnapshotChange};
use crate::vm::Vm;

/// Each step can be repeated.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    Change(CustodyChange),
    /// Take a snapshot of the data that the guest wrote on this site.
    KeepOwnData {
        name: String,
    },
    /// Let the host open the disks of the present record and check its copy of the snapshot. Then commit the change.
    BeginRevert {
        id: SnapshotId,
        host: HostId,
        change: SnapshotChange,
    },
    /// Let the host give its replicas the snapshot's content. Then commit [`CustodyChange::Own`].
    Replace {
        id: SnapshotId,
        host: HostId,
        at: Generation,
    },
}

#[must_use]
pub fn next_step(state: &PoolState, vm: VmId) -> Option<Step> {
    let (vm, custody) = (state.vms.get(&vm)?, state.sites.custody.get(&vm)?);
    match custody.role {
        Role::Owner | Role::HandedOver | Role::Copy => None,
        Role::Leaving => {
            (!vm.desired.is_off() || vm.authority.power == Power::Off).then_some(Step::Change(CustodyChange::Left))
        }
        Role::Awaiting { term } => {
            let (newest, _) = state.newest_received(vm.id).filter(|(newest, _)| newest.last_of == Some(term))?;
            Some(Step::Change(CustodyChange::Take { id: newest.id }))
        }
        Role::Taking { .. } if state.has_lost_last_state(vm.id, custody) => {
            Some(Step::Change(CustodyChange::FetchAgain))
        }
        Role::Taking { id, is_fitted: false } => {
            let name = custody.name_for_own_data();
            let is_kept = state.snapshot_named(vm.id, &name).is_some_and(|(_, kept)| kept.is_complete());
            let must_keep = custody.has_own_data && !is_kept;
            Some(if must_keep { Step::KeepOwnData { name } } else { Step::Change(CustodyChange::Fit { id }) })
        }
        Role::Taking { id, is_fitted: true } => {
            let snapshot = state.snapshots.get(&id).filter(|snapshot| snapshot.is_complete());
            let Some(host) = snapshot.and_then(|snapshot| snapshot.hosts.intersection(&vm.hosts).next().copied())
            else {
                // It is refused with the reason.
                return Some(Step::Change(CustodyChange::Fit { id }));
            };
            let at = vm.authority.generation;
            if vm.reverting == Some(id) {
                (!waits_for_earlier(state, vm)).then_some(Step::Replace { id, host, at })
            } else {
                Some(Step::BeginRevert { id, host, change: SnapshotChange::Revert { off_at: at } })
            }
        }
    }
}

/// The pool master orders only the starts that it knows of. A VM with trouble holds up no other.
fn waits_for_earlier(state: &PoolState, vm: &Vm) -> bool {
    let is_coming = |custody: &Custody| custody.role.is_starting() && custody.trouble.is_none();
    let coming = state.sites.custody.iter().filter(|(_, custody)| is_coming(custody));
    coming.filter_map(|(other, _)| state.vms.get(other)).any(|other| other.config.start_order < vm.config.start_order)
}
