//! Disks that are kept although no VM uses them: those of deleted VMs go when their time is over, or earlier if a storage is nearly full, and those
//! that a host has put aside are an alert until a person has decided about them. A host that can't use its storage is an alert too.

use std::time::Duration;

use super::Master;
use super::alerts::Wanted;
use crate::ids::{DiskId, HostId, VmId};
use crate::pool::{Alert, AlertKind, Command, PoolState, Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding};
use crate::report::PutAside;
use crate::time::Instant;
use crate::vm::Vm;

const MIB: u64 = 1 << 20;
/// A full storage costs at most one deleted VM in this time.
const PURGE_PAUSE_MS: u64 = 30_000;

/// A deleted VM or a removed disk. `unix_ms` tells one deletion from the next, because both can be restored and deleted again.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Deletion {
    Vm { id: VmId, unix_ms: u64 },
    Disk { id: DiskId, unix_ms: u64 },
}

impl Master {
    /// Notes when this host first saw each deletion. Every host does so, because it can become pool master.
    pub(super) fn note_deletions(&mut self, now: Instant, state: &PoolState) {
        let vms = state.deleted.values().map(|deleted| Deletion::Vm { id: deleted.vm.id, unix_ms: deleted.unix_ms });
        let disks = state.vms.values().flat_map(|vm| &vm.removed_disks).filter(|removed| !removed.is_purged);
        let disks = disks.map(|removed| Deletion::Disk { id: removed.disk.id, unix_ms: removed.unix_ms });
        let since = |deletion| (deletion, self.deletions.get(&deletion).copied().unwrap_or(now));
        self.deletions = vms.chain(disks).map(since).collect();
    }

    /// Whether the files have been kept long enough. The time of day is not used, because a wrong clock would end that time early. So the time
    /// begins again when the daemon restarts.
    pub(super) fn is_over(&self, deletion: Deletion, now: Instant, state: &PoolState) -> bool {
        let kept = Duration::from_secs(state.settings.deleted_kept_s);
        self.deletions.get(&deletion).is_some_and(|since| now.since(*since) >= kept)
    }

    /// What a host has put aside; replaces what was known.
    pub fn host_put_aside(&mut self, host: HostId, folders: Vec<PutAside>) {
        self.put_aside.insert(host, folders);
    }

    /// Why a host can't use the storage of its replicas now, if so.
    pub fn host_storage_away(&mut self, host: HostId, away: Option<String>) {
        self.storage_away.insert(host, away);
    }

    pub(super) fn alerts_of_missing_storages(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let default = (None, self.storage_away.get(&host.id));
            let folders = state.folders_on(host.id).map(|(name, folder)| {
                let view = self.folders.get(&host.id).and_then(|folders| folders.get(&folder.id));
                (Some(name.to_owned()), view.map(|view| &view.away))
            });
            for (storage, away) in std::iter::once(default).chain(folders) {
                let alert = |why| AlertKind::StorageAway { host: host.id, storage, why };
                match away {
                    None => wanted.keep(state.alerts.get_key_value(&alert(String::new()).key())),
                    Some(None) => {}
                    Some(Some(why)) => wanted.add(&host.name, alert(why.clone())),
                }
            }
        }
    }

    pub(super) fn purge_deleted(&self, now: Instant, state: &PoolState, out: &mut Vec<Command>) {
        let is_over = |id, unix_ms| self.is_over(Deletion::Vm { id, unix_ms }, now, state);
        let due = state.deleted.values().filter(|deleted| is_over(deleted.vm.id, deleted.unix_ms));
        out.extend(due.map(|deleted| Command::VmPurge { id: deleted.vm.id }));
    }

    /// Frees space on hosts that have less than their reserve. Only what nobody has asked to keep is removed.
    pub(super) fn make_room(&self, unix_ms: u64, state: &PoolState, out: &mut Vec<Command>) {
        for (host, _) in self.storage.iter().filter(|(_, storage)| storage.is_short()) {
            let is_own = |snapshot: &Snapshot| {
                let is_there = snapshot.standing != SnapshotStanding::Deleted && snapshot.may_be_on(*host);
                snapshot.purpose == SnapshotPurpose::Comparison && is_there
            };
            let own = state.snapshots.iter().filter(|(_, snapshot)| is_own(snapshot));
            out.extend(own.map(|(id, _)| Command::Snapshot { id: *id, change: SnapshotChange::Delete }));
            // One at a time: its space is free only some seconds later.
            let is_awaited = state.purged.values().any(|at| unix_ms < at.saturating_add(PURGE_PAUSE_MS));
            // Disks on other storages take no space here.
            let lies_here = |vm: &Vm| vm.config.all_disks().any(|(_, disk)| !disk.storages.contains_key(host));
            let is_there = |vm: &Vm| vm.hosts.contains(host) && lies_here(vm);
            let there = state.deleted.values().filter(|deleted| is_there(&deleted.vm));
            let oldest = there.min_by_key(|deleted| deleted.unix_ms).filter(|_| !is_awaited);
            out.extend(oldest.map(|deleted| Command::VmPurge { id: deleted.vm.id }));
        }
    }

    pub(super) fn alerts_of_put_aside(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let Some(folders) = self.put_aside.get(&host.id) else {
                let is_of_host = |alert: &Alert| matches!(&alert.kind, Some(AlertKind::DisksPutAside { host: of, .. }) if *of == host.id);
                wanted.keep(state.alerts.iter().filter(|(_, alert)| is_of_host(alert)));
                continue;
            };
            for PutAside { name, folder, why, bytes } in folders {
                let kind = AlertKind::DisksPutAside {
                    host: host.id,
                    host_name: host.name.clone(),
                    vm: name.clone(),
                    mib: bytes.div_ceil(MIB),
                    folder: folder.clone(),
                    why: why.to_string(),
                };
                wanted.add(&host.name, kind);
            }
        }
    }
}
