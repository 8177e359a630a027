//! Moves of VMs to another host: when a guest continues there, and when a move is over.
//!
//! ```text
//!   the disks are there ─► its memory is there ─► HandOver ─► it runs there ─► its job is over ─► VmMoveEnd
//!        │                      │                                                    ▲
//!        └── held up for long, ─┴─ shut down or cancelled: it stays where it is ─────┘
//! ```
//!
//! All of it follows from the pool state and from reports, so a new pool master continues. If a host dies meanwhile, the rules for dead hosts
//! decide first, as for any other VM.

use std::collections::BTreeMap;
use std::time::Duration;

use super::placement::Placement;
use super::proposals::PROPOSAL_REPEAT;
use super::view::View;
use crate::authority::{AuthorityChange, Power};
use crate::features::FeatureLevel;
use crate::ids::{HostId, VmId};
use crate::pool::Command;
use crate::report::Level3State;
use crate::time::Instant;
use crate::vm::{Desired, Level, MoveWay, Moving, Vm};

/// The other host holds the guest's memory for this time before the guest continues there. The first checkpoints are large, and their way
/// would be a part of the blackout.
const READY: Duration = Duration::from_secs(1);
/// A move that was held up for this time in all is given up.
const HELD_UP_MAX: Duration = Duration::from_secs(30);

/// What this master has seen of a move.
#[derive(Debug, Default)]
struct Seen {
    /// Since when the other host has held the guest's memory.
    ready_since: Option<Instant>,
    held_up: Duration,
    looked_at: Option<Instant>,
    /// When the pool state was last asked for a change.
    asked_at: Option<Instant>,
}

impl Seen {
    fn note(&mut self, now: Instant, is_ready: bool, is_held_up: bool) {
        self.ready_since = self.ready_since.or(Some(now)).filter(|_| is_ready);
        if let Some(before) = self.looked_at.replace(now).filter(|_| is_held_up) {
            // A master that stood still has not seen what happened meanwhile.
            self.held_up += now.since(before).min(PROPOSAL_REPEAT);
        }
    }
}

/// The moves that are under way.
#[derive(Debug, Default)]
pub(super) struct Moves(BTreeMap<VmId, Seen>);

impl Moves {
    /// The active host hands the guest over. If a program is too old for that, the guest continues on its new host as after a death.
    pub(super) fn arrival(&self, view: View<'_>, vm: &Vm) -> Option<AuthorityChange> {
        let is_old = |moving: &Moving| !moving.hands_over || vm.hosts.iter().any(|host| cannot_close(view, vm, *host));
        let to = vm.moving.filter(|moving| moving.way == MoveWay::Memory && is_old(moving))?.to;
        let ready_since = self.0.get(&vm.id)?.ready_since?;
        let is_ready = !vm.desired.is_off() && view.can_go_on(vm) == Some(to) && view.now.since(ready_since) >= READY;
        (is_ready && view.runs(vm)).then_some(AuthorityChange::Continue { host: to })
    }

    /// Notes how far each move is, and ends those that are over.
    pub(super) fn settle(&mut self, view: View<'_>, out: &mut Vec<Command>) {
        let now = view.now;
        self.0.retain(|vm, _| view.state.vms.get(vm).is_some_and(|vm| vm.moving.is_some()));
        for vm in view.state.vms.values() {
            let Some(moving) = vm.moving else { continue };
            let obstacle = obstacle(view, vm, moving);
            let seen = self.0.entry(vm.id).or_default();
            seen.note(now, vm.authority.memory == Some(moving.to), obstacle.is_some());
            if seen.asked_at.is_some_and(|at| now.since(at) < PROPOSAL_REPEAT) {
                continue;
            }
            let why = obstacle.filter(|_| seen.held_up >= HELD_UP_MAX).or_else(|| failed_hand_over(view, vm));
            if let Some(command) = next_step(view, vm, moving, why) {
                out.push(command);
                self.0.entry(vm.id).or_default().asked_at = Some(now);
            }
        }
    }
}

/// Whether the Availability Manager on this host is of a release that can't end a session with both replicas good.
fn cannot_close(view: View<'_>, vm: &Vm, host: HostId) -> bool {
    view.reports.last(vm.id, host).is_some_and(|(_, report)| report.features < FeatureLevel::CLOSED_SESSIONS)
}

/// Such an Availability Manager would never report the end of its checkpoints.
pub(super) fn end_of_old_session(view: View<'_>, vm: &Vm) -> Option<AuthorityChange> {
    let active = vm.authority.active.filter(|active| vm.authority.closing && cannot_close(view, vm, *active))?;
    let other = vm.hosts.iter().copied().find(|host| *host != active && !vm.authority.has_last_good(*host));
    other.map(|host| AuthorityChange::StandbyLost { host })
}

/// Why the new host could not load the guest, if the old host says so. A second attempt would only stop the guest again.
fn failed_hand_over(view: View<'_>, vm: &Vm) -> Option<String> {
    let (_, report) = view.reports.last(vm.id, vm.authority.active?)?;
    let is_settled = report.generation == vm.authority.generation;
    report.level3.as_ref().filter(|_| is_settled)?.not_loaded.clone()
}

/// `why`: the move can't succeed.
fn next_step(view: View<'_>, vm: &Vm, moving: Moving, why: Option<String>) -> Option<Command> {
    let runs_on = vm.authority.active.filter(|_| vm.authority.power != Power::Off);
    if runs_on.is_some_and(|active| view.active_is_dead(vm, active)) {
        return None;
    }
    let Some((number, _)) = view.state.move_job(vm.id) else {
        return can_end_move(view, vm).then_some(Command::VmMoveEnd { id: vm.id });
    };
    let failed = |text| Some(Command::JobOver { number, is_done: false, text });
    match (runs_on, why) {
        (Some(host), _) if host == moving.to => None,
        (None, _) => failed("it was shut down before it had moved".to_owned()),
        (Some(host), Some(why)) => failed(format!(
            "it still runs on {}, because the move made no progress: {why}",
            view.state.member_name(host)
        )),
        (Some(_), None) => {
            // If the new host can't start the guest, the old host would start it again. Then this step would shut
            // the guest down again, and so on.
            let shuts_down =
                moving.way == MoveWay::Restart && vm.desired == Desired::Running && view.can_start_on(vm, moving.to);
            shuts_down.then_some(Command::VmDesire { id: vm.id, desired: Desired::Reboot })
        }
    }
}

/// Whether the move can end. At Level 0, only one host keeps the disks after that (`home_after_move`), and the
/// other one deletes its copy. If the VM is off, this waits until the host that keeps the disks can use them. Until
/// then, the copy on the other host may be the only one that still exists.
fn can_end_move(view: View<'_>, vm: &Vm) -> bool {
    let has_disks = |home: HostId| view.is_heard(home) && view.has_newest_disks(vm, home);
    let answers = |home: HostId| vm.authority.power != Power::Off || has_disks(home);
    vm.level != Level::Unprotected || vm.home_after_move().is_some_and(answers)
}

/// Why the move makes no progress now, if so. While the VM's own host is down, the move waits for it.
fn obstacle(view: View<'_>, vm: &Vm, moving: Moving) -> Option<String> {
    let state = view.state;
    let name = |host: HostId| state.member_name(host);
    let to = moving.to;
    let active = vm.authority.active.filter(|active| *active != to)?;
    if view.active_is_dead(vm, active) {
        return None;
    }
    if !view.is_heard(to) {
        return Some(format!("{} is down or cut off", name(to)));
    }
    if let Some(stage) = state.stage_of(to).filter(|_| !state.takes_vms(to)) {
        return Some(format!("{} {stage}", name(to)));
    }
    let (_, report) = view.reports.last(vm.id, active)?;
    if !vm.authority.holds_all_good(to) {
        let is_copied = report.disks.iter().filter_map(|disk| disk.copy).any(|copy| copy.done_bytes < copy.total_bytes);
        let trouble = || report.disks.iter().find_map(|disk| disk.trouble.clone());
        let why = || trouble().unwrap_or_else(|| format!("its disks are not being copied to {}", name(to)));
        return (!is_copied).then(why);
    }
    if moving.way == MoveWay::Memory && vm.desired.is_off() {
        return Some("the guest was asked to shut down".to_owned());
    }
    if moving.way == MoveWay::Restart || vm.authority.memory == Some(to) {
        return None;
    }
    let is_older = |host: HostId| {
        let report = view.reports.last(vm.id, host).filter(|_| vm.level != Level::System);
        report.is_some_and(|(_, report)| report.features < FeatureLevel::FLOOR)
    };
    let older = |host: HostId| {
        format!(
            "its Availability Manager on {} is older than the installed version, and can't send or receive the guest's memory. A restart \
                 moves it, too: ev vm-move {} --restart",
            name(host),
            vm.name
        )
    };
    if is_older(to) {
        return Some(older(to));
    }
    match report.level3.as_ref().map(|level3| &level3.state) {
        Some(Level3State::Simplex(why)) => Some(why.clone()),
        Some(
            Level3State::Queued { .. }
            | Level3State::Synchronising
            | Level3State::Joining
            | Level3State::Protected
            | Level3State::Parting,
        ) => None,
        None => Some(older(active)),
    }
}
