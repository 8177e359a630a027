//! Takes hosts out of service: for maintenance and reboots while everything else goes wrong too, and both hosts in a power failure.
//!
//! Invariants:
//! - a host that could take the guest over gives up its part only after the other host has really run that guest;
//! - after a power failure, the guest runs again on whichever host returns, also if it had to be ended by force.

use std::collections::BTreeSet;

use ev_core::authority::Power;
use ev_core::candidacy::LinkSpeed;
use ev_core::forecast::Now;
use ev_core::ids::{Generation, HostId, MemberId};
use ev_core::maintenance::{BatteryMoves, OwnStep, Steps, Wanted, Way, own_step, plan};
use ev_core::moves::{HostFacts, Situation};
use ev_core::pool::{Command, Leaving, MaintenanceChange, MemoryTracking, Purpose, Stage, Until};
use ev_core::troubles::Supply;
use ev_core::vm::Level;
use uuid::Uuid;

use super::host::Life;
use super::moves::{JOBS_MS, begin, note_jobs};
use super::run::{UNSEEN_MS, play, revive, step};
use super::world::{InFlight, STEP_MS, World};

/// How often the daemons look at hosts that leave.
const LOOK_MS: u64 = 300;
const QUORUM: MemberId = MemberId(3);
/// How long the battery lasts. Half of it is for moves.
pub(super) const BATTERY_MS: u64 = 80_000;

/// What happened in a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Departures {
    /// Hosts that gave up their part while they could have taken the guest over.
    pub carried: u64,
}

/// Stands in for the daemons' work on hosts that leave.
#[derive(Default)]
pub(super) struct Daemons {
    /// The pool master's engines, with their term.
    steps: (u64, Steps, BatteryMoves),
    /// The last report of each host's UPS.
    pub supplies: [Supply; 2],
    /// The last guest that ran on each host.
    ran: [Option<Generation>; 2],
    count: Departures,
}

pub(super) fn new_world(seed: u64) -> World {
    let mut world = World::new(seed);
    let level = world.vm().level;
    let mut state = begin(Level::Component);
    state.vms.values_mut().for_each(|vm| vm.level = level);
    // In some runs the guest can only restart on the other host, or must shut down.
    let (can_start, can_move) = (world.rng.per_mille(850), world.rng.per_mille(700));
    for member in state.members.values_mut() {
        member.machines.extend(can_start.then(|| world.vm().config.machine.clone()));
        member.memory_tracking = if can_move { MemoryTracking::Works } else { MemoryTracking::Untried };
    }
    world.begin_with(state);
    world
}

/// Runs one seed with maintenance and reboots.
///
/// # Panics
/// When an invariant does not hold: the message says which, and at which time.
#[must_use]
pub fn leaving(seed: u64) -> Departures {
    let (mut world, mut daemons) = (new_world(seed), Daemons::default());
    play(&mut world, |world| {
        let index = usize::from(world.rng.per_mille(500));
        let (host, leads) = (world.hosts[index].id, world.leader.is_some_and(|leader| world.reaches_majority(leader)));
        let lasts = world.state.maintenance.get(&host).is_some_and(|known| known.how.purpose == Purpose::Maintenance);
        if leads && lasts && !world.state.takes_vms(host) && (world.calm || world.rng.per_mille(2)) {
            world.commit(Command::Maintenance { host, change: MaintenanceChange::End { stay: true, why: None } });
        } else if leads && !world.calm && world.rng.per_mille(2) {
            let purpose = if world.rng.per_mille(500) { Purpose::Maintenance } else { Purpose::Reboot };
            let how = Leaving { purpose, force: false, stay: true, system_stops: false, at_once: false, until: None };
            begin_to_leave(world, index, how);
        }
        daemons.work(world);
    });
    daemons.count
}

/// Runs one seed in which a UPS shuts both hosts down, and only one of them returns.
///
/// # Panics
/// As [`leaving`].
pub fn power_failure(seed: u64) {
    let (mut world, mut daemons) = (new_world(seed), Daemons::default());
    world.calm = true;
    world.ignores_shutdown = world.rng.per_mille(300);
    // A guest that uses up its time needs both batteries to their end. So the hosts share one UPS then.
    let apart_ms_max = if world.ignores_shutdown { 2_000 } else { 15_000 };
    let told_ms = [(); 2].map(|()| 10_000 + world.rng.within(0..apart_ms_max));
    while world.hosts.iter().any(|host| host.life == Life::Up) {
        for (index, told_ms) in told_ms.into_iter().enumerate() {
            switch_off(&mut world, index, told_ms);
        }
        daemons.pass(&mut world, STEP_MS);
        for (host, told_ms) in world.hosts.iter().zip(told_ms) {
            let has_left = host.life != Life::Up || world.state.stage_of(host.id) == Some(Stage::Out);
            assert!(
                has_left || world.now_ms < told_ms + BATTERY_MS,
                "a host is still needed when its battery is empty: {:?}",
                world.state.maintenance
            );
        }
        assert!(world.now_ms < 30_000 + BATTERY_MS, "a host still runs: {:?}", world.state.maintenance);
    }
    assert!(world.vm().authority.clean, "the guest was not shut down: {:?}", world.vm().authority);
    let back = usize::from(world.rng.per_mille(500));
    revive(&mut world, back);
    daemons.pass(&mut world, 45_000);
    let runs = world.hosts[back].let_out.is_some_and(|(_, at_ms)| world.now_ms - at_ms < UNSEEN_MS);
    assert!(runs, "the guest does not run on host {back}: {:?} {:?}", world.vm().authority, world.state.maintenance);
}

/// Takes the next step of a host whose UPS reports a low battery at `told_ms`.
pub(super) fn switch_off(world: &mut World, index: usize, told_ms: u64) {
    let (host, now_ms) = (world.hosts[index].id, world.now_ms);
    if told_ms <= now_ms && world.state.takes_vms(host) {
        let until = Some(Until::within(told_ms, BATTERY_MS / 1_000));
        let how =
            Leaving { purpose: Purpose::PowerOff, force: true, stay: false, system_stops: true, at_once: false, until };
        begin_to_leave(world, index, how);
    }
    if world.hosts[index].life == Life::Up && world.state.stage_of(host) == Some(Stage::Out) && world.rng.per_mille(10)
    {
        world.crash(index);
    }
}

/// Calls `decide` with what the pool master knows.
fn with_situation<T>(
    world: &World,
    leader: usize,
    supplies: [Supply; 2],
    decide: impl FnOnce(Situation<'_>) -> T,
) -> T {
    let voters = BTreeSet::from([world.hosts[0].id, world.hosts[1].id, QUORUM]);
    let online =
        voters.iter().zip(0..).filter(|(_, index)| world.connected(leader, *index)).map(|(id, _)| *id).collect();
    let link = Some(LinkSpeed { network: "private1".to_owned(), mbit_per_s: 10_000 });
    let facts = HostFacts { memory_mib: Some(4_096), link, ..HostFacts::default() };
    let hosts = world
        .hosts
        .iter()
        .zip(supplies)
        .map(|(host, supply)| (host.id, HostFacts { supply, ..facts.clone() }))
        .collect();
    decide(Situation { now: Now { state: &world.state, voters: &voters, online: &online }, hosts: &hosts })
}

fn boot_of(world: &World, index: usize) -> Uuid {
    Uuid::from_u128(world.hosts[index].boot.into())
}

impl Daemons {
    pub(super) fn pass(&mut self, world: &mut World, duration_ms: u64) {
        for _ in 0..duration_ms / STEP_MS {
            self.work(world);
            step(world);
            world.check();
            world.now_ms += STEP_MS;
        }
    }

    pub(super) fn work(&mut self, world: &mut World) {
        for index in 0..2 {
            let guest = world.hosts[index].qemu.map(|qemu| qemu.since);
            self.ran[index] = guest.or(self.ran[index]);
            self.rest(world, index);
        }
        if world.now_ms.is_multiple_of(JOBS_MS) {
            note_jobs(world);
        }
        let Some(leader) = world.leader.filter(|_| world.now_ms.is_multiple_of(LOOK_MS)) else { return };
        if self.steps.0 != world.term {
            self.steps = (world.term, Steps::default(), BatteryMoves::default());
        }
        let now = world.hosts[leader].clock(world.now_ms);
        let mut commands = with_situation(world, leader, self.supplies, |situation| {
            [self.steps.1.next(now, world.now_ms, situation), self.steps.2.next(now, situation)].concat()
        });
        for index in 0..2 {
            if world.connected(index, leader) {
                commands.extend(own_part(world, index));
            }
        }
        for command in commands {
            world.send(InFlight::Commit { by: leader, term: world.term, command });
        }
    }

    /// Ends the AM of a host that no VM needs any more.
    fn rest(&mut self, world: &mut World, index: usize) {
        let host = world.hosts[index].id;
        let rests = world.state.is_at_rest(host);
        if !std::mem::replace(&mut world.hosts[index].starts_no_am, rests) && rests {
            self.check_carried(world, index, host);
        }
        if rests && world.hosts[index].life == Life::Up && world.hosts[index].keeper.is_some() {
            world.hosts[index].qemu = None;
            world.crash_am(index);
        }
    }

    fn check_carried(&mut self, world: &World, index: usize, host: HostId) {
        let record = &world.vm().authority;
        let Power::On { since } = record.power else { return };
        if record.holds_all_good(host) && !world.state.maintenance[&host].how.force {
            let ran = self.ran[1 - index];
            assert!(
                ran == Some(since),
                "at {} ms host {index} gives up its part, and the other host has run {ran:?}: {record:?}",
                world.now_ms
            );
            self.count.carried += 1;
        }
    }
}

/// What the daemon of a host that leaves does itself.
fn own_part(world: &mut World, index: usize) -> Option<Command> {
    let host = world.hosts[index].id;
    let has_ended = world.state.is_at_rest(host) && world.hosts[index].keeper.is_none();
    match own_step(world.state.maintenance.get(&host)?, boot_of(world, index), has_ended) {
        OwnStep::Wait => None,
        OwnStep::Propose(change) => Some(Command::Maintenance { host, change }),
        OwnStep::EndSystem => {
            world.crash(index);
            None
        }
    }
}

fn begin_to_leave(world: &mut World, index: usize, how: Leaving) {
    let Some(leader) = world.leader.filter(|leader| world.connected(index, *leader)) else { return };
    let (host, wanted) = (world.hosts[index].id, Wanted { move_all: true, force: how.force, moves_s: None });
    let plan = with_situation(world, leader, Default::default(), |situation| plan(situation, host, wanted));
    let is_kept = !how.force && plan.vms.iter().any(|(_, way)| matches!(way, Way::Stays { .. }));
    if !is_kept && world.state.takes_vms(host) {
        let change = MaintenanceChange::Begin { how, boot: boot_of(world, index), vms: plan.exits() };
        world.commit(Command::Maintenance { host, change });
    }
}
