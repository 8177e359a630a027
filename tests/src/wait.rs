//! Waiting for what others bring about.

use std::fmt::Display;
use std::time::{Duration, Instant};

/// Between two looks.
const LOOK_INTERVAL: Duration = Duration::from_millis(50);

/// Calls `look` until it succeeds, and returns its result. `limit` is for the reference machine; a slower one gets more time.
///
/// # Panics
/// If `look` still fails at the end of that time. The message has its last error.
#[track_caller]
pub fn eventually<T, E: Display>(what: &str, limit: Duration, mut look: impl FnMut() -> Result<T, E>) -> T {
    let limit = ev_pace::deadline(limit);
    let deadline = Instant::now() + limit;
    loop {
        match look() {
            Ok(found) => return found,
            Err(instead) if Instant::now() >= deadline => {
                panic!("waited {} s in vain for {what}; the last look said: {instead}", limit.as_secs())
            }
            // A look starts a program, which takes much of a slow machine.
            Err(_) => std::thread::sleep(ev_pace::deadline(LOOK_INTERVAL)),
        }
    }
}
