//! Requests and answers that are streams: uploads, exported snapshots, files for supporters, and a guest's serial line and screen. They are carried to the
//! host that they are about.

use std::future::pending;
use std::net::SocketAddr;
use std::sync::Arc;

use axum::Json;
use axum::body::Body;
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use ev_api::route::Route;
use ev_api::routes::{
    DownloadBackupFiles, DownloadDiagnostics, DownloadExport, OpenConsole, OpenScreen, UploadImage, UploadLibraryFile,
};
use ev_api::{ApiError, ErrorCode, client};
use ev_core::access::{Action, Scope};
use ev_core::ids::VmId;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

use super::answer::Instead;
use super::upload::{part, pour};
use super::{auth, download, socket};
use crate::between_hosts::{
    ContinueImageHere, DownloadBackupFilesHere, DownloadDiagnosticsHere, DownloadExportHere, Offset, OpenConsoleHere,
    OpenScreenHere, UploadImageHere,
};
use crate::between_sites::{ReadChanges, ReadChangesHere};
use crate::errors::internal;
use crate::ops::backups;
use crate::ops::sites;
use crate::ops::transfer::{exports, images, library};
use crate::ops::vm::{console, screen};
use crate::ops::{Call, diagnostics, resolve};
use crate::remote;

/// Sends the request on as `on`, a request of another route.
async fn carry<R: Route>(call: &Call, to: SocketAddr, on: R, mut request: Request) -> Result<Response, Instead> {
    let what = "making the address of a request";
    let (key, query, _) = on.parts();
    let path = client::address::<R>(&key, &query).map_err(|error| internal(what, &error))?.parse();
    *request.uri_mut() = path.map_err(|error| internal(what, &error))?;
    Ok(remote::forward(&call.member, to, request).await?)
}

/// Carries out an upload. Stops it if the caller loses the role for it meanwhile.
async fn while_allowed<T, E: From<ApiError>>(
    call: &Call,
    action: Action,
    upload: impl Future<Output = Result<T, E>>,
) -> Result<T, E> {
    tokio::select! {
        result = upload => result,
        () = auth::has_lost_role(call.clone(), action, Scope::Pool) => {
            let message = "the upload was stopped, because you or your token may no longer send files to this pool";
            let hint = "ask an administrator for the role, then continue the upload";
            Err(ApiError::new(ErrorCode::Forbidden, message).hint(hint).into())
        }
    }
}

pub async fn image(call: Call, asked: UploadImage, request: Request) -> Result<Response, Instead> {
    let UploadImage { id, to } = asked;
    let host = images::host_for(&call, &to)?;
    let api = remote::api_of(&host)?;
    let upload = async {
        match (to.offset.unwrap_or(0), to.configuration.clone()) {
            (0, None) => carry(&call, api, UploadImageHere { id }, request).await,
            (offset, configuration) => {
                carry(&call, api, ContinueImageHere { id, from: Offset { offset, configuration } }, request).await
            }
        }
    };
    let answer = while_allowed(&call, UploadImage::ROW.action, upload).await?;
    Ok(Json(images::begin_job(&call, &host, &to.name, remote::json(answer).await?).await).into_response())
}

pub async fn image_here(call: Call, asked: UploadImageHere, request: Request) -> Result<Response, Instead> {
    take_image(&call, &asked.id, Offset { offset: 0, configuration: None }, request).await
}

pub async fn rest_of_image_here(call: Call, asked: ContinueImageHere, request: Request) -> Result<Response, Instead> {
    take_image(&call, &asked.id, asked.from, request).await
}

async fn take_image(call: &Call, id: &str, from: Offset, request: Request) -> Result<Response, Instead> {
    let (id, body) = (resolve::uuid(id)?, request.into_body());
    let begun = images::receive_here(&call.app, id, part(Some(from.offset).filter(|offset| *offset > 0), &body)).await;
    let whole = pour(body, begun).await?;
    Ok(Json(images::received_here(&call.app, id, whole, from.configuration)?).into_response())
}

pub async fn library_file(call: Call, asked: UploadLibraryFile, request: Request) -> Result<Response, Instead> {
    let (UploadLibraryFile { hash, file }, body) = (asked, request.into_body());
    let begun = library::receive(&call, &hash, &file.name, part(file.offset, &body)).await;
    let whole = while_allowed(&call, UploadLibraryFile::ROW.action, pour(body, begun)).await?;
    Ok(Json(library::received(whole, hash, file.name).await?).into_response())
}

pub async fn export(call: Call, asked: DownloadExport, request: Request) -> Result<Response, Instead> {
    let (host, key) = exports::find(&call, &asked.key)?;
    carry(&call, remote::api_of(&host)?, DownloadExportHere { key }, request).await
}

pub async fn export_here(call: Call, asked: DownloadExportHere, request: Request) -> Result<Response, Instead> {
    let (app, key) = (Arc::clone(&call.app), asked.key.clone());
    let found = tokio::task::spawn_blocking(move || app.exports.packed(&key)).await;
    let packed = found.map_err(|error| internal("reading an exported snapshot", &error))??;
    Ok(download::answer(&packed, &asked.key, request.headers())?)
}

pub async fn backup_files(call: Call, asked: DownloadBackupFiles, request: Request) -> Result<Response, Instead> {
    let host = backups::restore::host_with_files(&call, &asked.job)?;
    carry(&call, remote::api_of(&host)?, DownloadBackupFilesHere { job: asked.job }, request).await
}

pub async fn backup_files_here(call: Call, asked: DownloadBackupFilesHere, _: Request) -> Result<Response, Instead> {
    let (file, size_bytes) = backups::here::tar(&call.app, &asked.job).await?;
    let size = size_bytes.to_string();
    let headers = [
        (header::CONTENT_TYPE, "application/x-tar"),
        (header::CONTENT_LENGTH, size.as_str()),
        (header::CACHE_CONTROL, "no-store"),
    ];
    Ok((headers, Body::new(ev_api::upload::body(file, |_| ()))).into_response())
}

pub async fn diagnostics_of(call: Call, asked: DownloadDiagnostics, request: Request) -> Result<Response, Instead> {
    let DownloadDiagnostics { member, which } = asked;
    let state = call.state();
    if let Ok(host) = resolve::host(&state, &member) {
        return carry(&call, remote::api_of(host)?, DownloadDiagnosticsHere { which }, request).await;
    }
    let server = resolve::quorum_server(&state, &member)?;
    Ok(file(diagnostics::of_quorum_server(&call, server).await?))
}

pub async fn diagnostics_here(call: Call, asked: DownloadDiagnosticsHere, _: Request) -> Result<Response, Instead> {
    Ok(file(diagnostics::here(&call, asked.which).await?))
}

fn file(content: Vec<u8>) -> Response {
    ([(header::CONTENT_TYPE, "application/zstd"), (header::CACHE_CONTROL, "no-store")], content).into_response()
}

pub async fn console(call: Call, asked: OpenConsole, request: Request) -> Result<Response, Instead> {
    connect::<OpenConsoleHere>(call, &asked.vm, request).await
}

pub async fn screen(call: Call, asked: OpenScreen, request: Request) -> Result<Response, Instead> {
    connect::<OpenScreenHere>(call, &asked.vm, request).await
}

/// Joins the client with the host that runs the VM.
async fn connect<Here: Route>(call: Call, vm: &str, request: Request) -> Result<Response, Instead> {
    let (vm, host) = console::host_of(&call, vm)?;
    let stream = remote::open::<Here>(&call.member, host, &vm.to_string()).await?;
    let lost_right = auth::has_lost_right(call.clone(), OpenConsole::ROW.action, Scope::Vm(vm));
    let silence = remote::silence_of(&call.member, host);
    let over = async move {
        tokio::select! {
            () = lost_right => {}
            () = silence => {}
        }
    };
    if !socket::is_asked_for(&request) {
        return Ok(join(request, stream, over));
    }
    // Who works in a console for hours, such as to install a system, does not have to give the password again.
    let note = move || {
        if let Some(hash) = &call.session {
            auth::note_session_use(Arc::clone(&call.member), hash.clone());
        }
    };
    socket::join(request, stream, note, over).await
}

pub async fn changes(call: Call, asked: ReadChanges, request: Request) -> Result<Response, Instead> {
    let host = sites::serve::host_of(&call, &asked.key)?;
    let stream = remote::open::<ReadChangesHere>(&call.member, host, &asked.key).await?;
    Ok(join(request, stream, sites::serve::has_lost_right(call, asked.key)))
}

pub async fn changes_here(call: Call, asked: ReadChangesHere, request: Request) -> Result<Response, Instead> {
    Ok(join(request, sites::serve::changes_here(&call, &asked.key)?, pending()))
}

pub async fn console_here(call: Call, asked: OpenConsoleHere, request: Request) -> Result<Response, Instead> {
    let serial = console::serial_here(&call.app, VmId(resolve::uuid(&asked.vm)?))?;
    Ok(join(request, serial, pending()))
}

pub async fn screen_here(call: Call, asked: OpenScreenHere, request: Request) -> Result<Response, Instead> {
    let vm = VmId(resolve::uuid(&asked.vm)?);
    let qemu = console::screen_here(&call.app, vm)?;
    Ok(join(request, screen::relay(call, vm, qemu), pending()))
}

/// Joins a byte stream with the client that has sent the request. They are cut off when `ended` is ready.
fn join(
    mut request: Request,
    mut stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
    ended: impl Future<Output = ()> + Send + 'static,
) -> Response {
    let upgrade = hyper::upgrade::on(&mut request);
    tokio::spawn(async move {
        let Ok(mut client) = upgrade.await.map(TokioIo::new) else { return };
        tokio::select! {
            _ = tokio::io::copy_bidirectional(&mut client, &mut stream) => {}
            () = ended => {}
        }
    });
    let headers = [(header::CONNECTION, "upgrade"), (header::UPGRADE, "evenkeel-stream")];
    (StatusCode::SWITCHING_PROTOCOLS, headers).into_response()
}
