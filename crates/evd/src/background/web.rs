//! Renews the certificates that browsers get, and the pool's web authority, when names, keys or the time ask for it.

use std::sync::Arc;
use std::time::Duration;

use ev_core::pool::{Author, Web};

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::pool::member::Member;
use crate::pool::web;

/// This host's certificate lasts for a year, and is renewed this often.
const CERTIFICATE_INTERVAL: Duration = Duration::from_secs(30 * 24 * 3600);
/// How often it is looked whether something ends.
const LOOK_INTERVAL: Duration = Duration::from_secs(3600);
/// Before something is tried again that has failed.
const PAUSE: Duration = Duration::from_secs(5);

/// Runs until the task is ended.
pub async fn follow(app: Arc<App>, member: Arc<Member>) {
    let mut states = member.states();
    let mut shown: Option<(Web, u64)> = None;
    let mut trouble = String::new();
    loop {
        let state = Arc::clone(&states.borrow_and_update());
        let is_shown = shown.as_ref().is_some_and(|(web, at)| *web == state.web && is_fresh(*at, unix_ms_now()));
        let made = if is_shown { Ok(()) } else { show(&app, &member, &state) };
        let due = web::due(&state, unix_ms_now()).filter(|_| member.is_master());
        let renewed = match due {
            Some(key) => web::renew_authority(&app, &member, Author::Pool, key).await.map_err(|error| error.message),
            None => Ok(()),
        };
        if made.is_ok() && !is_shown {
            shown = Some((state.web.clone(), unix_ms_now()));
        }
        if let Err(why) = made.and(renewed) {
            if why != trouble {
                tracing::warn!("browsers get an older certificate from this host, or none: {why}");
                trouble = why;
            }
            tokio::time::sleep(PAUSE).await;
            continue;
        }
        trouble.clear();
        tokio::select! {
            changed = states.changed() => if changed.is_err() { return },
            () = tokio::time::sleep(LOOK_INTERVAL) => {}
        }
    }
}

/// The dates of a certificate come from the clock. So it is made again when the clock was set, in either direction.
fn is_fresh(made_unix_ms: u64, unix_ms: u64) -> bool {
    unix_ms.checked_sub(made_unix_ms).is_some_and(|age_ms| Duration::from_millis(age_ms) < CERTIFICATE_INTERVAL)
}

fn show(app: &App, member: &Member, state: &ev_core::pool::PoolState) -> Result<(), String> {
    let (certificates, trouble) = web::certificates(app, member, state)?;
    member.identity.browsers().set(certificates);
    // It is tried again: the host may get the keys that it lacks.
    trouble.map_or(Ok(()), Err)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_that_was_made_by_a_wrong_clock_is_made_again() {
        let (now, day) = (1_798_000_000_000, 86_400_000);
        assert_eq!([now - day, now - 400 * day, now + 2 * day].map(|made| is_fresh(made, now)), [true, false, false]);
    }
}
