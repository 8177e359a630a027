//! Takes the pool's new shared keys into use when the pool state names them.

use std::sync::Arc;
use std::time::Duration;

use crate::app::App;
use crate::pool::keys;
use crate::pool::member::Member;

/// Between two attempts to get them.
const PAUSE: Duration = Duration::from_secs(5);
/// For so long the pool master leaves it to the command that has removed a host. Also the pause between two attempts.
const RENEWAL_PAUSE: Duration = Duration::from_secs(30);

/// Renews the keys when a host has left that knows them, and the command that removed it did not get so far. Runs until the task is ended.
pub async fn renew(app: Arc<App>, member: Arc<Member>) {
    let mut states = member.states();
    while states.wait_for(|state| state.shared_keys.known_outside).await.is_ok() {
        tokio::time::sleep(RENEWAL_PAUSE).await;
        if !member.is_master() || !member.state().shared_keys.known_outside {
            continue;
        }
        let renewed = keys::renew_if_known_outside(&app, &member).await;
        let trouble = renewed.err().map(|error| {
            let hint = error.hint.unwrap_or_default();
            format!("a host was removed, and the keys that it knows are still in use: {}. {hint}", error.message)
        });
        member.set_keys_trouble(trouble);
    }
}

/// Runs until the task is ended.
pub async fn follow(app: Arc<App>, member: Arc<Member>) {
    let mut states = member.states();
    loop {
        let own = member.keys().shared.renewals.generation;
        if states.wait_for(|state| state.shared_keys.generation > own).await.is_err() {
            return;
        }
        match keys::catch_up(&app, &member).await {
            Ok(()) => {
                member.set_keys_trouble(None);
                let taken = member.keys().shared.renewals.generation;
                tokio::select! {
                    () = keys::forget_old_heartbeats(&app, &member) => {}
                    _ = states.wait_for(|state| state.shared_keys.generation > taken) => {}
                }
            }
            Err(why) => {
                tracing::warn!("{why}");
                member.set_keys_trouble(Some(why));
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}
