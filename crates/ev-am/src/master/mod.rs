//! Talking to the pool master, wherever it is: reports that renew the lease, and proposals for the record.

mod finder;

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use ev_core::authority::{Authority, AuthorityChange};
use ev_core::ids::{Generation, MemberId, VmId};
use ev_core::report::AmReport;
use ev_core::time::Instant;
use ev_wire::am::MemberEndpoint;
use ev_wire::identity::Identity;
use ev_wire::peer::{Directive, PeerRequest, PeerResponse, ProposeRefusal};
use ev_wire::transport::PeerClient;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinHandle;

use finder::{Finder, Member};

/// Notices and proposals that may wait.
const QUEUE_MAX: usize = 16;
/// How long one proposal is tried before the AM is told that nobody answered (and decides again).
const PROPOSE_LIMIT: Duration = Duration::from_secs(2);

/// What comes from the pool master.
#[derive(Debug)]
pub enum MasterNotice {
    /// The answer to `report`, which was sent at `asked_at`.
    Directive { asked_at: Instant, directive: Box<Directive>, report: Box<AmReport> },
    /// What became of a proposal.
    Proposed { change: AuthorityChange, result: Result<Authority, ProposeFailure> },
}

/// Why a proposal was not committed, as far as can be told.
#[derive(Debug, thiserror::Error)]
pub enum ProposeFailure {
    #[error(transparent)]
    Refused(#[from] ProposeRefusal),
    #[error("no pool master answered")]
    NoMaster,
}

/// A proposal to be made.
#[derive(Debug)]
struct Proposal {
    vm: VmId,
    seen: Generation,
    change: AuthorityChange,
}

/// How to reach one member.
#[derive(Clone)]
struct Endpoint {
    client: PeerClient,
    address: SocketAddr,
    member: MemberId,
    /// That this member runs a version that does not fit was logged.
    version_logged: Arc<AtomicBool>,
}

/// Whether the VM can only run on this host once the request is granted.
fn drops_partner(request: &PeerRequest) -> bool {
    use AuthorityChange::{ReplicaLost, StandbyLost};
    matches!(request, PeerRequest::Propose { change: ReplicaLost { .. } | StandbyLost { .. }, .. })
}

impl Member for Endpoint {
    async fn ask(&self, request: &PeerRequest, timeout: Duration) -> Option<PeerResponse> {
        // A host that sends but receives nothing would drop its partner, and then lose its own lease. Any answer proves that it receives.
        if drops_partner(request) {
            self.client.call(self.address, Some(self.member), PeerRequest::Standing, timeout).await.ok()?;
        }
        match self.client.call(self.address, Some(self.member), request.clone(), timeout).await {
            Ok(PeerResponse::Failed(text)) => {
                tracing::debug!(member = %self.member, text, "a member could not answer");
                None
            }
            Ok(response) => Some(response),
            Err(error) if error.is_between_versions() && !self.version_logged.swap(true, Ordering::Relaxed) => {
                tracing::warn!(member = %self.member, "{error}");
                None
            }
            Err(error) => {
                tracing::trace!(member = %self.member, %error, "a member did not answer");
                None
            }
        }
    }
}

type Endpoints = Vec<(MemberId, Endpoint)>;

/// The two tasks that talk to the pool master. They end when this is dropped.
pub struct MasterLink {
    client: PeerClient,
    reports: watch::Sender<Option<AmReport>>,
    members: watch::Sender<Endpoints>,
    interval: watch::Sender<Duration>,
    proposals: mpsc::Sender<Proposal>,
    hurry: Arc<Notify>,
    tasks: [JoinHandle<()>; 2],
}

impl MasterLink {
    pub fn start(
        identity: &Identity,
        members: &[MemberEndpoint],
        interval: Duration,
        notices: mpsc::Sender<MasterNotice>,
    ) -> Self {
        let client = PeerClient::new(identity);
        let (reports, reports_seen) = watch::channel(None);
        let (members, members_seen) = watch::channel(endpoints(&client, members));
        let (interval, intervals) = watch::channel(interval);
        let (proposals, queue) = mpsc::channel(QUEUE_MAX);
        let hurry = Arc::new(Notify::new());
        let reporting =
            report_for_ever(reports_seen, members_seen.clone(), intervals, Arc::clone(&hurry), notices.clone());
        let proposing = propose_for_ever(queue, members_seen, notices);
        let tasks = [tokio::spawn(reporting), tokio::spawn(proposing)];
        Self { client, reports, members, interval, proposals, hurry, tasks }
    }

    /// Other members, or another interval.
    pub fn reconfigure(&self, members: &[MemberEndpoint], interval: Duration) {
        self.members.send_replace(endpoints(&self.client, members));
        self.interval.send_replace(interval);
    }

    /// Sends this report. It takes the place of one that no pool master has answered yet.
    pub fn report(&self, report: AmReport) {
        self.reports.send_replace(Some(report));
    }

    /// The pool master may have died, and clients wait for the lease. The newest report goes to all members at once.
    pub fn hurry(&self) {
        self.hurry.notify_one();
    }

    /// Asks for a change of the record; the answer comes as [`MasterNotice::Proposed`]. `false`: too many wait.
    pub fn propose(&self, vm: VmId, seen: Generation, change: AuthorityChange) -> bool {
        self.proposals.try_send(Proposal { vm, seen, change }).is_ok()
    }
}

impl Drop for MasterLink {
    fn drop(&mut self) {
        for task in &self.tasks {
            task.abort();
        }
    }
}

fn endpoints(client: &PeerClient, members: &[MemberEndpoint]) -> Endpoints {
    let endpoint = |one: &MemberEndpoint| {
        let (client, version_logged) = (client.clone(), Arc::default());
        (one.member, Endpoint { client, address: one.address, member: one.member, version_logged })
    };
    members.iter().map(endpoint).collect()
}

async fn report_for_ever(
    mut reports: watch::Receiver<Option<AmReport>>,
    members: watch::Receiver<Endpoints>,
    interval: watch::Receiver<Duration>,
    hurry: Arc<Notify>,
    notices: mpsc::Sender<MasterNotice>,
) {
    let mut finder = Finder::default();
    let mut master = None;
    while reports.changed().await.is_ok() {
        let Some(report) = reports.borrow_and_update().clone() else { continue };
        let members = members.borrow().clone();
        let request = PeerRequest::Report(Box::new(report.clone()));
        // After two intervals a newer report gets its turn.
        let limit = *interval.borrow() * 2;
        let answer = tokio::select! {
            biased;
            () = hurry.notified() => {
                finder = Finder::default();
                reports.mark_changed();
                continue;
            }
            answer = finder.ask(&members, &request, limit) => answer,
        };
        if let Some(answer) = answer
            && let PeerResponse::Directive(directive) = answer.response
        {
            if master.replace(answer.master) != Some(answer.master) {
                tracing::info!(master = %answer.master, "reporting to this pool master");
            }
            let notice = MasterNotice::Directive { asked_at: answer.asked_at, directive, report: Box::new(report) };
            if notices.send(notice).await.is_err() {
                return;
            }
        }
    }
}

async fn propose_for_ever(
    mut queue: mpsc::Receiver<Proposal>,
    members: watch::Receiver<Endpoints>,
    notices: mpsc::Sender<MasterNotice>,
) {
    let mut finder = Finder::default();
    while let Some(Proposal { vm, seen, change }) = queue.recv().await {
        let request = PeerRequest::Propose { vm, seen, change: change.clone() };
        let members = members.borrow().clone();
        let answer = finder.ask(&members, &request, PROPOSE_LIMIT).await;
        let result = match answer.map(|answer| answer.response) {
            Some(PeerResponse::Proposed(result)) => result.map_err(ProposeFailure::from),
            Some(_) | None => Err(ProposeFailure::NoMaster),
        };
        if notices.send(MasterNotice::Proposed { change, result }).await.is_err() {
            return;
        }
    }
}
