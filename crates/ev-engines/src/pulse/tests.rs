//! A voter that was set back elects nobody who lacks a confirmed change, and a site that lost its power comes up again.

use proptest::prelude::*;

use super::*;

const A: MemberId = MemberId(1);
const B: MemberId = MemberId(2);
const Q: MemberId = MemberId(3);

fn kind(member: MemberId) -> MemberKind {
    if member == Q { MemberKind::QuorumServer } else { MemberKind::Host }
}

fn started(me: MemberId, own: u64, heard: &[(MemberId, u64)]) -> Pulses {
    let heard = heard.iter().map(|(member, pulse)| (*member, Pulse(*pulse))).collect();
    Pulses::after_start(me, PulseRecord { own: Pulse(own), heard })
}

fn vote(voter: &Pulses, candidate: &Pulses) -> Result<(), Doubt> {
    may_vote(&voter.shown_to(candidate.me), &candidate.stands_before(voter.me, kind(candidate.me)))
}

#[test]
fn a_quorum_server_that_was_set_back_does_not_vote_for_a_host_that_remembers_more() {
    let host = started(B, 70, &[(Q, 70)]);
    assert_eq!(vote(&started(Q, 20, &[(B, 20)]), &host), Err(Doubt::VoterSetBack));
}

#[test]
fn a_quorum_server_that_was_set_back_does_not_vote_for_a_host_that_was_away_before_the_backup() {
    let host = started(B, 10, &[(Q, 10)]);
    assert_eq!(vote(&started(Q, 20, &[(B, 10)]), &host), Err(Doubt::VoterUnsure));
}

#[test]
fn after_a_power_failure_of_the_whole_site_a_host_and_the_quorum_server_are_enough() {
    // The last pulses may not have reached the other side.
    for (host_knows, quorum_server_knows) in [(70, 50), (69, 50), (70, 49), (69, 49)] {
        let host = started(B, 50, &[(Q, host_knows)]);
        let quorum_server = started(Q, 70, &[(B, quorum_server_knows)]);
        assert_eq!(vote(&quorum_server, &host), Ok(()));
        assert_eq!(vote(&host, &quorum_server), Ok(()), "it may hold entries that no living host has");
    }
}

#[test]
fn hosts_that_were_stopped_one_after_the_other_come_up_without_the_quorum_server() {
    let (first_stopped, last_stopped) = (started(B, 50, &[(A, 50)]), started(A, 90, &[(B, 50)]));
    assert_eq!(vote(&first_stopped, &last_stopped), Ok(()));
    assert_eq!(vote(&last_stopped, &first_stopped), Err(Doubt::VoterUnsure));
}

#[test]
fn a_voter_that_lost_its_database_waits_until_a_pool_master_has_brought_it_up_to_date() {
    let mut empty = started(Q, 0, &[]);
    let host = started(B, 70, &[(Q, 70)]);
    assert_eq!(vote(&empty, &host), Err(Doubt::VoterSetBack));
    assert!(empty.hear(&host.told().into_iter().chain([(Q, Pulse(70))]).collect()));
    assert_eq!(empty.told().get(&Q), None, "others must not take its state for the newest one");
    assert_eq!(empty.brought_up_to_date(), Some(Pulse(0)));
    assert_eq!(vote(&empty, &host), Ok(()));
    let record = empty.to_save(false).unwrap();
    assert_eq!(record.own, Pulse(72), "it continues above what others remember");
    empty.saved(record);
    assert_eq!(empty.told()[&Q], Pulse(72));
}

#[test]
fn a_running_machine_that_is_set_back_with_its_memory_loses_its_vote() {
    let mut voter = started(Q, 20, &[]);
    voter.brought_up_to_date();
    assert_eq!(voter.certainty(), Certainty::Sure);
    assert!(voter.hear(&[(Q, Pulse(70))].into()));
    assert_eq!(voter.certainty(), Certainty::SetBack);
    assert!(!voter.hear(&[(Q, Pulse(70))].into()), "it is reported once");
}

#[test]
fn a_person_can_let_a_voter_vote_although_others_remember_a_newer_state() {
    let mut voter = started(Q, 20, &[]);
    voter.trusted_by_a_person();
    assert!(!voter.hear(&[(Q, Pulse(70))].into()));
    assert_eq!(vote(&voter, &started(B, 70, &[(Q, 70)])), Ok(()));
    voter.brought_up_to_date();
    assert!(voter.hear(&[(Q, Pulse(99))].into()), "the permission ends with the next pool master");
}

#[test]
fn the_pulse_rises_only_with_time_and_only_while_the_state_is_certain() {
    let mut voter = started(Q, 20, &[]);
    assert_eq!(voter.to_save(true), None);
    voter.brought_up_to_date();
    assert_eq!(voter.to_save(false), None, "many short lives must not outrun what others hear");
    assert_eq!(voter.to_save(true).unwrap().own, Pulse(21));
}

/// A member of a group that is reduced to what matters here: entries, pulses, and who is up.
#[derive(Debug, Clone)]
struct Voter {
    /// Term and number of each entry.
    log: Vec<(u64, u64)>,
    pulses: Pulses,
    is_up: bool,
}

#[derive(Debug)]
struct Group {
    voters: BTreeMap<MemberId, Voter>,
    leader: Option<MemberId>,
    term: u64,
    committed: Vec<(u64, u64)>,
    backup: Option<Voter>,
    elections: u64,
    /// Off: voters trust whatever lies on their disk, as plain consensus does.
    guarded: bool,
}

#[derive(Debug, Clone, Copy)]
enum Step {
    Write,
    /// Long enough for pulses to rise and to be heard.
    Wait,
    Stop(MemberId),
    Start(MemberId),
    StandForElection(MemberId),
    /// Of a quorum server that is up to date, and that a host hears. Nobody else stops or starts within a minute of it: nothing on any
    /// disk could tell that case from a power failure.
    BackUp,
    Restore,
}

impl Group {
    fn new(guarded: bool) -> Self {
        let voter = |member| (member, Voter { log: Vec::new(), pulses: started(member, 0, &[]), is_up: true });
        let voters = [A, B, Q].map(voter).into();
        let (leader, term, committed, backup) = (None, 0, Vec::new(), None);
        Self { voters, leader, term, committed, backup, elections: 0, guarded }
    }

    fn up(&self) -> Vec<MemberId> {
        self.voters.iter().filter(|(_, voter)| voter.is_up).map(|(id, _)| *id).collect()
    }

    /// The leader sends its log to all that are up. A member asks the others for pulses as soon as it runs, and then every few
    /// seconds. Nobody stops within these seconds: ADR 15 names that limit.
    fn replicate(&mut self) {
        self.tell_pulses();
        let up = self.up();
        let Some(leader) = self.leader.filter(|_| up.len() >= 2) else { return };
        let log = self.voters[&leader].log.clone();
        self.committed.clone_from(&log);
        for id in up {
            let voter = self.voters.get_mut(&id).unwrap();
            voter.log.clone_from(&log);
            voter.pulses.brought_up_to_date();
        }
    }

    /// All that are up tell each other the pulses that they remember.
    fn tell_pulses(&mut self) {
        let up = self.up();
        let told: Vec<Heard> = up.iter().map(|id| self.voters[id].pulses.told()).collect();
        for (id, heard) in up.iter().flat_map(|id| told.iter().map(move |heard| (id, heard))) {
            self.voters.get_mut(id).unwrap().pulses.hear(heard);
        }
    }

    fn wait(&mut self) {
        for _ in 0..2 {
            self.replicate();
            for id in self.up() {
                let pulses = &mut self.voters.get_mut(&id).unwrap().pulses;
                if let Some(record) = pulses.to_save(true) {
                    pulses.saved(record);
                }
            }
            self.tell_pulses();
        }
    }

    fn stand(&mut self, candidate: MemberId) {
        if self.leader.is_some() || !self.voters[&candidate].is_up {
            return;
        }
        let stands = &self.voters[&candidate];
        let votes = |(id, voter): (&MemberId, &Voter)| {
            let consents = !self.guarded || vote(&voter.pulses, &stands.pulses).is_ok();
            *id == candidate || voter.is_up && voter.log.last() <= stands.log.last() && consents
        };
        if self.voters.iter().filter(|one| votes(*one)).count() < 2 {
            return;
        }
        assert!(stands.log.starts_with(&self.committed), "{candidate} leads without {:?}", self.committed);
        self.elections += 1;
        self.term += 1;
        self.leader = Some(candidate);
        self.write();
    }

    fn write(&mut self) {
        let Some(leader) = self.leader.filter(|_| self.up().len() >= 2) else { return };
        let log = &mut self.voters.get_mut(&leader).unwrap().log;
        log.push((self.term, u64::try_from(log.len()).unwrap()));
        self.replicate();
    }

    fn stop(&mut self, id: MemberId) {
        let voter = self.voters.get_mut(&id).unwrap();
        voter.is_up = false;
        self.leader = self.leader.filter(|leader| *leader != id);
    }

    fn start(&mut self, id: MemberId) {
        let voter = self.voters.get_mut(&id).unwrap();
        if !voter.is_up {
            // What was heard and not saved is gone.
            voter.pulses = Pulses::after_start(id, voter.pulses.saved.clone());
            voter.is_up = true;
        }
    }

    fn step(&mut self, step: Step) {
        match step {
            Step::Write => self.write(),
            Step::Wait => self.wait(),
            Step::Stop(id) => self.stop(id),
            Step::Start(id) => self.start(id),
            Step::StandForElection(id) => self.stand(id),
            Step::BackUp => {
                self.wait();
                let quorum_server = self.voters[&Q].clone();
                let is_heard = quorum_server.is_up && self.up().len() >= 2;
                if is_heard && quorum_server.pulses.certainty() == Certainty::Sure {
                    self.backup = Some(quorum_server);
                }
                self.wait();
            }
            Step::Restore => {
                if let Some(backup) = self.backup.clone() {
                    self.stop(Q);
                    self.voters.insert(Q, Voter { is_up: false, ..backup });
                    self.start(Q);
                }
            }
        }
    }
}

fn step() -> impl Strategy<Value = Step> {
    let member = || prop_oneof![Just(A), Just(B), Just(Q)];
    prop_oneof![
        3 => Just(Step::Write),
        3 => Just(Step::Wait),
        3 => member().prop_map(Step::Stop),
        4 => member().prop_map(Step::Start),
        5 => member().prop_map(Step::StandForElection),
        1 => Just(Step::BackUp),
        1 => Just(Step::Restore),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1_000, ..ProptestConfig::default() })]

    #[test]
    fn no_confirmed_change_is_lost_to_a_quorum_server_that_is_restored_again_and_again(
        steps in proptest::collection::vec(step(), 1..80)
    ) {
        let mut group = Group::new(true);
        steps.into_iter().for_each(|step| group.step(step));
    }
}

#[test]
#[should_panic(expected = "leads without")]
fn the_same_group_loses_changes_if_voters_trust_their_disks() {
    let mut group = Group::new(false);
    let day = [Step::StandForElection(A), Step::Write, Step::BackUp, Step::Stop(B), Step::Write, Step::Stop(A)];
    let return_of_the_stale_host = [Step::Restore, Step::Start(B), Step::StandForElection(B)];
    day.into_iter().chain(return_of_the_stale_host).for_each(|step| group.step(step));
}

#[test]
fn the_quorum_server_of_yesterday_elects_nobody_until_the_other_host_is_back() {
    let mut group = Group::new(true);
    let day = [Step::StandForElection(A), Step::Write, Step::BackUp, Step::Stop(B), Step::Write, Step::Stop(A)];
    let return_of_the_stale_host = [Step::Restore, Step::Start(B), Step::StandForElection(B)];
    day.into_iter().chain(return_of_the_stale_host).for_each(|step| group.step(step));
    assert_eq!(group.elections, 1);
    [Step::Start(A), Step::StandForElection(A), Step::Wait].into_iter().for_each(|step| group.step(step));
    assert_eq!(group.elections, 2);
    assert_eq!(group.voters[&Q].pulses.certainty(), Certainty::Sure);
}

#[test]
fn a_quorum_server_that_is_restored_twice_does_not_use_a_pulse_again_that_a_stale_host_remembers() {
    let mut group = Group::new(true);
    let first_restore = [Step::StandForElection(A), Step::BackUp, Step::Restore];
    let new_master = [Step::Stop(A), Step::Start(A), Step::StandForElection(A)];
    let day = [Step::Stop(B), Step::BackUp, Step::Write, Step::Stop(A)];
    let return_of_the_stale_host = [Step::Start(B), Step::Restore, Step::StandForElection(B)];
    let steps = first_restore.into_iter().chain(new_master).chain(day).chain(return_of_the_stale_host);
    steps.for_each(|step| group.step(step));
    assert_eq!(group.elections, 2);
}
