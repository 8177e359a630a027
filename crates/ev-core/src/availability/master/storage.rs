//! Alerts about storage: a host that has little left, and VMs whose disks wait for room.

use super::Master;
use super::alerts::Wanted;
use super::hosts::HostView;
use crate::ids::HostId;
use crate::pool::{AlertKind, LargeSnapshot, Member, PoolState, Severity};
use crate::report::MissingRoom;
use crate::time::Instant;
use crate::vm::Vm;
use serde::{Deserialize, Serialize};
use std::cmp::Reverse;

/// The reserve: this part of a host's storage stays free for what running VMs write, and at least so many bytes.
const RESERVE_PERCENT: u64 = 5;
const RESERVE_BYTES_MIN: u64 = 4 << 30;
/// On a small storage, the least number of bytes would be too large a part.
const RESERVE_PERCENT_MAX: u64 = 10;
/// An alert ends when this part more is free, so that it does not come and go.
const END_PERCENT: u64 = 1;
/// Snapshots that an alert about a full storage names.
const SNAPSHOTS_NAMED: usize = 3;
/// Missing room is told in steps of this size: each other text is another entry in the pool's log.
const STEP_MIB: u64 = 16;
const MIB: u64 = 1 << 20;

/// The file system of a host's VM disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Storage {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// The folder of a storage on a host.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FolderView {
    /// Why it can't be used now, if so.
    pub away: Option<String>,
    /// Of its file system; `None`: not known.
    pub room: Option<Storage>,
}

impl Storage {
    fn part(self, percent: u64) -> u64 {
        self.total_bytes / 100 * percent
    }

    /// What must stay free for running VMs.
    #[must_use]
    pub fn reserve_bytes(self) -> u64 {
        self.part(RESERVE_PERCENT).max(RESERVE_BYTES_MIN.min(self.part(RESERVE_PERCENT_MAX)))
    }

    /// Whether less than the reserve is free.
    #[must_use]
    pub fn is_short(self) -> bool {
        self.is_below(1, false)
    }

    /// Whether less than this multiple of the reserve is free. While an alert about the storage exists, the limit is slightly higher.
    fn is_below(self, reserves: u64, stands: bool) -> bool {
        self.free_bytes < self.reserve_bytes() * reserves + self.part(if stands { END_PERCENT } else { 0 })
    }

    /// This multiple of the reserve, as a percentage of the storage.
    fn percent(self, reserves: u64) -> u64 {
        self.reserve_bytes() * reserves / self.part(1).max(1)
    }
}

impl Master {
    pub(super) fn alerts_of_storage(&self, now: Instant, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            self.alert_of_room(host, None, self.seen.findings.storage().get(&host.id).copied(), state, wanted);
            for (name, folder) in state.folders_on(host.id) {
                let view = self.seen.findings.folders(host.id).and_then(|folders| folders.get(&folder.id));
                self.alert_of_room(host, Some(name), view.and_then(|view| view.room), state, wanted);
            }
        }
        for vm in state.vms.values() {
            for host in vm.hosts.iter().filter(|host| self.host_view(now, **host, state) != HostView::Dead) {
                self.alert_of_waiting_vm(vm, *host, state, wanted);
            }
        }
    }

    /// `storage` is `None` for the default folder, and `found` if nothing is known of its room.
    fn alert_of_room(
        &self,
        host: &Member,
        storage: Option<&str>,
        found: Option<Storage>,
        state: &PoolState,
        wanted: &mut Wanted,
    ) {
        let low = |percent, urgent, snapshots| {
            let storage = storage.map(str::to_owned);
            AlertKind::StorageLow { host: host.id, storage, percent, urgent, snapshots }
        };
        let standing = state.alerts.get_key_value(&low(0, false, Vec::new()).key());
        let Some(found) = found else { return wanted.keep(standing) };
        let stands = |severity| standing.is_some_and(|(_, alert)| alert.severity >= severity);
        // All snapshots lie in the default folder.
        let snapshots = || if storage.is_none() { self.largest_snapshots(host.id, state) } else { Vec::new() };
        if found.is_below(1, stands(Severity::Error)) {
            wanted.add(&host.name, low(found.percent(1), true, snapshots()));
        } else if found.is_below(2, stands(Severity::Warning)) {
            wanted.add(&host.name, low(found.percent(2), false, snapshots()));
        }
    }

    /// A person can delete them to free space.
    fn largest_snapshots(&self, host: HostId, state: &PoolState) -> Vec<LargeSnapshot> {
        let sizes = self.seen.findings.snapshot_bytes(host).into_iter().flatten();
        let mut found: Vec<LargeSnapshot> = sizes
            .filter_map(|(id, bytes)| {
                let snapshot = state.snapshots.get(id).filter(|snapshot| snapshot.is_listed())?;
                let vm = state.vms.get(&snapshot.vm)?.name.clone();
                Some(LargeSnapshot { vm, name: snapshot.name.clone(), mib: bytes / MIB })
            })
            .filter(|snapshot| snapshot.mib > 0)
            .collect();
        found.sort_by_key(|snapshot| Reverse(snapshot.mib));
        found.truncate(SNAPSHOTS_NAMED);
        found
    }

    fn alert_of_waiting_vm(&self, vm: &Vm, host: HostId, state: &PoolState, wanted: &mut Wanted) {
        let Some((_, report)) = self.last_report(vm.id, host) else { return };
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
            let (host_name, waits) = (state.member_name(host), waits && counts);
            let folder =
                vm.config.all_disks().find(|(_, known)| known.id == disk).and_then(|(_, it)| it.folder_on(host));
            let storage = folder.and_then(|folder| state.storage_name(folder.id)).map(str::to_owned);
            wanted.add(&vm.name, AlertKind::RoomMissing { vm: vm.id, host, host_name, storage, mib, waits });
        }
    }
}
