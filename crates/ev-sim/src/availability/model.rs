//! A model check of the rule for the last host: each order of events up to a length, with the real keeper and the real pool state.
//!
//! Time passes only in steps that are longer than a lease. Proposals are committed however late, and their answers are lost.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_core::authority::{Authority, AuthorityChange, Power};
use ev_core::availability::keeper::{Action, Event, Gate, Keeper, Paused, in_order};
use ev_core::ids::{Generation, HostId, MemberId};
use ev_core::pool::{Command, PoolState, Stamped};
use ev_core::time::Instant;
use ev_core::vm::{Level, Vm};

use super::first::first_state;
use super::world::{DISK, GRACE, VM};

const HERE: HostId = MemberId(1);
const THERE: HostId = MemberId(2);
const LEASE: Duration = Duration::from_secs(2);

#[derive(Debug, Clone, Copy)]
enum Move {
    /// A pool master answers a report, with a lease.
    Answer,
    /// The daemon passes the newest record on.
    Push,
    Copied,
    PartnerLost,
    /// The oldest or the newest proposal that can still be committed.
    Commit {
        is_oldest: bool,
    },
    /// A new process, with the oldest or the newest configuration.
    Restart {
        is_oldest: bool,
    },
    Wait,
}

const MOVES: [Move; 9] = [
    Move::Answer,
    Move::Push,
    Move::Copied,
    Move::PartnerLost,
    Move::Commit { is_oldest: true },
    Move::Commit { is_oldest: false },
    Move::Restart { is_oldest: true },
    Move::Restart { is_oldest: false },
    Move::Wait,
];

#[derive(Debug, Clone)]
struct State {
    vm: Vm,
    keeper: Keeper,
    now: Instant,
    gate: Gate,
    note: Option<Authority>,
    /// The record under which QEMU was started, and whether it is paused.
    guest: Option<(Generation, Paused)>,
    /// They were made under the newest record.
    proposals: Vec<AuthorityChange>,
}

/// What the check has visited.
#[derive(Debug, Clone, Copy, Default)]
pub struct Visited {
    pub states: usize,
    /// States in which the guest is served without a lease.
    pub unleased: usize,
}

/// Visits each state that this number of events can lead to, from the start of a guest whose other replica is out of date.
///
/// # Panics
/// If the gate is open without a lease while the other replica is good, or can become so by a proposal that is under way.
#[must_use]
pub fn check_model(events: usize) -> Visited {
    let mut pool = first_state(Level::Component);
    let start = AuthorityChange::Start { host: HERE, clean: false };
    let first = pool.vms[&VM].clone();
    let vm = commit(&mut pool, &first, start);
    let (keeper, now) = (new_keeper(vm.clone(), Generation::NONE), Instant(0));
    let begin = State { vm, keeper, now, gate: Gate::Closed, note: None, guest: None, proposals: Vec::new() };
    let (mut seen, mut visited) = (BTreeSet::new(), Visited::default());
    let mut front = vec![(begin, Vec::new())];
    for _ in 0..events {
        for (state, way) in std::mem::take(&mut front) {
            for next in MOVES {
                let mut state = state.clone();
                state.make(next, &mut pool, &first);
                if !seen.insert(format!("{state:?}")) {
                    continue;
                }
                let way: Vec<Move> = way.iter().copied().chain([next]).collect();
                assert!(state.gate != Gate::Open || state.has_no_rival(), "no lease after {way:?}: {state:?}");
                visited.unleased += usize::from(state.gate == Gate::Open);
                front.push((state, way));
            }
        }
    }
    Visited { states: seen.len(), ..visited }
}

fn new_keeper(vm: Vm, started: Generation) -> Keeper {
    let mut keeper = Keeper::new(HERE, GRACE, vm, started);
    keeper.allow_last_host();
    keeper
}

/// The VM after a change. One pool state serves all states of the model.
fn commit(pool: &mut PoolState, vm: &Vm, change: AuthorityChange) -> Vm {
    pool.vms.insert(VM, vm.clone());
    let command = Command::VmAuthority { id: VM, if_generation: vm.authority.generation, change };
    pool.apply(Stamped { unix_ms: 0, by: None, command });
    pool.vms[&VM].clone()
}

impl State {
    fn has_no_rival(&self) -> bool {
        let is_offer = |change: &AuthorityChange| matches!(change, AuthorityChange::ReplicaGood { .. });
        !self.vm.authority.holds_all_good(THERE) && !self.proposals.iter().any(is_offer)
    }

    fn make(&mut self, next: Move, pool: &mut PoolState, first: &Vm) {
        match next {
            Move::Answer => {
                self.tell(Event::Vm(Box::new(self.vm.clone())));
                self.tell(Event::Directive { asked_at: self.now, lease: Some(LEASE) });
            }
            Move::Push => self.tell(Event::Vm(Box::new(self.vm.clone()))),
            Move::Copied => self.tell(Event::ReplicaGood { disk: DISK, host: THERE }),
            Move::PartnerLost => self.tell(Event::ReplicaLost { disk: DISK, host: THERE }),
            Move::Commit { is_oldest } => {
                let proposals = std::mem::take(&mut self.proposals);
                if let Some(change) = if is_oldest { proposals.first() } else { proposals.last() } {
                    self.vm = commit(pool, &self.vm, change.clone());
                }
            }
            Move::Restart { is_oldest } => self.restart(if is_oldest { first.clone() } else { self.vm.clone() }),
            Move::Wait => {
                self.now = self.now.after(2 * LEASE);
                self.tell(Event::Tick);
            }
        }
    }

    fn restart(&mut self, vm: Vm) {
        let started = self.guest.map_or(Generation::NONE, |(since, _)| since);
        (self.keeper, self.gate) = (new_keeper(vm, started), Gate::Closed);
        if let Some((since, paused)) = self.guest {
            self.note.clone().and_then(|noted| self.keeper.take_note(since, noted));
            self.tell(Event::Attached { since, paused });
        }
    }

    fn tell(&mut self, event: Event) {
        let mut actions = Vec::new();
        self.keeper.step(self.now, event, &mut actions);
        let done: Vec<Event> = in_order(actions).into_iter().filter_map(|action| self.perform(action)).collect();
        done.into_iter().for_each(|event| self.tell(event));
    }

    /// Returns what QEMU answers.
    fn perform(&mut self, action: Action) -> Option<Event> {
        let Power::On { since } = self.vm.authority.power else { panic!("nothing ends the guest") };
        let (paused, done) = match action {
            Action::Start { .. } => (Paused::No, Event::Started),
            Action::Pause => (Paused::Yes, Event::PausedNow),
            Action::Resume => (Paused::No, Event::ResumedNow),
            other => {
                self.note_effect(other);
                return None;
            }
        };
        self.guest = Some((since, paused));
        Some(done)
    }

    fn note_effect(&mut self, action: Action) {
        match action {
            Action::Gate(gate) => self.gate = gate,
            Action::NoteLastHost(record) => self.note = Some(record),
            Action::ForgetLastHost => self.note = None,
            Action::Propose { seen, change } if seen == self.vm.authority.generation => {
                if !self.proposals.contains(&change) {
                    self.proposals.push(change);
                }
            }
            Action::Propose { .. } | Action::SetRoles { .. } => {}
            other => panic!("nothing asks for {other:?}"),
        }
    }
}
