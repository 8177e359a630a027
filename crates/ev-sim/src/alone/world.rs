//! Machines, the links between them, and the pool's changes: a machine that reaches a majority can make one at once.

use std::collections::{BTreeMap, BTreeSet};

use ev_core::authority::{AuthorityChange, Power};
use ev_core::ids::MemberId;
use ev_core::pool::{Command, Descent, FilesOwner, Member, MemberKind, NUMBERS_LEFT_FREE, Outcome, PoolState, Stamped};
use ev_core::vm::Level;

use super::disks::Folder;
use super::run::Summary;
use crate::availability::first::{first_state, member};
use crate::availability::world::VM;
use crate::rng::Rng;

pub(super) const QUORUM_SERVER: usize = 2;
pub(super) const MACHINES: usize = 4;

/// What a machine knows of its pool.
#[derive(Debug, Clone)]
pub(super) struct Copy {
    pub me: MemberId,
    pub state: PoolState,
    /// The changes that led to the state, by numbers that are never used twice.
    pub history: Vec<u64>,
    pub voters: BTreeSet<MemberId>,
}

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub up: bool,
    /// It burnt down.
    pub lost: bool,
    /// `None`: it belongs to no pool.
    pub copy: Option<Copy>,
    pub folder: Option<Folder>,
    pub aside: Vec<Folder>,
}

pub(super) struct World {
    pub rng: Rng,
    pub machines: Vec<Machine>,
    /// Pairs of machines that don't reach each other, the lower one first.
    pub cut: BTreeSet<(usize, usize)>,
    /// Which machine got a number, in whatever history.
    pub numbers: BTreeMap<MemberId, usize>,
    pub acknowledged: BTreeSet<u64>,
    pub next_write: u64,
    next_change: u64,
    pub sum: Summary,
    traces: bool,
}

/// The machine as a member, whatever its number.
fn member_of(machine: usize) -> Member {
    let kind = if machine == QUORUM_SERVER { MemberKind::QuorumServer } else { MemberKind::Host };
    member(u64::try_from(machine).unwrap_or_default() + 1, kind)
}

/// A change of the VM's record as it stands.
pub(super) fn change_of(state: &PoolState, change: AuthorityChange) -> Command {
    Command::VmAuthority { id: VM, if_generation: state.vms[&VM].authority.generation, change }
}

/// An odd number of members, the one that decides among them.
fn voters_of(state: &PoolState, leader: MemberId) -> BTreeSet<MemberId> {
    let mut voters: Vec<MemberId> = state.members.keys().copied().collect();
    voters.sort_by_key(|id| (*id != leader, state.members[id].kind == MemberKind::Host, *id));
    if voters.len().is_multiple_of(2) {
        voters.pop();
    }
    voters.into_iter().collect()
}

impl World {
    pub(super) fn new(seed: u64) -> Self {
        let state = first_state(Level::Component);
        let pool = state.pool.as_ref().expect("it was created").id;
        let mut world = Self {
            rng: Rng::new(seed),
            machines: (0..MACHINES).map(|_| Machine { up: true, ..Machine::default() }).collect(),
            cut: BTreeSet::new(),
            numbers: BTreeMap::new(),
            acknowledged: BTreeSet::new(),
            next_write: 0,
            next_change: 0,
            sum: Summary::default(),
            traces: std::env::var_os("EVENKEEL_TRACE").is_some(),
        };
        for (machine, me) in (0..3).zip([1, 2, 3].map(MemberId)) {
            let voters = voters_of(&state, MemberId(1));
            world.machines[machine].copy = Some(Copy { me, state: state.clone(), history: vec![0], voters });
            world.numbers.insert(me, machine);
            if machine != QUORUM_SERVER {
                let owner = FilesOwner { pool, host: me, vm: VM };
                world.machines[machine].folder = Some(Folder { owner, writes: BTreeSet::new() });
            }
        }
        world
    }

    pub(super) fn tell(&self, what: impl FnOnce() -> String) {
        if self.traces {
            eprintln!("{}", what());
        }
    }

    pub(super) fn number(&self, machine: usize) -> Option<MemberId> {
        self.machines[machine].copy.as_ref().map(|copy| copy.me)
    }

    pub(super) fn reaches(&self, one: usize, other: usize) -> bool {
        let (up, pair) = (self.machines[one].up && self.machines[other].up, (one.min(other), one.max(other)));
        up && (one == other || !self.cut.contains(&pair))
    }

    /// Whether the first machine counts the second one among its members, under the number that this one has.
    pub(super) fn knows(&self, one: usize, other: usize) -> bool {
        let (Some(own), Some(its)) = (&self.machines[one].copy, self.number(other)) else { return false };
        own.state.members.get(&its).is_some_and(|member| member.uuid == member_of(other).uuid)
    }

    /// A machine asks every member that it knows. One that was removed, or left behind, is told so, and leaves its pool.
    pub(super) fn ask_members(&mut self, machine: usize) {
        let Some(me) = self.number(machine) else { return };
        let says_removed = |other: &usize| {
            let copy = self.machines[*other].copy.as_ref();
            self.reaches(machine, *other)
                && self.knows(machine, *other)
                && copy.is_some_and(|copy| copy.state.is_removed(me))
        };
        if let Some(other) = (0..MACHINES).filter(|other| *other != machine).find(says_removed) {
            self.tell(|| format!("machine {machine} hears from {other} that it was removed"));
            self.machines[machine].copy = None;
            self.sum.refused += 1;
        }
    }

    /// A host asks every machine that it knows, left behind or not, by which steps its pool was continued. One of an older pool leaves it.
    pub(super) fn compare_pools(&mut self, machine: usize) {
        for other in (0..MACHINES).filter(|other| *other != machine) {
            let (Some(own), Some(its)) = (&self.machines[machine].copy, &self.machines[other].copy) else { continue };
            let is_known = own
                .state
                .members
                .values()
                .chain(own.state.left_behind.values())
                .any(|member| member.uuid == member_of(other).uuid);
            if machine == QUORUM_SERVER || !is_known || !self.reaches(machine, other) {
                continue;
            }
            // Each of both looks whether its own pool is the older one. What a quorum server says does not count.
            let older = if own.state.descent(&its.state.continued) == Descent::Older && other != QUORUM_SERVER {
                machine
            } else if its.state.descent(&own.state.continued) == Descent::Older {
                other
            } else {
                continue;
            };
            self.tell(|| format!("machine {older} hears that its pool was continued without it"));
            self.machines[older].copy = None;
            self.sum.refused += 1;
        }
    }

    /// The machines that accept each other as members of one pool, this one included.
    pub(super) fn group(&self, machine: usize) -> Vec<usize> {
        let together = |other: &usize| {
            *other == machine
                || self.reaches(machine, *other) && self.knows(machine, *other) && self.knows(*other, machine)
        };
        if self.machines[machine].up && self.machines[machine].copy.is_some() {
            (0..MACHINES).filter(together).collect()
        } else {
            Vec::new()
        }
    }

    /// Whether this machine can decide now. If so, all that it reaches are brought up to date.
    pub(super) fn leads(&mut self, machine: usize) -> bool {
        let group = self.group(machine);
        let copies: Vec<&Copy> = group.iter().filter_map(|other| self.machines[*other].copy.as_ref()).collect();
        let Some(newest) = copies.iter().max_by_key(|copy| copy.history.len()) else { return false };
        let present = copies.iter().filter(|copy| newest.voters.contains(&copy.me)).count();
        if machine == QUORUM_SERVER || present * 2 <= newest.voters.len() {
            return false;
        }
        let one_history = copies.iter().all(|copy| newest.history.starts_with(&copy.history));
        assert!(one_history, "two histories of the pool are mixed: {group:?}");
        let newest = Copy::clone(newest);
        for other in group {
            if let Some(copy) = &mut self.machines[other].copy {
                *copy = Copy { me: copy.me, ..newest.clone() };
            }
        }
        true
    }

    /// Commits a change, if this machine can decide now.
    pub(super) fn commit(&mut self, machine: usize, command: Command) -> Option<Outcome> {
        if !self.leads(machine) {
            return None;
        }
        self.next_change += 1;
        let (change, group) = (self.next_change, self.group(machine));
        let mut newest = self.machines[machine].copy.clone()?;
        let outcome = newest.state.apply(Stamped { unix_ms: change, by: None, command });
        newest.history.push(change);
        newest.voters = voters_of(&newest.state, newest.me);
        for other in group {
            if let Some(copy) = &mut self.machines[other].copy {
                *copy = Copy { me: copy.me, ..newest.clone() };
            }
        }
        Some(outcome)
    }

    /// A machine without a pool joins the one that another machine belongs to.
    pub(super) fn join(&mut self, machine: usize, at: usize) {
        let Some(Outcome::MemberAdded(me)) =
            self.commit(at, Command::MemberAdd { member: Box::new(member_of(machine)) })
        else {
            return;
        };
        let before = self.numbers.insert(me, machine);
        assert!(
            before.is_none_or(|before| before == machine),
            "number {me} was given to machines {before:?} and {machine}"
        );
        self.tell(|| format!("machine {machine} joins machine {at} as member {me}"));
        let copy = self.machines[at].copy.clone();
        self.machines[machine].copy = copy.map(|copy| Copy { me, ..copy });
        self.sum.joined += 1;
        self.dispose(machine);
    }

    /// A person runs `ev pool-continue-alone`.
    pub(super) fn continue_alone(&mut self, machine: usize) {
        self.next_change += 1;
        let (change, drawn) = (self.next_change, self.rng.within(0..1_000_000_000));
        let Some(copy) = &mut self.machines[machine].copy else { return };
        let first = copy.state.next_member + NUMBERS_LEFT_FREE + drawn;
        copy.state.continue_alone(change, copy.me, first);
        copy.history.push(change);
        copy.voters = [copy.me].into();
        self.sum.alone += 1;
        self.tell(|| format!("machine {machine} continues alone"));
    }

    /// The machine on which the VM runs, by the state that this machine knows, if that is this one.
    pub(super) fn runs_vm(&self, machine: usize) -> bool {
        let copy = self.machines[machine].copy.as_ref();
        copy.is_some_and(|copy| {
            let record = &copy.state.vms[&VM].authority;
            record.active == Some(copy.me) && record.power != Power::Off
        })
    }
}
