//! On the pool master: does its part of the jobs, and notes how they ended.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use ev_api::ErrorCode;
use ev_core::jobs::Look;
use ev_core::pool::{Author, Command, Job};
use ev_failpoint::{Step, takes};
use tokio::task::JoinSet;

use crate::app::App;
use crate::ops::Call;
use crate::ops::jobs::{carry_out, how_far};
use crate::pool::member::Member;

/// How often it is looked whether a job is over.
const INTERVAL: Duration = Duration::from_millis(200);

/// Runs until the task is ended.
pub async fn run(app: Arc<App>, member: Arc<Member>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    // Jobs that this master works at, or has done its part of.
    let (mut begun, mut work) = (BTreeSet::new(), JoinSet::new());
    loop {
        ticks.tick().await;
        while work.try_join_next().is_some() {}
        // Right after its election a host may still see jobs as open that are over.
        if !member.is_master() || !member.node.is_up_to_date() {
            begun.clear();
            work.abort_all();
            continue;
        }
        let state = member.state();
        begun.retain(|number| state.jobs.get(number).is_some_and(|job| job.end.is_none()));
        for (number, job) in state.open_jobs() {
            if takes(Step::JobFails) {
                note(&member, number, false, format!("a test has ended job {number}")).await;
                continue;
            }
            if !job.is_begun && begun.insert(number) {
                work.spawn(do_part(Arc::clone(&app), Arc::clone(&member), number, job.clone()));
            }
            let (is_done, text) = match how_far(&member, &state, job) {
                Look::UnderWay(_) => continue,
                Look::Done(text) => (true, text),
                Look::Failed(text) => (false, text),
            };
            note(&member, number, is_done, text).await;
        }
    }
}

/// As the one who asked for it.
async fn do_part(app: Arc<App>, member: Arc<Member>, number: u64, job: Job) {
    let call = Call::of_master(app, Arc::clone(&member), job.by.clone().unwrap_or(Author::Pool));
    let (is_done, text) = match carry_out(&call, job.vm, &job.kind, number).await {
        Ok(None) => return,
        Ok(Some(text)) => (true, text),
        Err(error) => match how_far(&member, &member.state(), &job) {
            // The state says what has become of the missing object. `run` would note the same text.
            Look::Failed(text) if error.error == ErrorCode::NotFound => (false, text),
            Look::Failed(_) | Look::UnderWay(_) | Look::Done(_) => {
                let hint = error.hint.map_or_else(String::new, |hint| format!("; {hint}"));
                (false, format!("{}{hint}", error.message))
            }
        },
    };
    let is_open = || member.state().jobs.get(&number).is_some_and(|job| job.end.is_none());
    loop {
        // A host that has lost its role calls that a failure. The next pool master does this part again.
        if member.is_master() {
            // At least once: a revert is over already, and only gets its text here.
            note(&member, number, is_done, text.clone()).await;
            if !is_open() {
                return;
            }
        }
        tokio::time::sleep(INTERVAL).await;
    }
}

async fn note(member: &Member, number: u64, is_done: bool, text: String) {
    if let Err(error) = member.propose(Command::JobOver { number, is_done, text }).await {
        tracing::debug!(%error, number, "it is not noted yet that a job is over");
    }
}
