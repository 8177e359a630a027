//! Moves: a running VM goes to another host, and keeps its level.
//!
//! ```text
//!   at home ──VmMove──► moving ──HandOver or Start on the new host──► arrived ──VmMoveEnd──► at home
//!      ▲                  │
//!      └────VmMoveEnd─────┘  it stays where it is
//! ```
//!
//! - *at home → moving*: from now on the guest's memory is sent to the other host, as at level 3. At level 0 the VM gets that host as a second
//!   one, so that its disks are copied there first.
//! - *moving → arrived*: the guest runs on the other host. Nothing is sent to its old host any more.
//! - *arrived → at home*: at level 0 the VM has one host again. Its old host keeps the old disks for a while.
//! - *moving → at home*: somebody has cancelled the move, or it can't succeed. The guest keeps running.

use std::collections::BTreeSet;

use crate::authority::Power;
use crate::features::FeatureLevel;
use crate::ids::{HostId, VmId};
use crate::pool::authority;
use crate::pool::command::Outcome;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::vm::{KeptReplicas, LeftBy, Level, MoveWay, MovedFrom, Moving, Vm};

const MILLIS_PER_SECOND: u64 = 1_000;

impl PoolState {
    pub(in crate::pool) fn begin_move(&mut self, id: VmId, to: HostId, way: MoveWay) -> Result<Outcome, Refusal> {
        let hands_over = way == MoveWay::Memory && self.features >= FeatureLevel::CLOSED_SESSIONS;
        let moving = Moving { to, way, hands_over };
        let vm = self.vms.get(&id).ok_or(Refusal::NoSuchVm)?;
        if !self.hosts().any(|member| member.id == moving.to) {
            return Err(Refusal::NoSuchMember);
        }
        self.check_takes_vms(moving.to)?;
        match vm.moving {
            Some(known) if (known.to, known.way) == (to, way) => return Ok(Outcome::Done),
            Some(_) => return Err(Refusal::Moves(vm.name.clone())),
            None => self.check_devices_stay(id)?,
        }
        if vm.authority.power == Power::Off {
            return Err(Refusal::NotRunning);
        }
        if vm.authority.active == Some(moving.to) {
            return Err(Refusal::IsActive);
        }
        let mut new = Vm { moving: Some(moving), ..vm.clone() };
        match vm.level {
            Level::Unprotected => {
                new.hosts.insert(moving.to);
                new.moved_from = None;
                new.kept_on.remove(&moving.to);
            }
            Level::Restart | Level::Component | Level::System if !vm.hosts.contains(&moving.to) => {
                return Err(Refusal::NotAHostOfTheVm);
            }
            // A shutdown would leave the last writes on the old host alone.
            Level::System if moving.way == MoveWay::Restart => return Err(Refusal::NeedsNoRestart),
            Level::Restart | Level::Component | Level::System => {}
        }
        new.authority = authority::placed(vm, &new, self.features)?;
        self.vms.insert(id, new);
        Ok(Outcome::Done)
    }

    /// Ends a move, wherever the VM is by now. Without a move nothing changes.
    pub(in crate::pool) fn end_move(&mut self, unix_ms: u64, id: VmId) -> Result<Outcome, Refusal> {
        let vm = self.vms.get(&id).ok_or(Refusal::NoSuchVm)?;
        let Some(moving) = vm.moving else { return Ok(Outcome::Done) };
        let mut new = Vm { moving: None, ..vm.clone() };
        if vm.level == Level::Unprotected {
            let home = vm.home_after_move().ok_or(Refusal::NoGoodReplicaLeft)?;
            let old = vm.hosts.iter().copied().find(|host| *host != home);
            let is_kept_by_clock = home == moving.to && self.features < FeatureLevel::PROVED_DELETIONS;
            new.moved_from = old.filter(|_| is_kept_by_clock).map(|host| MovedFrom { host, unix_ms });
            new.hosts = BTreeSet::from([home]);
            let why = if home == moving.to { LeftBy::Move } else { LeftBy::CancelledMove };
            self.keep_replicas(vm, &mut new, KeptReplicas { unix_ms, why });
        }
        new.authority = authority::placed(vm, &new, self.features)?;
        new.place_removed_disks();
        self.place_snapshots(unix_ms, id, &new.hosts);
        self.vms.insert(id, new);
        Ok(Outcome::Done)
    }

    /// Whether a host still keeps the disks of a VM that has moved away from it, in a pool below feature level 9.
    #[must_use]
    pub fn keeps_after_move(&self, host: HostId, vm: VmId, unix_ms: u64) -> bool {
        let kept_ms = self.settings.deleted_kept_s.saturating_mul(MILLIS_PER_SECOND);
        let from = self.vms.get(&vm).and_then(|vm| vm.moved_from).filter(|from| from.host == host);
        from.is_some_and(|from| unix_ms < from.unix_ms.saturating_add(kept_ms))
    }
}
