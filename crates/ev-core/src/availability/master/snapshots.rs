//! Copies of snapshots: puts into the pool state what the Availability Managers report of them.

use std::collections::BTreeMap;
use std::time::Duration;

use super::deletions;
use super::reports::REPORT_FRESH;
use super::view::View;
use crate::ids::{HostId, SnapshotId};
use crate::pool::{Command, Snapshot, SnapshotChange, SnapshotStanding};
use crate::report::{AmReport, ReplicaState, SnapshotStage};
use crate::time::Instant;

/// A copy is lost if its host has not reported it for this time, although the storage with the VM's replicas is available.
const MISSING: Duration = Duration::from_secs(20);
/// Hosts are asked within seconds. One that was asked for longer ago was given up.
const ASKED_MAX_MS: u64 = 600_000;

#[derive(Debug, Default)]
pub(super) struct Copies {
    /// Since when hosts report nothing of a copy that they should have.
    missing_since: BTreeMap<(SnapshotId, HostId), Instant>,
}

impl Copies {
    /// Proposed until the state has it.
    pub(super) fn settle(&mut self, view: View<'_>, unix_ms: u64, out: &mut Vec<Command>) {
        let View { now, state, .. } = view;
        let is_given_up = |snapshot: &Snapshot| {
            snapshot.standing == SnapshotStanding::Asked && unix_ms > snapshot.unix_ms.saturating_add(ASKED_MAX_MS)
        };
        let given_up = state.snapshots.iter().filter(|(_, snapshot)| is_given_up(snapshot));
        out.extend(given_up.map(|(id, _)| Command::Snapshot { id: *id, change: SnapshotChange::Delete }));
        state.backup_chores(unix_ms, out);
        let mut missing = std::mem::take(&mut self.missing_since);
        let taken = state.snapshots.iter().filter(|(_, snapshot)| snapshot.standing == SnapshotStanding::Taken);
        for (id, snapshot) in taken {
            for host in state.vms.get(&snapshot.vm).into_iter().flat_map(|vm| vm.hosts.iter().copied()) {
                let Some((at, report)) = view.reports.last(snapshot.vm, host) else { continue };
                let since = missing.remove(&(*id, host)).unwrap_or(now);
                let is_fresh = now.since(at) < REPORT_FRESH;
                // Its replicas can lie on other storages, which are there.
                let is_away = matches!(view.findings.storage_away(host), Some(Some(_)));
                match change_of(*id, snapshot, host, report) {
                    Told::AsKnown => {}
                    Told::Changed(change) => out.push(Command::Snapshot { id: *id, change }),
                    // Some of its disks may be whole, so it stays listed until another copy is proved.
                    Told::Damaged if deletions::host_with_whole_copy(view, *id).is_none() => {}
                    Told::Damaged => {
                        let why = "a part of its files is missing there".to_owned();
                        out.push(Command::Snapshot { id: *id, change: SnapshotChange::Gone { host, why } });
                    }
                    Told::Missing if !is_fresh || is_away => {}
                    Told::Missing if now.since(since) >= MISSING => {
                        let why = "its files are missing there".to_owned();
                        out.push(Command::Snapshot { id: *id, change: SnapshotChange::Gone { host, why } });
                        self.missing_since.insert((*id, host), since);
                    }
                    Told::Missing => {
                        self.missing_since.insert((*id, host), since);
                    }
                }
            }
        }
    }
}

enum Told {
    AsKnown,
    Changed(SnapshotChange),
    /// A part of its files is missing.
    Damaged,
    /// The pool state names the host, and the host reports nothing.
    Missing,
}

fn change_of(id: SnapshotId, snapshot: &Snapshot, host: HostId, report: &AmReport) -> Told {
    let copy = report.snapshots.iter().find(|copy| copy.id == id);
    let is_short = copy.and_then(|copy| copy.file_bytes).is_some_and(|found| found < snapshot.size_bytes());
    match copy.map(|copy| &copy.stage) {
        Some(SnapshotStage::Complete) if is_short && snapshot.hosts.contains(&host) => Told::Damaged,
        Some(SnapshotStage::Complete) if is_short => Told::AsKnown,
        // Also from a host that was silent, and was given up.
        Some(SnapshotStage::Complete) if !snapshot.hosts.contains(&host) => {
            Told::Changed(SnapshotChange::Complete { host })
        }
        Some(SnapshotStage::Dropped { why }) if snapshot.may_be_on(host) => {
            Told::Changed(SnapshotChange::Gone { host, why: why.clone() })
        }
        None if snapshot.may_be_on(host) && has_storage(report) => Told::Missing,
        Some(SnapshotStage::Filling { .. } | SnapshotStage::Complete | SnapshotStage::Dropped { .. }) | None => {
            Told::AsKnown
        }
    }
}

/// Snapshots lie beside the replicas. A storage that is not mounted has lost nothing.
fn has_storage(report: &AmReport) -> bool {
    let is_there = |state| match state {
        ReplicaState::Online | ReplicaState::Copying | ReplicaState::Stale => true,
        ReplicaState::Failed | ReplicaState::Unreachable => false,
    };
    !report.disks.is_empty() && report.disks.iter().all(|disk| is_there(disk.local))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use uuid::Uuid;

    use super::super::tests::{Bench, at, report};
    use super::*;
    use crate::pool::SnapshotPurpose;
    use crate::pool::fixtures::{H1, H2, disk_id, protected, upgraded, vm_id};
    use crate::report::{DiskReport, GuestState, SnapshotCopy};

    const ID: SnapshotId = SnapshotId(Uuid::from_u128(7));

    fn bench() -> Bench {
        let mut state = upgraded(protected());
        let (name, hosts, purpose) = ("before".to_owned(), BTreeSet::from([H1, H2]), SnapshotPurpose::Person);
        let begin = SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose };
        let taken = SnapshotChange::Taken { unix_ms: 5, not_quiesced: None, off_at: None };
        for change in [begin, taken] {
            state.must(Command::Snapshot { id: ID, change });
        }
        Bench::new(state)
    }

    /// The host reports, and what the pool master proposes about snapshots is committed.
    fn hear(bench: &mut Bench, now_ms: u64, host: HostId, local: ReplicaState, stage: Option<SnapshotStage>) {
        let mut report = report(&bench.state, 1, host, GuestState::Absent);
        report.disks = vec![DiskReport::new(disk_id(1, 0), local)];
        report.snapshots = stage.into_iter().map(|stage| SnapshotCopy { id: ID, stage, file_bytes: None }).collect();
        bench.master.report(at(now_ms), report, &bench.state);
        let mut out = Vec::new();
        bench.master.tick(at(now_ms), 0, &bench.state, &mut out);
        for command in out.into_iter().filter(|command| matches!(command, Command::Snapshot { .. })) {
            bench.state.must(command);
        }
    }

    #[test]
    fn a_copy_is_listed_when_its_host_has_completed_it_and_no_longer_when_it_was_dropped() {
        let mut bench = bench();
        hear(&mut bench, 0, H1, ReplicaState::Online, Some(SnapshotStage::Filling { done_bytes: 5 }));
        assert!(bench.state.snapshots[&ID].hosts.is_empty());
        hear(&mut bench, 100, H1, ReplicaState::Online, Some(SnapshotStage::Complete));
        let why = "the disk is full".to_owned();
        hear(&mut bench, 200, H2, ReplicaState::Online, Some(SnapshotStage::Dropped { why }));
        let known = &bench.state.snapshots[&ID];
        assert_eq!((&known.hosts, &known.unfinished), (&[H1].into(), &[].into()));
        hear(&mut bench, 300, H2, ReplicaState::Online, Some(SnapshotStage::Complete));
        assert_eq!(bench.state.snapshots[&ID].hosts, [H1, H2].into());
    }

    #[test]
    fn a_missing_copy_is_lost_after_a_while_but_not_with_a_storage_that_is_away() {
        let mut bench = bench();
        hear(&mut bench, 0, H1, ReplicaState::Online, Some(SnapshotStage::Complete));
        for second in 1..60 {
            hear(&mut bench, second * 1_000, H1, ReplicaState::Failed, None);
        }
        assert!(bench.state.snapshots[&ID].hosts.contains(&H1));
        for second in 60..79 {
            hear(&mut bench, second * 1_000, H1, ReplicaState::Online, None);
        }
        assert!(bench.state.snapshots[&ID].hosts.contains(&H1), "it may have been looked at too early");
        hear(&mut bench, 80_000, H1, ReplicaState::Online, None);
        assert!(bench.state.snapshots[&ID].hosts.is_empty());
    }
}
