//! Marks of the hosts' audit trails. Nobody can change what was written before a mark without being found out, except on all hosts at once.

use std::collections::VecDeque;

use serde::{Deserialize, Serialize};

use crate::ids::HostId;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Days of which the last mark is kept.
pub const MARKED_DAYS_MAX: usize = 31;

const DAY_MS: u64 = 24 * 3_600 * 1_000;

/// The newest record of a host's trail at some time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct AuditMark {
    pub unix_ms: u64,
    pub number: u64,
    /// BLAKE3 of the record's line.
    pub hash: String,
}

impl PoolState {
    /// The pool master's clock counts, so that no host can push out its older marks.
    pub(in crate::pool) fn mark_audit(
        &mut self,
        unix_ms: u64,
        host: HostId,
        mark: AuditMark,
    ) -> Result<Outcome, Refusal> {
        let mark = AuditMark { unix_ms, ..mark };
        if !self.members.contains_key(&host) {
            return Err(Refusal::NoSuchMember);
        }
        let marks: &mut VecDeque<AuditMark> = self.audit_marks.entry(host).or_default();
        // Of each day, only the last one stays.
        if marks.back().is_some_and(|last| last.unix_ms / DAY_MS == mark.unix_ms / DAY_MS) {
            marks.pop_back();
        }
        marks.push_back(mark);
        marks.drain(..marks.len().saturating_sub(MARKED_DAYS_MAX));
        Ok(Outcome::Done)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pool::fixtures::{H1, pool};

    #[test]
    fn the_last_mark_of_each_of_the_newest_31_days_is_kept_whatever_time_a_host_claims() {
        let mut state = pool();
        for number in 0..80 {
            let mark = AuditMark { unix_ms: 0, number, hash: String::new() };
            state.mark_audit(number * DAY_MS / 2, H1, mark).unwrap();
        }
        let kept: Vec<u64> = state.audit_marks[&H1].iter().map(|mark| mark.number).collect();
        assert_eq!(kept, (19..80).step_by(2).collect::<Vec<u64>>());
    }
}
