//! The messages between a standby site and its source. No clock reading crosses the link, only ages.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::features::FeatureLevel;
use crate::ids::{HostId, PoolId, SnapshotId, VmId};
use crate::vm::VmConfig;

/// A site's claim on a VM. The term rises each time that a site becomes the VM's owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Stance {
    /// The site may run the VM.
    Owner { term: u64 },
    /// The VM is off, and only the named pool may start it.
    HandedOver { term: u64, to: PoolId },
    /// The site has no state to offer.
    Copy,
}

/// The hardware that a VM would get at its next start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Described {
    pub config: VmConfig,
    /// The name of each adapter's network.
    pub networks: Vec<String>,
}

/// The VMs that a token can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Catalog {
    pub pool: PoolId,
    pub features: FeatureLevel,
    /// The pool that uses the token.
    pub standby: Option<PoolId>,
    pub vms: BTreeMap<VmId, Entry>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    pub name: String,
    pub labels: BTreeSet<String>,
    pub stance: Stance,
    pub is_on: bool,
    pub hardware: Described,
}

/// The standby tells the source which copies it has.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Report {
    pub pool: PoolId,
    pub every_s: u64,
    pub vms: BTreeMap<VmId, Holding>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holding {
    /// The standby site may run the VM.
    pub is_owner: bool,
    pub newest: Option<SnapshotId>,
    pub age_ms: u64,
    /// The standby site can't fetch the next state.
    #[serde(default)]
    pub is_hindered: bool,
    /// The VM is on there.
    #[serde(default)]
    pub is_on: bool,
}

/// The standby asks for a snapshot.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct OfferWanted {
    pub pool: PoolId,
    pub vm: VmId,
    /// Snapshots that both sites may have, the best first.
    pub bases: Vec<SnapshotId>,
    /// The snapshot of an interrupted round.
    pub continues: Option<SnapshotId>,
}

/// A complete snapshot that the standby can read.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Offer {
    pub snapshot: SnapshotId,
    pub host: HostId,
    /// The host can name the changes since this snapshot.
    pub base: Option<SnapshotId>,
    /// The present claim. It says nothing about a snapshot that was offered before.
    pub stance: Stance,
    pub hardware: Described,
}
