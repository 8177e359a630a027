//! Answers the messages of the consensus library, after checks that the library leaves out.

use ev_wire::identity::Peer;
use ev_wire::peer::{PeerResponse, RaftKind};
use openraft::raft::{AppendEntriesRequest, VoteRequest};
use openraft::rt::WatchReceiver;
use serde::de::DeserializeOwned;

use crate::election::REFUSAL_TIME;
use crate::messages::{Appended, Canvass, SnapshotPart, answer_of};
use crate::node::Shared;
use crate::types::{TypeConfig, Vote};

impl Shared {
    pub(crate) async fn answer_raft(&self, from: Peer, kind: RaftKind, body: &[u8]) -> PeerResponse {
        if let Some(contradiction) = self.contradiction.get() {
            return PeerResponse::Failed(contradiction.clone());
        }
        if kind != RaftKind::Vote
            && let Some(refusal) = self.refuse_quorum_server(from)
        {
            return refusal;
        }
        match kind {
            RaftKind::Append => match read::<AppendEntriesRequest<TypeConfig>>(body) {
                Ok(message) if !is_of(from, message.vote) => not_the_sender(),
                Ok(message) => self.append(message).await,
                Err(unreadable) => unreadable,
            },
            RaftKind::Vote => match read::<Canvass>(body) {
                Ok(canvass) if !is_of(from, canvass.vote) => not_the_sender(),
                Ok(canvass) => self.vote(from, canvass).await,
                Err(unreadable) => unreadable,
            },
            RaftKind::InstallSnapshot => match read::<SnapshotPart>(body) {
                Ok(message) if !is_of(from, message.vote) => not_the_sender(),
                Ok(message) => {
                    self.hear();
                    self.take_part(from, message).await
                }
                Err(unreadable) => unreadable,
            },
        }
    }

    async fn append(&self, message: AppendEntriesRequest<TypeConfig>) -> PeerResponse {
        let vote = message.vote;
        let is_current = vote >= self.raft.metrics().borrow_watched().vote;
        if is_current && let Some(refusal) = self.find_contradiction(&message) {
            return refusal;
        }
        // On arrival, too: the disk may take long, and the leader lives all the same.
        if is_current {
            self.hear();
        }
        // The leader has committed an entry of its own term, and with it everything before.
        let complete = message.leader_commit.filter(|committed| committed.leader_id == vote.leader_id);
        let answer = self.raft.append_entries(message).await;
        if is_current {
            self.hear();
        }
        let is_taken = matches!(answer, Ok(Ok(_)));
        if is_taken && complete.is_some() && self.log.last_log_id() >= complete {
            self.pulses.brought_up_to_date();
        }
        answer_of(answer.map(|result| Appended::of(&result)))
    }

    /// What is committed never changes, unless members were set back. Then nothing may be overwritten here.
    fn find_contradiction(&self, message: &AppendEntriesRequest<TypeConfig>) -> Option<PeerResponse> {
        let applied = self.raft.metrics().borrow_watched().last_applied?;
        let shown = message.prev_log_id.into_iter().chain(message.entries.iter().map(|entry| entry.log_id));
        let entry = self.log.contradiction(applied, shown)?;
        let text = format!(
            "this machine has confirmed changes that the pool master does not know (from entry {} on), so it follows the pool no more. Another \
             member came back with an older copy of the pool's state. Nothing is overwritten here, and the disks stay. To give these changes \
             up, remove this machine from the pool and add it again",
            entry.index
        );
        if self.contradiction.set(text.clone()).is_ok() {
            self.pulses.found(text.clone(), true);
        }
        Some(PeerResponse::Failed(text))
    }

    async fn vote(&self, from: Peer, Canvass { vote, last_log_id, shown }: Canvass) -> PeerResponse {
        if let Err(doubt) = self.pulses.judge(from.member, shown) {
            tracing::warn!(candidate = %from.member, "no vote: {doubt}");
            return PeerResponse::Failed(doubt.to_string());
        }
        // The library refuses candidates during its whole lease, unless the leader has handed over to them. If this voter has heard
        // no leader for `REFUSAL_TIME`, it tells the library that the leader has done so (ADR 107).
        let followed = self.raft.metrics().borrow_watched().vote;
        let leadership_transfer_from = (self.silence() >= REFUSAL_TIME).then_some(followed);
        let answer = self.raft.vote(VoteRequest { vote, last_log_id, leadership_transfer_from }).await;
        if answer.as_ref().is_ok_and(|answer| answer.vote_granted) {
            self.hear();
        }
        answer_of(answer)
    }
}

fn read<Q: DeserializeOwned>(body: &[u8]) -> Result<Q, PeerResponse> {
    serde_json::from_slice(body).map_err(|error| {
        PeerResponse::Failed(format!("a consensus message can't be read ({error}): upgrade the older member"))
    })
}

/// Nobody speaks for another leader or candidate.
fn is_of(from: Peer, vote: Vote) -> bool {
    vote.leader_id.node_id == from.member.0
}

fn not_the_sender() -> PeerResponse {
    PeerResponse::Failed("refused: the message names another member as its sender".to_owned())
}
