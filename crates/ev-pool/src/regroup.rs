//! Changes the members and the voters of the consensus group, as [`crate::membership`] plans it.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use ev_core::ids::MemberId;
use openraft::errors::{ChangeMembershipError, ClientWriteError, RaftError};
use openraft::raft::{ClientWriteResponse, Precondition};
use openraft::{BasicNode, ChangeMembers, EntryPayload, Membership};

use crate::membership::{self, Change, Group, Plan};
use crate::node::{PoolNode, lags};
use crate::types::{TypeConfig, addresses_of, node_of};

/// How long a step of a change may take.
const CHANGE_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a change of the group failed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("only the pool master changes the group, and this member is not it")]
    NotMaster,
    #[error("another change of the group is under way: try again")]
    InProgress,
    #[error("member {0} is not known to the group: add it first")]
    NotKnown(MemberId),
    #[error("the group would have no voters left")]
    Empty,
    #[error("this member was initialised before")]
    Initialized,
    #[error("not confirmed within {} s: a majority of the old and of the new voters has to answer", CHANGE_TIMEOUT.as_secs())]
    Timeout,
    #[error("this member's part of the pool has stopped: look into its log and start it again")]
    Stopped,
}

/// What a look at the group led to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Reconciled {
    Settled,
    Changed(Change),
    /// These have to catch up or come back before they may vote.
    WaitingFor(BTreeSet<MemberId>),
    NotMaster,
}

impl PoolNode {
    /// Found the group with this member alone, reached at `addresses`.
    ///
    /// # Errors
    /// [`ChangeError::Initialized`] when the folder already holds a group.
    pub async fn initialize(&self, addresses: &[SocketAddr]) -> Result<(), ChangeError> {
        let members = BTreeMap::from([(self.shared.me.member.0, node_of(addresses))]);
        match self.shared.raft.initialize(members).await {
            Ok(()) => Ok(()),
            Err(RaftError::APIError(_)) => Err(ChangeError::Initialized),
            Err(RaftError::Fatal(_)) => Err(ChangeError::Stopped),
        }
    }

    /// Add a member that learns and does not vote. Returns when the change is committed, not when it caught up.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn add_learner(&self, member: MemberId, addresses: &[SocketAddr]) -> Result<(), ChangeError> {
        self.change(ChangeMembers::AddNodes(BTreeMap::from([(member.0, node_of(addresses))]))).await
    }

    /// Lets a learner vote. Only tests need this: [`Self::reconcile_membership`] chooses the voters of a pool.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn promote(&self, member: MemberId) -> Result<(), ChangeError> {
        self.change_voters(|voters| voters | &BTreeSet::from([member.0])).await
    }

    /// Take a member out of the group altogether.
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn remove(&self, member: MemberId) -> Result<(), ChangeError> {
        if self.shared.membership().voter_ids().any(|id| id == member.0) {
            self.change_voters(|voters| voters - &BTreeSet::from([member.0])).await?;
        }
        self.change(ChangeMembers::RemoveNodes(BTreeSet::from([member.0]))).await
    }

    /// On the master: bring the group one step nearer to what the pool state calls for. To be called now and then,
    /// and again at once after [`Reconciled::Changed`].
    ///
    /// # Errors
    /// See [`ChangeError`].
    pub async fn reconcile_membership(&self) -> Result<Reconciled, ChangeError> {
        if !self.is_leader() {
            self.shared.silent.forget();
            return Ok(Reconciled::NotMaster);
        }
        let silent = self.shared.silent_members().await;
        let metrics = self.shared.metrics();
        let membership = metrics.membership_config.membership();
        let group = Group {
            voters: membership.voter_ids().map(MemberId).collect(),
            members: membership.nodes().map(|(id, node)| (MemberId(*id), addresses_of(node))).collect(),
            lag: lags(&metrics),
            silent,
        };
        let state = self.shared.state.borrow().clone();
        // An interrupted change leaves the old and the new set of voters in force. A host that only one set names can't use the isolation rule.
        let is_halfway = membership.get_joint_config().len() > 1 && state.members.contains_key(&self.shared.me.member);
        let change = match membership::plan(&state, self.shared.me.member, &group) {
            Plan::Settled if is_halfway => Change::SetVoters(group.voters),
            Plan::Settled => return Ok(Reconciled::Settled),
            Plan::WaitFor(members) => return Ok(Reconciled::WaitingFor(members)),
            Plan::Change(change) => change,
        };
        tracing::info!(?change, "changing the consensus group");
        match change.clone() {
            Change::AddLearner(member, addresses) => self.add_learner(member, &addresses).await?,
            Change::SetAddresses(member, addresses) => {
                self.change(ChangeMembers::SetNodes(BTreeMap::from([(member.0, node_of(&addresses))]))).await?;
            }
            Change::SetVoters(voters) => {
                self.change_voters(|_| voters.iter().map(|id| id.0).collect()).await?;
            }
            Change::Forget(gone) => {
                self.change(ChangeMembers::RemoveNodes(gone.iter().map(|id| id.0).collect())).await?;
            }
        }
        Ok(Reconciled::Changed(change))
    }

    async fn change(&self, change: ChangeMembers<u64, BasicNode>) -> Result<(), ChangeError> {
        committed(self.shared.raft.change_membership(change, true)).await.map(drop)
    }

    /// The old and the new voters both confirm a first step. The library leaves that out where Raft does not need it, but the isolation
    /// rule does: a host that still has its vote may continue alone, so the master must not take that vote without its consent.
    async fn change_voters(&self, wanted: impl FnOnce(&BTreeSet<u64>) -> BTreeSet<u64>) -> Result<(), ChangeError> {
        let raft = &self.shared.raft;
        let group = raft.with_raft_state(|state| state.membership_state.effective().clone()).await;
        let group = group.map_err(|_| ChangeError::Stopped)?;
        let sets = group.membership().get_joint_config();
        let old = sets.last().ok_or(ChangeError::NotMaster)?;
        let new = wanted(old);
        let unchanged = |last_membership_log_id| [Precondition::LastMembershipLogId { last_membership_log_id }];
        let mut last = *group.log_id();
        if !sets.contains(&new) {
            let nodes: BTreeMap<u64, BasicNode> = group.nodes().map(|(id, node)| (*id, node.clone())).collect();
            let both = Membership::new(vec![old.clone(), new.clone()], nodes);
            let both = both.map_err(|unknown| ChangeError::NotKnown(MemberId(unknown.node_id)))?;
            last = Some(committed(raft.append_membership(both, EntryPayload::Blank, unchanged(last))).await?.log_id);
        }
        // Voters that are not to vote any more go on as learners until they are removed.
        committed(raft.change_membership_if(ChangeMembers::ReplaceAllVoters(new), true, unchanged(last)))
            .await
            .map(drop)
    }
}

type Step = Result<ClientWriteResponse<TypeConfig>, RaftError<TypeConfig, ClientWriteError<TypeConfig>>>;

async fn committed(step: impl Future<Output = Step>) -> Result<ClientWriteResponse<TypeConfig>, ChangeError> {
    match tokio::time::timeout(CHANGE_TIMEOUT, step).await {
        Err(_) => Err(ChangeError::Timeout),
        Ok(Ok(response)) => Ok(response),
        Ok(Err(RaftError::Fatal(_))) => Err(ChangeError::Stopped),
        Ok(Err(RaftError::APIError(error))) => Err(change_error(error)),
    }
}

fn change_error(error: ClientWriteError<TypeConfig>) -> ChangeError {
    match error {
        ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_) => ChangeError::NotMaster,
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::EmptyMembership(_)) => ChangeError::Empty,
        ClientWriteError::ChangeMembershipError(ChangeMembershipError::LearnerNotFound(one)) => {
            ChangeError::NotKnown(MemberId(one.node_id))
        }
        ClientWriteError::ChangeMembershipError(_) | ClientWriteError::PreconditionFailed(_) => ChangeError::InProgress,
    }
}
