//! Protection of a VM: which levels it is a candidate for, and the change of its level or of its second host.

use std::collections::BTreeSet;

use ev_api::vm::{CandidacyView, Done, Protect};
use ev_api::{ApiError, ErrorCode};
use ev_core::availability::master::FolderView;
use ev_core::candidacy::{
    LinkVerdict, Obstacle, Question, costly_adapters, limitations, link_verdict, obstacles, without_protection,
};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, StorageId};
use ev_core::pool::{Command, JobKind, Member as PoolMember, PoolState};
use ev_core::processor;
use ev_core::report::AmReport;
use ev_core::vm::{Level, Vm};

use super::link_speed;
use super::placement::least_used;
use crate::errors::refuse;
use crate::ops::disks::overwrites::Agreed;
use crate::ops::{Call, jobs, resolve};
use crate::pool::member::Member;
use crate::pool::reports::HostStatus;

fn level(number: u8) -> Result<Level, ApiError> {
    match number {
        0 => Ok(Level::Unprotected),
        1 => Ok(Level::Restart),
        2 => Ok(Level::Component),
        3 => Ok(Level::System),
        other => Err(ApiError::new(ErrorCode::Invalid, format!("there is no level {other}"))
            .hint("give 1 (restart), 2 (component fault tolerance) or 3 (system fault tolerance)")),
    }
}

pub async fn candidacy(call: &Call, vm: &str) -> Result<Vec<CandidacyView>, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let mut views = Vec::new();
    for number in [1, 2, 3] {
        views.push(candidacy_at(member, &state, vm, number).await?);
    }
    Ok(views)
}

/// What stands against protecting `vm` with `partner`.
fn against(member: &Member, state: &PoolState, vm: &Vm, level: Level, partner: &PoolMember) -> Vec<String> {
    let status = member.live.status_of(partner.id);
    let home = stays(state, vm).and_then(|home| member.live.status_of(home));
    let guest_qemu = vm.authority.active.and_then(|host| member.live.guest_qemus(host).remove(&vm.id));
    let question = Question {
        guest_qemu: guest_qemu.as_deref(),
        vm,
        level,
        partner,
        partner_alive: member.is_online(partner.id),
        partner_free_bytes: status.as_ref().and_then(|status| status.free_bytes),
        partner_folders: status.as_ref().map(|status| &status.folders),
        partner_memory_mib: status.as_ref().map(|status| status.memory_mib),
        home_available_mib: home.and_then(|status| status.available_mib),
        partner_available_mib: status.as_ref().and_then(|status| status.available_mib),
    };
    let found = obstacles(&question, state).into_iter().map(|obstacle| obstacle.to_string());
    found.chain(super::placement::without_disks(member, partner)).collect()
}

/// The host that stays one of the VM's whatever its level. Not one that was left behind.
fn stays(state: &PoolState, vm: &Vm) -> Option<HostId> {
    let mut hosts = vm.authority.active.into_iter().chain(vm.hosts.iter().copied());
    hosts.find(|host| state.members.contains_key(host))
}

async fn candidacy_at(member: &Member, state: &PoolState, vm: &Vm, number: u8) -> Result<CandidacyView, ApiError> {
    let level = level(number)?;
    let stays = stays(state, vm);
    let mut reasons = Vec::new();
    let partners: Vec<&PoolMember> = state.hosts().filter(|host| Some(host.id) != stays).collect();
    if partners.is_empty() {
        reasons.push("the pool has one host: a second one must join (ev host-token)".to_owned());
    }
    for partner in partners {
        let mut found = against(member, state, vm, level, partner);
        if found.is_empty() {
            match link(member, state, vm, level, partner).await {
                Ok(notes) => {
                    let reasons = worth_knowing(state, vm, level).into_iter().chain(notes).collect();
                    return Ok(CandidacyView { level: number, candidate: true, reasons });
                }
                Err(obstacle) => found.push(obstacle.to_string()),
            }
        }
        reasons.extend(found);
    }
    Ok(CandidacyView { level: number, candidate: false, reasons })
}

/// What is to be said of the link to a partner that nothing else stands against: level 3 tries it.
async fn link(
    member: &Member,
    state: &PoolState,
    vm: &Vm,
    level: Level,
    partner: &PoolMember,
) -> Result<Option<String>, Obstacle> {
    let home = stays(state, vm).and_then(|home| state.members.get(&home)).filter(|_| level == Level::System);
    let Some(home) = home else { return Ok(None) };
    match link_speed::between(member, home, partner).await {
        Ok(speed) => match link_verdict(home, partner, speed) {
            LinkVerdict::Fast => Ok(None),
            LinkVerdict::Slow(note) => Ok(Some(note)),
            LinkVerdict::TooSlow(obstacle) => Err(obstacle),
        },
        Err(error) => Ok(Some(format!("the link from {} to {} could not be tested: {error}", home.name, partner.name))),
    }
}

/// What is no obstacle and yet a person should know before protecting a VM.
fn worth_knowing(state: &PoolState, vm: &Vm, level: Level) -> Vec<String> {
    let mut notes = Vec::new();
    if level == Level::System {
        notes.extend(state.hosts().filter_map(limitations));
        notes.extend(costly_adapters(vm));
        if let Some(home) = stays(state, vm).and_then(|home| state.members.get(&home)) {
            let others = processor::hosts_for(state, Some(vm));
            notes.extend(others.into_iter().filter_map(|other| processor::other_tsc_rate(home, other)));
        }
    }
    if state.hosts().any(|host| host.cpu.accelerator == "tcg") {
        notes.push("guests are emulated (TCG) on at least one host, so they are slow there".to_owned());
    }
    if state.members.len() < 3 {
        notes.push(
            "the pool has fewer than three members: if a host fails, its VMs may have to wait until it is back. Add a \
             quorum server (ev quorum-add)"
                .to_owned(),
        );
    }
    notes
}

pub async fn protect(call: &Call, vm: &str, request: Protect) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let vm = resolve::vm(&state, vm)?;
    let level = level(request.level)?;
    let agreed = Agreed::check(call, vm, &request.overwrite).await?;
    let hosts = hosts_for(member, &state, vm, level, request.host.as_deref())?;
    if vm.level == level && vm.hosts == hosts {
        let mut notes = agreed.propose(call).await?;
        notes.push(format!("{} is at level {} already", vm.name, request.level));
        return Ok(Done::noting(notes));
    }
    // Level 3 asks more of a host than the lower levels, under which it may hold the VM already.
    let stays = stays(&state, vm);
    let is_new = |host: &PoolMember| !vm.hosts.contains(&host.id) || level == Level::System;
    let partners = state.hosts().filter(|host| hosts.contains(&host.id) && Some(host.id) != stays);
    let mut of_links = Vec::new();
    for partner in partners.filter(|host| is_new(host)) {
        let mut obstacle = against(member, &state, vm, level, partner).into_iter().next();
        if obstacle.is_none() {
            match link(member, &state, vm, level, partner).await {
                Ok(note) => of_links.extend(note),
                Err(too_slow) => obstacle = Some(too_slow.to_string()),
            }
        }
        if let Some(obstacle) = obstacle {
            return refuse(
                ErrorCode::Refused,
                format!("{} cannot be protected with host {}: {obstacle}", vm.name, partner.name),
                "see ev vm-candidacy",
            );
        }
    }
    for host in state.hosts().filter(|host| hosts.contains(&host.id) && !vm.hosts.contains(&host.id)) {
        agreed.check_others(call, vm, host).await?;
    }
    let overwritten = agreed.propose(call).await?;
    let command = Command::VmPlace { id: vm.id, level, hosts: hosts.clone() };
    let job = if level == Level::Unprotected {
        call.propose(command).await?;
        None
    } else {
        jobs::begin(call, vm.id, JobKind::Protect { level: request.level }, Some(command)).await?
    };
    let mut notes = if level == Level::Unprotected { Vec::new() } else { worth_knowing(&state, vm, level) };
    notes.extend(overwritten.into_iter().chain(of_links));
    notes.extend(copy_left_behind(&state, vm, request.level, &hosts));
    notes.extend(kept_replicas(&state, vm, &hosts));
    Ok(Done { notes, job })
}

/// Says why the space on a host that the VM leaves is not free at once.
fn kept_replicas(state: &PoolState, vm: &Vm, hosts: &BTreeSet<HostId>) -> Option<String> {
    let left = vm.hosts.difference(hosts).find_map(|host| state.members.get(host))?;
    let kept_h = state.settings.deleted_kept_s.div_ceil(3600);
    (kept_h > 0 && state.features >= FeatureLevel::PROVED_DELETIONS)
        .then(|| format!("{} keeps its copy of the disks for {kept_h} h (ev pool-set --keep-deleted)", left.name))
}

/// What is to be said when a VM's second copy moves to another host: until the new one is whole, the old one is the only other copy, and no
/// write reaches it any more.
fn copy_left_behind(state: &PoolState, vm: &Vm, level: u8, hosts: &BTreeSet<HostId>) -> Option<String> {
    let name = |host: &HostId| state.members.get(host).map(|member| member.name.as_str());
    let left = vm.hosts.difference(hosts).find(|host| vm.authority.holds_all_good(**host)).and_then(name)?;
    let new = hosts.difference(&vm.hosts).next().and_then(name)?;
    let stays = hosts.intersection(&vm.hosts).next().and_then(name)?;
    let vm = &vm.name;
    // First the VM needs its disks on that host again. Level 3 can follow when it runs.
    let level = level.min(2);
    Some(format!(
        "until the copy to {new} is complete (ev vm-sync {vm}), only {stays} has what {vm} writes from now on. {left} \
         keeps the disks as they are now. If {stays} is lost for good before the copy is complete, return to the disks \
         on {left}: ev vm-protect {vm} --level {level} --host {left}, then \
         ev vm-force-off {vm}, then ev vm-revert {vm} --host {left} --give-up-newer-writes"
    ))
}

/// The host that has the VM's second replicas, or for which a person has named a file or device.
fn second_host(state: &PoolState, vm: &Vm, stays: HostId) -> Option<HostId> {
    let named = vm.config.all_disks().flat_map(|(_, disk)| disk.given()).map(|(host, _)| host);
    vm.hosts.iter().copied().chain(named).find(|host| *host != stays && state.members.contains_key(host))
}

/// The host that an unprotected VM keeps. The other host deletes its disks, so this one must be up and able to use its own.
fn only_host(member: &Member, state: &PoolState, vm: &Vm, stays: HostId) -> Result<HostId, ApiError> {
    let reports = member.live.reports_of(vm.id);
    let has_storages = |host: HostId, status: HostStatus| {
        let is_away = |(id, folder): (&StorageId, &FolderView)| folder.away.is_some() && vm.lies_in(host, *id);
        status.kept.storage_away.is_none() && !status.folders.iter().any(is_away)
    };
    let is_there = |host: HostId| {
        member.is_online(host)
            && member.live.status_of(host).is_none_or(|status| has_storages(host, status))
            && !reports.get(&host).is_some_and(AmReport::has_failed_disk)
    };
    without_protection(state, vm, stays, is_there).ok_or_else(|| {
        let (name, host) = (&vm.name, state.member_name(stays));
        let message = format!(
            "{name} stays protected, because {host} is down or can't use its disks. The other host would delete the only disks that can be reached"
        );
        let hint = format!(
            "start or repair {host}, or wait until {name} runs on the other host. If {host} is lost for good and alone has the newest data: ev vm-revert {name}"
        );
        ApiError::new(ErrorCode::Refused, message).hint(hint)
    })
}

fn hosts_for(
    member: &Member,
    state: &PoolState,
    vm: &Vm,
    level: Level,
    wished: Option<&str>,
) -> Result<BTreeSet<HostId>, ApiError> {
    let Some(stays) = stays(state, vm) else {
        return Err(ApiError::new(ErrorCode::Internal, format!("{} has no host", vm.name)));
    };
    if level == Level::Unprotected {
        return only_host(member, state, vm, stays).map(|host| BTreeSet::from([host]));
    }
    let other = match wished {
        Some(name) => {
            let host = resolve::host(state, name)?;
            if host.id == stays {
                return Err(ApiError::new(ErrorCode::Invalid, format!("{} is on host {} already", vm.name, host.name))
                    .hint("name another host as the second one"));
            }
            host.id
        }
        None => match second_host(state, vm, stays) {
            Some(other) => other,
            None => {
                least_used(member, state, &BTreeSet::from([stays]))
                    .ok_or_else(|| {
                        ApiError::new(ErrorCode::Refused, format!("there is no second host online for {}", vm.name))
                            .hint("see ev host-list and ev vm-candidacy")
                    })?
                    .id
            }
        },
    };
    Ok(BTreeSet::from([stays, other]))
}
