//! Moves of running VMs to another host. Everything that could prevent one is named before anything is changed. Then the pool master carries
//! it out (`ev_core::availability::master`).

use std::time::{Duration, Instant};

use ev_api::vm::{Done, VmMove};
use ev_api::{ApiError, ErrorCode};
use ev_core::authority::Power;
use ev_core::ids::HostId;
use ev_core::move_cost::{MoveCost, span};
use ev_core::moves::{Room, Situation, Transfer, first_accepted, targets, transfer};
use ev_core::pool::{Command, JobKind, Member as PoolMember, PoolState, Refusal};
use ev_core::qemu_versions::one_way_note;
use ev_core::vm::{Level, Vm};

use crate::errors::refuse;
use crate::ops::members::maintenance::Known;
use crate::ops::vm::device_work;
use crate::ops::{Call, jobs, resolve};
use crate::pool::refusals::of_state;

/// Longest time for which a request waits for a step of a move, and the pause between two looks.
const STEP_TIME_MAX: Duration = Duration::from_secs(20);
const LOOK: Duration = Duration::from_millis(10);

/// The pool master ends such a move within a moment.
pub(super) fn has_arrived(vm: &Vm) -> bool {
    vm.moving.is_some_and(|moving| vm.authority.active == Some(moving.to))
}

pub(super) async fn wait_while(call: &Call, text: &str, holds: fn(&Vm) -> bool) {
    let start = Instant::now();
    while resolve::vm(&call.state(), text).is_ok_and(holds) && start.elapsed() < STEP_TIME_MAX {
        tokio::time::sleep(LOOK).await;
    }
}

pub async fn begin(call: &Call, text: &str, request: VmMove) -> Result<Done, ApiError> {
    wait_while(call, text, has_arrived).await;
    let state = call.state();
    let vm = resolve::vm(&state, text)?;
    let home = vm.authority.active.filter(|_| vm.authority.power != Power::Off);
    let Some(home) = home.and_then(|home| state.members.get(&home)) else {
        let hint = format!("start it: ev vm-start {}", vm.name);
        return refuse(ErrorCode::Refused, format!("{} is off, and only a running VM can move", vm.name), hint);
    };
    let requested = request.host.as_deref().map(|name| resolve::host(&state, name)).transpose()?;
    if requested.is_some_and(|host| host.id == home.id) {
        return Ok(Done::noting(vec![format!("{} is on {} already", vm.name, home.name)]));
    }
    if let Some(moving) = vm.moving {
        return under_way(&state, vm, moving.to, requested);
    }
    device_work::check_none(&state, vm)?;
    if request.restart && vm.level == Level::System {
        let hint = format!("leave out --restart: ev vm-move {}", vm.name);
        return refuse(ErrorCode::Invalid, format!("{} is at level 3, so it needs no restart", vm.name), hint);
    }
    let mut known = Known::of(&call.member).await;
    let hosts = requested.map_or_else(|| targets(known.situation().now, vm, home.id), |host| vec![host.id]);
    let (mut to, mut found) = choose(known.situation(), vm, &hosts, request.restart)?;
    if !request.restart && matches!(found, Transfer::SendsMemory(_)) {
        known.test_link(&call.member, home, to).await;
        (to, found) = choose(known.situation(), vm, &hosts, request.restart)?;
    }
    let there = state.member_name(to);
    let note = match found {
        Transfer::AtOnce => format!("{} continues on {there}", vm.name),
        Transfer::SendsMemory(cost) if !request.restart => {
            let moves = format!("{} moves from {} to {there}", vm.name, home.name);
            format!(
                "{moves}{}. Its clients notice a pause of less than a second",
                duration(known.situation(), to, cost)
            )
        }
        Transfer::SendsMemory(_) | Transfer::Restart(_) => {
            format!("{} shuts down on {}, and starts on {there}", vm.name, home.name)
        }
    };
    let id = vm.id;
    let command = if request.restart { Command::VmMoveByRestart { id, to } } else { Command::VmMove { id, to } };
    let job = jobs::begin(call, id, JobKind::Move { to }, Some(command)).await?;
    Ok(Done { notes: std::iter::once(note).chain(one_way_note(&state, vm, to)).collect(), job })
}

pub async fn cancel(call: &Call, text: &str) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, text)?;
    let Some(moving) = vm.moving else {
        return refuse(ErrorCode::Refused, format!("{} is not moving", vm.name), "ev job-list shows what is under way");
    };
    let name = |host: Option<HostId>| host.map_or_else(|| "its host".to_owned(), |host| state.member_name(host));
    let home = vm.authority.active.filter(|home| *home != moving.to);
    if home.is_some_and(|home| !call.member.is_online(home)) {
        // The other host may have the only disks that can be reached.
        let message = format!("{} is down or cut off, so the move of {} cannot be cancelled now", name(home), vm.name);
        return refuse(ErrorCode::Refused, message, "start that host again, or repair the network to it");
    }
    call.propose(Command::VmMoveEnd { id: vm.id }).await?;
    let active = call.state().vms.get(&vm.id).and_then(|vm| vm.authority.active);
    let where_it_is = if active == Some(moving.to) { "had arrived already: it runs" } else { "stays" };
    Ok(Done::noting(vec![format!("{} {where_it_is} on {}", vm.name, name(active))]))
}

/// Refuses a request that can't be carried out while the VM moves.
///
/// # Errors
/// The VM is moving.
pub fn check_stays(vm: &Vm) -> Result<(), ApiError> {
    if vm.moving.is_some() { Err(of_state(&Refusal::Moves(vm.name.clone()))) } else { Ok(()) }
}

/// The same request again has the job that was begun. Another target is refused.
fn under_way(state: &PoolState, vm: &Vm, to: HostId, requested: Option<&PoolMember>) -> Result<Done, ApiError> {
    let there = state.member_name(to);
    if requested.is_some_and(|host| host.id != to) {
        let hint = format!("wait until it has arrived, or cancel that move: ev vm-move {} --cancel", vm.name);
        return refuse(ErrorCode::Conflict, format!("{} is moving to {there}", vm.name), hint);
    }
    let job = state.move_job(vm.id).map(|(number, _)| number);
    Ok(Done { notes: vec![format!("{} is moving to {there} already", vm.name)], job })
}

/// The first of some hosts to which the VM can move as requested.
fn choose(situation: Situation<'_>, vm: &Vm, hosts: &[HostId], restart: bool) -> Result<(HostId, Transfer), ApiError> {
    let none = || refuse(ErrorCode::Refused, format!("there is no other host for {}", vm.name), "see ev host-list");
    first_accepted(hosts, |to| check(situation, vm, to, restart)).unwrap_or_else(none)
}

fn check(situation: Situation<'_>, vm: &Vm, to: HostId, restart: bool) -> Result<Transfer, ApiError> {
    let by_restart = || transfer(situation, vm, to, Room::ForThisGuest);
    let found = if restart { by_restart() } else { transfer(situation, vm, to, Room::ForAllVms) };
    let why = match found {
        Ok(Transfer::Restart(why)) if !restart => why,
        Ok(found) => return Ok(found),
        Err(why) => why,
    };
    let (name, host) = (&vm.name, situation.now.state.member_name(to));
    let can_restart = !restart && vm.level != Level::System && by_restart().is_ok();
    let hint = if can_restart {
        format!("{name} can restart there instead: ev vm-move {name} --to {host} --restart")
    } else {
        "see ev host-list and ev vm-candidacy".to_owned()
    };
    refuse(ErrorCode::Refused, format!("{name} cannot move to {host}: {why}"), hint)
}

/// How long the move takes, if the link was tested.
fn duration(situation: Situation<'_>, to: HostId, cost: MoveCost) -> String {
    let (Some(time), Some(link)) = (cost.time, situation.link_to(to)) else { return String::new() };
    let what = if cost.disk_bytes > 0 { "its disks and its memory" } else { "its memory" };
    format!(". Sending {what} takes up to {} at {} Mbit/s", span(time), link.mbit_per_s)
}
