//! Keeps a changed schedule from deleting backups at once, and from sending them to another repository.

use std::collections::BTreeSet;

use super::BackupId;
use super::news::BackupNews;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::schedules::{Made, Plan, Schedule, ScheduleChange, Work};
use crate::pool::state::PoolState;

impl Plan {
    fn target(&self) -> Option<&str> {
        if let Work::Backup { target, .. } = &self.work { Some(target) } else { None }
    }

    /// Whether this plan can let backups expire sooner than `old`. More runs push older backups out, and a thief can cause
    /// a run each minute by moving the time of day.
    fn shortens(&self, old: &Self, is_proved: bool) -> bool {
        let has_more_runs =
            if is_proved { self.timing.every.is_shorter_than(old.timing.every) } else { self.timing != old.timing };
        has_more_runs || self.keep.has_a_rule_below(old.keep)
    }
}

impl Schedule {
    /// Whether its target was removed, and has not returned with the same repository. The schedule then makes no runs.
    #[must_use]
    pub fn has_lost_repository(&self, state: &PoolState) -> bool {
        let present = self.plan.target().and_then(|target| state.backup_targets.get(target));
        self.repository.as_ref().is_some_and(|own| present.is_none_or(|target| target.repository != *own))
    }

    /// The backups that this schedule has made.
    pub fn backups(&self) -> impl Iterator<Item = &BackupId> {
        self.made.values().flatten().filter_map(|made| if let Made::Backup(id) = made { Some(id) } else { None })
    }
}

impl PoolState {
    pub(super) fn keep_backup(&mut self, id: BackupId, is_kept: bool) -> Result<(), Refusal> {
        let Some(backup) = self.backups.get(&id).filter(|one| !one.is_leaving && one.deleted.is_none()) else {
            return Err(Refusal::NoSuchBackup(id.short().to_owned()));
        };
        if is_kept {
            self.kept_backups.insert(id);
        } else if self.kept_backups.remove(&id) {
            // A thief can release it. So it gets a grace period when it expires.
            for (name, schedule) in &mut self.schedules {
                if backup.schedule.as_ref() == Some(name) || schedule.backups().any(|own| *own == id) {
                    schedule.shielded.insert(id.clone());
                }
            }
        }
        Ok(())
    }

    /// A target is being removed. A later target of the same name gets its schedules only if it has the same repository.
    pub(super) fn bind_schedules(&mut self, target: &str, repository: &str) {
        // A backup whose job has just ended is not in its schedule's own list yet.
        let its = self.backups.values().filter(|backup| backup.target == target);
        let runs: BTreeSet<_> = its.filter_map(|backup| Some((backup.schedule.clone()?, backup.vm))).collect();
        for (schedule, vm) in runs {
            self.update_made(&schedule, vm);
        }
        for schedule in self.schedules.values_mut().filter(|schedule| schedule.plan.target() == Some(target)) {
            schedule.repository.get_or_insert_with(|| repository.to_owned());
        }
    }

    pub(super) fn change_guarded_schedule(
        &mut self,
        unix_ms: u64,
        name: String,
        change: ScheduleChange,
        (is_proved, names_target): (bool, bool),
    ) -> Result<Outcome, Refusal> {
        let before = self.schedules.get(&name).map(|old| (old.plan.clone(), old.has_lost_repository(self)));
        let (old, was_lost) = (before.as_ref().map(|(plan, _)| plan), before.as_ref().is_some_and(|(_, lost)| *lost));
        let outcome = self.change_schedule(unix_ms, &name, change)?;
        let Some(schedule) = self.schedules.get_mut(&name) else {
            if let Some(target) = old.and_then(Plan::target).filter(|_| !is_proved) {
                self.tell_of_backups(
                    unix_ms,
                    BackupNews::ScheduleRemoved { schedule: name, target: target.to_owned() },
                );
            }
            return Ok(outcome);
        };
        let Some(target) = schedule.plan.target().map(str::to_owned) else { return Ok(outcome) };
        schedule.repository.take_if(|_| names_target);
        let has_changed = old != Some(&schedule.plan) || (was_lost && names_target);
        if old.is_some_and(|old| schedule.plan.shortens(old, is_proved)) {
            // A backup whose job has just ended is not in the schedule's own list yet.
            let listed = self.backups.iter().filter(|(_, backup)| backup.schedule.as_ref() == Some(&name));
            schedule.shielded = schedule.backups().chain(listed.map(|(id, _)| id)).cloned().collect();
            let is_good = |id: &&BackupId| self.backups.get(*id).is_some_and(|backup| backup.is_good());
            let count = schedule.shielded.iter().filter(is_good).count();
            if count > 0 {
                self.tell_of_backups(unix_ms, BackupNews::RetentionShortened { schedule: name.clone(), count });
            }
        }
        if has_changed && !is_proved {
            self.tell_of_backups(unix_ms, BackupNews::ScheduleChanged { schedule: name, target });
        }
        Ok(outcome)
    }
}
