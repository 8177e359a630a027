//! How `ev` ends: exit codes that scripts may rely on, and how a failure is told.

use std::process::ExitCode;

use ev_api::client::ClientError;
use ev_api::{ApiError, ErrorCode};

use crate::plain::plain;

/// The pool refused, or what was asked failed.
pub const FAILED: u8 = 1;
/// The command line is wrong (clap ends with this one too).
pub const USAGE: u8 = 2;
/// No object of that name.
pub const NOT_FOUND: u8 = 3;
/// No host of the pool can be reached, or the pool has no master.
pub const NO_CONNECTION: u8 = 4;
/// It did not happen in the time that was given.
pub const TIMED_OUT: u8 = 5;

/// Shown at the end of `ev --help`.
pub const HELP: &str = "\
Exit codes:
  0  done
  1  refused or failed
  2  wrong command line
  3  no such object
  4  no host can be reached, or the pool has no master
  5  not done within the time given

Objects are named by their name or by uuid=…; hosts also by id=…

`ev` talks to the evd of this machine if there is one, else to the pool in ~/.config/evenkeel/pool.toml
(see `ev login`), else to the one given with --pool and a token.";

/// A failure with a hint, or one of the pool's or the connection's.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{message}")]
    Local { code: u8, message: String, hint: Option<String> },
    #[error("not done after {seconds} s: {what}")]
    TimedOut { what: String, seconds: u64, hint: String },
}

impl Failure {
    /// Something on this side of the connection.
    pub fn local(message: impl Into<String>) -> Self {
        Self::Local { code: FAILED, message: message.into(), hint: None }
    }

    /// A wrong command line that clap cannot see.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::Local { code: USAGE, message: message.into(), hint: None }
    }

    /// With what to do about it.
    pub fn hint(mut self, text: impl Into<String>) -> Self {
        if let Self::Local { hint, .. } = &mut self {
            *hint = Some(text.into());
        }
        self
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        Self::Client(ClientError::Api(error))
    }
}

/// `ev` sends only the fields of its own version, so a host that refuses one as unknown is older.
fn hint_for(error: &ApiError) -> Option<String> {
    if error.error == ErrorCode::Invalid && error.message.starts_with("there is no field ") {
        let upgrade = "the host that answered runs an older version of Evenkeel than this ev. Usually that is the pool \
                       master, which ev pool-show names. Upgrade all hosts, and try again";
        return Some(upgrade.to_owned());
    }
    error.hint.clone()
}

fn code_and_hint(failure: &Failure) -> (u8, Option<String>) {
    match failure {
        Failure::Local { code, hint, .. } => (*code, hint.clone()),
        Failure::TimedOut { hint, .. } => (TIMED_OUT, Some(hint.clone())),
        Failure::Client(ClientError::Api(error)) => {
            let code = match error.error {
                ErrorCode::NotFound => NOT_FOUND,
                ErrorCode::NotMaster | ErrorCode::NoMaster => NO_CONNECTION,
                ErrorCode::TimedOut => TIMED_OUT,
                ErrorCode::Invalid
                | ErrorCode::Refused
                | ErrorCode::Conflict
                | ErrorCode::DoneBefore
                | ErrorCode::Unauthorized
                | ErrorCode::CodeNeeded
                | ErrorCode::SecondFactorNeeded
                | ErrorCode::Forbidden
                | ErrorCode::Uninitialised
                | ErrorCode::Unreachable
                | ErrorCode::NoSpace
                | ErrorCode::Internal
                | ErrorCode::Other => FAILED,
            };
            (code, hint_for(error))
        }
        Failure::Client(ClientError::TimedOut(_)) => (TIMED_OUT, None),
        Failure::Client(ClientError::NotThisPool { .. }) => (
            NO_CONNECTION,
            Some(
                "if a host was removed, the pool has new keys. Make a new token on a host of the \
                pool (ev token-create), then run ev login here"
                    .into(),
            ),
        ),
        Failure::Client(ClientError::Unreachable(_)) => (
            NO_CONNECTION,
            Some("is evd running there (systemctl status evd)? Another host can be named with --pool".into()),
        ),
        Failure::Client(ClientError::RedirectedInCircles | ClientError::Broken(_)) => (NO_CONNECTION, None),
        Failure::Client(ClientError::Unreadable(_)) => (FAILED, None),
    }
}

/// Tells the user about a failure and turns it into the exit code.
pub fn report(result: Result<(), Failure>) -> ExitCode {
    let Err(failure) = result else { return ExitCode::SUCCESS };
    let (code, hint) = code_and_hint(&failure);
    eprintln!("ev: {}", plain(&failure.to_string()));
    if let Some(hint) = hint {
        eprintln!("    {}", plain(&hint));
    }
    ExitCode::from(code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_that_an_older_host_does_not_know_is_explained() {
        let hint = |message| {
            let error = ApiError::new(ErrorCode::Invalid, message).hint("it must be a number");
            code_and_hint(&error.into()).1.unwrap()
        };
        assert!(hint("there is no field cpu_model in this request").contains("Upgrade all hosts"));
        assert_eq!(hint("the field vcpus is missing"), "it must be a number");
    }
}
