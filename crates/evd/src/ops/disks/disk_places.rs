//! Where the replicas of a new disk are, if not in the default folders: on a storage, or on files and block devices that a person has named.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ev_api::storage::{DiskPlaces, HostPath};
use ev_api::{ApiError, ErrorCode};
use ev_core::access::{Action, Object, may};
use ev_core::ids::{DiskId, HostId};
use ev_core::pool::{DEFAULT_STORAGE, Member as PoolMember, PoolState, Refusal};
use ev_core::replica_place::{GivenReplica, ReplicaPlace};
use ev_core::size::DiskSize;
use ev_core::vm::{DiskConfig, SECTOR_BYTES};
use ev_storage::look::Found;
use ev_storage::{alone, device, folder, look};

use super::storages;
use crate::between_hosts::{FoundDisk, LookAtDisk};
use crate::errors::{internal, lacking, refuse};
use crate::host::clock::timestamp;
use crate::ops::{Call, resolve};
use crate::pool::member::Member;
use crate::pool::refusals;
use crate::remote;

const WHERE_NOW: &str = "drives can change their names. ev disk-show VM says where those of a VM are now";
/// How long a host may take to look at a file or device.
pub(super) const LOOK_TIMEOUT: Duration = Duration::from_secs(30);

/// The places of a new disk, and its size: the one that was asked for, or that of the disk that exists already. `home` is the host on which the
/// VM runs, or is to run first.
///
/// # Errors
/// A place can't be used: why, and what to do. Nothing was changed.
pub async fn of_new_disk(
    call: &Call,
    home: &PoolMember,
    places: &DiskPlaces,
    size_bytes: u64,
) -> Result<(BTreeMap<HostId, ReplicaPlace>, u64), ApiError> {
    if places.existing.is_some() || places.replica.is_some() {
        may_name_files(call)?;
    }
    let state = call.state();
    let mut found = BTreeMap::new();
    let mut size_bytes = size_bytes;
    let mut source = None;
    if let Some(existing) = &places.existing {
        let (host, disk) = look(call, &state, existing).await?;
        check_source(home, host, existing, &disk.found)?;
        size_bytes = disk.found.size_bytes;
        let given = GivenReplica { path: existing.path.clone(), device: disk.device, overwrites: None };
        check_owner(&state, None, host.id, &given)?;
        found.insert(host.id, ReplicaPlace::Given(given));
        source = Some((existing, disk.found));
    }
    if let Some(replica) = &places.replica {
        let (host, disk) = look(call, &state, replica).await?;
        if host.id == home.id {
            let message = format!("{} is on the host that has the data", in_full(replica));
            return refuse(
                ErrorCode::Invalid,
                message,
                "name a file or device of the other host for the second replica",
            );
        }
        let overwrites = Some(disk.found.ends.clone());
        let given = GivenReplica { path: replica.path.clone(), device: disk.device, overwrites };
        check_owner(&state, None, host.id, &given)?;
        check_target(replica, &disk.found, size_bytes, source.as_ref())?;
        if !disk.found.is_blank && !places.overwrite {
            return Err(has_data(replica, &disk.found, source.as_ref()));
        }
        found.insert(host.id, ReplicaPlace::Given(given));
    }
    if let Some(name) = places.storage.as_ref().filter(|name| *name != DEFAULT_STORAGE) {
        for (host, place) in on_storage(&state, home, name, found.contains_key(&home.id))? {
            found.entry(host).or_insert(place);
        }
    }
    Ok((found, size_bytes))
}

/// The folders of a storage. `home` must have one, unless the data is there already.
fn on_storage(
    state: &PoolState,
    home: &PoolMember,
    name: &str,
    has_data: bool,
) -> Result<BTreeMap<HostId, ReplicaPlace>, ApiError> {
    let Some(storage) = state.storages.get(name) else {
        return refuse(ErrorCode::NotFound, format!("there is no storage {name}"), "ev storage-list shows them");
    };
    if !has_data && !storage.folders.contains_key(&home.id) {
        let message = format!("the storage {name} has no folder on {}", home.name);
        let hint = format!("give it one: ev storage-add {name} --path FOLDER --host {}", home.name);
        return refuse(ErrorCode::Refused, message, hint);
    }
    Ok(storage.folders.iter().map(|(host, folder)| (*host, ReplicaPlace::Storage(folder.clone()))).collect())
}

/// Space where the replica of a new disk would lie on a host. `None`: the host has not said so, or the replica has its room already.
pub fn free_bytes(member: &Member, host: HostId, disk: &DiskConfig) -> Option<u64> {
    let status = member.live.status_of(host)?;
    match disk.storages.get(&host) {
        None => status.free_bytes,
        Some(ReplicaPlace::Storage(folder)) => Some(status.folders.get(&folder.id)?.room?.free_bytes),
        Some(ReplicaPlace::Given(_)) => None,
    }
}

/// The pool state checks this too, but only when all members know the rule.
pub(super) fn check_owner(
    state: &PoolState,
    disk: Option<DiskId>,
    host: HostId,
    wanted: &GivenReplica,
) -> Result<(), ApiError> {
    state.check_drive(disk, host, wanted).map_err(|refusal| refusals::of_state(&refusal).hint(WHERE_NOW))
}

/// A VM could read everything on a host. So only who may let hosts into the pool, which gives as much, may name files and devices.
pub(super) fn may_name_files(call: &Call) -> Result<(), ApiError> {
    may(&call.caller, Action::GrantAccess, Object::Pool).map_err(lacking)
}

/// Has the host of a file or device look at it.
pub(super) async fn look<'a>(
    call: &Call,
    state: &'a PoolState,
    at: &HostPath,
) -> Result<(&'a PoolMember, FoundDisk), ApiError> {
    let host = resolve::host(state, &at.host)?;
    let answer = remote::ask(&call.member, host, LookAtDisk { path: at.path.clone() });
    match tokio::time::timeout(LOOK_TIMEOUT, answer).await {
        Ok(found) => Ok((host, found?)),
        Err(_) => refuse(ErrorCode::Refused, format!("{} does not answer", in_full(at)), "check its drive"),
    }
}

fn check_source(home: &PoolMember, host: &PoolMember, at: &HostPath, found: &Found) -> Result<(), ApiError> {
    if host.id != home.id {
        let message = format!("{} is not on {}, where the VM is", in_full(at), home.name);
        return refuse(ErrorCode::Refused, message, format!("let the VM run on {} first", host.name));
    }
    if let Some(image) = &found.image {
        let message = format!("{} is a {image} image, and only raw disks can be used in place", in_full(at));
        return refuse(ErrorCode::Invalid, message, "convert it into a new VM: ev vm-import");
    }
    if found.size_bytes == 0 || !found.size_bytes.is_multiple_of(SECTOR_BYTES) {
        let message = format!("{} has {} bytes, which is no size of a disk", in_full(at), found.size_bytes);
        return refuse(ErrorCode::Invalid, message, format!("make it longer: truncate --size %512 {}", at.path));
    }
    Ok(())
}

/// Refuses what the copy can't go to, whatever a person agrees to.
pub(super) fn check_target(
    at: &HostPath,
    found: &Found,
    needed_bytes: u64,
    source: Option<&(&HostPath, Found)>,
) -> Result<(), ApiError> {
    if found.size_bytes >= needed_bytes {
        return Ok(());
    }
    let source = source.map_or_else(String::new, |(at, found)| format!(", and {}", described(at, found)));
    let message = format!("the disk of {needed_bytes} bytes has no room on {}{source}", described(at, found));
    refuse(ErrorCode::NoSpace, message, "name a larger file or device")
}

/// The copy could go in the wrong direction, so the message describes both sides.
pub(super) fn has_data(target: &HostPath, found: &Found, source: Option<&(&HostPath, Found)>) -> ApiError {
    let source = match source {
        Some((at, found)) => format!("The copy would come from {}", described(at, found)),
        None => "The copy would come from the VM's disk on the other host".to_owned(),
    };
    let message = format!("a copy would overwrite {}. {source}", described(target, found));
    let hint = format!(
        "if nobody needs what {} has, agree to lose it: --overwrite {0}. Its old content is kept until the copy has ended",
        in_full(target)
    );
    ApiError::new(ErrorCode::Refused, message).hint(hint)
}

pub(super) fn in_full(at: &HostPath) -> String {
    format!("{}:{}", at.host, at.path)
}

/// Size, content and last change, for a person who compares two sides.
fn described(at: &HostPath, found: &Found) -> String {
    let kind = match (&found.kind, found.is_blank) {
        (Some(kind), _) => kind.clone(),
        (None, true) => "blank".to_owned(),
        (None, false) => "data of an unknown kind".to_owned(),
    };
    let changed = match found.changed_unix_s {
        Some(seconds) => format!("last changed {}", timestamp(seconds.saturating_mul(1000))),
        None => "a device, which does not say when it was changed".to_owned(),
    };
    format!("{} ({}, {kind}, {changed})", in_full(at), DiskSize(found.size_bytes))
}

/// Looks at a file or device of this host.
///
/// # Errors
/// It is missing, in use, or nothing that can be a disk.
pub async fn look_here(call: &Call, path: String) -> Result<FoundDisk, ApiError> {
    let (config, host, state) = (&call.app.config, call.member.host, call.state());
    // Nothing locks the disks there of VMs that are off.
    let storages = state.folders_on(host).map(|(_, storage)| folder::vms(storage));
    let own: Vec<PathBuf> = storages.chain([config.state_dir.clone(), config.run_dir.clone()]).collect();
    let name = config.name.clone();
    let work = tokio::task::spawn_blocking(move || {
        look_at(&name, host, &own, Path::new(&path)).map_err(|error| with_owner(error, &state, host, path))
    });
    work.await.map_err(|error| internal("looking at a disk", &error))?
}

/// A person must not end the use of a disk by one VM, only to be refused afterwards.
fn with_owner(error: ApiError, state: &PoolState, host: HostId, path: String) -> ApiError {
    let Ok(device) = device::name(Path::new(&path), host) else { return error };
    match state.check_drive(None, host, &GivenReplica { path, device, overwrites: None }) {
        Err(Refusal::ReplicaTaken { vm, .. }) => {
            ApiError { message: format!("{}. It belongs to a disk of {vm}", error.message), ..error }.hint(WHERE_NOW)
        }
        _ => error,
    }
}

fn look_at(name: &str, host: HostId, own: &[PathBuf], path: &Path) -> Result<FoundDisk, ApiError> {
    let shown = format!("{name}:{}", path.display());
    if !path.is_absolute() {
        return refuse(
            ErrorCode::Invalid,
            format!("{shown} is not an absolute path"),
            "give a path such as /dev/vg0/web01",
        );
    }
    let fault = |error: std::io::Error| {
        let (message, hint) = match error.kind() {
            ErrorKind::NotFound => (format!("there is no {shown}"), "check the host's name and the path"),
            ErrorKind::InvalidInput => (
                format!("{shown} is neither a file nor a block device"),
                "name a raw disk: a file, a volume or a drive",
            ),
            ErrorKind::ResourceBusy => (
                format!(
                    "{shown} is in use: it, or a partition or volume on it, is mounted, or a program has opened it"
                ),
                "end that use first. lsblk and fuser show it",
            ),
            _ => (format!("cannot use {shown}: {error}"), "check its permissions and its drive"),
        };
        ApiError::new(ErrorCode::Refused, message).hint(hint)
    };
    let real = path.canonicalize().map_err(fault)?;
    if storages::is_in(&real, own) {
        return refuse(ErrorCode::Refused, format!("{shown} belongs to Evenkeel itself"), "name a disk of your own");
    }
    let file = alone::open(path).map_err(fault)?;
    let device = device::name(path, host).map_err(|error| ApiError::new(ErrorCode::Refused, error.to_string()))?;
    if file.metadata().map_err(fault)?.is_file() {
        check_file(name, path, &real)?;
    }
    Ok(FoundDisk { device, found: look::at(&file).map_err(fault)? })
}

/// Some file systems let a file be known by its path alone. So it must have one path only, and nobody but root may put another file there.
fn check_file(name: &str, path: &Path, real: &Path) -> Result<(), ApiError> {
    // As texts: to `Path`, `/srv//disk` and `/srv/disk` are the same.
    if path.as_os_str() != real.as_os_str() {
        return refuse(
            ErrorCode::Invalid,
            format!("{name}:{} leads to a file with another path", path.display()),
            format!("name the file itself: {name}:{}", real.display()),
        );
    }
    let folder = real.parent().unwrap_or(Path::new("/"));
    if storages::is_open_to_others(folder).map_err(|error| internal("looking at the folder of a disk", &error))? {
        return refuse(
            ErrorCode::Refused,
            format!("others than root can replace files in {} on {name}", folder.display()),
            "move the disk into a folder that belongs to root, and that nobody else can write to",
        );
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::fs::Permissions;
    use std::os::unix::fs::PermissionsExt;

    use ev_core::ids::MemberId;

    use super::*;

    fn at(host: &str, path: &str) -> HostPath {
        HostPath { host: host.to_owned(), path: path.to_owned() }
    }

    fn found(size_bytes: u64, kind: Option<&str>) -> Found {
        Found {
            size_bytes,
            kind: kind.map(str::to_owned),
            image: None,
            is_blank: false,
            changed_unix_s: Some(1_790_000_000),
            ends: "hash".to_owned(),
        }
    }

    #[test]
    fn the_refusal_of_a_copy_describes_both_sides_and_names_the_target_in_full() {
        let source = at("alpha", "/dev/vg0/web01");
        let refused = has_data(
            &at("beta", "/dev/vg0/web01"),
            &found(5 << 20, Some("ext4")),
            Some(&(&source, found(3 << 20, Some("gpt partition table")))),
        );
        for part in ["beta:/dev/vg0/web01 (5 MiB, ext4", "alpha:/dev/vg0/web01 (3 MiB, gpt", "last changed 2026-"] {
            assert!(refused.message.contains(part), "{refused:?}");
        }
        assert!(refused.hint.is_some_and(|hint| hint.contains("--overwrite beta:/dev/vg0/web01")));
    }

    #[test]
    fn a_target_that_is_too_small_is_refused() {
        let target = at("beta", "/srv/disk.raw");
        assert!(check_target(&target, &found(512, None), 512, None).is_ok());
        assert_eq!(check_target(&target, &found(512, None), 1024, None).unwrap_err().error, ErrorCode::NoSpace);
    }

    #[test]
    fn files_that_are_no_disks_or_are_in_use_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("disk.raw");
        let look = |path: &Path, own: &[PathBuf]| look_at("alpha", MemberId(1), own, path);
        assert!(look(&path, &[]).unwrap_err().message.contains("there is no alpha:/"));
        std::fs::write(&path, [7; 1024]).unwrap();
        assert_eq!(look(&path, &[]).unwrap().found.size_bytes, 1024);
        assert!(look(folder.path(), &[]).unwrap_err().message.contains("neither a file"));
        assert!(look(&path, &[folder.path().canonicalize().unwrap()]).unwrap_err().message.contains("Evenkeel itself"));
        let twice = PathBuf::from(format!("{}//disk.raw", folder.path().display()));
        assert!(look(&twice, &[]).unwrap_err().message.contains("another path"));
        std::fs::set_permissions(folder.path(), Permissions::from_mode(0o777)).unwrap();
        assert!(look(&path, &[]).unwrap_err().message.contains("others than root"));
        let _open = alone::open(&path).unwrap();
        assert!(look(&path, &[]).unwrap_err().message.contains("in use"));
    }
}
