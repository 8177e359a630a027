//! Sends a host an order for a backup target, and follows it to its end.

use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Cause, Failure, Said};
use ev_core::ids::HostId;
use ev_core::jobs::Progress;
use ev_core::pool::{BackupAccess, Refusal};
use uuid::Uuid;

use super::refused;
use crate::between_hosts::{BackupHere, BackupOrder, BackupTask};
use crate::ops::Call;
use crate::remote;

const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// The order fails if its host does not answer for this time.
const SILENT_MAX: Duration = Duration::from_secs(20);
/// Pause before the next attempt at a locked repository.
const BUSY_PAUSE: Duration = Duration::from_secs(10);
/// The order fails if the repository stays locked for this time.
const BUSY_MAX: Duration = Duration::from_secs(6 * 3600);

/// Why an order has failed.
pub struct Fault {
    pub host: String,
    /// `None`: the host does not answer.
    pub failure: Option<Failure>,
}

impl Fault {
    pub fn damage(&self) -> Option<String> {
        self.failure.as_ref().filter(|failure| failure.cause == Cause::Damaged).map(|failure| failure.text.clone())
    }
}

impl From<Fault> for ApiError {
    fn from(Fault { host, failure }: Fault) -> Self {
        let Some(Failure { cause, text }) = failure else {
            return Self::new(ErrorCode::Unreachable, format!("{host} does not answer")).hint("repeat the command");
        };
        let error = Self::new(ErrorCode::Refused, format!("on {host}: {text}"));
        let hint = match cause {
            Cause::NoRepository => "check the location. Each host must have mounted a folder at the same path",
            Cause::WrongKey => "the repository there opens only with its own recovery key (--key-file)",
            Cause::Stalled => "check the target, and the network to it",
            Cause::Full => "make room, for example with ev backup-delete",
            Cause::Damaged => "ev backup-list shows the other backups, and ev backup-verify checks them",
            Cause::Busy => "repeat the command when the other program has ended",
            _ => return error,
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

pub async fn wait_for_turn(call: &Call, job: u64) -> Result<(), ApiError> {
    loop {
        let state = call.state();
        if state.jobs.get(&job).is_none_or(|job| job.end.is_some()) {
            return Err(refused(Refusal::JobIsOver(job)));
        }
        let Some(before) = state.backup_job_before(job) else { return Ok(()) };
        let text = format!("it waits for job {before}");
        call.member.live.works(scope_of(job), Progress { text, ..Progress::default() });
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}

pub async fn follow(
    call: &Call,
    host: HostId,
    scope: Uuid,
    access: &BackupAccess,
    task: BackupTask,
) -> Result<Answer, Fault> {
    let order = Box::new(BackupOrder { scope, access: access.clone(), task });
    let name = call.state().member_name(host);
    let (begun, mut heard) = (Instant::now(), Instant::now());
    while heard.elapsed() < SILENT_MAX {
        let state = call.state();
        let Some(member) = state.members.get(&host) else { break };
        let asked = Box::pin(remote::ask(&call.member, member, BackupHere { order: order.clone() }));
        if let Ok(Ok(said)) = tokio::time::timeout(ASK_TIMEOUT, asked).await {
            match said {
                Said::Done(answer) => return Ok(answer),
                Said::Failed(Failure { cause: Cause::Busy, .. }) if begun.elapsed() < BUSY_MAX => {
                    tokio::time::sleep(BUSY_PAUSE).await
                }
                Said::Failed(failure) => return Err(Fault { host: name, failure: Some(failure) }),
                Said::Progress { done_bytes, total_bytes, .. } => {
                    let text = format!("{name} is working with the target");
                    call.member.live.works(scope, Progress { done_bytes, total_bytes, left_s: None, text });
                }
            }
            heard = Instant::now();
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
    Err(Fault { host: name, failure: None })
}
