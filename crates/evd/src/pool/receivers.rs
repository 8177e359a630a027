//! Hands messages to receivers of alerts, with the secrets that only hosts can read.

use std::time::Duration;

use ev_core::notify::Retry;
use ev_core::pool::{Sealed, Target};
use ev_notify::{Delivered, Means, Message, deliver};

use super::member::Member;
use crate::app::App;

/// Delivers a message.
pub async fn tell(app: &App, member: &Member, to: &Target, message: &Message, patience: Duration) -> Delivered {
    let means = to.secret.as_ref().map(|secret| opened(app, secret)).transpose();
    match means {
        Ok(secret) => deliver(&to.way, Means { secret, engine: member.snmp_engine() }, message, patience).await,
        Err(why) => Delivered { up_to: None, answer: Err(why), retry: Retry::Usual },
    }
}

/// Opens a secret of the pool state.
///
/// # Errors
/// It can't be read: what to do.
pub fn opened(app: &App, secret: &Sealed) -> Result<String, String> {
    let opened = app.papers.seal().ok().and_then(|seal| seal.open(secret));
    opened.ok_or_else(|| "its password can't be read on this host: give it again".to_owned())
}
