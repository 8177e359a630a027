//! What a VM did in the past, and what its protection cost. Also the past load of hosts.

use std::collections::BTreeMap;

use jiff::Timestamp;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// Which part of a history is asked for, and in which steps.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryPart {
    /// How many seconds it goes back; at most 30 days.
    #[serde(default = "an_hour")]
    pub last_s: u64,
    /// Length of a step in seconds. The pool keeps one hour by the second and 30 days by the minute, so steps can be longer than this.
    #[serde(default)]
    pub step_s: u64,
}

fn an_hour() -> u64 {
    3_600
}

/// A part of a VM's history. Each list has one value for each step, the oldest first. `null`: the VM was off, or nothing was heard of it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HistoryView {
    /// When the first step begins.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub begins: Timestamp,
    pub step_s: u64,
    /// What its QEMU took on its active host, in thousandths of one processor. Each step has the mean.
    pub processor_permille: Vec<Option<u64>>,
    /// Of a VM that was at Level 3 in the last 30 days.
    #[serde(default)]
    pub level3: Option<Level3HistoryView>,
}

/// What Level 3 cost a guest. Of medians and rates, each step has the mean. Of 99th percentiles, it has the highest.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Level3HistoryView {
    /// For how long the guest was paused for a checkpoint.
    pub pause_median_us: Vec<Option<u64>>,
    pub pause_p99_us: Vec<Option<u64>>,
    /// How much later the guest's network frames were sent because of Level 3.
    pub latency_median_us: Vec<Option<u64>>,
    pub latency_p99_us: Vec<Option<u64>>,
    /// How many bytes the active host sent to the standby host in each second.
    pub bytes_per_s: Vec<Option<u64>>,
}

/// A part of a host's history. Each list has the mean of each step, the oldest first. `null`: the host did not report.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct HostHistoryView {
    /// When the first step begins.
    #[schemars(with = "crate::schemas::Timestamp")]
    pub begins: Timestamp,
    pub step_s: u64,
    /// Busy time, in thousandths of all processors together.
    pub processor_permille: Vec<Option<u64>>,
    /// Used memory, without caches that the kernel can drop.
    pub memory_mib: Vec<Option<u64>>,
    /// Used space in thousandths, by the name of the storage.
    pub storage_permille: BTreeMap<String, Vec<Option<u64>>>,
    /// By the name of the network adapter.
    pub received_bytes_per_s: BTreeMap<String, Vec<Option<u64>>>,
    /// By the name of the network adapter.
    pub sent_bytes_per_s: BTreeMap<String, Vec<Option<u64>>>,
}
