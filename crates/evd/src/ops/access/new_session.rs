//! A session in the making: its secrets, of which the pool keeps only the hashes, and what the person's page gets.

use ev_api::ApiError;
use ev_api::token::AdminToken;
use ev_api::user::SignedIn;
use ev_core::pool::Session;

use crate::desk::OneTimeCode;
use crate::host::clock::timestamp;
use crate::ops::Call;
use crate::pool::secrets::{fingerprint, hash, secret};

pub struct NewSession {
    token: AdminToken,
    /// With this code, a page of another host continues the session. `None`: only this host will know the session, or a member is too old.
    pub hand_over: Option<String>,
    /// The address that the person signs in from.
    pub from: String,
}

impl NewSession {
    /// # Errors
    /// The pool's certificate can't be read.
    pub fn make(call: &Call) -> Result<Self, ApiError> {
        let fingerprint = fingerprint(&call.member.keys().shared.authority_certificate)?;
        // Through another pool's console, a code works nowhere.
        let is_known = call.through.is_none() && call.member.node.leader().is_some();
        Ok(Self {
            token: AdminToken { fingerprint, secret: secret() },
            hand_over: is_known.then(secret),
            from: call.from.map_or_else(|| "a host".to_owned(), |from| from.to_string()),
        })
    }

    /// By this the pool knows the session.
    pub fn hash(&self) -> String {
        hash(&self.token.secret)
    }

    /// Begins the session in the memory of this host, because the pool has no master.
    ///
    /// # Errors
    /// Somebody else was faster with the same code.
    pub fn begin_alone(&self, call: &Call, session: Session, code: Option<OneTimeCode>) -> Result<(), ApiError> {
        let known = call.state().users.get(&session.user).cloned().unwrap_or_default();
        call.app.desk.begin_alone(self.hash(), session, known, code)
    }

    pub fn signed_in(self, call: &Call, user: String, browser: String, ends_unix_ms: u64) -> SignedIn {
        let (token, ends) = (self.token.to_string(), timestamp(ends_unix_ms));
        let needs_second_factor = call.state().lacks_second_factor(&user);
        SignedIn { user, token, browser, ends, needs_second_factor, hand_over: self.hand_over }
    }
}
