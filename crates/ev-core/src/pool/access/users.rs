//! People who use the pool: what they may do, and where they have signed in.

use serde::{Deserialize, Serialize};

use super::second_factor::{SecondFactor, SignInCode};
use crate::access::{Grant, Role, Scope, SignIn};
use crate::pool::command::Outcome;
use crate::pool::events::receivers::Sealed;
use crate::pool::names::check_user_name;
use crate::pool::refusal::Refusal;
use crate::pool::state::PoolState;

/// Most users; one more is refused.
pub const USERS_MAX: usize = 200;
/// Most roles of one user: one for the pool, or one for each of these VMs and labels.
pub const GRANTS_MAX: usize = 50;
/// Most places where a user is signed in. With one more, the one that was used the longest time ago ends.
pub const SESSIONS_OF_USER_MAX: usize = 10;

const MINUTE_MS: u64 = 60_000;
/// After so long without an action, the password is asked for again.
const IDLE_MS: u64 = 30 * MINUTE_MS;
/// After so long in all, too.
const ACTS_FOR_MS: u64 = 12 * 60 * MINUTE_MS;
/// For changes of users and tokens, the password must have been given lately.
const FRESH_MS: u64 = 15 * MINUTE_MS;
const ENDS_AFTER_MS: u64 = 30 * 24 * 60 * MINUTE_MS;
/// An action is noted when the last one that was noted is older than that.
pub const NOTED_MS: u64 = 5 * MINUTE_MS;

/// A person.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct User {
    pub grants: Vec<Grant>,
    /// Hash of the password. `None`: the user has not set one yet.
    pub password: Option<Sealed>,
    pub invitation: Option<Invitation>,
    pub created_unix_ms: u64,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub second_factor: Option<SecondFactor>,
    /// The secret of a second factor that the user has not turned on yet.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub offered: Option<Sealed>,
}

/// With it a user sets a password, once.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Invitation {
    /// BLAKE3 of its secret.
    pub hash: String,
    pub expires_unix_ms: u64,
}

/// A place where a user is signed in.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Session {
    pub user: String,
    /// The address that the user signed in from.
    pub from: String,
    /// When the password was given last.
    pub proved_unix_ms: u64,
    pub began_unix_ms: u64,
    /// When the user last did something that is more than looking; late by up to [`NOTED_MS`].
    pub active_unix_ms: u64,
    /// BLAKE3 of the hand-over code: with it, a page of another host continues this session. `None`: it was used, or there is none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hand_over: Option<String>,
    /// The pool through whose console the user signed in. `None`: through this pool's own, or by `ev`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub through: Option<String>,
}

/// The page of another host continues a session: it gets one of its own, which can do the same.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct HandOver {
    /// Hash of the code that the page has brought.
    pub code: String,
    /// Hash of the new session's secret.
    pub hash: String,
    /// The address that the page asks from.
    pub from: String,
    /// Hash of the new session's own code.
    pub next: String,
}

impl Session {
    /// What the session can be used for. `None`: it has ended.
    #[must_use]
    pub fn sign_in(&self, unix_ms: u64) -> Option<SignIn> {
        let is_within = |since: u64, ms: u64| unix_ms < since.saturating_add(ms);
        if !is_within(self.began_unix_ms, ENDS_AFTER_MS) {
            None
        } else if is_within(self.proved_unix_ms, FRESH_MS) {
            Some(SignIn::Fresh)
        } else if is_within(self.proved_unix_ms, ACTS_FOR_MS) && is_within(self.active_unix_ms, IDLE_MS + NOTED_MS) {
            Some(SignIn::Acts)
        } else {
            Some(SignIn::Looks)
        }
    }

    #[must_use]
    pub fn ends_unix_ms(&self) -> u64 {
        self.began_unix_ms.saturating_add(ENDS_AFTER_MS)
    }
}

impl PoolState {
    /// The user whose invitation has this secret's hash.
    ///
    /// # Errors
    /// There is none, or it has ended.
    pub fn invited(&self, hash: &str, unix_ms: u64) -> Result<&str, Refusal> {
        let is_meant = |user: &User| user.invitation.as_ref().is_some_and(|invitation| invitation.hash == hash);
        let (name, user) = self.users.iter().find(|(_, user)| is_meant(user)).ok_or(Refusal::InvitationUnknown)?;
        let is_valid = user.invitation.as_ref().is_some_and(|invitation| unix_ms < invitation.expires_unix_ms);
        if is_valid { Ok(name) } else { Err(Refusal::InvitationUnknown) }
    }

    pub(in crate::pool) fn set_user(
        &mut self,
        unix_ms: u64,
        name: String,
        grants: Vec<Grant>,
    ) -> Result<Outcome, Refusal> {
        check_user_name(&name)?;
        if self.users.len() >= USERS_MAX && !self.users.contains_key(&name) {
            return Err(Refusal::TooMany(USERS_MAX));
        }
        if grants.len() > GRANTS_MAX {
            return Err(Refusal::TooMany(GRANTS_MAX));
        }
        let is_half = |grant: &Grant| grant.role == Role::Administrator && grant.on != Scope::Pool;
        if grants.is_empty() || grants.iter().any(is_half) {
            return Err(Refusal::BadGrants);
        }
        let user = self.users.entry(name).or_insert_with(|| User { created_unix_ms: unix_ms, ..User::default() });
        user.grants = grants;
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn restore_user(
        &mut self,
        unix_ms: u64,
        name: String,
        saved: User,
    ) -> Result<Outcome, Refusal> {
        if self.users.contains_key(&name) {
            return Err(Refusal::NameTaken(name));
        }
        self.set_user(unix_ms, name.clone(), saved.grants)?;
        let user = self.user(&name)?;
        (user.password, user.second_factor) = (saved.password, saved.second_factor);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn invite_user(&mut self, name: &str, invitation: Invitation) -> Result<Outcome, Refusal> {
        self.user(name)?.invitation = Some(invitation);
        Ok(Outcome::Done)
    }

    /// Whoever knew the old password is signed out.
    pub(in crate::pool) fn set_password(
        &mut self,
        unix_ms: u64,
        invitation: &str,
        password: Sealed,
    ) -> Result<Outcome, Refusal> {
        let name = self.invited(invitation, unix_ms)?.to_owned();
        let user = self.user(&name)?;
        (user.password, user.invitation, user.offered) = (Some(password), None, None);
        self.sessions.retain(|_, session| session.user != name);
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn remove_user(&mut self, name: &str) -> Result<Outcome, Refusal> {
        self.user(name)?;
        self.users.remove(name);
        self.sessions.retain(|_, session| session.user != name);
        self.admin_tokens.retain(|_, token| token.owner.as_deref() != Some(name));
        Ok(Outcome::Done)
    }

    /// `password` is the one that was checked. The user can have set another one meanwhile.
    pub(in crate::pool) fn begin_session(
        &mut self,
        hash: String,
        session: Session,
        password: &Sealed,
        code: Option<&SignInCode>,
    ) -> Result<Outcome, Refusal> {
        let user = self.user(&session.user)?;
        if user.password.as_ref() != Some(password) {
            return Err(Refusal::SignedOut);
        }
        user.take_code(code)?;
        self.keep_session(session.began_unix_ms, hash, session);
        Ok(Outcome::Done)
    }

    /// The session that a page of another host may continue. `code` is the hash of the code that it has brought.
    ///
    /// # Errors
    /// The code was used already, or the session has ended.
    pub fn handed_over(&self, code: &str, unix_ms: u64) -> Result<&Session, Refusal> {
        let has_code = |session: &&Session| session.hand_over.as_deref() == Some(code);
        let session = self.sessions.values().find(has_code).ok_or(Refusal::HandOverUnknown)?;
        session.sign_in(unix_ms).map(|_| session).ok_or(Refusal::HandOverUnknown)
    }

    /// The new session is as old as the one that it continues, so the code gives nobody more than that one can do.
    pub(in crate::pool) fn hand_over_session(&mut self, unix_ms: u64, how: HandOver) -> Result<Outcome, Refusal> {
        let HandOver { code, hash, from, next } = how;
        let session = Session { from, hand_over: Some(next), ..self.handed_over(&code, unix_ms)?.clone() };
        for old in self.sessions.values_mut() {
            // It works once.
            old.hand_over.take_if(|own| *own == code);
        }
        self.keep_session(unix_ms, hash, session);
        Ok(Outcome::Done)
    }

    fn keep_session(&mut self, unix_ms: u64, hash: String, session: Session) {
        self.sessions.retain(|_, old| old.sign_in(unix_ms).is_some());
        let of_user = |old: &Session| old.user == session.user;
        let used = |old: &Session| old.active_unix_ms.max(old.proved_unix_ms);
        if self.sessions.values().filter(|old| of_user(old)).count() >= SESSIONS_OF_USER_MAX {
            let oldest = self.sessions.iter().filter(|(_, old)| of_user(old)).min_by_key(|(_, old)| used(old));
            let oldest = oldest.map(|(hash, _)| hash.clone());
            oldest.and_then(|oldest| self.sessions.remove(&oldest));
        }
        self.sessions.insert(hash, session);
    }

    /// The user did something, or gave the password again.
    pub(in crate::pool) fn use_session(
        &mut self,
        unix_ms: u64,
        hash: &str,
        is_proved: bool,
    ) -> Result<Outcome, Refusal> {
        let session = self.sessions.get_mut(hash).ok_or(Refusal::SignedOut)?;
        session.active_unix_ms = unix_ms;
        if is_proved {
            session.proved_unix_ms = unix_ms;
        }
        Ok(Outcome::Done)
    }

    pub(in crate::pool) fn end_session(&mut self, hash: &str) -> Outcome {
        self.sessions.remove(hash);
        Outcome::Done
    }

    pub(in crate::pool) fn user(&mut self, name: &str) -> Result<&mut User, Refusal> {
        self.users.get_mut(name).ok_or_else(|| Refusal::NoSuchUser(name.to_owned()))
    }
}
