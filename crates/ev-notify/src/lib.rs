//! Tells people and other systems outside of the pool what happens in it. When somebody is told is decided by `ev_core::notify`; here messages are
//! written and delivered.

mod causes;
mod chat;
mod entries;
mod http;
mod journal;
mod mail;
mod message;
mod oauth;
mod present;
mod snmp;
mod watch_url;
mod webhook;

use std::time::Duration;

use ev_core::notify::Retry;
use ev_core::pool::Way;
pub use ev_snmp::Engine;
pub use journal::{is_journal_wanted, write_audit_to_journal, write_to_journal};
pub use message::Message;
pub use present::Guest;
pub use watch_url::check as check_watch_url;
pub use webhook::check as check_webhook;

/// How long a server may take for a message that nobody waits for. Many look for viruses before they accept one, and one that is given up too early
/// arrives twice.
pub const PATIENCE: Duration = Duration::from_secs(600);

/// What came of a message.
#[derive(Debug, PartialEq, Eq)]
pub struct Delivered {
    /// Number of the last event that arrived. A part of the message can have arrived before the rest failed.
    pub up_to: Option<u64>,
    /// What the other side answered, or why the message did not arrive: in a sentence for the person who set the receiver up.
    pub answer: Result<String, String>,
    /// What the other side has said about another attempt.
    pub retry: Retry,
}

/// Why a message did not arrive.
struct Failure {
    why: String,
    retry: Retry,
}

impl From<String> for Failure {
    fn from(why: String) -> Self {
        Self { why, retry: Retry::Usual }
    }
}

/// The password and the identity that a delivery needs.
pub struct Means {
    pub secret: Option<String>,
    /// For SNMP, or why there is none.
    pub engine: Result<Engine, String>,
}

/// Checks a receiver before it is stored, and contacts nobody. Returns a note for the person who sets it up, if there is anything to know.
///
/// # Errors
/// Why it can't be used, and what to do.
pub fn check(way: &Way, secret: Option<&str>) -> Result<Option<&'static str>, String> {
    match way {
        Way::Mail(mail) => oauth::check(mail).map(|()| None),
        Way::Snmp(_) => Ok(None),
        Way::Webhook(hook) => webhook::check(hook, secret),
        Way::Chat(to) => secret.map_or(Ok(None), |secret| chat::check(to, secret)),
        Way::WatchUrl(watch) => watch_url::check(watch).map(|()| None),
    }
}

/// Delivers a message. A watch URL is only called.
pub async fn deliver(way: &Way, means: Means, message: &Message, patience: Duration) -> Delivered {
    let mut up_to = None;
    let delivery = async {
        match way {
            Way::Mail(mail) => mail::send(mail, means.secret, message).await,
            Way::Snmp(snmp) => Ok(snmp::send(snmp, means, message, &mut up_to).await?),
            Way::Webhook(hook) => webhook::send(hook, means, message, &mut up_to).await,
            Way::Chat(to) => chat::send(to, &means.secret.unwrap_or_default(), message, &mut up_to).await,
            Way::WatchUrl(watch) => watch_url::call(watch).await,
        }
    };
    let answer = tokio::time::timeout(patience, delivery).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {} s", patience.as_secs()).into()));
    if answer.is_ok() {
        up_to = message.events.last().map(|event| event.number);
    }
    let retry = answer.as_ref().err().map_or(Retry::Usual, |failure| failure.retry);
    Delivered { up_to, answer: answer.map_err(|failure| failure.why), retry }
}
