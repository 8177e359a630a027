//! Calls watch URLs by HTTP GET. A service outside of the site notices when the calls stop.

use std::time::Duration;

use ev_core::pool::WatchUrl;

use crate::Failure;
use crate::http::Place;

/// The service must answer within this time. It is short enough that the next call is not late.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);

/// Checks a watch URL before it is used.
///
/// # Errors
/// Why it can't be used, and what to do.
pub fn check(watch: &WatchUrl) -> Result<(), String> {
    Place::of(&watch.url)?.through(watch.proxy.as_deref()).map(drop)
}

/// Calls the URL once.
pub async fn call(watch: &WatchUrl) -> Result<String, Failure> {
    let place = Place::of(&watch.url)?.through(watch.proxy.as_deref())?;
    let answer = tokio::time::timeout(ANSWER_TIMEOUT, place.get(watch.authority.as_deref())).await;
    let answer = answer.unwrap_or_else(|_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs())))?;
    let said = answer.said();
    if answer.status.is_success() {
        return Ok(said);
    }
    let unknown = || "Does the service still know this URL? If not, give the new one (notify-add)".to_owned();
    let why = format!("the service answered {said}. {}", answer.advice_on_redirect().unwrap_or_else(unknown));
    Err(Failure { why, retry: answer.retry() })
}
