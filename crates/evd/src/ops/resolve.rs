//! Objects by the words users have for them: a name, `uuid=…`, for members also `id=…`.

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{MemberId, SnapshotId, VmId};
use ev_core::pool::{DeletedVm, Member, MemberKind, Network, PoolState, Refusal, Snapshot, SnapshotStanding};
use ev_core::vm::Vm;
use uuid::Uuid;

use crate::pool::refusals;

/// The UUID by which hosts name an object to each other.
///
/// # Errors
/// It is none.
pub fn uuid(text: &str) -> Result<Uuid, ApiError> {
    text.parse().map_err(|_| ApiError::new(ErrorCode::Invalid, format!("{text:?} is not a UUID")))
}

fn uuid_of(text: &str) -> Option<Uuid> {
    text.strip_prefix("uuid=")?.parse().ok()
}

fn missing(kind: &str, text: &str, list: &str) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("there is no {kind} {text} in this pool"))
        .hint(format!("{list} shows them"))
}

/// The same, with a hint at a name that differs only in its letter case. A command must not delete what nobody has named.
fn missing_among<'a>(mut names: impl Iterator<Item = &'a String>, kind: &str, text: &str, list: &str) -> ApiError {
    match names.find(|name| name.eq_ignore_ascii_case(text.trim())) {
        Some(name) => missing(kind, text, list).hint(format!("did you mean {name}?")),
        None => missing(kind, text, list),
    }
}

/// The user whom a typed name means. Phones begin it with a capital letter.
pub fn user_name(state: &PoolState, typed: &str) -> String {
    let mut alike = state.users.keys().filter(|name| name.eq_ignore_ascii_case(typed.trim()));
    alike.next().filter(|_| alike.next().is_none()).map_or(typed.trim(), String::as_str).to_owned()
}

fn members(state: &PoolState, kind: MemberKind) -> impl Iterator<Item = &String> {
    state.members.values().filter(move |member| member.kind == kind).map(|member| &member.name)
}

/// # Errors
/// There is none.
pub fn vm<'a>(state: &'a PoolState, text: &str) -> Result<&'a Vm, ApiError> {
    let found = match uuid_of(text) {
        Some(uuid) => state.vms.get(&VmId(uuid)),
        None => state.vm_named(text.trim()),
    };
    found.ok_or_else(|| missing_among(state.vms.values().map(|vm| &vm.name), "VM", text, "ev vm-list"))
}

/// The same for a VM that an earlier step has found. It can have been deleted since.
///
/// # Errors
/// There is none.
pub fn vm_by_id(state: &PoolState, id: VmId) -> Result<&Vm, ApiError> {
    state.vms.get(&id).ok_or_else(|| missing("VM", &format!("uuid={id}"), "ev vm-list"))
}

/// # Errors
/// There is none, or there are several of this name.
pub fn deleted_vm<'a>(state: &'a PoolState, text: &str) -> Result<&'a DeletedVm, ApiError> {
    if let Some(uuid) = uuid_of(text) {
        let found = state.deleted.get(&VmId(uuid));
        return found.ok_or_else(|| missing("deleted VM", text, "ev vm-list --deleted"));
    }
    let mut named = state.deleted.values().filter(|deleted| deleted.vm.name == text);
    match (named.next(), named.next()) {
        (Some(one), None) => Ok(one),
        (None, _) => Err(missing("deleted VM", text, "ev vm-list --deleted")),
        (Some(_), Some(_)) => {
            Err(ApiError::new(ErrorCode::Conflict, format!("several deleted VMs were called {text}"))
                .hint("name one by uuid=…; ev vm-list --deleted shows them"))
        }
    }
}

/// A snapshot by its UUID, as the API names it.
///
/// # Errors
/// There is none, or it is being deleted.
pub fn snapshot<'a>(state: &'a PoolState, text: &str) -> Result<(SnapshotId, &'a Snapshot), ApiError> {
    let id = SnapshotId(uuid(text)?);
    let found = state.snapshots.get(&id).filter(|snapshot| snapshot.standing != SnapshotStanding::Deleted);
    found.map(|snapshot| (id, snapshot)).ok_or_else(|| refusals::of_state(&Refusal::NoSuchSnapshot))
}

/// The host on which a VM runs, or would start.
///
/// # Errors
/// There is none.
pub fn active_host<'a>(state: &'a PoolState, vm: &Vm) -> Result<&'a Member, ApiError> {
    let active = vm.authority.active.and_then(|host| state.members.get(&host));
    active.ok_or_else(|| ApiError::new(ErrorCode::Refused, format!("{} has no active host", vm.name)))
}

fn member<'a>(state: &'a PoolState, text: &str, kind: MemberKind) -> Option<&'a Member> {
    let found = if let Some(id) = text.strip_prefix("id=") {
        state.members.get(&MemberId(id.parse().ok()?))
    } else if let Some(uuid) = uuid_of(text) {
        state.members.values().find(|member| member.uuid == uuid)
    } else {
        state.member_named(text.trim())
    };
    found.filter(|member| member.kind == kind)
}

/// # Errors
/// There is none.
pub fn host<'a>(state: &'a PoolState, text: &str) -> Result<&'a Member, ApiError> {
    member(state, text, MemberKind::Host)
        .ok_or_else(|| missing_among(members(state, MemberKind::Host), "host", text, "ev host-list"))
}

/// # Errors
/// There is none.
pub fn quorum_server<'a>(state: &'a PoolState, text: &str) -> Result<&'a Member, ApiError> {
    member(state, text, MemberKind::QuorumServer)
        .ok_or_else(|| missing_among(members(state, MemberKind::QuorumServer), "quorum server", text, "ev pool-show"))
}

/// # Errors
/// There is none.
pub fn network<'a>(state: &'a PoolState, text: &str) -> Result<&'a Network, ApiError> {
    let uuid = uuid_of(text);
    let found = state.networks.values().find(|network| match uuid {
        Some(uuid) => network.id.0 == uuid,
        None => network.name == text.trim(),
    });
    found.ok_or_else(|| {
        missing_among(state.networks.values().map(|network| &network.name), "network", text, "ev network-list")
    })
}
