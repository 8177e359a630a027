//! Runs an engine of `ev_core::backup_jobs`: does each action, and gives the engine the reply. It decides nothing.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::backup_jobs::{
    Action, Answer, Cause, Deed, Engine, Fault, Reason, Reply, Success, View, Waiting, is_stopped,
};
use ev_core::ids::HostId;
use ev_core::jobs::Progress;

use super::deeds::Deeds;
use super::orders::{Sent, scope_of};
use crate::between_hosts::BackedUpVm;
use crate::ops::Call;

/// The job's progress is shown again this often, because an old one is not believed.
const SHOW_INTERVAL: Duration = Duration::from_millis(250);

/// What an engine has left at its end.
pub struct End {
    pub outcome: Result<Success, Reason>,
    pub described: Option<BackedUpVm>,
    /// Sentences for the person.
    pub notes: Vec<String>,
}

pub struct Driver<'a> {
    call: &'a Call,
    job: Option<u64>,
    /// The folder that gets fetched disks, instead of the job's own one.
    folder: Option<PathBuf>,
    sent: Option<Sent<'a>>,
    deeds: Deeds<'a>,
}

/// The engines' view of an error in the pool.
pub fn fault_of(error: ApiError) -> Fault {
    let cause = match error.error {
        ErrorCode::Unreachable => Cause::HostAway,
        ErrorCode::Conflict | ErrorCode::NoMaster | ErrorCode::TimedOut | ErrorCode::Internal => Cause::Passing,
        ErrorCode::Refused => Cause::Refused,
        _ => Cause::Other,
    };
    Fault { cause, text: error.hint.map_or_else(|| error.message.clone(), |hint| format!("{}; {hint}", error.message)) }
}

pub fn error_of(reason: &Reason) -> ApiError {
    ApiError::new(ErrorCode::Refused, reason.to_string())
}

impl<'a> Driver<'a> {
    pub fn new(call: &'a Call, job: Option<u64>, folder: Option<PathBuf>) -> Self {
        Self { call, job, folder, sent: None, deeds: Deeds::new(call) }
    }

    pub async fn run(mut self, mut engine: Engine) -> End {
        let (begun, mut reply) = (Instant::now(), Reply::Done(Answer::Nothing));
        loop {
            let (state, member) = (self.call.state(), &self.call.member);
            let online: BTreeSet<HostId> =
                state.hosts().map(|host| host.id).filter(|id| member.is_online(*id)).collect();
            let now_ms = u64::try_from(begun.elapsed().as_millis()).unwrap_or(u64::MAX);
            reply = match engine.next(View { state: &state, online: &online, master: member.host, now_ms }, reply) {
                Action::End(outcome) => {
                    return End { outcome, described: self.deeds.described, notes: self.deeds.notes };
                }
                Action::Wait { ms, waiting } => self.wait(Duration::from_millis(ms), waiting).await,
                Action::Order { host, target, task } => {
                    match Sent::new(self.call, self.job, (host, target), task, self.deeds.described.as_ref()) {
                        Ok(sent) => {
                            self.sent = Some(sent.into_folder(self.folder.clone()));
                            self.ask().await
                        }
                        Err(error) => Reply::Failed(fault_of(error)),
                    }
                }
                Action::Ask => self.ask().await,
                Action::Stop => {
                    if let Some(sent) = self.sent.take() {
                        sent.stop().await;
                    }
                    Reply::Done(Answer::Nothing)
                }
                Action::Do { deed, can_stop } => Box::pin(self.carry_out(deed, can_stop)).await,
                Action::Commit(command) => match self.call.propose(*command).await {
                    Ok(_) => Reply::Done(Answer::Nothing),
                    Err(error) => Reply::Failed(fault_of(error)),
                },
            };
        }
    }

    async fn ask(&mut self) -> Reply {
        match &self.sent {
            Some(sent) => sent.ask(&mut self.deeds.described).await,
            None => Reply::Silent,
        }
    }

    async fn wait(&self, time: Duration, waiting: Waiting) -> Reply {
        let text = match waiting {
            Waiting::Work(progress) => return self.pause(time, progress).await,
            Waiting::Job(before) => format!("it waits for job {before}"),
            Waiting::Host(host) => {
                format!("it waits for {}, which does not answer", self.call.state().member_name(host))
            }
            Waiting::Retry(why) => format!("it will try again: {why}"),
        };
        self.pause(time, Progress { text, ..Progress::default() }).await
    }

    async fn pause(&self, time: Duration, progress: Progress) -> Reply {
        let was_stopped = self.job.is_some_and(|job| is_stopped(&self.call.state(), job));
        let _ = tokio::time::timeout(time, show(self.call, self.job, progress, !was_stopped)).await;
        Reply::Done(Answer::Nothing)
    }

    async fn carry_out(&mut self, deed: Deed, can_stop: bool) -> Reply {
        let progress = Progress { text: text_of(&deed).to_owned(), ..Progress::default() };
        tokio::select! {
            answer = self.deeds.carry_out(deed) => answer.map_or_else(|error| Reply::Failed(fault_of(error)), Reply::Done),
            () = show(self.call, self.job, progress, can_stop) => Reply::Cancelled,
        }
    }
}

/// Shows the progress of a job. If it `can_stop`, this returns when the job is cancelled.
async fn show(call: &Call, job: Option<u64>, progress: Progress, can_stop: bool) {
    let Some(job) = job else { return std::future::pending().await };
    while !(can_stop && is_stopped(&call.state(), job)) {
        call.member.live.works(scope_of(job), progress.clone());
        tokio::time::sleep(SHOW_INTERVAL).await;
    }
}

fn text_of(deed: &Deed) -> &'static str {
    match deed {
        Deed::TakeTurn { .. } | Deed::ChooseExpired { .. } => {
            "it waits for a listing, check or deletion in this target"
        }
        Deed::TakeSnapshot { .. } => "the hosts take a snapshot, and complete their copies",
        Deed::CheckHardware { .. } | Deed::CreateVm { .. } | Deed::FinishVm { .. } => "the hosts set up the VM",
        Deed::AwaitSnapshot { .. } | Deed::CheckCopy { .. } => "the hosts check their copies of the snapshot",
        Deed::KeepPresent { .. } => "the hosts first take a snapshot of the present state",
        Deed::Prepare { .. } => "the hosts copy the content of the snapshot beside the disks",
        Deed::Discard { .. } | Deed::CheckUntouched { .. } => "the hosts undo their work",
        Deed::Replace { .. } => "the hosts replace the disks. This step can't be cancelled",
    }
}
