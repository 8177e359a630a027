//! Keeps the reports of drills on all hosts. A report is two files, JSON and HTML, each named by its SHA-256.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::time::Duration;
use std::{fs, io};

use ev_api::drill::{DrillPage, DrillReport, DrillView};
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Object, may};
use ev_core::drill::{DrillResult, Findings, read_summary};
use ev_core::ids::VmId;
use ev_core::pool::{Command, DRILLS_MAX, DrillChange, DrillRecord, PoolState, Way};
use ev_notify::Message;
use ev_storage::durable;
use ring::digest::{SHA256, digest};
use tokio::task::spawn_blocking;

use super::backup::Evidence;
use super::view;
use crate::between_hosts::ShowDrillFileHere;
use crate::errors::{internal, refuse};
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::ops::access::audit;
use crate::pool::receivers::tell;
use crate::remote;

/// A mail server or host that takes longer is passed over.
const ANSWER_MAX: Duration = Duration::from_secs(30);

fn sha256(text: &str) -> String {
    digest(&SHA256, text.as_bytes()).as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}

fn folder(call: &Call) -> PathBuf {
    call.app.config.state_dir.join("drills")
}

fn is_listed(state: &PoolState, hash: &str) -> bool {
    state.drills.records.values().any(|record| record.page_sha256 == hash || record.json_sha256 == hash)
}

/// Returns the file's hash.
async fn store(call: &Call, text: String) -> Result<String, ApiError> {
    let folder = folder(call);
    let write = move || -> io::Result<String> {
        let hash = sha256(&text);
        fs::create_dir_all(&folder)?;
        durable::replace(&folder.join(&hash), text.as_bytes())?;
        Ok(hash)
    };
    let stored = spawn_blocking(write).await.unwrap_or_else(|error| Err(error.into()));
    stored.map_err(|error| internal("storing the report of a drill", &error))
}

/// `None`: this host lacks the file, or its copy was changed.
pub async fn file_here(call: &Call, hash: String) -> Option<String> {
    let path = is_listed(&call.state(), &hash).then(|| folder(call).join(&hash))?;
    spawn_blocking(move || fs::read_to_string(path).ok().filter(|text| sha256(text) == hash)).await.ok()?
}

async fn file(call: &Call, hash: &str) -> Result<String, ApiError> {
    if let Some(text) = file_here(call, hash.to_owned()).await {
        return Ok(text);
    }
    for host in call.state().hosts().filter(|host| host.id != call.member.host && call.member.is_online(host.id)) {
        let asked = remote::ask(&call.member, host, ShowDrillFileHere { hash: hash.to_owned() });
        if let Ok(Ok(Some(text))) = tokio::time::timeout(ANSWER_MAX, asked).await
            && sha256(&text) == hash
        {
            return Ok(text);
        }
    }
    refuse(
        ErrorCode::NotFound,
        "no running host has an intact copy of this report",
        "ev host-list shows which hosts are down",
    )
}

fn note_hash(call: &Call, number: u64, hash: &str) {
    let object = format!("drill {number} sha256={hash}");
    audit::note(&call.app, ("the pool", None), ("DrillReport", &object), false, Ok(()));
}

/// Stores the report, ends the job, and sends the text by mail. Other receivers get the event of the job's end.
pub(super) async fn publish(
    call: &Call,
    job: u64,
    findings: Findings,
    evidence: BTreeMap<VmId, Evidence>,
) -> Result<(), ApiError> {
    let (state, unix_ms) = (call.state(), unix_ms_now());
    let ((passed, summary), verdicts) = (findings.summary(), findings.verdicts());
    let report = view::write(call, (job, unix_ms), &findings, evidence);
    let json = serde_json::to_string(&report).map_err(|error| internal("encoding the report of a drill", &error))?;
    let (json_sha256, page_sha256) = (store(call, json).await?, store(call, report.page()).await?);
    note_hash(call, job, &page_sha256);
    let text = format!("{}\n\nThe page: ev drill-show {job} --page FILE\nIts SHA-256: {page_sha256}", report.text());
    let message =
        Message { subject: format!("[{}] drill {job} {summary}", report.pool), ..Message::trial(&report.pool, &text) };
    let record = Box::new(DrillRecord { unix_ms, passed, summary, page_sha256, json_sha256 });
    call.propose(Command::Drill { change: DrillChange::End { job, record, verdicts } }).await?;
    for (name, receiver) in &state.receivers {
        if matches!(receiver.to.way, Way::Mail(_))
            && let Err(why) = tell(&call.app, &call.member, &receiver.to, &message, ANSWER_MAX).await.answer
        {
            tracing::warn!(receiver = %name, %why, "could not send the report of a drill");
        }
    }
    Ok(())
}

/// Fetches the reports that this host lacks, and removes those that the pool has dropped.
pub async fn catch_up(call: &Call) {
    let state = call.state();
    if state.drills.records.is_empty() {
        return;
    }
    let path = folder(call);
    let list = move || -> Vec<String> {
        fs::read_dir(path)
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|file| file.file_name().into_string().ok())
            .collect()
    };
    let Ok(names) = spawn_blocking(list).await else { return };
    for (number, record) in &state.drills.records {
        for hash in [&record.json_sha256, &record.page_sha256] {
            if !names.contains(hash)
                && let Ok(text) = file(call, hash).await
                && store(call, text).await.is_ok_and(|stored| stored == record.page_sha256)
            {
                note_hash(call, *number, hash);
            }
        }
    }
    // A drill stores its files before the pool lists them.
    let state = call.state();
    if state.drills.records.len() == DRILLS_MAX && state.running_drill().is_none() && call.member.node.is_up_to_date() {
        for name in names {
            if !is_listed(&state, &name) {
                let _ = tokio::fs::remove_file(folder(call).join(name)).await;
            }
        }
    }
}

pub fn list(call: &Call) -> Vec<DrillView> {
    let view = |(number, record): (u64, DrillRecord)| {
        let (result, summary) = read_summary(&record.summary);
        let (ended, passed) = (timestamp(record.unix_ms), result == DrillResult::Passed);
        DrillView { number, ended, passed, result: result.into(), summary, sha256: record.page_sha256 }
    };
    call.state().drills.records.clone().into_iter().map(view).collect()
}

fn record(call: &Call, number: &str) -> Result<DrillRecord, ApiError> {
    let known = number.parse::<u64>().ok().and_then(|number| call.state().drills.records.get(&number).cloned());
    known.ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no report of a drill {number}"))
            .hint("ev drill-list shows them")
    })
}

fn may_see_evidence(call: &Call) -> bool {
    may(&call.caller, Action::Administer, Object::Pool).is_ok()
}

pub async fn show(call: &Call, number: &str) -> Result<DrillReport, ApiError> {
    let json = file(call, &record(call, number)?.json_sha256).await?;
    let stored: DrillReport =
        serde_json::from_str(&json).map_err(|error| internal("reading the report of a drill", &error))?;
    // Reports of earlier releases have no result, and say "passed" although a proof is missing.
    let (result, summary) = read_summary(&stored.summary);
    let report = DrillReport { passed: result == DrillResult::Passed, result: result.into(), summary, ..stored };
    Ok(if may_see_evidence(call) { report } else { report.abridged() })
}

/// The page as it was stored, unless the caller must not see a part of it.
pub async fn page(call: &Call, number: &str) -> Result<DrillPage, ApiError> {
    if !may_see_evidence(call) {
        let report = show(call, number).await?;
        if report.is_abridged {
            return Ok(DrillPage { html: report.page() });
        }
    }
    Ok(DrillPage { html: file(call, &record(call, number)?.page_sha256).await? })
}
