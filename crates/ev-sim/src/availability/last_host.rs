//! One host is lost, and later the majority too. The guest on the last host must not notice the second fault.

use ev_core::report::GuestState;

use super::host::Life;
use super::run::{check_end, pass, revive};
use super::world::{STEP_MS, World};

/// After this time, everything that can recover has recovered.
const SETTLED_MS: u64 = 15_000;
/// Longer than a lease and the grace together.
const SECOND_FAULT_MS: u64 = 20_000;

/// Runs one seed. Returns how often a new AM has taken up the guest without a majority.
///
/// # Panics
/// If the guest is paused, restarted or kept from writing, or if the pool does not become healthy.
#[must_use]
pub fn second_fault(seed: u64) -> u64 {
    let mut world = World::new(seed);
    world.calm = true;
    world.has_detours = world.rng.per_mille(500);
    for host in &mut world.hosts {
        host.knows_last_hosts = true;
        host.keeper.iter_mut().for_each(|keeper| keeper.allow_last_host());
    }
    pass(&mut world, SETTLED_MS);
    let lost = usize::from(world.rng.per_mille(500));
    let last = 1 - lost;
    if world.rng.per_mille(700) {
        world.crash(lost);
    } else {
        world.hosts[lost].life = Life::Frozen;
    }
    pass(&mut world, SETTLED_MS);
    let start = world.vm().authority.power;
    if world.rng.per_mille(500) {
        world.quorum_up = false;
    } else {
        world.cuts.extend([(0, 1), (0, 2), (1, 2)]);
    }
    let restarts = without_majority(&mut world, last);
    let is_host_first = world.rng.per_mille(500);
    for is_host in [is_host_first, !is_host_first] {
        if is_host {
            revive(&mut world, lost);
        } else {
            world.quorum_up = true;
            world.cuts.clear();
        }
        for _ in 0..world.rng.within(0..SETTLED_MS / STEP_MS) {
            pass(&mut world, STEP_MS);
            check_runs(&world, last);
        }
    }
    pass(&mut world, 2 * SETTLED_MS);
    assert_eq!(world.vm().authority.power, start, "the guest was started again");
    check_end(&world);
    restarts
}

/// The programs of the last host crash now and then. Whenever its AM runs, the guest writes.
fn without_majority(world: &mut World, last: usize) -> u64 {
    let (end_ms, mut restarts) = (world.now_ms + SECOND_FAULT_MS, 0);
    while world.now_ms < end_ms {
        if world.rng.per_mille(1) {
            world.crash_am(last);
            world.start_am(last);
            restarts += 1;
        }
        if world.rng.per_mille(1) {
            let until_ms = world.now_ms + world.rng.within(0..8_000);
            world.hosts[last].crash_daemon(until_ms);
        }
        pass(world, STEP_MS);
        check_runs(world, last);
        assert!(world.acknowledges(last), "at {} ms the guest can't write", world.now_ms);
    }
    restarts
}

fn check_runs(world: &World, last: usize) {
    let guest = world.hosts[last].keeper.as_ref().map(|keeper| keeper.guest_state());
    assert!(matches!(guest, Some(GuestState::Running { .. })), "at {} ms the guest is {guest:?}", world.now_ms);
}
