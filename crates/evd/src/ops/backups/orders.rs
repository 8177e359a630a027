//! Sends a host an order for a backup target, and translates the host's answers for the engines.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{self as program, Cause, Failure, Listed, Said, Step, Survey, Work};
use ev_core::backup_jobs::{self as jobs, Answer, Reply, Task};
use ev_core::ids::{HostId, VmId};
use ev_core::jobs::Progress;
use ev_core::pool::{Backup, BackupAccess, BackupId, Flaw, Listing, check_name};
use uuid::Uuid;

use super::driver::fault_of;
use super::{description, here, refused};
use crate::between_hosts::{BackedUpVm, BackupHere, BackupOrder, BackupTask};
use crate::ops::Call;
use crate::remote;

const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The order of a request fails if its host does not answer for this time.
const SILENT_MAX: Duration = Duration::from_secs(20);

/// Why an order has failed.
pub struct Fault {
    pub host: String,
    /// `None`: the host does not answer.
    pub failure: Option<Failure>,
}

impl From<Fault> for ApiError {
    fn from(Fault { host, failure }: Fault) -> Self {
        let Some(Failure { cause, text }) = failure else {
            return Self::new(ErrorCode::Unreachable, format!("{host} does not answer")).hint("repeat the command");
        };
        let error = Self::new(ErrorCode::Refused, format!("on {host}: {text}"));
        let hint = match cause {
            Cause::NoRepository => "check the location. Each host must have mounted a folder at the same path",
            Cause::OtherRepository => "mount the target's own drive there, or add this repository as another target",
            Cause::WrongKey => "the repository there opens only with its own recovery key (--key-file)",
            Cause::Stalled | Cause::Unreachable => "check the target, and the network to it",
            Cause::Unreadable => "check the target's drives, and the permissions of its files",
            Cause::Full => "make room in the target, for example with ev backup-delete",
            Cause::HostFull => "free space on the system disk of that host",
            Cause::Damaged => "ev backup-list shows the other backups, and ev backup-verify checks them",
            Cause::Busy => "repeat the command when the other program has ended",
            Cause::Denied | Cause::Other => return error,
        };
        error.hint(hint)
    }
}

#[must_use]
pub fn scope_of(job: u64) -> Uuid {
    Uuid::from_u64_pair(0, job)
}

pub fn unexpected() -> ApiError {
    ApiError::new(ErrorCode::Internal, "ev-backup gave an unexpected answer").hint("install one release on all hosts")
}

pub fn access(call: &Call, target: &str) -> Result<BackupAccess, ApiError> {
    Ok(call.state().backup_target(target).map_err(refused)?.access.clone())
}

/// `None`: the host does not answer.
async fn send(call: &Call, host: HostId, order: &BackupOrder) -> Option<Said> {
    let state = call.state();
    let question = BackupHere { order: Box::new(order.clone()) };
    let asked = Box::pin(remote::ask(&call.member, state.members.get(&host)?, question));
    tokio::time::timeout(ASK_TIMEOUT, asked).await.ok()?.ok()
}

/// Follows a short order to its end, while a person waits for the answer to a request.
pub async fn follow(
    call: &Call,
    host: HostId,
    scope: Uuid,
    access: &BackupAccess,
    task: BackupTask,
) -> Result<program::Answer, Fault> {
    let (order, mut heard) = (BackupOrder { scope, access: access.clone(), repository: None, task }, Instant::now());
    let fault = |failure| Fault { host: call.state().member_name(host), failure };
    while heard.elapsed() < SILENT_MAX {
        match send(call, host, &order).await {
            Some(Said::Done(answer)) => return Ok(answer),
            Some(Said::Failed(failure)) => return Err(fault(Some(failure))),
            Some(Said::Progress { .. }) => heard = Instant::now(),
            None => {}
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
    Err(fault(None))
}

/// The order that an engine follows.
pub struct Sent<'a> {
    call: &'a Call,
    host: HostId,
    target: String,
    order: Box<BackupOrder>,
    /// A new pool master sends the same order, and finds the task running.
    outlives_engine: bool,
    folder: Option<PathBuf>,
}

impl<'a> Sent<'a> {
    pub fn new(
        call: &'a Call,
        job: Option<u64>,
        (host, target): (HostId, String),
        task: Task,
        described: Option<&BackedUpVm>,
    ) -> Result<Self, ApiError> {
        let state = call.state();
        let known = state.backup_target(&target).map_err(refused)?;
        // An answer to these must not be older than its question.
        let job = job.filter(|_| !matches!(task, Task::Probe | Task::List | Task::Forget { .. }));
        let texts = |ids: Vec<BackupId>| ids.into_iter().map(|id| id.0).collect();
        let task = match task {
            // Listing is as patient with a slow target as a backup is.
            Task::Probe => BackupTask::Plain(Work::List),
            Task::List => BackupTask::Plain(Work::Survey { is_proof: true }),
            Task::Store { vm, snapshot, base, has_damage } => {
                let (vm, unix_ms) = description::of(call, vm, snapshot, known)?;
                BackupTask::Store { vm: Box::new(vm), snapshot, unix_ms, base, has_damage }
            }
            Task::Describe { id } => BackupTask::Plain(Work::Describe { id: id.0 }),
            Task::CheckRoom { vm, keeps_present } => BackupTask::CheckRoom {
                vm,
                taken_bytes: description::disk_bytes(described.ok_or_else(unexpected)?),
                keeps_present,
            },
            Task::Fetch { id } => BackupTask::Fetch { id },
            Task::Place { vm, snapshot } => BackupTask::Place { vm, snapshot },
            Task::Extract { id, file_system, paths } => BackupTask::Extract { id, file_system, paths },
            Task::Forget { ids, kept, remains } => {
                BackupTask::Plain(Work::Forget { ids: texts(ids), kept: texts(kept), remains: texts(remains) })
            }
            Task::Verify { percent } => BackupTask::Plain(Work::Verify { percent }),
        };
        let (scope, repository) = (job.map_or_else(Uuid::new_v4, scope_of), Some(known.repository.clone()));
        let order = Box::new(BackupOrder { scope, access: known.access.clone(), repository, task });
        Ok(Self { call, host, target, order, outlives_engine: job.is_some(), folder: None })
    }

    /// Only this host can fetch disks into a folder that the caller names.
    pub fn into_folder(mut self, folder: Option<PathBuf>) -> Self {
        self.folder = folder;
        self
    }

    /// A description goes into `described`.
    pub async fn ask(&self, described: &mut Option<BackedUpVm>) -> Reply {
        let said = match &self.folder {
            Some(folder) => here::ask_into(self.call, &self.order, folder.clone()).ok(),
            None => send(self.call, self.host, &self.order).await,
        };
        let answer = match said {
            None => return Reply::Silent,
            Some(Said::Progress { done_bytes, total_bytes, step }) => {
                return Reply::Working(Progress { done_bytes, total_bytes, left_s: None, text: self.text_of(&step) });
            }
            Some(Said::Failed(failure)) => Err(failure),
            Some(Said::Done(answer)) => self.translate(answer, described),
        };
        answer.map_or_else(|failure| Reply::Failed(self.fault_of(failure)), Reply::Done)
    }

    pub async fn stop(self) {
        send(self.call, self.host, &BackupOrder { task: BackupTask::Stop, ..*self.order.clone() }).await;
    }

    fn text_of(&self, step: &Step) -> String {
        let host = self.call.state().member_name(self.host);
        match step {
            Step::Working => format!("{host} is working with the target"),
            Step::Listing { done, total } => format!("{host} lists the target: {done} of {total} files"),
            Step::Locked { holder } => format!(
                "{host} waits for a lock in the target ({holder}). A lock that is not renewed ends after 30 minutes. If its program \
                 has ended, `restic unlock --remove-all` removes it now"
            ),
        }
    }

    fn translate(&self, answer: program::Answer, described: &mut Option<BackedUpVm>) -> Result<Answer, Failure> {
        Ok(match answer {
            program::Answer::Stored { id, read_bytes, sent_bytes, can_be_base } => {
                Answer::Stored { id: BackupId(id), read_bytes, sent_bytes, can_be_base }
            }
            program::Answer::Surveyed(Survey { backups, unreadable }) => {
                let backups = backups.into_iter().filter_map(|listed| self.found(listed)).collect();
                Answer::Listed(Listing { backups, unreadable: unreadable.len() })
            }
            answer @ program::Answer::Described { .. } => {
                let vm = described.insert(description::read(answer)?);
                Answer::Described { vm: vm.id, config: Box::new(vm.config.clone()) }
            }
            program::Answer::Opened { .. } | program::Answer::Listed(_) | program::Answer::Nothing => Answer::Nothing,
        })
    }

    /// Names from a target are believed only if a person could have given them.
    fn found(&self, listed: Listed) -> Option<(BackupId, (Backup, Option<Flaw>))> {
        let Listed { id, vm, number, unix_ms, summary, pool, flaw } = listed;
        let vm = VmId(vm.parse().ok()?);
        let name = if check_name(&summary).is_ok() { summary } else { vm.to_string() };
        let pool = pool.filter(|pool| {
            pool.rsplit_once('-').is_some_and(|(name, id)| check_name(name).and(check_name(id)).is_ok())
        });
        let flaw = flaw.map(|flaw| if flaw == program::Flaw::NoSeal { Flaw::NoSeal } else { Flaw::NoDisks });
        Some((BackupId(id), (Backup { number, pool, ..Backup::found(vm, name, self.target.clone(), unix_ms) }, flaw)))
    }

    fn fault_of(&self, failure: Failure) -> jobs::Fault {
        let cause = match failure.cause {
            Cause::NoRepository | Cause::OtherRepository | Cause::WrongKey => jobs::Cause::Absent,
            Cause::Unreachable => jobs::Cause::Unreachable,
            Cause::Damaged => jobs::Cause::Damaged,
            Cause::Busy => jobs::Cause::Busy,
            Cause::Denied | Cause::Unreadable | Cause::Stalled | Cause::Full | Cause::HostFull | Cause::Other => {
                jobs::Cause::Other
            }
        };
        let mut error: ApiError =
            Fault { host: self.call.state().member_name(self.host), failure: Some(failure) }.into();
        if cause == jobs::Cause::Damaged && matches!(self.order.task, BackupTask::Plain(Work::Verify { .. })) {
            error = error
                .hint("make a new backup of each VM. ev backup-list shows the backups, and ev alert-list says more");
        }
        jobs::Fault { cause, ..fault_of(error) }
    }
}

/// A deletion must not continue on a host that is no longer the pool master.
impl Drop for Sent<'_> {
    fn drop(&mut self) {
        if !self.outlives_engine {
            self.call.app.backups.stop(self.order.scope);
        }
    }
}
