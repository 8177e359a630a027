//! Makes a new VM of a snapshot: a host that has a copy makes images of its disks, and the new VM adopts them as it does uploaded ones.

use std::collections::BTreeSet;
use std::time::Duration;

use ev_api::library::{ImageState, ImageView};
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{HostId, SnapshotId, VmId};
use ev_core::jobs::Progress;
use ev_core::pool::{Command, Member as PoolMember, PoolState, Snapshot};
use ev_core::vm::DiskConfig;
use tokio::time::Instant;
use uuid::Uuid;

use crate::between_hosts::{DiscardImageHere, ImageSnapshotHere, SnapshotDisk};
use crate::errors::refuse;
use crate::ops::protection::placement;
use crate::ops::transfer::images;
use crate::ops::vm::new_vm;
use crate::ops::{Call, jobs, resolve};
use crate::pool::member::Member;
use crate::remote;

/// Time between two requests for the progress of a disk.
const ASK_INTERVAL: Duration = Duration::from_millis(500);
const ASK_TIMEOUT: Duration = Duration::from_secs(5);
/// A host that does not answer for so long ends the job.
const SILENT_MAX: Duration = Duration::from_secs(30);

/// The host that gets the new VM: as asked for, or the one with the fewest VMs. It has a copy of the snapshot.
///
/// # Errors
/// No host can get the new VM.
pub fn home<'a>(
    member: &Member,
    state: &'a PoolState,
    snapshot: &Snapshot,
    wanted: Option<&str>,
) -> Result<&'a PoolMember, ApiError> {
    if !snapshot.is_complete() {
        let hint = "ev snapshot-list shows how far it is";
        return refuse(ErrorCode::Refused, "no host has a complete copy of this snapshot yet", hint);
    }
    let names: Vec<String> = snapshot.hosts.iter().map(|host| state.member_name(*host)).collect();
    let Some(wanted) = wanted else {
        let others: BTreeSet<HostId> =
            state.hosts().map(|host| host.id).filter(|host| !snapshot.hosts.contains(host)).collect();
        let found = placement::least_used(member, state, &others);
        return found.ok_or_else(|| {
            let message = format!("the snapshot is only on {}, which does not answer", names.join(" and "));
            ApiError::new(ErrorCode::Refused, message).hint("start that host again, or repair the network to it")
        });
    };
    let host = resolve::host(state, wanted)?;
    if !snapshot.hosts.contains(&host.id) {
        let message = format!("{} has no copy of this snapshot", host.name);
        return refuse(ErrorCode::Refused, message, format!("name one of these hosts: {}", names.join(", ")));
    }
    Ok(host)
}

/// Carries out the pool master's part of a job. If the pool master fails, the next one begins again and has the host
/// make new copies. The host then deletes the copies of the earlier attempt.
///
/// # Errors
/// There is no new VM: why.
pub async fn carry_out(call: &Call, id: SnapshotId, (name, host): (&str, HostId), job: u64) -> Result<(), ApiError> {
    let state = call.state();
    let (_, snapshot) = resolve::snapshot(&state, &id.to_string())?;
    let home = resolve::host(&state, &state.member_name(host))?;
    let (vm, config) = (VmId(Uuid::new_v4()), new_vm::copied(&state, &snapshot.config)?);
    let copies: Vec<Uuid> = config.all_disks().map(|_| Uuid::new_v4()).collect();
    let new = |((place, disk), image): ((usize, &DiskConfig), &Uuid)| {
        (SnapshotDisk { id, place, image: *image, needed: copies.clone() }, disk.size_bytes)
    };
    let disks: Vec<(SnapshotDisk, u64)> = config.all_disks().zip(&copies).map(new).collect();
    if let Err(error) = copy_disks(call, home, (snapshot.vm, vm), &disks).await {
        discard(call, home, &disks).await;
        return Err(error);
    }
    let create = Command::VmCreate { id: vm, name: name.to_owned(), config: Box::new(config), host: home.id };
    match jobs::step(call, job, Some(create)).await {
        // Meanwhile, an earlier pool master has still created the VM.
        Err(_) if jobs::is_begun(call, job) => Ok(()),
        result => result,
    }
}

/// Gives the new VM copies of these disks of the old one.
async fn copy_disks(
    call: &Call,
    home: &PoolMember,
    (old, new): (VmId, VmId),
    disks: &[(SnapshotDisk, u64)],
) -> Result<(), ApiError> {
    let total_bytes = disks.iter().map(|(_, size_bytes)| size_bytes).sum();
    let mut done_bytes = 0_u64;
    for (disk, size_bytes) in disks {
        let tell = |of_disk: u64| {
            let text = format!("{} copies the disks", home.name);
            let progress = Progress { done_bytes: done_bytes + of_disk, total_bytes, left_s: None, text };
            call.member.live.works(disk.id.0, progress);
        };
        image(call, home, old, disk, tell).await?;
        done_bytes += size_bytes;
    }
    // The host removes the disks of a VM that does not exist after an hour. So it adopts them only when all are copied.
    for (disk, size_bytes) in disks {
        // If the host's daemon was restarted meanwhile, the host must copy the disk again.
        image(call, home, old, disk, |_| {}).await?;
        images::adopt(call, home, new, disk.place, disk.image, *size_bytes).await?;
    }
    Ok(())
}

/// Has the host delete copies that no VM will use. If the host does not answer, it deletes them some minutes later.
async fn discard(call: &Call, home: &PoolMember, disks: &[(SnapshotDisk, u64)]) {
    for (disk, _) in disks {
        let request = DiscardImageHere { id: disk.image.to_string() };
        let asked = tokio::time::timeout(ASK_TIMEOUT, remote::ask(&call.member, home, request)).await;
        if !matches!(asked, Ok(Ok(()))) {
            tracing::warn!(host = home.name, image = %disk.image, "could not delete an unneeded copy of a disk now");
        }
    }
}

/// Has the host make an image of a disk, and asks again and again how far it is. After a restart, the host begins again.
async fn image(
    call: &Call,
    home: &PoolMember,
    vm: VmId,
    disk: &SnapshotDisk,
    tell: impl Fn(u64),
) -> Result<(), ApiError> {
    let mut answered = Instant::now();
    loop {
        let question = ImageSnapshotHere { vm: vm.to_string(), disk: disk.clone() };
        let asked = tokio::time::timeout(ASK_TIMEOUT, remote::ask(&call.member, home, question)).await;
        match asked.map(|answer| answer.map(|ImageView { state, .. }| state)) {
            Ok(Ok(ImageState::Ready { .. })) => return Ok(()),
            Ok(Ok(ImageState::Failed { error })) => return Err(error),
            Ok(Ok(ImageState::Converting { done_bytes, .. })) => {
                answered = Instant::now();
                tell(done_bytes);
            }
            Ok(Ok(ImageState::Uploading)) => answered = Instant::now(),
            Ok(Err(error)) if error.error != ErrorCode::Unreachable => return Err(error),
            Ok(Err(_)) | Err(_) if answered.elapsed() >= SILENT_MAX => {
                let message = format!("{} has not answered for {} s", home.name, SILENT_MAX.as_secs());
                return refuse(ErrorCode::Unreachable, message, "make the new VM again when that host is back");
            }
            Ok(Err(_)) | Err(_) => {}
        }
        tokio::time::sleep(ASK_INTERVAL).await;
    }
}
