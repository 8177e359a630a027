//! One schedule: requests and faults, then a time without faults in which everything must come to rest.

use ev_core::backup_jobs::{Reason, Success};
use ev_core::pool::{BackupWork, Command, JobKind};

use super::world::{TICK_MS, World};
use crate::availability::world::VM;

const TICKS: u64 = 160;
/// All jobs must end within this number of ticks after the last fault.
const SETTLING_TICKS_MAX: u64 = 2_000;
const IDLE_HOURS: u64 = 48;

/// How often things have happened.
#[derive(Debug, Clone, Copy, Default)]
pub struct Summary {
    pub made: u64,
    pub deleted: u64,
    pub remains: u64,
    pub restored: u64,
    pub cancelled: u64,
    /// Restores that have failed and left the old data.
    pub unchanged: u64,
    /// Those of them that had begun to replace the disks of another host.
    pub abandoned: u64,
    pub unfinished: u64,
    pub orders: u64,
}

impl Summary {
    pub fn add(&mut self, other: Self) {
        self.made += other.made;
        self.deleted += other.deleted;
        self.remains += other.remains;
        self.restored += other.restored;
        self.cancelled += other.cancelled;
        self.unchanged += other.unchanged;
        self.abandoned += other.abandoned;
        self.unfinished += other.unfinished;
        self.orders += other.orders;
    }

    pub(super) fn count(&mut self, end: &Result<Success, Reason>) {
        match end {
            Ok(Success::Made { .. }) => self.made += 1,
            Ok(Success::Deleted) => self.deleted += 1,
            Ok(Success::Reverted) => self.restored += 1,
            Err(Reason::Cancelled) => self.cancelled += 1,
            Err(Reason::Unchanged { .. }) => self.unchanged += 1,
            Err(Reason::Unfinished { .. }) => self.unfinished += 1,
            _ => {}
        }
    }
}

impl World {
    fn tick(&mut self) {
        self.now_ms += TICK_MS;
        self.run_tasks();
        self.check_good_backups();
        self.run_master();
        self.check_good_backups();
        self.remove_snapshots();
    }

    fn settle(&mut self) {
        for _ in 0..SETTLING_TICKS_MAX {
            self.tick();
            if self.running.is_empty() && self.state.open_jobs().next().is_none() {
                return;
            }
        }
        panic!("jobs do not end: {:?}", self.state.open_jobs().collect::<Vec<_>>());
    }

    /// A task of an earlier pool master can seal its backup just after a listing. The next listing must then correct the list.
    fn list_quiet_target(&mut self) {
        let mut is_quiet = false;
        while !is_quiet {
            is_quiet = !self.has_running_task();
            self.begin(BackupWork::Verify { percent: 0 });
            self.settle();
        }
    }
}

/// Runs the schedule of a seed.
///
/// # Panics
/// An invariant is broken.
#[must_use]
pub fn run(seed: u64) -> Summary {
    let mut world = World::new(seed);
    let faults_per_mille = world.rng.within(0..300);
    for _ in 0..TICKS {
        if world.rng.per_mille(faults_per_mille) {
            world.fault();
        }
        if world.rng.per_mille(160) {
            world.request();
        }
        if world.rng.per_mille(100) {
            world.copy_replicas();
        }
        world.tick();
    }
    world.end_faults();
    world.settle();
    // The advice of a restore that could not be finished.
    if let Some(snapshot) = world.vm().reverting {
        world.must(Command::Job {
            vm: VM,
            kind: JobKind::RevertToSnapshot { snapshot, name: String::new() },
            begin: None,
        });
        world.settle();
    }
    assert!(world.run_guest(), "the VM does not start");
    world.list_quiet_target();
    world.check_list();
    let orders = world.sum.orders;
    for _ in 0..IDLE_HOURS {
        world.now_ms += 3_600_000;
        world.tick();
    }
    assert_eq!(world.sum.orders, orders, "an idle pool has used its target");
    world.sum
}
