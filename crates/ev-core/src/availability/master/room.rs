//! Frees space on hosts that have less than their reserve: the disks of deleted VMs go early, and snapshots that nobody misses.

use std::collections::BTreeMap;
use std::time::Duration;

use super::deletions::{self, Deletion};
use super::view::View;
use crate::ids::HostId;
use crate::pool::{Command, Snapshot, SnapshotChange, SnapshotPurpose, SnapshotStanding};
use crate::time::Instant;
use crate::vm::Vm;

/// A full storage costs at most one deleted VM in this time.
const PURGE_PAUSE_MS: u64 = 30_000;
/// A host reports the space of a deleted snapshot as free within this time.
const FREEING_TIME: Duration = Duration::from_secs(10);
/// A snapshot that its host does not remove holds up other deletions for this time.
const FREEING_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub(super) struct Room {
    /// When a host with less than its reserve first and last had a snapshot that Evenkeel took for its own use.
    own_snapshot_seen: BTreeMap<HostId, (Instant, Instant)>,
}

impl Room {
    /// Snapshots that a person has taken stay.
    pub(super) fn make(&mut self, view: View<'_>, unix_ms: u64, out: &mut Vec<Command>) {
        let View { now, state, .. } = view;
        self.own_snapshot_seen.retain(|host, _| state.members.contains_key(host));
        for (host, _) in view.findings.storage().iter().filter(|(_, storage)| storage.is_short()) {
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
                Some((one.unix_ms, deletions::delete(view, deletion)?))
            });
            let oldest = purges.min_by_key(|(unix_ms, _)| *unix_ms).filter(|_| !is_awaited);
            if oldest.is_none() && !is_awaited {
                let is_proved = |id| deletions::host_with_whole_copy(view, id).is_some();
                let scheduled = crate::schedules::expendable(state, *host, unix_ms, is_proved);
                out.extend(scheduled.map(|id| Command::Snapshot { id, change: SnapshotChange::Delete }));
            }
            out.extend(oldest.map(|(_, purge)| purge));
        }
    }
}
