//! Receivers of alerts: listed, set, removed, tried.

use std::time::Duration;

use ev_api::receiver::{MailSecurity, ReceiverSet, ReceiverTested, ReceiverView, Way};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::notify::is_news_for;
use ev_core::pool::{self, Command, PoolState, Receiver, Sealed, Target};
use ev_notify::{Message, check};

use super::{farewell, snmp_readers};
use crate::errors::{internal, refuse};
use crate::ops::Call;
use crate::pool::receivers::{opened, tell};
use crate::pool::secrets::hash;

/// How long a server may take for a test: a person waits for it.
const TEST_TIMEOUT: Duration = Duration::from_secs(30);

pub fn list(call: &Call) -> Result<Vec<ReceiverView>, ApiError> {
    let (state, troubles) = (call.state(), call.member.live.receivers());
    let view = |(name, receiver): (&String, &Receiver)| ReceiverView {
        name: name.clone(),
        way: Some(receiver.to.way.clone().into()),
        least: receiver.to.least.into(),
        waiting: waiting(&state, receiver),
        trouble: troubles.get(name).cloned().flatten(),
    };
    Ok(state.receivers.iter().map(view).collect())
}

fn waiting(state: &PoolState, receiver: &Receiver) -> usize {
    let new = state.events.iter().rev().take_while(|event| event.number > receiver.told);
    new.filter(|event| is_news_for(state, event, &receiver.to)).count()
}

pub async fn set(call: &Call, name: String, request: ReceiverSet) -> Result<Done, ApiError> {
    let needs_secret = match &request.way {
        Way::Mail(mail) if mail.security == MailSecurity::Plain && mail.user.is_some() => {
            return refuse(
                ErrorCode::Invalid,
                "Evenkeel sends no password over a connection that others can read",
                "use TLS (--security start-tls or tls), or leave the user out",
            );
        }
        Way::Mail(mail) => mail.user.is_some(),
        Way::Snmp(snmp) => {
            if let Some(password) = &request.password {
                snmp_readers::check(snmp.user.is_some(), password)?;
            }
            true
        }
        Way::Webhook(_) | Way::Chat(_) => true,
        Way::WatchUrl(_) => false,
    };
    let way: pool::Way = request.way.into();
    let note = check(&way, request.password.as_deref()).map_err(|why| {
        let error = ApiError::new(ErrorCode::Invalid, why);
        if matches!(way, pool::Way::WatchUrl(_)) { error.field("url") } else { error }
    })?;
    let notes: Vec<String> = note.map(str::to_owned).into_iter().collect();
    let old = call.state().receivers.get(&name).cloned();
    let secret = match request.password.filter(|_| needs_secret) {
        Some(password) => Some(reseal(call, &password, old.as_ref().and_then(|old| old.to.secret.as_ref()))?),
        None => known_secret(&call.state(), &name, &way).filter(|_| needs_secret),
    };
    if needs_secret && secret.is_none() {
        let message =
            "the password or secret is missing: Evenkeel does not use the stored one for another server or user";
        return Err(ApiError::new(ErrorCode::Invalid, message)
            .hint("give it again (--password-file, or --secret-file for a webhook)")
            .field("password"));
    }
    let least = request.least.map_or(pool::Severity::Warning, Into::into);
    call.propose(Command::ReceiverSet { name: name.clone(), to: Box::new(Target { way, secret, least }) }).await?;
    if let Some(old) = old {
        farewell::bid(call, &name, old).await;
    }
    Ok(Done::noting(notes))
}

/// Makes a secret unreadable for quorum servers, which have the pool state, too.
pub fn seal(call: &Call, secret: &str) -> Result<Sealed, ApiError> {
    let seal = call.app.papers.seal().map_err(|error| internal("reading the pool's key", &error))?;
    seal.close(secret).ok_or_else(|| internal("sealing a password", &"this machine has no random numbers"))
}

/// Seals a secret, unless `old` has the same text. A secret that is given again then does not count as replaced.
pub fn reseal(call: &Call, secret: &str, old: Option<&Sealed>) -> Result<Sealed, ApiError> {
    let same = old.filter(|old| opened(&call.app, old).is_ok_and(|old| hash(&old) == hash(secret)));
    same.map_or_else(|| seal(call, secret), |old| Ok(old.clone()))
}

/// The secret that the receiver has, if nobody else gets it on the new way.
fn known_secret(state: &PoolState, name: &str, new: &pool::Way) -> Option<Sealed> {
    let old = state.receivers.get(name)?;
    let is_same = match (&old.to.way, new) {
        (pool::Way::Mail(old), pool::Way::Mail(new)) => {
            let server = |mail: &pool::Mail| pool::Mail { to: String::new(), from: String::new(), ..mail.clone() };
            server(old) == server(new)
        }
        (pool::Way::Snmp(old), pool::Way::Snmp(new)) => {
            (&old.host, old.port, &old.user) == (&new.host, new.port, &new.user)
        }
        (pool::Way::Webhook(old), pool::Way::Webhook(new)) => old.url == new.url,
        // Another proxy or authority could read the secret.
        (pool::Way::Chat(old), pool::Way::Chat(new)) => old == new,
        _ => false,
    };
    old.to.secret.clone().filter(|_| is_same)
}

pub async fn remove(call: &Call, name: String) -> Result<Done, ApiError> {
    let old = call.state().receivers.get(&name).cloned();
    call.propose(Command::ReceiverRemove { name: name.clone() }).await?;
    if let Some(old) = old {
        farewell::bid(call, &name, old).await;
    }
    Ok(Done::default())
}

/// Sends a test to one receiver, or to all, and waits for the answers.
pub async fn test(call: &Call, only: Option<String>) -> Result<Vec<ReceiverTested>, ApiError> {
    let state = call.state();
    if let Some(name) = only.as_ref().filter(|name| !state.receivers.contains_key(*name)) {
        return refuse(ErrorCode::NotFound, format!("there is no receiver {name}"), "ev notify-list shows them");
    }
    let (pool, by) = (&call.member.pool_name, state.author_name(&call.by));
    let text = format!("This is a test. {by} asked for it. Alerts of pool {pool} arrive in the same way.");
    let message = Message::trial(pool, &text);
    let chosen = state.receivers.iter().filter(|(name, _)| only.as_ref().is_none_or(|only| only == *name));
    let tests = chosen.map(async |(name, receiver)| {
        let answer = tell(&call.app, &call.member, &receiver.to, &message, TEST_TIMEOUT).await.answer;
        let arrived = answer.is_ok();
        ReceiverTested { name: name.clone(), arrived, answer: answer.unwrap_or_else(|why| why) }
    });
    Ok(futures::future::join_all(tests).await)
}
