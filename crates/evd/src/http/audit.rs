//! Which requests leave a record in the audit trail: changes, opened consoles, and what was refused. Looking leaves none.

use std::net::IpAddr;

use ev_api::route::{Row, Verb};
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Caller};

use super::Door;
use super::auth::Known;
use crate::app::App;
use crate::ops::access::audit;

/// Who asked, as people know him, and from where.
#[derive(Clone)]
pub struct Who {
    by: String,
    from: Option<IpAddr>,
}

impl Who {
    pub fn of(app: &App, known: &Known) -> Self {
        let state = app.member().map(|member| member.state());
        let by = match (&known.caller, state) {
            (Caller::Stranger, _) => String::new(),
            (_, Ok(state)) => state.author_name(&known.by),
            (_, Err(_)) => "root".to_owned(),
        };
        Self { by: audit::with_console(by, known.through.as_deref()), from: known.from }
    }

    pub fn stranger(door: Door) -> Self {
        Self { by: String::new(), from: if let Door::Remote(from) = door { Some(from) } else { None } }
    }
}

/// Notes what came of a request about the object of this name.
pub fn note(app: &App, row: &Row, object: &str, who: &Who, outcome: Result<(), &ApiError>) {
    let is_refusal = |code| {
        use ErrorCode::{CodeNeeded, Forbidden, SecondFactorNeeded, Unauthorized};
        matches!(code, Unauthorized | CodeNeeded | Forbidden | SecondFactorNeeded)
    };
    let refused = outcome.is_err_and(|error| is_refusal(error.error));
    let is_change = match row.action {
        Action::See | Action::ServeHost | Action::ServeStandbySite => false,
        // Those who sign in have no name yet. `ops::sign_in` notes them.
        Action::Open => return,
        Action::Operate | Action::Administer | Action::GrantAccess | Action::OwnSignIn | Action::ChangeMembership => {
            true
        }
    };
    // A question that changes nothing can need a high role.
    let looks = matches!(row.verb, Verb::Get | Verb::Follow);
    if !refused && (!is_change || looks) {
        return;
    }
    audit::note(app, (&who.by, who.from), (row.name, object), refused, outcome);
}
