//! Decides when a host that leaves service may give up its replicas: when the other hosts have shown that they run their guests.
//!
//! The pool state alone does not show that. It names a host that has just died, and one whose QEMU is about to fail.

use std::collections::BTreeMap;
use std::time::Duration;

use super::placement::Placement;
use super::view::View;
use crate::authority::Power;
use crate::ids::{HostId, VmId};
use crate::pool::{Command, Maintenance, MaintenanceChange, Stage, needs_host};
use crate::report::{EndCause, GuestState};
use crate::time::Instant;
use crate::vm::Vm;

/// A guest that does not run after this time keeps the leaving host in service.
const SHOWN_MAX: Duration = Duration::from_secs(120);
/// The last writes of a guest that was shut down at Level 3 reach the other host within this time, if they can.
const LAST_WRITES_MAX: Duration = Duration::from_secs(20);
/// A host that is switched off waits for this time, in milliseconds, because the same power failure may switch off the other one.
/// Then the guests shut down while both hosts are in sync, and either host can start them.
const POWER_FAILURE_MS: u64 = 20_000;

/// Whether a leaving host must still wait for a VM.
enum Carrying {
    /// There is nothing left to wait for.
    Shown,
    NotYet,
    /// The guest has ended, and its last writes can still reach the other host.
    LastWrites,
    /// Why not.
    Failed(String),
}

#[derive(Debug, Default)]
pub(super) struct Leaving {
    /// Since when no VM has needed each host that leaves service.
    empty_since: BTreeMap<HostId, Instant>,
    /// Since when the VMs are off that were shut down for a host.
    off_since: BTreeMap<VmId, Instant>,
}

impl Leaving {
    /// Proposed until the state has it.
    pub(super) fn settle(&mut self, view: View<'_>, unix_ms: u64, out: &mut Vec<Command>) {
        let state = view.state;
        let is_empty = |(host, known): &(&HostId, &Maintenance)| {
            let is_needed = state.vms.values().any(|vm| needs_host(vm, **host));
            known.stage == Stage::Leaving && !is_needed && !awaits_power_failure(known, unix_ms)
        };
        let since = |host: &HostId| self.empty_since.get(host).copied().unwrap_or(view.now);
        self.empty_since = state.maintenance.iter().filter(is_empty).map(|(host, _)| (*host, since(host))).collect();
        let is_held = |vm: &&Vm| vm.authority.power == Power::Off && state.shut_down_for(vm.id).is_some();
        let since = |vm: &Vm| self.off_since.get(&vm.id).copied().unwrap_or(view.now);
        self.off_since = state.vms.values().filter(is_held).map(|vm| (vm.id, since(vm))).collect();
        for (host, known) in &state.maintenance {
            let change = self.next_step(view, unix_ms, (*host, known));
            out.extend(change.map(|change| Command::Maintenance { host: *host, change }));
        }
    }

    fn next_step(
        &self,
        view: View<'_>,
        unix_ms: u64,
        (host, known): (HostId, &Maintenance),
    ) -> Option<MaintenanceChange> {
        let empty_since = *self.empty_since.get(&host)?;
        let insists = known.how.force || known.how.system_stops;
        let is_late = known.how.until.is_some_and(|until| unix_ms >= until.guests_unix_ms);
        let (mut guests, mut waits) = (BTreeMap::new(), false);
        for (vm, since) in view.state.not_carried(host) {
            match self.carrying(view, vm, empty_since) {
                Carrying::Failed(why) if !insists => {
                    return Some(MaintenanceChange::End { stay: false, why: Some(why) });
                }
                Carrying::NotYet => waits |= !is_late,
                Carrying::LastWrites => {
                    waits |= known.how.until.is_none_or(|until| unix_ms < until.last_writes_unix_ms());
                }
                Carrying::Shown | Carrying::Failed(_) => {}
            }
            guests.insert(vm.id, since);
        }
        (!waits && !guests.is_empty()).then_some(MaintenanceChange::Carried { guests })
    }

    /// Only a report that came after `empty_since` counts.
    fn carrying(&self, view: View<'_>, vm: &Vm, empty_since: Instant) -> Carrying {
        if vm.authority.power == Power::Off {
            let works = |host: &HostId| view.is_heard(*host) && view.state.stage_of(*host) != Some(Stage::Out);
            let is_recent = self.off_since.get(&vm.id).is_some_and(|since| view.now.since(*since) < LAST_WRITES_MAX);
            let may_get_in_sync = vm.hosts.iter().all(works) && is_recent;
            return if may_get_in_sync { Carrying::LastWrites } else { Carrying::Shown };
        }
        let Some(active) = vm.authority.active else { return Carrying::NotYet };
        let report = view.reports.last(vm.id, active).filter(|(at, _)| *at > empty_since).map(|(_, report)| report);
        let (name, host) = (&vm.name, view.state.member_name(active));
        match report.map(|report| &report.guest) {
            Some(GuestState::Ended { since, cause: EndCause::StartFailed(why), .. })
                if vm.authority.power == (Power::On { since: *since }) =>
            {
                Carrying::Failed(format!("{name} can't start on {host}: {why}"))
            }
            Some(_) if view.runs(vm) && view.has_newest_disks(vm, active) => Carrying::Shown,
            Some(_) | None if view.now.since(empty_since) < SHOWN_MAX => Carrying::NotYet,
            Some(_) | None => {
                Carrying::Failed(format!("{host} has not reported that it runs {name}: see ev vm-show {name}"))
            }
        }
    }
}

fn awaits_power_failure(known: &Maintenance, unix_ms: u64) -> bool {
    let has_time = known.how.until.is_none_or(|until| unix_ms < until.moves_unix_ms);
    known.ends_for_good() && has_time && unix_ms.abs_diff(known.since_unix_ms) < POWER_FAILURE_MS
}
