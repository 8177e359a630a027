//! Decides which members vote in the pool's consensus group. The others only learn.
//!
//! | pool | who votes |
//! |---|---|
//! | an odd number of hosts | the hosts, at most five |
//! | an even number of hosts | the hosts and one quorum server |
//! | two hosts without a quorum server | one host, the pool master. If it is out of service: the other host |
//! | the same with an isolation address ([`crate::isolation`]) | both hosts, but for one that is out of service |
//!
//! A second quorum server never votes beside the first one, because an even number of voters survives no more failures than the odd one below
//! it. It gets the vote when the first one has been silent for a minute, and keeps the vote when the first one is back.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::ids::MemberId;
use crate::pool::{PoolState, Stage};

/// Most hosts that vote.
pub const HOST_VOTERS_MAX: usize = 5;
/// Another quorum server gets the vote of one that has been silent for this time.
pub const QUORUM_SERVER_SILENCE: Duration = Duration::from_secs(60);

/// What the pool master sees of the consensus group.
#[derive(Debug, Clone, Copy)]
pub struct Seen<'a> {
    pub master: MemberId,
    /// Those that vote now.
    pub voters: &'a BTreeSet<MemberId>,
    /// Members that do not answer, and for how long.
    pub silent: &'a BTreeMap<MemberId, Duration>,
}

/// How many of the voting members answer.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Turnout {
    pub answering: usize,
    pub voters: usize,
}

impl Turnout {
    pub(crate) fn of(voters: &BTreeSet<MemberId>, answers: impl Fn(&MemberId) -> bool) -> Self {
        Self { answering: voters.iter().filter(|id| answers(id)).count(), voters: voters.len() }
    }

    /// Without a majority, nobody can change the pool state, and protected VMs pause.
    #[must_use]
    pub fn is_majority(self) -> bool {
        self.answering * 2 > self.voters
    }
}

/// Counts the votes that the pool will have after a quorum server is removed.
#[must_use]
pub fn after_removal(state: &PoolState, seen: Seen<'_>, server: MemberId) -> Turnout {
    let mut state = state.clone();
    state.members.remove(&server);
    Turnout::of(&voters(&state, seen), |id| !seen.silent.contains_key(id))
}

/// Counts the votes while a quorum server gets another address. No other member can reach the server during that time.
#[must_use]
pub fn during_move(seen: Seen<'_>, server: MemberId) -> Turnout {
    Turnout::of(seen.voters, |id| *id != server && !seen.silent.contains_key(id))
}

/// The members that must vote.
#[must_use]
pub fn voters(state: &PoolState, seen: Seen<'_>) -> BTreeSet<MemberId> {
    let mut hosts: Vec<MemberId> = state.hosts().map(|host| host.id).collect();
    // The master first: it stays a voter however many hosts there are.
    hosts.sort_by_key(|id| (*id != seen.master, *id));
    hosts.truncate(HOST_VOTERS_MAX);
    if hosts.len().is_multiple_of(2) {
        match quorum_server(state, seen, &hosts) {
            Some(server) => hosts.push(server),
            None if hosts.len() > 2 => {}
            None => {
                let is_out = |id: &MemberId| state.stage_of(*id) == Some(Stage::Out);
                let can_lead = |id: &MemberId| !is_out(id) && (*id == seen.master || !seen.silent.contains_key(id));
                let all_are_out = hosts.iter().all(is_out);
                if hosts.iter().any(can_lead) {
                    // If the master goes, the other host leads from now on. So nothing waits when the master's machine is switched off.
                    hosts.retain(|id| !is_out(id));
                }
                // If only these two hosts vote, removing the vote of one needs the consent of both.
                let both_vote_now = seen.voters.len() == 2 && hosts.iter().all(|id| seen.voters.contains(id));
                // If a host got a vote while it does not answer, the pool would stop. It gets the vote when it is back.
                let is_one_away = hosts.iter().any(|id| *id != seen.master && seen.silent.contains_key(id));
                let must_wait = is_one_away && !both_vote_now;
                // With two votes, both are needed for a majority. So only the master votes, and the pool survives the
                // death of the other host.
                if all_are_out || must_wait || state.settings.isolation_address.is_none() {
                    hosts.truncate(1);
                }
            }
        }
    }
    hosts.into_iter().collect()
}

/// The quorum server that has the vote, or gets it.
fn quorum_server(state: &PoolState, seen: Seen<'_>, hosts: &[MemberId]) -> Option<MemberId> {
    let servers: Vec<MemberId> = state.quorum_servers().map(|server| server.id).collect();
    let answers = |id: &MemberId| !seen.silent.contains_key(id);
    let first = || servers.iter().copied().find(answers).or(servers.first().copied());
    let holder = servers.iter().copied().find(|id| seen.voters.contains(id)).or_else(first)?;
    let is_lost = seen.silent.get(&holder).is_some_and(|silence| *silence >= QUORUM_SERVER_SILENCE);
    // The change itself needs the votes of the hosts.
    let can_change = hosts.iter().all(|host| *host == seen.master || answers(host));
    let other = servers.iter().copied().find(answers).filter(|_| is_lost && can_change);
    Some(other.unwrap_or(holder))
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;
    use crate::pool::fixtures::{H1, H2, QUORUM, member, pool, upgraded};
    use crate::pool::{Command, Leaving, MaintenanceChange, MemberKind, Purpose, Settings};

    const SECOND: MemberId = MemberId(4);

    fn two_servers() -> PoolState {
        let mut state = pool();
        state.must(Command::MemberAdd { member: Box::new(member(4, MemberKind::QuorumServer)) });
        state
    }

    /// `silent`: members, and for how many seconds each has not answered.
    fn chosen(state: &PoolState, present: &[MemberId], silent: &[(MemberId, u64)]) -> Vec<MemberId> {
        let present = present.iter().copied().collect();
        let silent = silent.iter().map(|(id, seconds)| (*id, Duration::from_secs(*seconds))).collect();
        voters(state, Seen { master: H1, voters: &present, silent: &silent }).into_iter().collect()
    }

    fn with_address(mut state: PoolState) -> PoolState {
        let isolation_address = Some(IpAddr::from([192, 0, 2, 200]));
        state.must(Command::SettingsSet { settings: Settings { isolation_address, ..Settings::default() } });
        state
    }

    #[test]
    fn the_second_quorum_server_votes_only_after_the_first_was_silent_for_a_minute() {
        let state = two_servers();
        let before = [H1, H2, QUORUM];
        assert_eq!(chosen(&state, &before, &[]), before);
        assert_eq!(chosen(&state, &before, &[(QUORUM, 59)]), before);
        assert_eq!(chosen(&state, &before, &[(QUORUM, 60)]), [H1, H2, SECOND]);
        assert_eq!(chosen(&state, &before, &[(QUORUM, 60), (H2, 0)]), before, "both hosts must agree");
        assert_eq!(chosen(&state, &before, &[(QUORUM, 60), (SECOND, 5)]), before, "nobody could take its place");
    }

    #[test]
    fn a_quorum_server_that_is_back_waits_until_the_other_one_is_silent() {
        let state = two_servers();
        let now = [H1, H2, SECOND];
        assert_eq!(chosen(&state, &now, &[]), now);
        assert_eq!(chosen(&state, &now, &[(SECOND, 61)]), [H1, H2, QUORUM]);
    }

    #[test]
    fn the_first_vote_of_a_quorum_server_goes_to_one_that_answers() {
        assert_eq!(chosen(&two_servers(), &[H1], &[(QUORUM, 1)]), [H1, H2, SECOND]);
        let mut three = two_servers();
        three.must(Command::MemberAdd { member: Box::new(member(5, MemberKind::Host)) });
        assert_eq!(chosen(&three, &[H1], &[]), [H1, H2, MemberId(5)]);
    }

    #[test]
    fn four_hosts_of_which_two_are_away_need_their_quorum_server() {
        let mut state = pool();
        for number in [4, 5] {
            state.must(Command::MemberAdd { member: Box::new(member(number, MemberKind::Host)) });
        }
        let voters = BTreeSet::from([H1, H2, QUORUM, MemberId(4), MemberId(5)]);
        let left = |silent: &[MemberId]| {
            let silent = silent.iter().map(|id| (*id, Duration::ZERO)).collect();
            after_removal(&state, Seen { master: H1, voters: &voters, silent: &silent }, QUORUM)
        };
        assert_eq!(left(&[MemberId(4), MemberId(5)]), Turnout { answering: 2, voters: 4 });
        assert!(!left(&[MemberId(4), MemberId(5)]).is_majority());
        assert!(left(&[MemberId(5)]).is_majority() && left(&[QUORUM]).is_majority());
    }

    #[test]
    fn a_quorum_server_moves_without_a_pause_only_while_both_hosts_answer() {
        let voters = BTreeSet::from([H1, H2, QUORUM]);
        let is_majority = |silent: &[MemberId]| {
            let silent = silent.iter().map(|id| (*id, Duration::ZERO)).collect();
            during_move(Seen { master: H1, voters: &voters, silent: &silent }, QUORUM).is_majority()
        };
        assert!(is_majority(&[]) && is_majority(&[QUORUM]), "it can be at its new address already");
        assert!(!is_majority(&[H2]));
    }

    #[test]
    fn two_hosts_both_vote_only_with_an_isolation_address() {
        let mut state = upgraded(pool());
        assert_eq!(chosen(&with_address(state.clone()), &[H1], &[]), [H1, H2, QUORUM], "a quorum server is better");
        state.must(Command::MemberRemove { id: QUORUM });
        assert_eq!(chosen(&state, &[H1], &[]), [H1]);
        assert_eq!(chosen(&with_address(state), &[H1], &[]), [H1, H2]);
    }

    #[test]
    fn a_pool_with_an_isolation_address_loses_its_quorum_server_while_a_host_is_away_and_does_not_stop() {
        let mut state = upgraded(pool());
        state.must(Command::MemberRemove { id: QUORUM });
        let state = with_address(state);
        let away = [(H2, 5)];
        assert_eq!(chosen(&state, &[H1, H2, QUORUM], &away), [H1]);
        assert_eq!(chosen(&state, &[H1], &away), [H1]);
        assert_eq!(chosen(&state, &[H1], &[]), [H1, H2], "it is back");
        assert_eq!(chosen(&state, &[H1, H2], &away), [H1, H2], "its vote can't be taken from it without its consent");
    }

    #[test]
    fn a_host_that_goes_out_of_service_takes_no_vote_with_it() {
        let mut state = upgraded(pool());
        state.must(Command::MemberRemove { id: QUORUM });
        let how = Leaving {
            purpose: Purpose::Maintenance,
            force: false,
            stay: false,
            system_stops: false,
            at_once: false,
            until: None,
        };
        let without = |state: &PoolState, host| {
            let mut state = state.clone();
            let begin = MaintenanceChange::Begin { how, boot: uuid::Uuid::nil(), vms: BTreeMap::new() };
            for change in [begin, MaintenanceChange::Gone] {
                state.must(Command::Maintenance { host, change });
            }
            state
        };
        let both = with_address(state.clone());
        for (state, voters) in [(&both, &[H1, H2][..]), (&state, &[H1][..])] {
            assert_eq!(chosen(&without(state, H2), voters, &[]), [H1]);
            assert_eq!(chosen(&without(state, H1), voters, &[]), [H2], "the master leaves its vote to the other host");
            assert_eq!(chosen(&without(state, H1), voters, &[(H2, 0)]), voters, "nobody could lead");
        }
    }
}
