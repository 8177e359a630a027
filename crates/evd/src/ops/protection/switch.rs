//! The role switch at Level 3: the guest goes on from its memory on the other host while both live.
//!
//! It is a move that has no memory to send. The host that was active becomes the standby automatically.

use ev_api::vm::{Done, SwitchTo};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::HostId;
use ev_core::pool::{JobKind, PoolState};
use ev_core::qemu_versions::one_way_note;
use ev_core::vm::{Level, Vm};

use super::moves;
use crate::errors::refuse;
use crate::ops::{Call, jobs, resolve};

/// How often another change of the record may come in between.
const TRIES: u32 = 3;

pub async fn switch(call: &Call, text: &str, to: SwitchTo) -> Result<Done, ApiError> {
    moves::wait_while(call, text, moves::has_arrived).await;
    let mut tried = 0;
    loop {
        tried += 1;
        let state = call.state();
        let vm = resolve::vm(&state, text)?;
        let wished = to.host.as_deref().map(|name| resolve::host(&state, name)).transpose()?;
        if let Some(there) = wished.filter(|host| vm.authority.active == Some(host.id)) {
            return Ok(Done::noting(vec![format!("{} is on {} already", vm.name, there.name)]));
        }
        let host = holder(&state, vm)?;
        if let Some(other) = wished.filter(|wished| wished.id != host) {
            let message = format!("{} does not hold the memory of {}", other.name, vm.name);
            return refuse(ErrorCode::Refused, message, format!("{} holds it", state.member_name(host)));
        }
        let command = ev_core::moves::switch(&state, vm, host);
        match jobs::begin(call, vm.id, JobKind::Switch { host }, Some(command)).await {
            Ok(job) => {
                // Scripts rely on a switch that is complete when the answer comes.
                moves::wait_while(call, text, |vm| vm.moving.is_some()).await;
                check_arrived(&call.state(), vm, host, job)?;
                let done = format!("{} continues on {}", vm.name, state.member_name(host));
                return Ok(Done { notes: std::iter::once(done).chain(one_way_note(&state, vm, host)).collect(), job });
            }
            Err(error) if error.error == ErrorCode::Conflict && tried < TRIES => {}
            Err(error) => return Err(error),
        }
    }
}

fn check_arrived(state: &PoolState, vm: &Vm, host: HostId, job: Option<u64>) -> Result<(), ApiError> {
    if resolve::vm_by_id(state, vm.id)?.authority.active == Some(host) {
        return Ok(());
    }
    match job.and_then(|number| state.jobs.get(&number)?.end.as_ref()) {
        Some(end) => {
            refuse(ErrorCode::Refused, format!("{} was not switched: {}", vm.name, end.text), "see ev vm-show")
        }
        None => refuse(ErrorCode::TimedOut, format!("{} is not switched yet", vm.name), "see ev job-list"),
    }
}

/// The host that can go on from the memory of a guest at level 3.
///
/// # Errors
/// There is none now.
fn holder(state: &PoolState, vm: &Vm) -> Result<HostId, ApiError> {
    let refused = |message: String, hint: &str| Err(ApiError::new(ErrorCode::Refused, message).hint(hint));
    if vm.level != Level::System {
        let message = format!("{} is at level {}: no other host has its memory", vm.name, vm.level.number());
        return refused(message, "a VM at any level can move, which takes longer: ev vm-move");
    }
    if vm.authority.power == Power::Off {
        return refused(format!("{} is off", vm.name), "start it: ev vm-start");
    }
    match vm.authority.memory {
        Some(host) => Ok(host),
        None => {
            let other = vm.hosts.iter().find(|host| Some(**host) != vm.authority.active);
            let name = other.map_or_else(|| "the other host".to_owned(), |host| state.member_name(*host));
            refused(
                format!("{name} does not hold the memory of {} now", vm.name),
                "ev vm-show says why; wait until it is protected",
            )
        }
    }
}
