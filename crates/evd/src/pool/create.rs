//! Makes a pool on this host.

use std::sync::Arc;
use std::time::Duration;

use ev_api::pool::PoolCreated;
use ev_api::token::AdminToken;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::Grant;
use ev_core::features::FeatureLevel;
use ev_core::ids::{MemberId, NetworkId, PoolId};
use ev_core::pool::{
    Author, Command, Member as PoolMember, Network, NetworkSettings, PoolInfo, TokenRights, check_name,
};
use ev_wire::identity::{Peer, Role, create_authority, new_key_and_request, sign_request};
use uuid::Uuid;

use super::member::Member;
use super::papers::{MemberFile, Papers, PapersError, Phase, Renewals, SharedKeys};
use super::record::own_record;
use super::secrets::{API_TOKEN_VALID_S, fingerprint, hash, rights, secret};
use super::web;
use crate::app::App;
use crate::config::BRIDGE_PREFIX;
use crate::errors::internal;
use crate::host::clock::timestamp;

/// How long the first election may take.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);
/// Name of the network that a new pool has.
const FIRST_NETWORK: &str = "vm";
/// Linux takes names of interfaces up to this length.
const INTERFACE_BYTES_MAX: usize = 15;

/// The bridge that carries a network where nothing else is said.
#[must_use]
pub fn default_bridge(network: &str) -> String {
    // A valid name has only ASCII letters. Another one can come from a user, and is refused later.
    format!("{BRIDGE_PREFIX}{network}").chars().take(INTERFACE_BYTES_MAX).collect()
}

pub fn papers_fault(error: &PapersError) -> ApiError {
    internal("this host's membership", error)
}

/// Refuses a second pool.
///
/// # Errors
/// There is one.
pub fn require_no_pool(app: &App) -> Result<(), ApiError> {
    match app.papers.member().map_err(|error| papers_fault(&error))? {
        None => Ok(()),
        Some(file) => Err(ApiError::new(
            ErrorCode::Refused,
            format!("host {} already belongs to pool {}", app.config.name, file.pool_name),
        )
        .hint("a host can be in one pool only. Remove it from that pool first: ev host-remove")),
    }
}

/// Makes a pool with this host as its first member.
///
/// # Errors
/// There is one already, QEMU can't be used, or the disk is full: then nothing is left behind.
pub async fn create_pool(app: &Arc<App>, name: String) -> Result<PoolCreated, ApiError> {
    let _changing = app.changing.lock().await;
    require_no_pool(app)?;
    check_pool_name(&name)?;
    let id = MemberId(1);
    let first = own_record(app, id, Uuid::new_v4()).await?;
    let pool = PoolId(Uuid::new_v4());
    let (file, papers) = new_papers(app, pool, &name, id)?;
    let admin = AdminToken { fingerprint: fingerprint(&papers.shared.authority_certificate)?, secret: secret() };
    let rights = rights(Grant::ADMINISTRATOR, API_TOKEN_VALID_S);
    let expires_unix_ms = rights.expires_unix_ms;
    let result = begin(app, &file, &papers, first, (&admin, rights)).await;
    if result.is_err() {
        app.set_member(None);
        let _ = app.papers.remove();
    }
    result?;
    let member = app.member()?;
    Ok(PoolCreated {
        uuid: pool.0,
        name,
        address: app.config.api_address(),
        token: admin.to_string(),
        token_expires: timestamp(expires_unix_ms),
        authority_certificate: web::authorities(&member),
    })
}

fn check_pool_name(name: &str) -> Result<(), ApiError> {
    check_name(name).map_err(|_| {
        ApiError::new(ErrorCode::Invalid, format!("{name:?} cannot be a pool's name"))
            .hint("use 1 to 63 letters, digits, dots, dashes or underscores, beginning with a letter or digit")
    })
}

fn new_papers(app: &App, pool: PoolId, name: &str, id: MemberId) -> Result<(MemberFile, Papers), ApiError> {
    let fault = |error: ev_wire::identity::AuthorityError| internal("making the pool's certificates", &error);
    let authority = create_authority(pool).map_err(fault)?;
    let key = new_key_and_request().map_err(fault)?;
    let peer = Peer { pool, member: id, role: Role::Host };
    let addresses = [app.config.management_address];
    let certificate = sign_request(&authority, &key.request_pem, peer, &app.config.name, &addresses).map_err(fault)?;
    let papers = Papers {
        shared: SharedKeys {
            authority_certificate: authority.certificate_pem().to_owned(),
            authority_key: authority.key_pem(),
            heartbeat_secret: format!("{}{}", secret(), secret()),
            renewals: Renewals::default(),
        },
        certificate,
        key: key.key_pem,
    };
    let file = MemberFile { version: 1, pool, pool_name: name.to_owned(), host: id, phase: Phase::Creating };
    Ok((file, papers))
}

async fn begin(
    app: &Arc<App>,
    file: &MemberFile,
    papers: &Papers,
    first: PoolMember,
    admin: (&AdminToken, TokenRights),
) -> Result<(), ApiError> {
    app.papers.remove().map_err(|error| papers_fault(&error))?;
    app.papers.keep(file, papers).map_err(|error| papers_fault(&error))?;
    let member = app.start_member(file).await.map_err(|error| internal("starting the pool", &format!("{error:#}")))?;
    let founded = async {
        found(&member, file, first, admin).await?;
        web::renew_authority(app, &member, Author::Member(member.host), web::Key::New).await
    };
    let founded = founded.await;
    if let Err(error) = founded {
        member.stop().await;
        return Err(error);
    }
    let file = MemberFile { phase: Phase::Member, ..file.clone() };
    app.papers.keep_member(&file).map_err(|error| papers_fault(&error))?;
    app.set_member(Some(member));
    Ok(())
}

async fn found(
    member: &Member,
    file: &MemberFile,
    first: PoolMember,
    (admin, rights): (&AdminToken, TokenRights),
) -> Result<(), ApiError> {
    let addresses = ev_pool::membership::addresses(&first);
    member.node.initialize(&addresses).await.map_err(|error| internal("founding the consensus group", &error))?;
    let mut leadership = member.node.leadership();
    tokio::time::timeout(ELECTION_TIMEOUT, leadership.wait_for(|leadership| leadership.is_me))
        .await
        .map_err(|_| ApiError::new(ErrorCode::Internal, "this host did not become pool master in time"))?
        .map_err(|error| internal("waiting for the first election", &error))?;
    let network = Network {
        id: NetworkId(Uuid::new_v4()),
        name: FIRST_NETWORK.to_owned(),
        bridge: default_bridge(FIRST_NETWORK),
        settings: NetworkSettings::default(),
    };
    let command = Command::PoolCreate {
        pool: PoolInfo { id: file.pool, name: file.pool_name.clone() },
        first: Box::new(first),
        network,
        admin_token: hash(&admin.secret),
    };
    let root = || Author::Root(member.host);
    member.propose_by(root(), command).await?;
    // The pool gives rights to tokens only when it knows that all its members understand them.
    let supports = Command::MemberSupports { id: member.host, level: FeatureLevel::SUPPORTED };
    member.propose_by(Author::Member(member.host), supports).await?;
    let (hash, name) = (hash(&admin.secret), "ev pool-create".to_owned());
    member.propose_by(root(), Command::AdminTokenAdd { hash, name, rights: Some(rights) }).await?;
    Ok(())
}
