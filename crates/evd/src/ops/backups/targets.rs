//! Adds, changes, confirms and removes backup targets.

mod folder;
pub mod keys;
mod settings;
mod views;

use ev_api::backup::{BackupPlace, BackupTargetAdded, BackupTargetSet};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_backup::location::Kind;
use ev_backup::order::{Answer, Cause, Work};
use ev_core::features::FeatureLevel;
use ev_core::ids::HostId;
use ev_core::pool::{BackupAccess, BackupChange, GuardChange, Marks, TargetRoom};
use futures::future::{join_all, try_join_all};
use uuid::Uuid;

use self::folder::Folder;
use self::settings::{changed, location_of};
pub use self::views::{list, list_removed};
use super::orders::{Fault, follow, unexpected};
use super::{change, list_new_target, refused};
use crate::between_hosts::BackupTask;
use crate::errors::refuse;
use crate::host::clock::unix_ms_now;
use crate::ops::access::audit;
use crate::ops::alerts::receivers::seal;
use crate::ops::{Call, guard};
use crate::pool::secrets::secret;

/// What a host finds at a location.
struct Opened {
    repository: String,
    room: Option<TargetRoom>,
}

async fn try_open(call: &Call, host: HostId, access: &BackupAccess, create: bool) -> Result<Answer, Fault> {
    Box::pin(follow(call, host, Uuid::new_v4(), access, BackupTask::Plain(Work::Open { create }))).await
}

async fn open(call: &Call, host: HostId, access: &BackupAccess, create: bool) -> Result<Opened, ApiError> {
    let Answer::Opened { repository, place, .. } = try_open(call, host, access, create).await? else {
        return Err(unexpected());
    };
    // Some file systems report no size.
    let room = place.filter(|place| place.total_bytes > 0);
    Ok(Opened {
        repository,
        room: room.map(|place| TargetRoom { free_bytes: place.free_bytes, total_bytes: place.total_bytes }),
    })
}

/// Notes the free space after a backup, a deletion or a check. After a failure the target may hang, so nothing waits for it.
pub(super) async fn note_room_after(call: &Call, target: &str, has_succeeded: bool) {
    let Some(connected) = call.state().targets_in_turn(target).first().map(|name| (*name).to_owned()) else { return };
    let call = call.clone();
    let measuring = tokio::spawn(async move { note_room(&call, call.member.host, &connected).await });
    if has_succeeded {
        let _ = measuring.await;
    }
}

/// A failure leaves the old figure.
async fn note_room(call: &Call, host: HostId, target: &str) {
    let Some(known) = call.state().backup_targets.get(target).filter(|_| guard::is_on(call)).cloned() else { return };
    if !location_of(&known.access).is_ok_and(|location| matches!(location.kind(), Kind::Folder | Kind::Nfs | Kind::Smb))
    {
        return;
    }
    let measure = async {
        let found = open(call, host, &known.access, false).await?;
        let Some(room) = found.room.filter(|_| found.repository == known.repository) else { return Ok(()) };
        guard::change(&call.unfinished(), GuardChange::Room { target: target.to_owned(), room }).await.map(drop)
    };
    if let Err(error) = measure.await {
        tracing::debug!(target, %error, "could not measure the free space of a backup target");
    }
}

/// The hosts that are online, and a note for each other one.
fn hosts(call: &Call) -> (Vec<HostId>, Vec<String>) {
    let state = call.state();
    let (up, down): (Vec<HostId>, Vec<HostId>) =
        state.hosts().map(|host| host.id).partition(|host| call.member.is_online(*host));
    let note = |host| format!("{} is down, and has not tried the target", state.member_name(host));
    (up, down.into_iter().map(note).collect())
}

/// Checks that these hosts reach this repository, and returns its room.
async fn check_hosts(
    call: &Call,
    up: &[HostId],
    access: &BackupAccess,
    repository: &str,
) -> Result<Option<TargetRoom>, ApiError> {
    let asked: Vec<_> = up.iter().map(|host| open(call, *host, access, false)).collect();
    let found = try_join_all(asked).await?;
    if let Some((host, _)) = up.iter().zip(&found).find(|(_, found)| found.repository != repository) {
        let message = format!("{} finds another repository at {}", call.state().member_name(*host), access.location);
        return refuse(ErrorCode::Refused, message, "all hosts must reach the target's own repository there");
    }
    Ok(found.into_iter().find_map(|found| found.room))
}

/// Evenkeel can't remove a repository from a server. So each host must reach the server before one is made.
async fn check_empty(call: &Call, up: &[HostId], access: &BackupAccess) -> Result<(), ApiError> {
    let asked: Vec<_> = up.iter().map(|host| try_open(call, *host, access, false)).collect();
    let is_empty = |fault: &Fault| fault.failure.as_ref().is_some_and(|failure| failure.cause == Cause::NoRepository);
    let fault = join_all(asked).await.into_iter().filter_map(Result::err).find(|fault| !is_empty(fault));
    fault.map_or(Ok(()), |fault| Err(fault.into()))
}

/// A change of a target that has passed the checks which touch no repository.
struct Request {
    access: BackupAccess,
    marks: Marks,
    /// `None`: the target is no folder, or its location stays.
    folder: Option<Folder>,
    notes: Vec<String>,
}

impl Request {
    async fn read(call: &Call, name: &str, old: BackupAccess, how: BackupTargetSet) -> Result<Self, ApiError> {
        let (was_at, allow_local, is_append_only) = (old.location.clone(), how.allow_local, how.is_append_only);
        let access = changed(call, old, how).await?;
        if is_append_only == Some(true) || access.region.is_some() || access.proxy.is_some() || access.is_virtual_host {
            call.state().check_features(FeatureLevel::SAFE_BACKUPS, unix_ms_now()).map_err(refused)?;
        }
        let location = location_of(&access)?;
        let mut notes: Vec<String> = settings::warning(&access, &location).into_iter().collect();
        let is_new_folder = location.is_folder() && access.location != was_at;
        let folder = if is_new_folder { Some(Folder::look(call, location.path()).await?) } else { None };
        let local = folder.as_ref().and_then(|folder| folder.drive.clone()).filter(|_| allow_local != Some(true));
        if let Some(drive) = &local {
            let doubt = format!("{location} is on {drive}. Its backups can fill that drive, and are lost with it");
            if allow_local == Some(false) {
                let hint = "mount the target's own drive there. If the place is intended, add --allow-local";
                return Err(ApiError::new(ErrorCode::Refused, doubt).hint(hint).field("allow_local"));
            }
            notes.push(format!("WARNING: {doubt}. If that is intended: ev backup-target-confirm {name}"));
        }
        let marks = Marks { is_proved: guard::is_proved(call), is_append_only, local, room: None };
        Ok(Self { access, marks, folder, notes })
    }
}

/// Commits the addition or change of a target, and returns notes about it.
async fn commit(
    call: &Call,
    name: &str,
    place: String,
    asked: BackupChange,
    marks: Marks,
) -> Result<Vec<String>, ApiError> {
    if guard::is_on(call) {
        guard::change(call, GuardChange::Name { target: name.to_owned(), change: asked, marks }).await?;
    } else {
        change(call, name, asked).await?;
    }
    let state = call.state();
    let by = audit::with_console(state.author_name(&call.by), call.through.as_deref());
    audit::note(&call.app, (&by, call.from), ("NameBackupPlace", &format!("{name} at {place}")), false, Ok(()));
    let is_unconfirmed = state.backup_targets.get(name).is_some_and(|target| !target.is_confirmed());
    let note = format!("an alert stays until root or a person confirms this place: ev backup-target-confirm {name}");
    Ok(is_unconfirmed.then_some(note).into_iter().collect())
}

pub async fn add(call: &Call, name: &str, how: BackupTargetSet) -> Result<BackupTargetAdded, ApiError> {
    call.state().check_features(FeatureLevel::BACKUPS, unix_ms_now()).map_err(refused)?;
    call.state().check_new_backup_target(name).map_err(refused)?;
    let (is_new, key, (up, down)) = (how.key.is_none(), secret(), hosts(call));
    let empty = BackupAccess::new(String::new(), seal(call, &key)?);
    let Request { access, marks, folder, mut notes } = Box::pin(Request::read(call, name, empty, how)).await?;
    if is_new && folder.is_none() {
        check_empty(call, &up, &access).await?;
    }
    let Opened { repository, room } = open(call, call.member.host, &access, is_new).await?;
    let register = async {
        check_hosts(call, &up, &access, &repository).await?;
        let add = BackupChange::Add { access: access.clone(), repository: repository.clone(), is_key_stored: !is_new };
        commit(call, name, access.place(), add, Marks { room, ..marks }).await
    };
    match Box::pin(register).await {
        Ok(more) => notes.extend(more.into_iter().chain(down)),
        Err(error) if is_new => return Err(take_back(call, folder, error).await),
        Err(error) => return Err(error),
    }
    let listing = if is_new { None } else { Some(list_new_target(call, name).await?) };
    let job = listing.as_ref().and_then(|(job, _)| *job);
    notes.extend(listing.map(|(_, note)| note));
    Ok(BackupTargetAdded { key: is_new.then_some(key), notes, job })
}

/// Removes the new repository of a target that was refused.
async fn take_back(call: &Call, folder: Option<Folder>, mut error: ApiError) -> ApiError {
    // After other errors, the pool may still commit the target.
    let is_refused = matches!(error.error, ErrorCode::Refused | ErrorCode::Conflict | ErrorCode::Unreachable);
    let is_removed = match folder.filter(|_| is_refused) {
        Some(folder) => folder.clean().await.is_ok(),
        None => false,
    };
    if !is_removed {
        error.message += &format!(". Remove the empty repository that {} has made there", call.app.config.name);
    }
    error
}

pub async fn set(call: &Call, name: &str, how: BackupTargetSet) -> Result<Done, ApiError> {
    let (old, (up, down)) = (call.state().backup_target(name).map_err(refused)?.clone(), hosts(call));
    let Request { access, marks, mut notes, .. } = Box::pin(Request::read(call, name, old.access, how)).await?;
    let room = check_hosts(call, &up, &access, &old.repository).await?;
    let more = commit(call, name, access.place(), BackupChange::Set { access }, Marks { room, ..marks }).await?;
    notes.extend(more.into_iter().chain(down));
    Ok(Done::noting(notes))
}

pub async fn confirm_place(
    call: &Call,
    name: &str,
    BackupPlace { location, proxy }: BackupPlace,
) -> Result<Done, ApiError> {
    let present = call.state().backup_target(name).map_err(refused)?.access.clone();
    let location = BackupAccess { location, proxy, ..present }.place();
    let note = format!("{name} is confirmed at {location}");
    guard::change(call, GuardChange::Confirm { target: name.to_owned(), location })
        .await
        .map(|_| Done::noting(vec![note]))
}

/// The answer has a job if the backups at the restored place are still being listed.
pub async fn undo(call: &Call, name: &str) -> Result<Done, ApiError> {
    let present = call.state().guard.removed.get(name).map_or(name, |removed| &removed.name).to_owned();
    guard::change(call, GuardChange::Undo { target: name.to_owned() }).await?;
    let place = call.state().backup_target(&present).map_err(refused)?.access.place();
    let (job, listed) = list_new_target(call, &present).await?;
    Ok(Done { notes: vec![format!("{present} is at {place} again"), listed], job })
}

pub async fn remove(call: &Call, name: &str) -> Result<Done, ApiError> {
    let (state, is_proved) = (call.state(), guard::is_proved(call));
    let removed = state.guard.removed.get(name).filter(|_| is_proved);
    let target = removed.map_or_else(|| state.backup_target(name), |removed| Ok(&removed.target)).map_err(refused)?;
    let mut notes = vec![format!("the backups stay in {}. Only the recovery key opens them", target.access.location)];
    if guard::is_on(call) {
        guard::change(call, GuardChange::Remove { target: name.to_owned(), is_proved }).await?;
    } else {
        change(call, name, BackupChange::Remove).await?;
    }
    let after = call.state();
    let kept = after.guard.removed.keys().find(|kept| !state.guard.removed.contains_key(*kept));
    notes.extend(kept.map(|kept| format!("for 7 days, a person can restore the target: ev backup-target-undo {kept}")));
    Ok(Done::noting(notes))
}
