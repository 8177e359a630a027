//! What a host accepts from a quorum server that leads: one can lead for a moment, when it has entries that no living host has.

use ev_wire::identity::{Peer, Role};
use ev_wire::peer::PeerResponse;

use crate::kept::{SnapshotSignature, is_signed};
use crate::messages::SnapshotPart;
use crate::node::Shared;
use crate::store::StoredSnapshot;

/// Longest snapshot that is taken from a quorum server.
const SNAPSHOT_BYTES_MAX: usize = 64 << 20;

impl Shared {
    fn takes_on_trust(&self, from: Peer) -> bool {
        self.me.role != Role::Host || from.role == Role::Host
    }

    /// A host follows a quorum server that is a voter, or that it knows together with other hosts. Other ones could give it any state.
    pub(crate) fn refuse_quorum_server(&self, from: Peer) -> Option<PeerResponse> {
        if self.takes_on_trust(from) {
            return None;
        }
        let state = self.state.borrow();
        let is_known = state.members.contains_key(&from.member) && state.hosts().count() > 1;
        let votes = self.membership().voter_ids().any(|voter| voter == from.member.0);
        let is_trusted = state.pool.is_none() && self.pulses.is_trusted();
        if is_known || votes || is_trusted {
            return None;
        }
        Some(PeerResponse::Failed(
            "this host can't check the changes that a quorum server sends, because it knows no other host: start the other hosts. Only if they are lost \
             for good, run `evd --trust-this-copy` here"
                .to_owned(),
        ))
    }

    pub(crate) fn refuse_long_snapshot(&self, from: Peer, part: &SnapshotPart) -> Option<PeerResponse> {
        let is_too_long =
            !self.takes_on_trust(from) && part.offset.saturating_add(part.data.len()) > SNAPSHOT_BYTES_MAX;
        is_too_long.then(|| {
            PeerResponse::Failed(format!(
                "a host takes no snapshot over {} MiB from a quorum server: start the host that was pool master last",
                SNAPSHOT_BYTES_MAX >> 20
            ))
        })
    }

    /// A host takes a quorum server's snapshot only if a host has signed it.
    pub(crate) fn refuse_unsigned_snapshot(
        &self,
        from: Peer,
        snapshot: &StoredSnapshot,
        signature: Option<&SnapshotSignature>,
    ) -> Option<PeerResponse> {
        let state = self.state.borrow().clone();
        if self.takes_on_trust(from) || !state.signed_entries.needed || is_signed(&state, snapshot, signature) {
            return None;
        }
        Some(PeerResponse::Failed(
            "no host of the pool has signed this snapshot of the pool's state: start the host that was pool master last".to_owned(),
        ))
    }
}
