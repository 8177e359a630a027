//! Alerts about members that do not answer, or whose vote does not count, or soon will not. A vote counts by what the member has confirmed.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use super::{SILENCE, Wanted};
use crate::authority::Power;
use crate::availability::master::view::View;
use crate::ids::MemberId;
use crate::pool::{AlertKind, Member, MemberKind};
use crate::time::Instant;
use crate::troubles::Answered;

/// A quorum server that is this far away is an alert, which ends below [`NEAR_AGAIN`].
const FAR: Duration = Duration::from_millis(50);
const NEAR_AGAIN: Duration = Duration::from_millis(40);
/// The distance is the shortest of this number of round trips. A busy moment does not change it.
const TRIPS: usize = 5;
/// A voter may confirm nothing for this time, because it catches up after its start.
const UNCONFIRMED: Duration = Duration::from_secs(5);

/// The last answers of a member.
#[derive(Debug)]
struct Tried {
    last: Answered,
    trips: VecDeque<Duration>,
    unconfirmed_since: Option<Instant>,
    /// It has answered none of the questions since then.
    missed_since: Option<Instant>,
}

impl Tried {
    /// `None`: it has not answered often enough yet.
    fn distance(&self) -> Option<Duration> {
        self.trips.iter().copied().min().filter(|_| self.trips.len() == TRIPS)
    }
}

#[derive(Debug, Default)]
pub struct Voters {
    /// Voters that do not answer, and since when.
    silent_since: BTreeMap<MemberId, Instant>,
    /// The members that answer, or did until less than [`SILENCE`] ago. Empty: they were not asked yet.
    tried: BTreeMap<MemberId, Tried>,
}

impl Voters {
    pub fn asked(&mut self, now: Instant, silent: &BTreeSet<MemberId>) {
        self.silent_since.retain(|voter, _| silent.contains(voter));
        for voter in silent {
            self.silent_since.entry(*voter).or_insert(now);
        }
    }

    pub fn answered(&mut self, now: Instant, answers: BTreeMap<MemberId, Answered>) {
        let mut before = std::mem::take(&mut self.tried);
        for (member, last) in answers {
            let (mut trips, since) =
                before.remove(&member).map(|old| (old.trips, old.unconfirmed_since)).unwrap_or_default();
            trips.push_front(last.round_trip);
            trips.truncate(TRIPS);
            let unconfirmed_since = (!last.confirms).then(|| since.unwrap_or(now));
            self.tried.insert(member, Tried { last, trips, unconfirmed_since, missed_since: None });
        }
        before.retain(|_, old| now.since(*old.missed_since.get_or_insert(now)) < SILENCE);
        self.tried.append(&mut before);
    }

    pub(super) fn add(&self, view: View<'_>, wanted: &mut Wanted) {
        let state = view.state;
        for member in state.members.values() {
            let standing = state.alerts_of_vote(member.id);
            let Some(tried) = self.tried.get(&member.id).filter(|tried| tried.missed_since.is_none()) else {
                if self.tried.is_empty() || self.tried.contains_key(&member.id) {
                    wanted.keep(standing);
                }
                continue;
            };
            let standing: Vec<_> = standing.collect();
            let was_slow =
                standing.iter().find(|(_, alert)| matches!(alert.kind, Some(AlertKind::QuorumServerSlow { .. })));
            match (alert_of_vote(view.now, member, tried, was_slow.is_some()), was_slow) {
                // Each other figure would be another event.
                (Some(AlertKind::QuorumServerSlow { votes, .. }), Some(slow)) if matches!(slow.1.kind, Some(AlertKind::QuorumServerSlow { votes: known, .. }) if known == votes) =>
                {
                    wanted.keep([*slow]);
                }
                (Some(kind), _) => wanted.add(&member.name, kind),
                // A new pool master has not watched it for long enough.
                (None, _) if tried.distance().is_none() || !tried.last.confirms => wanted.keep(standing),
                (None, _) => {}
            }
        }
        for server in state.quorum_servers() {
            if self.silent_since.get(&server.id).is_some_and(|since| view.now.since(*since) >= SILENCE) {
                wanted.add(&server.name, AlertKind::QuorumServerSilent { server: server.id });
            }
            alert_of_place(view, server, wanted);
        }
    }
}

/// A quorum server in a VM of its own pool fails together with a host.
fn alert_of_place(view: View<'_>, server: &Member, wanted: &mut Wanted) {
    let has_address = |vm: &&crate::vm::Vm| {
        let report = vm.authority.active.and_then(|host| view.reports.last(vm.id, host));
        let runs = vm.authority.power != Power::Off;
        match report {
            Some((_, report)) => runs && report.addresses.contains(&server.peer.ip()),
            None => runs && view.state.vm_of_quorum_server(server.id) == Some(vm.id),
        }
    };
    if let Some(vm) = view.state.vms.values().find(has_address) {
        let kind = AlertKind::QuorumServerInPool { server: server.id, vm: vm.id, vm_name: vm.name.clone() };
        wanted.add(&server.name, kind);
    }
}

fn alert_of_vote(now: Instant, member: &Member, tried: &Tried, was_slow: bool) -> Option<AlertKind> {
    let Answered { stopped, disk, .. } = &tried.last;
    let has_waited = tried.unconfirmed_since.is_some_and(|since| now.since(since) >= UNCONFIRMED);
    if let Some(fault) = *disk {
        let votes = fault == crate::troubles::DiskFault::Full && stopped.is_none() && !has_waited;
        return Some(AlertKind::SystemDiskFails { member: member.id, fault, votes });
    }
    let far = tried.distance().filter(|distance| *distance >= if was_slow { NEAR_AGAIN } else { FAR });
    if let Some(distance) = far.filter(|_| member.kind == MemberKind::QuorumServer && stopped.is_none()) {
        let ms = u64::try_from(distance.as_millis()).unwrap_or(u64::MAX);
        // Until it is known whether it confirms, an alert would be reworded a moment later.
        let is_known = tried.last.confirms || has_waited;
        return is_known.then_some(AlertKind::QuorumServerSlow { server: member.id, ms, votes: !has_waited });
    }
    let why = stopped.clone().unwrap_or_else(|| "it does not confirm the changes of the pool master".to_owned());
    has_waited.then_some(AlertKind::VoteMissing { member: member.id, why })
}
