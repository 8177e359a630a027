//! Decides when the guest's CDs are looked at and changed. No I/O.
//!
//! ```text
//!            look              QEMU answers
//!   Unknown ──────► Asked ──────────────────► Known
//!      ▲            │   ▲                       │
//!      └────────────┘   └───────────────────────┘
//!        a failure       change: the record names other CDs, and there is no session with a standby
//! ```
//! A checkpoint does not say which CD the guest has. So no session may last across a change.

use std::time::{Duration, Instant};

use ev_vm::cds::CdNames;

const PAUSE_AFTER_FAILURE: Duration = Duration::from_secs(2);

/// Each ends with the CDs that the guest has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Action {
    Look,
    Change,
}

#[derive(Debug)]
enum Stage {
    Unknown { not_before: Option<Instant> },
    Asked,
    Known(CdNames),
}

#[derive(Debug)]
pub(super) struct Engine {
    stage: Stage,
    /// Why no checkpoint may be taken. No two changes say the same, so the checkpoints' task shows which one it has heard of.
    obstacle: Option<String>,
    changes: u32,
    failure: Option<String>,
}

impl Default for Engine {
    fn default() -> Self {
        Self { stage: Stage::Unknown { not_before: None }, obstacle: None, changes: 0, failure: None }
    }
}

impl Engine {
    /// `has_parted`: the checkpoints' task has no session because of the present [`Self::obstacle`].
    pub(super) fn step(&mut self, now: Instant, wanted: &CdNames, has_parted: bool) -> Option<Action> {
        let action = match &self.stage {
            Stage::Unknown { not_before } if not_before.is_none_or(|time| now >= time) => Action::Look,
            Stage::Known(has) if has == wanted => {
                (self.obstacle, self.failure) = (None, None);
                return None;
            }
            Stage::Known(_) if self.obstacle.is_none() => {
                self.changes = self.changes.wrapping_add(1);
                self.obstacle = Some(format!("the guest's CD is being changed (change {})", self.changes));
                return None;
            }
            Stage::Known(_) if has_parted => Action::Change,
            Stage::Unknown { .. } | Stage::Asked | Stage::Known(_) => return None,
        };
        self.stage = Stage::Asked;
        Some(action)
    }

    pub(super) fn hear(&mut self, now: Instant, outcome: Result<CdNames, String>) {
        self.stage = match outcome {
            Ok(has) => Stage::Known(has),
            Err(why) => {
                self.failure = Some(why);
                Stage::Unknown { not_before: Some(now + PAUSE_AFTER_FAILURE) }
            }
        };
    }

    pub(super) fn obstacle(&self) -> Option<&str> {
        self.obstacle.as_deref()
    }

    /// Why a change has not succeeded so far.
    pub(super) fn failure(&self) -> Option<&str> {
        self.obstacle.as_ref().and(self.failure.as_deref())
    }

    pub(super) fn has(&self, wanted: &CdNames) -> bool {
        matches!(&self.stage, Stage::Known(has) if has == wanted)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug, Clone, Copy, PartialEq)]
    enum Event {
        OtherRecord,
        TaskHears,
        QemuAnswers,
        QemuRefuses,
        AnswerIsLost,
    }

    #[derive(Default)]
    struct World {
        engine: Engine,
        wanted: CdNames,
        guest: CdNames,
        /// The obstacle that the checkpoints' task knows. Without one, it has a session.
        heard: Option<String>,
        asked: Option<(Action, CdNames)>,
    }

    impl World {
        fn step(&mut self, now: Instant, event: Event) {
            match event {
                Event::OtherRecord if self.wanted.is_empty() => self.wanted = ["a".to_owned()].into(),
                Event::OtherRecord => self.wanted.clear(),
                Event::TaskHears => self.heard = self.engine.obstacle().map(str::to_owned),
                _ if let Some((action, cds)) = self.asked.take() => {
                    if action == Action::Change && event != Event::QemuRefuses {
                        assert!(self.heard.is_some(), "the standby would continue the guest with another CD");
                        self.guest = cds;
                    }
                    let is_heard = event == Event::QemuAnswers;
                    self.engine.hear(now, if is_heard { Ok(self.guest.clone()) } else { Err("no".to_owned()) });
                }
                Event::QemuAnswers | Event::QemuRefuses | Event::AnswerIsLost => {}
            }
            let has_parted = self.heard.is_some() && self.heard.as_deref() == self.engine.obstacle();
            if let Some(action) = self.engine.step(now, &self.wanted, has_parted) {
                assert!(self.asked.replace((action, self.wanted.clone())).is_none());
            }
            assert!(!self.engine.has(&self.wanted) || self.guest == self.wanted);
        }
    }

    #[test]
    fn in_each_order_of_events_a_cd_changes_outside_of_a_session_and_protection_returns() {
        use Event::*;
        const STEPS: u32 = 7;
        let events = [OtherRecord, TaskHears, QemuAnswers, QemuRefuses, AnswerIsLost];
        for order in 0..events.len().pow(STEPS) {
            let (mut world, mut now) = (World::default(), Instant::now());
            let faults = (0..STEPS).map(|step| events[order / events.len().pow(step) % events.len()]);
            for event in faults.chain([QemuAnswers, TaskHears].repeat(4)) {
                now += PAUSE_AFTER_FAILURE;
                world.step(now, event);
            }
            assert_eq!((world.guest, world.heard, world.engine.failure()), (world.wanted, None, None), "order {order}");
        }
    }
}
