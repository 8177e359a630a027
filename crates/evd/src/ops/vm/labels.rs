//! Labels of VMs. Roles can be for all VMs with a label, so labels decide who has rights.

use std::collections::BTreeSet;

use ev_api::ApiError;
use ev_core::access::{Action, Object, may};
use ev_core::ids::VmId;
use ev_core::pool::{Command, check_labels};

use crate::errors::lacking;
use crate::ops::Call;
use crate::pool::refusals::of_state;

/// The command that replaces the labels of a VM.
///
/// # Errors
/// As [`check`].
pub fn replace(call: &Call, id: VmId, labels: Vec<String>) -> Result<Command, ApiError> {
    Ok(Command::VmLabels { id, labels: check(call, labels)? })
}

/// Labels that the caller may give to a VM.
///
/// # Errors
/// The caller could not give anybody a role, or the pool would refuse the labels.
pub fn check(call: &Call, labels: Vec<String>) -> Result<BTreeSet<String>, ApiError> {
    may(&call.caller, Action::GrantAccess, Object::Pool).map_err(lacking)?;
    let labels: BTreeSet<String> = labels.into_iter().collect();
    check_labels(&labels).map_err(|refusal| of_state(&refusal).field("labels"))?;
    Ok(labels)
}
