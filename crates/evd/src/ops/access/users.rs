//! Users: what they may do, and their invitations.

use ev_api::token::InvitationText;
use ev_api::user::{SessionView, UserInvited, UserSet, UserView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Caller, SignIn};
use ev_core::pool::{Command, Invitation, PoolState, User};

use super::{audit, roles, sign_in};
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::pool::refusals;
use crate::pool::secrets::{fingerprint, hash, secret};

/// How long an invitation is valid.
const INVITATION_VALID_MS: u64 = 24 * 3600 * 1000;

pub fn list(call: &Call) -> Vec<UserView> {
    let (state, now) = (call.state(), unix_ms_now());
    state.users.iter().map(|(name, user)| view(&state, now, name, user)).collect()
}

/// The person who asks.
pub fn own(call: &Call) -> Result<UserView, ApiError> {
    let (name, _) = sign_in::person(call)?;
    let state = call.state();
    let user = state.users.get(name).ok_or_else(|| ApiError::new(ErrorCode::NotFound, "you are no user any more"))?;
    let only_looks = matches!(&call.caller, Caller::User { most, .. } if *most < SignIn::Acts);
    Ok(UserView { only_looks, ..view(&state, unix_ms_now(), name, user) })
}

fn view(state: &PoolState, now: u64, name: &str, user: &User) -> UserView {
    let invitation = user.invitation.as_ref().filter(|invitation| now < invitation.expires_unix_ms);
    let sessions = state.sessions.values().filter(|session| session.user == name && session.sign_in(now).is_some());
    UserView {
        name: name.to_owned(),
        roles: user.grants.iter().map(|grant| roles::view(state, grant)).collect(),
        has_password: user.password.is_some(),
        has_second_factor: user.second_factor.is_some(),
        invited_until: invitation.map(|invitation| timestamp(invitation.expires_unix_ms)),
        sessions: sessions
            .map(|session| SessionView {
                from: audit::with_console(session.from.clone(), session.through.as_deref()),
                since: timestamp(session.began_unix_ms),
                ends: timestamp(session.ends_unix_ms()),
            })
            .collect(),
        only_looks: false,
    }
}

pub async fn set(call: &Call, name: String, request: UserSet) -> Result<Done, ApiError> {
    let state = call.state();
    let grants = request.roles.iter().map(|role| roles::grant(&state, role, "roles")).collect::<Result<Vec<_>, _>>()?;
    let known = crate::ops::resolve::user_name(&state, &name);
    if known != name && name.contains('@') {
        return Err(ApiError::new(ErrorCode::Conflict, format!("the user {known} has that mail address already")));
    }
    call.propose(Command::UserSet { name, grants }).await?;
    Ok(Done::default())
}

pub async fn remove(call: &Call, name: String) -> Result<Done, ApiError> {
    call.propose(Command::UserRemove { name }).await?;
    Ok(Done::default())
}

/// Lets a user set a password. The old one, if there is one, is valid until then.
pub async fn invite(call: &Call, name: String) -> Result<UserInvited, ApiError> {
    let text = InvitationText {
        fingerprint: fingerprint(&call.member.keys().shared.authority_certificate)?,
        secret: secret(),
        address: call.app.config.api_address(),
    };
    let expires_unix_ms = unix_ms_now().saturating_add(INVITATION_VALID_MS);
    let invitation = Invitation { hash: hash(&text.secret), expires_unix_ms };
    call.propose(Command::UserInvite { name, invitation }).await?;
    Ok(UserInvited { invitation: text.to_string(), link: Some(text.link()), expires: timestamp(expires_unix_ms) })
}

/// The user that an invitation is for.
pub fn invited(state: &PoolState, secret: &str) -> Result<String, ApiError> {
    state.invited(&hash(secret), unix_ms_now()).map(str::to_owned).map_err(|refusal| refusals::of_state(&refusal))
}
