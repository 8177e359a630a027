//! Collects the parts of a snapshot that the leader sends, and takes it over.

use ev_wire::identity::Peer;
use ev_wire::peer::PeerResponse;
use openraft::raft::SnapshotResponse;

use crate::kept::{detach, handle_of};
use crate::messages::{PartError, PartId, SnapshotPart, answer_of, refusal_of};
use crate::node::Shared;
use crate::store::StoredSnapshot;
use crate::types::{TypeConfig, Vote};

/// A snapshot that is being received.
#[derive(Default)]
pub(crate) struct Incoming {
    /// The sender's vote and the snapshot's name. Nobody can add a part to the snapshot of another sender.
    of: Option<(Vote, String)>,
    data: Vec<u8>,
}

impl Incoming {
    /// Returns the snapshot after its last part. A part comes again if its answer was lost.
    fn add(&mut self, part: SnapshotPart) -> Result<Option<StoredSnapshot>, PartError> {
        let of = Some((part.vote, part.meta.snapshot_id.clone()));
        if part.offset > 0 && (self.of != of || part.offset > self.data.len()) {
            let at = |offset| PartId { id: part.meta.snapshot_id.clone(), offset };
            return Err(PartError::SnapshotMismatch { expect: at(0), got: at(part.offset) });
        }
        self.of = of;
        self.data.truncate(part.offset);
        self.data.extend(part.data);
        Ok(part.done.then(|| StoredSnapshot { meta: part.meta, data: std::mem::take(self).data }))
    }
}

impl Shared {
    pub(crate) async fn take_part(&self, from: Peer, part: SnapshotPart) -> PeerResponse {
        let (own, sender) = (self.metrics().vote, part.vote);
        let own_vote = || answer_of(Ok::<_, String>(SnapshotResponse::<TypeConfig>::new(own)));
        if sender < own {
            return own_vote();
        }
        if let Some(refusal) = self.refuse_long_snapshot(from, &part) {
            return refusal;
        }
        let mut incoming = self.incoming.lock().await;
        let mut snapshot = match incoming.add(part) {
            Ok(Some(whole)) => whole,
            Ok(None) => return own_vote(),
            Err(mismatch) => return refusal_of(mismatch),
        };
        let signature = detach(&mut snapshot.data);
        if let Some(refusal) = self.refuse_unsigned_snapshot(from, &snapshot, signature.as_ref()) {
            return refusal;
        }
        answer_of(self.raft.install_full_snapshot(sender, handle_of(snapshot)).await)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::types::SnapshotMeta;

    fn part(leader: u64, offset: usize, data: &str, done: bool) -> SnapshotPart {
        let (vote, meta) = (Vote::new_committed(1, leader), SnapshotMeta::default());
        SnapshotPart { vote, meta, offset, data: data.into(), done }
    }

    #[test]
    fn a_part_that_comes_twice_counts_once() {
        let mut incoming = Incoming::default();
        for (offset, data) in [(0, "ab"), (0, "ab"), (2, "cd"), (2, "cd")] {
            assert!(incoming.add(part(1, offset, data, false)).unwrap().is_none());
        }
        assert_eq!(incoming.add(part(1, 4, "e", true)).unwrap().unwrap().data, b"abcde");
        assert!(incoming.add(part(1, 4, "e", true)).is_err(), "the last part alone is no snapshot");
    }

    #[test]
    fn a_part_after_a_gap_or_of_another_sender_is_refused() {
        let mut incoming = Incoming::default();
        incoming.add(part(1, 0, "ab", false)).unwrap();
        assert!(incoming.add(part(1, 3, "d", true)).is_err());
        assert!(incoming.add(part(3, 2, "x", false)).is_err());
        assert_eq!(incoming.add(part(1, 2, "c", true)).unwrap().unwrap().data, b"abc");
    }
}
