//! Decides which hosts get a copy of a new snapshot, and whose Availability Manager takes it.

use std::collections::BTreeSet;

use crate::authority::Power;
use crate::ids::{Generation, HostId};
use crate::vm::Vm;

/// What somebody has asked for.
#[derive(Debug, Clone, Copy, Default)]
pub struct Wanted {
    /// Only there.
    pub host: Option<HostId>,
    /// Also from replicas that are out of date.
    pub force: bool,
    /// The guest's file systems are left as they are.
    pub no_freeze: bool,
}

/// How a snapshot is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Plan {
    /// The hosts that get a copy.
    pub hosts: BTreeSet<HostId>,
    /// Their Availability Managers are asked: that of the guest, or, if the guest is off, that of each copy.
    pub asked: BTreeSet<HostId>,
    /// The guest is off under this record. The copies are alike only if that stays so until the last one is begun.
    pub off_at: Option<Generation>,
    /// Hosts of the VM that get no copy, and why.
    pub left_out: Vec<(HostId, Lack)>,
    /// The copy shows an older state than the VM has.
    pub is_out_of_date: bool,
}

/// Why a host gets no copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum Lack {
    #[error("is down or cut off")]
    Away,
    #[error("has a replica that is out of date")]
    OutOfDate,
    #[error("may have some of the last writes that the other host lacks, because the guest did not shut down cleanly")]
    MayDiffer,
}

/// Why no snapshot can be taken now.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Obstacle {
    /// The VM has no replica there.
    NotAHost(HostId),
    /// This host runs the guest or was named in the request, and it does not answer.
    Away(HostId),
    /// The host that was named has replicas that are out of date.
    OutOfDate(HostId),
    NoneUpToDate,
}

/// # Errors
/// The reason why no snapshot can be taken.
pub fn plan(vm: &Vm, wanted: Wanted, is_online: impl Fn(HostId) -> bool) -> Result<Plan, Obstacle> {
    let record = &vm.authority;
    let lack = |host: HostId| match (is_online(host), record.holds_all_good(host)) {
        (false, _) => Some(Lack::Away),
        (true, false) => Some(Lack::OutOfDate),
        (true, true) => None,
    };
    if let Some(host) = wanted.host {
        if !vm.hosts.contains(&host) {
            return Err(Obstacle::NotAHost(host));
        }
        match lack(host) {
            Some(Lack::OutOfDate) if wanted.force => {
                let hosts = BTreeSet::from([host]);
                let asked = hosts.clone();
                return Ok(Plan { hosts, asked, off_at: None, left_out: Vec::new(), is_out_of_date: true });
            }
            Some(Lack::OutOfDate) => return Err(Obstacle::OutOfDate(host)),
            Some(Lack::Away | Lack::MayDiffer) => return Err(Obstacle::Away(host)),
            None => {}
        }
    }
    let runs_on = record.active.filter(|_| record.power != Power::Off);
    if let Some(active) = runs_on.filter(|active| !is_online(*active)) {
        return Err(Obstacle::Away(active));
    }
    let (mut hosts, mut left_out) = (BTreeSet::new(), Vec::new());
    for host in vm.hosts.iter().copied().filter(|host| wanted.host.is_none_or(|only| only == *host)) {
        match lack(host) {
            Some(lack) => left_out.push((host, lack)),
            None => {
                hosts.insert(host);
            }
        }
    }
    // The next start keeps only one of these replicas.
    if runs_on.is_none() && !record.clean && hosts.len() > 1 {
        let kept = record.active.filter(|active| hosts.contains(active)).or_else(|| hosts.first().copied());
        left_out.extend(hosts.iter().filter(|host| Some(**host) != kept).map(|host| (*host, Lack::MayDiffer)));
        hosts.retain(|host| Some(*host) == kept);
    }
    if hosts.is_empty() {
        return Err(Obstacle::NoneUpToDate);
    }
    let asked = runs_on.map_or_else(|| hosts.clone(), |active| BTreeSet::from([active]));
    let off_at = runs_on.is_none().then_some(record.generation);
    Ok(Plan { hosts, asked, off_at, left_out, is_out_of_date: false })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::authority::AuthorityChange;
    use crate::pool::PoolState;
    use crate::pool::fixtures::{H1, H2, QUORUM, disk_id, place, protected};
    use crate::vm::{Desired, Level};

    fn planned(state: &PoolState, host: Option<HostId>, force: bool, online: &[HostId]) -> Result<Plan, Obstacle> {
        plan(state.vm(1), Wanted { host, force, no_freeze: false }, |host| online.contains(&host))
    }

    #[test]
    fn a_running_guests_manager_takes_it_on_both_hosts_and_each_manager_while_the_guest_is_off() {
        let mut state = protected();
        let off = planned(&state, None, false, &[H1, H2]).unwrap();
        assert_eq!((&off.asked, off.off_at), (&[H1, H2].into(), Some(state.generation(1))));
        state.start(1, H2, true);
        let on = planned(&state, None, false, &[H1, H2]).unwrap();
        assert_eq!((&on.hosts, &on.asked, on.off_at), (&[H1, H2].into(), &[H2].into(), None));
        let only = planned(&state, Some(H1), false, &[H1, H2]).unwrap();
        assert_eq!((&only.hosts, &only.asked, only.left_out), (&[H1].into(), &[H2].into(), Vec::new()));
        assert_eq!(planned(&state, Some(QUORUM), false, &[H1, H2]), Err(Obstacle::NotAHost(QUORUM)));
    }

    #[test]
    fn both_hosts_get_a_copy_at_every_level_of_protection() {
        for level in [Level::Restart, Level::Component, Level::System] {
            let mut state = protected();
            state.must(place(1, level, &[H1, H2]));
            state.start(1, H1, true);
            let plan = planned(&state, None, false, &[H1, H2]).unwrap();
            assert_eq!((&plan.hosts, plan.left_out), (&[H1, H2].into(), Vec::new()), "{level:?}");
        }
    }

    #[test]
    fn a_host_that_is_away_or_out_of_date_gets_no_copy_unless_that_is_forced() {
        let mut state = protected();
        state.start(1, H1, true);
        let alone = planned(&state, None, false, &[H1]).unwrap();
        assert_eq!((&alone.hosts, &alone.left_out[..]), (&[H1].into(), &[(H2, Lack::Away)][..]));
        assert_eq!(planned(&state, None, false, &[H2]), Err(Obstacle::Away(H1)));
        state.must(state.change(1, AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 }));
        let both = [H1, H2];
        assert_eq!(planned(&state, None, true, &both).unwrap().left_out, [(H2, Lack::OutOfDate)]);
        assert_eq!(planned(&state, Some(H2), false, &both), Err(Obstacle::OutOfDate(H2)));
        let forced = planned(&state, Some(H2), true, &both).unwrap();
        assert_eq!((&forced.hosts, &forced.asked, forced.is_out_of_date), (&[H2].into(), &[H2].into(), true));
    }

    #[test]
    fn replicas_that_may_differ_after_an_unclean_end_give_one_copy() {
        let mut state = protected();
        state.start(1, H2, true);
        state.wish(1, Desired::ForceOff);
        state.must(state.change(1, AuthorityChange::Ended { clean: false }));
        let plan = planned(&state, None, false, &[H1, H2]).unwrap();
        assert_eq!((&plan.hosts, &plan.left_out[..]), (&[H2].into(), &[(H1, Lack::MayDiffer)][..]));
    }
}
