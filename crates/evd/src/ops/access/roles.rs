//! Roles in the words of the API: for the whole pool, for one VM, or for all VMs with a label.

use ev_api::pool::Role;
use ev_api::user::{LABEL, RoleOn};
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Grant, Scope};
use ev_core::pool::{PoolState, check_name};

use crate::ops::resolve;
use crate::pool::refusals::of_state;

/// Reads a role from a request. `field` is the name of its field, for error messages.
///
/// # Errors
/// There is no such role, or no such VM.
pub fn grant(state: &PoolState, asked: &RoleOn, field: &str) -> Result<Grant, ApiError> {
    let on = match &asked.vm {
        None => Scope::Pool,
        Some(_) if asked.role == Role::Administrator => {
            let message = "the role administrator is always for the whole pool";
            let hint = "for one VM or one label, give the role viewer or operator";
            return Err(ApiError::new(ErrorCode::Invalid, message).hint(hint).field(field));
        }
        Some(vm) => match vm.strip_prefix(LABEL) {
            Some(label) => {
                check_name(label).map_err(|refusal| of_state(&refusal).field(field))?;
                Scope::Label(label.to_owned())
            }
            None => Scope::Vm(resolve::vm(state, vm)?.id),
        },
    };
    Ok(Grant { role: asked.role.into(), on })
}

/// How the API shows a role. A VM that was deleted has its UUID there.
#[must_use]
pub fn view(state: &PoolState, grant: &Grant) -> RoleOn {
    let vm = match &grant.on {
        Scope::Pool => None,
        Scope::Vm(id) => Some(state.vms.get(id).map_or_else(|| id.to_string(), |vm| vm.name.clone())),
        Scope::Label(label) => Some(format!("{LABEL}{label}")),
    };
    RoleOn { role: grant.role.into(), vm }
}

#[cfg(test)]
mod tests {
    use ev_core::access;
    use serde::{Deserialize, Serialize};

    use super::*;

    /// A role, as an earlier release without labels reads it and sends it back. For example, a page of the console can
    /// stay loaded while the hosts are upgraded.
    #[derive(Serialize, Deserialize)]
    struct OldRoleOn {
        role: String,
        vm: Option<String>,
    }

    #[test]
    fn a_client_that_is_older_than_labels_saves_a_role_for_a_label_unchanged() {
        let state = PoolState::default();
        let given = Grant { role: access::Role::Operator, on: Scope::Label("shop".to_owned()) };
        let shown = serde_json::to_value(view(&state, &given)).unwrap();
        let known: OldRoleOn = serde_json::from_value(shown).unwrap();
        let saved: RoleOn = serde_json::from_value(serde_json::to_value(known).unwrap()).unwrap();
        assert_eq!(grant(&state, &saved, "roles").unwrap(), given);
    }
}
