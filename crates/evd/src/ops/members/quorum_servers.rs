//! Quorum servers: added, moved to another address, and removed.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use ev_api::pool::{QuorumAdd, QuorumMove};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::MemberId;
use ev_core::pool::{Command, CpuFacts, Member as PoolMember, MemberKind, MemoryTracking, Outcome, PoolState};
use ev_core::votes::{Seen, Turnout, after_removal, during_move, voters};
use ev_pool::quorum::{self, Enlistment};
use ev_pool::{MemberStatus, PoolStatus, VoterRole};
use ev_wire::peer::PeerRequest;
use ev_wire::quorum::Invitation;
use uuid::Uuid;

use crate::errors::refuse;
use crate::ops::{Call, resolve, to_the_end};
use crate::pool::member::Member;

/// How long a new quorum server may take to vote, and a removed one to be let go.
const GROUP_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a quorum server may take to answer at another address.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// Between two looks at the consensus group.
const GROUP_LOOK: Duration = Duration::from_millis(200);

pub async fn add(call: &Call, request: QuorumAdd) -> Result<Done, ApiError> {
    let invitation: Invitation = request
        .invitation
        .parse()
        .map_err(|error: ev_wire::quorum::BadInvitation| ApiError::new(ErrorCode::Invalid, error.to_string()))?;
    let call = call.unfinished();
    to_the_end("adding a quorum server", async move { enlist(&call, request.name, invitation).await }).await
}

async fn enlist(call: &Call, name: String, invitation: Invitation) -> Result<Done, ApiError> {
    let member = &call.member;
    let address = invitation.address;
    let not_added = |error| ApiError::new(ErrorCode::Refused, format!("quorum server {name} was not added: {error}"));
    quorum::check_distance(&invitation).await.map_err(not_added)?;
    let record = PoolMember {
        id: MemberId(0),
        uuid: Uuid::new_v4(),
        name: name.clone(),
        kind: MemberKind::QuorumServer,
        peer: address,
        api: None,
        heartbeat_port: 0,
        link_port_base: 0,
        private: Vec::new(),
        cpu: CpuFacts::default(),
        qemu_version: String::new(),
        machines: Vec::new(),
        memory_tracking: MemoryTracking::Untried,
    };
    let outcome = call.propose(Command::MemberAdd { member: Box::new(record) }).await?;
    let Outcome::MemberAdded(id) = outcome else {
        return Err(ApiError::new(ErrorCode::Internal, "the addition has an outcome of another kind"));
    };
    let enlistment = Enlistment { invitation, pool_name: member.pool_name.clone(), member: id, name: name.clone() };
    if let Err(error) = quorum::enlist(&member.keys().authority, &enlistment).await {
        call.propose(Command::MemberRemove { id }).await?;
        return Err(not_added(error));
    }
    let in_time = group(member, |status| status.members.iter().any(|one| one.at.member == id)).await;
    let mut notes = Vec::new();
    if !in_time {
        notes.push(format!("{name} is not in the consensus group yet; ev pool-show says when it is"));
    } else if !group(member, |status| votes(status, id) || spare(&member.state(), status)).await {
        notes.push(format!("{name} does not vote yet; ev pool-show says when it does"));
    }
    Ok(Done::noting(notes))
}

fn votes(status: &PoolStatus, id: MemberId) -> bool {
    status.members.iter().any(|one| one.at.member == id && one.role == VoterRole::Voter)
}

/// With an odd number of hosts, and beside another one, a quorum server only learns.
fn spare(state: &PoolState, status: &PoolStatus) -> bool {
    let master = status.leadership.master.unwrap_or(MemberId(0));
    let present = present_voters(status);
    voters(state, Seen { master, voters: &present, silent: &BTreeMap::new() }).is_subset(&present)
}

fn present_voters(status: &PoolStatus) -> BTreeSet<MemberId> {
    let is_voter = |member: &&MemberStatus| member.role == VoterRole::Voter;
    status.members.iter().filter(is_voter).map(|member| member.at.member).collect()
}

/// The voting members as the pool master sees them.
struct Votes {
    master: MemberId,
    present: BTreeSet<MemberId>,
    silent: BTreeMap<MemberId, Duration>,
}

impl Votes {
    async fn of(member: &Member) -> Self {
        let silent = member.node.silent_voters().await.into_iter().map(|id| (id, Duration::ZERO)).collect();
        Self { master: member.host, present: present_voters(&member.node.status()), silent }
    }

    fn seen(&self) -> Seen<'_> {
        Seen { master: self.master, voters: &self.present, silent: &self.silent }
    }

    /// Refuses a change if too few voting members would answer without the quorum server. `left` says how many would
    /// answer.
    fn check(&self, state: &PoolState, server: &PoolMember, left: Turnout) -> Result<(), ApiError> {
        if left.is_majority() {
            return Ok(());
        }
        let others = self.silent.keys().filter(|id| **id != server.id).map(|id| state.member_name(*id));
        let others = others.collect::<Vec<_>>().join(" and ");
        let message = format!(
            "without {}, only {} of {} voting members would answer, and protected VMs would pause. Nothing was changed",
            server.name, left.answering, left.voters
        );
        let hint = format!(
            "first start {others}, or remove hosts that are lost for good (ev vm-unprotect, ev host-remove --force)"
        );
        refuse(ErrorCode::Refused, message, hint)
    }
}

/// Waits until the consensus group is as asked. `false`: not in time.
async fn group(member: &Member, done: impl Fn(&PoolStatus) -> bool) -> bool {
    let until = tokio::time::Instant::now() + GROUP_TIMEOUT;
    while !done(&member.node.status()) {
        if tokio::time::Instant::now() >= until {
            return false;
        }
        tokio::time::sleep(GROUP_LOOK).await;
    }
    true
}

/// Notes where a quorum server is now. The pool's votes go there as soon as both hosts have noted it.
pub async fn relocate(call: &Call, server: &str, to: QuorumMove) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let server = resolve::quorum_server(&state, server)?;
    let QuorumMove { address } = to;
    if let Err(error) = member.peers.call(address, Some(server.id), PeerRequest::Standing, ANSWER_TIMEOUT).await {
        // A restart at the new address is advised only if the pool can note that address without the quorum server.
        let votes = Votes::of(member).await;
        votes.check(&state, server, during_move(votes.seen(), server.id))?;
        return refuse(
            ErrorCode::Refused,
            format!("the quorum server {} does not answer at {address}: {error}. Nothing was changed", server.name),
            "set its address and port in /etc/evenkeel/quorumd.toml there, and restart it (systemctl restart ev-quorumd). Then try again",
        );
    }
    check_distance(member, server, address).await?;
    call.propose(Command::MemberUpdate { member: Box::new(PoolMember { peer: address, ..server.clone() }) }).await?;
    let id = server.id;
    let is_there = |status: &PoolStatus| {
        status.members.iter().any(|one| one.at.member == id && one.at.addresses.first() == Some(&address))
    };
    let notes = if group(member, is_there).await {
        Vec::new()
    } else {
        vec!["the pool still uses the old address. It changes as soon as a majority of the voters answers".to_owned()]
    };
    Ok(Done::noting(notes))
}

/// Refuses an address at which the quorum server's vote would come too late.
async fn check_distance(member: &Member, server: &PoolMember, address: SocketAddr) -> Result<(), ApiError> {
    let mut shortest = Duration::MAX;
    for _ in 0..quorum::DISTANCE_TRIALS {
        let begun = tokio::time::Instant::now();
        // It has just answered. If it does not now, the time says enough.
        let _ = member.peers.call(address, Some(server.id), PeerRequest::Standing, ANSWER_TIMEOUT).await;
        shortest = shortest.min(begun.elapsed());
        if shortest <= quorum::ROUND_TRIP_MAX {
            return Ok(());
        }
    }
    let message = format!("{} was not moved to {address}: {}", server.name, quorum::EnlistError::TooFar(shortest));
    Err(ApiError::new(ErrorCode::Refused, message))
}

pub async fn remove(call: &Call, server: &str) -> Result<Done, ApiError> {
    let member = &call.member;
    let state = member.state();
    let server = resolve::quorum_server(&state, server)?.clone();
    let votes = Votes::of(member).await;
    votes.check(&state, &server, after_removal(&state, votes.seen(), server.id))?;
    call.propose(Command::MemberRemove { id: server.id }).await?;
    let mut notes = Vec::new();
    if !group(member, |status| status.members.iter().all(|one| one.at.member != server.id)).await {
        notes.push(
            "the quorum server is still in the consensus group. The pool removes it as soon as a majority of \
            the voters answers"
                .to_owned(),
        );
    } else if let Err(error) = quorum::dismiss(&member.identity, server.id, server.peer).await {
        notes.push(error.to_string());
    }
    Ok(Done::noting(notes))
}
