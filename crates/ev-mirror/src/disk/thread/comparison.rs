//! Comparisons of both replicas: begun when asked for, and what came of the last one. What repairs replace on this host is kept.

use std::time::{SystemTime, UNIX_EPOCH};

use ev_engines::mirror::{Extent, Health, Input, OpId, Source, Verified};
use ev_types::ids::HostId;
use ev_types::report::Comparison;

use super::super::spec::DiskRole;
use super::Thread;
use super::engine::{Engine, Told};
use crate::replaced::{PutBack, PutBackError};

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
        self.last_comparison = Some(self.comparison_of(verified, Some(now)));
    }

    /// The one under way, or the last one.
    pub fn comparison(&self) -> Option<Comparison> {
        let under_way = match &self.engine {
            Engine::Coordinator(coordinator) => coordinator.comparison(),
            Engine::Idle(_) | Engine::Replica(_) => None,
        };
        under_way.map(|verified| self.comparison_of(verified, None)).or_else(|| self.last_comparison.clone())
    }

    fn comparison_of(&self, verified: Verified, ended_unix_ms: Option<u64>) -> Comparison {
        let Verified { compared_bytes, different_bytes, repaired_bytes, differences, right, complete } = verified;
        let partner = match &self.role {
            Some((_, DiskRole::Coordinator { partner, .. })) => *partner,
            Some((_, DiskRole::Replica { .. } | DiskRole::Idle)) | None => None,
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
        let kept = self.replaced.keep(self.store.replica_file(), extent.offset, new.data());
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
        self.replaced.put_back(self.store.replica_file(), &writing)
    }
}
