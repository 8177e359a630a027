//! Removes the files of restores that are over.

use std::sync::Arc;
use std::time::Duration;

use ev_core::pool::{Job, PoolState};
use uuid::Uuid;

use crate::app::App;
use crate::host::clock::unix_ms_now;
use crate::ops::backups::FILES_KEPT_MS;
use crate::pool::member::Member;

const INTERVAL: Duration = Duration::from_secs(5);

pub async fn sweep(app: Arc<App>, member: Arc<Member>) {
    loop {
        tokio::time::sleep(INTERVAL).await;
        let (app, state) = (Arc::clone(&app), member.state());
        let _ = tokio::task::spawn_blocking(move || app.backups.sweep(|scope| is_needed(&state, scope))).await;
    }
}

fn is_needed(state: &PoolState, scope: Uuid) -> bool {
    // Other scopes are random, and belong to no job.
    let (0, number) = scope.as_u64_pair() else { return false };
    let needs = |job: &Job| {
        job.end.as_ref().is_none_or(|end| end.is_done && unix_ms_now().abs_diff(end.unix_ms) < FILES_KEPT_MS)
    };
    // This host may not know the job yet.
    number >= state.next_job || state.jobs.get(&number).is_some_and(needs)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_job_keeps_its_folder_without_a_task() {
        assert!(is_needed(&PoolState::default(), Uuid::from_u64_pair(0, 7)));
        assert!(!is_needed(&PoolState::default(), Uuid::new_v4()));
    }
}
