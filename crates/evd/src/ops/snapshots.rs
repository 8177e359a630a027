//! Snapshots of VMs: listed, taken, deleted, gone back to, and made into new VMs.
//!
//! The pool master decides, and asks the hosts, whose part is in `here`. What takes longer is a job: `take`, `revert` and `copy` have the work
//! of each. `compare` is for Evenkeel itself. Every step of a job can be repeated by another pool master.

pub mod check;
mod compare;
mod copy;
pub mod here;
mod needs;
pub mod revert;
mod room;
pub mod scheduled;
mod take;

use std::collections::BTreeSet;

use ev_api::snapshot::{SnapshotClone, SnapshotTake, SnapshotView, SnapshotsAsked};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::pool::{
    Command, JobKind, PoolState, Refusal, Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding,
};
use ev_core::report::ReplicaState;
use ev_core::snapshots::Wanted;
use ev_core::vm::{DiskBus, Vm};

pub use compare::{compare, take_for_comparison};
pub use copy::carry_out as carry_out_copy;
pub use room::{check_for_backup as check_room_for_backup, check_host as check_room};
pub use take::carry_out as carry_out_take;

use super::protection::moves;
use super::vm::ask_am::check_manager;
use super::vm::device_work;
use super::{Call, jobs, resolve};
use crate::between_hosts::NewCopiesFor;
use crate::errors::refuse;
use crate::host::clock::timestamp;
use crate::pool::member::Member;
use crate::pool::refusals;

pub fn list(call: &Call, vm: &str, which: SnapshotsAsked) -> Result<Vec<SnapshotView>, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let is_asked = |snapshot: &Snapshot| which.all || snapshot.purpose == SnapshotPurpose::Person;
    let asked = state.snapshots_of(vm.id).filter(|(_, snapshot)| is_asked(snapshot));
    let mut views: Vec<_> = asked.map(|(id, snapshot)| view(&call.member, &state, vm, (id, snapshot))).collect();
    views.sort_by_key(|view| view.taken);
    Ok(views)
}

fn view(member: &Member, state: &PoolState, vm: &Vm, (id, snapshot): (SnapshotId, &Snapshot)) -> SnapshotView {
    let names = |hosts: &BTreeSet<HostId>| hosts.iter().map(|host| state.member_name(*host)).collect();
    let said =
        snapshot.hosts.iter().filter_map(|host| member.live.status_of(*host)?.kept.snapshot_bytes.get(&id).copied());
    SnapshotView {
        note: state.notes.of(&ev_core::pool::Noted::Snapshot(id)),
        uuid: id.0,
        vm: vm.name.clone(),
        name: snapshot.name.clone(),
        taken: timestamp(snapshot.unix_ms),
        not_quiesced: snapshot.not_quiesced.clone(),
        hosts: names(&snapshot.hosts),
        unfinished: names(&snapshot.unfinished),
        size_bytes: snapshot.size_bytes(),
        own_bytes: said.reduce(u64::saturating_add),
    }
}

pub async fn take(call: &Call, vm: &str, request: SnapshotTake) -> Result<Done, ApiError> {
    let state = call.state();
    let vm = resolve::vm(&state, vm)?;
    let mut notes = Vec::new();
    let name = request.name.unwrap_or_else(|| {
        let name = jiff::Timestamp::now().strftime("%Y-%m-%d-%H%M%S").to_string();
        notes.push(format!("the snapshot is called {name}, which is the time (UTC)"));
        name
    });
    let is_same = |kind: &JobKind| matches!(kind, JobKind::Snapshot { name: other, .. } if *other == name);
    if let Some((job, _)) = state.open_jobs().find(|(_, job)| job.vm == Some(vm.id) && is_same(&job.kind)) {
        let message = format!("job {job} is taking a snapshot {name} of {}", vm.name);
        return refuse(ErrorCode::Conflict, message, "give this one another name");
    }
    state.check_new_snapshot(vm.id, &name).map_err(|refusal| refusals::of_state(&refusal))?;
    let host = request.host.map(|host| resolve::host(&state, &host).map(|host| host.id)).transpose()?;
    let SnapshotTake { force, no_freeze, .. } = request;
    let wanted = Wanted { host, force, no_freeze };
    let plan = take::planned(&call.member, &state, vm, wanted)?;
    for host in state.hosts().filter(|host| plan.asked.union(&plan.hosts).any(|asked| *asked == host.id)) {
        let needs = if no_freeze { FeatureLevel::UNFROZEN_SNAPSHOTS } else { FeatureLevel::FLOOR };
        check_manager(&call.member, vm, host, needs)?;
    }
    notes.extend(room::check(call, &state, vm, &plan, NewCopiesFor::Snapshot).await?);
    notes.extend(take::notes(&state, &plan));
    let job = jobs::begin(call, vm.id, JobKind::Snapshot { name, host, force, no_freeze }, None).await?;
    Ok(Done { notes, job })
}

pub async fn delete(call: &Call, id: &str) -> Result<Done, ApiError> {
    let (id, _) = resolve::snapshot(&call.state(), id)?;
    call.propose(Command::Snapshot { id, change: SnapshotChange::Delete }).await?;
    Ok(Done::default())
}

pub async fn revert(call: &Call, id: &str) -> Result<Done, ApiError> {
    let state = call.state();
    let (snapshot, known) = resolve::snapshot(&state, id)?;
    let vm = state.check_snapshot_revert(snapshot).map_err(|refusal| refusals::of_state(&refusal))?;
    moves::check_stays(vm)?;
    device_work::check_none(&state, vm)?;
    if vm.reverting.is_none() {
        state.check_snapshots_saved(vm.id).map_err(|refusal| refusals::of_state(&refusal))?;
        // A snapshot keeps the present state.
        let plan = take::planned(&call.member, &state, vm, Wanted::default())?;
        room::check(call, &state, vm, &plan, NewCopiesFor::Revert(snapshot)).await?;
    }
    let kind = JobKind::RevertToSnapshot { snapshot, name: known.name.clone() };
    let job = jobs::begin(call, vm.id, kind, None).await?;
    let then = known.config.disk_bus();
    let now = vm.devices_of_next_start().extras.disk_bus.unwrap_or(DiskBus::of(vm.config.system));
    let note = (then != now).then(|| {
        format!(
            "{0} had {1} disks in the snapshot, and keeps its {2} disks. If it does not boot: ev vm-set {0} \
             --disk-bus {3}",
            vm.name,
            then.name(),
            now.name(),
            then.name().to_lowercase()
        )
    });
    Ok(Done { notes: note.into_iter().collect(), job })
}

pub async fn clone(call: &Call, id: &str, how: SnapshotClone) -> Result<Done, ApiError> {
    let state = call.state();
    let (snapshot, known) = resolve::snapshot(&state, id)?;
    let vm = resolve::vm_by_id(&state, known.vm)?;
    state.check_vm_name(&how.name).map_err(|refusal| refusals::of_state(&refusal))?;
    let host = copy::home(&call.member, &state, known, how.host.as_deref())?;
    room::check_host(call, &state, vm, host, NewCopiesFor::Clone(snapshot)).await?;
    let kind = JobKind::CloneSnapshot { snapshot, name: how.name.clone(), host: host.id };
    let job = jobs::begin(call, vm.id, kind, None).await?;
    let note = format!(
        "{0} gets network adapters and disks of its own. Its system keeps the name and the fixed IP addresses that it \
         has in the snapshot, so change them before {0} and {1} run in one network. To protect it: ev vm-protect {0} \
         --level 2",
        how.name, vm.name
    );
    Ok(Done { notes: vec![note], job })
}

/// Checks that a snapshot can keep the present state of a VM that is off.
///
/// # Errors
/// No host can read all disks, or a host has no room.
pub async fn check_present(call: &Call, state: &PoolState, vm: &Vm) -> Result<(), ApiError> {
    state.check_snapshots_saved(vm.id).map_err(|refusal| refusals::of_state(&refusal))?;
    let plan = take::planned(&call.member, state, vm, Wanted::default())?;
    let reports = call.member.live.reports_of(vm.id);
    let fault_on = |host: &HostId| {
        let disk = reports.get(host)?.disks.iter().find(|disk| disk.local == ReplicaState::Failed)?;
        Some(format!("{}: {}", state.member_name(*host), disk.trouble.as_deref().unwrap_or("a disk has failed")))
    };
    if let Some(faults) = plan.hosts.iter().map(fault_on).collect::<Option<Vec<String>>>() {
        return Err(ApiError::new(ErrorCode::Refused, faults.join("; ")));
    }
    room::check(call, state, vm, &plan, NewCopiesFor::Snapshot).await.map(drop)
}

/// Takes the snapshot that a job backs up, unless an earlier attempt has. Returns when its copies are complete.
///
/// # Errors
/// No host has completed a copy.
pub async fn take_for_backup(call: &Call, vm: VmId, name: &str, wanted: Wanted) -> Result<SnapshotId, ApiError> {
    let state = call.state();
    let is_usable = |known: &Snapshot| {
        let is_there = known.hosts.union(&known.unfinished).any(|host| call.member.is_online(*host));
        known.standing == SnapshotStanding::Taken && is_there
    };
    match state.snapshot_named(vm, name).filter(|(_, known)| is_usable(known)) {
        Some((id, _)) => revert::completed(call, vm, name, "the snapshot").await.map(|()| id),
        None => take_own(call, vm, (name, SnapshotPurpose::Backup), wanted).await,
    }
}

/// Takes a new snapshot for Evenkeel's own use. Returns when its copies are complete.
///
/// # Errors
/// No host has completed a copy.
pub async fn take_own(
    call: &Call,
    vm: VmId,
    (name, purpose): (&str, SnapshotPurpose),
    wanted: Wanted,
) -> Result<SnapshotId, ApiError> {
    let state = call.state();
    let known = resolve::vm_by_id(&state, vm)?;
    if known.reverting.is_some() {
        return Err(refusals::of_state(&Refusal::Reverting(known.name.clone())));
    }
    let plan = take::planned(&call.member, &state, known, wanted)?;
    room::check(call, &state, known, &plan, NewCopiesFor::Snapshot).await?;
    let id = take::take_now(call, vm, (name, purpose), wanted, None).await?;
    revert::completed(call, vm, name, "the snapshot").await.map(|()| id)
}
