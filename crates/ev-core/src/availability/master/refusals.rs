//! Notes which proposals the pool state refused, so that they are repeated slowly and a person is told.

use std::time::Duration;

use super::Master;
use crate::authority::AuthorityChange;
use crate::ids::{Generation, VmId};
use crate::pool::{AlertKind, PoolState, Refusal};
use crate::time::Instant;

/// A refused proposal that still holds is made again after this time.
const REPEAT: Duration = Duration::from_secs(1);
/// From this number of refusals on there is an alert. A single one happens when a user changes the VM at the same moment.
const REFUSALS_WORTH_AN_ALERT: u32 = 2;

/// A proposal that the pool state refused.
#[derive(Debug)]
pub(super) struct Refused {
    pub(super) seen: Generation,
    at: Instant,
    change: AuthorityChange,
    why: Refusal,
    times: u32,
}

impl Master {
    /// The pool state refused the change proposed at generation `seen`: it will not be committed any more.
    pub fn proposal_refused(&mut self, now: Instant, vm: VmId, seen: Generation, why: Refusal) {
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
            | AuthorityChange::StandbyLost { .. } => "change its record".to_owned(),
        };
        Some(AlertKind::VmStuck { vm, tried, why: refused.why.to_string() })
    }
}
