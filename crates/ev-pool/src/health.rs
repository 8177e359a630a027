//! Says whether this member and the others can really vote.

use std::collections::BTreeMap;
use std::time::Duration;

use ev_core::ids::MemberId;
use ev_core::troubles::Answered;
use ev_wire::peer::{PeerRequest, PeerResponse};
use openraft::rt::WatchReceiver;
use tokio::task::JoinSet;
use tokio::time::Instant;

use crate::node::{PoolNode, Shared};

/// Much longer than a vote may take, so that the distance of a far member can be named.
const ANSWER_TIME_MAX: Duration = Duration::from_millis(900);
/// A voter counts if it has confirmed the log within this time. The pool master asks it ten times a second.
const CONFIRMED_WITHIN: Duration = Duration::from_secs(2);

impl Shared {
    /// Why the consensus of this member has ended, if it has.
    pub(crate) fn stopped(&self) -> Option<String> {
        let failure = self.write_failure.borrow().clone();
        let failure = failure.map(|error| format!("it can't write its copy of the pool's state: {error}"));
        failure.or_else(|| self.raft.metrics().borrow_watched().running_state.as_ref().err().map(ToString::to_string))
    }

    /// The answer of a member that has stopped. Its last standing would look like that of a working one.
    pub(crate) fn answer_if_stopped(&self) -> Option<PeerResponse> {
        self.stopped().map(|why| PeerResponse::Stopped { why, disk: self.disk.fault() })
    }

    /// After one failed write, the database refuses all others. The consensus would notice that only at the next change of the pool.
    pub(crate) async fn stop_after_write_failure(&self) {
        if self.write_failure.clone().wait_for(Option::is_some).await.is_ok() {
            self.disk.try_now();
            // It may have stopped already.
            let _ = self.raft.shutdown().await;
        }
    }
}

impl PoolNode {
    /// On the pool master: asks all members how they are. Those that do not answer are left out.
    pub async fn try_members(&self) -> BTreeMap<MemberId, Answered> {
        let (shared, mut asked) = (&self.shared, JoinSet::new());
        for (member, addresses) in shared.others() {
            let votes = shared.membership().voter_ids().any(|id| id == member.0);
            let route = shared.network.route(member, addresses);
            asked.spawn(async move {
                let begun = Instant::now();
                let (stopped, disk) = match route.call(PeerRequest::Standing, ANSWER_TIME_MAX).await {
                    Ok(PeerResponse::Standing(standing)) => (None, standing.disk),
                    Ok(PeerResponse::Stopped { why, disk }) => (Some(why), disk),
                    Ok(_) | Err(_) => return None,
                };
                let confirms = stopped.is_none() && (!votes || route.has_confirmed_within(CONFIRMED_WITHIN));
                Some((member, Answered { round_trip: begun.elapsed(), confirms, stopped, disk }))
            });
        }
        let own = Answered { round_trip: Duration::ZERO, confirms: true, stopped: None, disk: shared.disk.fault() };
        asked.join_all().await.into_iter().flatten().chain([(shared.me.member, own)]).collect()
    }

    /// Whether the consensus has stopped, and the disk has worked since. The member should then be started again. Until then, it
    /// tells the others what is wrong, which a member that can't start could not.
    #[must_use]
    pub fn can_start_again(&self) -> bool {
        self.shared.stopped().is_some() && self.shared.disk.has_worked_since_first_asked()
    }
}
