//! Compares both copies of a snapshot, by hashes and at a low rate. A difference is reported only if a second reading finds it, too.

use std::time::{Duration, Instant};

use ev_api::{ApiError, ErrorCode};
use ev_core::ids::SnapshotId;
use ev_core::pool::{Command, Compared, Member as PoolMember, SnapshotPurpose};
use ev_core::report::{Difference, add_differences};
use ev_core::scrub::{SCRUB_BYTES_PER_S, copies};
use ev_core::snapshots::Wanted;
use ev_core::vm::Vm;
use futures::future::join_all;

use super::{room, take};
use crate::between_hosts::{HASHED_BYTES_MAX, HashSnapshotHere, HashedPart, NewCopiesFor};
use crate::errors::{internal, refuse};
use crate::host::clock::unix_ms_now;
use crate::ops::{Call, resolve};
use crate::remote;

/// The first reading hashes pieces of this size, the second one blocks of this size.
const PIECE_BYTES: u64 = 1 << 20;
const BLOCK_BYTES: u64 = 4096;
const HASH_TIMEOUT: Duration = Duration::from_secs(60);

/// Takes a snapshot that both hosts keep until they are compared.
///
/// # Errors
/// It can't be taken now, or there is not enough room.
pub async fn take_for_comparison(call: &Call, vm: &Vm) -> Result<(), ApiError> {
    let state = call.state();
    let plan = take::planned(&call.member, &state, vm, Wanted::default())?;
    if plan.hosts.len() < 2 {
        return refuse(ErrorCode::Refused, "only one host can take part", "the comparison is tried again later");
    }
    room::check(call, &state, vm, &plan, NewCopiesFor::Snapshot).await?;
    let name = (copies::SNAPSHOT_NAME, SnapshotPurpose::Comparison);
    // Windows would take a freeze for a full backup.
    take::take_now(call, vm.id, name, Wanted { no_freeze: true, ..Wanted::default() }, None).await.map(drop)
}

/// Compares all disks, and notes each outcome in the pool state.
///
/// # Errors
/// The comparison was not completed: why.
pub async fn compare(call: &Call, id: SnapshotId) -> Result<(), ApiError> {
    let state = call.state();
    let (_, snapshot) = resolve::snapshot(&state, &id.to_string())?;
    let hosts: Vec<&PoolMember> = state.hosts().filter(|host| snapshot.hosts.contains(&host.id)).collect();
    for (place, disk) in snapshot.config.all_disks() {
        let whole = HashedPart { id, place, offset: 0, bytes: disk.size_bytes, piece_bytes: PIECE_BYTES };
        let outcome = compare_disk(call, &snapshot.vm.to_string(), &hosts, whole).await?;
        call.propose(Command::DiskCompared { vm: snapshot.vm, disk: disk.id, outcome }).await?;
    }
    Ok(())
}

async fn compare_disk(call: &Call, vm: &str, hosts: &[&PoolMember], whole: HashedPart) -> Result<Compared, ApiError> {
    let mut outcome = Compared::default();
    while outcome.compared_bytes < whole.bytes {
        if !call.member.is_master() {
            return refuse(ErrorCode::NotMaster, "another host is pool master now", "it compares them again");
        }
        let begin = Instant::now();
        let (offset, left) = (outcome.compared_bytes, whole.bytes - outcome.compared_bytes);
        let part = HashedPart { offset, bytes: left.min(HASHED_BYTES_MAX), ..whole };
        for Difference { offset, bytes } in differences(call, vm, hosts, part).await? {
            let again = HashedPart { offset, bytes, piece_bytes: BLOCK_BYTES, ..whole };
            let found = differences(call, vm, hosts, again).await?;
            outcome.different_bytes += found.iter().map(|place| place.bytes).sum::<u64>();
            add_differences(&mut outcome.differences, found);
        }
        outcome.compared_bytes += part.bytes;
        let least = Duration::from_millis(part.bytes * 1_000 / SCRUB_BYTES_PER_S);
        tokio::time::sleep(least.saturating_sub(begin.elapsed())).await;
    }
    let now_unix_ms = unix_ms_now();
    Ok(Compared { unix_ms: now_unix_ms, told_unix_ms: now_unix_ms, ..outcome })
}

/// The pieces of a part whose hashes are not the same on all hosts.
async fn differences(
    call: &Call,
    vm: &str,
    hosts: &[&PoolMember],
    part: HashedPart,
) -> Result<Vec<Difference>, ApiError> {
    let asked = hosts.iter().map(|host| async move {
        let question = HashSnapshotHere { vm: vm.to_owned(), part };
        let answer = tokio::time::timeout(HASH_TIMEOUT, remote::ask(&call.member, host, question)).await;
        answer.map_err(|error| internal("waiting for the hashes of a host", &error))?
    });
    let hashes = join_all(asked).await.into_iter().collect::<Result<Vec<Vec<String>>, ApiError>>()?;
    let mut found = Vec::new();
    for (piece, offset) in (part.offset..part.offset + part.bytes).step_by(step(part.piece_bytes)).enumerate() {
        let of_hosts = || hashes.iter().map(|of_host| of_host.get(piece));
        if of_hosts().any(|hash| hash != of_hosts().next().flatten()) {
            found.push(Difference { offset, bytes: part.piece_bytes.min(part.offset + part.bytes - offset) });
        }
    }
    Ok(found)
}

fn step(piece_bytes: u64) -> usize {
    usize::try_from(piece_bytes).expect("pieces fit in memory")
}
