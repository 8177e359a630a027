//! Decides which snapshots or backups a schedule keeps.
//!
//! The present time is no input, and the order of the copies is the order in which they were made. So no copy expires by
//! its age, and a wrong clock can't make a new copy look like the oldest one.

use std::collections::BTreeSet;
use std::fmt;

use jiff::ZonedDateTime;
use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use super::timing::local;

/// A longer gap between two copies counts as a jump of the clock.
const JUMP_MS: u64 = 100 * 24 * 3_600_000;

/// Each rule keeps the newest copy of this number of periods. Periods without a copy are not counted.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Keep {
    /// The newest copies, whatever their times are.
    pub last: u16,
    pub hourly: u16,
    pub daily: u16,
    pub weekly: u16,
    pub monthly: u16,
}

/// Names the hour, the day, the week and the month of a time.
fn periods(time: &ZonedDateTime) -> [(i16, i16); 4] {
    let (year, day, week) = (time.year(), time.day_of_year(), time.date().iso_week_date());
    let hour = day * 24 + i16::from(time.hour());
    [(year, hour), (year, day), (week.year(), i16::from(week.week())), (year, i16::from(time.month()))]
}

impl Keep {
    fn counts(self) -> [u16; 5] {
        [self.last, self.hourly, self.daily, self.weekly, self.monthly]
    }

    /// The most copies that the rules keep. Each jump of the clock can add one.
    #[must_use]
    pub fn total(self) -> usize {
        self.counts().into_iter().map(usize::from).sum()
    }

    /// Whether any rule keeps fewer copies than the same rule of `other`.
    #[must_use]
    pub fn has_a_rule_below(self, other: Self) -> bool {
        self.counts().into_iter().zip(other.counts()).any(|(own, other)| own < other)
    }

    /// The places of the copies that stay. `made_unix_ms` has the good copies, the one that was made last at its end.
    #[must_use]
    pub fn kept(self, made_unix_ms: &[u64], zone: &TimeZone) -> BTreeSet<usize> {
        let [last, mut left @ ..] = self.counts();
        let mut kept: BTreeSet<usize> = (0..made_unix_ms.len()).rev().take(usize::from(last.max(1))).collect();
        let (mut later_ms, mut later_periods) = (None::<u64>, [None; 4]);
        for (place, unix_ms) in made_unix_ms.iter().copied().enumerate().rev() {
            let own = periods(&local(unix_ms, zone)).map(Some);
            let is_before_jump = later_ms.is_some_and(|later_ms| later_ms < unix_ms || later_ms - unix_ms > JUMP_MS);
            for ((left, own), later) in left.iter_mut().zip(own).zip(later_periods) {
                if *left > 0 && own != later {
                    kept.insert(place);
                    // A jump begins a new period although no time has passed. That must not cost an old copy.
                    *left -= u16::from(!is_before_jump);
                }
            }
            (later_ms, later_periods) = (Some(unix_ms), own);
        }
        kept
    }
}

impl fmt::Display for Keep {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self.counts().into_iter().zip(["newest", "hourly", "daily", "weekly", "monthly"]);
        let used: Vec<String> =
            rules.filter(|(count, _)| *count > 0).map(|(count, rule)| format!("{count} {rule}")).collect();
        f.write_str(&used.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    const DAY_MS: u64 = 24 * 3_600_000;
    const YEAR_MS: u64 = 365 * DAY_MS;
    /// 1 January 2027, 00:00 UTC.
    const START_MS: u64 = 1_798_761_600_000;

    fn thinned(keep: Keep, times: &[u64]) -> Vec<u64> {
        keep.kept(times, &TimeZone::UTC).into_iter().map(|place| times[place]).collect()
    }

    fn any_keep() -> impl Strategy<Value = Keep> {
        prop::array::uniform5(0..6_u16).prop_map(|[last, hourly, daily, weekly, monthly]| Keep {
            last,
            hourly,
            daily,
            weekly,
            monthly,
        })
    }

    fn history() -> impl Strategy<Value = Vec<u64>> {
        vec(prop_oneof![1..DAY_MS / 12, 1..9 * DAY_MS], 1..40).prop_map(|gaps| {
            (1..=gaps.len()).map(|count| START_MS + gaps[..count].iter().sum::<u64>()).collect::<Vec<u64>>()
        })
    }

    #[test]
    fn the_newest_copy_of_each_day_week_and_month_stays() {
        let times: Vec<u64> = (0..69).map(|day| START_MS + day * DAY_MS).collect();
        let kept = thinned(Keep { daily: 2, weekly: 2, monthly: 3, ..Keep::default() }, &times);
        let days: Vec<String> =
            kept.iter().map(|at| local(*at, &TimeZone::UTC).strftime("%m-%d").to_string()).collect();
        assert_eq!(days, ["01-31", "02-28", "03-07", "03-09", "03-10"]);
    }

    #[test]
    fn a_day_ends_at_midnight_of_the_time_zone() {
        let (keep, times) = (Keep { daily: 2, ..Keep::default() }, [START_MS - 1, START_MS]);
        assert_eq!(keep.kept(&times, &TimeZone::UTC).len(), 2);
        assert_eq!(keep.kept(&times, &TimeZone::fixed(jiff::tz::offset(1))).len(), 1);
    }

    proptest! {
        #[test]
        fn the_copy_that_was_made_last_stays_with_any_clock(keep in any_keep(), times in vec(0..2 * START_MS, 1..20)) {
            prop_assert!(keep.kept(&times, &TimeZone::UTC).contains(&(times.len() - 1)));
        }

        #[test]
        fn thinning_after_each_run_keeps_the_same_as_thinning_once(keep in any_keep(), times in history()) {
            let mut kept = Vec::new();
            for time in &times {
                kept.push(*time);
                kept = thinned(keep, &kept);
                prop_assert!(kept.len() <= keep.total().max(1));
            }
            prop_assert_eq!(kept, thinned(keep, &times));
        }

        #[test]
        fn a_jump_by_a_year_and_back_costs_no_older_copy(keep in any_keep(), times in history(), forwards in any::<bool>()) {
            let keep = Keep { last: 0, ..keep };
            let before = thinned(keep, &times);
            let (now, older) = before.split_last().unwrap();
            let mut kept = before.clone();
            for time in [if forwards { now + YEAR_MS } else { now - YEAR_MS }, *now] {
                kept.push(time);
                kept = thinned(keep, &kept);
                prop_assert!(kept.starts_with(older) && kept.ends_with(&[time]));
                prop_assert!(kept.len() <= before.len() + 2);
            }
        }
    }
}
