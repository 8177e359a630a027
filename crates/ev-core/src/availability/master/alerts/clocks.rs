//! Compares the clocks of the hosts. Two clocks can't say which one is right, so the alert names both.

use super::Wanted;
use crate::availability::master::view::View;
use crate::features::FeatureLevel;
use crate::pool::{AlertKind, ClockGap};
use crate::time::EARLIEST_UNIX_MS;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;
const DAY_MS: u64 = 24 * HOUR_MS;
const YEAR_MS: u64 = 365 * DAY_MS;

pub(super) fn add(view: View<'_>, wanted: &mut Wanted) {
    let state = view.state;
    if state.features < FeatureLevel::CLOCK_ALERTS {
        return;
    }
    let standing = || state.alerts_where(|kind| matches!(kind, AlertKind::ClockWrong { .. }));
    let alive: Vec<_> = state.hosts().filter(|host| view.is_alive(host.id)).collect();
    let clocks = alive.iter().map(|host| {
        let ahead_ms = view.findings.troubles().get(&host.id)?.clock_ahead_ms?;
        Some((wanted.unix_ms.saturating_add_signed(ahead_ms), host.name.as_str()))
    });
    let clocks: Vec<(u64, &str)> = clocks.flatten().collect();
    let (Some(&(earliest, behind)), Some(&(latest, ahead))) = (clocks.iter().min(), clocks.iter().max()) else {
        return wanted.keep(standing());
    };
    // The alert ends only well below its limit, so that a drifting clock does not raise it again and again.
    let limit_ms = if standing().next().is_some() { MINUTE_MS / 2 } else { MINUTE_MS };
    let pool = state.pool.as_ref().map_or("", |pool| pool.name.as_str());
    if earliest < EARLIEST_UNIX_MS {
        wanted.add(pool, AlertKind::ClockWrong { behind: behind.to_owned(), gap: ClockGap::BeforeRelease });
    } else if latest - earliest > limit_ms {
        wanted.add(pool, AlertKind::ClockWrong { behind: behind.to_owned(), gap: gap(latest - earliest, ahead) });
    } else if clocks.len() < state.hosts().count() {
        wanted.keep(standing());
    }
}

/// Only roughly, because each new text is an event.
fn gap(gap_ms: u64, ahead: &str) -> ClockGap {
    let units = [(YEAR_MS, "a year"), (DAY_MS, "a day"), (HOUR_MS * 3 / 2, "an hour")];
    let more_than = units.into_iter().find(|(unit_ms, _)| gap_ms > *unit_ms).map_or("half a minute", |(_, unit)| unit);
    ClockGap::Behind { host: ahead.to_owned(), more_than: more_than.to_owned() }
}
