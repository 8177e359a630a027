//! Compares the forecast for a failed storage with what then happens.

use std::collections::BTreeSet;

use ev_core::forecast::{After, Failure, Fate, Now};
use ev_core::ids::MemberId;
use ev_core::vm::Level;

use super::host::Life;
use super::run::UNSEEN_MS;
use super::world::{STEP_MS, World};

/// After this time, everything that can recover has recovered.
const SETTLED_MS: u64 = 10_000;

/// Runs one seed: a member is down or has just come back, then the storage of a host fails. Returns the forecast. `None`: there is no
/// pool master to ask, or no running guest.
///
/// # Panics
/// If the VM fares worse than the forecast said.
#[must_use]
pub fn forecast(seed: u64) -> Option<Fate> {
    let mut world = World::new(seed);
    (world.calm, world.is_faultless) = (true, false);
    pass(&mut world, SETTLED_MS / 2);
    let level =
        [Level::Restart, Level::Component, Level::System, Level::System][usize::try_from(seed % 4).unwrap_or(0)];
    world.set_level(level);
    let (first, second) = (usize::from(world.rng.per_mille(500)), usize::from(world.rng.per_mille(500)));
    match world.rng.within(0..4) {
        0 => world.quorum_up = false,
        1 | 2 => world.crash(first),
        _ => {}
    }
    pass(&mut world, SETTLED_MS);
    if world.rng.per_mille(700) {
        world.revive(first);
        let since_ms = world.rng.within(0..SETTLED_MS / 4);
        pass(&mut world, since_ms);
    }
    let master = world.leader.filter(|master| world.reaches_majority(*master))?;
    if !is_seen(&world) || world.nodes[second].life != Life::Up {
        return None;
    }
    let voters = (1..=3).map(MemberId).collect();
    let online = (0..3).zip(1..).filter(|(index, _)| world.connected(master, *index));
    let online: BTreeSet<MemberId> = online.map(|(_, id)| MemberId(id)).collect();
    let failure = Failure::Storage(world.nodes[second].id);
    let said =
        After::new(Now { state: &world.state, voters: &voters, online: &online }, failure).outlook(world.vm())?;
    let (boots, record) = (world.summary.boots, world.vm().authority.clone());
    world.fail_disk(second);
    pass(&mut world, SETTLED_MS);
    let is = match (is_seen(&world), world.summary.boots == boots) {
        (false, _) => Fate::Stops,
        (true, false) => Fate::Restarts,
        (true, true) => Fate::Continues,
    };
    assert!(
        is >= said.fate,
        "after {failure:?} at {level:?}, {is:?} came of it, and this was said of {record:?}: {said:?}"
    );
    Some(said.fate)
}

fn is_seen(world: &World) -> bool {
    world.now_ms - world.known.told_ms < UNSEEN_MS
}

fn pass(world: &mut World, time_ms: u64) {
    for _ in 0..time_ms / STEP_MS {
        world.step();
        world.check();
        world.now_ms += STEP_MS;
    }
}
