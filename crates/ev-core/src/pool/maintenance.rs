//! Hosts that leave the pool's service: for maintenance, for a reboot, or because they are switched off.
//!
//! ```text
//!  in service ──Begin──► leaving ──Gone──► out of service ──End──► returning ──Back──► in service
//!                           └──────── End: stopped by a person or an obstacle ──►┘
//! ```
//!
//! - *leaving*: the host gets no new VMs. The pool master has its VMs moved or shut down (`crate::maintenance`). The host keeps
//!   its replicas in use until the other hosts have shown that they run their guests.
//! - *out of service*: no VM runs there, and none waits for its replicas. The machine can be switched off.
//! - *returning*: its replicas are brought up to date. VMs that were shut down for it start again, and those that were moved away go back.

use std::collections::BTreeMap;

use derive_more::Display;
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::author::Author;
use super::authority::without_replicas_on;
use super::command::Outcome;
use super::jobs::{JobEnd, JobKind};
use super::refusal::Refusal;
use super::state::PoolState;
use crate::authority::{AuthorityChange, Power};
use crate::features::FeatureLevel;
use crate::ids::{Generation, HostId, VmId};
use crate::vm::{Desired, Level, Vm};

/// A host that is not in service.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Maintenance {
    pub stage: Stage,
    /// When this stage began, in milliseconds since 1970.
    pub since_unix_ms: u64,
    pub how: Leaving,
    /// The boot of the host that this is about. After another boot, a host that was to reboot returns.
    pub boot: Uuid,
    /// The job that shows how far the host is. Jobs that move its VMs have higher numbers.
    pub job: u64,
    /// How each VM leaves this host. When the host returns, this map lists only the VMs that must still move back or start again.
    pub vms: BTreeMap<VmId, Exit>,
    /// The VMs of [`PoolState::not_carried`] for which the host waits no longer.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub carried: BTreeMap<VmId, Generation>,
}

/// See the diagram of this module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Stage {
    #[display("is leaving")]
    Leaving,
    #[display("is out of service")]
    Out,
    #[display("is coming back and not in sync yet")]
    Returning,
}

/// What a host leaves for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, Display)]
#[serde(rename_all = "kebab-case")]
pub enum Purpose {
    /// The host stays out of service until a person ends the maintenance.
    #[display("for maintenance")]
    Maintenance,
    #[display("for a reboot")]
    Reboot,
    #[display("to be switched off")]
    PowerOff,
}

/// How a host leaves.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Leaving {
    pub purpose: Purpose,
    /// VMs that can't be moved are shut down. Otherwise the host stays because of them.
    pub force: bool,
    /// VMs that were moved away stay where they are when the host is back.
    pub stay: bool,
    /// The host's own system is shutting down. So nothing can keep the host, and nobody has to reboot it.
    pub system_stops: bool,
    /// There is no time left to wait for another host that will soon be back.
    pub at_once: bool,
    /// `None`: there is time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub until: Option<Until>,
}

/// Until when a host must be empty, in milliseconds since 1970.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Until {
    /// VMs that have not moved by then are shut down.
    pub moves_unix_ms: u64,
    /// Guests that have not ended by then are ended by force.
    pub guests_unix_ms: u64,
}

impl Until {
    /// The time limits for a host that must be empty after the given number of seconds.
    #[must_use]
    pub fn within(unix_ms: u64, seconds: u64) -> Self {
        let keep = |kept: u64| unix_ms.saturating_add((seconds - kept).saturating_mul(1_000));
        Self { moves_unix_ms: keep((seconds / 2).min(180)), guests_unix_ms: keep((seconds / 6).min(30)) }
    }

    /// Until when hosts wait for the last writes of a guest that was ended. A third of the time after the guests' limit is left then.
    #[must_use]
    pub fn last_writes_unix_ms(self) -> u64 {
        // [`Self::within`] leaves half as much time after the guests' limit as between the two limits, but at most 30 s.
        let left_ms = (self.guests_unix_ms.saturating_sub(self.moves_unix_ms) / 2).min(30_000);
        self.guests_unix_ms.saturating_add(left_ms * 2 / 3)
    }
}

/// How a VM leaves its host.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Exit {
    /// The VM moves to another host, and moves back when its own host is back.
    Moves { to: HostId },
    /// Its guest shuts down here, and starts there. To go back would be another restart, so it stays there.
    Restarts { to: HostId },
    /// The VM shuts down. It starts again when its host is back, or when another one of its hosts can run it.
    ShutsDown,
}

/// A change of a host's stage, or of the way in which its VMs leave.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum MaintenanceChange {
    Begin {
        how: Leaving,
        boot: Uuid,
        vms: BTreeMap<VmId, Exit>,
    },
    /// A VM leaves in another way than was planned.
    Leave {
        vm: VmId,
        exit: Exit,
    },
    /// Has the guest of a VM that does not move shut down, or ends it by force.
    EndGuest {
        vm: VmId,
        by_force: bool,
    },
    /// The host waits no longer for these VMs of [`PoolState::not_carried`].
    Carried {
        guests: BTreeMap<VmId, Generation>,
    },
    /// The host's Availability Managers have ended.
    Gone,
    /// `why`: the obstacle that keeps the host.
    End {
        stay: bool,
        why: Option<String>,
    },
    /// The VM no longer has to move back or start again.
    Settled {
        vm: VmId,
    },
    Back,
}

impl MaintenanceChange {
    /// The feature level that a member needs to apply this change.
    pub(super) fn needs(&self) -> FeatureLevel {
        if matches!(self, Self::Carried { .. }) { FeatureLevel::CARRIED_VMS } else { FeatureLevel::FLOOR }
    }
}

/// Whether a running VM would end or wait if this host went away.
#[must_use]
pub fn needs_host(vm: &Vm, host: HostId) -> bool {
    vm.authority.power != Power::Off && (vm.authority.active == Some(host) || vm.authority.has_last_good(host))
}

impl PoolState {
    /// The stage of a host that is not in service.
    #[must_use]
    pub fn stage_of(&self, host: HostId) -> Option<Stage> {
        self.maintenance.get(&host).map(|maintenance| maintenance.stage)
    }

    /// The host that a VM was shut down for. The VM starts again when that host is back.
    #[must_use]
    pub fn shut_down_for(&self, vm: VmId) -> Option<HostId> {
        let mut all = self.maintenance.iter();
        all.find(|(_, known)| known.vms.get(&vm) == Some(&Exit::ShutsDown)).map(|(host, _)| *host)
    }

    /// Whether a host gets VMs and replicas that it does not have yet.
    #[must_use]
    pub fn takes_vms(&self, host: HostId) -> bool {
        match self.stage_of(host) {
            None | Some(Stage::Returning) => true,
            Some(Stage::Leaving | Stage::Out) => false,
        }
    }

    pub(super) fn check_takes_vms(&self, host: HostId) -> Result<(), Refusal> {
        if self.takes_vms(host) { Ok(()) } else { Err(Refusal::HostAway(self.member_name(host))) }
    }

    /// Nothing counts on a host that is out of service. A proposal for it can come late.
    pub(super) fn check_relied_on(&self, change: &AuthorityChange) -> Result<(), Refusal> {
        let host = match change {
            AuthorityChange::Start { host, .. }
            | AuthorityChange::Continue { host }
            | AuthorityChange::HandOver { host }
            | AuthorityChange::MemoryHeld { host }
            | AuthorityChange::ReplicaGood { host, .. } => *host,
            AuthorityChange::Ended { .. }
            | AuthorityChange::Revert { .. }
            | AuthorityChange::MemoryReleased
            | AuthorityChange::StandbyBehind { .. }
            | AuthorityChange::ReplicaLost { .. }
            | AuthorityChange::StandbyLost { .. } => return Ok(()),
        };
        if self.stage_of(host) == Some(Stage::Out) { Err(Refusal::HostAway(self.member_name(host))) } else { Ok(()) }
    }

    /// Whether a host has the newest disks of all protected VMs that run.
    #[must_use]
    pub fn is_in_sync(&self, host: HostId) -> bool {
        let mut running =
            self.vms_on(host).filter(|vm| vm.level != Level::Unprotected && vm.authority.power != Power::Off);
        running.all(|vm| vm.authority.holds_all_good(host))
    }

    /// Whether no VM needs a leaving host any more, and no job restores disks there. Hosts whose systems end together go together: until all their
    /// VMs have ended, the pool needs the votes of each.
    #[must_use]
    pub fn can_go(&self, host: HostId) -> bool {
        let Some(own) = self.maintenance.get(&host).filter(|own| own.stage == Stage::Leaving) else { return false };
        let is_needed = |host: HostId| self.vms.values().any(|vm| needs_host(vm, host));
        let mut with_it = self.maintenance.iter().filter(|(_, other)| own.ends_for_good() && other.ends_for_good());
        let is_free = !is_needed(host) && self.not_carried(host).next().is_none();
        is_free && !with_it.any(|(other, _)| is_needed(*other)) && self.restoring_job(host).is_none()
    }

    /// The VMs for which a leaving host still waits, each with the record of its guest's start:
    /// - guests that no other host has shown to run. They count if this host could take them over, or if it is switched off,
    ///   because the other host may be the next one;
    /// - VMs that were shut down for a host, and whose last writes are on one host only. These have [`Generation::NONE`].
    pub fn not_carried(&self, host: HostId) -> impl Iterator<Item = (&Vm, Generation)> {
        // Members of earlier releases wait for no such proof.
        let own = self.maintenance.get(&host).filter(|_| self.features >= FeatureLevel::CARRIED_VMS);
        self.vms_on(host).filter_map(move |vm| {
            let is_in_sync = || vm.hosts.iter().all(|host| vm.authority.holds_all_good(*host));
            let since = match vm.authority.power {
                Power::On { since } if vm.authority.holds_all_good(host) || own?.ends_for_good() => since,
                Power::Off if self.shut_down_for(vm.id).is_some() && !is_in_sync() => Generation::NONE,
                Power::On { .. } | Power::Off => return None,
            };
            (own?.carried.get(&vm.id) != Some(&since)).then_some((vm, since))
        })
    }

    /// Whether a host runs no Availability Managers, so that no VM waits for them when the host goes down.
    #[must_use]
    pub fn is_at_rest(&self, host: HostId) -> bool {
        self.stage_of(host) == Some(Stage::Out) || self.can_go(host)
    }

    pub(super) fn change_maintenance(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        host: HostId,
        change: MaintenanceChange,
    ) -> Result<Outcome, Refusal> {
        if !self.hosts().any(|member| member.id == host) {
            return Err(Refusal::NoSuchMember);
        }
        match change {
            MaintenanceChange::Begin { how, boot, vms } => self.begin_maintenance(unix_ms, by, host, (how, boot, vms)),
            MaintenanceChange::Carried { guests } => {
                if let Some(known) = self.maintenance.get_mut(&host).filter(|known| known.stage == Stage::Leaving) {
                    known.carried.extend(guests);
                }
                Ok(Outcome::Done)
            }
            MaintenanceChange::Gone => self.host_gone(unix_ms, host),
            MaintenanceChange::End { stay, why } => self.end_maintenance(unix_ms, host, stay, why),
            MaintenanceChange::Leave { vm, exit } => {
                if let Some(known) = self.maintenance.get_mut(&host).filter(|known| known.stage == Stage::Leaving) {
                    known.vms.insert(vm, exit);
                }
                Ok(Outcome::Done)
            }
            MaintenanceChange::EndGuest { vm, by_force } => Ok(self.end_guest(host, vm, by_force)),
            MaintenanceChange::Settled { vm } => {
                if let Some(known) = self.maintenance.get_mut(&host) {
                    known.vms.remove(&vm);
                }
                Ok(Outcome::Done)
            }
            MaintenanceChange::Back => match self.stage_of(host) {
                Some(Stage::Returning) => {
                    self.maintenance.remove(&host);
                    Ok(Outcome::Done)
                }
                None | Some(Stage::Leaving | Stage::Out) => Err(Refusal::OtherStage(self.member_name(host))),
            },
        }
    }

    fn begin_maintenance(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        host: HostId,
        (how, boot, vms): (Leaving, Uuid, BTreeMap<VmId, Exit>),
    ) -> Result<Outcome, Refusal> {
        self.check_turn(host, how)?;
        self.note_leaving(host, by);
        if let Some(known) = self.maintenance.get_mut(&host).filter(|known| known.stage != Stage::Returning) {
            // Whoever wants the host out of service does not want it back because its system was rebooted meanwhile.
            let lasts = how.system_stops && known.how.purpose == Purpose::Maintenance;
            known.how = Leaving { purpose: if lasts { Purpose::Maintenance } else { how.purpose }, ..how };
            known.vms.extend(vms);
            // Otherwise a host that was restarted during its maintenance would return to service instead of rebooting.
            known.boot = boot;
            return Ok(Outcome::Job(known.job));
        }
        let job = self.begin_own_job(unix_ms, by, JobKind::LeaveService { host }, self.member_name(host));
        let stage = Stage::Leaving;
        // VMs that were still to go back to it are not forgotten.
        let mut all = self.maintenance.remove(&host).map(|before| before.vms).unwrap_or_default();
        all.extend(vms);
        let carried = BTreeMap::new();
        self.maintenance.insert(host, Maintenance { stage, since_unix_ms: unix_ms, how, boot, job, vms: all, carried });
        Ok(Outcome::Job(job))
    }

    /// One host leaves at a time, because its VMs need the others.
    fn check_turn(&self, host: HostId, how: Leaving) -> Result<(), Refusal> {
        let insists = how.force || how.system_stops;
        let mut others = self.maintenance.iter().filter(|(other, _)| **other != host && !how.at_once);
        let blocks = others.find(|(other, known)| match known.stage {
            Stage::Returning => !self.is_in_sync(**other),
            // With `insists`, wait only for a host that reboots, because it will soon be back. The return time of other hosts is unknown.
            Stage::Leaving | Stage::Out => !insists || known.how.purpose == Purpose::Reboot,
        });
        match blocks {
            Some((other, known)) => Err(Refusal::OtherHostAway { host: self.member_name(*other), stage: known.stage }),
            None => Ok(()),
        }
    }

    fn host_gone(&mut self, unix_ms: u64, host: HostId) -> Result<Outcome, Refusal> {
        if !self.can_go(host) {
            return Err(Refusal::OtherStage(self.member_name(host)));
        }
        // No guest waits for a replica that is about to go. VMs that are off keep both replicas, so that either host can start them.
        for vm in self.vms.values_mut().filter(|vm| vm.authority.power != Power::Off && vm.hosts.contains(&host)) {
            if self.features >= FeatureLevel::CARRIED_VMS {
                // Only the active host asks for a record without them. If it is dead, they may be all that is left.
                vm.host_out = Some(host);
            } else if let Some(record) = without_replicas_on(vm, host) {
                vm.authority = record;
            }
        }
        let text = format!("no VM needs {} now: it can be switched off", self.member_name(host));
        let Some(known) = self.maintenance.get_mut(&host) else { return Ok(Outcome::Done) };
        (known.stage, known.since_unix_ms) = (Stage::Out, unix_ms);
        let job = known.job;
        Ok(self.end_job(job, JobEnd { unix_ms, is_done: true, text, replaced_by: None }))
    }

    fn end_maintenance(
        &mut self,
        unix_ms: u64,
        host: HostId,
        stay: bool,
        why: Option<String>,
    ) -> Result<Outcome, Refusal> {
        let name = self.member_name(host);
        let known = self.maintenance.get_mut(&host).filter(|known| stay || known.stage != Stage::Returning);
        let Some(known) = known else { return Err(Refusal::HostInService(name)) };
        let stay = stay || known.how.stay;
        let vms = std::mem::take(&mut known.vms);
        let goes_back = |exit: &Exit| matches!(exit, Exit::Moves { .. }) && !stay;
        known.vms = vms.iter().filter(|(_, exit)| goes_back(exit)).map(|(vm, exit)| (*vm, *exit)).collect();
        let (before, job) = (known.stage, known.job);
        if before != Stage::Returning {
            (known.stage, known.since_unix_ms) = (Stage::Returning, unix_ms);
        }
        self.resume_without_maintenance(host, &vms);
        if before == Stage::Leaving {
            let text = why.unwrap_or_else(|| format!("somebody has put {name} back into service"));
            self.end_job(job, JobEnd { unix_ms, is_done: false, text, replaced_by: None });
        }
        Ok(Outcome::Done)
    }

    /// The host is no longer out of service, so the VMs that were shut down for it are to run again.
    fn resume_without_maintenance(&mut self, host: HostId, vms: &BTreeMap<VmId, Exit>) {
        self.forget_hold(host);
        vms.iter().filter(|(_, exit)| **exit == Exit::ShutsDown).for_each(|(vm, _)| self.start_again(*vm));
        let deleted = self.deleted.values_mut().map(|deleted| &mut deleted.vm);
        for vm in self.vms.values_mut().chain(deleted) {
            vm.host_out.take_if(|out| *out == host);
        }
    }

    /// A host has left the pool, so no VM waits for its return.
    pub(super) fn forget_maintenance(&mut self, host: HostId) {
        // All members must get the same state, and those of earlier releases start no VM here.
        if let Some(known) = self.maintenance.remove(&host).filter(|_| self.features >= FeatureLevel::CARRIED_VMS) {
            self.resume_without_maintenance(host, &known.vms);
        }
    }

    /// A VM that was shut down for its host is to run again.
    fn start_again(&mut self, id: VmId) {
        let Some(vm) = self.vms.get_mut(&id) else { return };
        if vm.desired.is_off() {
            // A guest that is still shutting down has to end first.
            vm.desired = if vm.authority.power == Power::Off { Desired::Running } else { Desired::Reboot };
        }
    }

    /// What is asked of the guest of a VM that does not move. `None`: nothing, since the VM has left, or moves.
    pub(super) fn asked_at_end(&self, host: HostId, id: VmId, by_force: bool) -> Option<Desired> {
        self.vms.get(&id).filter(|vm| needs_host(vm, host))?;
        // The step can arrive after the maintenance has ended. Nothing would start the VM again. Earlier releases take it all the same.
        if self.takes_vms(host) && self.features >= FeatureLevel::CARRIED_VMS {
            return None;
        }
        match (self.maintenance.get(&host)?.vms.get(&id), by_force) {
            (Some(Exit::Moves { .. }), _) => None,
            (Some(Exit::Restarts { .. }), false) => Some(Desired::Reboot),
            (Some(Exit::Restarts { .. }), true) => Some(Desired::ForceReboot),
            (Some(Exit::ShutsDown) | None, false) => Some(Desired::Shutdown),
            (Some(Exit::ShutsDown) | None, true) => Some(Desired::ForceOff),
        }
    }

    fn end_guest(&mut self, host: HostId, id: VmId, by_force: bool) -> Outcome {
        if let Some(desired) = self.asked_at_end(host, id, by_force)
            && let Some(vm) = self.vms.get_mut(&id)
        {
            vm.desired = desired;
        }
        Outcome::Done
    }

    /// A person has decided about a VM. So it is not started or moved back later because of a host's maintenance.
    pub(super) fn forget_exit(&mut self, id: VmId, desired: Desired) {
        let is_off = desired.is_off();
        for known in self.maintenance.values_mut() {
            known.vms.retain(|vm, exit| *vm != id || !(is_off || *exit == Exit::ShutsDown));
        }
    }

    pub(super) fn set_home(&mut self, id: VmId, home: Option<HostId>) -> Outcome {
        match home {
            Some(home) => self.homes.insert(id, home),
            None => self.homes.remove(&id),
        };
        Outcome::Done
    }

    /// A person has moved a VM. So it is not moved again because of a host's maintenance.
    pub(super) fn keep_chosen_host(&mut self, id: VmId) {
        self.homes.remove(&id);
        if let Some(upgrade) = &mut self.upgrade {
            upgrade.homes.remove(&id);
        }
        // If the guest is being shut down because its host is leaving, the VM must start again later.
        let stays_on = self.vms.get(&id).is_some_and(|vm| !vm.desired.is_off());
        if stays_on {
            for known in self.maintenance.values_mut() {
                known.vms.remove(&id);
            }
        }
    }

    /// The pool has no other hosts any more that the maintenance of one would be coordinated with.
    pub(super) fn end_all_maintenance(&mut self) {
        for (host, known) in std::mem::take(&mut self.maintenance) {
            self.resume_without_maintenance(host, &known.vms);
        }
    }
}

impl Maintenance {
    /// Its system ends, and does not come back by itself.
    pub(crate) fn ends_for_good(&self) -> bool {
        self.stage == Stage::Leaving && self.how.system_stops && self.how.purpose == Purpose::PowerOff
    }
}
