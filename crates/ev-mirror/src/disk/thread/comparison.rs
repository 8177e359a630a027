//! Comparisons of both replicas: begun when asked for, and what came of the last one. What repairs replace on this host is kept.

use std::time::{SystemTime, UNIX_EPOCH};

use ev_engines::mirror::{Extent, Health, Input, OpId, Source, Verified};
use ev_types::ids::HostId;
use ev_types::report::Comparison;

use super::super::spec::{DiskRole, DiskSpec};
use super::Thread;
use super::engine::{Engine, Told};
use crate::replaced::{PutBack, PutBackError, ReplacedBlocks};

pub struct Comparisons {
    /// The last one that has ended.
    last: Option<Comparison>,
    replaced: ReplacedBlocks,
}

impl Comparisons {
    pub fn new(spec: &DiskSpec) -> Self {
        Self { last: None, replaced: ReplacedBlocks::beside(&spec.beside(), spec.disk) }
    }

    pub fn replaced_bytes(&self) -> u64 {
        self.replaced.bytes()
    }

    pub fn tick(&mut self) {
        self.replaced.look_again();
    }
}

impl Thread {
    pub fn compare(&mut self, right: Option<HostId>, bytes_per_s: Option<u64>) {
        let right = right.map(|host| if host == self.spec.host { Source::Local } else { Source::Partner });
        self.coordinate(Input::Verify { right, bytes_per_s });
    }

    /// The engine has ended one.
    pub fn compared(&mut self, verified: Verified) {
        tracing::info!(disk = %self.spec.disk, ?verified, "both replicas were compared");
        let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let now = u64::try_from(since.as_millis()).unwrap_or(u64::MAX);
        self.comparisons.last = Some(self.comparison_of(verified, Some(now)));
    }

    /// The one under way, or the last one.
    pub fn comparison(&self) -> Option<Comparison> {
        let under_way = match &self.engine {
            Engine::Coordinator(coordinator) => coordinator.comparison(),
            Engine::Idle(_) | Engine::Replica(_) => None,
        };
        under_way.map(|verified| self.comparison_of(verified, None)).or_else(|| self.comparisons.last.clone())
    }

    fn comparison_of(&self, verified: Verified, ended_unix_ms: Option<u64>) -> Comparison {
        let Verified { compared_bytes, different_bytes, repaired_bytes, differences, right, complete } = verified;
        let partner = match self.roles.newest() {
            Some(DiskRole::Coordinator { partner, .. }) => *partner,
            Some(DiskRole::Replica { .. } | DiskRole::Idle) | None => None,
        };
        let right = match right {
            Some(Source::Local) => Some(self.spec.host),
            Some(Source::Partner) => partner,
            None => None,
        };
        Comparison {
            total_bytes: self.spec.size_bytes,
            compared_bytes,
            different_bytes,
            repaired_bytes,
            ended_unix_ms,
            complete,
            differences,
            right,
        }
    }

    /// Saves what the replica holds where the operation's data is about to replace it. Blocks the thread; repairs are rare and small.
    pub fn keep_replaced(&mut self, op: OpId, extent: Extent) {
        let new = self.ops.data(op).expect("a repair has its data");
        let kept = self.comparisons.replaced.keep(self.store.replica_file(), extent.offset, new.data());
        if let Err(error) = &kept {
            tracing::error!(disk = %self.spec.disk, offset = extent.offset, %error, "a block that differs is not repaired, because the old one can't be kept");
        }
        self.tell(Told::LocalDone { op, ok: kept.is_ok() });
    }

    pub fn put_back(&mut self) -> Result<PutBack, PutBackError> {
        let busy = match &self.engine {
            Engine::Coordinator(coordinator) => coordinator.is_copying() || coordinator.ahead().is_some(),
            Engine::Replica(replica) => replica.is_staging(),
            Engine::Idle(_) => true,
        };
        let local = self.engine.local();
        if busy || local.is_failed() || local.info().health != Health::Good || self.snapshots.are_filled() {
            return Err(PutBackError::NotNow);
        }
        let writing = self.writes_under_way();
        self.comparisons.replaced.put_back(self.store.replica_file(), &writing)
    }
}
