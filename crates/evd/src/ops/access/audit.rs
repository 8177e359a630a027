//! The audit trail: each host has one of its own, and the pool master asks them all.

use std::net::IpAddr;

use ev_api::audit::{AuditNewest, AuditVerified, AuditView};
use ev_api::{ApiError, ErrorCode};
use ev_audit::{Deed, Mark};
use jiff::Timestamp;

use crate::app::App;
use crate::between_hosts::{ListAuditHere, VerifyAuditHere};
use crate::errors::internal;
use crate::host::audit::view;
use crate::ops::Call;
use crate::remote;

const NEWEST_MAX: usize = 10_000;

/// Writes down who asked, and from where, for what, about which object, and what came of it.
pub fn note(
    app: &App,
    (by, from): (&str, Option<IpAddr>),
    (action, object): (&str, &str),
    refused: bool,
    outcome: Result<(), &ApiError>,
) {
    app.audit.note(Deed {
        time: Timestamp::now(),
        by: by.to_owned(),
        from: from.map(|from| from.to_string()),
        action: action.to_owned(),
        object: object.to_owned(),
        outcome: outcome.map_or_else(|error| error.message.clone(), |()| ev_audit::DONE.to_owned()),
        refused,
        more: None,
    });
}

/// Names the other pool whose console was between, too.
pub fn with_console(by: String, console: Option<&str>) -> String {
    match console {
        Some(console) => format!("{by} through {console}").trim_start().to_owned(),
        None => by,
    }
}

/// Newest last. A host that does not answer is left out: `ev host-list` says that it is down.
pub async fn list(call: &Call, which: AuditNewest) -> Result<Vec<AuditView>, ApiError> {
    let newest = which.newest.min(NEWEST_MAX);
    let mut records = here(call, newest).await?;
    for host in call.state().hosts().filter(|host| host.id != call.member.host) {
        if call.member.is_online(host.id) {
            let request = ListAuditHere { newest: newest.to_string() };
            records.extend(remote::ask(&call.member, host, request).await.unwrap_or_default());
        }
    }
    records.sort_by_key(|record| (record.time, record.number));
    records.drain(..records.len().saturating_sub(newest));
    Ok(records)
}

pub async fn here(call: &Call, newest: usize) -> Result<Vec<AuditView>, ApiError> {
    let (folder, newest) = (call.app.audit.folder().to_owned(), newest.min(NEWEST_MAX));
    let read = tokio::task::spawn_blocking(move || ev_audit::newest(&folder, newest)).await;
    let records = read.map_err(|error| internal("reading the audit trail", &error))?;
    let records = records.map_err(|error| internal("reading the audit trail", &error))?;
    Ok(records.into_iter().map(|record| view(&call.app.config.name, record.number, record.deed)).collect())
}

pub async fn verify(call: &Call) -> Vec<AuditVerified> {
    let mut all = vec![verify_here(call).await];
    for host in call.state().hosts().filter(|host| host.id != call.member.host) {
        let asked = remote::ask(&call.member, host, VerifyAuditHere {}).await;
        all.push(asked.unwrap_or_else(|error| AuditVerified {
            host: host.name.clone(),
            records: None,
            trouble: Some(format!("the audit trail was not checked: {}", error.message)),
        }));
    }
    all
}

/// By the marks in the pool state. The others have them, too.
pub async fn verify_here(call: &Call) -> AuditVerified {
    let folder = call.app.audit.folder().to_owned();
    let marks = call.state().audit_marks.get(&call.member.host).cloned().unwrap_or_default();
    let marks: Vec<Mark> = marks.into_iter().map(|mark| Mark { number: mark.number, hash: mark.hash }).collect();
    let host = call.app.config.name.clone();
    let verified = tokio::task::spawn_blocking(move || ev_audit::verify(&folder, &marks)).await;
    let trouble = |why: &dyn std::fmt::Display| Some(why.to_string());
    match verified {
        Ok(Ok(records)) => AuditVerified { host, records: Some(records), trouble: None },
        Ok(Err(broken)) => AuditVerified { host, records: None, trouble: trouble(&broken) },
        Err(error) => AuditVerified { host, records: None, trouble: trouble(&error) },
    }
}

/// How many records a host is asked for.
pub fn number(text: &str) -> Result<usize, ApiError> {
    text.parse().map_err(|_| ApiError::new(ErrorCode::Invalid, format!("{text:?} is no number of records")))
}
