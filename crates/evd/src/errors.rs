//! Errors that users get, made in one call.

use ev_api::{ApiError, ErrorCode};
use ev_core::access::Needs;

/// Refuses with a reason and with what to do.
///
/// # Errors
/// Always.
pub fn refuse<T>(code: ErrorCode, message: impl Into<String>, hint: impl Into<String>) -> Result<T, ApiError> {
    Err(ApiError::new(code, message).hint(hint))
}

/// A fault of this daemon or its machine. It is logged here, since the user can do nothing about it.
pub fn internal(what: &str, error: &dyn std::fmt::Display) -> ApiError {
    tracing::error!(%error, what, "a request failed");
    ApiError::new(ErrorCode::Internal, format!("{what}: {error}")).hint("see the log of evd on that host")
}

/// Says what somebody needs who may not do something.
pub fn lacking(needs: Needs) -> ApiError {
    let (code, message, hint) = match needs {
        Needs::SignIn => (ErrorCode::Unauthorized, "this needs a token".to_owned(), "make one with ev token-create"),
        Needs::Password => {
            let message = "this needs your password again, because you gave it some time ago".to_owned();
            (ErrorCode::Unauthorized, message, "run ev login again")
        }
        Needs::OwnConsole => {
            let message = "this can't be done through the console of another pool, whose hosts could keep your session";
            let hint = "open the console of this pool itself. Its administrators can allow most changes through the other one: ev \
                        pool-set --trust-console-of NAME";
            (ErrorCode::Forbidden, message.to_owned(), hint)
        }
        Needs::SecondFactor => (
            ErrorCode::SecondFactorNeeded,
            "your role requires a second factor, and you have none".to_owned(),
            "set it up with ev second-factor-on",
        ),
        Needs::Role(role) => (
            ErrorCode::Forbidden,
            format!("this needs the role {role}, which you or your token do not have here"),
            "an administrator can give it to you (ev user-set), or make a token that has it (ev token-create)",
        ),
        Needs::Root => {
            let message =
                "a token is not enough for this: only root or a user who is an administrator can do it".to_owned();
            let hint = "sign in as an administrator (ev login --user), or run ev as root on a host of the pool";
            (ErrorCode::Forbidden, message, hint)
        }
        Needs::RootHere => {
            let message = "only root on the host itself can do this".to_owned();
            (ErrorCode::Forbidden, message, "run ev as root on that host")
        }
        Needs::StandbySite => {
            let message = "this is not the token of a standby site".to_owned();
            (ErrorCode::Forbidden, message, "make one with ev standby-token")
        }
        Needs::Host => {
            let message = "only hosts of the pool can send this request".to_owned();
            (ErrorCode::Forbidden, message, "GET /v1/openapi.json describes the requests for others")
        }
    };
    ApiError::new(code, message).hint(hint)
}
