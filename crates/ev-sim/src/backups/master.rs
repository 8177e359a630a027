//! The pool master: runs an engine for each open job, as `evd` does.

use ev_core::backup_jobs::{
    Action, Answer, Cause, Deed, Engine, Fault, Reason, Reply, Success, Task, View, is_stopped,
};
use ev_core::ids::HostId;
use ev_core::pool::{BackupId, Command, Outcome, Refusal};

use super::world::{TICK_MS, World};

/// An engine that does more actions than this without a pause is in a loop.
const ACTIONS_AT_ONCE_MAX: usize = 100;

pub struct Running {
    pub job: Option<u64>,
    engine: Engine,
    pub has_turn: bool,
    /// The host, the scope and the task of its last order.
    pub order: Option<(HostId, u64, Task)>,
    /// It continues at this time, with the end of this deed.
    due_ms: u64,
    deed: Option<(Deed, bool)>,
}

fn reply_of(result: Result<Answer, Fault>) -> Reply {
    result.map_or_else(Reply::Failed, Reply::Done)
}

impl World {
    pub fn begin_engine(&mut self, job: Option<u64>, engine: Engine) {
        self.running.push(Running { job, engine, has_turn: false, order: None, due_ms: 0, deed: None });
    }

    pub fn begin_expiry(&mut self, ids: Vec<BackupId>) {
        self.begin_engine(None, Engine::expiring(super::world::TARGET.to_owned(), ids));
    }

    /// The engines are lost. Only the tasks of jobs continue on their hosts.
    pub fn lose_master(&mut self) {
        for running in std::mem::take(&mut self.running) {
            self.drop_order(&running, false);
        }
        self.master = self.online().into_iter().min_by_key(|host| *host == self.master).unwrap_or(self.master);
        self.trace(format_args!("the pool master is {}", self.master));
    }

    fn drop_order(&mut self, running: &Running, is_over: bool) {
        if let Some((host, scope, _)) =
            running.order.as_ref().filter(|(_, scope, _)| is_over || Some(*scope) != running.job)
        {
            self.host(*host).tasks.remove(scope);
        }
    }

    pub fn run_master(&mut self) {
        let mut chores = Vec::new();
        self.state.backup_chores(self.now_ms, &mut chores);
        chores.into_iter().for_each(|command| drop(self.apply(command)));
        let has_engine = |number: u64| self.running.iter().any(|running| running.job == Some(number));
        let new: Vec<_> = self
            .state
            .open_jobs()
            .filter(|(number, _)| !has_engine(*number))
            .map(|(n, job)| (n, job.clone()))
            .collect();
        for (number, job) in new {
            if job.is_begun {
                self.must(Command::JobOver { number, is_done: true, text: String::new() });
            } else {
                self.begin_engine(Some(number), Engine::of_job(number, job.vm, &job.kind).expect("a job of an engine"));
            }
        }
        for _ in 0..self.running.len() {
            let mut running = self.running.remove(0);
            match self.advance(&mut running) {
                None => self.running.push(running),
                Some(end) => self.end(&running, &end),
            }
        }
    }

    fn advance(&mut self, running: &mut Running) -> Option<Result<Success, Reason>> {
        let is_cancelled = running.job.is_some_and(|job| is_stopped(&self.state, job));
        let mut reply = match running.deed.take() {
            Some((_, true)) if is_cancelled => Reply::Cancelled,
            deed if self.now_ms < running.due_ms || self.waits_for_turn(deed.as_ref()) => {
                running.deed = deed;
                return None;
            }
            Some((deed, _)) => {
                running.has_turn |= matches!(deed, Deed::TakeTurn { .. });
                reply_of(self.do_deed(running.job, deed))
            }
            None => Reply::Done(Answer::Nothing),
        };
        for _ in 0..ACTIONS_AT_ONCE_MAX {
            let view = View { state: &self.state, online: &self.online(), master: self.master, now_ms: self.now_ms };
            let action = running.engine.next(view, reply);
            self.trace(format_args!("job {:?}: {action:?}", running.job));
            reply = match action {
                Action::End(end) => return Some(end),
                Action::Wait { ms, .. } => {
                    running.due_ms = self.now_ms + ms;
                    return None;
                }
                Action::Do { deed, can_stop } => {
                    (running.due_ms, running.deed) =
                        (self.now_ms + self.rng.within(0..3) * TICK_MS, Some((deed, can_stop)));
                    return None;
                }
                Action::Order { host, task, .. } => {
                    self.drop_order(running, false);
                    let is_resumed = !matches!(task, Task::Probe | Task::List | Task::Forget { .. });
                    let scope = running.job.filter(|_| is_resumed).unwrap_or_else(|| self.number());
                    self.sum.orders += 1;
                    self.ask(running.order.insert((host, scope, task)))
                }
                Action::Ask => self.ask(running.order.as_ref().expect("there is an order")),
                Action::Stop => {
                    self.drop_order(running, true);
                    Reply::Done(Answer::Nothing)
                }
                Action::Commit(command) => reply_of(self.commit(*command)),
            };
        }
        panic!("the engine of job {:?} is in a loop", running.job);
    }

    fn waits_for_turn(&self, deed: Option<&(Deed, bool)>) -> bool {
        matches!(deed, Some((Deed::TakeTurn { .. }, _))) && self.running.iter().any(|other| other.has_turn)
    }

    /// A command or its answer can be lost.
    fn commit(&mut self, command: Command) -> Result<Answer, Fault> {
        let lost = Fault { cause: Cause::Passing, text: String::new() };
        if self.has_faults && self.rng.per_mille(15) {
            return Err(lost);
        }
        let before = self.vm().reverting;
        let outcome = self.apply(command);
        self.note_end_of_return(before);
        match outcome {
            _ if self.has_faults && self.rng.per_mille(15) => Err(lost),
            Outcome::Refused(Refusal::SnapshotDisturbed | Refusal::Superseded(_)) => Err(lost),
            Outcome::Refused(refusal) => Err(Fault { cause: Cause::Refused, text: refusal.to_string() }),
            _ => Ok(Answer::Nothing),
        }
    }

    fn end(&mut self, running: &Running, end: &Result<Success, Reason>) {
        self.drop_order(running, true);
        self.check_end(running.job, end);
        self.sum.count(end);
        if let Some(number) = running.job {
            self.must(Command::JobOver { number, is_done: end.is_ok(), text: String::new() });
        }
    }
}
