//! Where a new VM lives, and with which machine type and processor model.

use std::collections::BTreeSet;

use ev_api::{ApiError, ErrorCode};
use ev_core::candidacy::common_model;
use ev_core::features::FeatureLevel;
use ev_core::ids::HostId;
use ev_core::pool::{Member as PoolMember, PoolState};
use ev_core::processor::{self, ModelError};
use ev_core::qemu_versions::MachineError;
use ev_core::vm::Vm;

use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;
use crate::pool::refusals;

/// The host with the fewest VMs that is online and in service.
///
/// # Errors
/// None is online.
pub fn home<'a>(member: &Member, state: &'a PoolState) -> Result<&'a PoolMember, ApiError> {
    least_used(member, state, &BTreeSet::new())
        .ok_or_else(|| ApiError::new(ErrorCode::Refused, "no host is online and in service").hint("see ev host-list"))
}

pub fn least_used<'a>(member: &Member, state: &'a PoolState, not: &BTreeSet<HostId>) -> Option<&'a PoolMember> {
    let can_take = |host: &PoolMember| member.is_online(host.id) && state.takes_vms(host.id);
    state.hosts_by_use().into_iter().find(|host| !not.contains(&host.id) && can_take(host))
}

/// Says why a VM can't get a machine type.
pub fn no_machine(error: &MachineError) -> ApiError {
    match error {
        MachineError::Unknown(_) => ApiError::new(ErrorCode::Invalid, error.to_string()),
        MachineError::Lacks { .. } | MachineError::NoneInCommon => ApiError::new(ErrorCode::Refused, error.to_string())
            .hint("install QEMU of a similar version on all hosts; ev host-list shows them"),
    }
}

/// The processor model for a new VM (`vm` is `None`) or an existing one. `asked` is what a person has typed.
///
/// # Errors
/// It is no model, or a host can't show it.
pub fn cpu_model(state: &PoolState, vm: Option<&Vm>, asked: Option<&str>) -> Result<String, ApiError> {
    let hosts = processor::hosts_for(state, vm);
    let is_known = state.check_features(FeatureLevel::PROCESSOR_MODELS, unix_ms_now());
    let Some(asked) = asked else {
        let best = is_known.ok().and_then(|()| processor::best(&hosts).ok());
        return Ok(best.unwrap_or_else(|| common_model(state).to_owned()));
    };
    is_known.map_err(|refusal| refusals::of_state(&refusal))?;
    processor::chosen(asked, &hosts).map_err(|error| {
        let code = match error {
            ModelError::Lacks { .. } | ModelError::Unreported(_) => ErrorCode::Refused,
            _ => ErrorCode::Invalid,
        };
        let refusal = ApiError::new(code, error.to_string());
        match processor::best(&hosts) {
            Ok(best) => refusal.hint(format!("choose another model, or give {} to get {best}", processor::BEST)),
            Err(_) => refusal,
        }
    })
}

/// Why a host can't serve the disks of VMs, if it has reported that.
#[must_use]
pub fn without_disks(member: &Member, host: &PoolMember) -> Option<String> {
    Some(format!("on {}, {}", host.name, member.live.status_of(host.id)?.io_uring_trouble?))
}
