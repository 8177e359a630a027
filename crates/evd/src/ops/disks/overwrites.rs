//! Checks the files and devices to which a VM's disks are copied, and those that a person agrees to overwrite.

use std::collections::BTreeMap;

use ev_api::storage::HostPath;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{DiskId, HostId};
use ev_core::pool::{Command, Member as PoolMember, PoolState, Refusal, StorageChange};
use ev_core::replica_place::GivenReplica;
use ev_core::vm::{DiskConfig, Vm};
use ev_storage::known::{FindError, KnownDisk};

use super::disk_places::{LOOK_TIMEOUT, check_owner, check_target, has_data, in_full, look, may_name_files};
use crate::between_hosts::{FindDisks, Whereabouts};
use crate::errors::{internal, refuse};
use crate::ops::{Call, resolve};
use crate::pool::refusals;
use crate::remote;

/// A disk whose replica on one host is a person's file or device.
struct Named<'a> {
    disk: &'a DiskConfig,
    given: &'a GivenReplica,
    now: Whereabouts,
}

/// The changes that a person has asked for. They are checked, and not made yet.
#[derive(Default)]
pub struct Agreed(BTreeMap<(DiskId, HostId), (StorageChange, String)>);

impl Agreed {
    /// # Errors
    /// A path is another VM's, it is unclear which disk it is for, or nothing can be copied there now.
    pub async fn check(call: &Call, vm: &Vm, targets: &[HostPath]) -> Result<Self, ApiError> {
        let (state, mut agreed, mut seen) = (call.state(), Self::default(), Vec::<(HostId, GivenReplica)>::new());
        for target in targets {
            may_name_files(call)?;
            let named = named_on(call, vm, resolve::host(&state, &target.host)?).await?;
            if named.is_empty() {
                return Err(no_disk(vm, target));
            }
            let (host, found) = look(call, &state, target).await?;
            let overwrites = Some(found.found.ends.clone());
            let given = GivenReplica { path: target.path.clone(), device: found.device, overwrites };
            let meant = meant(vm, &named, target, &given);
            // The owner is the most useful answer.
            check_owner(&state, meant.as_ref().ok().map(|meant| meant.disk.id), host.id, &given)?;
            let meant = meant?;
            check_target(target, &found.found, meant.disk.size_bytes, None)?;
            if seen.contains(&(host.id, given.clone())) {
                continue;
            }
            let is_twice = seen.iter().any(|(on, other)| given.overlaps(host.id, (*on, other)));
            if is_twice || agreed.0.contains_key(&(meant.disk.id, host.id)) {
                let message =
                    format!("{} is the same drive as another --overwrite, or is for the same disk", in_full(target));
                return refuse(ErrorCode::Invalid, message, "name one file or device for each replica");
            }
            seen.push((host.id, given.clone()));
            agreed.0.insert((meant.disk.id, host.id), change(&state, vm, meant, host, given)?);
        }
        Ok(agreed)
    }

    /// Returns a note for each change.
    ///
    /// # Errors
    /// The pool has changed since the check.
    pub async fn propose(self, call: &Call) -> Result<Vec<String>, ApiError> {
        let mut notes = Vec::new();
        for (change, note) in self.0.into_values() {
            call.unfinished().propose(Command::Storages { change }).await?;
            notes.push(note);
        }
        Ok(notes)
    }

    /// Checks that a host can begin the VM's other replicas on the files and devices that were named for them.
    ///
    /// # Errors
    /// One of them is gone, in use, or has changed since.
    pub async fn check_others(&self, call: &Call, vm: &Vm, host: &PoolMember) -> Result<(), ApiError> {
        let state = call.state();
        let named = named_on(call, vm, host).await?;
        for Named { disk, given, now } in named.iter().filter(|one| !self.0.contains_key(&(one.disk.id, host.id))) {
            let path = if let Whereabouts::At(path) = now { path } else { &given.path };
            let target = HostPath { host: host.name.clone(), path: path.clone() };
            if *now == Whereabouts::Absent {
                let message = format!(
                    "disk {} of {} had {}, which is gone or is another one now",
                    disk.place,
                    vm.name,
                    in_full(&target)
                );
                let hint = format!("connect it, or name a new file or drive: --overwrite {}:PATH", host.name);
                return refuse(ErrorCode::Refused, message, hint);
            }
            let (_, found) = look(call, &state, &target).await?;
            check_target(&target, &found.found, disk.size_bytes, None)?;
            if !found.found.is_blank && given.overwrites.as_ref() != Some(&found.found.ends) {
                return Err(has_data(&target, &found.found, None));
            }
        }
        Ok(())
    }
}

fn no_disk(vm: &Vm, target: &HostPath) -> ApiError {
    ApiError::new(ErrorCode::NotFound, format!("{} has no disk on {}", vm.name, in_full(target)))
        .hint("ev disk-show says where its disks are. Another path is accepted if exactly one of its drives on that host is gone")
}

/// The disk that has this identity, or else this path, or else the only one whose drive is gone.
fn meant<'a>(
    vm: &Vm,
    named: &'a [Named<'a>],
    target: &HostPath,
    given: &GivenReplica,
) -> Result<&'a Named<'a>, ApiError> {
    if let Some(known) = named.iter().find(|one| given.device.is_some() && one.given.device == given.device) {
        return Ok(known);
    }
    let gone: Vec<_> = named.iter().filter(|one| one.now == Whereabouts::Absent).collect();
    match (named.iter().find(|one| one.given.path == given.path), gone.as_slice()) {
        (Some(Named { disk, now: Whereabouts::At(now), .. }), _) if *now != given.path => {
            let message = format!(
                "{} is not the drive of {} any more: disk {} is now {now}",
                in_full(target),
                vm.name,
                disk.place
            );
            refuse(ErrorCode::Refused, message, "Evenkeel uses it under that name. To replace it, disconnect it first")
        }
        (Some(one), _) | (None, &[one]) => Ok(one),
        (None, _) => Err(no_disk(vm, target)),
    }
}

/// A replica that counts is never overwritten. But its file can have moved.
fn change(
    state: &PoolState,
    vm: &Vm,
    meant: &Named<'_>,
    host: &PoolMember,
    given: GivenReplica,
) -> Result<(StorageChange, String), ApiError> {
    let (disk, is_moved) = (meant.disk.id, given.path != meant.given.path);
    if is_moved && state.features < FeatureLevel::KNOWN_DRIVES {
        return refuse(
            ErrorCode::Refused,
            "a disk gets another path only when all members are upgraded",
            "see ev host-list",
        );
    }
    let (subject, place) =
        (format!("disk {} of {}", meant.disk.place, vm.name), format!("{}:{}", host.name, given.path));
    if vm.authority.good.get(&disk).is_some_and(|good| !good.contains(&host.id)) {
        let note = format!("{subject} is copied to {place}, and overwrites what is there");
        return Ok((StorageChange::Overwrite { vm: vm.id, disk, host: host.id, given }, note));
    }
    let Some(identity) = given.device.filter(|identity| is_moved && meant.given.device.as_ref() == Some(identity))
    else {
        return Err(refusals::of_state(&Refusal::ReplicaIsGood));
    };
    let note = format!("{subject} is now {place}. It is up to date, so nothing is overwritten");
    Ok((StorageChange::Rename { vm: vm.id, disk, host: host.id, identity, path: given.path }, note))
}

async fn named_on<'a>(call: &Call, vm: &'a Vm, host: &PoolMember) -> Result<Vec<Named<'a>>, ApiError> {
    let on_host = |(_, disk): (usize, &'a DiskConfig)| Some((disk, disk.given().find(|(on, _)| *on == host.id)?.1));
    let disks: Vec<_> = vm.config.all_disks().filter_map(on_host).collect();
    let mut found = Vec::new();
    // A host of release 0.2 can't search.
    if !disks.is_empty()
        && call.state().supports.get(&host.id).is_some_and(|its| its.level >= FeatureLevel::KNOWN_DRIVES)
    {
        let known = disks.iter().map(|(_, given)| (*given).clone()).collect();
        let Ok(answer) = tokio::time::timeout(LOOK_TIMEOUT, remote::ask(&call.member, host, FindDisks { known })).await
        else {
            return refuse(ErrorCode::Refused, format!("a drive of {} does not answer", host.name), "check its drives");
        };
        found = answer?;
    }
    let found = found.into_iter().chain(std::iter::repeat(Whereabouts::Unknown));
    Ok(disks.into_iter().zip(found).map(|((disk, given), now)| Named { disk, given, now }).collect())
}

/// Where these files and devices of this host are now.
///
/// # Errors
/// The search has crashed.
pub async fn find_here(host: HostId, known: Vec<GivenReplica>) -> Result<Vec<Whereabouts>, ApiError> {
    let find = move |given: &GivenReplica| match KnownDisk::of(given, host).find() {
        Ok(path) => Whereabouts::At(path.display().to_string()),
        Err(FindError::Missing | FindError::Other) => Whereabouts::Absent,
        Err(FindError::Several(_) | FindError::Io(_)) => Whereabouts::Unknown,
    };
    let work = tokio::task::spawn_blocking(move || known.iter().map(find).collect());
    work.await.map_err(|error| internal("looking for disks", &error))
}
