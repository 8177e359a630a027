//! The last host of a VM needs no lease, and needs it again before another replica can become good.

use std::time::Duration;

use super::{Action, Event, Gate, Keeper, Paused, in_order};
use crate::authority::{Authority, AuthorityChange, Power};
use crate::ids::Generation;
use crate::pool::PoolState;
use crate::pool::fixtures::{H1, H2, disk_id, protected};
use crate::report::GuestState;
use crate::time::Instant;
use crate::vm::Vm;

const LEASE: Duration = Duration::from_secs(2);
const HOUR_MS: u64 = 3_600_000;
const LOST: fn() -> AuthorityChange = || AuthorityChange::ReplicaLost { disk: disk_id(1, 0), host: H2 };
const GOOD: fn() -> AuthorityChange = || AuthorityChange::ReplicaGood { disk: disk_id(1, 0), host: H2 };
const COPIED: fn() -> Event = || Event::ReplicaGood { disk: disk_id(1, 0), host: H2 };

fn at(ms: u64) -> Instant {
    Instant(ms * 1_000_000)
}

struct Bench {
    state: PoolState,
    keeper: Keeper,
    gate: Gate,
    note: Option<Authority>,
}

impl Bench {
    /// Level 2, to be started on host 1. After an unclean end, only that host's replica is good.
    fn ordered(is_allowed: bool, clean: bool) -> Self {
        let mut state = protected();
        state.start(1, H1, clean);
        let mut keeper = Keeper::new(H1, Duration::from_secs(10), state.vm(1).clone(), Generation::NONE);
        if is_allowed {
            keeper.allow_last_host();
        }
        Self { state, keeper, gate: Gate::Closed, note: None }
    }

    /// The guest runs, and the other replica was lost at 200 ms.
    fn alone(is_allowed: bool) -> Self {
        let mut bench = Self::ordered(is_allowed, true);
        bench.hear(0);
        bench.tell(100, Event::Started);
        bench.commit(200, LOST());
        bench
    }

    fn since(&self) -> Generation {
        let Power::On { since } = self.state.record(1).power else { panic!("it is off") };
        since
    }

    fn tell(&mut self, ms: u64, event: Event) -> Vec<Action> {
        let mut out = Vec::new();
        self.keeper.step(at(ms), event, &mut out);
        let mut out = in_order(out);
        out.retain(|action| !matches!(action, Action::SetRoles { .. }));
        for action in &out {
            if let Action::Gate(gate) = action {
                self.gate = *gate;
            } else if let Action::NoteLastHost(record) = action {
                self.note = Some(record.clone());
            } else if *action == Action::ForgetLastHost {
                self.note = None;
            }
        }
        out
    }

    /// A pool master's answer with a lease.
    fn hear(&mut self, ms: u64) -> Vec<Action> {
        let mut out = self.tell(ms, Event::Vm(Box::new(self.state.vm(1).clone())));
        out.extend(self.tell(ms, Event::Directive { asked_at: at(ms), lease: Some(LEASE) }));
        out
    }

    fn commit(&mut self, ms: u64, change: AuthorityChange) {
        self.state.must(self.state.change(1, change));
        self.hear(ms);
    }

    /// A new process takes up the guest, with `vm` in its configuration file.
    fn restart(&mut self, ms: u64, vm: Vm) -> Option<Generation> {
        let since = self.since();
        (self.keeper, self.gate) = (Keeper::new(H1, Duration::from_secs(10), vm, since), Gate::Closed);
        self.keeper.allow_last_host();
        let clear = self.note.clone().and_then(|noted| self.keeper.take_note(since, noted));
        self.tell(ms, Event::Attached { since, paused: Paused::No });
        clear
    }

    fn proposal(&self, change: AuthorityChange) -> Action {
        Action::Propose { seen: self.state.generation(1), change }
    }
}

#[test]
fn the_last_host_runs_its_guest_for_hours_without_a_lease() {
    let mut bench = Bench::alone(true);
    assert_eq!(bench.tell(HOUR_MS, Event::Tick), []);
    assert_eq!((bench.gate, bench.keeper.guest_state()), (Gate::Open, GuestState::Running { since: bench.since() }));
}

#[test]
fn while_a_member_does_not_know_the_rule_the_guest_is_paused() {
    let mut bench = Bench::alone(false);
    assert_eq!(bench.tell(HOUR_MS, Event::Tick), [Action::Gate(Gate::Closed), Action::Pause]);
    assert_eq!(bench.note, None);
}

#[test]
fn a_good_replica_is_proposed_only_with_a_lease_and_the_gate_follows_that_lease_first() {
    let mut bench = Bench::alone(true);
    assert_eq!(bench.tell(HOUR_MS, COPIED()), [], "the guest would be paused");
    let leased = Action::Gate(Gate::OpenUntil(at(HOUR_MS + 100).after(LEASE)));
    assert_eq!(bench.hear(HOUR_MS + 100), [leased, Action::ForgetLastHost, bench.proposal(GOOD())]);
    let actions = bench.tell(2 * HOUR_MS, Event::Tick);
    assert_eq!(actions[..2], [Action::Gate(Gate::Closed), Action::Pause], "the proposal may have been committed");
}

#[test]
fn a_newer_record_without_the_other_replica_makes_the_proposal_void() {
    let mut bench = Bench::alone(true);
    bench.tell(300, COPIED());
    bench.commit(400, LOST());
    assert_eq!((bench.gate, bench.note.as_ref()), (Gate::Open, Some(bench.state.record(1))));
}

#[test]
fn a_new_process_continues_by_the_note_although_its_configuration_is_older() {
    let mut bench = Bench::alone(true);
    let older = Bench::ordered(true, true).state.vm(1).clone();
    assert_eq!(bench.restart(HOUR_MS, older), Some(bench.state.generation(1)));
    assert_eq!((bench.tell(2 * HOUR_MS, Event::Tick), bench.gate), (vec![], Gate::Open));
}

#[test]
fn a_new_process_waits_for_a_pool_master_if_the_earlier_one_has_proposed_a_good_replica() {
    let mut bench = Bench::alone(true);
    bench.tell(300, COPIED());
    assert_eq!(bench.restart(400, bench.state.vm(1).clone()), None);
    bench.hear(500);
    assert_eq!(bench.gate, Gate::Closed);
}

#[test]
fn the_note_of_an_earlier_guest_is_ignored() {
    let mut bench = Bench::alone(true);
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H1, clean: false }));
    assert_eq!((bench.restart(300, bench.state.vm(1).clone()), bench.gate), (None, Gate::Closed));
}

#[test]
fn under_the_first_record_that_a_process_hears_it_needs_a_lease_and_asks_for_a_newer_one() {
    let mut bench = Bench::ordered(true, false);
    bench.hear(0);
    assert_eq!(bench.tell(100, Event::Started), [bench.proposal(LOST())]);
    assert_eq!(bench.gate, Gate::OpenUntil(at(0).after(LEASE)));
    bench.commit(200, LOST());
    assert_eq!(bench.gate, Gate::Open);
}

#[test]
fn the_last_host_starts_no_guest_without_a_lease() {
    let mut bench = Bench::alone(true);
    bench.tell(300, Event::Ended { cause: crate::report::EndCause::Hung, clean: false });
    bench.state.must(bench.state.change(1, AuthorityChange::Start { host: H1, clean: false }));
    assert_eq!(bench.tell(HOUR_MS, Event::Vm(Box::new(bench.state.vm(1).clone()))), []);
}

#[test]
fn a_vm_without_disks_has_no_last_host() {
    let record = Authority { good: [].into(), ..Bench::alone(true).state.record(1).clone() };
    assert_eq!(record.last_host(), None);
}
