//! The consensus messages whose form differs from the library's. Members of earlier releases read and write exactly these forms.

use ev_core::pulse::Shown;
use ev_wire::peer::PeerResponse;
use openraft::raft::{AppendError, AppendResult};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use crate::store::json;
use crate::types::{LogId, SnapshotMeta, TypeConfig, Vote};

/// A vote request, with what the voter must know to decide whether it may vote.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Canvass {
    pub vote: Vote,
    pub last_log_id: Option<LogId>,
    /// `None`: the candidate has an older version.
    #[serde(default)]
    pub shown: Option<Shown>,
}

/// The answer to entries of the log, or to a heartbeat.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Appended {
    Success,
    /// The member lacks the entry before those that were sent.
    Conflict,
    HigherVote(Vote),
}

impl Appended {
    pub(crate) fn of(result: &AppendResult<TypeConfig>) -> Self {
        match result {
            Ok(_) => Self::Success,
            Err(AppendError::Conflict { .. }) => Self::Conflict,
            Err(AppendError::HigherVote(vote)) => Self::HigherVote(*vote),
        }
    }

    /// For a message with the entries after `before`, up to `last`. `None`: this is no possible answer to it.
    pub(crate) fn into_result(self, before: Option<LogId>, last: Option<LogId>) -> Option<AppendResult<TypeConfig>> {
        Some(match self {
            Self::Success => Ok(last),
            Self::Conflict => Err(AppendError::Conflict { log_id: before?, hint: None }),
            Self::HigherVote(vote) => Err(AppendError::HigherVote(vote)),
        })
    }
}

/// A part of a snapshot. The answer is the receiver's vote, or a [`PartError`].
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct SnapshotPart {
    pub vote: Vote,
    pub meta: SnapshotMeta,
    pub offset: usize,
    pub data: Vec<u8>,
    pub done: bool,
}

/// Lets the sender of a snapshot begin again.
#[derive(Debug, Serialize)]
pub(crate) enum PartError {
    SnapshotMismatch { expect: PartId, got: PartId },
}

#[derive(Debug, Serialize)]
pub(crate) struct PartId {
    pub id: String,
    pub offset: usize,
}

/// What a member has answered. The form of an error depends on its version, so nobody reads that.
pub(crate) type Answer<A> = Result<A, IgnoredAny>;

pub(crate) fn answer_of<A: Serialize, E: ToString>(answer: Result<A, E>) -> PeerResponse {
    match answer {
        Ok(answer) => PeerResponse::Raft { body: json(&Ok::<A, ()>(answer)) },
        Err(stopped) => PeerResponse::Failed(stopped.to_string()),
    }
}

pub(crate) fn refusal_of(error: PartError) -> PeerResponse {
    #[derive(Serialize)]
    enum Refusal {
        #[serde(rename = "APIError")]
        Api(PartError),
    }
    PeerResponse::Raft { body: json(&Err::<(), _>(Refusal::Api(error))) }
}

/// The texts are what openraft 0.9.25 writes, which the releases up to 0.2.0 use.
#[cfg(test)]
mod tests {
    use openraft::raft::{AppendEntriesRequest, SnapshotResponse, VoteResponse};
    use serde::de::DeserializeOwned;

    use super::*;

    fn whole(text: &str) -> String {
        let text = text.replace("VOTE", r#"{"leader_id":{"term":4,"node_id":1},"committed":true}"#);
        text.replace("PLACE", r#"{"leader_id":{"term":4,"node_id":1},"index":9}"#)
    }

    fn read<T: DeserializeOwned>(text: &str) -> T {
        serde_json::from_str(&whole(text)).unwrap()
    }

    fn stays<T: Serialize + DeserializeOwned>(text: &str) {
        assert_eq!(serde_json::to_string(&read::<T>(text)).unwrap(), whole(text));
    }

    fn is_answered(response: PeerResponse, text: &str) {
        let PeerResponse::Raft { body } = response else { panic!("{response:?}") };
        assert_eq!(String::from_utf8(body).unwrap(), whole(text));
    }

    fn answer_stays<A: Serialize + DeserializeOwned>(text: &str) {
        is_answered(answer_of(Ok::<A, String>(read::<Answer<A>>(text).unwrap())), text);
    }

    #[test]
    fn entries_and_votes_have_the_form_of_earlier_releases() {
        stays::<AppendEntriesRequest<TypeConfig>>(
            r#"{"vote":VOTE,"prev_log_id":PLACE,"entries":[{"log_id":PLACE,"payload":"Blank"}],"leader_commit":PLACE}"#,
        );
        answer_stays::<Appended>(r#"{"Ok":"Success"}"#);
        answer_stays::<Appended>(r#"{"Ok":"Conflict"}"#);
        answer_stays::<Appended>(r#"{"Ok":{"HigherVote":VOTE}}"#);
        assert_eq!(read::<Canvass>(r#"{"vote":VOTE,"last_log_id":PLACE}"#).last_log_id, read("PLACE"));
        answer_stays::<VoteResponse<TypeConfig>>(r#"{"Ok":{"vote":VOTE,"vote_granted":true,"last_log_id":PLACE}}"#);
        assert!(read::<Answer<Appended>>(r#"{"Err":{"Fatal":"Stopped"}}"#).is_err());
    }

    #[test]
    fn snapshots_have_the_form_and_the_name_of_earlier_releases() {
        let text = r#"{"vote":VOTE,"meta":{"last_log_id":PLACE,"last_membership":{"log_id":PLACE,"membership":{"configs":[[1]],"nodes":{"1":{"addr":"192.0.2.1:7400"}}}},"snapshot_id":"T4-N1-9"},"offset":2,"data":[1,2],"done":true}"#;
        stays::<SnapshotPart>(text);
        let meta = read::<SnapshotPart>(text).meta;
        assert_eq!(SnapshotMeta::new(meta.last_log_id, meta.last_membership.clone()), meta);
        answer_stays::<SnapshotResponse<TypeConfig>>(r#"{"Ok":{"vote":VOTE}}"#);
        let at = |offset| PartId { id: "a".to_owned(), offset };
        is_answered(
            refusal_of(PartError::SnapshotMismatch { expect: at(0), got: at(2) }),
            r#"{"Err":{"APIError":{"SnapshotMismatch":{"expect":{"id":"a","offset":0},"got":{"id":"a","offset":2}}}}}"#,
        );
    }
}
