//! Simulates drills: the real engine and the real pool state, with models of hosts, guests and a backup target.
//!
//! Hosts die, the pool master changes, people cancel the drill, and backups are slow, damaged or missing.
//! `checks` compares the engine with what the models have really done:
//!
//! - A drill passes only if each chosen VM was proved, and always passes in a sound pool.
//! - It hands a guest over only while that is safe, and leaves one VM at a time without its standby.
//! - It ends, and leaves neither a test guest nor restored disks. If it can't remove the disks, its report says so.
//! - Neither a cancellation nor a new pool master leaves a VM on its standby.
//! - The state of a copy does not expire during its test, and its boot proves nothing about backups.

mod checks;
mod master;
mod world;

use ev_core::drill::{DrillResult, read_summary};

use crate::rng::Rng;
use master::Master;
use world::World;

/// Three restores can stall for a day each. All other waits together are shorter than a further day.
const DRILL_MS_MAX: u64 = 4 * 24 * 3_600_000;
const TICK_MS: u64 = 200;

/// What has happened in some schedules.
#[derive(Debug, Default, Clone, Copy)]
pub struct Summary {
    pub passed: u64,
    pub incomplete: u64,
    pub failed: u64,
    pub cancelled: u64,
    pub interrupted: u64,
    pub hand_overs: u64,
    /// Restores and test guests that a later action has stopped.
    pub stopped_tests: u64,
}

/// Runs one drill, and adds what has happened to `sum`.
///
/// # Panics
/// An invariant is broken.
pub fn run(seed: u64, sum: &mut Summary) {
    let mut world = World::new(Rng::new(seed));
    let mut master: Option<Master> = None;
    while world.is_job_open() {
        assert!(world.now_ms < DRILL_MS_MAX, "the drill does not end: {master:?}");
        // Long waits get longer ticks, so that a day takes few steps.
        world.advance(TICK_MS + master.as_ref().map_or(0, |master| master.idle_ms(&world)) / 4);
        if master.as_ref().is_some_and(|master| master.term() != world.term) {
            master = None;
            world.stop_tests();
        }
        if world.online.contains(&world.master) {
            master.get_or_insert_with(|| Master::new(&world)).step(&mut world, sum);
        }
    }
    let count = match world.state.drills.records.get(&world.job).map(|record| read_summary(&record.summary).0) {
        None => &mut sum.interrupted,
        Some(_) if world.is_cancelled => &mut sum.cancelled,
        Some(DrillResult::Passed) => &mut sum.passed,
        Some(DrillResult::Incomplete) => &mut sum.incomplete,
        Some(DrillResult::Failed) => &mut sum.failed,
    };
    *count += 1;
}
