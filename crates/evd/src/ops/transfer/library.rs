//! The pool's library: uploaded to the pool master; other hosts fetch what their VMs need by hash.

use std::collections::BTreeMap;

use ev_api::library::{LibraryView, UploadView};
use ev_api::{ApiError, ErrorCode};
use ev_core::pool::PoolState;
use ev_core::vm::{LibraryFile, Vm};

use crate::errors::{internal, refuse};
use crate::ops::Call;
use crate::stores::library::upload::{Upload, refused};
use crate::stores::unfinished::Turn;
use crate::stores::uploads::{Part, UploadRoom, check_file_name};

fn known(state: &PoolState) -> BTreeMap<String, LibraryView> {
    let files = state.vms.values().flat_map(Vm::library_files);
    files.map(|file| (file.blake3.clone(), view(file))).collect()
}

pub fn view(file: &LibraryFile) -> LibraryView {
    LibraryView { name: file.name.clone(), blake3: file.blake3.clone(), size_bytes: file.size_bytes }
}

pub fn list(call: &Call) -> Result<Vec<LibraryView>, ApiError> {
    Ok(known(&call.state()).into_values().collect())
}

pub fn show(call: &Call, hash: &str) -> Result<LibraryView, ApiError> {
    let path = call.app.library.path(hash).map_err(refused)?;
    let Ok(metadata) = std::fs::metadata(path) else {
        return refuse(ErrorCode::NotFound, format!("there is no file {hash} in the library"), "upload it");
    };
    let nameless = || LibraryView { name: hash.to_owned(), blake3: hash.to_owned(), size_bytes: metadata.len() };
    let file = known(&call.state()).remove(hash).unwrap_or_else(nameless);
    if file.size_bytes != metadata.len() {
        return refuse(
            ErrorCode::NotFound,
            format!("the library's copy of {} is damaged", file.name),
            "upload it again",
        );
    }
    Ok(file)
}

/// How much of a file has arrived.
pub fn show_upload(call: &Call, hash: &str) -> UploadView {
    // In this order: an upload that ends in between is complete.
    let upload = call.app.unfinished_files.view(hash);
    if show(call, hash).is_ok() { UploadView::Complete } else { upload }
}

/// Lets a request bring a file, or the rest of one. [`received`] follows.
pub async fn receive(call: &Call, hash: &str, name: &str, part: Part) -> Result<Turn<Upload>, ApiError> {
    check_file_name(name)?;
    let begin = || {
        let incoming = call.app.library.receive(hash).map_err(refused)?;
        Ok(Upload { incoming, room: UploadRoom::on(&call.app.config.name) })
    };
    call.app.unfinished_files.turn(hash, part, begin).await
}

/// The file is whole. It is kept if it has the hash that was said.
pub async fn received(whole: Turn<Upload>, hash: String, name: String) -> Result<LibraryView, ApiError> {
    let finish = || whole.finish(|upload| upload.incoming.finish().map_err(refused));
    let finished = tokio::task::spawn_blocking(finish).await;
    let size_bytes = finished.map_err(|error| internal("keeping a file", &error))??;
    Ok(LibraryView { name, blake3: hash, size_bytes })
}
