//! Merges failed requests, so that no caller can fill the trail with them.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::Deed;

/// Of failures that are alike, the first and the last one are written in this time.
pub(crate) const MERGED_FOR: Duration = Duration::from_secs(60);
/// All further failures of a caller in that time count as alike.
const REASONS_OF_CALLER_MAX: usize = 8;

/// What tells one failure of a caller from another one.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Reason {
    from: Option<String>,
    action: String,
    outcome: String,
}

struct Merged {
    written: Instant,
    /// The newest one that is not written, and how many there were before it.
    last: Option<(Deed, u64)>,
}

/// By caller. All callers without a name are one. The reason `None` stands for all further ones.
#[derive(Default)]
pub(crate) struct Failures(BTreeMap<String, BTreeMap<Option<Reason>, Merged>>);

impl Failures {
    /// Returns the deed if it is to be written now.
    pub fn note(&mut self, now: Instant, deed: Deed) -> Option<Deed> {
        let reasons = self.0.entry(deed.by.clone()).or_default();
        let own = Some(Reason { from: deed.from.clone(), action: deed.action.clone(), outcome: deed.outcome.clone() });
        let reason = if reasons.contains_key(&own) || reasons.len() < REASONS_OF_CALLER_MAX { own } else { None };
        let Some(known) = reasons.get_mut(&reason) else {
            reasons.insert(reason, Merged { written: now, last: None });
            return Some(deed);
        };
        known.last = Some((deed, known.last.as_ref().map_or(0, |(_, more)| more + 1)));
        None
    }

    /// The records for the failures that have been merged for this long.
    pub fn due(&mut self, now: Instant, after: Duration) -> Vec<Deed> {
        let is_due = |_: &Option<Reason>, merged: &mut Merged| now.duration_since(merged.written) >= after;
        let due = self.0.values_mut().flat_map(|reasons| reasons.extract_if(.., is_due));
        let deeds = due.filter_map(|(_, merged)| merged.last);
        let deeds = deeds.map(|(last, more)| Deed { more: Some(more).filter(|more| *more > 0), ..last }).collect();
        self.0.retain(|_, reasons| !reasons.is_empty());
        deeds
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn failed(by: &str, outcome: String) -> Deed {
        let (time, action, object) = (jiff::Timestamp::UNIX_EPOCH, "StartVm".to_owned(), String::new());
        Deed { time, by: by.to_owned(), from: None, action, object, outcome, refused: false, more: None }
    }

    #[test]
    fn a_thousand_different_failures_of_one_caller_are_ten_records_and_hide_no_other_caller() {
        let (mut failures, now) = (Failures::default(), Instant::now());
        let written = (0..1_000).filter_map(|number| failures.note(now, failed("anna", format!("no VM {number}"))));
        assert_eq!(written.count(), 9);
        assert!(failures.note(now, failed("ben", "no VM 0".to_owned())).is_some());
        assert_eq!(failures.due(now, MERGED_FOR), []);
        let last = Deed { more: Some(990), ..failed("anna", "no VM 999".to_owned()) };
        assert_eq!(failures.due(now + MERGED_FOR, MERGED_FOR), [last]);
        assert!(failures.0.is_empty());
    }
}
