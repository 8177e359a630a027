//! The pool master's side of taking a quorum server into service, and of dismissing it.
//!
//! The order that leaves nothing half done: `Command::MemberAdd` gives the number, [`enlist`] makes the quorum server
//! ready, and the group takes it in as it finds it there. When enlisting fails, `Command::MemberRemove`. To let one
//! go: `Command::MemberRemove`, the group lets go of it, [`dismiss`].

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use ev_core::ids::MemberId;
use ev_wire::frame::{Frame, FrameError, FrameKind, TooLarge};
use ev_wire::identity::{AuthorityError, Identity, Peer, PoolAuthority, Role, client_config_pinned, sign_request};
use ev_wire::peer::{PeerRequest, PeerResponse};
use ev_wire::quorum::{ENLIST_SERVER_NAME, Enlist, Invitation, QuorumMessage};
use ev_wire::stream::{ReadError, read_frame, write_frame};
use ev_wire::transport::{CallError, PeerClient, StrangerLimits};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::pki_types::ServerName;

/// How long the whole exchange may take.
const ENLIST_TIMEOUT: Duration = Duration::from_secs(10);
/// The consensus library waits 100 ms for each vote. The quorum server needs a part of that time for its disk.
pub const ROUND_TRIP_MAX: Duration = Duration::from_millis(80);
/// A quorum server is too far away if this number of round trips took too long.
pub const DISTANCE_TRIALS: u32 = 5;
const DISMISS_TIMEOUT: Duration = Duration::from_secs(5);

/// Why a quorum server was not taken into service.
#[derive(Debug, thiserror::Error)]
pub enum EnlistError {
    #[error(
        "connecting to the quorum server at {address} failed: {source}; check that ev-quorumd runs there, and that \
         the invitation is the one that it printed last"
    )]
    Connect { address: SocketAddr, source: std::io::Error },
    #[error(
        "it answers only after {} ms, and the limit is {} ms. Its vote would come too late when a host fails. Choose a \
         machine that is nearer to the hosts",
        .0.as_millis(),
        ROUND_TRIP_MAX.as_millis()
    )]
    TooFar(Duration),
    #[error("the exchange with the quorum server broke: {0}; get a new invitation (ev-quorumd invite) and try again")]
    Stream(#[from] ReadError),
    #[error("the quorum server hung up; get a new invitation (ev-quorumd invite) and try again")]
    HungUp,
    #[error(transparent)]
    Frame(#[from] FrameError),
    #[error(transparent)]
    TooLarge(#[from] TooLarge),
    #[error("the quorum server refused: {0}")]
    Refused(String),
    #[error("the quorum server answered out of turn: upgrade the older side")]
    OutOfTurn,
    #[error(transparent)]
    Authority(#[from] AuthorityError),
    #[error("not done within {} s: check the network and try again with a new invitation", ENLIST_TIMEOUT.as_secs())]
    Timeout,
}

/// What the quorum server is told.
#[derive(Debug, Clone)]
pub struct Enlistment {
    pub invitation: Invitation,
    pub pool_name: String,
    /// The number that `Command::MemberAdd` gave it.
    pub member: MemberId,
    /// Its name in the pool.
    pub name: String,
}

/// Make a quorum server ready to vote in the authority's pool. It uses up the invitation.
///
/// # Errors
/// See [`EnlistError`]. The quorum server may then be ready or not; a new attempt needs a new invitation and a new
/// member number.
pub async fn enlist(authority: &PoolAuthority, enlistment: &Enlistment) -> Result<(), EnlistError> {
    tokio::time::timeout(ENLIST_TIMEOUT, exchange(authority, enlistment)).await.unwrap_or(Err(EnlistError::Timeout))
}

/// Also returns the time of the handshake, which is one round trip.
async fn connect(invitation: &Invitation) -> Result<(TlsStream<TcpStream>, Duration), EnlistError> {
    let address = invitation.address;
    let failed = |source| EnlistError::Connect { address, source };
    let tcp = TcpStream::connect(address).await.map_err(failed)?;
    tcp.set_nodelay(true).map_err(failed)?;
    let connector = TlsConnector::from(client_config_pinned(invitation.fingerprint));
    let name = ServerName::try_from(ENLIST_SERVER_NAME).expect("a fixed DNS name");
    let begun = Instant::now();
    let stream = connector.connect(name, tcp).await.map_err(failed)?;
    Ok((stream, begun.elapsed()))
}

/// Checks that a quorum server is near enough to vote. The invitation is not used up.
///
/// # Errors
/// See [`EnlistError`].
pub async fn check_distance(invitation: &Invitation) -> Result<(), EnlistError> {
    let mut shortest = Duration::MAX;
    for _ in 0..DISTANCE_TRIALS {
        let connected = tokio::time::timeout(ENLIST_TIMEOUT, connect(invitation)).await;
        shortest = shortest.min(connected.unwrap_or(Err(EnlistError::Timeout))?.1);
        if shortest <= ROUND_TRIP_MAX {
            return Ok(());
        }
        // This host is still a stranger there, and must not take all places for strangers.
        tokio::time::sleep(StrangerLimits::MEMBERS_ONLY.held_min).await;
    }
    Err(EnlistError::TooFar(shortest))
}

async fn exchange(authority: &PoolAuthority, enlistment: &Enlistment) -> Result<(), EnlistError> {
    let invitation = &enlistment.invitation;
    let (mut stream, _) = connect(invitation).await?;
    let hello = Enlist {
        secret: invitation.secret.clone(),
        pool: authority.pool(),
        pool_name: enlistment.pool_name.clone(),
        member: enlistment.member,
        authority_certificate: authority.certificate_pem().to_owned(),
    };
    let request = match ask(&mut stream, &QuorumMessage::Enlist(hello)).await? {
        QuorumMessage::Request { request } => request,
        other => return Err(unexpected(other)),
    };
    let peer = Peer { pool: authority.pool(), member: enlistment.member, role: Role::Quorum };
    let certificate = sign_request(authority, &request, peer, &enlistment.name, &[])?;
    match ask(&mut stream, &QuorumMessage::Certificate { certificate }).await? {
        QuorumMessage::Enlisted => Ok(()),
        other => Err(unexpected(other)),
    }
}

async fn ask(stream: &mut TlsStream<TcpStream>, message: &QuorumMessage) -> Result<QuorumMessage, EnlistError> {
    write_frame(stream, &Frame::of(FrameKind::QUORUM, message)?).await.map_err(ReadError::from)?;
    let frame = read_frame(stream).await?.ok_or(EnlistError::HungUp)?;
    Ok(frame.message(FrameKind::QUORUM)?)
}

fn unexpected(message: QuorumMessage) -> EnlistError {
    match message {
        QuorumMessage::Refused(reason) => EnlistError::Refused(reason),
        QuorumMessage::Enlist(_)
        | QuorumMessage::Request { .. }
        | QuorumMessage::Certificate { .. }
        | QuorumMessage::Enlisted => EnlistError::OutOfTurn,
    }
}

/// Why a quorum server was not dismissed.
#[derive(Debug, thiserror::Error)]
pub enum DismissError {
    #[error("{0}; the pool continues without the quorum server. When it is back, run `ev-quorumd forget` on it")]
    Call(#[from] CallError),
    #[error("the quorum server refused: {0}; on the quorum server run `ev-quorumd forget`")]
    Refused(String),
    #[error("the quorum server gave an unexpected answer: upgrade it")]
    Unexpected,
}

/// Tell a quorum server that was removed from the pool to forget it.
///
/// # Errors
/// See [`DismissError`]; the pool is not affected by any.
pub async fn dismiss(identity: &Identity, member: MemberId, address: SocketAddr) -> Result<(), DismissError> {
    let client = PeerClient::new(identity);
    match client.call(address, Some(member), PeerRequest::Dismiss, DISMISS_TIMEOUT).await {
        Ok(PeerResponse::Dismissed) => Ok(()),
        Ok(PeerResponse::Failed(reason)) => Err(DismissError::Refused(reason)),
        Ok(_) => Err(DismissError::Unexpected),
        // It hears of its removal from the pool, too. From then on it is there, but not for this pool.
        Err(CallError::Connect { .. }) if is_there(address).await => Ok(()),
        Err(error) => Err(error.into()),
    }
}

async fn is_there(address: SocketAddr) -> bool {
    let connected = tokio::time::timeout(DISMISS_TIMEOUT, TcpStream::connect(address)).await;
    connected.is_ok_and(|connected| connected.is_ok())
}
