//! Runs the tests of a drill one after the other, with one action at a time. `ev-sim` simulates it.
//!
//! ```text
//!        ┌───────────────── over ─────────────────┐
//!        ▼                                        │
//!  ──► Next ── a promise is left ──► announce ──► Test
//!      │ ▲ └── restored disks are no longer needed ──► announce ──► Clear ─┐
//!      │ └─────────────────────────────────────────────────────────────────┘
//!      └── nothing is left ──► Over
//! ```
//! A new pool master begins with `Clear` and the return of the VM that was away, and tests nothing else.

use std::collections::{BTreeSet, VecDeque};

use super::actions::{Action, Answer, Cue, Ending, Facts, Turn};
use super::backup::{Boot, Restore};
use super::switch::Switch;
use super::{ChosenVm, Fault, Findings, Happened, Promise, Skip, TestedBackup, TestedCopy, Verdict};
use super::{copy, newest_backup, paths, promises, skip};
use crate::ids::{HostId, MemberId, VmId};
use crate::pool::{DrillProgress, PoolState};

/// After this number of attempts to remove the restored disks, the drill continues, and its report says so.
const CLEAR_ATTEMPTS_MAX: u8 = 5;
/// Between two such attempts. The processes of a stopped test can still be writing files.
const CLEAR_PAUSE_MS: u64 = 1_000;

#[derive(Debug)]
enum Test {
    Quorum(MemberId),
    Link((HostId, HostId, u8)),
    Receiver(String),
    Switch(Switch),
    Restore(Restore),
    Clone(VmId, TestedCopy),
    Boot(Boot),
}

#[derive(Debug)]
enum Phase {
    Next,
    Test(Promise, Test),
    Clear { failures: u8, retry_ms: Option<u64> },
    Over,
}

/// The action that has no answer yet.
#[derive(Debug, Clone, Copy)]
struct Pending {
    is_announcement: bool,
    since_ms: u64,
    limit_ms: u64,
}

/// One drill, on one pool master.
#[derive(Debug)]
pub struct Drill {
    job: u64,
    boot_s: u64,
    is_interrupted: bool,
    left: VecDeque<Promise>,
    phase: Phase,
    pending: Option<Pending>,
    findings: Findings,
    /// The VM that must return, and its own host.
    away: Option<(VmId, HostId)>,
    handed_over: BTreeSet<VmId>,
    /// The host can have restored disks or a test guest.
    has_files: bool,
    /// The memory of the guest whose disks are restored, and have not been booted yet.
    restored_mib: Option<u64>,
}

fn chosen(state: &PoolState, id: VmId) -> ChosenVm {
    let vm = state.vms.get(&id);
    let name = vm.map_or_else(|| "a deleted VM".to_owned(), |vm| vm.name.clone());
    ChosenVm { id, name, level: vm.map(|vm| vm.level), backup: None, copy: None }
}

impl Drill {
    #[must_use]
    pub fn new(state: &PoolState, progress: &DrillProgress, vms: &BTreeSet<VmId>, boot_s: u64) -> Self {
        let is_interrupted = progress.step.is_some();
        // A pool that has just lost its master does not need further takeovers.
        let left = if is_interrupted {
            progress.away.map(|(vm, _)| Promise::Return(vm)).into_iter().collect()
        } else {
            let deleted = vms.iter().filter(|vm| !state.vms.contains_key(vm));
            let of_deleted = deleted.flat_map(|vm| [Promise::Restore(*vm), Promise::Boot(*vm)]);
            promises(state, vms).into_iter().chain(of_deleted).collect()
        };
        let mut vms: Vec<ChosenVm> = vms.iter().map(|vm| chosen(state, *vm)).collect();
        vms.sort_by(|one, other| one.name.cmp(&other.name));
        Self {
            job: progress.job,
            boot_s,
            is_interrupted,
            left,
            phase: Phase::Next,
            pending: None,
            findings: Findings { vms, ..Findings::default() },
            away: progress.away,
            handed_over: BTreeSet::new(),
            has_files: is_interrupted,
            restored_mib: None,
        }
    }

    /// Call this with the answer to the last action, and several times a second without one.
    ///
    /// # Panics
    /// The answer belongs to another action.
    pub fn step(&mut self, facts: &Facts<'_>, answer: Option<Answer>) -> Option<Action> {
        let late = self.pending.filter(|pending| facts.now_ms - pending.since_ms >= pending.limit_ms);
        let answer = answer.or(late.map(|late| Answer::Failed(Fault::Late { limit_s: late.limit_ms / 1_000 })));
        let is_announcing = self.pending.is_some_and(|pending| pending.is_announcement);
        if answer.is_some() {
            assert!(self.pending.take().is_some(), "{answer:?} answers no action");
        }
        let cue = match answer {
            None if is_announcing => return None,
            None => Cue::Tick,
            Some(answer) if is_announcing => Cue::Announced { is_recorded: answer == Answer::Done },
            Some(answer) => Cue::Answer(answer),
        };
        let action = match self.phase {
            Phase::Next => self.next(facts),
            Phase::Test(..) => self.test(facts, cue)?,
            Phase::Clear { failures, retry_ms } => self.clear(facts, cue, (failures, retry_ms))?,
            Phase::Over => return None,
        };
        let is_announcement = matches!(action, Action::Announce { .. });
        self.pending = Some(Pending { is_announcement, since_ms: facts.now_ms, limit_ms: action.limit_ms() });
        Some(action)
    }

    /// Begins the next test that has no obstacle, or ends the drill.
    fn next(&mut self, facts: &Facts<'_>) -> Action {
        loop {
            if self.has_files && self.restored_mib.is_none() {
                self.phase = Phase::Clear { failures: 0, retry_ms: None };
                return self.announce(facts);
            }
            let Some(promise) = self.left.pop_front() else { return self.end(facts) };
            match self.begin(facts, &promise) {
                Ok(test) => {
                    self.phase = Phase::Test(promise, test);
                    return self.announce(facts);
                }
                Err(why) => self.findings.tests.push((promise, why.into())),
            }
        }
    }

    fn begin(&mut self, facts: &Facts<'_>, promise: &Promise) -> Result<Test, Skip> {
        let restored_mib = self.restored_mib.take();
        // A cancellation must not leave the VM on its standby.
        if let Some(away) = self.away.take() {
            assert_eq!(*promise, Promise::Return(away.0));
            return Ok(Test::Switch(Switch::back(facts, away)));
        }
        if facts.is_cancelled(self.job) {
            return Err(Skip::Cancelled);
        }
        skip(facts.state, promise, facts.managers(promise.vm())).map_or(Ok(()), Err)?;
        Ok(match *promise {
            Promise::Quorum(server) => Test::Quorum(server),
            Promise::Link { from, to, number } => Test::Link((from, to, number)),
            Promise::Receiver(ref name) => Test::Receiver(name.clone()),
            Promise::Takeover(vm) => {
                let home = facts.active(vm).ok_or(Skip::NotAtLevel3)?;
                Test::Switch(Switch::away(facts, (vm, home), self.handed_over.clone()))
            }
            Promise::Return(_) => return Err(Skip::NotMoved),
            Promise::Restore(vm) => {
                let (id, backup) = newest_backup(facts.state, vm).ok_or(Skip::NoBackup)?;
                let backup = TestedBackup { id: id.clone(), target: backup.target.clone(), unix_ms: backup.unix_ms };
                if let Some(chosen) = self.findings.vms.iter_mut().find(|chosen| chosen.id == vm) {
                    chosen.backup = Some(backup.clone());
                }
                Test::Restore(Restore::new(facts, vm, backup))
            }
            Promise::CloneCopy(vm) => {
                let (id, state) = facts.state.drilled_state(vm).ok_or(Skip::NoCopy)?;
                let copy = TestedCopy { id, name: state.name.clone(), unix_ms: state.unix_ms };
                if let Some(chosen) = self.findings.vms.iter_mut().find(|chosen| chosen.id == vm) {
                    chosen.copy = Some(copy.clone());
                }
                Test::Clone(vm, copy)
            }
            Promise::BootCopy(vm) => Test::Boot(Boot::new(vm, restored_mib.ok_or(Skip::NotCloned)?, self.boot_s)),
            Promise::Boot(vm) => Test::Boot(Boot::new(vm, restored_mib.ok_or(Skip::NotRestored)?, self.boot_s)),
        })
    }

    fn announce(&self, facts: &Facts<'_>) -> Action {
        let Phase::Test(promise, test) = &self.phase else {
            return Action::Announce { text: "removing the test guest and its disks".to_owned(), away: self.away };
        };
        let (waits_for, away) = match test {
            Test::Quorum(_) | Test::Receiver(_) => ("waiting for its answer".to_owned(), None),
            Test::Link(_) => ("measuring its speed".to_owned(), None),
            Test::Switch(switch) => (switch.waits_for(facts), Some(switch.vm_and_home())),
            Test::Restore(restore) => (restore.waits_for(), None),
            Test::Clone(_, copy) => (format!("cloning the disks of {}", copy.name), None),
            Test::Boot(boot) => (boot.waits_for(), None),
        };
        Action::Announce { text: format!("testing the {}: {waits_for}", promise.name(facts.state)), away }
    }

    fn test(&mut self, facts: &Facts<'_>, cue: Cue) -> Option<Action> {
        let Phase::Test(_, test) = &mut self.phase else { return None };
        if let Cue::Answer(Answer::Restored { guest_mib }) = cue {
            self.restored_mib = Some(guest_mib);
        }
        let is_cancelled = facts.is_cancelled(self.job);
        let turn = match test {
            Test::Switch(switch) => switch.turn(facts, cue, is_cancelled),
            _ if is_cancelled && !matches!(cue, Cue::Answer(_)) => Turn::skip(Skip::Cancelled),
            Test::Quorum(server) => paths::quorum(facts, *server, cue),
            Test::Link(link) => paths::link(facts, *link, cue),
            Test::Receiver(name) => paths::receiver(facts, name, cue),
            Test::Restore(restore) => restore.turn(facts, cue),
            Test::Clone(vm, tested) => copy::turn(facts, *vm, tested, cue),
            Test::Boot(boot) => boot.turn(facts, cue),
        };
        match turn {
            Turn::Wait => None,
            Turn::Announce => Some(self.announce(facts)),
            Turn::Do(action) => {
                self.has_files |= matches!(action, Action::Restore { .. } | Action::Clone { .. });
                Some(action)
            }
            Turn::Over(happened) => {
                self.note(facts, happened);
                Some(self.next(facts))
            }
        }
    }

    /// Ends the present test.
    fn note(&mut self, facts: &Facts<'_>, happened: Happened) {
        let Phase::Test(promise, test) = std::mem::replace(&mut self.phase, Phase::Next) else { return };
        if let Test::Switch(switch) = test
            && switch.has_sent_away()
        {
            let (vm, home) = switch.vm_and_home();
            self.handed_over.insert(vm);
            // If the takeover was skipped, somebody else has chosen the VM's host meanwhile.
            self.away =
                (happened.verdict() != Verdict::Skipped && facts.active(vm) != Some(home)).then_some((vm, home));
        }
        self.findings.tests.push((promise, happened));
    }

    fn clear(&mut self, facts: &Facts<'_>, cue: Cue, (failures, retry_ms): (u8, Option<u64>)) -> Option<Action> {
        match cue {
            Cue::Tick if retry_ms.is_none_or(|due_ms| facts.now_ms < due_ms) => None,
            Cue::Tick | Cue::Announced { .. } => {
                self.phase = Phase::Clear { failures, retry_ms: None };
                Some(Action::Clear)
            }
            // An attempt that was late is not repeated: a second one would wait for the same disk.
            Cue::Answer(Answer::Failed(Fault::Error(_))) if failures + 1 < CLEAR_ATTEMPTS_MAX => {
                self.phase = Phase::Clear { failures: failures + 1, retry_ms: Some(facts.now_ms + CLEAR_PAUSE_MS) };
                None
            }
            Cue::Answer(answer) => {
                (self.has_files, self.findings.has_leftovers) = (false, answer != Answer::Done);
                Some(self.next(facts))
            }
        }
    }

    fn end(&mut self, facts: &Facts<'_>) -> Action {
        self.phase = Phase::Over;
        let mut findings =
            Findings { is_cancelled: facts.is_cancelled(self.job), ..std::mem::take(&mut self.findings) };
        Action::End(if self.is_interrupted {
            Ending::Interrupted(findings.tests.pop())
        } else {
            Ending::Report(findings)
        })
    }
}
