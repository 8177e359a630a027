//! People sign in with a name, a password and, if they have a second factor, a code. They sign out.

use ev_access::BadPassword;
use ev_api::route::Route;
use ev_api::routes::{AcceptInvitation, SignInUser};
use ev_api::user::{InvitationAccept, PasswordAgain, SignIn, SignedIn};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::Needs;
use ev_core::pool::{Author, Command, NAME_BYTES_MAX, Sealed, Session, SignInCode, User};

use super::new_session::NewSession;
use super::{audit, second_factor, users};
use crate::desk::{OneTimeCode, wrong_password};
use crate::errors::{internal, lacking, refuse};
use crate::host::clock::unix_ms_now;
use crate::ops::Call;
use crate::ops::alerts::receivers;
use crate::pool::receivers::opened;
use crate::pool::secrets::{hash, secret};

/// A name that nobody has gets the same answer, after the same time.
pub async fn sign_in(call: &Call, mut who: SignIn) -> Result<SignedIn, ApiError> {
    who.user = crate::ops::resolve::user_name(&call.state(), &who.user);
    // People type a password into the wrong field. It must not get into the trail.
    let user = Some(who.user.clone()).filter(|user| call.state().users.contains_key(user)).unwrap_or_default();
    let signed_in = by_password(call, who).await;
    let outcome = signed_in.as_ref().map(|_| ());
    let by = audit::with_console(user, call.through.as_deref());
    audit::note(&call.app, (&by, call.from), (SignInUser::ROW.name, ""), outcome.is_err(), outcome);
    signed_in
}

async fn by_password(call: &Call, SignIn { user, password, browser, code }: SignIn) -> Result<SignedIn, ApiError> {
    if user.len() > NAME_BYTES_MAX {
        return Err(wrong_password());
    }
    let key = call.app.papers.browser_key().map_err(|error| internal("reading the pool's key", &error))?;
    let browser = browser.as_deref().and_then(|text| Some((key.recognise(&user, text)?, text)));
    let typed = |known: &User| second_factor::check(call, &user, known, code.as_deref());
    let checked = check(call, &user, password, browser.map(|(random, _)| random), typed).await?;
    let browser = browser.map_or_else(|| key.text(&user, &secret()), |(_, text)| text.to_owned());
    begin(call, user, browser, checked).await
}

/// An invited user sets a password, and is signed in.
pub async fn accept(
    call: &Call,
    InvitationAccept { secret: invitation, password, code }: InvitationAccept,
) -> Result<SignedIn, ApiError> {
    through_own_console(call)?;
    let user = users::invited(&call.state(), &invitation)?;
    let invitation = hash(&invitation);
    let known = [user.as_str(), &call.member.pool_name];
    ev_access::check(&password, &known)
        .map_err(|bad: BadPassword| ApiError::new(ErrorCode::Invalid, bad.to_string()).field("password"))?;
    // An invitation replaces a forgotten password, not a lost phone. It has attempts of its own, so strangers can't use them up.
    let given = async {
        let known = call.state().users.get(&user).cloned().unwrap_or_default();
        second_factor::check(call, &user, &known, code.as_deref())
    };
    let code = call.app.desk.guess(&user, Some(&invitation), given).await?;
    let hashed = call.app.desk.hash(password).await?;
    let call = Call { by: Author::User(user.clone()), ..call.clone() };
    let password = receivers::seal(&call, &hashed)?;
    call.propose(Command::UserPassword { invitation, password: password.clone() }).await?;
    audit::note(&call.app, (&user, call.from), (AcceptInvitation::ROW.name, ""), false, Ok(()));
    let key = call.app.papers.browser_key().map_err(|error| internal("reading the pool's key", &error))?;
    begin(&call, user.clone(), key.text(&user, &secret()), (password, code)).await
}

/// The password once more, for what needs a fresh one. The session has begun with the second factor, if there is one.
pub async fn again(call: &Call, PasswordAgain { password }: PasswordAgain) -> Result<Done, ApiError> {
    let (user, session) = person(call)?;
    check(call, user, password, Some(session), |_| Ok(())).await?;
    call.propose(Command::SessionUse { hash: session.to_owned(), is_proved: true }).await?;
    Ok(Done::default())
}

/// The name of the user who asks, and the hash of the session's secret.
pub fn person(call: &Call) -> Result<(&str, &str), ApiError> {
    let (Author::User(user), Some(session)) = (&call.by, &call.session) else {
        let message = "only a user who has signed in has a password and a second factor";
        return refuse(
            ErrorCode::Refused,
            message,
            "sign in with ev login --user NAME. root and programs need neither",
        );
    };
    Ok((user, session))
}

/// Refuses what has secrets in it that the hosts of another pool must not see.
pub fn through_own_console(call: &Call) -> Result<(), ApiError> {
    if call.through.is_some() { Err(lacking(Needs::OwnConsole)) } else { Ok(()) }
}

pub async fn sign_out(call: &Call) -> Result<Done, ApiError> {
    if let Some(hash) = call.session.clone() {
        call.app.desk.end_alone(&hash);
        call.propose(Command::SessionEnd { hash }).await?;
    }
    Ok(Done::default())
}

/// Checks the password, and then the code. Returns the password as it stands in the pool state, and what came of the code.
pub async fn check<T>(
    call: &Call,
    user: &str,
    password: String,
    browser: Option<&str>,
    code: impl FnOnce(&User) -> Result<T, ApiError>,
) -> Result<(Sealed, T), ApiError> {
    let known = call.state().users.get(user).cloned().unwrap_or_default();
    let hash = known.password.as_ref().map(|sealed| opened(&call.app, sealed)).transpose();
    let hash = hash.map_err(|_| {
        ApiError::new(ErrorCode::Refused, "the password of this user can't be read any more")
            .hint("root on a host can let the user set a new one: ev user-invite")
    })?;
    let checked = call.app.desk.check(user, password, hash, browser, || code(&known)).await?;
    Ok((known.password.ok_or_else(wrong_password)?, checked))
}

async fn begin(
    call: &Call,
    user: String,
    browser: String,
    (password, code): (Sealed, Option<SignInCode>),
) -> Result<SignedIn, ApiError> {
    let (new, now) = (NewSession::make(call)?, unix_ms_now());
    let session = Session {
        user: user.clone(),
        from: new.from.clone(),
        proved_unix_ms: now,
        began_unix_ms: now,
        active_unix_ms: now,
        hand_over: new.hand_over.as_deref().map(hash),
        through: call.through.clone(),
    };
    let ends_unix_ms = session.ends_unix_ms();
    if call.member.node.leader().is_some() {
        let call = Call { by: Author::User(user.clone()), ..call.clone() };
        call.propose(Command::SessionBegin { hash: new.hash(), session, password, code }).await?;
    } else {
        // Now people need to look most, and nothing can be changed anyway.
        new.begin_alone(call, session, code.map(OneTimeCode::SignIn))?;
    }
    Ok(new.signed_in(call, user, browser, ends_unix_ms))
}
