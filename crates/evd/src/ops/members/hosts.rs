//! Hosts: listed and removed.

use std::time::Duration;

use ev_api::history::{HistoryPart, HostHistoryView};
use ev_api::host::{HostRemove, HostState, HostView, PathView};
use ev_api::sensor::SupplyView;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::candidacy::LinkSpeed;
use ev_core::ids::{HostId, MemberId};
use ev_core::pool::{Command, Member as PoolMember, PoolState, Snapshot};
use ev_core::vm::Vm;
use ev_pool::VoterRole;
use ev_snmp::Engine;

use super::maintenance;
use crate::errors::refuse;
use crate::ops::protection::link_speed;
use crate::ops::{Call, resolve, to_the_end, view};
use crate::pool::heartbeats;
use crate::pool::host_status;
use crate::pool::keys;
use crate::pool::member::Member;
use crate::pool::reports::HostStatus;

pub fn list(call: &Call) -> Result<Vec<HostView>, ApiError> {
    let member = &call.member;
    let state = member.state();
    let hosts = state.hosts().chain(state.awaited_hosts()).filter_map(|host| host_view(member, &state, host));
    Ok(if call.sees_all() { hosts.collect() } else { hosts.map(without_machine).collect() })
}

pub fn history(call: &Call, host: &str, part: HistoryPart) -> Result<HostHistoryView, ApiError> {
    let host = resolve::host(&call.state(), host)?.id;
    Ok(call.member.history.look_at_host(host, part))
}

/// Of a host, a caller who may see only single VMs learns its name, its state, and where its API is.
pub fn without_machine(host: HostView) -> HostView {
    HostView {
        addresses: Vec::new(),
        cpu: String::new(),
        cpus: 0,
        memory_mib: 0,
        qemu_version: String::new(),
        accelerator: String::new(),
        paths: Vec::new(),
        drives: None,
        supply: SupplyView::Unknown,
        sensors: Vec::new(),
        troubles: Vec::new(),
        snmp_engine: String::new(),
        vms: Vec::new(),
        maintenance: None,
        ..host
    }
}

fn host_view(member: &Member, state: &PoolState, host: &PoolMember) -> Option<HostView> {
    let group = member.node.status();
    let said = member.live.status_of(host.id);
    let votes = group.members.iter().any(|one| one.at.member == host.id && one.role == VoterRole::Voter);
    Some(HostView {
        id: host.id.0,
        name: host.name.clone(),
        state: if member.is_online(host.id) { HostState::Online } else { HostState::Dead },
        master: group.leadership.master == Some(host.id),
        votes,
        api_address: host.api?,
        addresses: view::addresses(host),
        cpu: host.cpu.model.clone(),
        cpus: said.as_ref().map_or(0, |said| said.cpus),
        memory_mib: said.as_ref().map_or(0, |said| said.memory_mib),
        qemu_version: host.qemu_version.clone(),
        accelerator: host.cpu.accelerator.clone(),
        paths: said.as_ref().map_or_else(Vec::new, |said| paths(state, host.id, said)),
        drives: said.as_ref().and_then(|said| said.drives.clone()),
        supply: said.as_ref().map_or(SupplyView::Unknown, |said| said.found.supply.into()),
        sensors: said.as_ref().map_or_else(Vec::new, |said| said.sensors.clone()),
        troubles: said.map_or_else(Vec::new, |said| said.troubles),
        snmp_engine: Engine::id_text(member.pool.0, host.id.0),
        vms: state.vms.values().filter(|vm| runs_on(vm, host.id)).map(|vm| vm.name.clone()).collect(),
        maintenance: maintenance::view(state, host.id),
    })
}

fn runs_on(vm: &Vm, host: HostId) -> bool {
    vm.authority.active == Some(host) && vm.authority.power != Power::Off
}

/// Every path on which `host` should hear another one, and whether it does.
fn paths(state: &PoolState, host: HostId, said: &HostStatus) -> Vec<PathView> {
    let silence_ms = u64::try_from(heartbeats::SILENCE.as_millis()).unwrap_or(u64::MAX);
    let own = state.members.get(&host).map_or(0, |host| host.private.len());
    let mut views = Vec::new();
    for other in state.hosts().filter(|other| other.id != host) {
        let count = u16::try_from(own.min(other.private.len()) + 1).unwrap_or(u16::MAX);
        for path in 0..count {
            let heard = said
                .heard
                .iter()
                .any(|heard| heard.from == other.id && heard.path == path && heard.ago_ms < silence_ms);
            views.push(PathView { from: other.name.clone(), network: heartbeats::path_name(path), heard });
        }
    }
    views
}

/// From this host to another one, for the pool master.
pub async fn link_speed_here(call: &Call, host: &str, purpose: link_speed::Use) -> Result<LinkSpeed, ApiError> {
    let id = host.parse().map_err(|_| ApiError::new(ErrorCode::Invalid, format!("{host:?} is no host's number")))?;
    link_speed::here(&call.member, MemberId(id), purpose).await
}

/// What this host says of itself.
pub async fn status_here(call: &Call) -> Result<HostStatus, ApiError> {
    Ok(host_status::here(&call.app, &call.member).await)
}

/// How long a removed host has to learn of it before it is forgotten.
const FAREWELL: Duration = Duration::from_millis(500);

pub async fn remove(call: &Call, host: &str, how: HostRemove) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let awaited = state.awaited_hosts().find(|awaited| awaited.name == host);
    let host = awaited.map_or_else(|| resolve::host(&state, host), Ok)?;
    if host.id == member.host {
        return refuse(
            ErrorCode::Refused,
            format!("host {} is pool master now and cannot remove itself", host.name),
            "stop evd on it for some seconds, so that another host becomes master, and try again",
        );
    }
    if !member.is_online(host.id) && !how.force {
        return refuse(
            ErrorCode::Refused,
            format!("host {} is not online and cannot be told that it leaves the pool", host.name),
            "start that host again. If it is lost for good, add --force. The data on the host is not deleted",
        );
    }
    let only_there = snapshots_only_on(&state, host.id);
    if !only_there.is_empty() && !how.force {
        return refuse(
            ErrorCode::Refused,
            format!("host {} has the only copies of these snapshots: {}", host.name, only_there.join(", ")),
            "make new VMs of them (ev snapshot-clone), or delete them (ev snapshot-delete). To lose them, add --force",
        );
    }
    let (call, host) = (call.clone(), host.clone());
    to_the_end("removing a host", async move { part(&call, &host).await }).await.map(Done::noting)
}

fn snapshots_only_on(state: &PoolState, host: HostId) -> Vec<String> {
    let is_only_there =
        |snapshot: &&Snapshot| snapshot.is_listed() && snapshot.hosts.iter().all(|other| *other == host);
    let snapshots = state.snapshots.values().filter(is_only_there).filter(|snapshot| snapshot.is_complete());
    let name = |snapshot: &Snapshot| {
        let vm = state.vms.get(&snapshot.vm).map_or("a deleted VM", |vm| vm.name.as_str());
        format!("{} of {vm}", snapshot.name)
    };
    snapshots.map(name).collect()
}

async fn part(call: &Call, host: &PoolMember) -> Result<Vec<String>, ApiError> {
    call.propose(Command::MemberRemove { id: host.id }).await?;
    // The host learns of its removal from the log; then the group forgets it.
    tokio::time::sleep(FAREWELL).await;
    let renewed = keys::renew(&call.app, &call.member, call.by.clone()).await;
    Ok(renewed.unwrap_or_else(|error| {
        let hint = error.hint.unwrap_or_default();
        let text = format!("{} was removed, but the keys that it knows are still in use", host.name);
        vec![format!("{text}: {}. {hint}", error.message)]
    }))
}
