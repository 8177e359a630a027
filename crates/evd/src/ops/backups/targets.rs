//! Adds, changes and removes backup targets.

use ev_api::backup::{BackupTargetAdded, BackupTargetSet, BackupTargetView, RecoveryKey};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_backup::order::{Answer, Work};
use ev_core::features::FeatureLevel;
use ev_core::ids::HostId;
use ev_core::pool::{BackupAccess, BackupChange, BackupTarget};
use futures::future::try_join_all;
use uuid::Uuid;

use super::orders::{self, follow, unexpected};
use super::{change, list_new_target, refused};
use crate::between_hosts::BackupTask;
use crate::errors::{internal, refuse};
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::ops::alerts::receivers::seal;
use crate::pool::receivers::opened;
use crate::pool::secrets::{hash, secret};

/// A longer location, key or certificate is refused.
const TEXT_BYTES_MAX: usize = 16 << 10;
/// The length of a recovery key that Evenkeel has made.
const KEY_DIGITS: usize = 32;

pub fn list(call: &Call) -> Vec<BackupTargetView> {
    let view = |(name, target): (&String, &BackupTarget)| BackupTargetView {
        name: name.clone(),
        location: target.access.location.clone(),
        is_key_stored: target.is_key_stored,
        is_list_unknown: target.list.is_unknown,
        is_away: target.list.is_away,
        checked: timestamp(target.checked_unix_ms),
        trouble: target.damage.as_ref().or(target.trouble.as_ref()).or(target.undeleted.as_ref()).cloned(),
    };
    call.state().backup_targets.iter().map(view).collect()
}

/// A text without the marks that editors add.
fn plain(text: &str) -> Result<String, ApiError> {
    if text.len() > TEXT_BYTES_MAX {
        return refuse(ErrorCode::Invalid, format!("a value has more than {TEXT_BYTES_MAX} bytes"), "check the files");
    }
    let text = text.trim_start_matches('\u{feff}').trim().replace('\r', "");
    // SSH reads a key only if its last line is complete.
    Ok(if text.contains('\n') { text + "\n" } else { text })
}

/// The key as Evenkeel printed it, if a person has copied it in capitals or in groups.
fn as_printed(key: &str) -> Option<String> {
    let digits = key.replace(|letter: char| letter.is_whitespace() || letter == '-', "").to_ascii_lowercase();
    (digits != key && digits.len() == KEY_DIGITS && digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
        .then_some(digits)
}

/// The messages do not repeat the location, because it may have a password in it.
fn check_location(location: &str) -> Result<(), ApiError> {
    let server = ["sftp:", "s3:", "rest:"].into_iter().find_map(|kind| location.strip_prefix(kind));
    if location.contains(char::is_control) || (server.is_none() && !location.starts_with('/')) {
        let hint = "give /FOLDER, sftp:USER@HOST:/PATH, s3:https://HOST/BUCKET or rest:https://HOST/PATH";
        return refuse(ErrorCode::Invalid, "this is no location of a backup target", hint);
    }
    let server = server.unwrap_or_default();
    let server = server.split_once("//").map_or(server, |(_, rest)| rest);
    if server.split_once('@').is_some_and(|(user, _)| user.contains(':')) {
        return refuse(ErrorCode::Invalid, "the location has a password in it", "use --user and --secret-file");
    }
    Ok(())
}

async fn changed(call: &Call, old: BackupAccess, how: BackupTargetSet) -> Result<BackupAccess, ApiError> {
    let text = |given: Option<String>| given.as_deref().map(plain).transpose();
    let sealed = |given: Option<String>| text(given)?.map(|text| seal(call, &text)).transpose();
    let location = text(how.location)?.unwrap_or_else(|| old.location.clone());
    check_location(&location)?;
    // Another server must not get the old one's password.
    let kept = old.secret.filter(|_| location == old.location);
    let printed = text(how.key.clone())?.as_deref().and_then(as_printed);
    let typed = BackupAccess {
        location,
        key: sealed(how.key)?.unwrap_or(old.key),
        user: text(how.user)?.or(old.user),
        secret: sealed(how.secret)?.or(kept),
        trust: text(how.trust)?.or(old.trust),
    };
    let Some(key) = printed else { return Ok(typed) };
    // A repository that a person has made can have a password that only looks like such a copy.
    let printed = BackupAccess { key: seal(call, &key)?, ..typed.clone() };
    Ok(if open(call, call.member.host, &printed, false).await.is_ok() { printed } else { typed })
}

async fn open(call: &Call, host: HostId, access: &BackupAccess, create: bool) -> Result<String, ApiError> {
    let answer = follow(call, host, Uuid::new_v4(), access, BackupTask::Plain(Work::Open { create })).await?;
    if let Answer::Opened { repository, .. } = answer { Ok(repository) } else { Err(unexpected()) }
}

/// Checks that the hosts reach this repository. The notes name the hosts that are down.
async fn check_hosts(call: &Call, access: &BackupAccess, repository: &str) -> Result<Vec<String>, ApiError> {
    let state = call.state();
    let (up, down): (Vec<HostId>, Vec<HostId>) =
        state.hosts().map(|host| host.id).partition(|host| call.member.is_online(*host));
    let asked: Vec<_> = up.iter().map(|host| open(call, *host, access, false)).collect();
    let found = try_join_all(asked).await?;
    if let Some((host, _)) = up.iter().zip(found).find(|(_, found)| found != repository) {
        let message = format!("{} finds another repository at {}", state.member_name(*host), access.location);
        return refuse(ErrorCode::Refused, message, "all hosts must reach the target's own repository there");
    }
    Ok(down
        .into_iter()
        .map(|host| format!("{} is down, and has not tried the target", state.member_name(host)))
        .collect())
}

pub async fn add(call: &Call, name: &str, how: BackupTargetSet) -> Result<BackupTargetAdded, ApiError> {
    call.state().check_features(FeatureLevel::BACKUPS, unix_ms_now()).map_err(refused)?;
    call.state().check_new_backup_target(name).map_err(refused)?;
    let (is_new, key) = (how.key.is_none(), secret());
    let empty = BackupAccess { location: String::new(), key: seal(call, &key)?, user: None, secret: None, trust: None };
    let access = changed(call, empty, how).await?;
    let repository = open(call, call.member.host, &access, is_new).await?;
    let unfinished = |mut error: ApiError| {
        if is_new {
            error.message += &format!(". Remove the empty repository that {} has made there", call.app.config.name);
        }
        error
    };
    let mut notes = check_hosts(call, &access, &repository).await.map_err(unfinished)?;
    change(call, name, BackupChange::Add { access, repository, is_key_stored: !is_new }).await.map_err(unfinished)?;
    let listing = if is_new { None } else { Some(list_new_target(call, name).await?) };
    let job = listing.as_ref().and_then(|(job, _)| *job);
    notes.extend(listing.map(|(_, note)| note));
    Ok(BackupTargetAdded { key: is_new.then_some(key), notes, job })
}

pub async fn set(call: &Call, name: &str, how: BackupTargetSet) -> Result<Done, ApiError> {
    let old = call.state().backup_target(name).map_err(refused)?.clone();
    let access = changed(call, old.access, how).await?;
    let notes = check_hosts(call, &access, &old.repository).await?;
    change(call, name, BackupChange::Set { access }).await.map(|_| Done::noting(notes))
}

pub async fn confirm(call: &Call, name: &str, copy: RecoveryKey) -> Result<Done, ApiError> {
    let key = opened(&call.app, &orders::access(call, name)?.key).map_err(|why| internal("reading the key", &why))?;
    let typed = plain(&copy.key)?;
    if ![as_printed(&typed), Some(typed)].iter().flatten().any(|copy| hash(copy) == hash(&key)) {
        let hint = "check your copy. If the key is lost, add a new target and back up there";
        return refuse(ErrorCode::Invalid, format!("this is not the recovery key of {name}"), hint);
    }
    change(call, name, BackupChange::KeyStored).await
}

pub async fn remove(call: &Call, name: &str) -> Result<Done, ApiError> {
    let note =
        format!("the backups stay in {}. Only the recovery key opens them", orders::access(call, name)?.location);
    change(call, name, BackupChange::Remove).await.map(|_| Done::noting(vec![note]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_location_with_a_password_is_refused_without_repeating_it() {
        for good in ["/mnt/my nas", "sftp:ev@nas:/srv", "sftp://ev@nas:22//srv", "s3:https://nas:9000/vms"] {
            assert_eq!(check_location(good), Ok(()), "{good}");
        }
        for bad in ["", "mnt", "/a\nb", "rest:https://ev:hush@nas/", "https://ev:hush@nas/"] {
            assert!(!check_location(bad).unwrap_err().message.contains("hush"));
        }
    }

    #[test]
    fn a_key_that_windows_has_saved_is_the_same_key() {
        assert_eq!(plain("\u{feff}abc \r\n").unwrap(), "abc");
        assert_eq!(plain("BEGIN\r\nEND").unwrap(), "BEGIN\nEND\n");
    }
}
