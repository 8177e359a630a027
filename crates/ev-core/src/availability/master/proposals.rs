//! The changes of records that this master has proposed. One that the pool state refused is repeated slowly, and a person is told.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::authority::AuthorityChange;
use crate::ids::{Generation, VmId};
use crate::pool::{AlertKind, Command, PoolState, Refusal};
use crate::time::Instant;
use crate::vm::Vm;

/// A proposal without a visible result is made again, the same, after this time.
pub(super) const PROPOSAL_REPEAT: Duration = Duration::from_secs(1);
/// A refused proposal that still holds is made again after this time.
const REPEAT: Duration = Duration::from_secs(1);
/// From this number of refusals on there is an alert. A single one happens when a user changes the VM at the same moment.
const REFUSALS_WORTH_AN_ALERT: u32 = 2;

/// A proposal whose outcome is not known.
#[derive(Debug)]
struct Pending {
    seen: Generation,
    at: Instant,
    change: AuthorityChange,
}

/// A proposal that the pool state refused.
#[derive(Debug)]
struct Refused {
    seen: Generation,
    at: Instant,
    change: AuthorityChange,
    why: Refusal,
    times: u32,
}

#[derive(Debug, Default)]
pub(super) struct Proposals {
    /// A proposal that seems lost can still be committed, however late: until the record moves on or the refusal is known, no
    /// other is made and no lease is granted under a record that is to go.
    pending: BTreeMap<VmId, Pending>,
    /// For each VM the last proposal, if the pool state refused it and it still holds.
    refused: BTreeMap<VmId, Refused>,
}

impl Proposals {
    pub(super) fn propose(&mut self, now: Instant, vm: &Vm, change: AuthorityChange, out: &mut Vec<Command>) {
        let seen = vm.authority.generation;
        self.pending.insert(vm.id, Pending { seen, at: now, change: change.clone() });
        out.push(Command::VmAuthority { id: vm.id, if_generation: seen, change });
    }

    /// Whether a proposal is under way for this VM; one that has been for long is made again.
    pub(super) fn is_pending(&mut self, now: Instant, vm: &Vm, out: &mut Vec<Command>) -> bool {
        let Some(pending) = self.pending.get(&vm.id) else { return false };
        if now.since(pending.at) >= PROPOSAL_REPEAT {
            let change = pending.change.clone();
            self.propose(now, vm, change, out);
        }
        true
    }

    /// Whether a proposal may still replace the VM's record.
    pub(super) fn may_replace(&self, vm: &Vm) -> bool {
        self.pending.get(&vm.id).is_some_and(|pending| pending.seen == vm.authority.generation)
    }

    /// Whoever has changed a record: the next decision is made from the newer one.
    pub(super) fn forget_what_is_gone(&mut self, state: &PoolState) {
        let is_newest =
            |vm: &VmId, seen: Generation| state.vms.get(vm).is_some_and(|vm| vm.authority.generation == seen);
        self.pending.retain(|vm, pending| is_newest(vm, pending.seen));
        self.refused.retain(|vm, refused| is_newest(vm, refused.seen));
    }

    pub(super) fn note_refusal(&mut self, now: Instant, vm: VmId, seen: Generation, why: Refusal) {
        if self.pending.get(&vm).is_none_or(|pending| pending.seen != seen) {
            return;
        }
        let Some(pending) = self.pending.remove(&vm) else { return };
        // Somebody else's change was first. The next decision is made from that record.
        if matches!(why, Refusal::Superseded(_)) {
            return;
        }
        let same = |old: &&Refused| old.seen == seen && old.change == pending.change;
        let times = self.refused.get(&vm).filter(same).map_or(1, |old| old.times + 1);
        self.refused.insert(vm, Refused { seen, at: now, change: pending.change, why, times });
    }

    /// Whether the last proposal for this VM was refused a moment ago.
    pub(super) fn was_just_refused(&self, now: Instant, vm: VmId) -> bool {
        self.refused.get(&vm).is_some_and(|refused| now.since(refused.at) < REPEAT)
    }

    /// The master wants `change` now. What was refused before is of no interest if it was something else.
    pub(super) fn forget_refusal_of_other(&mut self, vm: VmId, change: Option<&AuthorityChange>) {
        if self.refused.get(&vm).is_some_and(|refused| Some(&refused.change) != change) {
            self.refused.remove(&vm);
        }
    }

    /// What the master tries for this VM in vain, and why, for the alert.
    pub(super) fn refused_in_vain(&self, vm: VmId, state: &PoolState) -> Option<AlertKind> {
        let refused = self.refused.get(&vm).filter(|refused| refused.times >= REFUSALS_WORTH_AN_ALERT)?;
        let tried = match refused.change {
            AuthorityChange::Start { host, .. } => format!("start it on {}", state.member_name(host)),
            AuthorityChange::Continue { host } => format!("continue it on {}", state.member_name(host)),
            AuthorityChange::Ended { .. } => "record that it has ended".to_owned(),
            AuthorityChange::ReplicaLost { .. }
            | AuthorityChange::ReplicaGood { .. }
            | AuthorityChange::Revert { .. }
            | AuthorityChange::MemoryHeld { .. }
            | AuthorityChange::HandOver { .. }
            | AuthorityChange::MemoryReleased
            | AuthorityChange::StandbyBehind { .. }
            | AuthorityChange::StandbyLost { .. } => "change its record".to_owned(),
        };
        Some(AlertKind::VmStuck { vm, tried, why: refused.why.to_string() })
    }
}
