//! Two pools keep copies of one VM for each other, while hosts die, the link fails, and people move the VM between them.
//!
//! Each pool has a real pool state. Commands can arrive late, twice or never. After each step these must hold:
//! - Each received state has all disks of one instant, and a site that had one keeps one.
//! - At most one site may run the VM, unless a person has declared the other one off. Until then, no start loses a write.
//! - A guest's data is overwritten only if a snapshot has it.
//! - The source keeps at most two snapshots for its standby.

mod people;
mod rounds;
mod world;

pub use world::Summary;
use world::World;

const ROUGH_STEPS: u32 = 1_500;
/// After the faults, the standby must catch up within this number of steps.
const CALM_STEPS: u32 = 400;

/// # Panics
/// A promise is broken.
pub fn run(seed: u64, sum: &mut Summary) {
    let mut world = World::new(seed, *sum);
    for _ in 0..ROUGH_STEPS {
        world.disturb();
        world.let_people_act();
        world.step();
    }
    world.calm_down();
    (0..CALM_STEPS).for_each(|_| world.step());
    let owner = world.choose_owner();
    (0..CALM_STEPS).for_each(|_| world.step());
    world.visit(1 - owner);
    world.check_caught_up(owner);
    *sum = world.sum;
}
