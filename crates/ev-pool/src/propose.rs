//! Changes of the pool state: on the master, or handed on to it.

use std::collections::BTreeSet;
use std::sync::PoisonError;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use ev_core::features::FeatureLevel;
use ev_core::ids::MemberId;
use ev_core::pool::{Author, Command, Outcome, Refusal, Stamped};
use ev_core::pulse::Doubt;
use ev_wire::identity::{Peer, Role};
use ev_wire::peer::{PeerRequest, PeerResponse};
use ev_wire::transport::CallError;
use openraft::errors::{ClientWriteError, Fatal, LinearizableReadError, RaftError};
use openraft::impls::ProgressResponder;
use openraft::raft::ClientWriteResult;
use openraft::raft::linearizable_read::LinearizerOption;
use openraft::type_config::alias::OneshotReceiverOf;
use serde::{Deserialize, Serialize};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::driver::ask_others;
use crate::election::Answer;
use crate::network::RouteError;
use crate::node::PoolNode;
use crate::pulse::how_to_trust;
use crate::signed;
use crate::store::json;
use crate::types::{Applied, Logged, MemberAt, Proposal, Raft, TypeConfig};

/// Longest command (JSON); a longer one is refused.
pub const COMMAND_BYTES_MAX: usize = 128 << 10;
/// Pause before the master is looked for again.
const LOOK_AGAIN: Duration = Duration::from_millis(50);
/// A host that has heard no pool master for this time asks the other voters who leads. An election is over by then.
const UNREACHED_AFTER: Duration = Duration::from_secs(2);
/// How long a member that was handed a command works at it.
const HANDED_ON_TIMEOUT: Duration = Duration::from_secs(10);
/// Before another round; one that fails at once, of a member that ends, is not to be asked for without end.
const ROUND_PAUSE: Duration = Duration::from_millis(10);
const UNKNOWN_KEY: &str =
    "this host has a new key that the pool does not know yet: start another host of the pool, which records it";
/// Most callers confirmed in one round.
const ROUND_MAX: usize = 256;

/// Why a command has no outcome.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ProposeError {
    /// Nothing was changed.
    #[error("no pool master within {} ms; {silence}", after.as_millis())]
    NoMaster { after: Duration, silence: Silence },
    /// It may have been committed, or may yet be.
    #[error(
        "the pool master did not confirm the change in time: check whether the change was made before you try again"
    )]
    Unknown,
    /// Nothing was changed.
    #[error("a command of {bytes} bytes is over the limit of {COMMAND_BYTES_MAX} bytes")]
    TooLarge { bytes: usize },
    /// Nothing was changed.
    #[error("the pool master refused the command: {0}")]
    Refused(String),
    /// Nothing was changed.
    #[error("this member is no longer the pool master that it was: its decision is void")]
    OtherTerm,
    /// This member's consensus has stopped; its log says why.
    #[error("this member's part of the pool has stopped: look into its log and start it again")]
    Stopped,
}

/// Which voters gave no answer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Silence {
    /// Name, or number where no name is known.
    pub silent: Vec<String>,
    pub voters: usize,
    /// Members that do not vote for each other, why, and what to do.
    pub doubts: Vec<String>,
}

impl Silence {
    /// Whether enough voters answer, this member included, to elect a pool master.
    #[must_use]
    pub fn has_majority(&self) -> bool {
        self.voters.saturating_sub(self.silent.len()) * 2 > self.voters
    }
}

impl std::fmt::Display for Silence {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match (self.voters, self.silent.as_slice()) {
            (0, _) => f.write_str(
                "this machine has no copy of the pool's state yet and waits for the pool master to send one",
            ),
            (_, []) if !self.doubts.is_empty() => f.write_str(&self.doubts.join("; ")),
            (voters, []) => write!(f, "all {voters} voters answer and an election is under way: try again"),
            (voters, silent) => {
                write!(
                    f,
                    "of {voters} voters these don't answer: {}; start them, or check the network to them",
                    silent.join(", ")
                )?;
                self.doubts.iter().try_for_each(|doubt| write!(f, "; {doubt}"))
            }
        }
    }
}

/// Why it is not certain that this member leads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ConfirmError {
    #[error("this member is not the pool master")]
    NotMaster { master: Option<MemberId> },
    #[error("no majority confirmed in time that this member is the pool master")]
    NoMajority,
}

/// A command on its way to the pool master.
#[derive(Debug, Serialize, Deserialize)]
struct HandedOn {
    #[serde(default)]
    needs: FeatureLevel,
    #[serde(default)]
    by: Option<Author>,
    command: Command,
}

impl HandedOn {
    fn new(by: Author, command: Command) -> Self {
        Self { needs: command.needs(), by: Some(by), command }
    }
}

/// Answers when a command is committed.
type Written = OneshotReceiverOf<TypeConfig, ClientWriteResult<TypeConfig>>;

enum Attempt {
    Done(Result<Outcome, ProposeError>),
    /// Certainly not done: look for the master again.
    Again,
}

impl PoolNode {
    /// Have a command of this member's own committed and applied, as [`Self::propose_by`] does.
    ///
    /// # Errors
    /// As there.
    pub async fn propose(&self, command: Command, timeout: Duration) -> Result<Outcome, ProposeError> {
        self.propose_by(Author::Member(self.shared.me.member), command, timeout).await
    }

    /// Have a command committed and applied, by the master wherever it is. If there is none for now it is waited
    /// for, up to `timeout`.
    ///
    /// # Errors
    /// See [`ProposeError`]: after [`ProposeError::Unknown`] the command may or may not have been carried out.
    pub async fn propose_by(&self, by: Author, command: Command, timeout: Duration) -> Result<Outcome, ProposeError> {
        if let Some(refusal) = self.refuse_early(&command)? {
            return Ok(Outcome::Refused(refusal));
        }
        let deadline = Instant::now() + timeout;
        loop {
            let attempt = if self.is_leader() {
                self.commit(HandedOn::new(by.clone(), command.clone()), None, deadline).await
            } else {
                self.hand_on(HandedOn::new(by.clone(), command.clone()), deadline).await
            };
            match attempt {
                Attempt::Done(result) => return result,
                Attempt::Again if Instant::now() + LOOK_AGAIN < deadline => tokio::time::sleep(LOOK_AGAIN).await,
                Attempt::Again => {
                    return Err(ProposeError::NoMaster { after: timeout, silence: self.silence().await });
                }
            }
        }
    }

    /// Have a command committed by this member as pool master of `term`, and by no other: for decisions that hold only
    /// as long as nobody else has granted leases.
    ///
    /// # Errors
    /// See [`ProposeError`]; [`ProposeError::OtherTerm`] when this member is not master of that term.
    pub async fn propose_in_term(
        &self,
        term: u64,
        command: Command,
        timeout: Duration,
    ) -> Result<Outcome, ProposeError> {
        if let Some(refusal) = self.refuse_early(&command)? {
            return Ok(Outcome::Refused(refusal));
        }
        match self.commit(HandedOn::new(Author::Pool, command), Some(term), Instant::now() + timeout).await {
            Attempt::Done(result) => result,
            Attempt::Again => Err(ProposeError::OtherTerm),
        }
    }

    /// What is too long, or needs members that are not upgraded yet, is not sent: an older master would overlook new fields.
    fn refuse_early(&self, command: &Command) -> Result<Option<Refusal>, ProposeError> {
        let bytes = json(command).len();
        if bytes > COMMAND_BYTES_MAX {
            return Err(ProposeError::TooLarge { bytes });
        }
        Ok(self.shared.state.borrow().check_features(command.needs(), unix_ms()).err())
    }

    async fn commit(
        &self,
        HandedOn { needs, by, command }: HandedOn,
        if_term: Option<u64>,
        deadline: Instant,
    ) -> Attempt {
        // The master's clock stamps what is committed.
        let stamped = Logged::new(Stamped { unix_ms: unix_ms(), by, command });
        let Ok(written) = self.write(if_term, needs, stamped).await else {
            return Attempt::Done(Err(ProposeError::Stopped));
        };
        match tokio::time::timeout_at(deadline, written).await {
            Err(_) => Attempt::Done(Err(ProposeError::Unknown)),
            Ok(Ok(Ok(response))) => match response.data {
                Applied::Command(outcome) => Attempt::Done(Ok(outcome)),
                Applied::OtherTerm => Attempt::Again,
                Applied::Unsigned => Attempt::Done(Err(ProposeError::Refused(UNKNOWN_KEY.to_owned()))),
                Applied::NotUnderstood => Attempt::Done(Err(ProposeError::Stopped)),
                Applied::Internal => unreachable!("a command's entry leads to a command's outcome"),
            },
            Ok(Ok(Err(ClientWriteError::ForwardToLeader(_)))) => Attempt::Again,
            // Another member may have the entry, and commit it as the next master.
            Ok(Ok(Err(ClientWriteError::LogEntryDiscarded(_)))) => Attempt::Done(Err(ProposeError::Unknown)),
            Ok(Ok(Err(ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_)))) => {
                unreachable!("a command changes no membership and has no precondition")
            }
            Ok(Err(_)) => Attempt::Done(Err(ProposeError::Stopped)),
        }
    }

    /// Signs a command and hands it to the consensus library. The numbers in the signatures rise in the order of the log.
    async fn write(
        &self,
        if_term: Option<u64>,
        needs: FeatureLevel,
        stamped: Logged,
    ) -> Result<Written, Fatal<TypeConfig>> {
        let shared = &self.shared;
        let mut number = shared.signed.lock().await;
        *number += 1;
        let term = shared.metrics().current_term;
        let signed = signed::sign(&shared.identity, &shared.state.borrow(), (term, *number), (needs, &stamped));
        let (responder, written) = ProgressResponder::complete_only();
        shared
            .raft
            .client_write_ff(Proposal { if_term, needs, stamped, signed: Some(signed) }, Some(responder))
            .await?;
        Ok(written)
    }

    /// Finds the pool master, also for a host that has a new address or port. The pool master can't reach such a host,
    /// so the host asks the other voters who leads. Then it can tell the pool master its new address.
    async fn find_master(&self) -> Option<MemberAt> {
        let known = self.leader();
        if known.is_some() || self.shared.silence() < UNREACHED_AFTER {
            return known;
        }
        let answers = ask_others(&self.shared).await;
        self.shared.locate(answers.iter().find_map(|answer| answer.standing.leader)?)
    }

    async fn hand_on(&self, command: HandedOn, deadline: Instant) -> Attempt {
        let Some(master) = self.find_master().await.filter(|master| master.member != self.shared.me.member) else {
            return Attempt::Again;
        };
        let route = self.shared.network.route(master.member, master.addresses);
        let left = deadline.saturating_duration_since(Instant::now());
        let body = json(&command);
        match route.call(PeerRequest::Command { body }, left).await {
            Ok(PeerResponse::Command { body }) => {
                let outcome = serde_json::from_slice::<Result<Outcome, bool>>(&body);
                match outcome {
                    Ok(Ok(outcome)) => Attempt::Done(Ok(outcome)),
                    Ok(Err(_)) | Err(_) => Attempt::Done(Err(ProposeError::Unknown)),
                }
            }
            Ok(PeerResponse::NotMaster { .. }) => Attempt::Again,
            Ok(PeerResponse::Failed(reason)) => Attempt::Done(Err(ProposeError::Refused(reason))),
            Err(RouteError::Call(error @ CallError::Unsupported { .. })) => {
                Attempt::Done(Err(ProposeError::Refused(error.to_string())))
            }
            Err(RouteError::Call(error)) if !error.not_sent() => Attempt::Done(Err(ProposeError::Unknown)),
            Err(_) => Attempt::Again,
            Ok(_) => Attempt::Done(Err(ProposeError::Unknown)),
        }
    }

    pub(crate) async fn answer_command(&self, from: Peer, body: &[u8]) -> PeerResponse {
        let handed_on = match serde_json::from_slice::<HandedOn>(body) {
            Ok(handed_on) if handed_on.needs <= self.shared.supports => handed_on,
            Ok(HandedOn { needs, .. }) => {
                let reason = format!("it needs feature level {needs}");
                return PeerResponse::Unsupported { request: "Command".to_owned(), reason };
            }
            Err(error) => {
                return PeerResponse::Unsupported { request: "Command".to_owned(), reason: error.to_string() };
            }
        };
        let is_of_itself = match handed_on.command {
            Command::MemberSupports { id, .. }
            | Command::MemberRelease { id, .. }
            | Command::MemberTells { id, .. }
            | Command::MemberKey { id, .. } => id == from.member,
            _ => false,
        };
        if from.role != Role::Host && !is_of_itself {
            return PeerResponse::Failed("only hosts may change the pool state".to_owned());
        }
        let not_master = PeerResponse::NotMaster { master: self.leader().map(|leader| leader.member) };
        if !self.is_leader() {
            return not_master;
        }
        let handed_on = HandedOn { by: handed_on.by.or(Some(Author::Member(from.member))), ..handed_on };
        match self.commit(handed_on, None, Instant::now() + HANDED_ON_TIMEOUT).await {
            Attempt::Done(Ok(outcome)) => PeerResponse::Command { body: json(&Ok::<_, bool>(outcome)) },
            Attempt::Done(Err(_)) => PeerResponse::Command { body: json(&Err::<Outcome, _>(false)) },
            Attempt::Again => not_master,
        }
    }

    /// Asks the other voters; which of them give no answer.
    pub async fn silent_voters(&self) -> BTreeSet<MemberId> {
        self.silent_among(&ask_others(&self.shared).await)
    }

    fn silent_among(&self, answers: &[Answer]) -> BTreeSet<MemberId> {
        let answered: BTreeSet<MemberId> = answers.iter().map(|one| one.member).collect();
        let voters = self.shared.membership().voter_ids().map(MemberId).collect::<BTreeSet<_>>();
        voters.into_iter().filter(|id| !answered.contains(id) && *id != self.shared.me.member).collect()
    }

    /// Since when this member has neither heard a leader nor been one.
    #[must_use]
    pub fn leaderless_for(&self) -> Duration {
        let led_at = *self.shared.led_at.lock().unwrap_or_else(PoisonError::into_inner);
        self.shared.silence().min(led_at.elapsed())
    }

    /// Which voters don't answer just now, by name.
    pub async fn silence(&self) -> Silence {
        let answers = ask_others(&self.shared).await;
        let silent = self.silent_among(&answers);
        let voters = self.shared.membership().voter_ids().count();
        let state = self.shared.state.borrow();
        let own_name = state.member_name(self.shared.me.member);
        let doubt = |answer: &Answer| {
            let name = state.member_name(answer.member);
            let (doubtful, role) = match answer.doubt? {
                Doubt::VoterSetBack | Doubt::VoterUnsure => (&name, answer.role),
                Doubt::CandidateSetBack | Doubt::CandidateUnsure => (&own_name, self.shared.me.role),
            };
            Some(format!(
                "{name} does not vote for {own_name}: the copy of the pool's state on {doubtful} may be older than what {doubtful} had \
                 confirmed. Start the machines that ran last. Only if they are lost for good, with the changes that only they have: {}",
                how_to_trust(role)
            ))
        };
        let has_leader = answers.iter().any(|answer| answer.standing.leader.is_some());
        let doubts = if has_leader { Vec::new() } else { answers.iter().filter_map(doubt).collect() };
        Silence { silent: silent.into_iter().map(|id| state.member_name(id)).collect(), voters, doubts }
    }

    /// Make certain that this member is pool master now and has applied all that was committed before the call.
    /// Callers at the same time share one round of messages. A round ends without an answer after a heartbeat's time: then there
    /// is another one, up to `timeout`.
    ///
    /// # Errors
    /// See [`ConfirmError`].
    pub async fn ensure_linearizable(&self, timeout: Duration) -> Result<(), ConfirmError> {
        let rounds = async {
            loop {
                match self.confirm_once().await {
                    Err(ConfirmError::NoMajority) => tokio::time::sleep(ROUND_PAUSE).await,
                    known => return known,
                }
            }
        };
        tokio::time::timeout(timeout, rounds).await.unwrap_or(Err(ConfirmError::NoMajority))
    }

    async fn confirm_once(&self) -> Result<(), ConfirmError> {
        if !self.is_leader() {
            return Err(ConfirmError::NotMaster { master: self.leader().map(|leader| leader.member) });
        }
        let (done, confirmed) = oneshot::channel();
        self.shared.confirmations.send(done).await.map_err(|_| ConfirmError::NoMajority)?;
        confirmed.await.unwrap_or(Err(ConfirmError::NoMajority))
    }
}

/// The time of day, as the pool state has it: milliseconds since 1970.
#[must_use]
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// Confirm leadership for whoever asks. Those who ask while a round is under way share the next one: a round that
/// began before the question proves nothing for it.
pub(crate) async fn confirm_in_rounds(
    raft: Raft,
    round_time: Duration,
    mut waiting: mpsc::Receiver<oneshot::Sender<Result<(), ConfirmError>>>,
) {
    let mut round = Vec::new();
    while waiting.recv_many(&mut round, ROUND_MAX).await > 0 {
        // The voters must answer new heartbeats. Their answers to earlier ones do not count.
        let new_heartbeats = LinearizerOption::new(Some(Duration::ZERO), true).with_wait_timeout(round_time);
        let result = match raft.ensure_linearizable(new_heartbeats).await {
            Ok(_) => Ok(()),
            Err(RaftError::APIError(LinearizableReadError::ForwardToLeader(forward))) => {
                Err(ConfirmError::NotMaster { master: forward.leader_id.map(MemberId) })
            }
            Err(_) => Err(ConfirmError::NoMajority),
        };
        for one in round.drain(..) {
            // Whoever lost patience is gone.
            let _ = one.send(result);
        }
    }
}
