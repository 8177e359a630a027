//! Follows an order to its end: asks its host again and again, and decides which failures are tried once more.

use super::{Action, Cause, Outcome, Reason, Reply, Task, View, Waiting};
use crate::ids::HostId;

const ASK_INTERVAL_MS: u64 = 500;
/// The order fails if its host does not answer for this time.
const SILENT_MAX_MS: u64 = 20_000;
/// Pause before the next attempt at a locked repository.
const BUSY_PAUSE_MS: u64 = 10_000;
/// The order fails if the repository is still locked after this time.
const BUSY_MAX_MS: u64 = 6 * 3_600_000;

pub struct Order {
    host: HostId,
    begun_ms: u64,
    heard_ms: u64,
    is_pausing: bool,
    /// A deletion that moves data looks like damage to a reader. So only a second reading proves damage.
    may_read_again: bool,
}

pub enum Followed {
    Next(Action),
    Over(Outcome),
}

impl Order {
    pub fn new(host: HostId, task: &Task, now_ms: u64) -> Self {
        let may_read_again =
            matches!(task, Task::Describe { .. } | Task::Fetch { .. } | Task::Extract { .. } | Task::Forget { .. });
        Self { host, begun_ms: now_ms, heard_ms: now_ms, is_pausing: false, may_read_again }
    }

    pub fn follow(&mut self, View { state, now_ms, .. }: View<'_>, reply: Reply) -> Followed {
        if std::mem::take(&mut self.is_pausing) {
            return Followed::Next(Action::Ask);
        }
        let (ms, waiting) = match reply {
            Reply::Done(answer) => return Followed::Over(Ok(answer)),
            Reply::Working(progress) => (ASK_INTERVAL_MS, Waiting::Work(progress)),
            Reply::Failed(fault) if fault.cause == Cause::Busy && now_ms - self.begun_ms < BUSY_MAX_MS => {
                (BUSY_PAUSE_MS, Waiting::Retry(Reason::Failed(fault)))
            }
            Reply::Failed(fault) if fault.cause == Cause::Damaged && std::mem::take(&mut self.may_read_again) => {
                (ASK_INTERVAL_MS, Waiting::Retry(Reason::Failed(fault)))
            }
            Reply::Failed(fault) => return Followed::Over(Err(Reason::Failed(fault))),
            Reply::Silent | Reply::Cancelled if now_ms.saturating_sub(self.heard_ms) >= SILENT_MAX_MS => {
                return Followed::Over(Err(Reason::Silent(state.member_name(self.host))));
            }
            Reply::Silent | Reply::Cancelled => (ASK_INTERVAL_MS, Waiting::Host(self.host)),
        };
        if !matches!(waiting, Waiting::Host(_)) {
            self.heard_ms = now_ms + ms;
        }
        self.is_pausing = true;
        Followed::Next(Action::Wait { ms, waiting })
    }
}
