//! Outcomes of comparisons: what the pool state keeps of each disk's last one.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::ids::{DiskId, HostId, VmId};
use crate::pool::command::Outcome;
use crate::pool::events::event_kind::{EventKind, Repaired};
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;
use crate::report::{Comparison, Difference};

/// Clocks of two hosts that differ by more are taken to be wrong.
pub const CLOCKS_DIFFER_MS_MAX: u64 = 3_600_000;

/// Outcome of a comparison of both replicas that got to its end.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Compared {
    /// When it ended. Never later than the time at which the pool was told.
    pub unix_ms: u64,
    /// 0: there was none yet; a copy had brought the replicas in step then.
    pub compared_bytes: u64,
    pub different_bytes: u64,
    pub repaired_bytes: u64,
    /// When it ended by the clock of the host that compared. The same outcome is reported many times, and always with this time.
    #[serde(default)]
    pub told_unix_ms: u64,
    /// Where the replicas differed: the first places.
    #[serde(default)]
    pub differences: Vec<Difference>,
    /// The host whose blocks replaced those of the other one, if a person asked for a repair.
    #[serde(default)]
    pub right: Option<HostId>,
    /// When a replica came back after this comparison.
    #[serde(default)]
    pub returned_unix_ms: Option<u64>,
}

impl Compared {
    /// What an Availability Manager reports, if that comparison got to its end.
    #[must_use]
    pub fn of(comparison: &Comparison) -> Option<Self> {
        let Comparison { compared_bytes, different_bytes, repaired_bytes, ended_unix_ms, complete, right, .. } =
            *comparison;
        let unix_ms = ended_unix_ms.filter(|_| complete)?;
        let differences = comparison.differences.clone();
        let told_unix_ms = unix_ms;
        Some(Self {
            unix_ms,
            compared_bytes,
            different_bytes,
            repaired_bytes,
            told_unix_ms,
            differences,
            right,
            returned_unix_ms: None,
        })
    }

    /// Whether `outcome` says nothing new after this one, at the time `now_unix_ms`. Reports come again and again, also from a host that was
    /// active earlier.
    ///
    /// A host's clock can be wrong. A time that lies far ahead of now can't be right, so it does not keep a later outcome out.
    #[must_use]
    pub fn supersedes(&self, outcome: &Self, now_unix_ms: u64) -> bool {
        let same = outcome.told_unix_ms != 0 && self.told_unix_ms == outcome.told_unix_ms;
        let later = self.unix_ms >= outcome.unix_ms.min(now_unix_ms);
        same || (later && self.unix_ms <= now_unix_ms.saturating_add(CLOCKS_DIFFER_MS_MAX))
    }
}

impl PoolState {
    pub(in crate::pool) fn disk_compared(
        &mut self,
        unix_ms: u64,
        vm: VmId,
        disk: DiskId,
        outcome: Compared,
    ) -> Result<Outcome, Refusal> {
        let vm = self.vms.get(&vm).ok_or(Refusal::NoSuchVm)?;
        let index = vm.config.place_of(disk).ok_or(Refusal::NoSuchDisk)?;
        if self.compared.get(&disk).is_some_and(|last| last.supersedes(&outcome, unix_ms)) {
            return Ok(Outcome::Done);
        }
        let name = vm.name.clone();
        let repaired = outcome.right.filter(|_| outcome.different_bytes > 0).map(|right| {
            let others = vm.hosts.iter().filter(|host| **host != right).map(|host| self.member_name(*host));
            Repaired { right: self.member_name(right), other: others.collect::<Vec<_>>().join(" and ") }
        });
        self.compared.insert(disk, Compared { unix_ms: outcome.unix_ms.min(unix_ms), ..outcome.clone() });
        self.add_event(unix_ms, name, EventKind::DiskCompared { disk: index, outcome, repaired });
        Ok(Outcome::Done)
    }
}

impl fmt::Display for Compared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { compared_bytes, different_bytes, .. } = self;
        if *different_bytes == 0 {
            return write!(f, "both replicas are alike ({compared_bytes} bytes compared)");
        }
        write!(f, "the replicas differed in {different_bytes} of {compared_bytes} bytes{}", self.places())
    }
}

impl Compared {
    /// Whether all differences were repaired.
    #[must_use]
    pub fn is_repaired(&self) -> bool {
        self.repaired_bytes >= self.different_bytes
    }

    /// Where the replicas differed, to be put behind a number of bytes. Empty if the host did not say.
    #[must_use]
    pub fn places(&self) -> String {
        if self.differences.is_empty() {
            return String::new();
        }
        let places: Vec<String> =
            self.differences.iter().map(|place| format!("{} ({} bytes)", place.offset, place.bytes)).collect();
        let named: u64 = self.differences.iter().map(|place| place.bytes).sum();
        let more = if named < self.different_bytes { " and in further places" } else { "" };
        format!(", at offset {}{more}", places.join(", "))
    }
}
