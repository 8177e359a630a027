//! Finds the good copies of a schedule, and those that can be deleted.

use std::collections::BTreeMap;

use jiff::tz::TimeZone;

use super::timing::local;
use super::{Made, Schedule, Work};
use crate::ids::{HostId, SnapshotId, VmId};
use crate::pool::{AlertKind, EventKind, NAME_BYTES_MAX, PoolState, SnapshotStanding};

/// A full storage costs at most one snapshot in this time, because its host reports the freed space later.
const DELETION_PAUSE_MS: u64 = 30_000;

impl Schedule {
    /// Its complete snapshots of a VM, or its good backups in the present target and on the drives that take turns with it.
    /// Each has its time. The newest is last.
    #[must_use]
    pub fn good_copies(&self, vm: VmId, state: &PoolState) -> Vec<(&Made, u64)> {
        let targets =
            if let Work::Backup { target, .. } = &self.plan.work { state.targets_in_turn(target) } else { Vec::new() };
        let time = |made: &Made| match made {
            Made::Snapshot(id) => state.snapshots.get(id).filter(|one| one.is_complete()).map(|one| one.unix_ms),
            Made::Backup(id) => state
                .backups
                .get(id)
                .filter(|one| one.is_good() && targets.contains(&&*one.target))
                .map(|one| one.unix_ms),
        };
        self.made.get(&vm).into_iter().flatten().filter_map(|made| Some((made, time(made)?))).collect()
    }

    /// The copies of a VM that the retention no longer keeps.
    #[must_use]
    pub fn expired(&self, vm: VmId, state: &PoolState, zone: &TimeZone) -> Vec<Made> {
        let run = self.run(vm);
        // During a job, the newest snapshot can be complete on only one of two hosts.
        if !run.may_delete || (run.job.is_some() && matches!(self.plan.work, Work::Snapshot { .. })) {
            return Vec::new();
        }
        // Each drive can be the only one that is left, so the rules count its backups alone.
        let mut of_drives = BTreeMap::<Option<&str>, (Vec<&Made>, Vec<u64>)>::new();
        for (made, unix_ms) in self.good_copies(vm, state) {
            let drive = if let Made::Backup(id) = made { Some(state.backups[id].target.as_str()) } else { None };
            of_drives.entry(drive).or_default().extend([(made, unix_ms)]);
        }
        let others = of_drives.into_values().flat_map(|(copies, times)| {
            let kept = self.plan.keep.kept(&times, zone);
            copies.into_iter().enumerate().filter(move |(place, _)| !kept.contains(place))
        });
        let is_free = |made: &Made| match made {
            Made::Snapshot(id) => state.check_unused(*id).is_ok(),
            Made::Backup(id) => state.job_that_reads(id).is_none() && !state.kept_backups.contains(id),
        };
        others.map(|(_, made)| made.clone()).filter(is_free).collect()
    }

    /// A sentence for alerts.
    pub(super) fn still_kept(&self, vm: VmId, state: &PoolState) -> String {
        let time = |unix_ms| local(unix_ms, &TimeZone::UTC).strftime("%Y-%m-%d %H:%M UTC").to_string();
        let work = &self.plan.work;
        if *work == Work::Drill {
            return match self.run(vm).last_good_unix_ms {
                Some(unix_ms) => format!("Its last good drill ended at {}", time(unix_ms)),
                None => "It has had no good drill yet".to_owned(),
            };
        }
        match self.good_copies(vm, state).as_slice() {
            [] => format!("It keeps no {work} of this VM"),
            [(_, only)] => format!("It still keeps 1 {work}, from {}", time(*only)),
            all @ [.., (_, newest)] => {
                format!("It still keeps {} {work}s, the newest from {}", all.len(), time(*newest))
            }
        }
    }
}

/// The name of a scheduled snapshot, with the local time.
#[must_use]
pub fn snapshot_name(schedule: &str, unix_ms: u64, zone: &TimeZone) -> String {
    let time = local(unix_ms, zone).strftime("-%Y-%m-%d-%H%M%S").to_string();
    schedule.chars().take(NAME_BYTES_MAX - time.len()).chain(time.chars()).collect()
}

/// Whether the folder with a host's snapshots has less than twice its reserve. Schedules then take no snapshots there.
#[must_use]
pub fn is_low_on_space(state: &PoolState, host: HostId) -> bool {
    let is_low =
        |kind: &AlertKind| matches!(kind, AlertKind::StorageLow { host: of, storage: None, .. } if *of == host);
    state.alerts_where(is_low).next().is_some()
}

/// The scheduled snapshot that is deleted next when a host has less than its reserve. Each schedule keeps its newest
/// snapshot of a VM. `is_proved` says whether a host has just reported all files of that one.
pub(crate) fn expendable(
    state: &PoolState,
    host: HostId,
    unix_ms: u64,
    is_proved: impl Fn(SnapshotId) -> bool,
) -> Option<SnapshotId> {
    let mut recent = state.events.iter().rev().take_while(|event| unix_ms.abs_diff(event.unix_ms) < DELETION_PAUSE_MS);
    if recent.any(|event| matches!(event.kind, Some(EventKind::SnapshotDeleted { .. })))
        || state.snapshots.values().any(|one| one.standing == SnapshotStanding::Deleted && one.may_be_on(host))
    {
        return None;
    }
    let frees_space = |id: SnapshotId| state.snapshots[&id].hosts.contains(&host) && state.check_unused(id).is_ok();
    let all = state.schedules.values().flat_map(|one| one.made.keys().map(move |vm| one.good_copies(*vm, state)));
    let oldest = all.filter_map(|mut copies| {
        copies.pop().filter(|(newest, _)| matches!(newest, Made::Snapshot(id) if is_proved(*id)))?;
        copies.into_iter().find_map(|(made, made_ms)| match made {
            Made::Snapshot(id) if frees_space(*id) => Some((made_ms, *id)),
            _ => None,
        })
    });
    oldest.min().map(|(_, id)| id)
}
