//! Keeps true whom this member accepts on its connections, and tells the pool this member's own key.

use std::sync::atomic::Ordering;
use std::time::Duration;

use ev_core::features::FeatureLevel;
use ev_core::pool::{Command, KnownMembers};
use ev_wire::identity::Role;

use crate::node::{PoolNode, WeakNode};
use crate::propose::unix_ms;

/// How often it is looked whether this member is still up to date. Changes of the pool state are followed at once.
const INTERVAL: Duration = Duration::from_secs(1);
/// How long one attempt to tell the key waits for a pool master.
const REPORT_TIMEOUT: Duration = Duration::from_secs(5);

impl PoolNode {
    pub(crate) fn accept_known_members(&self) {
        self.shared.identity.known().set(self.known_members());
    }

    fn known_members(&self) -> KnownMembers {
        let state = self.shared.state.borrow();
        let (present, own) = (&state.shared_keys, self.shared.identity.known().authority().to_string());
        let is_present = present.fingerprint.is_empty() || present.fingerprint == own;
        KnownMembers {
            may_be_old: !self.is_up_to_date(),
            takes_new_keys: self.shared.me.role == Role::Host && is_present && !present.known_outside,
            ..state.known_members()
        }
    }

    /// The pool can remember keys, and has not this member's.
    fn has_unknown_key(&self) -> bool {
        let (state, me) = (self.shared.state.borrow(), self.shared.me.member);
        state.members.contains_key(&me)
            && state.features_at(unix_ms()) >= FeatureLevel::FLOOR
            && state.key_of(me) != Some(&self.shared.identity.key_hash())
    }
}

/// Runs as long as the member.
pub(crate) async fn follow(node: WeakNode) {
    let Some((mut states, mut leaderships)) = node.upgrade().map(|node| (node.state(), node.leadership())) else {
        return;
    };
    loop {
        let Some(node) = node.upgrade() else { return };
        node.accept_known_members();
        let is_unknown = node.has_unknown_key();
        // A quorum server signs nothing. If it could not lead, no host would get the entries that only it has.
        let signs = node.shared.me.role == Role::Host && node.shared.state.borrow().signed_entries.needed;
        let cant_lead = is_unknown && signs;
        node.shared.cant_lead.store(cant_lead, Ordering::Relaxed);
        if is_unknown {
            let (id, key) = (node.shared.me.member, node.shared.identity.key_hash());
            if let Err(error) = node.propose(Command::MemberKey { id, key }, REPORT_TIMEOUT).await {
                tracing::debug!(%error, "could not tell the pool this member's key yet");
            }
        }
        drop(node);
        // When the node ends, its state's sender is gone, and the next round finds out.
        tokio::select! {
            _ = states.changed() => {}
            _ = leaderships.changed() => {}
            () = tokio::time::sleep(INTERVAL) => {}
        }
    }
}
