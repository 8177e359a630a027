//! Which host answers: most questions are the pool master's.

use std::net::SocketAddr;
use std::time::Duration;

use axum::extract::Request;
use ev_api::route::AnsweredBy;
use ev_api::{ApiError, ErrorCode};
use tokio::time::Instant;

use super::answer::Instead;
use super::web_pages::is_of_page;
use super::{Door, auth};
use crate::app::App;
use crate::errors::refuse;
use crate::host::clock;
use crate::pool::heartbeats::SILENCE;
use crate::pool::member::Member;
use crate::remote::{self, Connection};

/// How long a request waits for an election that is under way.
const MASTER_WAIT: Duration = Duration::from_secs(3);
/// How many pool masters in a row a request tries.
const MASTERS_MAX: usize = 3;

/// Gives the request back if this host answers it. Otherwise a request of a browser, or through the local socket, is sent on to the master. Other
/// programs are told where it is.
pub async fn pass_on(app: &App, by: AnsweredBy, door: Door, mut request: Request) -> Result<Request, Instead> {
    if by == AnsweredBy::Asked {
        return Ok(request);
    }
    let member = app.member()?;
    for _ in 0..MASTERS_MAX {
        wait_for_master(&member).await;
        if member.is_master() {
            return Ok(request);
        }
        let address = match (member.master_api(), by) {
            (Some(_), AnsweredBy::MasterIfAny) if is_master_cut_off(&member) => return Ok(request),
            (Some(address), _) => address,
            // What is wrong has to be said just then.
            (None, AnsweredBy::MasterIfAny) => return Ok(request),
            (None, AnsweredBy::Master | AnsweredBy::Asked) => break,
        };
        request = to_pass_on(door, request, address).await?;
        match connect(&member, address).await {
            Some(connection) => return Err(ask_master(&member, connection, door, request).await),
            None => tracing::debug!(%address, "the pool master has changed before a request reached it"),
        }
    }
    let message = format!("the pool has no master at present: {}", member.node.silence().await);
    let hint = "more than half of its voters must be up and reach each other; ev pool-show says what is wrong";
    Ok(refuse(ErrorCode::NoMaster, message, hint)?)
}

/// Whether the pool master leads over a private link only. Its API is on the management network.
fn is_master_cut_off(member: &Member) -> bool {
    let heard = member.node.leader().and_then(|leader| member.ear.last().get(&(leader.member, 0)).copied());
    heard.is_some_and(|at| clock::now().since(at) >= SILENCE)
}

/// The request, if this host passes it on. Otherwise the error names the pool master's address.
async fn to_pass_on(door: Door, request: Request, master: SocketAddr) -> Result<Request, ApiError> {
    match door {
        Door::Local => Ok(request),
        // A browser perhaps trusts only the certificate of the host that its page came from. A standby site perhaps reaches only this host.
        Door::Remote(_) if is_of_page(request.headers()) || request.uri().path().starts_with("/v1/for-standby/") => {
            if auth::token(request.headers()).is_none() {
                whole(request).await
            } else {
                Ok(request)
            }
        }
        Door::Host(..) | Door::Remote(_) => {
            let mut error = ApiError::new(ErrorCode::NotMaster, format!("the pool master is at {master}"));
            error.master = Some(master);
            Err(error)
        }
    }
}

/// Connects to the pool master at `address`. `None` if it has lost its place meanwhile: the pool notices the end of its master only after a moment.
async fn connect(member: &Member, address: SocketAddr) -> Option<Result<Connection, ApiError>> {
    let (mut leadership, noticed_by) = (member.node.leadership(), Instant::now() + MASTER_WAIT);
    let is_replaced = async { while member.master_api() == Some(address) && leadership.changed().await.is_ok() {} };
    let attempt = async {
        let connection = remote::connect(member, address).await;
        if connection.is_err() {
            tokio::time::sleep_until(noticed_by).await;
        }
        connection
    };
    tokio::select! {
        connection = attempt => Some(connection),
        () = is_replaced => None,
    }
}

async fn ask_master(
    member: &Member,
    connection: Result<Connection, ApiError>,
    door: Door,
    mut request: Request,
) -> Instead {
    let answer = async {
        if let Door::Remote(from) = door {
            let token = auth::token(request.headers());
            remote::speak_for(&mut request, token.as_ref(), from)?;
        } else {
            remote::strip(&mut request);
        }
        connection?.send(member, request).await
    };
    match answer.await {
        Ok(response) => Instead(response),
        Err(error) if matches!(door, Door::Local) => ApiError { error: ErrorCode::NoMaster, ..error }.into(),
        Err(error) => error.into(),
    }
}

/// Most bytes that somebody who has not signed in can send.
pub const STRANGERS_BYTES_MAX: usize = 64 << 10;

/// Reads the request of a stranger first. The pool master takes connections of hosts without a limit, and a stranger must not hold them open.
async fn whole(request: Request) -> Result<Request, ApiError> {
    let (head, body) = request.into_parts();
    let body = axum::body::to_bytes(body, STRANGERS_BYTES_MAX).await.map_err(|error| {
        ApiError::new(ErrorCode::Invalid, format!("the request did not arrive whole: {error}")).hint("send it again")
    })?;
    Ok(Request::from_parts(head, body.into()))
}

/// Waits until an election has ended, so that users do not notice it. If there is no pool master after that, this host
/// has lost it.
pub async fn wait_for_master(member: &Member) {
    let mut leadership = member.node.leadership();
    let _ = tokio::time::timeout(MASTER_WAIT, leadership.wait_for(|leadership| leadership.master.is_some())).await;
    // A pool master that was just started may not have applied the newest changes yet, and would deny them.
    if member.is_master() && !member.node.is_up_to_date() {
        let _ = member.node.ensure_linearizable(MASTER_WAIT).await;
    }
}
