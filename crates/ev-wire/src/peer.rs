//! What pool members and AMs ask each other over the peer port (mutual TLS, pool certificate authority).
//!
//! One TLS connection carries many calls at once: each frame is a [`PeerCall`] or a [`PeerAnswer`], matched by `id`.

use std::fmt;

use ev_engines::detour;
use ev_engines::pulse::{Heard, Shown};
use ev_types::authority::{Authority, AuthorityChange};
use ev_types::continuation::{Branch, Continuation};
use ev_types::features::FeatureLevel;
use ev_types::ids::{Generation, MemberId, NetworkId, SnapshotId, VmId};
use ev_types::report::AmReport;
use ev_types::troubles::DiskFault;
use ev_types::vm::Vm;
use serde::{Deserialize, Serialize};

use crate::identity::Signature;

/// A request with the number that its answer will carry.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerCall {
    pub id: u64,
    /// What the asking program understands.
    #[serde(default)]
    pub features: FeatureLevel,
    pub request: PeerRequest,
}

/// The answer to the call with the same `id`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerAnswer {
    pub id: u64,
    /// What the answering program understands.
    #[serde(default)]
    pub features: FeatureLevel,
    pub answer: PeerResponse,
}

/// What can be asked of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRequest {
    /// A Raft message of the consensus library, in its own encoding.
    Raft {
        kind: RaftKind,
        #[serde(with = "serde_bytes")]
        body: Vec<u8>,
    },
    /// An AM reports, renews its lease and learns the newest record, all in one. Any member takes it; only the
    /// pool master answers with a directive.
    Report(Box<AmReport>),
    /// An AM asks for a change of its VM's record.
    Propose { vm: VmId, seen: Generation, change: AuthorityChange },
    /// Give a part of a library file: up to 1 MiB from `offset`.
    LibraryRead { blake3: String, offset: u64 },
    /// A command for the pool state, already checked by the sender and encoded by `ev-pool` (hosts only).
    Command {
        #[serde(with = "serde_bytes")]
        body: Vec<u8>,
    },
    /// How do you stand in the consensus group? Asked before an election, and to find who does not answer.
    Standing,
    /// To a quorum server, from a host: this pool needs you no more, forget it.
    Dismiss,
    /// To a quorum server, from a host: a supporter needs to know how you are.
    Diagnose,
    /// Every few seconds, so that members remember each other's pulses ([`ev_engines::pulse`]). The answer has the same of the other side.
    Pulses { heard: Heard },
    /// A host's daemon renews the leases of all its VMs at once. Only the pool master answers with [`PeerResponse::Renewed`].
    Renew(Vec<RenewCall>),
    /// By which steps the asking host's pool was continued (`ev_core::pool::PoolState::continued`). The answer has those of the other side.
    Continued {
        steps: Vec<Continuation>,
        /// The asked host is a member of the asking one's pool, or will be one again. If that pool is newer, the asked host waits for the newer state.
        #[serde(default)]
        takes_back: bool,
    },
    /// A quorum server has made a snapshot of the pool's state with this hash. A host that has the same one signs it.
    SignSnapshot { hash: String },
    /// The uplink of the asking host fails in this network. See [`ev_engines::detour`]; the tunnel is named as the asking host sees it.
    Detour { network: NetworkId, request: detour::Request },
    /// Give the next data of a disk in a snapshot, from `offset` on.
    SnapshotRead { snapshot: SnapshotId, place: usize, offset: u64 },
}

/// One VM in a [`PeerRequest::Renew`], whose Availability Manager on the asking host has just shown that it works.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewCall {
    pub vm: VmId,
    /// The record that it acts on.
    pub generation: Generation,
}

/// One VM in a [`PeerResponse::Renewed`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct RenewAnswer {
    pub vm: VmId,
    /// The record that the lease holds for: the one that was named in the call.
    pub generation: Generation,
    /// Length of the lease, counted from the moment at which the daemon asked; `None`: no lease.
    pub lease_ms: Option<u64>,
    /// The pool master has no report of this Availability Manager, or a newer record for it.
    #[serde(default)]
    pub report_wanted: bool,
}

/// Which Raft message a [`PeerRequest::Raft`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum RaftKind {
    Append,
    Vote,
    InstallSnapshot,
}

/// Answers, each to the request of the same name.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerResponse {
    Raft {
        #[serde(with = "serde_bytes")]
        body: Vec<u8>,
    },
    Directive(Box<Directive>),
    Proposed(Result<Authority, ProposeRefusal>),
    /// `None`: this host does not have the file. An empty part: the end.
    LibraryPart(#[serde(with = "serde_bytes")] Option<Vec<u8>>),
    Command {
        #[serde(with = "serde_bytes")]
        body: Vec<u8>,
    },
    /// This member is not the pool master; the master is (as far as it knows) the one named.
    NotMaster {
        master: Option<MemberId>,
    },
    /// The request was understood and failed; the text says what to do.
    Failed(String),
    Standing(Standing),
    /// In place of [`Self::Standing`]: this member's consensus has stopped.
    Stopped {
        why: String,
        disk: Option<DiskFault>,
    },
    /// Up to 1 MiB from `offset` on. Between the offset that was asked for and this one, the disk has only zeroes. No data: the end.
    SnapshotPart {
        offset: u64,
        #[serde(with = "serde_bytes")]
        data: Vec<u8>,
        /// The space that the whole disk takes on the answering host.
        taken_bytes: u64,
    },
    Dismissed,
    /// Both are texts without secrets, and without anything of other pools.
    Diagnosis {
        status: String,
        log: String,
    },
    /// The request, or a part of it, is not known here. Nothing was done. [`crate::transport::PeerClient`] makes an error of this.
    Unsupported {
        request: String,
        reason: String,
    },
    /// The asking member was removed from the pool. Whoever knows its number and no longer lists it can say so for certain:
    /// numbers are never given twice.
    Removed,
    Pulses {
        heard: Heard,
        /// What this member has found out about itself since it was started. The pool master makes events of it.
        #[serde(default)]
        findings: Vec<Finding>,
    },
    Renewed(Vec<RenewAnswer>),
    Continued {
        steps: Vec<Continuation>,
        /// The answering host leaves its pool for the asking host's, which is newer.
        gives_way: bool,
        /// As in the request.
        #[serde(default)]
        takes_back: bool,
        /// What the answering host has done since it continued alone, if it has.
        #[serde(default)]
        branch: Option<Branch>,
    },
    /// `None`: this member does not have such a snapshot.
    SnapshotSigned {
        signature: Option<Signature>,
    },
    Detour(detour::Answer),
}

/// Something that a person should know about a member's files, such as a damaged copy of the pool's state.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Finding {
    /// When it was found, by the clock of that member.
    pub unix_ms: u64,
    /// What happened, what it means, and what to do.
    pub text: String,
    /// Whether a person must act.
    pub needs_action: bool,
}

/// Who must upgrade Evenkeel after two programs did not understand each other.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Upgrade {
    ThisSide,
    OtherSide,
    /// Both report the same feature level.
    Either,
}

impl Upgrade {
    /// The older one of two programs, by their feature levels.
    #[must_use]
    pub fn of_older(this: FeatureLevel, other: FeatureLevel) -> Self {
        match this.cmp(&other) {
            std::cmp::Ordering::Less => Self::ThisSide,
            std::cmp::Ordering::Greater => Self::OtherSide,
            std::cmp::Ordering::Equal => Self::Either,
        }
    }
}

impl fmt::Display for Upgrade {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::ThisSide => "this machine has the older version: upgrade Evenkeel here",
            Self::OtherSide => "the other machine has the older version: upgrade Evenkeel there",
            Self::Either => "install the same version of Evenkeel on both machines",
        })
    }
}

impl PeerResponse {
    /// Whether only a host may answer this. A quorum server votes and does nothing else. If it could grant a lease, a stolen one
    /// could keep a VM running on two hosts at once.
    #[must_use]
    pub fn is_for_hosts_only(&self) -> bool {
        matches!(
            self,
            Self::Directive(_)
                | Self::SnapshotPart { .. }
                | Self::Proposed(_)
                | Self::Renewed(_)
                | Self::Continued { .. }
                | Self::Detour(_)
        )
    }
}

/// How a member stands in the consensus group.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The leader, if it was heard within the detection time (or is this member).
    pub leader: Option<MemberId>,
    /// For how long it has not heard a leader. `None`: it leads, or is an older version.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silent_ms: Option<u64>,
    /// It votes when it has not heard a leader for 105 ms. An older version waits for 325 ms.
    #[serde(default)]
    pub votes_early: bool,
    pub term: u64,
    /// Position of the last entry in its log: term and node of the leader that wrote it, and index.
    pub last_log: Option<LogPosition>,
    /// Says whether it may vote for the asking member. `None`: an older version, which does not check this.
    #[serde(default)]
    pub shown: Option<Shown>,
    /// What is wrong with the disk that has its copy of the pool state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk: Option<DiskFault>,
}

/// Position in the consensus log. A greater one is the more recent one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    pub term: u64,
    pub leader: MemberId,
    pub index: u64,
}

/// What the pool master tells an AM in answer to its report.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Directive {
    /// The VM as the master's state has it, its authority record included; `None`: the VM no longer exists.
    pub vm: Option<DirectedVm>,
    /// How long the asker may act as active, counted from the moment it sent the report; `None`: no lease.
    pub lease_ms: Option<u64>,
}

/// A VM in an answer of the pool master, which may be newer than the AM that reads it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum DirectedVm {
    Whole(Box<Vm>),
    /// Only a newer version understands the VM's settings. The record is enough to keep the guest running.
    RecordOnly {
        authority: Authority,
    },
}

/// Why a proposal was not committed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ProposeRefusal {
    #[error("the record has moved on to generation {}", .0.generation)]
    Superseded(Authority),
    #[error("the VM no longer exists in the pool")]
    NoSuchVm,
    #[error("the change would break a rule: {0}")]
    Forbidden(String),
}
