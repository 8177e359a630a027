//! Alerts about what the hosts have tried: their paths, ports, firewalls and drives, and their copies of snapshots.

use std::collections::{BTreeMap, BTreeSet};

use super::Wanted;
use crate::authority::Power;
use crate::availability::master::hosts::Path;
use crate::availability::master::reports::REPORT_FRESH;
use crate::availability::master::view::View;
use crate::features::FeatureLevel;
use crate::ids::HostId;
use crate::pool::{AlertKind, Member};
use crate::troubles::{About, DoubtfulDrive, Firewall, ManagedUplink, PathFault};
use crate::vm::Vm;

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    let is_alive = |host: HostId| view.is_alive(host) && !state.is_at_rest(host);
    alerts_of_paths(view, wanted);
    alerts_of_drives(view, wanted);
    // The host can look dead, because both machines take its addresses from each other.
    let is_doubled = |host: &&Member| {
        view.findings.troubles().iter().any(|(other, found)| is_alive(*other) && found.doubled.contains(&host.id))
    };
    for host in state.hosts().filter(is_doubled) {
        wanted.add(&host.name, AlertKind::HostRunsTwice { host: host.id });
    }
    for host in state.hosts() {
        // A host that is away raises no new alert. But its absence cures nothing.
        let mut found = Wanted { unix_ms: wanted.unix_ms, alerts: BTreeMap::new() };
        alerts_of_own_trials(view, host, &mut found);
        wanted.keep(found.alerts.iter().filter(|(key, _)| is_alive(host.id) || state.alerts.contains_key(*key)));
    }
    for host in state.hosts().filter(|host| is_alive(host.id)) {
        let reports = |vm: &Vm, on: HostId, about: About| {
            let report = view.reports.last(vm.id, on).filter(|(at, _)| view.now.since(*at) < REPORT_FRESH);
            report.is_some_and(|(_, report)| report.troubles.iter().any(|trouble| About::of(trouble) == about))
        };
        if state.vms_on(host.id).any(|vm| reports(vm, host.id, About::Emulation)) {
            wanted.add(&host.name, AlertKind::GuestsEmulated { host: host.id });
        }
        // The active host connects. Both Availability Managers work, because both report.
        let blocked = state.vms_on(host.id).filter_map(|vm| {
            let active = vm.authority.active.filter(|active| *active != host.id && is_alive(*active))?;
            let is_blocked = [active, host.id].into_iter().all(|on| reports(vm, on, About::Link));
            (is_blocked && vm.authority.power != Power::Off).then_some((vm.number, active))
        });
        if let Some((number, from)) = blocked.min() {
            let (from, port) = (state.member_name(from), host.link_port_base.saturating_add(number));
            wanted.add(&host.name, AlertKind::LinkPortsBlocked { host: host.id, from, port });
        }
    }
}

/// An alert ends only when its drive is good, replaced or gone. A silent host or drive proves none of these.
fn alerts_of_drives(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    if state.features_at(wanted.unix_ms) < FeatureLevel::DRIVE_ALERTS {
        return;
    }
    for host in state.hosts() {
        let drives = view.findings.troubles().get(&host.id).and_then(|troubles| troubles.drives.as_ref());
        wanted.keep(state.alerts_where(|kind| {
            let AlertKind::DriveUnhealthy { host: of, device, serial, .. } = kind else { return false };
            let is_same =
                |drive: &DoubtfulDrive| drive.device == *device && (drive.serial.is_none() || drive.serial == *serial);
            *of == host.id && drives.is_none_or(|drives| drives.iter().any(is_same))
        }));
        for DoubtfulDrive { device, serial, fault, urgent } in drives.into_iter().flatten().cloned() {
            if let Some(why) = fault {
                wanted.add(&host.name, AlertKind::DriveUnhealthy { host: host.id, device, serial, why, urgent });
            }
        }
    }
}

fn alerts_of_own_trials(view: View<'_>, host: &Member, wanted: &mut Wanted) {
    if host.cpu.accelerator != "kvm" && view.state.vms_on(host.id).next().is_some() {
        wanted.keep(view.state.alerts_where(|kind| *kind == AlertKind::GuestsEmulated { host: host.id }));
    }
    let Some(troubles) = view.findings.troubles().get(&host.id) else {
        return wanted.keep(view.state.alerts_where(|kind| match kind {
            AlertKind::FirewallDropsFrames { host: of, .. }
            | AlertKind::UplinkManaged { host: of, .. }
            | AlertKind::SnapshotsLacking { host: of, .. } => *of == host.id,
            _ => false,
        }));
    };
    if let Some(Firewall { why, repair }) = troubles.firewall.clone() {
        wanted.add(&host.name, AlertKind::FirewallDropsFrames { host: host.id, why, repair });
    }
    if let Some(ManagedUplink { uplink, manager, repair }) = troubles.managed_uplink.clone() {
        wanted.add(&host.name, AlertKind::UplinkManaged { host: host.id, uplink, manager, repair });
    }
    if view.state.snapshots_lacking_on(host.id).next().is_some() {
        wanted.add(&host.name, AlertKind::SnapshotsLacking { host: host.id, why: troubles.snapshot_copies.clone() });
    }
}

/// Both ends of a path find its fault. There is one alert for each path, with the worst fault.
fn alerts_of_paths(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    let is_alive = |host: HostId| view.is_alive(host);
    let mut found: BTreeMap<u8, (PathFault, BTreeSet<HostId>)> = BTreeMap::new();
    for (from, troubles) in view.findings.troubles().iter().filter(|(from, _)| is_alive(**from)) {
        for bad in troubles.paths.iter().filter(|bad| is_alive(bad.to) && state.members.contains_key(&bad.to)) {
            let (fault, hosts) = found.entry(bad.path).or_insert((bad.fault, BTreeSet::new()));
            *fault = bad.fault.max(*fault);
            hosts.extend([*from, bad.to]);
        }
    }
    if !view.findings.troubles().contains_key(&view.hosts.me()) {
        wanted.keep(state.alerts_where(|kind| matches!(kind, AlertKind::NetworkFaulty { .. })));
    }
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    for (path, (fault, host_ids)) in found {
        let (network, hosts) = (Path(path).to_string(), host_ids.iter().map(|id| state.member_name(*id)).collect());
        wanted.add(pool, AlertKind::NetworkFaulty { path, network, host_ids, hosts, fault });
    }
}
