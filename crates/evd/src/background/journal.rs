//! Writes each event of the pool once into this host's journal.
//!
//! Every host does so: after the loss of a host, the journal of any other one has the whole story. While journald is away, events wait in the pool
//! state.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use ev_api::event::EventView;
use ev_core::ids::PoolId;
use ev_core::pool::PoolState;
use ev_notify::{is_journal_wanted, write_to_journal};
use ev_storage::durable;
use tokio::sync::oneshot;

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::ops::view;
use crate::pool::member::Member;

/// Most events that are written before their number is kept.
const BATCH_MAX: usize = 200;
/// Least time between two batches.
const PAUSE: Duration = Duration::from_secs(1);
/// Pause after a failure.
const AGAIN_AFTER: Duration = Duration::from_secs(10);
/// A host that has written nothing yet leaves out events that are older than this.
const FIRST_MS: u64 = 60_000;

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    if !is_journal_wanted() {
        return;
    }
    let (file, mut states) = (app.config.state_dir.join("journal"), member.states());
    let mut next = match read(&file, member.pool) {
        Some(next) => next,
        None => first(&member).await,
    };
    loop {
        // In this order: the state is not older than that.
        let is_up_to_date = member.node.is_up_to_date();
        let state = Arc::clone(&states.borrow_and_update());
        // After a person has let an older state of the pool continue, it counts from there.
        if next > end(&state) && is_up_to_date {
            next = end(&state);
        }
        let events = from(&state, next);
        if events.is_empty() {
            if states.changed().await.is_err() {
                return;
            }
            continue;
        }
        let batch = Batch { pool: member.pool, name: member.pool_name.clone(), next, events, file: file.clone() };
        let failure;
        (next, failure) = batch.write_apart().await;
        if let Some(why) = &failure {
            tracing::debug!(why, "events wait for the journal");
        }
        tokio::time::sleep(if failure.is_some() { AGAIN_AFTER } else { PAUSE }).await;
    }
}

/// The file has the pool, and the number of the next event to write. `None`: this host has written nothing of this pool.
fn read(file: &Path, pool: PoolId) -> Option<u64> {
    let text = std::fs::read_to_string(file).ok()?;
    let (of, number) = text.trim().split_once(' ')?;
    (of == pool.to_string()).then(|| number.parse().ok())?
}

/// The number that the next event of the pool gets.
fn end(state: &PoolState) -> u64 {
    state.events.back().map_or(0, |event| event.number + 1)
}

/// Where a host begins. The state of a pool that it joins has old events, too.
async fn first(member: &Member) -> u64 {
    let since = unix_ms_now().saturating_sub(FIRST_MS);
    while !member.node.is_up_to_date() {
        tokio::time::sleep(PAUSE).await;
    }
    let state = member.state();
    state.events.iter().find(|event| event.unix_ms >= since).map_or(end(&state), |event| event.number)
}

/// The next events to write.
fn from(state: &PoolState, next: u64) -> Vec<EventView> {
    let count = state.events.iter().rev().take_while(|event| event.number >= next).count();
    let new = state.events.iter().skip(state.events.len() - count);
    new.take(BATCH_MAX).map(|event| view::event(state, event)).collect()
}

struct Batch {
    pool: PoolId,
    /// Of the pool.
    name: String,
    /// Number of the first of these events, or of one that the pool state has no more.
    next: u64,
    events: Vec<EventView>,
    file: PathBuf,
}

impl Batch {
    /// Returns the number of the next event to write, and the reason if writing has failed. This has a thread of its own, because journald and the
    /// disk can hang, and the daemon must be able to end all the same.
    async fn write_apart(self) -> (u64, Option<String>) {
        let (done, end) = oneshot::channel();
        let next = self.next;
        let work = move || {
            let _ = done.send(self.write());
        };
        match std::thread::Builder::new().name("journal".to_owned()).spawn(work) {
            Ok(_) => end.await.unwrap_or((next, Some("it was not finished".to_owned()))),
            Err(error) => (next, Some(error.to_string())),
        }
    }

    fn write(self) -> (u64, Option<String>) {
        let (mut next, mut failure) = (self.next, None);
        for event in &self.events {
            match write_to_journal(&self.name, event) {
                Ok(()) => next = event.number + 1,
                Err(why) => {
                    failure = Some(why);
                    break;
                }
            }
        }
        // A host that has written nothing yet must remember where it begins.
        if next > self.next || read(&self.file, self.pool).is_none() {
            // If this fails, some events are in the journal twice after a restart.
            let _ = durable::replace(&self.file, format!("{} {next}\n", self.pool).as_bytes());
        }
        (next, failure)
    }
}
