//! The pool's feature level: what every member understands. Commands that need more are refused.
//!
//! ```text
//! a member starts ─► reports its level ─► an hour passes ─► all members have it ─► the pool uses it, for good
//! ```
//!
//! Until the last step a member can be downgraded. The level is computed from the state and from the time inside the command, so
//! every member comes to the same result, also one that cannot read the command itself.

use serde::{Deserialize, Serialize};

use super::events::event_kind::EventKind;
use super::refusal::Refusal;
use super::state::PoolState;
use crate::features::FeatureLevel;
use crate::ids::MemberId;

/// A member's new level is used after this time.
pub const FEATURES_SETTLE_MS: u64 = 3_600_000;

/// What a member has reported to understand.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Support {
    pub level: FeatureLevel,
    /// When the level changed, in milliseconds since 1970. 0 for a member's first report: there is nothing to downgrade to.
    pub since_unix_ms: u64,
}

/// What a member does with an entry of the log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Admission {
    Apply,
    /// Every member refuses the command, so nothing changes.
    Refuse(Refusal),
    /// The other members apply the command, and this one does not understand it. It must apply nothing from here on.
    Stop,
}

impl PoolState {
    /// What every member understands at a time.
    #[must_use]
    pub fn features_at(&self, unix_ms: u64) -> FeatureLevel {
        let settled = |id: &MemberId| {
            let support = self.supports.get(id)?;
            (unix_ms >= support.since_unix_ms.saturating_add(FEATURES_SETTLE_MS)).then_some(support.level)
        };
        let lowest = self.members.keys().map(|id| settled(id).unwrap_or_default()).min();
        self.features.max(lowest.unwrap_or_default())
    }

    /// Whether a command that needs a level may be carried out at a time.
    ///
    /// # Errors
    /// The refusal names the members that must be upgraded.
    pub fn check_features(&self, needs: FeatureLevel, unix_ms: u64) -> Result<(), Refusal> {
        if needs <= self.features_at(unix_ms) {
            return Ok(());
        }
        let supports = |id: &MemberId| self.supports.get(id).is_some_and(|support| support.level >= needs);
        let older: Vec<&str> =
            self.members.values().filter(|member| !supports(&member.id)).map(|member| member.name.as_str()).collect();
        if older.is_empty() {
            return Err(Refusal::UpgradeSettles);
        }
        Err(Refusal::NeedsUpgrade { members: older.join(", ") })
    }

    /// Decides about an entry of the log before it is read. `supported` is the level of this member's program.
    #[must_use]
    pub fn admit(&self, needs: FeatureLevel, unix_ms: u64, supported: FeatureLevel) -> Admission {
        match self.check_features(needs, unix_ms) {
            Err(refusal) => Admission::Refuse(refusal),
            Ok(()) if needs > supported => Admission::Stop,
            Ok(()) => Admission::Apply,
        }
    }

    pub(super) fn set_support(&mut self, unix_ms: u64, id: MemberId, level: FeatureLevel) -> Result<(), Refusal> {
        let member = self.members.get(&id).ok_or(Refusal::NoSuchMember)?;
        if level < self.features {
            let name = member.name.clone();
            self.add_event(unix_ms, name, EventKind::MemberTooOld);
        }
        let since_unix_ms = match self.supports.get(&id) {
            Some(known) if known.level == level => return Ok(()),
            Some(_) => unix_ms,
            None => 0,
        };
        self.supports.insert(id, Support { level, since_unix_ms });
        Ok(())
    }

    /// Keeps the level that a command was applied with: the pool never falls below it.
    pub(super) fn keep_features(&mut self, unix_ms: u64, level: FeatureLevel) {
        if level > self.features {
            self.features = level;
            // The members of a new pool have always had it.
            if self.supports.values().all(|support| support.since_unix_ms == 0) {
                return;
            }
            let pool = self.pool.as_ref().map_or_else(String::new, |pool| pool.name.clone());
            self.add_event(unix_ms, pool, EventKind::MembersUpgraded { level });
        }
    }
}
