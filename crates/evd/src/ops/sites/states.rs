//! Keeps the pool's list of a copy's states in line with this host's files.

use std::time::Duration;

use ev_api::ApiError;
use ev_core::ids::VmId;
use ev_core::pool::{Command, PoolState, SnapshotChange};
use ev_core::sites::{self, CustodyChange};
use tokio::runtime::Handle;

use super::{change_vm, failed};
use crate::ops::Call;
use crate::stores::receiving::{Receiving, is_readable};

/// How long this host may take to learn of its own commit.
const NEWS_TIMEOUT: Duration = Duration::from_secs(10);

/// Tells the pool which states have lost their files, or have them again. It blocks.
pub fn inspect(call: &Call, vm: VmId) {
    let (state, home) = (call.state(), call.app.vm_state(vm));
    for (one, _) in state.listed_states(vm).filter(|(_, snapshot)| snapshot.hosts.first() == Some(&call.member.host)) {
        let is_unreadable = !is_readable(&state, &home, one.id);
        if is_unreadable != one.is_unreadable {
            // The next look repeats it.
            let _ =
                Handle::current().block_on(change_vm(call, vm, CustodyChange::Inspected { id: one.id, is_unreadable }));
        }
    }
}

/// Puts the files of a committed round in their place, and removes those that no round will need. It blocks.
pub fn settle(call: &Call, vm: VmId) -> Result<(), ApiError> {
    let (state, host, files) = (call.state(), call.member.host, Receiving::of(call.app.vm_state(vm)));
    if let Some(id) = sites::unplaced(&state, vm, host) {
        call.app.storage.check().map_err(failed)?;
        if files.has_lost(id).map_err(failed)? {
            let change = SnapshotChange::Gone { host, why: "the files of its round are missing".to_owned() };
            return Handle::current().block_on(call.propose(Command::Snapshot { id, change })).map(drop);
        }
    }
    let Some(staged) = files.note().map_err(failed)? else { return files.clear().map_err(failed) };
    if staged.is_committed(&state, vm, host) {
        files.place(staged.snapshot).map_err(failed)?;
        let complete = Command::Snapshot { id: staged.snapshot, change: SnapshotChange::Complete { host } };
        Handle::current().block_on(call.propose(complete))?;
        wait_until(call, |state| !staged.is_committed(state, vm, host));
    }
    let is_over = state.sites.custody.get(&vm).is_some_and(|custody| custody.round > staged.round);
    if is_over || state.source_of(vm).is_none() { files.clear().map_err(failed) } else { Ok(()) }
}

pub(super) fn wait_until(call: &Call, holds: impl Fn(&PoolState) -> bool) {
    let mut states = call.member.states();
    Handle::current()
        .block_on(async { drop(tokio::time::timeout(NEWS_TIMEOUT, states.wait_for(|state| holds(state))).await) });
}
