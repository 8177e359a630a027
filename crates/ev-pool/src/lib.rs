//! The pool's replicated state on one member: consensus (openraft) over redb and the peer protocol.
//!
//! [`PoolNode`] is what `evd` and `ev-quorumd` use. Decisions are apart from doing: [`election`] says when to stand
//! for election, [`membership`] who is to vote, `ev-core` what a command does to the state.

mod alone;
mod answer;
mod disk;
mod driver;
pub mod election;
mod health;
mod histories;
mod hurry;
mod incoming;
mod kept;
mod keys;
mod log;
mod machine;
pub mod membership;
mod messages;
mod network;
mod node;
mod propose;
mod pulse;
mod pulse_file;
pub mod quorum;
mod quorum_leads;
mod regroup;
mod reserve;
mod signed;
mod silent;
mod store;
mod support;
mod types;

pub use alone::{AloneError, Decider, continue_alone};
pub use node::{Leadership, MemberStatus, PoolNode, PoolNodeConfig, PoolStatus, RaftTimes, StartError, VoterRole};
pub use propose::{ConfirmError, ProposeError, unix_ms};
pub use pulse::trust;
pub use regroup::{ChangeError, Reconciled};
pub use store::OpenError;
pub use types::MemberAt;

/// Log filter for daemons. The libraries for consensus and SNMP call each message that could not be sent an error; the daemons say themselves what
/// matters of it.
pub const DEFAULT_LOG_FILTER: &str = "info,openraft=off,async_snmp=off";
