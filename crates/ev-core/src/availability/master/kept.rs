//! Disks that are kept although no VM uses them: those of deleted VMs go early if a storage is nearly full, and those that a host has put aside
//! are an alert until a person has decided about them. A host that can't use its storage is an alert too.

use std::time::Duration;

use super::Master;
use super::alerts::Wanted;
use super::deletions::Deletion;
use crate::ids::HostId;
use crate::pool::{Alert, AlertKind, Command, PoolState, Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding};
use crate::report::PutAside;
use crate::time::Instant;
use crate::vm::Vm;

const MIB: u64 = 1 << 20;
/// A full storage costs at most one deleted VM in this time.
const PURGE_PAUSE_MS: u64 = 30_000;
/// A host reports the space of a deleted snapshot as free within this time.
const FREEING_TIME: Duration = Duration::from_secs(10);
/// A snapshot that its host does not remove holds up other deletions for this time.
const FREEING_TIME_MAX: Duration = Duration::from_secs(60);

impl Master {
    pub(super) fn alerts_of_missing_storages(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let default = (None, self.seen.findings.storage_away(host.id));
            let folders = state.folders_on(host.id).map(|(name, folder)| {
                let view = self.seen.findings.folders(host.id).and_then(|folders| folders.get(&folder.id));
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

    /// Frees space on hosts that have less than their reserve. Snapshots that a person has taken stay.
    pub(super) fn make_room(&mut self, now: Instant, unix_ms: u64, state: &PoolState, out: &mut Vec<Command>) {
        for (host, _) in self.seen.findings.storage().iter().filter(|(_, storage)| storage.is_short()) {
            let is_own = |snapshot: &Snapshot| snapshot.purpose != SnapshotPurpose::Person && snapshot.may_be_on(*host);
            for (id, snapshot) in state.snapshots.iter().filter(|(_, snapshot)| is_own(snapshot)) {
                let before = self.own_snapshot_seen.get(host).filter(|(_, last)| now.since(*last) < FREEING_TIME);
                let first = before.map_or(now, |(first, _)| *first);
                self.own_snapshot_seen.insert(*host, (first, now));
                if snapshot.standing != SnapshotStanding::Deleted {
                    out.push(Command::Snapshot { id: *id, change: SnapshotChange::Delete });
                }
            }
            // Nobody misses Evenkeel's own snapshots, and their space may be enough.
            let seen = self.own_snapshot_seen.get(host);
            if seen.is_some_and(|(first, last)| now.since(*last) < FREEING_TIME && now.since(*first) < FREEING_TIME_MAX)
            {
                continue;
            }
            // One at a time: its space is free only some seconds later.
            let is_awaited = state.purged.values().any(|at| unix_ms < at.saturating_add(PURGE_PAUSE_MS));
            // Disks on other storages take no space here.
            let lies_here = |vm: &Vm| vm.config.all_disks().any(|(_, disk)| !disk.storages.contains_key(host));
            let is_there = |vm: &Vm| vm.hosts.contains(host) && lies_here(vm);
            let there = state.deleted.values().filter(|deleted| is_there(&deleted.vm));
            let purges = there.filter_map(|one| {
                let deletion = Deletion::Vm { id: one.vm.id, unix_ms: one.unix_ms };
                Some((one.unix_ms, self.delete(now, deletion, state)?))
            });
            let oldest = purges.min_by_key(|(unix_ms, _)| *unix_ms).filter(|_| !is_awaited);
            if oldest.is_none() && !is_awaited {
                let is_proved = |id| self.host_with_whole_copy(now, id, state).is_some();
                let scheduled = crate::schedules::expendable(state, *host, unix_ms, is_proved);
                out.extend(scheduled.map(|id| Command::Snapshot { id, change: SnapshotChange::Delete }));
            }
            out.extend(oldest.map(|(_, purge)| purge));
        }
    }

    pub(super) fn alerts_of_put_aside(&self, state: &PoolState, wanted: &mut Wanted) {
        for host in state.hosts() {
            let Some(folders) = self.seen.findings.put_aside(host.id) else {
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
