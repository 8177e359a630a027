//! Settings of the pool.

use std::collections::BTreeSet;

use ev_api::pool::SettingsView;
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Object, may};
use ev_core::pool::{Command, OtherPoolsChange, Settings, plain_name};

use super::Call;
use super::members::isolation;
use crate::errors::{lacking, refuse};

pub fn show(call: &Call) -> Result<SettingsView, ApiError> {
    let state = call.state();
    Ok(view(&state.settings, &state.web.names, &state.other_pools.trusted))
}

fn view(settings: &Settings, api_names: &BTreeSet<String>, trusted_consoles: &BTreeSet<String>) -> SettingsView {
    SettingsView {
        scrub_interval_s: Some(settings.scrub_interval_s),
        deleted_kept_s: Some(settings.deleted_kept_s),
        copy_rate_limit_bytes: Some(settings.copy_rate_limit_bytes),
        sync_at_once: Some(settings.sync_at_once),
        blackout_ms: Some(settings.blackout_ms),
        storage_timeout_ms: Some(settings.storage_timeout_ms),
        lease_ms: Some(settings.lease_ms),
        detection_ms: Some(settings.detection_ms),
        api_names: Some(api_names.iter().cloned().collect()),
        trusted_consoles: Some(trusted_consoles.iter().cloned().collect()),
        second_factor_from: Some(settings.second_factor_from.into()),
        memory_reserve: Some(settings.memory_reserve),
        isolation_address: Some(isolation_address(settings)),
    }
}

/// The isolation address as text. The text is empty if the pool has no such address.
fn isolation_address(settings: &Settings) -> String {
    settings.isolation_address.map_or_else(String::new, |address| address.to_string())
}

/// Below, a checkpoint's pause alone would be too long; above, clients would notice.
const BLACKOUT_MS: std::ops::RangeInclusive<u64> = 20..=1_000;

/// Below, a busy disk would count as hanging; above, guests would take the disk for failed.
pub const STORAGE_TIMEOUT_MS: std::ops::RangeInclusive<u64> = 500..=60_000;

/// Below, an election would pause guests; above, a failed host would keep its VMs for too long.
const LEASE_MS: std::ops::RangeInclusive<u64> = 2_000..=30_000;
/// Below, a busy host would count as dead; above, the connections of a Level 3 guest would not outlast a takeover.
const DETECTION_MS: std::ops::RangeInclusive<u64> = 400..=10_000;
/// When the pool master dies, no lease is renewed until it counts as dead and another one is elected. The leases must outlast that.
/// It takes this time and two detection times: the quorum server can win the first election, and a vote can be split.
const ELECTION_MS: u64 = 1_200;

/// Times that stay as they are are not checked.
fn with_times(old: Settings, lease_ms: Option<u64>, detection_ms: Option<u64>) -> Result<Settings, ApiError> {
    let (lease_ms, detection_ms) = (lease_ms.unwrap_or(old.lease_ms), detection_ms.unwrap_or(old.detection_ms));
    if (lease_ms, detection_ms) == (old.lease_ms, old.detection_ms) {
        return Ok(old);
    }
    for (what, ms, range) in [("lease", lease_ms, LEASE_MS), ("detection time", detection_ms, DETECTION_MS)] {
        if !range.contains(&ms) {
            let hint = format!("give {} to {} ms", range.start(), range.end());
            return refuse(ErrorCode::Invalid, format!("a {what} of {ms} ms is out of range"), hint);
        }
    }
    let needed_ms = 2 * detection_ms + ELECTION_MS;
    if lease_ms < needed_ms {
        let text = format!(
            "with a detection time of {detection_ms} ms, a lease of {lease_ms} ms is too short: the death of the pool \
             master would pause the VMs of all hosts"
        );
        return refuse(ErrorCode::Invalid, text, format!("give a lease of at least {needed_ms} ms"));
    }
    Ok(Settings { lease_ms, detection_ms, ..old })
}

pub async fn change(call: &Call, request: SettingsView) -> Result<SettingsView, ApiError> {
    // These decide who gets into the pool, so a stolen token must not change them.
    if request.api_names.is_some() || request.trusted_consoles.is_some() || request.second_factor_from.is_some() {
        may(&call.caller, Action::GrantAccess, Object::Pool).map_err(lacking)?;
    }
    let mut settings = call.state().settings;
    settings.scrub_interval_s = request.scrub_interval_s.unwrap_or(settings.scrub_interval_s);
    settings.deleted_kept_s = request.deleted_kept_s.unwrap_or(settings.deleted_kept_s);
    settings.copy_rate_limit_bytes = request.copy_rate_limit_bytes.unwrap_or(settings.copy_rate_limit_bytes);
    settings.sync_at_once = request.sync_at_once.unwrap_or(settings.sync_at_once);
    if settings.sync_at_once == 0 {
        let text = "with 0 VMs at once, no VM could be synchronised";
        return refuse(ErrorCode::Invalid, text.to_owned(), "give 1 or more");
    }
    settings.blackout_ms = request.blackout_ms.unwrap_or(settings.blackout_ms);
    if !BLACKOUT_MS.contains(&settings.blackout_ms) {
        let (low, high) = (BLACKOUT_MS.start(), BLACKOUT_MS.end());
        let text = format!("a blackout of {} ms is out of range", settings.blackout_ms);
        return refuse(ErrorCode::Invalid, text, format!("give {low} to {high} ms"));
    }
    settings.storage_timeout_ms = request.storage_timeout_ms.unwrap_or(settings.storage_timeout_ms);
    if !STORAGE_TIMEOUT_MS.contains(&settings.storage_timeout_ms) {
        let (low, high) = (STORAGE_TIMEOUT_MS.start(), STORAGE_TIMEOUT_MS.end());
        let text = format!("a storage timeout of {} ms is out of range", settings.storage_timeout_ms);
        return refuse(ErrorCode::Invalid, text, format!("give {low} to {high} ms"));
    }
    settings = with_times(settings, request.lease_ms, request.detection_ms)?;
    settings.second_factor_from = request.second_factor_from.map_or(settings.second_factor_from, Into::into);
    settings.memory_reserve = request.memory_reserve.unwrap_or(settings.memory_reserve);
    // The console sends all settings. An address that is not new must not be refused because it is silent now.
    let known = isolation_address(&settings);
    if let Some(text) = request.isolation_address.filter(|text| *text != known) {
        settings.isolation_address = isolation::chosen(call, &text).await?;
    }
    let steps = call.unfinished();
    let api_names = match request.api_names {
        Some(names) => {
            let names: BTreeSet<String> = names.iter().map(|name| plain_name(name)).collect();
            steps.propose(Command::ApiNames { names: names.clone() }).await?;
            names
        }
        None => call.state().web.names.clone(),
    };
    let trusted_consoles = match request.trusted_consoles {
        Some(names) => {
            let names: BTreeSet<String> = names.into_iter().collect();
            // The console sends all settings. A pool that is being upgraded would refuse this command.
            if names != call.state().other_pools.trusted {
                steps.propose(Command::OtherPools { change: OtherPoolsChange::Trust { names: names.clone() } }).await?;
            }
            names
        }
        None => call.state().other_pools.trusted.clone(),
    };
    if settings != call.state().settings {
        call.propose(Command::SettingsSet { settings }).await?;
    }
    Ok(view(&settings, &api_names, &trusted_consoles))
}
