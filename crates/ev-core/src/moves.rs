//! Decides whether a running VM can move to another host, and how.
//!
//! `ev vm-move` and the plans for maintenance both use this decision, so they never contradict each other.

use std::collections::{BTreeMap, BTreeSet};

use crate::authority::AuthorityChange;
use crate::availability::master::FolderView;
use crate::candidacy::{LinkSpeed, LinkVerdict, Obstacle, Question, link_verdict, obstacles};
use crate::checkpoint::Goal;
use crate::features::FeatureLevel;
use crate::forecast::Now;
use crate::ids::{HostId, StorageId, VmId};
use crate::move_cost::MoveCost;
use crate::pool::{Command, Member, PoolState, Stage};
use crate::reserve::{self, Newcomer};
use crate::troubles::Supply;
use crate::vm::{Level, Vm};

/// The state of a host that decides which VMs can move there. `None`: the host has not reported this value.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct HostFacts {
    /// Free space in the host's default folder.
    pub free_bytes: Option<u64>,
    /// The state of the folder that each storage has on the host.
    pub folders: BTreeMap<StorageId, FolderView>,
    pub memory_mib: Option<u64>,
    pub available_mib: Option<u64>,
    /// Speed of the link from the VM's present host to this host. `None`: the link was not tested.
    pub link: Option<LinkSpeed>,
    /// VMs whose Availability Manager on this host is too old for moves. It was started before Evenkeel was upgraded.
    pub old_managers: BTreeSet<VmId>,
    /// VMs whose Availability Manager on this host refuses guests of an older QEMU, for the same reason.
    pub needs_same_qemu: BTreeSet<VmId>,
    /// The version of QEMU that runs each guest on this host.
    pub guest_qemus: BTreeMap<VmId, String>,
    pub supply: Supply,
}

/// The pool, as far as moves depend on it.
#[derive(Debug, Clone, Copy)]
pub struct Situation<'a> {
    pub now: Now<'a>,
    pub hosts: &'a BTreeMap<HostId, HostFacts>,
}

/// The memory that a host must have for a VM that moves there.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Room {
    /// Enough for all VMs that run there, and for the guests whose memory the host keeps at Level 3.
    ForAllVms,
    /// Enough free memory for this guest now. Only a person can choose this, by requesting a restart there. The person
    /// may know that the other VMs do not use all their memory, or may have to empty a host that is about to fail. A plan
    /// does not know that, and is often carried out while nobody watches.
    ForThisGuest,
}

/// How a VM gets to another host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Transfer {
    /// The other host has the guest's memory already.
    AtOnce,
    /// The guest keeps running while its memory is sent, and at Level 0 its disks.
    SendsMemory(MoveCost),
    /// The guest must shut down and start on the other host, because its memory can't be sent. Names the reason.
    Restart(MoveObstacle),
}

/// A reason why a VM can't move to a host, with the remedy.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MoveObstacle {
    #[error("its other host was left behind")]
    LeftBehind,
    #[error("{host} {stage}")]
    NotInService { host: String, stage: Stage },
    #[error(
        "{host} has no replica of its disks: create one first (ev vm-protect {vm} --level {level} --host {host} --wait)"
    )]
    NoReplica { host: String, vm: String, level: u8 },
    #[error("{host} does not have its newest disks: wait until they are copied (ev vm-sync {vm} --wait)")]
    OutOfDate { host: String, vm: String },
    #[error(
        "its Availability Manager on {host} is older than Evenkeel there: end the process ev-am --config …/{vm}/am.json \
         on that host. evd then starts the installed version, and the guest keeps running"
    )]
    OldManager { host: String, vm: VmId },
    #[error(
        "{host} needs its memory to take over the protected VMs of {partner}. Shut down another unprotected VM there, or allow it \
         with ev pool-set --memory-reserve off"
    )]
    Reserved { host: String, partner: String },
    #[error(transparent)]
    Unsuitable(#[from] Obstacle),
}

/// The hosts to which a VM could move away from the host `from`, the best one first.
#[must_use]
pub fn targets(now: Now<'_>, vm: &Vm, from: HostId) -> Vec<HostId> {
    let mut hosts: Vec<HostId> = match vm.level {
        Level::Unprotected => now.state.hosts_by_use().into_iter().map(|host| host.id).collect(),
        Level::Restart | Level::Component | Level::System => vm.hosts.iter().copied().collect(),
    };
    hosts.retain(|host| *host != from);
    hosts.sort_by_key(|host| !(now.online.contains(host) && now.state.takes_vms(*host)));
    hosts
}

/// The first of `hosts` that `check` accepts. If it accepts none, the answer is the reason against the first one, which
/// is the best. `None`: there are no hosts.
#[must_use]
pub fn first_accepted<T, E>(
    hosts: &[HostId],
    check: impl Fn(HostId) -> Result<T, E>,
) -> Option<Result<(HostId, T), E>> {
    let mut answers = hosts.iter().map(|host| check(*host).map(|found| (*host, found)));
    let best = answers.next()?;
    Some(best.or_else(|why| answers.find_map(Result::ok).ok_or(why)))
}

/// The command that brings a guest to `to`, which holds its memory. The pool refuses it for a guest that must shut down.
#[must_use]
pub fn switch(state: &PoolState, vm: &Vm, to: HostId) -> Command {
    if state.features >= FeatureLevel::CLOSED_SESSIONS && !vm.desired.is_off() {
        return Command::VmMove { id: vm.id, to };
    }
    let change = AuthorityChange::Continue { host: to };
    Command::VmAuthority { id: vm.id, if_generation: vm.authority.generation, change }
}

/// What the active host must do with the VM's session of checkpoints.
#[must_use]
pub fn goal(vm: &Vm) -> Goal {
    let leaves = vm.moving.is_some_and(|moving| moving.hands_over && vm.authority.active != Some(moving.to));
    if vm.authority.closing {
        Goal::Release
    } else if leaves && !vm.desired.is_off() {
        Goal::HandOver
    } else {
        Goal::Protect
    }
}

/// Decides how a running VM gets to the host `to`.
///
/// # Errors
/// The VM can't get there, not even by a restart.
pub fn transfer(situation: Situation<'_>, vm: &Vm, to: HostId, room: Room) -> Result<Transfer, MoveObstacle> {
    let state = situation.now.state;
    let target = state.members.get(&to).ok_or(MoveObstacle::LeftBehind)?;
    let host = || target.name.clone();
    if let Some(stage) = state.stage_of(to).filter(|_| !state.takes_vms(to)) {
        return Err(MoveObstacle::NotInService { host: host(), stage });
    }
    if vm.authority.memory == Some(to) && situation.now.online.contains(&to) {
        return Ok(Transfer::AtOnce);
    }
    let is_protected = vm.level != Level::Unprotected;
    if is_protected && !vm.hosts.contains(&to) {
        return Err(MoveObstacle::NoReplica { host: host(), vm: vm.name.clone(), level: vm.level.number() });
    }
    let at = |level| obstacles(&situation.question(vm, level, target), state).into_iter();
    if let Some(obstacle) = at(Level::Component).next() {
        return Err(obstacle.into());
    }
    if is_protected && !vm.authority.holds_all_good(to) {
        return Err(MoveObstacle::OutOfDate { host: host(), vm: vm.name.clone() });
    }
    let (of_sending, of_room): (Vec<Obstacle>, Vec<Obstacle>) =
        at(Level::System).partition(|obstacle| is_only_of_sending(obstacle, target));
    let is_accepted = |obstacle: &Obstacle| room == Room::ForThisGuest && matches!(obstacle, Obstacle::NoMemory { .. });
    if let Some(obstacle) = of_room.into_iter().find(|obstacle| !is_accepted(obstacle)) {
        return Err(obstacle.into());
    }
    if let Some(partner) = situation.reserved_for(vm, to).filter(|_| !is_protected && room == Room::ForAllVms) {
        return Err(MoveObstacle::Reserved { host: host(), partner: state.member_name(partner) });
    }
    let of_sending = of_sending.into_iter().next().map(MoveObstacle::from);
    let why = of_sending.or_else(|| situation.old_manager(vm, target)).or_else(|| situation.slow_link(vm, target));
    let mbit_per_s = situation.link_to(to).map(|speed| speed.mbit_per_s);
    Ok(why.map_or_else(|| Transfer::SendsMemory(MoveCost::of(vm, mbit_per_s)), Transfer::Restart))
}

impl<'a> Situation<'a> {
    fn question(&self, vm: &'a Vm, level: Level, partner: &'a Member) -> Question<'a> {
        let home = vm.authority.active.and_then(|home| self.hosts.get(&home));
        let there = self.hosts.get(&partner.id);
        Question {
            vm,
            level,
            partner,
            partner_alive: self.now.online.contains(&partner.id),
            partner_free_bytes: there.and_then(|there| there.free_bytes),
            partner_folders: there.map(|there| &there.folders),
            partner_memory_mib: there.and_then(|there| there.memory_mib),
            home_available_mib: home.and_then(|home| home.available_mib),
            partner_available_mib: there.and_then(|there| there.available_mib),
            guest_qemu: home.and_then(|home| home.guest_qemus.get(&vm.id)).map(String::as_str),
        }
    }

    /// The host whose protected VMs would not fit on `host` any more if this VM ran there.
    fn reserved_for(&self, vm: &Vm, host: HostId) -> Option<HostId> {
        let state = self.now.state;
        let memory_mib = self.hosts.get(&host)?.memory_mib.filter(|_| state.settings.memory_reserve)?;
        let newcomer = Newcomer { vm: vm.id, memory_mib: vm.config.memory_mib };
        reserve::lack(state, host, memory_mib, newcomer).map(|lack| lack.partner)
    }

    /// The last report of a silent host says nothing about its power now.
    #[must_use]
    pub fn supply_of(&self, host: HostId) -> Supply {
        self.hosts.get(&host).filter(|_| self.now.online.contains(&host)).map_or(Supply::Unknown, |facts| facts.supply)
    }

    /// The result of the link's test, if there was one.
    #[must_use]
    pub fn link_to(&self, host: HostId) -> Option<&'a LinkSpeed> {
        self.hosts.get(&host)?.link.as_ref()
    }

    fn slow_link(&self, vm: &Vm, target: &Member) -> Option<MoveObstacle> {
        let home = self.now.state.members.get(&vm.authority.active?)?;
        match link_verdict(home, target, self.link_to(target.id)?.clone()) {
            LinkVerdict::TooSlow(obstacle) => Some(obstacle.into()),
            LinkVerdict::Fast | LinkVerdict::Slow(_) => None,
        }
    }

    fn old_manager(&self, vm: &Vm, target: &Member) -> Option<MoveObstacle> {
        let installed = || Some(self.now.state.members.get(&vm.authority.active?)?.qemu_version.as_str());
        let is_other = self.question(vm, vm.level, target).guest_qemu.or_else(installed) != Some(&target.qemu_version);
        if is_other && self.hosts.get(&target.id).is_some_and(|facts| facts.needs_same_qemu.contains(&vm.id)) {
            return Some(MoveObstacle::OldManager { host: target.name.clone(), vm: vm.id });
        }
        // Every Availability Manager can send the memory of a guest at Level 3.
        if vm.level == Level::System {
            return None;
        }
        let is_old = |host: &HostId| self.hosts.get(host).is_some_and(|facts| facts.old_managers.contains(&vm.id));
        let host = vm.authority.active.into_iter().chain([target.id]).find(is_old)?;
        Some(MoveObstacle::OldManager { host: self.now.state.member_name(host), vm: vm.id })
    }
}

/// Whether an obstacle to Level 3 only keeps a guest's memory from being sent. The VM can still start on the other host.
fn is_only_of_sending(obstacle: &Obstacle, to: &Member) -> bool {
    match obstacle {
        Obstacle::OtherQemu { .. }
        | Obstacle::NoMemoryTracking { .. }
        | Obstacle::MemoryTrackingUntried(_)
        | Obstacle::ImmovableProcessorModel(_)
        | Obstacle::OtherMaker { .. }
        | Obstacle::ModelMissing { .. }
        | Obstacle::LinkTooSlow { .. } => true,
        Obstacle::NoMemoryFree { host, .. } => *host != to.name,
        Obstacle::NoMemory { .. }
        | Obstacle::TooLarge { .. }
        | Obstacle::PartnerDown(_)
        | Obstacle::PartnerIsHome(_)
        | Obstacle::NoRoom { .. }
        | Obstacle::StorageAway { .. }
        | Obstacle::MachineMissing { .. }
        | Obstacle::OtherAccelerator { .. }
        | Obstacle::HostProcessorModel(_)
        | Obstacle::ProcessorLacks { .. }
        | Obstacle::NetworkMissing { .. }
        | Obstacle::NoGoodReplica => false,
    }
}

#[cfg(test)]
mod tests;
