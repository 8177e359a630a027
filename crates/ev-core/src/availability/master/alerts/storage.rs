//! Alerts about storage: a host that has little left, and VMs whose disks wait for room.

use std::cmp::Reverse;

use super::Wanted;
use crate::availability::master::storage::Storage;
use crate::availability::master::view::View;
use crate::ids::HostId;
use crate::pool::{AlertKind, LargeSnapshot, Member, Severity};
use crate::report::MissingRoom;
use crate::vm::Vm;

/// Snapshots that an alert about a full storage names.
const SNAPSHOTS_NAMED: usize = 3;
/// Missing room is told in steps of this size: each other text is another entry in the pool's log.
const STEP_MIB: u64 = 16;
const MIB: u64 = 1 << 20;

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    for host in state.hosts() {
        alert_of_room(view, host, None, view.findings.storage().get(&host.id).copied(), wanted);
        for (name, folder) in state.folders_on(host.id) {
            let found = view.findings.folders(host.id).and_then(|folders| folders.get(&folder.id));
            alert_of_room(view, host, Some(name), found.and_then(|found| found.room), wanted);
        }
    }
    for vm in state.vms.values() {
        for host in vm.hosts.iter().filter(|host| view.is_alive(**host)) {
            alert_of_waiting_vm(view, vm, *host, wanted);
        }
    }
}

/// `storage` is `None` for the default folder, and `found` if nothing is known of its room.
fn alert_of_room(view: View<'_>, host: &Member, storage: Option<&str>, found: Option<Storage>, wanted: &mut Wanted) {
    let low = |percent, urgent, snapshots| {
        let storage = storage.map(str::to_owned);
        AlertKind::StorageLow { host: host.id, storage, percent, urgent, snapshots }
    };
    let standing = view.state.alerts.get_key_value(&low(0, false, Vec::new()).key());
    let Some(found) = found else { return wanted.keep(standing) };
    let stands = |severity| standing.is_some_and(|(_, alert)| alert.severity >= severity);
    // All snapshots lie in the default folder.
    let snapshots = || if storage.is_none() { largest_snapshots(view, host.id) } else { Vec::new() };
    if found.is_below(1, stands(Severity::Error)) {
        wanted.add(&host.name, low(found.percent(1), true, snapshots()));
    } else if found.is_below(2, stands(Severity::Warning)) {
        wanted.add(&host.name, low(found.percent(2), false, snapshots()));
    }
}

/// A person can delete them to free space.
fn largest_snapshots(view: View<'_>, host: HostId) -> Vec<LargeSnapshot> {
    let sizes = view.findings.snapshot_bytes(host).into_iter().flatten();
    let mut found: Vec<LargeSnapshot> = sizes
        .filter_map(|(id, bytes)| {
            let snapshot = view.state.snapshots.get(id).filter(|snapshot| snapshot.is_listed())?;
            let vm = view.state.vms.get(&snapshot.vm)?.name.clone();
            Some(LargeSnapshot { vm, name: snapshot.name.clone(), mib: bytes / MIB })
        })
        .filter(|snapshot| snapshot.mib > 0)
        .collect();
    found.sort_by_key(|snapshot| Reverse(snapshot.mib));
    found.truncate(SNAPSHOTS_NAMED);
    found
}

fn alert_of_waiting_vm(view: View<'_>, vm: &Vm, host: HostId, wanted: &mut Wanted) {
    let Some((_, report)) = view.reports.last(vm.id, host) else { return };
    let missing = report.disks.iter().filter_map(|disk| Some((disk.disk, disk.missing_room?)));
    // The disks of a VM can be on several file systems. The alert names the worst one.
    let Some((disk, MissingRoom { bytes, .. })) =
        missing.max_by_key(|(_, missing)| (missing.writes_wait, missing.bytes))
    else {
        return;
    };
    let waits = report.disks.iter().filter_map(|disk| disk.missing_room).any(|missing| missing.writes_wait);
    let counts = vm.authority.good.get(&disk).is_some_and(|good| good.contains(&host));
    // Otherwise it runs again. That little is left is told of the host.
    if waits || !counts {
        let mib = bytes.div_ceil(MIB).next_multiple_of(STEP_MIB).max(STEP_MIB);
        let (host_name, waits) = (view.state.member_name(host), waits && counts);
        let folder = vm.config.all_disks().find(|(_, known)| known.id == disk).and_then(|(_, it)| it.folder_on(host));
        let storage = folder.and_then(|folder| view.state.storage_name(folder.id)).map(str::to_owned);
        wanted.add(&vm.name, AlertKind::RoomMissing { vm: vm.id, host, host_name, storage, mib, waits });
    }
}
