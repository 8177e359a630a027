//! Compares the forecast with what then happens.

use std::collections::BTreeSet;

use ev_core::authority::{Origin, Power};
use ev_core::availability::master::Path;
use ev_core::features::FeatureLevel;
use ev_core::forecast::{After, Failure, Fate, Now, failures};
use ev_core::ids::{MacAddress, MemberId};
use ev_core::pool::{Command, MemberKind, Outcome, Stamped};
use ev_core::report::GuestState;
use ev_core::vm::{Bus, Desired, NicConfig, Presence};

use super::host::Life;
use super::run::{UNSEEN_MS, faults, pass, revive};
use super::world::{STEP_MS, VM, World};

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
    /// Guests that are lost on a host without an uplink, and on one that is too small.
    pub without_uplink: u64,
    pub without_memory: u64,
}

impl Forecasts {
    pub fn add(&mut self, other: Self) {
        self.continues += other.continues;
        self.restarts += other.restarts;
        self.stops += other.stops;
        self.networks += other.networks;
        self.saved_from_shutdown += other.saved_from_shutdown;
        self.without_uplink += other.without_uplink;
        self.without_memory += other.without_memory;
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
    compare(&mut world, seed, has_settled && !before.is_some_and(is_of_network))
}

/// Runs one seed: random faults, of which dead members remain. One host may lack its uplink, or the memory to start the guest. Then one more thing fails.
///
/// # Panics
/// If two hosts answer for the VM at any time, or if the VM fares worse than the forecast said.
#[must_use]
pub fn forecast_after_faults(seed: u64) -> Forecasts {
    let mut world = World::new(seed);
    let network = *world.state.networks.keys().next().expect("a pool has a network");
    let (mac, bridge) = (MacAddress([2; 6]), String::new());
    let nic = NicConfig { place: 0, mac, network, bridge, bus: Bus::default(), presence: Presence::Now };
    world.state.vms.entry(VM).and_modify(|vm| vm.config.nics.push(nic));
    world.write_configurations();
    let (faulty, history_ms) = (world.rng.within(1..12), world.rng.within(2_000..16_000));
    while world.now_ms < history_ms {
        faults(&mut world, faulty);
        pass(&mut world, STEP_MS);
    }
    (world.calm, world.private_cut, world.doomed) = (true, true, None);
    world.cuts.clear();
    for index in 0..2 {
        if world.hosts[index].life == Life::Frozen || world.rng.per_mille(600) {
            revive(&mut world, index);
        }
    }
    world.quorum_up |= world.rng.per_mille(600);
    let weak = usize::from(world.rng.per_mille(500));
    match world.rng.within(0..4) {
        0 => world.lacks_uplink = Some(weak),
        1 => world.lacks_memory = Some(weak),
        _ => {}
    }
    pass(&mut world, SETTLED_MS / 2);
    compare(&mut world, seed, false)
}

/// Asks for a forecast, and lets that failure happen. Unless it `is_exact`, the VM may fare better.
fn compare(world: &mut World, seed: u64, is_exact: bool) -> Forecasts {
    // Without a pool master there is no forecast.
    let is_master = |index: &usize| world.hosts[*index].life == Life::Up && world.reaches_majority(*index);
    let Some(master) = world.leader.filter(is_master) else { return Forecasts::default() };
    let voters = (1..=3).map(MemberId).collect();
    let online = (0..3).zip(1..).filter(|(index, _)| world.connected(master, *index));
    let online: BTreeSet<MemberId> = online.map(|(_, id)| MemberId(id)).collect();
    let now = Now { state: &world.state, voters: &voters, online: &online };
    let is_simulated = |failure: &Failure| !matches!(failure, Failure::Storage(_) | Failure::VmNetwork(..));
    let candidates: Vec<Failure> = failures(now).into_iter().filter(is_simulated).collect();
    let chosen = candidates[usize::try_from(seed / 5).unwrap_or(0) % candidates.len()];
    let with_rule = BTreeSet::from_iter(world.hosts[master].knows_last_hosts.then_some(VM));
    let memory_mib = world.lacks_memory.map(|index| (world.hosts[index].id, 1)).into_iter().collect();
    let after = After::new(now, chosen).with_last_hosts(with_rule).with_memory(memory_mib);
    let active =
        world.hosts.iter().find(|host| Some(host.id) == world.vm().authority.active && online.contains(&host.id));
    let is_idle = |guest| !matches!(guest, GuestState::Running { .. } | GuestState::Paused { .. });
    let is_idle = active.and_then(|host| host.keeper.as_ref()).is_some_and(|keeper| is_idle(keeper.guest_state()));
    let after = after.with_idle(BTreeSet::from_iter(is_idle.then_some(VM)));
    let said = after.outlook(world.vm()).expect("the guest is to run");
    let (start, record) = (start_of(world), world.vm().authority.clone());
    fail(world, chosen);
    pass(world, SETTLED_MS);
    let is = fate(world, start);
    let is_true = if is_exact { is == said.fate } else { is >= said.fate };
    assert!(is_true, "after {chosen:?}, {is:?} came of it, and this was said of {record:?}: {said:?}");
    let is_on =
        |weak: Option<usize>| weak.is_some_and(|weak| world.vm().authority.active == Some(world.hosts[weak].id));
    Forecasts {
        continues: u64::from(is == Fate::Continues),
        restarts: u64::from(is == Fate::Restarts),
        stops: u64::from(is == Fate::Stops),
        networks: u64::from(is_of_network(chosen)),
        saved_from_shutdown: u64::from(world.ignores_shutdown && is != Fate::Stops && start_of(world) != start),
        without_uplink: u64::from(is_on(world.lacks_uplink)),
        without_memory: u64::from(is == Fate::Stops && is_on(world.lacks_memory)),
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
    let acts =
        (0..2).any(|index| world.hosts[index].life == Life::Up && world.lacks_uplink != Some(index) && acts(index));
    let record = &world.vm().authority;
    match (acts, record.power == start || record.origin == Origin::Memory) {
        (false, _) => Fate::Stops,
        (true, true) => Fate::Continues,
        (true, false) => Fate::Restarts,
    }
}
