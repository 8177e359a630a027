//! Decides the pool master's next steps for hosts that leave service or return to it. A step is proposed again until the pool state shows
//! it, so a new pool master continues where the last one stopped.

use std::collections::BTreeMap;
use std::time::Duration;

use super::plan::{Wanted, Way, plan};
use crate::authority::Power;
use crate::forecast::Now;
use crate::ids::{HostId, VmId};
use crate::moves::{Room, Situation, Transfer, transfer};
use crate::pool::{
    Command, Exit, Job, JobEnd, JobKind, Maintenance, MaintenanceChange, PoolState, Purpose, Stage, needs_host,
};
use crate::qemu_versions::one_way_note;
use crate::time::Instant;
use crate::vm::{Desired, Level, Vm};

/// A guest that does not shut down within this time keeps its host in service. With force, it is ended.
const SHUT_DOWN_MAX: Duration = Duration::from_secs(300);
/// After this number of failed moves, the VM counts as unable to move.
const MOVES_MAX: usize = 3;
/// A VM whose devices change waits with its move until that job is over, but not longer than this. Such a job takes about a minute.
const DEVICE_JOB_MAX_MS: u64 = 300_000;
/// VMs wait for this time for a host that does not answer. Then they leave in another way.
const SILENT_MAX: Duration = Duration::from_secs(10);
/// The same power failure may switch the other host off within this time. A VM that started there meanwhile could later start on no other host.
const POWER_FAILURE: Duration = Duration::from_secs(20);
/// A host must have been in sync for this time before its VMs move back to it.
pub const RETURN_AFTER: Duration = Duration::from_secs(300);

/// The engine. It only remembers since when something has lasted.
#[derive(Debug, Default)]
pub struct Steps {
    /// Since when the guest of a VM has been asked to shut down.
    asked: BTreeMap<VmId, Instant>,
    silent_since: BTreeMap<HostId, Instant>,
    in_sync_since: BTreeMap<HostId, Instant>,
}

/// What a VM needs so that its host can leave.
enum Need {
    Time,
    Step(Box<Command>),
    /// The VM can't move, for this reason.
    AnotherWay(String),
    /// The guest of the VM does not shut down.
    Force,
}

impl Steps {
    /// The next commands, in order. `unix_ms` is the time of day, in which limits are given.
    pub fn next(&mut self, now: Instant, unix_ms: u64, situation: Situation<'_>) -> Vec<Command> {
        let state = situation.now.state;
        let leaves = |vm: &Vm| {
            let mut leaving = state.maintenance.iter().filter(|(_, known)| known.stage == Stage::Leaving);
            leaving.any(|(host, _)| needs_host(vm, *host))
        };
        self.asked.retain(|vm, _| state.vms.get(vm).is_some_and(leaves));
        let silent = state.hosts().map(|host| host.id).filter(|host| !situation.now.online.contains(host));
        let since = |host: HostId| self.silent_since.get(&host).copied().unwrap_or(now);
        self.silent_since = silent.map(|host| (host, since(host))).collect();
        self.in_sync_since.retain(|host, _| state.stage_of(*host) == Some(Stage::Returning));
        let mut out = Vec::new();
        for (host, known) in &state.maintenance {
            match known.stage {
                Stage::Leaving => self.empty(now, unix_ms, situation, (*host, known), &mut out),
                Stage::Out => {}
                Stage::Returning => self.take_back(now, situation, (*host, known), &mut out),
            }
            let shut_down = known.vms.iter().filter(|(_, exit)| **exit == Exit::ShutsDown);
            let held = shut_down.filter_map(|(vm, _)| state.vms.get(vm));
            let free = held.filter(|vm| self.need_not_wait(now, situation, (*host, known), vm));
            out.extend(free.map(|vm| Command::VmDesire { id: vm.id, desired: Desired::Running }));
        }
        out
    }

    /// Whether a VM that was shut down for a host's sake is to run again before that host is back.
    fn need_not_wait(
        &self,
        now: Instant,
        situation: Situation<'_>,
        (host, known): (HostId, &Maintenance),
        vm: &Vm,
    ) -> bool {
        let is_off = vm.authority.power == Power::Off && vm.desired.is_off();
        if !is_off || vm.level == Level::Unprotected || vm.reverting.is_some() {
            return false;
        }
        let Now { state, online, .. } = situation.now;
        let serves = |other: &HostId| *other != host && online.contains(other) && state.takes_vms(*other);
        let can_run = |other: HostId| vm.authority.holds_all_good(other) && has_room(situation, vm, other);
        // A host that does not return with the power is like one that has died: the VM starts, or the usual alert says why not.
        let has_died = known.how.purpose == Purpose::PowerOff
            && self.silent_since.get(&host).is_some_and(|since| now.since(*since) >= POWER_FAILURE);
        vm.hosts.iter().copied().filter(serves).any(|other| has_died || can_run(other))
    }

    fn is_lost(&self, now: Instant, host: HostId) -> bool {
        self.silent_since.get(&host).is_some_and(|since| now.since(*since) >= SILENT_MAX)
    }

    fn empty(
        &mut self,
        now: Instant,
        unix_ms: u64,
        situation: Situation<'_>,
        (host, known): (HostId, &Maintenance),
        out: &mut Vec<Command>,
    ) {
        let state = situation.now.state;
        let insists = known.how.force || known.how.system_stops;
        let change = |change| Command::Maintenance { host, change };
        let keep = |why| change(MaintenanceChange::End { stay: false, why: Some(why) });
        for vm in state.vms.values().filter(|vm| needs_host(vm, host)) {
            match self.need(now, unix_ms, situation, (host, known), vm) {
                Need::Time => {}
                Need::Step(command) => out.push(*command),
                Need::AnotherWay(_) if insists => {
                    let exit = other_exit(situation, vm, host);
                    out.push(change(MaintenanceChange::Leave { vm: vm.id, exit }));
                }
                Need::Force if insists => {
                    out.push(change(MaintenanceChange::EndGuest { vm: vm.id, by_force: true }));
                }
                Need::AnotherWay(why) => return out.push(keep(format!("{} can't leave, because {why}", vm.name))),
                Need::Force => {
                    let (name, minutes) = (&vm.name, SHUT_DOWN_MAX.as_secs() / 60);
                    return out.push(keep(format!(
                        "the guest of {name} has not shut down within {minutes} min: end it (ev vm-force-off {name}), \
                         or use --force"
                    )));
                }
            }
        }
    }

    fn need(
        &mut self,
        now: Instant,
        unix_ms: u64,
        situation: Situation<'_>,
        (host, known): (HostId, &Maintenance),
        vm: &Vm,
    ) -> Need {
        let state = situation.now.state;
        let is_late = known.how.until.is_some_and(|until| unix_ms >= until.moves_unix_ms);
        let is_lost = |host| self.is_lost(now, host);
        // A VM without a valid plan can be on its way to a host that a person has chosen.
        let chosen = vm.moving.filter(|moving| moving.to != host).map(|moving| Exit::Moves { to: moving.to });
        let exit = known.vms.get(&vm.id).copied().filter(|exit| is_possible(*exit, vm)).or(chosen);
        if let Some(Exit::Moves { to } | Exit::Restarts { to }) = exit
            && self.silent_since.contains_key(&to)
        {
            let why = || format!("{} does not answer", state.member_name(to));
            return if is_lost(to) { Need::AnotherWay(why()) } else { Need::Time };
        }
        // What keeps it can pass, such as a copy of its disks.
        let is_worth_waiting = known.how.until.is_some() && !is_late;
        let can_wait = || vm.hosts.iter().any(|other| *other != host && state.takes_vms(*other) && !is_lost(*other));
        match exit {
            Some(Exit::Moves { to }) if !is_late && state.takes_vms(to) => move_of(unix_ms, state, known, vm, to),
            // If the move ended now, the new host would delete its copy of the disks. While the leaving host does not
            // answer, that copy may be the only one that still exists.
            _ if vm.moving.is_some() && self.silent_since.contains_key(&host) => Need::Time,
            // A VM can't shut down while it is moving.
            _ if vm.moving.is_some() => Need::Step(Box::new(Command::VmMoveEnd { id: vm.id })),
            Some(Exit::Moves { .. }) if is_late => Need::AnotherWay("there is no time left to move it".to_owned()),
            Some(Exit::Moves { to }) => Need::AnotherWay(format!("{} is leaving, too", state.member_name(to))),
            Some(Exit::Restarts { to }) if !state.takes_vms(to) => {
                Need::AnotherWay(format!("{} is leaving, too", state.member_name(to)))
            }
            Some(Exit::Restarts { .. } | Exit::ShutsDown) => self.end_of(now, unix_ms, (host, known), vm),
            None if vm.desired.is_off() => self.end_of(now, unix_ms, (host, known), vm),
            // The VM started on this host after the plan was made, or it has got another second host since then.
            None => match plan(situation, host, Wanted::default()).vms.into_iter().find(|(id, _)| *id == vm.id) {
                Some((_, Way::Stays { .. })) if is_worth_waiting && can_wait() => Need::Time,
                Some((_, Way::Stays { why })) => Need::AnotherWay(why),
                planned => planned.and_then(|(_, way)| way.exit()).map_or(Need::Time, |exit| {
                    Need::Step(Box::new(Command::Maintenance {
                        host,
                        change: MaintenanceChange::Leave { vm: vm.id, exit },
                    }))
                }),
            },
        }
    }

    /// Has the guest shut down.
    fn end_of(&mut self, now: Instant, unix_ms: u64, (host, known): (HostId, &Maintenance), vm: &Vm) -> Need {
        let since = *self.asked.entry(vm.id).or_insert(now);
        let is_over =
            now.since(since) >= SHUT_DOWN_MAX || known.how.until.is_some_and(|until| unix_ms >= until.guests_unix_ms);
        // One that reboots would start here again.
        let starts_elsewhere = matches!(known.vms.get(&vm.id), Some(Exit::Restarts { .. }));
        let is_asked = match vm.desired {
            Desired::Running => false,
            Desired::Reboot | Desired::ForceReboot => starts_elsewhere,
            Desired::Shutdown | Desired::ForceOff => true,
        };
        match vm.desired {
            _ if !is_asked => {
                let change = MaintenanceChange::EndGuest { vm: vm.id, by_force: false };
                Need::Step(Box::new(Command::Maintenance { host, change }))
            }
            Desired::Shutdown | Desired::Reboot if is_over => Need::Force,
            Desired::Running | Desired::Shutdown | Desired::Reboot | Desired::ForceOff | Desired::ForceReboot => {
                Need::Time
            }
        }
    }

    /// Moves VMs back to a host that has been in sync for long enough, once. Whether that works shows in the list of jobs.
    fn take_back(
        &mut self,
        now: Instant,
        situation: Situation<'_>,
        (host, known): (HostId, &Maintenance),
        out: &mut Vec<Command>,
    ) {
        let state = situation.now.state;
        if !situation.now.online.contains(&host) || !state.is_in_sync(host) || situation.supply_of(host).is_battery() {
            self.in_sync_since.remove(&host);
            return;
        }
        let since = *self.in_sync_since.entry(host).or_insert(now);
        if known.vms.is_empty() {
            return out.push(Command::Maintenance { host, change: MaintenanceChange::Back });
        }
        if now.since(since) < RETURN_AFTER {
            return;
        }
        let keeps_running = |vm: &&Vm| can_go_back(situation, vm, host);
        for id in known.vms.keys().filter(|id| state.device_job(**id).is_none()) {
            let vm = state.vms.get(id).filter(|vm| vm.authority.power != Power::Off && vm.moving.is_none());
            out.extend(vm.filter(keeps_running).map(|vm| begin_move(state, vm, host)));
            out.push(Command::Maintenance { host, change: MaintenanceChange::Settled { vm: *id } });
        }
    }
}

/// Whether a host has what a VM needs for a start there. The host on which the VM ran last has it.
fn has_room(situation: Situation<'_>, vm: &Vm, host: HostId) -> bool {
    vm.authority.active == Some(host) || transfer(situation, vm, host, Room::ForAllVms).is_ok()
}

/// Whether a VM can still leave as planned. A person can have changed its hosts since.
fn is_possible(exit: Exit, vm: &Vm) -> bool {
    match exit {
        Exit::Moves { to } | Exit::Restarts { to } => {
            vm.authority.active != Some(to) && (vm.level == Level::Unprotected || vm.hosts.contains(&to))
        }
        Exit::ShutsDown => true,
    }
}

fn move_of(unix_ms: u64, state: &PoolState, known: &Maintenance, vm: &Vm, to: HostId) -> Need {
    let is_move =
        |job: &Job| job.vm == Some(vm.id) && matches!(job.kind, JobKind::Move { .. } | JobKind::Switch { .. });
    let moves: Vec<&Job> = state.jobs.range(known.job..).map(|(_, job)| job).filter(|job| is_move(job)).collect();
    if vm.moving.is_some() || moves.iter().any(|job| job.end.is_none()) {
        return Need::Time;
    }
    if let Some((number, job)) = state.device_job(vm.id) {
        let is_long = unix_ms.saturating_sub(job.begun_unix_ms) >= DEVICE_JOB_MAX_MS;
        let why = || format!("job {number} ({}) is not over", job.kind);
        return if is_long { Need::AnotherWay(why()) } else { Need::Time };
    }
    let failed: Vec<&JobEnd> = moves.iter().filter_map(|job| job.end.as_ref()).filter(|end| !end.is_done).collect();
    match failed.last() {
        Some(end) if failed.len() >= MOVES_MAX => Need::AnotherWay(end.text.clone()),
        Some(_) | None => Need::Step(Box::new(begin_move(state, vm, to))),
    }
}

/// Whether a guest would keep running if it moved to a host, and would keep its standby.
pub(crate) fn can_go_back(situation: Situation<'_>, vm: &Vm, host: HostId) -> bool {
    let found = transfer(situation, vm, host, Room::ForAllVms);
    matches!(found, Ok(Transfer::AtOnce | Transfer::SendsMemory(_)))
        && one_way_note(situation.now.state, vm, host).is_none()
}

pub(crate) fn begin_move(state: &PoolState, vm: &Vm, to: HostId) -> Command {
    let id = vm.id;
    let (kind, begin) = if vm.authority.memory == Some(to) {
        (JobKind::Switch { host: to }, crate::moves::switch(state, vm, to))
    } else {
        (JobKind::Move { to }, Command::VmMove { id, to })
    };
    Command::Job { vm: id, kind, begin: Some(Box::new(begin)) }
}

/// How a VM leaves that was to move and can't: it starts on its other host, if that is in service and has its disks.
fn other_exit(Situation { now, .. }: Situation<'_>, vm: &Vm, host: HostId) -> Exit {
    let works = |to: HostId| now.online.contains(&to) && now.state.takes_vms(to);
    let can_start = |to: &&HostId| **to != host && works(**to) && vm.authority.holds_all_good(**to);
    vm.hosts.iter().find(can_start).map_or(Exit::ShutsDown, |to| Exit::Restarts { to: *to })
}
