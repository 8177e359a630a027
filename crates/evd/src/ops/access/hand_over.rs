//! The page of another host continues here, and the person stays signed in.
//!
//! When the host that served a page is dead, the browser perhaps trusts the certificate of no other host. The person then opens the page at another
//! host. The address has a code that the old page got when the person signed in. It works once, and ends with the session.

use ev_api::ApiError;
use ev_api::route::Route;
use ev_api::routes::HandOverSession;
use ev_api::user::{HandOver, SignedIn};
use ev_core::pool::{self, Author, Command, Refusal, Session};

use super::new_session::NewSession;
use super::{audit, sign_in};
use crate::desk::OneTimeCode;
use crate::host::clock::unix_ms_now;
use crate::ops::Call;
use crate::pool::refusals;
use crate::pool::secrets::hash;

pub async fn take(call: &Call, HandOver { code }: HandOver) -> Result<SignedIn, ApiError> {
    sign_in::through_own_console(call)?;
    let code = hash(&code);
    let known = known(call, &code);
    let user = known.as_ref().map_or_else(|_| String::new(), |session| session.user.clone());
    let signed_in = match known {
        Ok(session) => begin(call, code, session).await,
        Err(refusal) => Err(refusals::of_state(&refusal)),
    };
    let outcome = signed_in.as_ref().map(|_| ());
    audit::note(&call.app, (&user, call.from), (HandOverSession::ROW.name, ""), outcome.is_err(), outcome);
    signed_in
}

/// The session that the code belongs to.
fn known(call: &Call, code: &str) -> Result<Session, Refusal> {
    let session = call.state().handed_over(code, unix_ms_now())?.clone();
    let is_used = call.app.desk.has_accepted(&session.user, &OneTimeCode::HandOver(code.to_owned()));
    if is_used { Err(Refusal::HandOverUnknown) } else { Ok(session) }
}

async fn begin(call: &Call, code: String, session: Session) -> Result<SignedIn, ApiError> {
    let new = NewSession::make(call)?;
    let (user, ends_unix_ms) = (session.user.clone(), session.ends_unix_ms());
    if let Some(next) = &new.hand_over {
        let call = Call { by: Author::User(user.clone()), ..call.clone() };
        let how = pool::HandOver { code, hash: new.hash(), from: new.from.clone(), next: hash(next) };
        call.propose(Command::SessionHandOver { how }).await?;
    } else {
        let session = Session { from: new.from.clone(), hand_over: None, ..session };
        new.begin_alone(call, session, Some(OneTimeCode::HandOver(code)))?;
    }
    // The text by which the pool recognises a browser stays valid for longer than a session. Only a password gives it.
    Ok(new.signed_in(call, user, String::new(), ends_unix_ms))
}
