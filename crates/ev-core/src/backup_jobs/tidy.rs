//! Lists, checks and deletes the backups of a target.
//!
//! ```text
//! Turn ─► Verifying ─► Listing ─► Noting ─► Choosing ─► Leaving ─► Forgetting ─► Ending ─► End
//!   └── no check ────────▲ ▲        └── no deletion ─► Ending          │
//!                          └────────────── the deletion has failed ────┘
//! ```
//! A deletion follows a listing, so a backup that has vanished is never the one that stays.

use std::collections::BTreeSet;

use super::{Answer, Deed, Outcome, Plan, Reason, Step, Success, Task, View};
use crate::features::FeatureLevel;
use crate::pool::{BackupChange, BackupId, Listing, PoolState};

pub enum Purpose {
    List,
    Verify { percent: u8 },
    Delete { id: BackupId, force: bool },
    Expire { ids: Vec<BackupId> },
}

pub struct Tidy {
    target: String,
    purpose: Purpose,
    /// The job fails with this reason, after the pool's list has been corrected.
    failure: Option<Reason>,
    /// The remains of interrupted backups, which a deletion takes along.
    remains: Vec<BackupId>,
    stage: Stage,
}

enum Stage {
    Begin,
    Turn,
    Verifying,
    /// `before`: only these backups can be missing from the list. Others are newer than the list.
    Listing {
        before: BTreeSet<BackupId>,
    },
    /// The next change comes last.
    Noting {
        left: Vec<BackupChange>,
    },
    Choosing,
    Leaving {
        ids: Vec<BackupId>,
    },
    Forgetting {
        ids: Vec<BackupId>,
    },
    NotingDamage,
    Ending(Result<Success, Reason>),
}

impl Plan for Tidy {
    fn next(&mut self, view: View<'_>, last: Outcome) -> Step {
        let state = view.state;
        match (std::mem::replace(&mut self.stage, Stage::Begin), last) {
            (Stage::Begin, _) => {
                self.stage = Stage::Turn;
                Step::Do(Deed::TakeTurn { target: self.target.clone() })
            }
            (Stage::Ending(Err(reason)), _) | (Stage::Ending(Ok(_)), Err(reason)) => Step::fail(reason),
            (Stage::Ending(end), Ok(_)) => Step::End(end),
            (_, Err(Reason::Cancelled)) => self.fail(state, Reason::Cancelled),
            (Stage::Turn, Ok(_)) => match self.purpose {
                Purpose::Verify { percent } => self.order(view, Stage::Verifying, Task::Verify { percent }),
                _ => self.list(view),
            },
            (Stage::Verifying, Err(reason)) if reason.damage().is_none() => self.fail(state, reason),
            (Stage::Verifying, outcome) => {
                self.failure = outcome.err();
                self.list(view)
            }
            (Stage::Listing { before }, Ok(Answer::Listed(listing))) => self.compare(view, &before, listing),
            (Stage::Noting { left }, Ok(_)) => self.note(state, left),
            (Stage::Choosing, Ok(Answer::Chosen(ids))) if ids.is_empty() => Step::End(Ok(Success::Deleted)),
            (Stage::Choosing, Ok(Answer::Chosen(ids))) => self.leave(ids, false),
            (Stage::Leaving { ids }, Ok(_)) => self.forget(view, ids),
            (Stage::Forgetting { ids }, Ok(_)) => self.end(BackupChange::Gone { ids }, Ok(Success::Deleted)),
            (Stage::Forgetting { .. }, Err(reason)) => {
                let damage = self.failure.insert(reason).damage();
                if damage.is_none() {
                    return self.list(view);
                }
                self.stage = Stage::NotingDamage;
                Step::change(&self.target, BackupChange::Checked { damage })
            }
            (Stage::NotingDamage, _) => self.list(view),
            (Stage::Listing { .. } | Stage::Choosing, Ok(_)) => self.fail(state, Reason::Unexpected),
            (_, Err(reason)) => self.fail(state, reason),
        }
    }
}

impl Tidy {
    pub fn new(target: String, purpose: Purpose) -> Self {
        Self { target, purpose, failure: None, remains: Vec::new(), stage: Stage::Begin }
    }

    fn order(&mut self, view: View<'_>, stage: Stage, task: Task) -> Step {
        self.stage = stage;
        Step::Order { host: view.master, target: self.target.clone(), task }
    }

    fn list(&mut self, view: View<'_>) -> Step {
        let before = view.state.backups.iter().filter(|(_, backup)| backup.target == self.target);
        self.order(view, Stage::Listing { before: before.map(|(id, _)| id.clone()).collect() }, Task::List)
    }

    fn compare(&mut self, view: View<'_>, before: &BTreeSet<BackupId>, listing: Listing) -> Step {
        self.remains = view.state.remains_in(&self.target, &listing);
        let mut left = view.state.changes_by_listing(&self.target, before, listing);
        left.reverse();
        self.note(view.state, left)
    }

    fn note(&mut self, state: &PoolState, mut left: Vec<BackupChange>) -> Step {
        if let Some(change) = left.pop() {
            self.stage = Stage::Noting { left };
            return Step::change(&self.target, change);
        }
        if let Some(reason) = self.failure.take() {
            return self.fail(state, reason);
        }
        let listed = state.backups.values().filter(|one| one.target == self.target && one.deleted.is_none());
        let damaged = listed.filter(|one| one.damaged.is_some()).count();
        let known = state.backup_targets.get(&self.target);
        match &self.purpose {
            Purpose::List => {
                let (target, vms) = (self.target.clone(), state.last_good_backups_in(&self.target).len());
                let flawed = damaged + known.map_or(0, |known| known.list.unreadable);
                Step::End(Ok(Success::Listed { target, vms, flawed }))
            }
            &Purpose::Verify { percent } => {
                // A part of the data says nothing about damage that an earlier check has found.
                let damage = known.and_then(|known| known.damage.clone()).filter(|_| percent < 100);
                let end =
                    if damaged == 0 { Ok(Success::Checked { percent }) } else { Err(Reason::DamagedBackups(damaged)) };
                self.end(BackupChange::Checked { damage }, end)
            }
            Purpose::Delete { id, force } => self.leave(vec![id.clone()], *force),
            Purpose::Expire { ids } => {
                // A check can hold the turn for hours, and a person can change the schedule meanwhile.
                let deed = Deed::ChooseExpired { target: self.target.clone(), ids: ids.clone() };
                self.stage = Stage::Choosing;
                Step::Do(deed)
            }
        }
    }

    fn leave(&mut self, ids: Vec<BackupId>, force: bool) -> Step {
        self.stage = Stage::Leaving { ids: ids.clone() };
        Step::change(&self.target, BackupChange::Leave { ids, force })
    }

    fn forget(&mut self, view: View<'_>, ids: Vec<BackupId>) -> Step {
        let (state, force) = (view.state, matches!(self.purpose, Purpose::Delete { force: true, .. }));
        let last = state.last_good_backups_in(&self.target);
        let last_of = |id: &BackupId| Some(last.get(&state.backups.get(id)?.vm)?.0.clone());
        let kept: BTreeSet<BackupId> = ids.iter().filter(|_| !force).filter_map(last_of).collect();
        let (kept, remains) = (kept.into_iter().collect(), std::mem::take(&mut self.remains));
        self.order(view, Stage::Forgetting { ids: ids.clone() }, Task::Forget { ids, kept, remains })
    }

    fn end(&mut self, change: BackupChange, end: Result<Success, Reason>) -> Step {
        self.stage = Stage::Ending(end);
        Step::change(&self.target, change)
    }

    /// A listing or a check notes its failure. Otherwise the pool would begin it again at once.
    fn fail(&mut self, state: &PoolState, reason: Reason) -> Step {
        let reason = self.failure.take().unwrap_or(reason).or_away(state, &self.target);
        let change = match (&self.purpose, &reason) {
            (_, Reason::Away(_)) if state.features >= FeatureLevel::SAFE_BACKUPS => BackupChange::Away,
            (Purpose::Delete { .. } | Purpose::Expire { .. }, _) => return Step::fail(reason),
            (Purpose::Verify { .. }, _) if reason.damage().is_some() => {
                BackupChange::Checked { damage: reason.damage() }
            }
            (Purpose::List | Purpose::Verify { .. }, _) => BackupChange::NotChecked { why: reason.to_string() },
        };
        self.end(change, Err(reason))
    }
}
