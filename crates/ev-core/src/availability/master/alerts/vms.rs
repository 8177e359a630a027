//! Alerts about what a VM lacks, and about the troubles that its Availability Managers report.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Wanted;
use crate::authority::Power;
use crate::availability::master::guests::Guests;
use crate::availability::master::placement::Placement;
use crate::availability::master::proposals::Proposals;
use crate::availability::master::view::View;
use crate::features::FeatureLevel;
use crate::ids::{HostId, VmId};
use crate::pool::{AlertKind, JobKind, Left, MemoryLack, PoolState, Stage};
use crate::report::{AmReport, EndCause, GuestState, Level3State, ReplicaState};
use crate::time::Instant;
use crate::troubles::About;
use crate::vm::{Desired, DiskConfig, Level, Vm};

/// Failures in a row from which on a guest's restarts are an alert.
const FAILURES_WORTH_AN_ALERT: u32 = 3;
/// A guest at level 3 whose memory no other host holds for so long is an alert; each start and takeover is followed by a shorter gap.
const WITHOUT_MEMORY: Duration = Duration::from_secs(10);
/// A host that is back in service has this time to bring its replicas up to date before its VMs are an alert.
const CATCH_UP_MS: u64 = 5 * 60 * 1000;

#[derive(Debug, Default)]
pub(super) struct Vms {
    /// Since when a guest at level 3 has run without a host that could go on from its memory.
    without_memory_since: BTreeMap<VmId, Instant>,
}

impl Vms {
    pub(super) fn add(&self, view: View<'_>, guests: &Guests, proposals: &Proposals, wanted: &mut Wanted) {
        let state = view.state;
        for vm in state.vms.values() {
            let lacking = self.lacking(view, vm);
            let lacking = lacking.filter(|kind| !is_of_maintenance(kind, vm, state, wanted.unix_ms));
            let lacking = lacking.filter(|kind| !is_first_copy(view, kind, vm));
            let causes = [
                failing(view, vm, guests.failures(vm.id)),
                proposals.refused_in_vain(vm.id, state),
                lacking,
                old_machine(vm, state),
            ];
            let alive = vm.hosts.iter().filter(|host| view.is_alive(**host));
            let reports = alive.filter_map(|host| view.reports.last(vm.id, *host));
            let drives = reports.flat_map(|(_, report)| unusable_drives(vm, report, state));
            for kind in causes.into_iter().flatten().chain(troubles(view, vm)).chain(drives) {
                wanted.add(&vm.name, kind);
            }
        }
    }

    /// The worst thing that a VM lacks.
    fn lacking(&self, view: View<'_>, vm: &Vm) -> Option<AlertKind> {
        left_behind(vm, view.state)
            .or_else(|| disks_out_of_reach(view, vm))
            .or_else(|| without_redundancy(vm, view.state))
            .or_else(|| self.without_memory(view, vm))
    }

    pub(super) fn note_lacking_memory(&mut self, view: View<'_>) {
        let lacks = |vm: &&Vm| {
            let report = vm.authority.active.and_then(|host| view.reports.last(vm.id, host));
            let starts = report
                .is_some_and(|(_, report)| matches!(report.guest, GuestState::Absent | GuestState::Starting { .. }));
            let runs = matches!(vm.authority.power, Power::On { .. }) && !starts;
            vm.level == Level::System && runs && vm.authority.memory.is_none()
        };
        let since = |id| self.without_memory_since.get(&id).copied().unwrap_or(view.now);
        self.without_memory_since = view.state.vms.values().filter(lacks).map(|vm| (vm.id, since(vm.id))).collect();
    }

    /// A guest at level 3 would be restarted, and not continue, if its host failed now.
    fn without_memory(&self, view: View<'_>, vm: &Vm) -> Option<AlertKind> {
        let since = self.without_memory_since.get(&vm.id)?;
        if view.now.since(*since) < WITHOUT_MEMORY {
            return None;
        }
        let active = vm.authority.active?;
        let level3 = view.reports.last(vm.id, active).and_then(|(_, report)| report.level3.as_ref());
        let standby = vm.authority.standby.map(|host| view.state.member_name(host)).unwrap_or_default();
        let lack = match level3.map(|report| &report.state) {
            Some(Level3State::Synchronising | Level3State::Joining | Level3State::Protected) => {
                MemoryLack::BeingSent(standby)
            }
            // Nothing is wrong: `ev vm-show` says so too.
            Some(Level3State::Queued { .. }) => return None,
            Some(Level3State::Simplex(why)) => MemoryLack::Off(why.clone()),
            Some(Level3State::Parting) | None => MemoryLack::Missing(standby),
        };
        Some(AlertKind::MemoryNotHeld { vm: vm.id, lack })
    }
}

/// Whether a VM lacks its protection only because a person has just asked for it. The job shows the progress.
fn is_first_copy(view: View<'_>, kind: &AlertKind, vm: &Vm) -> bool {
    let is_lack = matches!(
        kind,
        AlertKind::NoRedundancy { .. } | AlertKind::MemoryNotHeld { lack: MemoryLack::BeingSent(_), .. }
    );
    let copies =
        |kind: &JobKind| matches!(kind, JobKind::Protect { .. } | JobKind::ChangeDevice { .. } | JobKind::Move { .. });
    let works = |host: &HostId| {
        let report = view.reports.last(vm.id, *host).map(|(_, report)| report);
        let is_harmless = |trouble: &String| About::of(trouble) == About::Emulation;
        view.is_alive(*host) && report.is_some_and(|report| report.troubles.iter().all(is_harmless))
    };
    is_lack
        && !view.state.alerts.contains_key(&kind.key())
        && vm.hosts.iter().all(works)
        && view.state.open_jobs().any(|(_, job)| job.vm == Some(vm.id) && copies(&job.kind))
}

fn failing(view: View<'_>, vm: &Vm, times: u32) -> Option<AlertKind> {
    let active = vm.authority.active?;
    let (_, report) = view.reports.last(vm.id, active)?;
    let ended = matches!(report.guest, GuestState::Ended { .. });
    let why = match &report.guest {
        GuestState::Ended { cause: EndCause::Crashed(why) | EndCause::StartFailed(why), .. } => why.as_str(),
        GuestState::Ended { cause: EndCause::OutOfMemory, .. } => "its host has run out of memory",
        GuestState::Ended { .. }
        | GuestState::Absent
        | GuestState::Starting { .. }
        | GuestState::Running { .. }
        | GuestState::Paused { .. } => "the reason of the last time is in the events",
    };
    // The next attempt proves nothing until its guest runs.
    if times >= FAILURES_WORTH_AN_ALERT && matches!(report.guest, GuestState::Absent | GuestState::Starting { .. }) {
        let key = AlertKind::VmFailing { vm: vm.id, times, why: String::new() }.key();
        return view.state.alerts.get(&key)?.kind.clone();
    }
    let is_worth_it = times >= FAILURES_WORTH_AN_ALERT && ended;
    is_worth_it.then(|| AlertKind::VmFailing { vm: vm.id, times, why: why.to_owned() })
}

/// A guest that is to run can't, because those who have the newest state of its disks are away.
fn disks_out_of_reach(view: View<'_>, vm: &Vm) -> Option<AlertKind> {
    let dead = |host: HostId| !view.is_alive(host);
    let wished = matches!(vm.desired, Desired::Running | Desired::Reboot | Desired::ForceReboot);
    let holders: Vec<HostId> = vm.hosts.iter().copied().filter(|host| view.has_newest_disks(vm, *host)).collect();
    let is_stuck = wished && vm.level != Level::Unprotected && holders.iter().all(|host| dead(*host));
    let names = || holders.iter().map(|host| view.state.member_name(*host)).collect();
    is_stuck.then(|| AlertKind::DisksOutOfReach { vm: vm.id, hosts: names() })
}

/// Each with the name of its host, which the text calls "this host".
fn troubles(view: View<'_>, vm: &Vm) -> Vec<AlertKind> {
    let mut troubles = Vec::new();
    for host in &vm.hosts {
        let Some((_, report)) = view.reports.last(vm.id, *host) else { continue };
        for trouble in report.troubles.iter().cloned().chain(unused_replicas(vm, report)) {
            let (number, host) = (troubles.len(), view.state.member_name(*host));
            troubles.push(AlertKind::VmTrouble { vm: vm.id, number, host, trouble });
        }
    }
    troubles
}

/// Whether a VM is less protected than it should be only because a host of it is out of service, or has just come back.
fn is_of_maintenance(kind: &AlertKind, vm: &Vm, state: &PoolState, unix_ms: u64) -> bool {
    let is_known = |host: &HostId| {
        state.maintenance.get(host).is_some_and(|known| match known.stage {
            Stage::Leaving => false,
            Stage::Out => true,
            Stage::Returning => unix_ms < known.since_unix_ms.saturating_add(CATCH_UP_MS),
        })
    };
    let is_lack = matches!(kind, AlertKind::NoRedundancy { .. } | AlertKind::MemoryNotHeld { .. });
    is_lack && vm.hosts.iter().any(is_known)
}

fn old_machine(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    let ends_with =
        crate::qemu_versions::machine_ends_with(state, vm).filter(|_| state.features >= FeatureLevel::MACHINE_TYPES)?;
    Some(AlertKind::MachineTypeOld { vm: vm.id, machine: vm.config.machine.clone(), ends_with })
}

/// Why the active host can't open its replicas. The VM still has a standby then, so no other alert says that it lacks redundancy.
fn unused_replicas(vm: &Vm, report: &AmReport) -> Vec<String> {
    let is_told =
        report.troubles.iter().any(|trouble| matches!(About::of(trouble), About::OwnStorage | About::OwnReplica));
    if is_told || vm.authority.standby.is_none() || vm.authority.holds_all_good(report.host) {
        return Vec::new();
    }
    let why = |(place, disk): (usize, &DiskConfig)| {
        let failed = report.disks.iter().find(|told| told.disk == disk.id && told.local == ReplicaState::Failed)?;
        Some(format!("disk {place}: this host's replica is not used: {}", failed.trouble.as_ref()?))
    };
    vm.config.all_disks().filter_map(why).collect()
}

/// The files and devices of a person that a host can't open. A drive that fails while it is open has an alert of its own.
fn unusable_drives(vm: &Vm, report: &AmReport, state: &PoolState) -> Vec<AlertKind> {
    let fails = report.troubles.iter().any(|trouble| About::of(trouble) == About::OwnStorage);
    if fails || state.features < FeatureLevel::KNOWN_DRIVES {
        return Vec::new();
    }
    let alert = |(index, disk): (usize, &DiskConfig)| {
        let (host, _) = disk.given().find(|(host, _)| *host == report.host)?;
        let told = report.disks.iter().find(|told| told.disk == disk.id && told.local == ReplicaState::Failed)?;
        let (why, host_name) = (told.trouble.clone().filter(|_| told.missing_room.is_none())?, state.member_name(host));
        Some(AlertKind::DriveUnusable { vm: vm.id, disk: disk.id, index, host, host_name, why })
    };
    vm.config.all_disks().filter_map(alert).collect()
}

/// What became of a VM when a host of it was left behind.
fn left_behind(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    let away: Vec<HostId> = state.left_behind_of(vm).collect();
    if away.is_empty() {
        return None;
    }
    let mut remaining = vm.hosts.iter().filter(|host| !away.contains(host)).peekable();
    let left = if remaining.peek().is_none() {
        Left::Nothing
    } else if remaining.all(|host| !vm.authority.holds_all_good(*host)) {
        Left::OlderState
    } else {
        Left::NewestState
    };
    let hosts = away.iter().map(|host| state.member_name(*host)).collect();
    Some(AlertKind::HostsLeftBehind { vm: vm.id, hosts, left })
}

/// A protected VM could not survive the loss of a host now.
fn without_redundancy(vm: &Vm, state: &PoolState) -> Option<AlertKind> {
    if vm.level == Level::Unprotected || vm.authority.standby.is_some() {
        return None;
    }
    let runs = matches!(vm.authority.power, Power::On { .. });
    let lacking = vm.hosts.iter().filter(|host| !vm.authority.holds_all_good(**host));
    let hosts = lacking.map(|host| state.member_name(*host)).collect();
    Some(AlertKind::NoRedundancy { vm: vm.id, hosts, runs })
}
