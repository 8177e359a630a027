//! What an AM does with its guest, step by step along the diagram.

use std::time::Duration;

use super::{Action, Event, Gate, Keeper, Paused, Role};
use crate::authority::AuthorityChange;
use crate::availability::lease::HostLease;
use crate::ids::Generation;
use crate::pool::fixtures::{H1, H2, create, disk_id, pool, protected, vm_id};
use crate::pool::{Command, PoolState};
use crate::report::{EndCause, GuestState};
use crate::time::Instant;
use crate::vm::{Desired, Vm};

const LEASE: Duration = Duration::from_secs(2);
const GRACE: Duration = Duration::from_secs(10);

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

/// An AM on host 1 and what the pool state says.
struct Bench {
    state: PoolState,
    keeper: Keeper,
}

impl Bench {
    fn new(state: PoolState) -> Self {
        let keeper = Keeper::new(H1, GRACE, state.vm(1).clone(), Generation::NONE);
        Self { state, keeper }
    }

    /// Level 2, to run on host 1; nothing was heard yet.
    fn ordered() -> Self {
        let mut state = protected();
        state.start(1, H1, true);
        Self::new(state)
    }

    /// The guest runs with a lease from 0 on.
    fn running() -> Self {
        let mut bench = Self::ordered();
        let since = bench.since();
        assert_eq!(guests(bench.lease(0)), [Action::Start { since }]);
        assert_eq!(guests(bench.at(100, Event::Started)), []);
        bench
    }

    fn since(&self) -> Generation {
        match self.state.record(1).power {
            crate::authority::Power::On { since } => since,
            crate::authority::Power::Off => panic!("it is off"),
        }
    }

    fn at(&mut self, ms: u64, event: Event) -> Vec<Action> {
        let mut out = Vec::new();
        self.keeper.step(at(ms), event, &mut out);
        out
    }

    fn tick(&mut self, ms: u64) -> Vec<Action> {
        self.at(ms, Event::Tick)
    }

    fn lease(&mut self, ms: u64) -> Vec<Action> {
        self.at(ms, Event::Directive { asked_at: at(ms), lease: Some(LEASE) })
    }

    /// Tells the AM the pool state's record.
    fn tell(&mut self, ms: u64) -> Vec<Action> {
        let vm = Box::new(self.state.vm(1).clone());
        self.at(ms, Event::Vm(vm))
    }
}

/// What concerns the guest alone.
fn guests(actions: Vec<Action>) -> Vec<Action> {
    let about_guest = |action: &Action| !matches!(action, Action::Gate(_) | Action::SetRoles { .. });
    actions.into_iter().filter(about_guest).collect()
}

fn gates(actions: &[Action]) -> Vec<Gate> {
    let gate = |action: &Action| if let Action::Gate(gate) = action { Some(*gate) } else { None };
    actions.iter().filter_map(gate).collect()
}

#[test]
fn starts_only_with_a_lease_and_once() {
    let mut bench = Bench::ordered();
    assert_eq!(guests(bench.tick(0)), [], "no master was heard");
    assert_eq!(guests(bench.at(10, Event::Directive { asked_at: at(0), lease: None })), [], "heard, without a lease");
    let since = bench.since();
    assert_eq!(guests(bench.lease(20)), [Action::Start { since }]);
    assert_eq!(guests(bench.lease(30)), []);
    assert_eq!(bench.keeper.guest_state(), GuestState::Starting { since });
}

/// The guest has ended, and the pool has ordered another start. The keeper still has its lease, and has not heard of that start.
fn between_two_boots() -> Bench {
    let mut bench = Bench::running();
    bench.at(200, Event::Ended { cause: EndCause::Forced, clean: true });
    bench.state.start(1, H1, true);
    bench
}

#[test]
fn a_start_that_comes_with_a_refusal_waits_for_the_hardware_of_that_start() {
    let mut bench = between_two_boots();
    let (older, record) = (Box::new(bench.keeper.vm().clone()), Some(bench.state.record(1).clone()));
    assert_eq!(guests(bench.at(300, Event::ProposalAnswered { record })), []);
    assert_eq!(guests(bench.at(301, Event::Record(older.authority.clone()))), []);
    assert_eq!(guests(bench.at(302, Event::Vm(older))), [], "this is the hardware of the last start");
    assert_eq!(guests(bench.tell(303)), [Action::Start { since: bench.since() }]);
}

#[test]
fn a_keeper_that_cannot_read_the_settings_starts_the_guest_with_the_known_ones() {
    let mut bench = between_two_boots();
    let record = bench.state.record(1).clone();
    bench.at(300, Event::ProposalAnswered { record: Some(record.clone()) });
    assert_eq!(guests(bench.at(301, Event::Record(record))), [Action::Start { since: bench.since() }]);
}

#[test]
fn level_0_needs_a_master_heard_and_no_lease() {
    let mut state = pool();
    state.must(create(1));
    state.start(1, H1, true);
    let mut bench = Bench::new(state);
    assert_eq!(guests(bench.tick(0)), []);
    let actions = bench.at(1, Event::Directive { asked_at: at(0), lease: None });
    assert_eq!(guests(actions.clone()), [Action::Start { since: bench.since() }]);
    assert_eq!(gates(&actions), [Gate::Open]);
    assert_eq!(guests(bench.tick(3_600_000)), []);
}

#[test]
fn the_gate_is_open_as_long_as_the_lease_counted_from_the_question() {
    let mut bench = Bench::ordered();
    let granted = bench.at(500, Event::Directive { asked_at: at(0), lease: Some(LEASE) });
    assert_eq!(gates(&granted), [Gate::OpenUntil(at(2_000))]);
    // An answer that was overtaken by a newer one takes nothing away.
    assert_eq!(gates(&bench.lease(700)), [Gate::OpenUntil(at(2_700))]);
    assert_eq!(gates(&bench.at(800, Event::Directive { asked_at: at(100), lease: Some(LEASE) })), []);
    assert_eq!(gates(&bench.tick(2_700)), [Gate::Closed]);
}

#[test]
fn a_guest_that_no_master_answers_stays_paused_until_one_does() {
    let mut bench = Bench::running();
    assert_eq!(guests(bench.tick(1_999)), []);
    assert_eq!(guests(bench.tick(2_000)), [Action::Pause]);
    assert_eq!(guests(bench.at(2_010, Event::PausedNow)), []);
    assert_eq!(guests(bench.tick(3_600_000)), [], "a busy host or an election costs time, not the guest");
    assert_eq!(guests(bench.lease(3_600_100)), [Action::Resume]);
}

#[test]
fn a_guest_that_masters_deny_a_lease_ends_after_the_grace_time() {
    let mut bench = Bench::running();
    let deny = |ms| Event::Directive { asked_at: at(ms), lease: None };
    assert_eq!(guests(bench.at(1_900, deny(1_900))), []);
    assert_eq!(guests(bench.tick(2_000)), [Action::Pause]);
    assert_eq!(guests(bench.at(2_010, Event::PausedNow)), []);
    assert_eq!(guests(bench.at(7_000, deny(7_000))), []);
    assert_eq!(guests(bench.at(16_900, deny(16_900))), []);
    assert_eq!(guests(bench.tick(17_000)), [Action::End { cause: EndCause::LeaseLost }]);
    let since = bench.since();
    bench.at(17_100, Event::Ended { cause: EndCause::LeaseLost, clean: true });
    assert_eq!(bench.keeper.guest_state(), GuestState::Ended { since, cause: EndCause::LeaseLost, clean: true });
    assert_eq!(guests(bench.lease(17_200)), [], "only a newer record starts it again");
}

/// What the host's daemon got when it asked at `ms`.
fn host_lease(ms: u64, generation: Generation) -> HostLease {
    HostLease { generation, asked_at: at(ms), lease: Some(LEASE), report_wanted: false }
}

#[test]
fn a_lease_of_the_host_keeps_the_guest_running_under_the_record_that_it_was_granted_for() {
    let mut bench = Bench::running();
    let generation = bench.state.generation(1);
    bench.keeper.take_host_lease(&host_lease(900, generation));
    assert_eq!(gates(&bench.tick(1_000)), [Gate::OpenUntil(at(2_900))]);
    bench.keeper.take_host_lease(&host_lease(1_050, generation.next()));
    assert_eq!(gates(&bench.tick(1_100)), [], "this AM knows another record");
    assert_eq!(guests(bench.tick(2_899)), []);
    assert_eq!(guests(bench.tick(2_900)), [Action::Pause]);
    assert_eq!(guests(bench.at(2_910, Event::PausedNow)), []);
    bench.keeper.take_host_lease(&host_lease(4_900, generation));
    assert_eq!(guests(bench.tick(5_000)), [Action::Resume], "as soon as there is one");
}

#[test]
fn a_new_process_starts_nothing_by_a_lease_that_the_host_got_for_an_earlier_one() {
    let mut bench = Bench::ordered();
    bench.keeper.take_host_lease(&host_lease(0, bench.state.generation(1)));
    assert_eq!(guests(bench.tick(10)), []);
    assert_eq!(guests(bench.at(20, Event::Directive { asked_at: at(15), lease: None })), [], "no lease was taken in");
}

#[test]
fn a_guest_given_to_another_host_ends_and_its_gate_closes_at_once() {
    let mut bench = Bench::running();
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H2, clean: false }));
    let actions = bench.tell(1_000);
    assert!(actions.contains(&Action::End { cause: EndCause::Superseded }), "{actions:?}");
    assert_eq!(gates(&actions), [Gate::Closed]);
    let replica = Role::Replica { coordinator: Some(H2) };
    assert!(actions.iter().any(|action| matches!(action, Action::SetRoles { role, .. } if *role == replica)));
    assert_eq!(gates(&bench.lease(1_100)), [], "a late lease opens nothing");
}

#[test]
fn an_older_record_changes_nothing() {
    let mut bench = Bench::running();
    let newest = bench.keeper.vm().clone();
    let old = Vm { authority: protected().record(1).clone(), ..newest.clone() };
    assert!(old.authority.generation < newest.authority.generation);
    assert_eq!(bench.at(200, Event::Vm(Box::new(old))), []);
    assert_eq!(bench.keeper.vm(), &newest);
}

#[test]
fn what_was_started_here_and_is_gone_is_not_started_again() {
    let state = Bench::ordered().state;
    let mut bench = Bench::new(state);
    let since = bench.since();
    bench.keeper = Keeper::new(H1, GRACE, bench.state.vm(1).clone(), since);
    assert_eq!(guests(bench.lease(0)), []);
    assert!(matches!(bench.keeper.guest_state(), GuestState::Ended { since: of, clean: false, .. } if of == since));
    // The master's next record starts it.
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H1, clean: false }));
    assert_eq!(guests(bench.tell(100)), [Action::Start { since: bench.since() }]);
}

#[test]
fn an_attached_guest_is_not_ended_for_an_old_record() {
    let mut old = protected();
    old.start(1, H2, true);
    let mut bench = Bench::new(old);
    // Meanwhile the guest was started here, and this process's predecessor died before the news was on disk.
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H1, clean: true }));
    let since = bench.since();
    assert_eq!(guests(bench.at(0, Event::Attached { since, paused: Paused::No })), []);
    assert_eq!(guests(bench.at(20, Event::Directive { asked_at: at(15), lease: Some(LEASE) })), []);
    let told = bench.tell(21);
    assert_eq!(guests(told.clone()), []);
    assert_eq!(gates(&told), [Gate::OpenUntil(at(2_015))]);
}

#[test]
fn an_attached_guest_is_ended_when_the_newer_record_is_another_hosts() {
    let mut bench = Bench::ordered();
    let since = bench.since();
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H2, clean: false }));
    bench.keeper = Keeper::new(H1, GRACE, bench.state.vm(1).clone(), Generation::NONE);
    let actions = bench.at(0, Event::Attached { since, paused: Paused::Yes });
    assert_eq!(guests(actions), [Action::End { cause: EndCause::Superseded }]);
}

#[test]
fn a_wish_to_power_down_is_repeated_until_the_guest_ends() {
    let mut bench = Bench::running();
    bench.state.wish(1, Desired::Shutdown);
    assert_eq!(guests(bench.tell(200)), [Action::PowerDown]);
    for ms in [1_000, 2_000, 3_000, 4_000, 5_000] {
        assert_eq!(guests(bench.lease(ms)), []);
    }
    assert_eq!(guests(bench.lease(5_200)), [Action::PowerDown]);
    bench.state.wish(1, Desired::ForceOff);
    assert_eq!(guests(bench.tell(5_300)), [Action::End { cause: EndCause::Forced }]);
}

#[test]
fn leaves_only_when_its_guest_has_ended() {
    let mut bench = Bench::running();
    assert_eq!(guests(bench.at(200, Event::VmGone)), [Action::End { cause: EndCause::Superseded }]);
    assert_eq!(guests(bench.tick(300)), []);
    let ended = Event::Ended { cause: EndCause::Superseded, clean: true };
    assert_eq!(guests(bench.at(400, ended)), [Action::Leave]);
    assert_eq!(bench.tick(500), []);
}

#[test]
fn a_replica_that_was_lost_is_proposed_again_until_answered() {
    let mut bench = Bench::running();
    let change = AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 };
    let seen = bench.state.generation(1);
    let proposal = Action::Propose { seen, change: change.clone() };
    let lost = Event::ReplicaLost { disk: disk_id(1, 0), host: H2 };
    assert_eq!(guests(bench.at(200, lost)), std::slice::from_ref(&proposal));
    assert_eq!(guests(bench.lease(1_000)), []);
    assert_eq!(guests(bench.tick(1_700)), [proposal]);
    bench.state.must(Command::VmAuthority { id: vm_id(1), if_generation: seen, change });
    assert_eq!(guests(bench.tell(1_800)), []);
    assert_eq!(guests(bench.lease(4_000)), []);
}

#[test]
fn a_record_without_the_vms_settings_is_obeyed_like_one_with_them() {
    let (mut whole, mut alone) = (Bench::running(), Bench::running());
    for bench in [&mut whole, &mut alone] {
        let change = bench.state.change(1, AuthorityChange::Start { host: H2, clean: false });
        bench.state.must(change);
    }
    let record = alone.state.record(1).clone();
    let actions = alone.at(200, Event::Record(record));
    assert_eq!(actions, whole.tell(200));
    assert!(!guests(actions).is_empty(), "another host runs the guest now");
    assert_eq!(alone.keeper.vm(), whole.keeper.vm());
}

#[test]
fn the_replicas_on_a_host_that_is_out_of_service_are_given_up_when_the_guest_runs() {
    let mut bench = Bench::ordered();
    bench.state.vms.get_mut(&vm_id(1)).unwrap().host_out = Some(H2);
    bench.tell(0);
    assert_eq!(guests(bench.lease(0)), [Action::Start { since: bench.since() }]);
    let change = AuthorityChange::StandbyLost { host: H2 };
    let asked = Action::Propose { seen: bench.since(), change: change.clone() };
    assert_eq!(guests(bench.at(100, Event::Started)), [asked]);
    bench.state.must(bench.state.change(1, change));
    assert_eq!(guests(bench.tell(200)), []);
}
