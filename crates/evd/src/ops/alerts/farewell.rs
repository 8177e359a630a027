//! Sends a last message to a receiver that a token has removed or changed. A thief would silence the receivers first.

use std::sync::Arc;
use std::time::Duration;

use ev_core::notify::concerns;
use ev_core::pool::{Command, EventKind, Receiver, Way};
use ev_notify::Message;

use crate::ops::{Call, guard};
use crate::pool::receivers::tell;

/// The message is given up after this number of attempts.
const ATTEMPTS_MAX: u32 = 10;
/// The longest time of one attempt, and the pause after it.
const ATTEMPT_TIME: Duration = Duration::from_secs(30);

/// `old` is the receiver as it was before the caller's change. It also gets the events that it was still waiting for.
pub async fn bid(call: &Call, name: &str, old: Receiver) {
    let state = call.state();
    let is_reached = |new: &Receiver| new.to.leads_where(&old.to) && new.to.least <= old.to.least;
    if guard::is_proved(call) || state.receivers.get(name).is_some_and(is_reached) {
        return;
    }
    let kind = EventKind::ReceiverCutOff { name: name.to_owned() };
    if let Err(error) = call.unfinished().propose(Command::event(call.member.pool_name.clone(), kind.clone())).await {
        tracing::warn!(receiver = name, %error, "could not record that a receiver was cut off");
    }
    let state = call.state();
    let news = state.events.iter().filter(|event| event.number > old.told);
    let news: Vec<_> =
        news.filter(|event| event.kind.as_ref() == Some(&kind) || concerns(event, &old.to)).cloned().collect();
    // The service behind a watch URL notices that the calls have stopped.
    if news.is_empty() || matches!(old.to.way, Way::WatchUrl(_)) {
        return;
    }
    let message = Message::of(&call.member.pool_name, news).with_authors(|author| state.author_name(author));
    let (app, member, name) = (Arc::clone(&call.app), Arc::clone(&call.member), name.to_owned());
    tokio::spawn(async move {
        for _ in 0..ATTEMPTS_MAX {
            let Err(why) = tell(&app, &member, &old.to, &message, ATTEMPT_TIME).await.answer else { return };
            tracing::warn!(receiver = name, why, "the last message to a former receiver did not arrive");
            tokio::time::sleep(ATTEMPT_TIME).await;
        }
    });
}
