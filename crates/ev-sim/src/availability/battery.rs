//! Cuts the mains of one host or of both, while their batteries keep them running.
//!
//! Invariants:
//! - a guest that can move has left a host on battery before that host is switched off, and has not restarted;
//! - however the mains flicker, the guest moves at most once, and never restarts;
//! - with all other faults, the invariants of the pool still hold.

use ev_core::ids::HostId;
use ev_core::maintenance::{LEAVE_AFTER, RETURN_AFTER};
use ev_core::pool::MemoryTracking;
use ev_core::troubles::Supply;

use super::host::Life;
use super::leaving::{BATTERY_MS, Daemons, new_world, switch_off};
use super::run::{play, revive};
use super::world::{STEP_MS, World};

/// Time for a start, a move, or the copy after a host's return.
const SETTLE_MS: u64 = 20_000;

fn ms(time: std::time::Duration) -> u64 {
    time.as_secs() * 1_000
}

/// A pool without faults whose guest runs and can move, and the index of its host.
fn running(seed: u64) -> (World, Daemons, usize) {
    let (mut world, mut daemons) = (new_world(seed), Daemons::default());
    let mut state = world.state.clone();
    for member in state.members.values_mut() {
        member.machines.extend([world.vm().config.machine.clone()]);
        member.memory_tracking = MemoryTracking::Works;
    }
    world.begin_with(state);
    (world.calm, daemons.supplies) = (true, [Supply::Mains; 2]);
    daemons.pass(&mut world, SETTLE_MS);
    let home = usize::from(active(&world) == world.hosts[1].id);
    (world, daemons, home)
}

fn active(world: &World) -> HostId {
    world.vm().authority.active.expect("the guest has started")
}

/// Runs one seed in which the guest's host loses its mains until its battery is low, and returns later.
///
/// # Panics
/// When an invariant does not hold.
pub fn one_battery_runs_empty(seed: u64) {
    let (mut world, mut daemons, home) = running(seed);
    let boots = world.summary.boots;
    daemons.supplies[home] = Supply::Battery;
    // The battery can be low before the move, in the middle of it, or long after it.
    let lasts_ms = if world.rng.per_mille(500) {
        ms(LEAVE_AFTER) + SETTLE_MS
    } else {
        ms(LEAVE_AFTER) - 500 + world.rng.within(0..3_000)
    };
    daemons.pass(&mut world, lasts_ms);
    assert!(lasts_ms < ms(LEAVE_AFTER) + SETTLE_MS || active(&world) != world.hosts[home].id, "the guest has not left");
    daemons.supplies[home] = Supply::LowBattery;
    let told_ms = world.now_ms;
    while world.hosts[home].life == Life::Up {
        switch_off(&mut world, home, told_ms);
        daemons.pass(&mut world, STEP_MS);
        assert!(world.now_ms < told_ms + BATTERY_MS, "the battery is empty: {:?}", world.state.maintenance);
    }
    daemons.pass(&mut world, SETTLE_MS);
    revive(&mut world, home);
    daemons.supplies[home] = Supply::Mains;
    daemons.pass(&mut world, ms(RETURN_AFTER) + 3 * SETTLE_MS);
    assert_eq!((active(&world), world.summary.boots), (world.hosts[home].id, boots), "{:?}", world.state.jobs);
    assert!(world.state.homes.is_empty() && world.state.maintenance.is_empty());
}

/// Runs one seed with 100 power failures, and returns how often the guest has moved.
///
/// # Panics
/// When an invariant does not hold.
#[must_use]
pub fn flickers(seed: u64) -> u64 {
    let (mut world, mut daemons, home) = running(seed);
    let (boots, mut host, mut moves) = (world.summary.boots, active(&world), 0);
    for round in 0..100 {
        let failing = (home + round) % 2;
        let (is_long, is_everywhere) = (world.rng.per_mille(100), world.rng.per_mille(200));
        let off_ms = world.rng.within(500..if is_long { 60_000 } else { 3_000 });
        let during =
            [0, 1].map(|index| if index == failing || is_everywhere { Supply::Battery } else { Supply::Mains });
        for (supplies, time_ms) in [(during, off_ms), ([Supply::Mains; 2], world.rng.within(500..3_000))] {
            daemons.supplies = supplies;
            daemons.pass(&mut world, time_ms);
            moves += u64::from(std::mem::replace(&mut host, active(&world)) != host);
        }
    }
    assert!(moves <= 1 && world.summary.boots == boots, "{moves} moves: {:?}", world.state.jobs);
    moves
}

/// Runs one seed in which all other faults begin shortly before the guest would leave.
///
/// # Panics
/// When an invariant does not hold.
pub fn batteries_with_faults(seed: u64) {
    let (mut world, mut daemons, home) = running(seed);
    daemons.supplies[home] = Supply::Battery;
    daemons.pass(&mut world, ms(LEAVE_AFTER) - 1_000);
    world.calm = false;
    play(&mut world, |world| {
        if world.calm {
            daemons.supplies = [Supply::Mains; 2];
        } else if world.rng.per_mille(3) {
            daemons.supplies[1 - home] = if world.rng.per_mille(500) { Supply::Battery } else { Supply::Unknown };
        }
        daemons.work(world);
    });
}
