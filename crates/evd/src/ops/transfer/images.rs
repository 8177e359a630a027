//! Disk images: uploaded to the host that will run the VM, converted there, adopted by the VM.

use ev_api::library::{ImageHome, ImageState, ImageUpload, ImageView, UploadView};
use ev_api::{ApiError, ErrorCode};
use ev_core::ids::{HostId, ImageId, VmId};
use ev_core::jobs::{Answer, Converts};
use ev_core::pool::{Command, JobKind, Member as PoolMember, Outcome, PoolState};
use uuid::Uuid;

use super::conversions;
use crate::app::App;
use crate::between_hosts::{Adopt, AdoptImage, ShowImageHere, ShowImageUploadHere};
use crate::errors::internal;
use crate::ops::protection::placement;
use crate::ops::{Call, resolve};
use crate::remote;
use crate::stores::files;
use crate::stores::images::staged::Staged;
use crate::stores::unfinished::Turn;
use crate::stores::uploads::{Part, check_file_name};

/// The host that a new VM's images go to: as wished, or chosen if nothing is named.
pub fn home(call: &Call, host: &str) -> Result<ImageHome, ApiError> {
    let state = call.state();
    let host = if host.is_empty() { placement::home(&call.member, &state)? } else { resolve::host(&state, host)? };
    Ok(ImageHome { host: host.name.clone(), takes_names: true })
}

/// The host that takes an upload.
pub fn host_for(call: &Call, upload: &ImageUpload) -> Result<PoolMember, ApiError> {
    check_file_name(&upload.name)?;
    resolve::host(&call.state(), &upload.host).cloned()
}

/// Keeps a job for the conversion that the host has begun. The conversion needs no job, so it continues if the pool can't commit one now.
pub async fn begin_job(call: &Call, host: &PoolMember, name: &str, view: ImageView) -> ImageView {
    let name = if name.is_empty() { view.id.to_string() } else { name.to_owned() };
    let job = match call.propose(Command::ImageJob { image: ImageId(view.id), host: host.id, name }).await {
        Ok(Outcome::Job(number)) => Some(number),
        Ok(_) => None,
        Err(error) => {
            tracing::warn!(%error, image = %view.id, "no job shows the conversion of an image");
            None
        }
    };
    ImageView { job, ..view }
}

fn job_of(state: &PoolState, image: Uuid) -> Option<u64> {
    let is_its = |kind: &JobKind| matches!(kind, JobKind::ConvertImage { image: of, .. } if of.0 == image);
    state.jobs.iter().rev().find(|(_, job)| is_its(&job.kind)).map(|(number, _)| *number)
}

/// How far the conversion is, by the host that has the image.
pub async fn show(call: &Call, id: String, host: &str) -> Result<ImageView, ApiError> {
    let state = call.state();
    let view = remote::ask(&call.member, resolve::host(&state, host)?, ShowImageHere { id }).await?;
    Ok(ImageView { job: job_of(&state, view.id), ..view })
}

/// How much of an image has arrived, by the host that gets it.
pub async fn show_upload(call: &Call, id: String, host: &str) -> Result<UploadView, ApiError> {
    remote::ask(&call.member, resolve::host(&call.state(), host)?, ShowImageUploadHere { id }).await
}

pub fn show_upload_here(app: &App, id: Uuid) -> UploadView {
    // In this order: an upload that ends in between is complete.
    let upload = app.unfinished_images.view(&id.to_string());
    match app.images.state_of_waiting(id) {
        None | Some(ImageState::Uploading) => upload,
        Some(ImageState::Converting { .. } | ImageState::Ready { .. } | ImageState::Failed { .. }) => {
            UploadView::Complete
        }
    }
}

/// Asks the host how far the conversion is until it is over, and returns its outcome. The job shows the progress.
///
/// # Errors
/// The conversion has failed: why.
pub async fn follow(call: &Call, image: ImageId, host: HostId) -> Result<String, ApiError> {
    conversions::follow(call, Converts::Image, image.0, host, || ask_host(call, image, host)).await
}

async fn ask_host(call: &Call, image: ImageId, host: HostId) -> Answer {
    let state = call.state();
    let view = if host == call.member.host {
        show_here(&call.app, image.0)
    } else if let Some(host) = state.members.get(&host) {
        remote::ask(&call.member, host, ShowImageHere { id: image.to_string() }).await
    } else {
        return Answer::Silent;
    };
    match view.map(|view| view.state) {
        Ok(ImageState::Uploading) => Answer::Converting { done_bytes: 0, total_bytes: 0 },
        Ok(ImageState::Converting { done_bytes, total_bytes }) => Answer::Converting { done_bytes, total_bytes },
        Ok(ImageState::Ready { size_bytes, .. }) => Answer::Converted { size_bytes },
        Ok(ImageState::Failed { error }) => Answer::Failed(error.message),
        Err(error) if error.error == ErrorCode::NotFound => Answer::Unknown,
        Err(_) => Answer::Silent,
    }
}

/// Lets a request bring an image, or the rest of one. [`received_here`] follows.
pub async fn receive_here(app: &App, id: Uuid, part: Part) -> Result<Turn<Staged>, ApiError> {
    let begin = || {
        app.storage.check().map_err(|away| ApiError::new(ErrorCode::Refused, away.to_string()))?;
        Staged::begin(app.images.clone(), id, &app.config.name)
    };
    app.unfinished_images.turn(&id.to_string(), part, begin).await
}

/// The image is whole: its conversion begins.
pub fn received_here(
    app: &App,
    id: Uuid,
    whole: Turn<Staged>,
    configuration: Option<String>,
) -> Result<ImageView, ApiError> {
    whole.finish(|staged| {
        staged.convert(configuration);
        Ok(())
    })?;
    show_here(app, id)
}

pub fn show_here(app: &App, id: Uuid) -> Result<ImageView, ApiError> {
    let state = app.images.state(id).ok_or_else(|| {
        ApiError::new(ErrorCode::NotFound, format!("there is no uploaded image {id} on this host"))
            .hint("upload it again")
    })?;
    Ok(ImageView { id, host: app.config.name.clone(), job: None, state })
}

pub async fn adopt_here(app: &App, adopt: Adopt) -> Result<(), ApiError> {
    let replica = files::replica(&app.vm_state(adopt.vm), adopt.disk);
    let images = app.images.clone();
    tokio::task::spawn_blocking(move || images.adopt(adopt.image, adopt.size_bytes, &replica))
        .await
        .map_err(|error| internal("importing an image", &error))?
}

/// Deletes an image that no VM will use.
pub async fn discard_here(app: &App, id: Uuid) -> Result<(), ApiError> {
    let images = app.images.clone();
    // Large files take a while to delete. Other tasks must not wait for that.
    let discarded = tokio::task::spawn_blocking(move || images.discard(id)).await;
    discarded.map_err(|error| internal("removing an image", &error))
}

/// Has the home host adopt the image.
pub async fn adopt(
    call: &Call,
    home: &PoolMember,
    vm: VmId,
    disk: usize,
    image: Uuid,
    size_bytes: u64,
) -> Result<(), ApiError> {
    let adopt = Adopt { vm, disk, image, size_bytes };
    if home.id == call.member.host {
        return adopt_here(&call.app, adopt).await;
    }
    remote::ask(&call.member, home, AdoptImage { image: adopt }).await
}
