//! Describes a host that has continued its pool alone, for the members that it left behind.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::ids::{HostId, VmId};

/// A host has continued the pool alone.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Continuation {
    pub host: HostId,
    /// What the next new member got. It was drawn at random, so it tells this step from all others.
    pub first_number: u64,
}

/// What a host has done since it continued its pool alone.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Branch {
    /// Name of the host.
    pub host: String,
    pub alone_for_ms: u64,
    /// How many bytes of each VM's disks it has changed, as far as it knows.
    pub changed_bytes: BTreeMap<VmId, u64>,
}
