//! Hands a guest over to its standby, or back to its own host (ADR 74).
//!
//! ```text
//!  Ready ── safe ──► Proposed ──► Job ── done ──► Figure ── takeover ──► over
//!    │                  │          │                │
//!    ▼ not safe         └─ failed ─┴──► Recover     └── return ──► Protect ──► over
//!  over                              (takeover only)
//! ```
//! A cancellation ends only the stages in which the VM is on its own host: `Ready` of a takeover, and `Protect`.

use std::collections::BTreeSet;

use super::actions::{Action, Answer, Cue, Facts, Turn};
use super::{Fault, Happened, Promise, Skip, hand_over, skip, standby};
use crate::authority::{Origin, Power};
use crate::ids::{HostId, VmId};
use crate::pool::Command;
use crate::vm::Level;

/// A VM that lacks its standby for this time before the takeover has broken its promise.
const READY_S_MAX: u64 = 60;
/// The same after a takeover, when the whole memory is sent again.
const PROTECTION_S_MAX: u64 = 1_800;
/// An obstacle ends a wait only after this time. A new pool master has not heard the hosts yet, and can find a switch under way.
const SETTLE_MS: u64 = 20_000;
/// The pool master ends a move that makes no progress much earlier. After this time, the test has failed.
const SWITCH_S_MAX: u64 = 300;
/// If the new host has not reported the pause after this time, the report has no figure.
const FIGURE_MS_MAX: u64 = 5_000;

#[derive(Debug)]
enum Direction {
    /// `earlier`: the VMs that this drill has handed over before.
    Away {
        earlier: BTreeSet<VmId>,
        has_proposed: bool,
    },
    Back,
}

#[derive(Debug)]
enum Stage {
    Ready,
    Proposed {
        to: HostId,
    },
    Job {
        to: HostId,
        job: u64,
    },
    Figure {
        to: HostId,
    },
    /// Waits at least `wait_ms_min`, and until the VM has a standby. Only then is it certain where the guest runs.
    Recover {
        failure: Happened,
        wait_ms_min: u64,
    },
    Protect {
        switch: Happened,
    },
}

/// One change of host.
#[derive(Debug)]
pub(super) struct Switch {
    vm: VmId,
    home: HostId,
    direction: Direction,
    stage: Stage,
    since_ms: u64,
}

impl Switch {
    pub(super) fn away(facts: &Facts<'_>, (vm, home): (VmId, HostId), earlier: BTreeSet<VmId>) -> Self {
        let direction = Direction::Away { earlier, has_proposed: false };
        Self { vm, home, direction, stage: Stage::Ready, since_ms: facts.now_ms }
    }

    pub(super) fn back(facts: &Facts<'_>, (vm, home): (VmId, HostId)) -> Self {
        Self { vm, home, direction: Direction::Back, stage: Stage::Ready, since_ms: facts.now_ms }
    }

    pub(super) fn vm_and_home(&self) -> (VmId, HostId) {
        (self.vm, self.home)
    }

    /// Whether this is a takeover that has asked the pool to move the guest.
    pub(super) fn has_sent_away(&self) -> bool {
        matches!(self.direction, Direction::Away { has_proposed: true, .. })
    }

    fn is_back(&self) -> bool {
        matches!(self.direction, Direction::Back)
    }

    pub(super) fn waits_for(&self, facts: &Facts<'_>) -> String {
        match self.stage {
            Stage::Ready => "waiting until a standby holds the guest's memory".to_owned(),
            Stage::Proposed { to } | Stage::Job { to, .. } | Stage::Figure { to } => {
                format!("waiting for {} to continue the guest", facts.state.member_name(to))
            }
            Stage::Recover { .. } | Stage::Protect { .. } => {
                "waiting until Level 3 protects the guest again".to_owned()
            }
        }
    }

    fn enter(&mut self, facts: &Facts<'_>, stage: Stage, turn: Turn) -> Turn {
        (self.stage, self.since_ms) = (stage, facts.now_ms);
        turn
    }

    pub(super) fn turn(&mut self, facts: &Facts<'_>, cue: Cue, is_cancelled: bool) -> Turn {
        let waited_ms = facts.now_ms - self.since_ms;
        match (&self.stage, cue) {
            (Stage::Ready, _) if is_cancelled && !self.is_back() => Turn::skip(Skip::Cancelled),
            // The next pool master could not bring the VM back.
            (Stage::Ready, Cue::Announced { is_recorded: false }) if !self.is_back() => Turn::skip(Skip::NotRecorded),
            (Stage::Ready, _) => self.begin(facts),
            (&Stage::Proposed { to }, Cue::Answer(Answer::Job(job))) => {
                self.enter(facts, Stage::Job { to, job }, Turn::Announce)
            }
            // The pool can still commit a proposal that has had no answer.
            (Stage::Proposed { .. }, Cue::Answer(other)) => {
                self.fail(facts, Happened::Failed(other.into_fault()), SETTLE_MS)
            }
            (Stage::Proposed { .. }, _) => Turn::Wait,
            (&Stage::Job { to, job }, _) => self.follow(facts, to, job),
            (&Stage::Figure { to }, _) => self.measure(facts, to),
            (Stage::Recover { failure, wait_ms_min }, _) => {
                let is_over = waited_ms >= *wait_ms_min && self.protection(facts, READY_S_MAX).is_some();
                if is_over { Turn::Over(failure.clone()) } else { Turn::Wait }
            }
            (Stage::Protect { switch }, _) => {
                let then = match self.protection(facts, PROTECTION_S_MAX) {
                    Some(Ok(_)) => Happened::Protected { after_ms: waited_ms },
                    Some(Err(why)) => why,
                    None if is_cancelled => Skip::Cancelled.into(),
                    None => return Turn::Wait,
                };
                Turn::Over(Happened::Returned { switch: Box::new(switch.clone()), then: Box::new(then) })
            }
        }
    }

    fn begin(&mut self, facts: &Facts<'_>) -> Turn {
        let (is_back, home) = (self.is_back(), facts.state.member_name(self.home));
        match self.protection(facts, if is_back { PROTECTION_S_MAX } else { READY_S_MAX }) {
            None => Turn::Wait,
            Some(Err(why)) if is_back => Turn::Over(Happened::NotReturned { home, why: Box::new(why) }),
            Some(Err(why)) => Turn::Over(why),
            Some(Ok((to, _))) if is_back && to != self.home => Turn::skip(Skip::NotStandby { home }),
            Some(Ok((to, _))) if !is_back && to == self.home => Turn::skip(Skip::HostChanged),
            Some(Ok((to, command))) => {
                if let Direction::Away { has_proposed, .. } = &mut self.direction {
                    *has_proposed = true;
                }
                let action = Action::Switch { vm: self.vm, to, command: Box::new(command) };
                self.enter(facts, Stage::Proposed { to }, Turn::Do(action))
            }
        }
    }

    fn follow(&mut self, facts: &Facts<'_>, to: HostId, job: u64) -> Turn {
        let is_restarted = facts.state.vms.get(&self.vm).is_some_and(|vm| vm.authority.origin != Origin::Memory);
        let failure = match facts.state.jobs.get(&job).and_then(|job| job.end.as_ref()) {
            None if facts.now_ms - self.since_ms < SWITCH_S_MAX * 1_000 => return Turn::Wait,
            None => Happened::SwitchLate { job, limit_s: SWITCH_S_MAX },
            Some(end) if end.replaced_by.is_some() => return Turn::skip(Skip::Replaced { text: end.text.clone() }),
            Some(end) if !end.is_done => Happened::Failed(Fault::Error(end.text.clone())),
            Some(_) if is_restarted => Happened::Restarted { host: facts.state.member_name(to) },
            Some(_) => return self.enter(facts, Stage::Figure { to }, Turn::Wait),
        };
        self.fail(facts, failure, 0)
    }

    fn fail(&mut self, facts: &Facts<'_>, failure: Happened, wait_ms_min: u64) -> Turn {
        if self.is_back() {
            return Turn::Over(failure);
        }
        self.enter(facts, Stage::Recover { failure, wait_ms_min }, Turn::Announce)
    }

    fn measure(&mut self, facts: &Facts<'_>, to: HostId) -> Turn {
        let pause_ms = facts.guests.get(&self.vm).and_then(|guest| guest.pause_us).map(|us| us.div_ceil(1_000));
        if pause_ms.is_none() && facts.now_ms - self.since_ms < FIGURE_MS_MAX {
            return Turn::Wait;
        }
        let switch = Happened::Continued { host: facts.state.member_name(to), pause_ms };
        if self.is_back() { self.enter(facts, Stage::Protect { switch }, Turn::Announce) } else { Turn::Over(switch) }
    }

    /// The standby and the command for a safe hand-over, or why the wait for them has ended. `None`: the wait continues.
    fn protection(&self, facts: &Facts<'_>, limit_s: u64) -> Option<Result<(HostId, Command), Happened>> {
        let (state, waited_ms) = (facts.state, facts.now_ms - self.since_ms);
        if let Some(why) = self.obstacle(facts) {
            return (waited_ms >= SETTLE_MS).then_some(Err(why));
        }
        let ready = hand_over(state, state.vms.get(&self.vm)?, facts.managers(Some(self.vm)));
        let is_late = waited_ms >= SETTLE_MS + limit_s * 1_000;
        ready.map(Ok).or_else(|| is_late.then_some(Err(Happened::NoStandby { limit_s })))
    }

    fn obstacle(&self, facts: &Facts<'_>) -> Option<Happened> {
        let state = facts.state;
        if let Some(why) = skip(state, &Promise::Takeover(self.vm), facts.managers(Some(self.vm))) {
            return Some(why.into());
        }
        if let Some(host) = state.vms.get(&self.vm)?.hosts.iter().find(|host| !facts.online.contains(host)) {
            return Some(Happened::HostDown { host: state.member_name(*host) });
        }
        // A drill lowers the protection of one VM at a time.
        let Direction::Away { earlier, has_proposed: false } = &self.direction else { return None };
        let mut earlier = earlier.iter().filter_map(|vm| state.vms.get(vm));
        let weak =
            earlier.find(|vm| vm.level == Level::System && vm.authority.power != Power::Off && standby(vm).is_none());
        weak.map(|vm| Skip::OtherUnprotected { vm: vm.name.clone() }.into())
    }
}
