//! Compares the forecast with what then happens.

use std::collections::BTreeSet;

use ev_core::authority::{Origin, Power};
use ev_core::availability::master::Path;
use ev_core::features::FeatureLevel;
use ev_core::forecast::{After, Failure, Fate, Now, failures};
use ev_core::ids::MemberId;
use ev_core::pool::{Command, MemberKind, Outcome, Stamped};
use ev_core::vm::Desired;

use super::host::Life;
use super::run::{UNSEEN_MS, pass, revive};
use super::world::{VM, World};

/// What fails first. The last one is nothing.
const FIRST: [Option<Failure>; 8] = [
    Some(Failure::Host(MemberId(1))),
    Some(Failure::Host(MemberId(2))),
    Some(Failure::QuorumServer(MemberId(3))),
    Some(Failure::Network(Path(0))),
    Some(Failure::Network(Path(1))),
    Some(Failure::Management(MemberId(1))),
    Some(Failure::Management(MemberId(2))),
    None,
];

/// After this time, everything that can recover has recovered.
const SETTLED_MS: u64 = 20_000;

/// Forecasts that came true, by fate.
#[derive(Debug, Clone, Copy, Default)]
pub struct Forecasts {
    pub continues: u64,
    pub restarts: u64,
    pub stops: u64,
    /// Those of them that were about a network.
    pub networks: u64,
    /// Guests that had ignored a shutdown, and run on another host now.
    pub saved_from_shutdown: u64,
}

impl Forecasts {
    pub fn add(&mut self, other: Self) {
        self.continues += other.continues;
        self.restarts += other.restarts;
        self.stops += other.stops;
        self.networks += other.networks;
        self.saved_from_shutdown += other.saved_from_shutdown;
    }
}

/// Runs one seed: one thing is down or has just come back, then another one fails.
///
/// # Panics
/// If the VM fares worse than the forecast said; or better, although everything had settled and all networks worked. While a network is down, nobody
/// knows which end of it has failed, so the forecast assumes the worse one.
#[must_use]
pub fn forecast(seed: u64) -> Forecasts {
    let mut world = World::new(seed);
    world.calm = true;
    let has_private_link = world.rng.per_mille(500);
    (world.has_detours, world.private_cut) = (has_private_link, !has_private_link);
    for host in world.state.members.values_mut().filter(|member| member.kind == MemberKind::Host) {
        host.private = if has_private_link { vec![host.peer.ip()] } else { Vec::new() };
    }
    pass(&mut world, SETTLED_MS);
    let before = FIRST[usize::try_from(world.rng.within(0..8)).unwrap_or(0)];
    before.into_iter().for_each(|failure| fail(&mut world, failure));
    pass(&mut world, SETTLED_MS);
    let has_settled = world.rng.per_mille(600);
    if !has_settled {
        (world.quorum_up, world.private_cut) = (true, !has_private_link);
        world.cuts.clear();
        (0..2).for_each(|index| revive(&mut world, index));
        let since_ms = world.rng.within(0..SETTLED_MS / 2);
        pass(&mut world, since_ms);
    }
    if has_settled && fate(&world, start_of(&world)) == Fate::Continues && world.rng.per_mille(400) {
        ignore_shutdown(&mut world);
    }
    // Without a pool master there is no forecast.
    let is_master = |index: &usize| world.hosts[*index].life == Life::Up && world.reaches_majority(*index);
    let Some(master) = world.leader.filter(is_master) else { return Forecasts::default() };
    let voters = (1..=3).map(MemberId).collect();
    let online = (0..3).zip(1..).filter(|(index, _)| world.connected(master, *index));
    let online: BTreeSet<MemberId> = online.map(|(_, id)| MemberId(id)).collect();
    let now = Now { state: &world.state, voters: &voters, online: &online };
    let candidates: Vec<Failure> =
        failures(now).into_iter().filter(|failure| !matches!(failure, Failure::Storage(_))).collect();
    let chosen = candidates[usize::try_from(seed).unwrap_or(0) % candidates.len()];
    let with_rule = BTreeSet::from_iter(world.hosts[master].knows_last_hosts.then_some(VM));
    let said = After::new(now, chosen).with_last_hosts(with_rule).outlook(world.vm()).expect("the guest is to run");
    let start = start_of(&world);
    fail(&mut world, chosen);
    pass(&mut world, SETTLED_MS);
    let is = fate(&world, start);
    let is_exact = has_settled && !before.is_some_and(is_of_network);
    let is_true = if is_exact { is == said.fate } else { is >= said.fate };
    assert!(is_true, "after {before:?} and then {chosen:?}, {is:?} came of it, and this was said: {said:?}");
    Forecasts {
        continues: u64::from(is == Fate::Continues),
        restarts: u64::from(is == Fate::Restarts),
        stops: u64::from(is == Fate::Stops),
        networks: u64::from(is_of_network(chosen)),
        saved_from_shutdown: u64::from(world.ignores_shutdown && is != Fate::Stops && start_of(&world) != start),
    }
}

/// In some runs the pool still has a member of the release before, and leaves such a guest off.
fn ignore_shutdown(world: &mut World) {
    if world.rng.per_mille(700) {
        world.state.features = FeatureLevel::SUPPORTED;
    }
    world.ignores_shutdown = true;
    let command = Command::VmDesire { id: world.vm().id, desired: Desired::Shutdown };
    assert_eq!(world.state.apply(Stamped { unix_ms: 0, by: None, command }), Outcome::Done);
    pass(world, SETTLED_MS / 4);
}

fn is_of_network(failure: Failure) -> bool {
    match failure {
        Failure::Network(_) | Failure::Management(_) | Failure::VmNetwork(..) => true,
        Failure::Host(_) | Failure::Storage(_) | Failure::QuorumServer(_) => false,
    }
}

fn fail(world: &mut World, failure: Failure) {
    let index = |host: MemberId| usize::from(host != MemberId(1));
    match failure {
        Failure::Host(host) => world.crash(index(host)),
        Failure::QuorumServer(_) => world.quorum_up = false,
        Failure::Network(Path(0)) => world.cuts.extend([(0, 1), (0, 2), (1, 2)]),
        Failure::Network(_) => world.private_cut = true,
        Failure::Management(host) => world.cuts.extend([(0, 1), (index(host), 2)]),
        Failure::Storage(_) | Failure::VmNetwork(..) => panic!("the simulation has no {failure:?}"),
    }
}

fn start_of(world: &World) -> Power {
    world.vm().authority.power
}

fn fate(world: &World, start: Power) -> Fate {
    let acts = |index: usize| world.hosts[index].let_out.is_some_and(|(_, at)| world.now_ms - at < UNSEEN_MS);
    let acts = (0..2).any(|index| world.hosts[index].life == Life::Up && acts(index));
    let record = &world.vm().authority;
    match (acts, record.power == start || record.origin == Origin::Memory) {
        (false, _) => Fate::Stops,
        (true, true) => Fate::Continues,
        (true, false) => Fate::Restarts,
    }
}
