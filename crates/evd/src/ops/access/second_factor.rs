//! Second factors: users set them up, and sign in with their codes. Somebody else can remove one when the phone is lost.

use ev_access::{PhoneSecret, TypedCode};
use ev_api::user::{FirstCode, Proof, RecoveryCodes, SecondFactorOffer};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::{Author, Command, FactorChange, Refusal, Sealed, SecondFactor, SignInCode, User};

use super::sign_in;
use crate::desk::OneTimeCode;
use crate::errors::{internal, refuse};
use crate::host::clock::unix_ms_now;
use crate::ops::Call;
use crate::ops::alerts::receivers;
use crate::pool::receivers::opened;
use crate::pool::refusals;

/// Checks what a user has typed as a code. `None`: the user has no second factor.
///
/// # Errors
/// There is no code, or it is wrong, or was used already.
pub fn check(call: &Call, name: &str, user: &User, typed: Option<&str>) -> Result<Option<SignInCode>, ApiError> {
    let Some(factor) = &user.second_factor else { return Ok(None) };
    let Some(typed) = typed.filter(|typed| !typed.is_empty()) else {
        return Err(ApiError::new(ErrorCode::CodeNeeded, "this user has a second factor, and no code was given")
            .hint("give the code that your phone shows, or a recovery code")
            .field("code"));
    };
    let code = match phone(call, &factor.secret)?.check(typed, unix_s_now()).ok_or_else(wrong_code)? {
        TypedCode::Phone { step } => SignInCode::Phone { secret: factor.secret.clone(), step },
        TypedCode::Recovery { hash } => SignInCode::Recovery(hash),
    };
    let is_used = call.app.desk.has_accepted(name, &OneTimeCode::SignIn(code.clone()));
    if factor.accepts(&code) && !is_used { Ok(Some(code)) } else { Err(wrong_code()) }
}

fn wrong_code() -> ApiError {
    ApiError::new(ErrorCode::Unauthorized, "the code is wrong, or was used already: each code works once")
        .hint(
            "wait until your phone shows the next code, and check the phone's clock. If you have lost the phone and the recovery codes, root on a host can \
             remove your second factor (ev user-factor-remove)",
        )
        .field("code")
}

fn unix_s_now() -> u64 {
    unix_ms_now() / 1000
}

fn phone(call: &Call, secret: &Sealed) -> Result<PhoneSecret, ApiError> {
    opened(&call.app, secret).ok().and_then(|text| PhoneSecret::read(&text)).ok_or_else(|| {
        ApiError::new(ErrorCode::Refused, "the second factor of this user can't be read any more")
            .hint("root on a host can remove it: ev user-factor-remove")
    })
}

/// The user who asks, and the hash of the session's secret.
fn person_at_own_console(call: &Call) -> Result<(&str, &str), ApiError> {
    sign_in::through_own_console(call)?;
    sign_in::person(call)
}

/// Makes a secret for a phone. A user who has a second factor gives a code of the present one.
pub async fn offer(call: &Call, Proof { password, code }: Proof) -> Result<SecondFactorOffer, ApiError> {
    let (name, session) = person_at_own_console(call)?;
    let typed = |user: &User| check(call, name, user, code.as_deref());
    let (_, code) = sign_in::check(call, name, password, Some(session), typed).await?;
    let secret = PhoneSecret::random().ok_or_else(no_random_numbers)?;
    let address = secret.address(&call.member.pool_name, name);
    let address = address.ok_or_else(|| internal("writing the address of a second factor", &"a name has a colon"))?;
    let offer = FactorChange::Offer { secret: receivers::seal(call, &secret.text())?, code };
    change(call, name.to_owned(), offer).await?;
    Ok(SecondFactorOffer { secret: secret.text(), address })
}

/// The phone has the new secret: its first code is right.
pub async fn turn_on(call: &Call, FirstCode { password, code }: FirstCode) -> Result<RecoveryCodes, ApiError> {
    let (name, session) = person_at_own_console(call)?;
    let first = |user: &User| {
        let secret = user.offered.clone().ok_or_else(|| refusals::of_state(&Refusal::NoOffer))?;
        let phone = phone(call, &secret)?;
        match phone.check(&code, unix_s_now()) {
            Some(TypedCode::Phone { step }) => Ok((secret, phone, step)),
            Some(TypedCode::Recovery { .. }) | None => Err(wrong_code()),
        }
    };
    let (_, (secret, phone, step)) = sign_in::check(call, name, password, Some(session), first).await?;
    let codes = PhoneSecret::recovery_codes().ok_or_else(no_random_numbers)?;
    let recovery = codes.iter().map(|code| phone.hash(code)).collect();
    change(call, name.to_owned(), FactorChange::On { secret, step, recovery, session: session.to_owned() }).await?;
    Ok(RecoveryCodes { codes })
}

pub async fn renew_recovery_codes(call: &Call, proof: Proof) -> Result<RecoveryCodes, ApiError> {
    let (name, factor, code) = prove(call, proof).await?;
    let phone = phone(call, &factor.secret)?;
    let codes = PhoneSecret::recovery_codes().ok_or_else(no_random_numbers)?;
    let recovery = codes.iter().map(|code| phone.hash(code)).collect();
    change(call, name, FactorChange::RecoveryCodes { code, recovery }).await?;
    Ok(RecoveryCodes { codes })
}

pub async fn turn_off(call: &Call, proof: Proof) -> Result<Done, ApiError> {
    let (name, _, code) = prove(call, proof).await?;
    change(call, name.clone(), FactorChange::Off { code: Some(code) }).await?;
    let note = "your role requires a second factor: set up another one before anything else (ev second-factor-on)";
    Ok(Done::noting(call.state().lacks_second_factor(&name).then(|| note.to_owned()).into_iter().collect()))
}

/// For a lost phone. The user can then sign in with the password alone.
pub async fn remove(call: &Call, name: String) -> Result<Done, ApiError> {
    if call.by == Author::User(name.clone()) {
        // A stolen session is not enough to remove it.
        return refuse(
            ErrorCode::Refused,
            "your own second factor is removed only with one of its codes",
            "run ev second-factor-off. If you have lost the phone and the recovery codes, ask root or another administrator",
        );
    }
    change(call, name, FactorChange::Off { code: None }).await
}

/// A user who has a second factor gives the password and a code.
async fn prove(call: &Call, Proof { password, code }: Proof) -> Result<(String, SecondFactor, SignInCode), ApiError> {
    let (name, session) = person_at_own_console(call)?;
    let typed = |user: &User| Ok(user.second_factor.clone().zip(check(call, name, user, code.as_deref())?));
    let (_, proved) = sign_in::check(call, name, password, Some(session), typed).await?;
    let (factor, code) = proved.ok_or_else(|| refusals::of_state(&Refusal::NoSecondFactor(name.to_owned())))?;
    Ok((name.to_owned(), factor, code))
}

async fn change(call: &Call, user: String, change: FactorChange) -> Result<Done, ApiError> {
    call.propose(Command::SecondFactor { user, change }).await?;
    Ok(Done::default())
}

fn no_random_numbers() -> ApiError {
    internal("making a second factor", &"this machine has no random numbers")
}
