//! Moves the PVM from host to host, and cancels some of the moves, while everything else goes wrong too.

use std::collections::BTreeMap;

use ev_core::features::FeatureLevel;
use ev_core::ids::{HostId, MemberId};
use ev_core::jobs::{Look, look};
use ev_core::pool::{Command, JobKind, PoolState, Stamped};
use ev_core::vm::Level;

use super::first::first_state;
use super::run::play;
use super::world::{InFlight, VM, World};

/// How often the pool master looks whether a job is over.
pub(super) const JOBS_MS: u64 = 200;

/// The number of moves in a run, by their result.
#[derive(Debug, Clone, Copy, Default)]
pub struct Moves {
    /// The guest continued on the other host.
    pub arrived: u64,
    /// The guest stayed on its host, or had to start from its disks.
    pub others: u64,
}

impl Moves {
    pub fn add(&mut self, other: Self) {
        self.arrived += other.arrived;
        self.others += other.others;
    }
}

/// The PVM is at level 0 on the first host, or at level 2 on both.
pub(super) fn begin(level: Level) -> PoolState {
    let mut state = first_state(Level::Component);
    state.features = FeatureLevel::SUPPORTED;
    if level == Level::Unprotected {
        let hosts = [MemberId(1)].into();
        state.apply(Stamped { unix_ms: 0, by: None, command: Command::VmPlace { id: VM, level, hosts } });
        assert_eq!(state.vms[&VM].level, level);
    }
    state
}

/// Runs one seed.
///
/// # Panics
/// When an invariant does not hold: the message says which, and at which time.
#[must_use]
pub fn moves(seed: u64) -> Moves {
    let mut world = World::new(seed);
    let level = if world.rng.per_mille(500) { Level::Unprotected } else { Level::Component };
    world.begin_with(begin(level));
    play(&mut world, |world| {
        if !world.calm && world.rng.per_mille(2) {
            ask(world);
        }
        if world.now_ms.is_multiple_of(JOBS_MS) {
            note_jobs(world);
        }
    });
    let ends = world.state.jobs.values().filter_map(|job| job.end.as_ref());
    let (arrived, others): (Vec<_>, Vec<_>) = ends.partition(|end| end.text.starts_with("it continues on"));
    let count = |ends: Vec<_>| u64::try_from(ends.len()).unwrap_or(u64::MAX);
    Moves { arrived: count(arrived), others: count(others) }
}

/// Somebody asks for a move, or cancels the one that is under way.
fn ask(world: &mut World) {
    if !world.leader.is_some_and(|leader| world.reaches_majority(leader)) {
        return;
    }
    if world.vm().moving.is_some() {
        world.commit(Command::VmMoveEnd { id: VM });
        return;
    }
    let to = if world.vm().authority.active == Some(MemberId(1)) { MemberId(2) } else { MemberId(1) };
    let begin = Some(Box::new(Command::VmMove { id: VM, to }));
    world.commit(Command::Job { vm: VM, kind: JobKind::Move { to }, begin });
    // An AM at level 0 sends nothing before its configuration names the other host.
    world.write_configurations();
}

/// Stands in for the task that looks after jobs on the pool master.
pub(super) fn note_jobs(world: &mut World) {
    let Some(leader) = world.leader else { return };
    let master = &world.hosts[leader].master;
    let report_of = |host: HostId| Some((host, master.last_report(VM, host)?.1.clone()));
    let reports: BTreeMap<_, _> = [MemberId(1), MemberId(2)].into_iter().filter_map(report_of).collect();
    let over: Vec<Command> = world
        .state
        .open_jobs()
        .filter_map(|(number, job)| match look(job, &world.state, &reports, world.now_ms) {
            Look::UnderWay(_) => None,
            Look::Done(text) => Some(Command::JobOver { number, is_done: true, text }),
            Look::Failed(text) => Some(Command::JobOver { number, is_done: false, text }),
        })
        .collect();
    for command in over {
        world.send(InFlight::Commit { by: leader, term: world.term, command });
    }
}
