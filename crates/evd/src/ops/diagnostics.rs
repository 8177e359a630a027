//! Files for supporters: which members have a part, and what this host knows for its own.

use std::collections::BTreeMap;
use std::time::Duration;

use ev_api::diagnostics::{DiagnosticsAsked, DiagnosticsView};
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Member as PoolMember, PoolState};
use ev_wire::peer::{PeerRequest, PeerResponse};
use jiff::ZonedDateTime;
use serde_json::{Value, json};

use super::alerts::events;
use super::{Call, jobs};
use crate::diagnose::{self, OfPool, Part};
use crate::errors::internal;
use crate::pool::host_status;

/// How long a quorum server may take to answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);

pub fn show(call: &Call) -> DiagnosticsView {
    let members = call.state().members.values().map(|member| member.name.clone()).collect();
    DiagnosticsView::new(&call.member.pool_name, ZonedDateTime::now().date(), members)
}

/// This host's part.
pub async fn here(call: &Call, asked: DiagnosticsAsked) -> Result<Vec<u8>, ApiError> {
    let state = call.state();
    let mut pool = OfPool {
        state: without_secrets(&state),
        events: json!(events::after(call, &state, None)),
        jobs: json!(jobs::list(call)?),
        reports: reports(call, &state).await,
    };
    [&mut pool.state, &mut pool.events].into_iter().for_each(strip);
    let part = diagnose::part_apart(call.app.config.clone(), pool, asked.past_s).await;
    part.map_err(|error| internal("collecting what helps a supporter", &error))
}

/// The part of a quorum server, which this host makes of its answer.
pub async fn of_quorum_server(call: &Call, server: &PoolMember) -> Result<Vec<u8>, ApiError> {
    let silent = |why: String| ApiError::new(ErrorCode::Unreachable, format!("{} did not answer: {why}", server.name));
    let asked = call.member.peers.call(server.peer, Some(server.id), PeerRequest::Diagnose, ANSWER_TIMEOUT).await;
    let (status, log) = match asked.map_err(|error| silent(error.to_string()))? {
        PeerResponse::Diagnosis { status, log } => (status, log),
        PeerResponse::Failed(why) => return Err(silent(why)),
        _ => return Err(silent("it has another version of Evenkeel".to_owned())),
    };
    let pack = || {
        let mut part = Part::new(&server.name)?;
        part.add("status.json", status.as_bytes())?;
        part.add("log.txt", log.as_bytes())?;
        part.finish()
    };
    pack().map_err(|error| internal("packing the log of a quorum server", &error))
}

/// Names each field that a supporter may see. Users, tokens, keys, certificates and receivers of alerts are not among them, and no field that is added to
/// the pool state gets in unnoticed.
fn without_secrets(state: &PoolState) -> Value {
    json!({
        "pool": state.pool,
        "members": state.members,
        "next_member": state.next_member,
        "shared_keys": state.shared_keys.generation,
        "continued": state.continued,
        "left_behind": state.left_behind,
        "maintenance": state.maintenance,
        "networks": state.networks,
        "vms": state.vms,
        "deleted": state.deleted,
        "purged": state.purged,
        "snapshots": state.snapshots,
        "settings": state.settings,
        "licence": state.licence,
        "tells": state.tells,
        "compared": state.compared,
        "storage_marks": state.storage_marks,
        "storages": state.storages,
        "folder_marks": state.folder_marks,
        "alerts": state.alerts,
        "features": state.features,
        "supports": state.supports,
    })
}

/// Removes the command lines of guests' kernels, which can contain passwords.
fn strip(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.remove("command_line");
            fields.values_mut().for_each(strip);
        }
        Value::Array(items) => items.iter_mut().for_each(strip),
        Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {}
    }
}

/// What this host sees of the others. Only the pool master hears all of them.
async fn reports(call: &Call, state: &PoolState) -> Value {
    let (member, group) = (&call.member, call.member.node.status());
    let hosts: BTreeMap<&str, _> =
        state.hosts().map(|host| (host.name.as_str(), member.live.status_of(host.id))).collect();
    let vms: BTreeMap<&str, Vec<_>> = state
        .vms
        .values()
        .map(|vm| (vm.name.as_str(), member.live.reports_of(vm.id).into_values().collect()))
        .collect();
    let own = host_status::here(&call.app, member).await;
    json!({
        "own": own,
        "master": group.leadership.master,
        "term": group.leadership.term,
        "last_entry": group.last_log,
        "applied_entry": group.applied,
        "certainty": group.certainty,
        "stopped": group.stopped,
        "hosts": hosts,
        "vms": vms,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_command_line_of_a_guests_kernel_is_left_out_wherever_it_is() {
        let mut value =
            json!({ "vms": { "a": { "boot": { "kernel": { "command_line": "password=x", "initrd": null } } } } });
        strip(&mut value);
        assert_eq!(value, json!({ "vms": { "a": { "boot": { "kernel": { "initrd": null } } } } }));
    }
}
