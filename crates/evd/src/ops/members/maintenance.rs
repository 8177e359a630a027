//! Hosts that leave service for a while: shows the effect on their VMs, and begins and ends the maintenance.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use ev_api::maintenance::{LeavingVm, LeavingWay, MaintenanceBegin, MaintenanceEnd, MaintenancePlan, MaintenanceView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Object, may};
use ev_core::features::FeatureLevel;
use ev_core::forecast::Now;
use ev_core::ids::{HostId, MemberId, VmId};
use ev_core::maintenance::{self, Plan, Wanted, Way};
use ev_core::moves::{HostFacts, Situation};
use ev_core::pool::{
    Command, Exit, Leaving, Maintenance, MaintenanceChange, Member as PoolMember, Outcome, PoolState, Until,
};
use ev_core::vm::Level;

use crate::errors::refuse;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::pool::who_works;
use crate::ops::protection::link_speed;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;

/// What the pool master knows of the pool now.
pub struct Known {
    state: Arc<PoolState>,
    voters: BTreeSet<MemberId>,
    online: BTreeSet<MemberId>,
    hosts: BTreeMap<HostId, HostFacts>,
}

impl Known {
    pub async fn of(member: &Member) -> Self {
        let state = member.state();
        let (voters, online) = who_works(member, &state).await;
        let facts = |host: HostId| {
            let Some(said) = member.live.status_of(host) else { return HostFacts::default() };
            HostFacts {
                free_bytes: said.free_bytes,
                folders: said.folders,
                memory_mib: Some(said.memory_mib),
                available_mib: said.available_mib,
                link: None,
                old_managers: member.live.old_managers(host, FeatureLevel::FLOOR),
                needs_same_qemu: member.live.old_managers(host, FeatureLevel::NEWER_STANDBYS),
                guest_qemus: member.live.guest_qemus(host),
                supply: said.found.supply,
            }
        };
        let hosts = state.hosts().map(|host| (host.id, facts(host.id))).collect();
        Self { state, voters, online, hosts }
    }

    pub fn situation(&self) -> Situation<'_> {
        Situation { now: Now { state: &self.state, voters: &self.voters, online: &self.online }, hosts: &self.hosts }
    }

    /// Tests the links over which VMs of a host would move.
    pub(super) async fn test_links(&mut self, member: &Member, from: &PoolMember) {
        let found = maintenance::plan(self.situation(), from.id, Wanted { move_all: true, ..Wanted::default() });
        let to = found.vms.iter().filter_map(|(_, way)| if let Way::Moves { to, .. } = way { Some(*to) } else { None });
        let to: BTreeSet<HostId> = to.collect();
        for host in to {
            self.test_link(member, from, host).await;
        }
    }

    /// Notes the speed of the link between two hosts. If the test fails, the speed stays unknown.
    pub async fn test_link(&mut self, member: &Member, from: &PoolMember, to: HostId) {
        let state = Arc::clone(&self.state);
        let Some(host) = state.members.get(&to) else { return };
        if let Ok(speed) = link_speed::for_move(member, from, host).await {
            self.hosts.entry(to).or_default().link = Some(speed);
        }
    }
}

fn wanted(how: &MaintenanceBegin) -> Wanted {
    let moves_s = how.within_s.map(|seconds| Until::within(0, seconds).moves_unix_ms / 1_000);
    Wanted { move_all: how.move_all, force: how.force, moves_s }
}

/// The host, and the effect on its VMs if it left service now.
async fn look(call: &Call, host: &str, how: &MaintenanceBegin) -> Result<(PoolMember, Known, Plan), ApiError> {
    let host = resolve::host(&call.state(), host)?.clone();
    let mut known = Known::of(&call.member).await;
    // A test fills a link that guests need. Who may only look must not be able to do that.
    if may(&call.caller, Action::Operate, Object::Pool).is_ok() {
        known.test_links(&call.member, &host).await;
    }
    let found = maintenance::plan(known.situation(), host.id, wanted(how));
    Ok((host, known, found))
}

pub async fn plan(call: &Call, host: &str, how: MaintenanceBegin) -> Result<MaintenancePlan, ApiError> {
    let (host, known, found) = look(call, host, &how).await?;
    let state = &known.state;
    let partners = state.vms_on(host.id).filter(|vm| vm.level != Level::Unprotected).flat_map(|vm| &vm.hosts);
    let depend_on: BTreeSet<String> =
        partners.filter(|other| **other != host.id).map(|other| state.member_name(*other)).collect();
    Ok(MaintenancePlan {
        possible: found.is_possible(),
        vms: found.vms.iter().filter_map(|(vm, way)| leaving_vm(state, &host.name, *vm, way)).collect(),
        host: host.name,
        obstacles: found.obstacles,
        depend_on: depend_on.into_iter().collect(),
    })
}

pub(super) fn leaving_vm(state: &PoolState, host: &str, vm: VmId, way: &Way) -> Option<LeavingVm> {
    let vm = state.vms.get(&vm)?;
    let name = |host| state.member_name(host);
    let (short, to) = match way {
        Way::MovesAtOnce { to } | Way::Moves { to, .. } => (LeavingWay::Moves, Some(*to)),
        Way::Restarts { to, .. } => (LeavingWay::Restarts, Some(*to)),
        Way::ShutsDown { .. } => (LeavingWay::ShutsDown, None),
        Way::Stays { .. } => (LeavingWay::Stays, None),
    };
    let could_move = match way {
        Way::ShutsDown { instead: Some((to, cost)), .. } => Some(format!("to {}{}", name(*to), cost.words())),
        Way::ShutsDown { instead: None, .. }
        | Way::MovesAtOnce { .. }
        | Way::Moves { .. }
        | Way::Restarts { .. }
        | Way::Stays { .. } => None,
    };
    Some(LeavingVm {
        vm: vm.id.0,
        name: vm.name.clone(),
        level: vm.level.number(),
        way: short,
        to: to.map(name),
        text: way.words(host, name),
        could_move,
    })
}

pub async fn begin(call: &Call, host: &str, how: MaintenanceBegin) -> Result<Done, ApiError> {
    let (host, known, found) = look(call, host, &how).await?;
    let Some(boot) = call.member.live.status_of(host.id).and_then(|said| said.boot) else {
        let text = format!("{} does not answer, so it can't be asked to leave service", host.name);
        return refuse(ErrorCode::Refused, text, "start it, or look at it again in a few seconds (ev host-list)");
    };
    if !(how.system_stops || found.is_possible()) {
        let vms = found.vms.iter().filter(|(_, way)| matches!(way, Way::Stays { .. }));
        let words = vms.filter_map(|(vm, way)| leaving_vm(&known.state, &host.name, *vm, way));
        let all: Vec<String> =
            found.obstacles.iter().cloned().chain(words.map(|vm| format!("{} {}", vm.name, vm.text))).collect();
        let hint = if found.obstacles.is_empty() {
            "remove the obstacles first. With --force, VMs that can't leave are shut down, and start again later"
        } else {
            "remove the obstacles first. --force overrides only those of single VMs"
        };
        return refuse(ErrorCode::Refused, format!("{} can't leave service: {}", host.name, all.join("; ")), hint);
    }
    let now_unix_ms = unix_ms_now();
    let how = Leaving {
        purpose: how.purpose.into(),
        force: how.force,
        stay: how.stay,
        system_stops: how.system_stops,
        at_once: how.at_once,
        until: how.within_s.map(|seconds| Until::within(now_unix_ms, seconds)),
    };
    let change = MaintenanceChange::Begin { how, boot, vms: found.exits() };
    let outcome = call.propose(Command::Maintenance { host: host.id, change }).await?;
    Ok(Done { notes: Vec::new(), job: if let Outcome::Job(number) = outcome { Some(number) } else { None } })
}

pub async fn end(call: &Call, host: &str, how: MaintenanceEnd) -> Result<Done, ApiError> {
    let host = resolve::host(&call.state(), host)?.clone();
    let change = MaintenanceChange::End { stay: how.stay, why: None };
    call.propose(Command::Maintenance { host: host.id, change }).await?;
    let view = view(&call.state(), host.id).filter(|view| !view.go_back.is_empty());
    let notes = view.map(|view| {
        let minutes = maintenance::RETURN_AFTER.as_secs() / 60;
        format!("when {} has been in sync for {minutes} min, these VMs go back: {}", host.name, view.go_back.join(", "))
    });
    Ok(Done::noting(notes.into_iter().collect()))
}

/// The state of a host that is not in service.
pub fn view(state: &PoolState, host: HostId) -> Option<MaintenanceView> {
    let Maintenance { stage, since_unix_ms, how, job, vms, .. } = state.maintenance.get(&host)?;
    let names = |is_meant: fn(&Exit) -> bool| {
        let meant = vms.iter().filter(|(_, exit)| is_meant(exit));
        meant.filter_map(|(vm, _)| Some(state.vms.get(vm)?.name.clone())).collect()
    };
    Some(MaintenanceView {
        stage: (*stage).into(),
        purpose: how.purpose.into(),
        since: timestamp(*since_unix_ms),
        job: *job,
        go_back: names(|exit| matches!(exit, Exit::Moves { .. })),
        start_again: names(|exit| *exit == Exit::ShutsDown),
    })
}
