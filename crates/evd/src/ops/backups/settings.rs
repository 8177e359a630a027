//! Puts the pool's own settings into a backup, and restores them in a new pool.

use std::collections::BTreeMap;

use ev_api::backup::{SettingsRestore, SettingsRestored};
use ev_api::{ApiError, ErrorCode};
use ev_backup::order::Work;
use ev_core::features::FeatureLevel;
use ev_core::pool::{Backup, BackupId, Command, Missing, PoolState, SavedSettings, SettingsPart};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use uuid::Uuid;

use super::driver::fault_of;
use super::orders::{access, follow};
use super::{description, find, refused};
use crate::between_hosts::BackupTask;
use crate::errors::{internal, refuse};
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::ops::alerts::receivers::seal;
use crate::ops::members::networks::check_uplinks;
use crate::pool::receivers::opened;

const PARTS: [(&str, SettingsPart); 5] = [
    ("pool", SettingsPart::Pool),
    ("networks", SettingsPart::Networks),
    ("users", SettingsPart::Users),
    ("receivers", SettingsPart::Receivers),
    ("schedules", SettingsPart::Schedules),
];

/// The field `pool` of a backup's description. Only the repository's encryption protects its secrets.
#[derive(Serialize, Deserialize)]
struct Saved {
    settings: SavedSettings,
    /// The text of each secret, by its sealed form.
    secrets: BTreeMap<String, String>,
}

/// A secret that this host can't open stays out. It must not stop the backup of a VM.
pub fn save(call: &Call) -> Result<Value, ApiError> {
    let mut settings = call.state().saved_settings();
    let secrets =
        settings.secrets().filter_map(|sealed| Some((sealed.0.clone(), opened(&call.app, sealed).ok()?))).collect();
    serde_json::to_value(Saved { settings, secrets }).map_err(|error| internal("encoding the pool's settings", &error))
}

pub async fn restore(call: &Call, target: &str, how: SettingsRestore) -> Result<SettingsRestored, ApiError> {
    let (state, call, parts) = (call.state(), &call.unfinished(), parts(&how.only)?);
    state
        .check_features(FeatureLevel::SAFE_BACKUPS, unix_ms_now())
        .and_then(|()| state.check_listed(target))
        .map_err(refused)?;
    let (id, backup) = match &how.backup {
        Some(id) => find(&state, id)?,
        None => newest(&state, target)?,
    };
    let (mut restored, mut notes) = (Vec::new(), Vec::new());
    let settings = load(call, &id, &backup.target, &mut notes).await?;
    for Missing { what, command, .. } in
        state.missing_settings(&settings).into_iter().filter(|one| parts.contains(&one.part))
    {
        let outcome = match command {
            Ok(command) => carry_out(call, command, how.is_plan).await.map_err(|error| fault_of(error).text),
            Err(why) => Err(why.to_string()),
        };
        match outcome {
            Ok(()) => restored.push(what),
            Err(why) => notes.push(format!("{what} is left out: {why}")),
        }
    }
    Ok(SettingsRestored { backup: id.0, taken: timestamp(backup.unix_ms), pool: backup.pool.clone(), restored, notes })
}

fn parts(only: &[String]) -> Result<Vec<SettingsPart>, ApiError> {
    let part = |word: &String| match PARTS.iter().find(|(name, _)| word.trim().eq_ignore_ascii_case(name)) {
        Some((_, part)) => Ok(*part),
        None => {
            let hint = format!("choose from: {}", PARTS.map(|(name, _)| name).join(", "));
            refuse(ErrorCode::Invalid, format!("{word:?} is no part of the settings"), hint)
        }
    };
    if only.is_empty() { Ok(PARTS.map(|(_, part)| part).into()) } else { only.iter().map(part).collect() }
}

/// A new pool can have made backups already, with its own empty settings. So those of another pool come first.
fn newest<'a>(state: &'a PoolState, target: &str) -> Result<(BackupId, &'a Backup), ApiError> {
    let own = state.backup_author();
    let good = state.backups.iter().filter(|(_, backup)| backup.target == target && backup.is_good());
    match good.max_by_key(|(_, backup)| (backup.pool != own, backup.unix_ms)) {
        Some((id, backup)) => Ok((id.clone(), backup)),
        None => refuse(ErrorCode::NotFound, format!("{target} has no good backup"), "ev backup-list shows the backups"),
    }
}

async fn load(call: &Call, id: &BackupId, target: &str, notes: &mut Vec<String>) -> Result<SavedSettings, ApiError> {
    let task = BackupTask::Plain(Work::Describe { id: id.to_string() });
    let answer = follow(call, call.member.host, Uuid::new_v4(), &access(call, target)?, task).await?;
    let described = description::read(answer).map_err(|failure| ApiError::new(ErrorCode::Refused, failure.text))?;
    let Some(Saved { mut settings, secrets }) = described.pool.and_then(|saved| serde_json::from_value(saved).ok())
    else {
        let hint = "release 0.2 saved none, and a target gets none until a person has confirmed it. --from chooses another backup";
        return refuse(
            ErrorCode::NotFound,
            format!("backup {} has no settings that this release can read", id.short()),
            hint,
        );
    };
    let mut missing = 0;
    for sealed in settings.secrets() {
        match secrets.get(&sealed.0) {
            Some(text) => *sealed = seal(call, text)?,
            None => missing += 1,
        }
    }
    if missing > 0 {
        notes.push(format!(
            "passwords and secrets that the old pool could not read: {missing}. Try each user's sign-in, each receiver and each SNMP \
             reader, or choose another backup with --from"
        ));
    }
    Ok(settings)
}

async fn carry_out(call: &Call, command: Command, is_plan: bool) -> Result<(), ApiError> {
    // New hosts can have other interfaces.
    match &command {
        Command::NetworkAdd { network } => check_uplinks(call, network).await?,
        Command::NetworkSet { id, settings } => {
            if let Some(mut network) = call.state().networks.get(id).cloned() {
                network.settings = settings.as_ref().clone();
                check_uplinks(call, &network).await?;
            }
        }
        _ => {}
    }
    if is_plan { Ok(()) } else { call.propose(command).await.map(drop) }
}
