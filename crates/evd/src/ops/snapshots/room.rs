//! Looks whether the hosts have room for a snapshot, before it is taken.

use std::path::Path;
use std::time::Duration;

use ev_api::{ApiError, ErrorCode};
use ev_core::availability::master::Storage;
use ev_core::pool::{Member as PoolMember, PoolState};
use ev_core::size::DiskSize;
use ev_core::snapshots::Plan;
use ev_core::vm::Vm;

use super::needs;
use crate::between_hosts::{NeededRoom, NewCopiesFor, ShowSnapshotRoom};
use crate::errors::refuse;
use crate::host::clock::{timestamp, unix_ms_now};
use crate::ops::Call;
use crate::remote;

const ASK_TIMEOUT: Duration = Duration::from_secs(3);
const MIB: u64 = 1 << 20;

/// Returns what to tell the person who has asked: how old a replica is that is out of date.
///
/// # Errors
/// A host has no room.
pub async fn check(
    call: &Call,
    state: &PoolState,
    vm: &Vm,
    plan: &Plan,
    copies: NewCopiesFor,
) -> Result<Vec<String>, ApiError> {
    let mut notes = Vec::new();
    for host in state.hosts().filter(|host| plan.hosts.contains(&host.id)) {
        let last_write = check_host(call, state, vm, host, copies).await?;
        if plan.is_out_of_date {
            notes.push(age_note(&host.name, last_write));
        }
    }
    Ok(notes)
}

fn age_note(host: &str, last_write_unix_ms: Option<u64>) -> String {
    let Some(last) = last_write_unix_ms else {
        return format!("the replica on {host} is out of date, and {host} does not say since when");
    };
    let hours = unix_ms_now().saturating_sub(last) / 3_600_000;
    let age = if hours < 48 { format!("{hours} h") } else { format!("{} days", hours / 24) };
    format!(
        "the replica on {host} is out of date. Its last write was {age} ago, at {}. The snapshot keeps that state",
        timestamp(last)
    )
}

/// Returns when the VM's disks were last written there. A host that does not say what it has is taken to have room: it drops the copy
/// if it has not.
///
/// # Errors
/// The host has no room.
pub async fn check_host(
    call: &Call,
    state: &PoolState,
    vm: &Vm,
    host: &PoolMember,
    copies: NewCopiesFor,
) -> Result<Option<u64>, ApiError> {
    let question = ShowSnapshotRoom { vm: vm.id.to_string(), copies };
    let asked = tokio::time::timeout(ASK_TIMEOUT, remote::ask(&call.member, host, question)).await;
    let Ok(Ok(room)) = asked else { return Ok(None) };
    let Some(full) = room.file_systems.iter().find(|on| !has_room(on)) else { return Ok(room.last_write_unix_ms) };
    let numbers = [full.needed_bytes, full.free_bytes, reserve_bytes(full)];
    let [needed, free, reserve] = numbers.map(DiskSize);
    let message = format!(
        "{} has no room for a copy of the disks of {} in {}: it needs {needed}, {free} are free, and {reserve} must stay \
         free for running VMs",
        host.name, vm.name, full.folder
    );
    let hint = if full.has_snapshots {
        what_helps(call, state, host)
    } else {
        format!("free space there on {}, or make that file system larger", host.name)
    };
    refuse(ErrorCode::NoSpace, message, hint)
}

/// Checks this host's room for the restore of a backup over the VM with this folder. It can block.
///
/// # Errors
/// A message that names the file system.
pub fn check_for_backup(folder: &Path, taken_bytes: &[(usize, u64)], keeps_present: bool) -> Result<(), String> {
    let room = needs::look_for_backup(folder, taken_bytes, keeps_present);
    let room = room.ok_or_else(|| format!("the folder {} is missing: mount the storage default", folder.display()))?;
    let Some(full) = room.file_systems.iter().find(|on| !has_room(on)) else { return Ok(()) };
    let [needed, free, reserve] = [full.needed_bytes, full.free_bytes, reserve_bytes(full)].map(DiskSize);
    Err(format!(
        "the restore needs {needed} in {}, but {free} are free, and {reserve} must stay free for running VMs: free space there, or \
         restore the backup as a new VM (--name, --host)",
        full.folder
    ))
}

fn reserve_bytes(on: &NeededRoom) -> u64 {
    Storage { free_bytes: on.free_bytes, total_bytes: on.total_bytes }.reserve_bytes()
}

fn has_room(on: &NeededRoom) -> bool {
    on.free_bytes >= reserve_bytes(on).saturating_add(on.needed_bytes)
}

/// The command that frees the most space on a host.
fn what_helps(call: &Call, state: &PoolState, host: &PoolMember) -> String {
    let kept = call.member.live.status_of(host.id).map(|status| status.kept).unwrap_or_default();
    let snapshots = kept.snapshot_bytes.iter().filter_map(|(id, bytes)| {
        let snapshot = state.snapshots.get(id).filter(|snapshot| snapshot.is_listed())?;
        let vm = state.vms.get(&snapshot.vm)?;
        Some((*bytes, format!("ev snapshot-delete {} {}", vm.name, snapshot.name)))
    });
    let deleted = kept
        .deleted_bytes
        .iter()
        .filter_map(|(id, bytes)| Some((*bytes, format!("ev vm-purge {}", state.deleted.get(id)?.vm.name))));
    match snapshots.chain(deleted).max().filter(|(bytes, _)| *bytes >= MIB) {
        Some((bytes, command)) => format!("this frees {} there: {command}", DiskSize(bytes)),
        None => format!("free space on {}, or make its file system larger", host.name),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_person_is_told_how_old_a_replica_is() {
        let hour_ms = 3_600_000;
        let now = unix_ms_now();
        assert!(age_note("beta", Some(now - 5 * hour_ms)).contains("5 h ago"));
        assert!(age_note("beta", Some(now - 72 * hour_ms)).contains("3 days ago"));
        assert!(age_note("beta", None).contains("does not say"));
    }
}
