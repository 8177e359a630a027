//! Reports the progress of jobs about snapshots.

use std::collections::{BTreeMap, BTreeSet};

use super::{Look, Progress, Reports, under_way};
use crate::ids::{HostId, SnapshotId};
use crate::pool::{Job, PoolState, Snapshot, SnapshotStanding};
use crate::report::{AmReport, SnapshotStage};
use crate::vm::Vm;

const BEING_TAKEN: &str = "it is being taken";

/// The progress of a job that takes a snapshot.
pub(super) fn of_job(is_begun: bool, vm: &Vm, name: &str, state: &PoolState, reports: &Reports) -> Look {
    match taken(is_begun, vm, name, state, reports) {
        Look::Failed(why) => Look::Failed(format!("{why}. To take a new one: ev vm-snapshot {}", vm.name)),
        look @ (Look::UnderWay(_) | Look::Done(_)) => look,
    }
}

/// Reports the progress of a snapshot. It is done when each host that responds has completed or dropped its copy.
/// `is_begun`: the snapshot was taken.
#[must_use]
pub fn taken(is_begun: bool, vm: &Vm, name: &str, state: &PoolState, reports: &BTreeMap<HostId, AmReport>) -> Look {
    let Some((id, snapshot)) = state.snapshot_named(vm.id, name) else {
        return if is_begun {
            Look::Failed("no host could keep a copy of it: ev event-list says why".to_owned())
        } else {
            under_way(BEING_TAKEN)
        };
    };
    if snapshot.standing != SnapshotStanding::Taken {
        return under_way(BEING_TAKEN);
    }
    let names = |hosts: &BTreeSet<HostId>| -> String {
        hosts.iter().map(|host| state.member_name(*host)).collect::<Vec<_>>().join(" and ")
    };
    let is_awaited = snapshot.unfinished.iter().any(|host| reports.contains_key(host));
    if is_awaited {
        return Look::UnderWay(filling(id, snapshot, reports));
    }
    let missing = names(&snapshot.unfinished);
    if snapshot.hosts.is_empty() {
        return under_way(&format!("{missing} has begun a copy, but does not respond at present"));
    }
    let complete = names(&snapshot.hosts);
    Look::Done(if missing.is_empty() {
        format!("it is complete on {complete}")
    } else {
        format!("it is complete on {complete}; {missing} does not respond, and may not have it")
    })
}

fn filling(id: SnapshotId, snapshot: &Snapshot, reports: &Reports) -> Progress {
    let size_bytes = snapshot.size_bytes();
    let done_on = |host: &HostId| reports.get(host).map_or(0, |report| done_bytes(id, report));
    let complete_bytes = snapshot.hosts.iter().map(|_| size_bytes).sum::<u64>();
    let copies = snapshot.hosts.iter().chain(&snapshot.unfinished);
    Progress {
        done_bytes: complete_bytes + snapshot.unfinished.iter().map(done_on).sum::<u64>(),
        total_bytes: copies.map(|_| size_bytes).sum(),
        left_s: None,
        text: "the snapshot was taken; the hosts complete their copies while the guest runs".to_owned(),
    }
}

fn done_bytes(id: SnapshotId, report: &AmReport) -> u64 {
    let copy = report.snapshots.iter().find(|copy| copy.id == id);
    match copy.map(|copy| &copy.stage) {
        Some(SnapshotStage::Filling { done_bytes }) => *done_bytes,
        Some(SnapshotStage::Complete | SnapshotStage::Dropped { .. }) | None => 0,
    }
}

/// Reports the progress of a job that restores a snapshot. Its last step marks the replicas as good.
pub(super) fn reverted(job: &Job, vm: &Vm, name: &str) -> Look {
    if job.is_begun {
        Look::Done(format!("the disks are as they were in {name}; start the VM with ev vm-start"))
    } else if vm.reverting.is_some() {
        under_way("the hosts copy the content of the snapshot to the disks")
    } else {
        under_way("the hosts first take a snapshot of the present state")
    }
}

#[cfg(test)]
mod tests {
    use uuid::Uuid;

    use super::*;
    use crate::jobs::look;
    use crate::pool::fixtures::{H1, H2, protected, upgraded, vm_id};
    use crate::pool::{Command, JobKind, SnapshotChange, SnapshotPurpose};
    use crate::report::{GuestState, SnapshotCopy};

    const ID: SnapshotId = SnapshotId(Uuid::from_u128(7));

    fn change(change: SnapshotChange) -> Command {
        Command::Snapshot { id: ID, change }
    }

    fn report(host: HostId, stage: Option<SnapshotStage>) -> (HostId, AmReport) {
        let mut report = crate::jobs::tests::report(host, GuestState::Absent);
        report.snapshots = stage.into_iter().map(|stage| SnapshotCopy { id: ID, stage, file_bytes: None }).collect();
        (host, report)
    }

    #[test]
    fn a_snapshot_is_done_when_each_host_that_answers_has_completed_it() {
        let mut state = upgraded(protected());
        let kind = JobKind::Snapshot { name: "before".to_owned(), host: None, force: false, no_freeze: false };
        state.must(Command::Job { vm: vm_id(1), kind, begin: None });
        let now = |state: &PoolState, reports: &[(HostId, AmReport)]| {
            look(&state.jobs[&1], state, &reports.iter().cloned().collect(), 1_000)
        };
        let (name, hosts, purpose) = ("before".to_owned(), BTreeSet::from([H1, H2]), SnapshotPurpose::Person);
        state.must(change(SnapshotChange::Begin { vm: vm_id(1), name, hosts, purpose }));
        assert_eq!(now(&state, &[]), under_way(BEING_TAKEN));
        let taken = change(SnapshotChange::Taken { unix_ms: 5, not_quiesced: None, off_at: None });
        state.must(Command::JobStep { number: 1, command: Some(Box::new(taken)) });
        let filling = |host| report(host, Some(SnapshotStage::Filling { done_bytes: 1 << 19 }));
        let Look::UnderWay(progress) = now(&state, &[filling(H1), filling(H2)]) else { panic!("it is over") };
        assert_eq!((progress.done_bytes, progress.total_bytes), (1 << 20, 2 << 20));
        state.must(change(SnapshotChange::Complete { host: H1 }));
        assert!(matches!(now(&state, &[report(H1, None), filling(H2)]), Look::UnderWay(_)));
        let Look::Done(text) = now(&state, &[report(H1, None)]) else { panic!("the host 2 is silent") };
        assert_eq!(text, "it is complete on h1; h2 does not respond, and may not have it");
        state.must(change(SnapshotChange::Complete { host: H2 }));
        assert_eq!(now(&state, &[]), Look::Done("it is complete on h1 and h2".to_owned()));
        for host in [H1, H2] {
            state.must(change(SnapshotChange::Gone { host, why: "full".to_owned() }));
        }
        let Look::Failed(why) = now(&state, &[]) else { panic!("no host has a copy") };
        assert!(why.contains("ev vm-snapshot vm1"), "{why}");
    }
}
