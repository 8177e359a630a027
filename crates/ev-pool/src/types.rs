//! The consensus library's types as this product uses them.

use std::net::SocketAddr;

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{Outcome, Stamped};
use openraft::BasicNode;
use openraft::type_config::alias;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::value::{RawValue, to_raw_value};

use crate::machine::Machine;
use crate::signed::MasterSignature;
use crate::store::StoredSnapshot;

/// One entry of the replicated log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Proposal {
    /// The command is refused in any other term than this one. What a pool master has decided counts on leases that
    /// it granted, so that it must not be committed by a later one.
    pub if_term: Option<u64>,
    /// The feature level that a member needs to apply the command. An older member may be able to read the command and yet miss
    /// a field of it.
    #[serde(default)]
    pub needs: FeatureLevel,
    pub stamped: Logged,
    /// Missing if a program of an older version wrote the entry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signed: Option<MasterSignature>,
}

/// For the consensus library's log. A command can hold secrets, so its text is left out.
impl std::fmt::Display for Proposal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "a command of {} bytes", self.stamped.text().len())
    }
}

/// A command as the log holds it: the text that its writer made. A program that does not know all of it stores it and passes it on as it is, and
/// checks its signature.
#[derive(Debug, Clone)]
pub struct Logged {
    text: Box<RawValue>,
    /// `None`: a newer version wrote this command.
    stamped: Option<Box<Stamped>>,
}

/// What every version can read of a command.
#[derive(Deserialize)]
struct LoggedHead {
    #[serde(default)]
    unix_ms: u64,
}

impl Logged {
    pub(crate) fn new(stamped: Stamped) -> Self {
        let text = to_raw_value(&stamped).expect("our types can all be written as JSON");
        Self { text, stamped: Some(Box::new(stamped)) }
    }

    /// When the command was proposed, in milliseconds since 1970.
    pub(crate) fn unix_ms(&self) -> u64 {
        match &self.stamped {
            Some(stamped) => stamped.unix_ms,
            None => serde_json::from_str::<LoggedHead>(self.text.get()).map_or(0, |head| head.unix_ms),
        }
    }

    pub(crate) fn text(&self) -> &str {
        self.text.get()
    }

    /// `None`: a newer version wrote it.
    pub(crate) fn into_known(self) -> Option<Stamped> {
        self.stamped.map(|stamped| *stamped)
    }
}

impl PartialEq for Logged {
    fn eq(&self, other: &Self) -> bool {
        self.text.get() == other.text.get()
    }
}

impl Eq for Logged {}

impl Serialize for Logged {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.text.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Logged {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = Box::<RawValue>::deserialize(deserializer)?;
        let stamped = serde_json::from_str(text.get()).ok().map(Box::new);
        Ok(Self { text, stamped })
    }
}

/// What applying one entry of the log led to.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum Applied {
    /// An entry of the consensus library itself.
    Internal,
    Command(Outcome),
    /// It was meant for another term: nothing was changed.
    OtherTerm,
    /// No pool master has signed it: nothing was changed.
    Unsigned,
    /// This member applies nothing any more, because a newer version wrote this entry or an earlier one.
    NotUnderstood,
}

openraft::declare_raft_types!(
    /// Member numbers, and commands of the pool state.
    pub TypeConfig:
        D = Proposal,
        R = Applied,
        NodeId = u64,
        Node = BasicNode,
);

pub(crate) type NodeId = u64;
pub(crate) type Raft = openraft::Raft<TypeConfig, Machine>;
pub(crate) type Entry = alias::EntryOf<TypeConfig>;
pub(crate) type LogId = alias::LogIdOf<TypeConfig>;
pub(crate) type Vote = alias::VoteOf<TypeConfig>;
pub(crate) type StoredMembership = alias::StoredMembershipOf<TypeConfig>;
pub(crate) type Snapshot = alias::SnapshotOf<TypeConfig, StoredSnapshot>;
pub(crate) type Metrics = openraft::RaftMetrics<TypeConfig>;

/// What a snapshot covers, as it is stored, sent and signed. The library's own type lacks the name.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SnapshotMeta {
    pub last_log_id: Option<LogId>,
    pub last_membership: StoredMembership,
    pub snapshot_id: String,
}

impl SnapshotMeta {
    /// Members of all releases must choose the same name, because a host signs the hash of a quorum server's snapshot.
    pub(crate) fn new(last: Option<LogId>, membership: StoredMembership) -> Self {
        let name = |last: LogId| format!("T{}-N{}-{}", last.leader_id.term, last.leader_id.node_id, last.index);
        Self { last_log_id: last, last_membership: membership, snapshot_id: last.map_or_else(|| "0".to_owned(), name) }
    }
}

/// A member's addresses in the order of preference, as the consensus group remembers them: one text, with commas.
pub(crate) fn node_of(addresses: &[SocketAddr]) -> BasicNode {
    let texts: Vec<String> = addresses.iter().map(SocketAddr::to_string).collect();
    BasicNode::new(texts.join(","))
}

/// The addresses in such a text; what is not one is left out.
pub(crate) fn addresses_of(node: &BasicNode) -> Vec<SocketAddr> {
    node.addr.split(',').filter_map(|text| text.parse().ok()).collect()
}

/// A member and where it is reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberAt {
    pub member: MemberId,
    /// In the order of preference.
    pub addresses: Vec<SocketAddr>,
}
