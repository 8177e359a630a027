//! Tells this host where another member is now, when all members have new addresses and so the pool has no master.

use std::sync::Arc;
use std::time::Duration;

use ev_api::pool::MemberLocation;
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::MemberId;
use ev_core::pool::{Command, Member as PoolMember, MemberKind};
use ev_wire::peer::PeerRequest;
use tokio::time::Instant;

use crate::errors::refuse;
use crate::ops::Call;
use crate::pool::member::Member;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(5);
/// For this time, the host tries to record the address of a quorum server. The person may still have to name other members.
const RECORD_TIME_MAX: Duration = Duration::from_secs(3_600);
const RECORD_PAUSE: Duration = Duration::from_secs(1);

pub async fn locate(
    call: &Call,
    name: &str,
    MemberLocation { address, port }: MemberLocation,
) -> Result<Done, ApiError> {
    let (member, state) = (&call.member, call.state());
    let Some(other) = state.member_named(name).filter(|other| other.id != member.host) else {
        let message = format!("{name} is no other host or quorum server of this pool");
        return refuse(
            ErrorCode::NotFound,
            message,
            "ev pool-show lists them. This host knows its own address from evd.toml",
        );
    };
    let address = std::net::SocketAddr::new(address, port.unwrap_or(other.peer.port()));
    // Its certificate proves that it is this member.
    if let Err(error) = member.peers.call(address, Some(other.id), PeerRequest::Standing, ANSWER_TIMEOUT).await {
        let message = format!("{name} does not answer at {address}: {error}. Nothing was changed");
        return refuse(
            ErrorCode::Unreachable,
            message,
            "correct the address in its configuration file, and restart its daemon",
        );
    }
    member.node.also_try(other.id, address);
    // A host records its own address as soon as it reaches a pool master.
    if other.kind == MemberKind::QuorumServer {
        member.running().tasks.spawn(record(Arc::clone(member), other.id, address));
    }
    let note =
        format!("{name} answers at {address}. The pool records this as soon as it has a master: see ev pool-show");
    Ok(Done::noting(vec![note]))
}

async fn record(member: Arc<Member>, server: MemberId, address: std::net::SocketAddr) {
    let until = Instant::now() + RECORD_TIME_MAX;
    while Instant::now() < until {
        let Some(known) = member.state().members.get(&server).filter(|known| known.peer != address).cloned() else {
            return;
        };
        // It can have moved again meanwhile.
        let answers = member.peers.call(address, Some(server), PeerRequest::Standing, ANSWER_TIMEOUT).await.is_ok();
        let update = Command::MemberUpdate { member: Box::new(PoolMember { peer: address, ..known }) };
        if answers && member.propose(update).await.is_ok() {
            return;
        }
        tokio::time::sleep(RECORD_PAUSE).await;
    }
}
