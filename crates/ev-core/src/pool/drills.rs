//! What the pool state keeps of drills. Reports show guests' screens, so quorum servers get only their hashes (ADR 81).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{AlertKind, Author, EventKind, JobEnd, JobKind, Outcome, PoolState, Refusal, Snapshot};
use crate::drill::{Promise, Verdict, promises};
use crate::features::FeatureLevel;
use crate::forecast::ProvenBoot;
use crate::ids::{HostId, SnapshotId, VmId};

/// Most reports that are kept: more than a year of weekly drills. The oldest makes room for one more.
pub const DRILLS_MAX: usize = 60;

/// All drills of a pool.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Drills {
    /// Valid while its job is open.
    progress: Option<DrillProgress>,
    /// By the number of the job.
    pub records: BTreeMap<u64, DrillRecord>,
    /// Promises that failed their last test.
    broken: BTreeSet<Promise>,
    /// `None`: no drill has ended since the pool reached [`FeatureLevel::SAFE_BACKUPS`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    boots: Option<Boots>,
}

/// The boots of backups that drills have proved.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
struct Boots {
    /// When the last such drill of each VM ended.
    last_unix_ms: BTreeMap<VmId, u64>,
    /// False if drills ran at a lower feature level. Only their reports say what they have proved.
    has_all_drills: bool,
}

/// How far a drill is.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillProgress {
    pub job: u64,
    /// `None`: no pool master has begun the work.
    pub step: Option<String>,
    /// The VM that is being taken over, and the host to which it must return.
    pub away: Option<(VmId, HostId)>,
    pub is_cancelled: bool,
    /// The newest state of each chosen copy when the drill began. It can't expire or be deleted meanwhile.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub copies: BTreeMap<VmId, SnapshotId>,
}

/// A drill that has a report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DrillRecord {
    pub unix_ms: u64,
    /// Its job is done, which an incomplete drill can be too. [`crate::drill::read_summary`] gives the result.
    pub passed: bool,
    pub summary: String,
    pub page_sha256: String,
    pub json_sha256: String,
}

/// A change of [`Drills`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum DrillChange {
    Begin { vms: BTreeSet<VmId>, boot_s: u64 },
    Step { job: u64, text: String, away: Option<(VmId, HostId)> },
    Cancel { job: u64 },
    End { job: u64, record: Box<DrillRecord>, verdicts: Vec<(Promise, Verdict)> },
}

impl Drills {
    pub(super) fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

impl PoolState {
    #[must_use]
    pub fn running_drill(&self) -> Option<&DrillProgress> {
        self.drills.progress.as_ref().filter(|drill| self.jobs.get(&drill.job).is_some_and(|job| job.end.is_none()))
    }

    /// The state of a copy that the running drill tests, or that a new one would test.
    pub(crate) fn drilled_state(&self, vm: VmId) -> Option<(SnapshotId, &Snapshot)> {
        let newest = || self.newest_received(vm).map(|(one, _)| one.id);
        let id = self.running_drill().map_or_else(newest, |drill| drill.copies.get(&vm).copied())?;
        Some((id, self.snapshots.get(&id)?))
    }

    /// The alert lasts until each broken promise has passed a drill, or the pool no longer makes that promise.
    pub(crate) fn alert_of_drills(&self) -> Option<AlertKind> {
        let names: Vec<String> = self.broken_promises().iter().map(|promise| promise.name(self)).collect();
        (!names.is_empty()).then(|| AlertKind::DrillFailed { why: super::events::alert_kind::listed(&names) })
    }

    fn broken_promises(&self) -> BTreeSet<Promise> {
        let broken = &self.drills.broken;
        let vms = broken.iter().filter_map(Promise::vm).collect();
        promises(self, &vms).into_iter().filter(|promise| broken.contains(promise)).collect()
    }

    /// When a drill last proved that a backup of the VM boots.
    #[must_use]
    pub fn last_proven_boot(&self, vm: VmId) -> ProvenBoot {
        let boots = self.drills.boots.as_ref();
        let is_known = boots.map_or(self.drills.records.is_empty(), |boots| boots.has_all_drills);
        match boots.and_then(|boots| boots.last_unix_ms.get(&vm)) {
            Some(unix_ms) => ProvenBoot::At { unix_ms: *unix_ms },
            None if is_known => ProvenBoot::Never,
            None => ProvenBoot::Unknown,
        }
    }

    /// Members of lower feature levels keep no boots, and all members must come to the same state.
    fn note_boots(&mut self, unix_ms: u64, verdicts: &[(Promise, Verdict)]) {
        if self.features_at(unix_ms) < FeatureLevel::SAFE_BACKUPS {
            return;
        }
        let has_all_drills = self.drills.records.is_empty();
        let boots = self.drills.boots.get_or_insert(Boots { last_unix_ms: BTreeMap::new(), has_all_drills });
        for (promise, verdict) in verdicts {
            if let (Promise::Boot(vm), Verdict::Kept) = (promise, verdict) {
                boots.last_unix_ms.insert(*vm, unix_ms);
            }
        }
        boots.last_unix_ms.retain(|vm, _| self.vms.contains_key(vm) || self.deleted.contains_key(vm));
    }

    fn drill_mut(&mut self, job: u64) -> Result<&mut DrillProgress, Refusal> {
        let is_open = self.running_drill().is_some_and(|drill| drill.job == job);
        self.drills.progress.as_mut().filter(|_| is_open).ok_or(Refusal::JobIsOver(job))
    }

    pub(super) fn change_drill(
        &mut self,
        unix_ms: u64,
        by: Option<&Author>,
        change: DrillChange,
    ) -> Result<Outcome, Refusal> {
        let pool = self.pool.as_ref().ok_or(Refusal::NoPool)?.name.clone();
        match change {
            DrillChange::Begin { vms, boot_s } => {
                if let Some(running) = self.running_drill() {
                    return Err(Refusal::DrillRuns(running.job));
                }
                let copies = vms.iter().filter_map(|vm| Some((*vm, self.drilled_state(*vm)?.0))).collect();
                let job = self.begin_own_job(unix_ms, by, JobKind::Drill { vms, boot_s }, pool);
                // The pool master works only on jobs that have not begun.
                self.jobs.entry(job).and_modify(|job| job.is_begun = false);
                self.drills.progress = Some(DrillProgress { job, copies, ..DrillProgress::default() });
                return Ok(Outcome::Job(job));
            }
            DrillChange::Step { job, text, away } => {
                let drill = self.drill_mut(job)?;
                (drill.step, drill.away) = (Some(text), away);
            }
            DrillChange::Cancel { job } => self.drill_mut(job)?.is_cancelled = true,
            DrillChange::End { job, record, verdicts } => {
                self.drill_mut(job)?;
                self.note_boots(unix_ms, &verdicts);
                self.drills.broken = self.broken_promises();
                for (promise, verdict) in verdicts {
                    if verdict == Verdict::Broken {
                        self.drills.broken.insert(promise);
                    } else if verdict != Verdict::Skipped {
                        self.drills.broken.remove(&promise);
                    }
                }
                let (summary, sha256) = (record.summary.clone(), record.page_sha256.clone());
                let text = format!("{summary}. See ev drill-show {job}");
                self.add_event(unix_ms, pool, EventKind::DrillReported { job, summary, sha256 });
                self.end_job(job, JobEnd { unix_ms, is_done: record.passed, text, replaced_by: None });
                self.drills.records.insert(job, *record);
                if self.drills.records.len() > DRILLS_MAX {
                    self.drills.records.pop_first();
                }
            }
        }
        Ok(Outcome::Done)
    }
}
