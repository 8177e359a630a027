//! What a member does when the heartbeats of another host have just stopped, and a guest may wait for an election.

use std::sync::atomic::Ordering;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::election::VOTE_TIME;
use crate::node::PoolNode;

/// A member hurries for this long after the pool master was last missed.
const HURRY_TIME: Duration = Duration::from_millis(100);
/// A pool master that is wary speaks to the voters this often.
const REASSURE_INTERVAL: Duration = Duration::from_millis(25);

/// The last time that something was asked for.
#[derive(Debug, Default)]
struct Asked(Mutex<Option<Instant>>);

impl Asked {
    fn note(&self) {
        *self.0.lock().unwrap_or_else(PoisonError::into_inner) = Some(Instant::now());
    }

    fn within(&self, time: Duration) -> bool {
        self.0.lock().unwrap_or_else(PoisonError::into_inner).is_some_and(|at| at.elapsed() < time)
    }
}

#[derive(Debug, Default)]
pub(crate) struct Hurry {
    missed: Asked,
    missed_early: Asked,
    reassured: Asked,
    stood: Asked,
    begun: Notify,
}

impl Hurry {
    pub(crate) fn is_on(&self) -> bool {
        self.missed.within(HURRY_TIME)
    }

    pub(crate) fn is_early(&self) -> bool {
        self.missed_early.within(HURRY_TIME) && !self.stood.within(VOTE_TIME)
    }

    /// This member stands for election. Another attempt would end this one, so the voters get their whole time first.
    pub(crate) fn stands(&self) {
        self.stood.note();
    }

    /// Returns when this member begins to hurry.
    pub(crate) async fn begins(&self) {
        self.begun.notified().await;
    }
}

impl PoolNode {
    /// The pool master's heartbeats have stopped, and a guest waits for the next master. Call this again for as long as that holds.
    pub fn miss_master(&self) {
        let hurry = &self.shared.hurry;
        let was_on = hurry.is_on();
        hurry.missed.note();
        if !was_on {
            hurry.begun.notify_one();
        }
    }

    /// The same for its quick heartbeats. A pool master that lives has called [`Self::reassure_voters`] meanwhile.
    pub fn miss_master_early(&self) {
        self.shared.hurry.missed_early.note();
        self.miss_master();
    }

    /// A pool master lets all voters hear it at once, so that they refuse a host that is only cut off from it.
    pub async fn reassure_voters(&self) {
        let is_due = !self.shared.hurry.reassured.within(REASSURE_INTERVAL);
        if is_due && self.is_leader() && !self.shared.standing_down.load(Ordering::Relaxed) {
            self.shared.hurry.reassured.note();
            // `failed` tells that the consensus has stopped.
            let _ = self.shared.raft.trigger().heartbeat().await;
        }
    }
}
