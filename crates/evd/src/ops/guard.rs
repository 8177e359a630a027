//! Tells the pool state whether a caller is proved, so that a stolen token does no lasting harm (ADR 86).

use ev_api::ApiError;
use ev_api::vm::Done;
use ev_core::access::{Action, Object, may};
use ev_core::features::FeatureLevel;
use ev_core::pool::{Command, GuardChange, Outcome};

use super::Call;
use crate::host::clock::unix_ms_now;

/// Whether the caller is root, or an administrator who has just given the password.
#[must_use]
pub fn is_proved(call: &Call) -> bool {
    may(&call.caller, Action::GrantAccess, Object::Pool).is_ok()
}

/// Whether all members know the guard. Until then, each change takes effect at once.
#[must_use]
pub fn is_on(call: &Call) -> bool {
    call.state().features_at(unix_ms_now()) >= FeatureLevel::SAFE_BACKUPS
}

/// # Errors
/// The state refuses the change, or the pool cannot commit now.
pub async fn change(call: &Call, change: GuardChange) -> Result<Done, ApiError> {
    let outcome = call.propose(Command::Guard { change: Box::new(change) }).await?;
    Ok(Done { notes: Vec::new(), job: if let Outcome::Job(job) = outcome { Some(job) } else { None } })
}
