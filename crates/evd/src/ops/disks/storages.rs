//! Storages: folders with a name in which hosts keep replicas.

use std::fs::DirBuilder;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{DirBuilderExt, MetadataExt};
use std::path::{Path, PathBuf};

use ev_api::storage::{StorageFolderView, StorageRemove, StorageSet, StorageView};
use ev_api::vm::Done;
use ev_api::{ApiError, ErrorCode};
use ev_core::availability::master::{FolderView, Storage};
use ev_core::ids::StorageId;
use ev_core::pool::{Command, DEFAULT_STORAGE, Member as PoolMember, StorageChange};
use ev_core::replica_place::StorageFolder;
use ev_storage::{durable, folder};
use rustix::process::geteuid;
use uuid::Uuid;

use crate::app::App;
use crate::between_hosts::{PrepareFolder, PreparedFolder};
use crate::errors::{internal, refuse};
use crate::ops::{Call, resolve};
use crate::remote;
use crate::stores::images::disk_fault;

pub fn list(call: &Call) -> Result<Vec<StorageView>, ApiError> {
    let state = call.state();
    let status = |host: &PoolMember| call.member.live.status_of(host.id);
    let defaults = state.hosts().map(|host| {
        let said = status(host);
        let room = said
            .as_ref()
            .and_then(|said| Some(Storage { free_bytes: said.free_bytes?, total_bytes: said.total_bytes? }));
        let away = said.as_ref().and_then(|said| said.kept.storage_away.clone());
        let path = said.map(|said| said.vms_folder).filter(|path| !path.is_empty());
        folder_view(host, path, &FolderView { away, room })
    });
    let mut storages = vec![StorageView { name: DEFAULT_STORAGE.to_owned(), folders: defaults.collect() }];
    for (name, storage) in &state.storages {
        let folders = storage.folders.iter().filter_map(|(id, folder)| {
            let host = state.members.get(id)?;
            let view = status(host).and_then(|said| said.folders.get(&folder.id).cloned()).unwrap_or_default();
            Some(folder_view(host, Some(folder.path.clone()), &view))
        });
        storages.push(StorageView { name: name.clone(), folders: folders.collect() });
    }
    Ok(storages)
}

fn folder_view(host: &PoolMember, path: Option<String>, view: &FolderView) -> StorageFolderView {
    StorageFolderView {
        host: host.name.clone(),
        path,
        free_bytes: view.room.map(|room| room.free_bytes),
        total_bytes: view.room.map(|room| room.total_bytes),
        away: view.away.clone(),
    }
}

/// First all hosts look at the folder. So a mistake on one of them changes nothing in the pool.
pub async fn set(call: &Call, name: String, how: StorageSet) -> Result<Done, ApiError> {
    let state = call.state();
    let hosts: Vec<&PoolMember> = match &how.host {
        Some(host) => vec![resolve::host(&state, host)?],
        None => state.hosts().collect(),
    };
    let mut prepared = Vec::new();
    for host in hosts {
        let request = PrepareFolder { path: how.path.clone() };
        let found: PreparedFolder = remote::ask(&call.member, host, request).await?;
        check_old_folder(call, &name, host, &found.folder)?;
        prepared.push((host, found));
    }
    let (mut notes, steps) = (Vec::new(), call.unfinished());
    for (host, PreparedFolder { folder, note }) in prepared {
        let (name, host_id) = (name.clone(), host.id);
        let change = if how.disks_are_lost {
            StorageChange::AddForLost { name, host: host_id, folder }
        } else {
            StorageChange::Add { name, host: host_id, folder }
        };
        steps.propose(Command::Storages { change }).await?;
        notes.extend(note.map(|note| format!("{}: {note}", host.name)));
    }
    Ok(Done::noting(notes))
}

/// A storage gets another folder only when its old one is away. Otherwise the replicas there are in use.
fn check_old_folder(call: &Call, name: &str, host: &PoolMember, new: &StorageFolder) -> Result<(), ApiError> {
    let state = call.state();
    let known = state.storages.get(name).and_then(|storage| storage.folders.get(&host.id));
    let Some(old) = known.filter(|old| old.id != new.id) else { return Ok(()) };
    if !state.vms_on(host.id).any(|vm| vm.lies_in(host.id, old.id)) {
        return Ok(());
    }
    let view = call.member.live.status_of(host.id).and_then(|said| said.folders.get(&old.id).cloned());
    check_away(name, &host.name, old, view.as_ref())
}

/// Refuses to replace a folder unless its host says that it is away. `view` is the host's last report about the folder.
/// `None`: the host has just started and has reported nothing yet, so its VMs may use the folder.
fn check_away(name: &str, host: &str, old: &StorageFolder, view: Option<&FolderView>) -> Result<(), ApiError> {
    let (message, hint) = match view {
        Some(FolderView { away: Some(_), .. }) => return Ok(()),
        Some(FolderView { away: None, .. }) => (
            format!("the storage {name} on {host} still has disks of VMs in {}", old.path),
            "give the new folder another name: ev storage-add",
        ),
        None => (
            format!("{host} has not said yet whether the disks of VMs in {} are there", old.path),
            "nothing was changed: try again in some seconds",
        ),
    };
    refuse(ErrorCode::Refused, message, hint)
}

pub async fn remove(call: &Call, name: String, from: StorageRemove) -> Result<Done, ApiError> {
    let state = call.state();
    let host = match from.host.as_str() {
        "" => None,
        host => Some(resolve::host(&state, host)?.id),
    };
    call.propose(Command::Storages { change: StorageChange::Remove { name, host } }).await?;
    Ok(Done::default())
}

/// Makes the folder a storage of this host, if it is none yet. Everything in it stays.
pub async fn prepare_here(app: &App, path: String) -> Result<PreparedFolder, ApiError> {
    let (host, own) = (app.config.name.clone(), [app.config.state_dir.clone(), app.config.run_dir.clone()]);
    let work = tokio::task::spawn_blocking(move || prepare(&host, &own, Path::new(&path)));
    work.await.map_err(|error| internal("preparing a storage", &error))?
}

fn prepare(host: &str, own: &[PathBuf], asked: &Path) -> Result<PreparedFolder, ApiError> {
    let invalid = |message: String, hint: &str| refuse(ErrorCode::Invalid, message, hint);
    if !asked.is_absolute() {
        return invalid(format!("{} is not an absolute path", asked.display()), "give a path such as /srv/fast");
    }
    // One folder must not become two storages by two names.
    let path = match asked.canonicalize() {
        Ok(path) if path.is_dir() => path,
        Ok(_) => return invalid(format!("{} on {host} is not a folder", asked.display()), "name a folder"),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            let hint = "mount its file system there first, or create the folder";
            return invalid(format!("there is no folder {} on {host}", asked.display()), hint);
        }
        Err(error) => return Err(disk_fault(asked, &error)),
    };
    let Some(text) = path.to_str().map(str::to_owned) else {
        return invalid(format!("{} is no valid UTF-8", path.display()), "rename the folder");
    };
    if is_in(&path, own) {
        let hint = "every host keeps disks there anyway: they are on the storage named default";
        return invalid(format!("{} on {host} belongs to Evenkeel itself", path.display()), hint);
    }
    let fault = |error| disk_fault(&path, &error);
    if is_open_to_others(&path).map_err(fault)? {
        let hint = format!("on {host}, run: chown root:root {0} && chmod 755 {0}", path.display());
        return invalid(format!("others than root can write to {} on {host}", path.display()), &hint);
    }
    let id = match folder::identity(&path).map_err(fault)? {
        Some(id) => id,
        None => {
            let id = StorageId(Uuid::new_v4());
            let text = serde_json::to_vec(&id).map_err(|error| internal("writing an identity", &error))?;
            durable::replace(&folder::identity_file(&path), &text).map_err(fault)?;
            id
        }
    };
    let folder = StorageFolder { id, path: text };
    // Guests' disks are for root alone.
    match DirBuilder::new().mode(0o700).create(folder::vms(&folder)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(fault(error)),
        Ok(()) | Err(_) => {}
    }
    Ok(PreparedFolder { note: note(&path), folder })
}

/// Whether a path is one of these folders or below one. `path` has no links in it, but the folders' paths can have some.
pub fn is_in(path: &Path, folders: &[PathBuf]) -> bool {
    folders.iter().any(|folder| path.starts_with(folder.canonicalize().as_ref().unwrap_or(folder)))
}

/// Whether others than root can exchange what is in a folder. They could have root read or overwrite any file of the host by a link.
pub fn is_open_to_others(folder: &Path) -> io::Result<bool> {
    let metadata = std::fs::metadata(folder)?;
    Ok(metadata.mode() & 0o022 != 0 || metadata.uid() != geteuid().as_raw())
}

/// People often name a folder before they mount the file system that belongs there.
fn note(path: &Path) -> Option<String> {
    let device = |path: &Path| std::fs::metadata(path).map(|metadata| metadata.dev()).ok();
    let is_mounted = device(path) != path.parent().and_then(device);
    (!is_mounted).then(|| {
        format!(
            "no file system is mounted at {path}, so its disks use the file system of the folder around it. If that is not what you want, \
             mount the right one and run the command again",
            path = path.display()
        )
    })
}

#[cfg(test)]
mod tests {
    use std::fs::{Permissions, set_permissions};
    use std::os::unix::fs::PermissionsExt;

    use super::*;

    #[test]
    fn a_folder_keeps_its_identity_by_whatever_name_it_is_given() {
        let outer = tempfile::tempdir().unwrap();
        let (folder, link) = (outer.path().join("fast"), outer.path().join("link"));
        std::fs::create_dir(&folder).unwrap();
        set_permissions(&folder, Permissions::from_mode(0o755)).unwrap();
        std::os::unix::fs::symlink(&folder, &link).unwrap();
        let first = prepare("alpha", &[], &folder).unwrap();
        assert!(first.note.is_some_and(|note| note.contains("no file system is mounted")));
        assert_eq!(prepare("alpha", &[], &link).unwrap().folder, first.folder);
    }

    #[test]
    fn a_storage_gets_another_folder_only_if_its_host_says_that_the_old_one_is_away() {
        let old = StorageFolder { id: StorageId(Uuid::from_u128(1)), path: "/srv/fast".to_owned() };
        let check = |view: Option<&FolderView>| check_away("fast", "alpha", &old, view);
        check(Some(&FolderView { away: Some("not mounted".to_owned()), room: None })).unwrap();
        let refused = check(Some(&FolderView { away: None, room: None })).unwrap_err();
        assert!(refused.message.contains("still has disks"), "{refused:?}");
        let refused = check(None).unwrap_err();
        assert!(refused.hint.is_some_and(|hint| hint.contains("try again")), "{}", refused.message);
    }

    #[test]
    fn what_can_be_no_storage_is_refused_and_nothing_is_made() {
        let outer = tempfile::tempdir().unwrap();
        let own = [outer.path().join("state")];
        std::fs::create_dir_all(own[0].join("vms")).unwrap();
        std::fs::write(outer.path().join("file"), b"").unwrap();
        let open = outer.path().join("open");
        std::fs::create_dir(&open).unwrap();
        set_permissions(&open, Permissions::from_mode(0o777)).unwrap();
        for (path, expected) in [
            (open.clone(), "others than root can write"),
            (Path::new("srv/fast").to_owned(), "not an absolute path"),
            (outer.path().join("missing"), "there is no folder"),
            (outer.path().join("file"), "is not a folder"),
            (own[0].join("vms"), "belongs to Evenkeel"),
        ] {
            let refused = prepare("alpha", &own, &path).unwrap_err();
            assert!(refused.message.contains(expected) && refused.hint.is_some(), "{refused:?}");
        }
        assert_eq!([own[0].join("vms"), open].map(|folder| std::fs::read_dir(folder).unwrap().count()), [0; 2]);
    }
}
