//! Takes the VM's protection away and gives it back, while drives vanish and everything else goes wrong too.
//!
//! Invariant: a host may delete its replica only if the other host has had its drive since the VM left, and lately. The replica is
//! then really gone, so the other invariants notice if it is still needed.

use ev_core::pool::{Command, Disposal, FilesOwner};
use ev_core::report::{DiskReport, ReplicaState};
use ev_core::vm::Level;

use super::host::Life;
use super::moves::begin;
use super::run::play;
use super::world::{DISK, VM, World};

/// A report counts for 5 s. It can be 3 s late, and so can the command.
const PROOF_AGE_MAX_MS: u64 = 11_500;
/// How often a daemon tells the pool master of its storage.
const STORAGE_TOLD_MS: u64 = 1_000;

/// What happened in a run.
#[derive(Debug, Clone, Copy, Default)]
pub struct Deletions {
    pub deleted: u64,
    /// Times that the VM was left with a host whose drive had vanished.
    pub left_without_drive: u64,
}

impl Deletions {
    pub fn add(&mut self, other: Self) {
        self.deleted += other.deleted;
        self.left_without_drive += other.left_without_drive;
    }
}

#[derive(Default)]
struct Drives {
    /// Real time at which each host last had its drive.
    present_ms: [u64; 2],
    /// Real time at which the VM last left a host.
    left_ms: u64,
    may_delete: [bool; 2],
    count: Deletions,
}

/// Runs one seed.
///
/// # Panics
/// When an invariant does not hold: the message says which, and at which time.
#[must_use]
pub fn deletions(seed: u64) -> Deletions {
    let (mut world, mut drives) = (World::new(seed), Drives::default());
    let mut state = begin(Level::Component);
    state.settings.deleted_kept_s = world.rng.within(0..4);
    world.begin_with(state);
    for host in &mut world.hosts {
        host.disk_reports = vec![DiskReport::new(DISK, ReplicaState::Online)];
    }
    play(&mut world, |world| {
        for index in 0..2 {
            drives.look_at_files(world, index);
            drives.come_and_go(world, index);
        }
        if !world.calm && world.rng.per_mille(2) {
            drives.ask(world);
        }
    });
    drives.count
}

impl Drives {
    fn come_and_go(&mut self, world: &mut World, index: usize) {
        let is_away = world.hosts[index].starts_no_am;
        if is_away && (world.calm || world.rng.per_mille(1)) {
            world.hosts[index].starts_no_am = false;
        } else if !is_away && !world.calm && world.now_ms.is_multiple_of(50) && world.rng.per_mille(2) {
            world.hosts[index].starts_no_am = true;
            world.hosts[index].qemu = None;
            world.crash_am(index);
        } else if !is_away {
            self.present_ms[index] = world.now_ms;
        }
        let is_told = |leader: &usize| world.now_ms.is_multiple_of(STORAGE_TOLD_MS) && world.connected(index, *leader);
        if let Some(leader) = world.leader.filter(is_told) {
            let (id, away) = (world.hosts[index].id, is_away.then(|| "it is not mounted".to_owned()));
            world.hosts[leader].master.host_storage_away(id, away);
        }
    }

    /// A person changes the level. Only the pool state checks that, which calls a replica good until a write to it fails.
    fn ask(&mut self, world: &mut World) {
        if !world.leader.is_some_and(|leader| world.reaches_majority(leader)) {
            return;
        }
        let stays = usize::from(world.rng.per_mille(500));
        let (level, hosts) = match world.vm().level {
            Level::Unprotected => (Level::Component, world.hosts.iter().map(|host| host.id).collect()),
            Level::Restart | Level::Component | Level::System => (Level::Unprotected, [world.hosts[stays].id].into()),
        };
        world.commit(Command::VmPlace { id: VM, level, hosts });
        world.write_configurations();
        if level == Level::Unprotected && world.vm().level == level {
            self.left_ms = world.now_ms;
            self.count.left_without_drive += u64::from(world.hosts[stays].starts_no_am);
        }
    }

    fn look_at_files(&mut self, world: &mut World, index: usize) {
        let (host, now_ms) = (world.hosts[index].id, world.now_ms);
        let owner = world.state.pool.as_ref().map(|pool| FilesOwner { pool: pool.id, host, vm: VM });
        let may_delete = world.state.disposal(host, VM, owner.as_ref()) == Disposal::Remove;
        if !std::mem::replace(&mut self.may_delete[index], may_delete) && may_delete {
            let present_ms = self.present_ms[1 - index];
            assert!(
                present_ms >= self.left_ms && now_ms - present_ms <= PROOF_AGE_MAX_MS,
                "at {now_ms} ms host {index} may delete its replica. The VM left it at {} ms, and the other drive was last there at {present_ms} ms",
                self.left_ms
            );
            self.count.deleted += 1;
            if world.hosts[index].life == Life::Up {
                world.hosts[index].qemu = None;
                world.crash_am(index);
                world.hosts[index].disk = world.disks.fork(None, now_ms);
            }
        }
    }
}
