//! What the pool master knows at one moment. Its parts decide from this, and change only their own state.

use super::findings::Findings;
use super::hosts::Hosts;
use super::reports::Reports;
use super::steady::Steady;
use crate::ids::{HostId, VmId};
use crate::pool::PoolState;
use crate::report::AmReport;
use crate::time::Instant;

/// All that this member has heard.
#[derive(Debug)]
pub(super) struct Observations {
    pub(super) hosts: Hosts,
    pub(super) steady: Steady,
    pub(super) reports: Reports,
    pub(super) findings: Findings,
}

#[derive(Clone, Copy)]
pub(super) struct View<'a> {
    pub(super) now: Instant,
    pub(super) state: &'a PoolState,
    pub(super) hosts: &'a Hosts,
    pub(super) steady: &'a Steady,
    pub(super) reports: &'a Reports,
    pub(super) findings: &'a Findings,
}

impl Observations {
    pub(super) fn new(me: HostId) -> Self {
        Self {
            hosts: Hosts::new(me),
            steady: Steady::default(),
            reports: Reports::default(),
            findings: Findings::default(),
        }
    }

    /// A new master keeps only the heartbeats, which it has received itself.
    pub(super) fn after_election(&self, now: Instant) -> Self {
        let new = Self::new(self.hosts.me());
        Self { hosts: self.hosts.after_election(now), steady: self.steady.after_election(), ..new }
    }

    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        self.hosts.forget_what_is_gone(state);
        self.steady.forget_what_is_gone(state);
        self.reports.forget_what_is_gone(state);
        self.findings.forget_what_is_gone(state);
    }

    pub(super) fn at<'a>(&'a self, now: Instant, state: &'a PoolState) -> View<'a> {
        let Self { hosts, steady, reports, findings } = self;
        View { now, state, hosts, steady, reports, findings }
    }
}

impl<'a> View<'a> {
    /// The newest report, however old it is.
    pub(super) fn report(self, vm: VmId, host: HostId) -> Option<&'a AmReport> {
        self.reports.last(vm, host).map(|(_, report)| report)
    }
}
