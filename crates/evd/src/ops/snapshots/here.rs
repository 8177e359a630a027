//! What the pool master asks each host to do with its copies of snapshots.

use std::fs::File;
use std::io;
use std::num::NonZeroU64;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use ev_api::library::ImageView;
use ev_api::{ApiError, ErrorCode};
use ev_core::features::FeatureLevel;
use ev_core::ids::{SnapshotId, VmId};
use ev_core::vm::Vm;
use ev_wire::am::{AmAnswer, AmCall};
use rustix::fs::Advice;
use uuid::Uuid;

use super::needs::{self, last_write, replicas};
use crate::app::App;
use crate::between_hosts::{
    HASHED_BYTES_MAX, HashedPart, NewCopies, NewCopiesFor, Restore, SnapshotDisk, SnapshotInstant, SnapshotRoom,
};
use crate::between_sites::Measured;
use crate::errors::{internal, refuse};
use crate::ops::Call;
use crate::ops::transfer::images;
use crate::ops::vm::ask_am::{ask_am, wrong_answer};
use crate::stores::files;
use crate::vms::process;

const TAKE_TIMEOUT: Duration = Duration::from_secs(120);
const RESTORE_TIMEOUT: Duration = Duration::from_secs(24 * 3600);
/// How long this host may take to learn what the pool master has just committed.
const NEWS_TIMEOUT: Duration = Duration::from_secs(10);

/// The space that copies of this VM's disks need on this host.
pub async fn room(app: &App, vm: Uuid, copies: NewCopiesFor) -> Result<SnapshotRoom, ApiError> {
    let folder = app.vm_state(VmId(vm));
    let look = move || {
        needs::look(&folder, copies).ok_or_else(|| {
            let message = format!("this host has no folder {}", folder.display());
            ApiError::new(ErrorCode::NotFound, message)
        })
    };
    tokio::task::spawn_blocking(look).await.map_err(|error| internal("looking at the storage", &error))?
}

pub async fn measure(app: Arc<App>, vm: Uuid) -> Result<Measured, ApiError> {
    let look = move || {
        app.storage.check().map_err(|away| ApiError::new(ErrorCode::Refused, away.to_string()))?;
        needs::measure(&app.vm_state(VmId(vm)))
            .ok_or_else(|| ApiError::new(ErrorCode::Refused, "its storage can't be measured"))
    };
    tokio::task::spawn_blocking(look).await.map_err(|error| internal("looking at the storage", &error))?
}

pub async fn take(
    app: &App,
    vm: Uuid,
    NewCopies { id, hosts, no_freeze }: NewCopies,
) -> Result<SnapshotInstant, ApiError> {
    let last_write_unix_ms = last_write(&replicas(&app.vm_state(VmId(vm))));
    let answer = ask_am(app, VmId(vm), &AmCall::Snapshot { id, hosts, no_freeze }, TAKE_TIMEOUT).await?;
    let AmAnswer::Snapshot { unix_ms, not_quiesced } = answer else { return Err(wrong_answer()) };
    Ok(SnapshotInstant { unix_ms, not_quiesced, last_write_unix_ms })
}

/// Makes the new files of all disks, or removes them. An older Availability Manager makes each file when it needs it.
pub async fn prepare(call: &Call, vm: Uuid, id: Option<SnapshotId>) -> Result<(), ApiError> {
    let answer = ask_am(&call.app, VmId(vm), &AmCall::Status, process::CALL_TIMEOUT).await?;
    if !matches!(answer, AmAnswer::Status(report) if report.features >= FeatureLevel::SAFE_BACKUPS) {
        return Ok(());
    }
    let answer = ask_am(&call.app, VmId(vm), &AmCall::SnapshotPrepare { id }, RESTORE_TIMEOUT).await?;
    if answer == AmAnswer::Done { Ok(()) } else { Err(wrong_answer()) }
}

/// Gives this host's replicas the content of a snapshot, under the record that the pool master has committed for that.
pub async fn restore(call: &Call, vm: Uuid, Restore { id, at }: Restore) -> Result<(), ApiError> {
    let is_it = |vm: &&Vm| vm.reverting == Some(id) && vm.authority.generation == at;
    let mut states = call.member.states();
    let news = states.wait_for(|state| state.vms.get(&VmId(vm)).is_some_and(|vm| vm.authority.generation >= at));
    let state = tokio::time::timeout(NEWS_TIMEOUT, news).await.ok().and_then(Result::ok).map(|state| state.clone());
    let Some(known) = state.as_ref().and_then(|state| state.vms.get(&VmId(vm))).filter(is_it) else {
        let message = "this host does not know that the VM goes back to this snapshot";
        return refuse(ErrorCode::Conflict, message, "something else may have changed the VM: try again");
    };
    // The new histories of all replicas begin under this record.
    ask_am(&call.app, VmId(vm), &AmCall::Vm(Box::new(known.clone())), process::CALL_TIMEOUT).await?;
    // The files are there already, unless the Availability Manager was restarted.
    prepare(call, vm, Some(id)).await?;
    let AmAnswer::Done = ask_am(&call.app, VmId(vm), &AmCall::SnapshotRestore { id }, RESTORE_TIMEOUT).await? else {
        return Err(wrong_answer());
    };
    Ok(())
}

/// Makes an image of a disk of a snapshot, for a new VM, or says how far that is. This has a thread of its own, because
/// storage that hangs would block the other tasks of this daemon.
pub async fn image(app: &Arc<App>, vm: Uuid, disk: SnapshotDisk) -> Result<ImageView, ApiError> {
    let app = Arc::clone(app);
    let made = tokio::task::spawn_blocking(move || make_image(&app, vm, disk)).await;
    made.map_err(|error| internal("copying a disk of a snapshot", &error))?
}

fn make_image(
    app: &App,
    vm: Uuid,
    SnapshotDisk { id, place, image, needed }: SnapshotDisk,
) -> Result<ImageView, ApiError> {
    if app.images.state(image).is_none() {
        app.storage.check().map_err(|away| ApiError::new(ErrorCode::Refused, away.to_string()))?;
        let disk = files::replica(&files::snapshot(&app.vm_state(VmId(vm)), id), place);
        match app.images.copy(image, disk) {
            // Another request has begun the same copy since the check above.
            Err(error) if error.error == ErrorCode::Conflict => {}
            begun => begun?,
        }
    }
    app.images.keep(&needed);
    images::show_here(app, image)
}

/// Hashes a part of a snapshot's disk piece by piece, as it is on the storage.
pub async fn hashes(app: &App, vm: Uuid, part: HashedPart) -> Result<Vec<String>, ApiError> {
    let disk = files::replica(&files::snapshot(&app.vm_state(VmId(vm)), part.id), part.place);
    let read = tokio::task::spawn_blocking(move || hash(&disk, part)).await;
    read.map_err(|error| internal("hashing a part of a snapshot", &error))?.map_err(|error| {
        ApiError::new(ErrorCode::Refused, format!("cannot read the copy of a snapshot: {error}"))
            .hint("look at the storage of this host (kernel log, smartctl)")
    })
}

fn hash(disk: &Path, part: HashedPart) -> io::Result<Vec<String>> {
    if part.bytes > HASHED_BYTES_MAX || !(1..=HASHED_BYTES_MAX).contains(&part.piece_bytes) {
        return Err(io::ErrorKind::InvalidInput.into());
    }
    let file = File::open(disk)?;
    // What the page cache holds says nothing about the storage. It also needs the memory for the guests.
    let forget = || rustix::fs::fadvise(&file, part.offset, NonZeroU64::new(part.bytes), Advice::DontNeed);
    forget()?;
    let (end, mut offset, mut hashes) = (part.offset + part.bytes, part.offset, Vec::new());
    let mut piece = Vec::new();
    while offset < end {
        let bytes = part.piece_bytes.min(end - offset);
        piece.resize(usize::try_from(bytes).map_err(io::Error::other)?, 0);
        file.read_exact_at(&mut piece, offset)?;
        hashes.push(blake3::hash(&piece).to_hex().to_string());
        offset += bytes;
    }
    forget()?;
    Ok(hashes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pieces_of_a_disk_are_hashed_one_by_one() {
        let folder = tempfile::tempdir().unwrap();
        let disk = folder.path().join("disk-0.raw");
        std::fs::write(&disk, [vec![1; 4096], vec![2; 4096], vec![1; 2048]].concat()).unwrap();
        let part = |offset, bytes, piece_bytes| {
            let part = HashedPart { id: SnapshotId(Uuid::nil()), place: 0, offset, bytes, piece_bytes };
            hash(&disk, part)
        };
        let of = |bytes: &[u8]| blake3::hash(bytes).to_hex().to_string();
        assert_eq!(part(4096, 6144, 4096).unwrap(), [of(&[2; 4096]), of(&[1; 2048])]);
        assert_eq!(part(0, 8192, 8192).unwrap().len(), 1);
        assert!(part(8192, 4096, 4096).is_err(), "the disk ends before");
        assert!(part(0, u64::MAX, 1).is_err());
    }
}
