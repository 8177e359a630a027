//! `job-*`, and the wait for a job that a command has begun.

use std::time::{Duration, Instant};

use ev_api::client::{Client, ClientError};
use ev_api::job::{JobState, JobView};
use ev_api::routes::{CancelJob, ListJobs, ShowJob};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};

use super::host::print_notes;
use crate::args::{Format, Wait};
use crate::exit::Failure;
use crate::output::{self, or_dash, table, word};
use crate::progress;

/// Between two looks.
const INTERVAL: Duration = Duration::from_millis(200);

pub async fn list(client: &Client, format: Format) -> Result<(), Failure> {
    let jobs = client.ask(ListJobs {}).await?;
    output::show(format, &jobs, |jobs| {
        if jobs.is_empty() {
            return "There were no jobs in the last seven days.".to_owned();
        }
        table(
            ["JOB", "OBJECT", "WHAT", "STATE", "BEGUN", "BY", "HOW FAR"],
            jobs.iter().map(|job| {
                [
                    job.number.to_string(),
                    job.object.clone(),
                    job.what.clone(),
                    word(&job.state),
                    output::time(job.begun),
                    or_dash(job.by.as_deref()),
                    how_far(job),
                ]
            }),
        )
    })
}

pub fn how_far(job: &JobView) -> String {
    let Some(progress) = job.progress else { return job.message.clone() };
    let (done, total) = (output::bytes(progress.done_bytes), output::bytes(progress.total_bytes));
    let left = progress.left_s.map_or_else(String::new, |left| format!(", {left} s left"));
    format!("{}: {done} of {total}{left}", job.message)
}

pub async fn show(client: &Client, format: Format, number: u64, wait: Wait) -> Result<(), Failure> {
    let job = if wait.wait {
        over(client, number, wait, format).await?
    } else {
        client.ask(ShowJob { job: number.to_string() }).await?
    };
    output::show(format, &job, |job| format!("{}: {}\n{}: {}", job.object, job.what, word(&job.state), how_far(job)))?;
    outcome(&job)
}

/// The command succeeds however the job ends, because the job is over then.
pub async fn cancel(client: &Client, format: Format, number: u64, wait: Wait) -> Result<(), Failure> {
    client.ask(CancelJob { job: number.to_string() }).await?;
    if wait.wait {
        let job = over(client, number, wait, format).await?;
        eprintln!("{}: {}", job.object, job.message);
    } else {
        eprintln!("Job {number} stops at its next safe point. To wait for its end: ev job-show {number} --wait");
    }
    Ok(())
}

/// Prints the notes that the pool sent with its answer. With `--wait`, also waits until the job is over that the command has begun.
pub async fn follow(client: &Client, format: Format, done: &Done, wait: Wait) -> Result<(), Failure> {
    print_notes(done);
    match done.job {
        None => Ok(()),
        Some(job) if !wait.wait => {
            eprintln!("Under way as job {job}. To wait for its end: ev job-show {job} --wait");
            Ok(())
        }
        Some(job) => {
            let job = over(client, job, wait, format).await?;
            outcome(&job)?;
            eprintln!("{}: {}", job.object, job.message);
            Ok(())
        }
    }
}

/// # Errors
/// The job has failed.
pub fn outcome(job: &JobView) -> Result<(), Failure> {
    match job.state {
        JobState::UnderWay | JobState::Done => Ok(()),
        JobState::Failed => Err(Failure::local(format!("{}: {}", job.object, job.message))),
    }
}

/// The job when it is over. A pool without a master is waited out. Whoever stops waiting leaves the job as it is.
pub async fn over(client: &Client, number: u64, wait: Wait, format: Format) -> Result<JobView, Failure> {
    let bar = progress::bytes(format, 0, &format!("job {number}"));
    let show = |job: JobView| {
        let progress = job.progress.map_or((0, 0), |progress| (progress.done_bytes, progress.total_bytes));
        bar.set_length(progress.1);
        bar.set_position(progress.0);
        bar.set_message(job.message);
    };
    let job = watch(client, number, wait, show).await?;
    bar.finish_and_clear();
    Ok(job)
}

/// The same, with the caller's own display of the progress.
pub async fn watch(
    client: &Client,
    number: u64,
    wait: Wait,
    mut show: impl FnMut(JobView),
) -> Result<JobView, Failure> {
    let (start, mut was_seen) = (Instant::now(), false);
    loop {
        match client.ask(ShowJob { job: number.to_string() }).await {
            Ok(job) if job.state != JobState::UnderWay => return Ok(job),
            Ok(job) => {
                was_seen = true;
                show(job);
            }
            Err(ClientError::Api(ApiError { error: ErrorCode::NoMaster | ErrorCode::NotMaster, .. }))
            | Err(ClientError::Unreachable(_) | ClientError::Broken(_) | ClientError::RedirectedInCircles) => {}
            // The host that was asked restarts.
            Err(
                ClientError::TimedOut(_)
                | ClientError::Api(ApiError { error: ErrorCode::Uninitialised | ErrorCode::Unreachable, .. }),
            ) if was_seen => {}
            Err(error) => return Err(error.into()),
        }
        if start.elapsed() >= Duration::from_secs(wait.timeout) {
            let hint = format!("ev job-list shows what the job waits for. To wait again: ev job-show {number} --wait");
            return Err(Failure::TimedOut {
                what: format!("job {number}, which continues"),
                seconds: wait.timeout,
                hint,
            });
        }
        tokio::time::sleep(INTERVAL).await;
    }
}
