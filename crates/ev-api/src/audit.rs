//! The audit trail: who asked for what, and what came of it.

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which records.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditNewest {
    /// This many of the newest ones; at most 10000.
    #[serde(default = "hundred")]
    pub newest: usize,
}

fn hundred() -> usize {
    100
}

/// Something that somebody did, or tried to do.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditView {
    #[schemars(with = "crate::schemas::Timestamp")]
    pub time: Timestamp,
    /// The host whose trail has it.
    pub host: String,
    /// Its number in that trail.
    pub number: u64,
    /// Empty: nobody whom the pool knows.
    pub by: String,
    /// The address that the request came from, if not from a host.
    pub from: Option<String>,
    /// The name of the request in this description.
    pub action: String,
    /// The VM, host or other object that was named.
    pub object: String,
    /// `done`, or why not.
    pub outcome: String,
    /// How many more there were like this one, since the record of the last one.
    pub more: Option<u64>,
}

/// Whether a host's trail is as it was written.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuditVerified {
    pub host: String,
    /// Records that were looked at; absent if something is wrong.
    pub records: Option<u64>,
    /// What is wrong.
    pub trouble: Option<String>,
}
