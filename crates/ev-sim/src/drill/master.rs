//! Drives the engine as `evd` does, and models how each of its actions ends.

use ev_core::drill::{Action, Answer, BootSign, Drill, Ending, Facts, Fault};
use ev_core::pool::{Command, DrillChange, DrillRecord, JobKind, Outcome, Snapshot};

use super::world::{BOOT_S, World};
use super::{Summary, checks};

/// The work of one pool master on the drill.
#[derive(Debug)]
pub(super) struct Master {
    drill: Drill,
    term: u64,
    /// The action under way, and when it ends.
    work: Option<(Action, u64)>,
    last_action_ms: u64,
    /// Attempts in a row that could not remove the restored disks.
    failed_clears: u64,
}

fn failure(why: &str) -> Answer {
    Answer::Failed(Fault::Error(why.to_owned()))
}

impl Master {
    pub(super) fn new(world: &World) -> Self {
        let progress = world.state.running_drill().expect("a drill");
        let drill = Drill::new(&world.state, progress, &world.truth.keys().copied().collect(), BOOT_S);
        Self { drill, term: world.term, work: None, last_action_ms: world.now_ms, failed_clears: 0 }
    }

    pub(super) fn term(&self) -> u64 {
        self.term
    }

    pub(super) fn idle_ms(&self, world: &World) -> u64 {
        world.now_ms - self.last_action_ms
    }

    pub(super) fn step(&mut self, world: &mut World, sum: &mut Summary) {
        let ended = self.work.take_if(|(_, end_ms)| *end_ms <= world.now_ms);
        let answer = ended.map(|(action, _)| self.finish(world, action));
        answer.iter().for_each(|answer| world.trace(answer));
        let (guests, host) = (world.guests(), world.own_host());
        let facts = Facts { state: &world.state, now_ms: world.now_ms, online: &world.online, guests: &guests, host };
        let Some(action) = self.drill.step(&facts, answer) else { return checks::waiting(world, self.work.as_ref()) };
        world.trace(&action);
        sum.stopped_tests += u64::from(matches!(
            self.work.take(),
            Some((Action::Restore { .. } | Action::Clone { .. } | Action::Boot { .. }, _))
        ));
        world.stop_tests();
        checks::action(world, &action);
        self.last_action_ms = world.now_ms;
        let takes_ms_max = match &action {
            Action::End(ending) => {
                checks::ending(world, ending, self.failed_clears);
                return end(world, ending);
            }
            Action::Switch { vm, .. } => {
                world.truth.entry(*vm).or_default().was_switched = true;
                sum.hand_overs += 1;
                400
            }
            Action::Restore { .. } | Action::Clone { .. } => {
                world.files.insert(world.master);
                if world.rng.per_mille(100) { 3_600_000 } else { 5_000 }
            }
            Action::Boot { .. } => {
                world.has_test_guest = true;
                10_000
            }
            Action::Clear => {
                self.failed_clears += 1;
                400
            }
            Action::Announce { .. } | Action::AskQuorum(_) | Action::MeasureLink { .. } | Action::TestReceiver(_) => {
                400
            }
        };
        let hangs = world.rng.per_mille(200) && world.goes_wrong();
        self.work = Some((action, if hangs { u64::MAX } else { world.now_ms + world.rng.within(0..takes_ms_max) }));
    }

    fn finish(&mut self, world: &mut World, action: Action) -> Answer {
        let fails = world.rng.per_mille(500) && world.goes_wrong();
        world.stop_tests();
        match action {
            Action::Switch { vm, to, command } => {
                // A proposal can be committed although its answer is lost.
                let is_committed = !fails || world.rng.per_mille(500);
                let job = Command::Job { vm, kind: JobKind::Switch { host: to }, begin: Some(command) };
                match is_committed.then(|| world.apply(job)) {
                    Some(Outcome::Job(number)) if !fails => Answer::Job(number),
                    _ => failure("refused or lost"),
                }
            }
            _ if fails => failure("a fault"),
            Action::Announce { text, away } => {
                world.apply(Command::Drill { change: DrillChange::Step { job: world.job, text, away } });
                Answer::Done
            }
            Action::AskQuorum(_) => Answer::Quorum { round_trip_us: 300, confirms: !world.goes_wrong(), stopped: None },
            Action::MeasureLink { .. } if world.online.len() < 2 => failure("the other host is down"),
            Action::MeasureLink { .. } => Answer::Link { mbit_per_s: if world.goes_wrong() { 10 } else { 940 } },
            Action::TestReceiver(_) => Answer::Accepted("250".to_owned()),
            Action::Restore { backup, .. } if world.state.backups.get(&backup).is_none_or(|one| !one.is_good()) => {
                failure("the backup is damaged or missing")
            }
            Action::Restore { vm, backup } => {
                world.truth.entry(vm).or_default().restored = Some(backup);
                Answer::Restored { guest_mib: 64 }
            }
            Action::Clone { vm, state } => {
                let is_there = world.state.snapshots.get(&state).is_some_and(Snapshot::is_complete);
                assert!(is_there || !world.state.vms.contains_key(&vm), "a state has expired during its test");
                world.truth.entry(vm).or_default().cloned = Some(state);
                Answer::Restored { guest_mib: 64 }
            }
            Action::Boot { vm, .. } => {
                let has_booted = !world.goes_wrong();
                world.truth.entry(vm).or_default().has_booted = has_booted;
                let bad = if world.rng.per_mille(700) { BootSign::OnlyRunning } else { BootSign::Panic };
                Answer::Booted { after_s: 9, sign: if has_booted { BootSign::Agent } else { bad } }
            }
            Action::Clear => {
                world.files.remove(&world.master);
                self.failed_clears = 0;
                Answer::Done
            }
            Action::End(_) => unreachable!("the end of a drill takes no time"),
        }
    }
}

fn end(world: &mut World, ending: &Ending) {
    let job = world.job;
    let Ending::Report(findings) = ending else {
        world.apply(Command::JobOver { number: job, is_done: false, text: "interrupted".to_owned() });
        return;
    };
    let ((passed, summary), (page_sha256, json_sha256)) = (findings.summary(), Default::default());
    let record = Box::new(DrillRecord { unix_ms: world.now_ms, passed, summary, page_sha256, json_sha256 });
    world.apply(Command::Drill { change: DrillChange::End { job, record, verdicts: findings.verdicts() } });
    checks::report(world, findings);
}
