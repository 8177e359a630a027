//! Bodies of requests on their way to a disk, without holding up the daemon's few threads.

use axum::body::{Body, Bytes, HttpBody};
use ev_api::{ApiError, ErrorCode};
use http_body_util::BodyExt;
use tokio::sync::mpsc;

use crate::errors::internal;
use crate::stores::unfinished::Turn;
use crate::stores::uploads::{Part, Sink};

/// Chunks that wait for the disk; then the network waits.
const CHUNKS_WAITING_MAX: usize = 8;
/// Before an upload is refused, a rest of this length is read. Many clients read the answer only after they have sent everything.
const REST_BYTES_MAX: u64 = 16 << 20;

/// The part of a file that the body is.
pub fn part(offset: Option<u64>, body: &Body) -> Part {
    Part { offset: offset.unwrap_or_default(), length_bytes: body.size_hint().exact() }
}

/// Writes the whole body into an upload on a thread where waiting for a disk is allowed, and gives the upload back.
///
/// # Errors
/// The connection broke before the end, a newer request continues the upload, or the upload is refused. It can have been refused already.
pub async fn pour<S: Sink>(mut body: Body, upload: Result<Turn<S>, ApiError>) -> Result<Turn<S>, ApiError> {
    let mut turn = match upload {
        Ok(turn) => turn,
        Err(refusal) => return Err(after_rest(body, refusal).await),
    };
    let (chunks, mut queue) = mpsc::channel::<Bytes>(CHUNKS_WAITING_MAX);
    let is_over = turn.is_over();
    tokio::pin!(is_over);
    let writer = tokio::task::spawn_blocking(move || {
        while let Some(chunk) = queue.blocking_recv() {
            turn.write(&chunk)?;
        }
        Ok(turn)
    });
    let mut broken = None;
    loop {
        let frame = tokio::select! {
            frame = body.frame() => frame,
            () = &mut is_over => {
                broken = Some(ApiError::new(ErrorCode::Conflict, "a newer request continues this upload"));
                break;
            }
        };
        match frame {
            Some(Ok(frame)) => {
                if let Ok(chunk) = frame.into_data()
                    && chunks.send(chunk).await.is_err()
                {
                    // The writer gave up; its error is the answer.
                    break;
                }
            }
            Some(Err(error)) => {
                let message = format!("the upload broke off: {error}");
                broken = Some(ApiError::new(ErrorCode::TimedOut, message).hint("continue it, or send the file again"));
                break;
            }
            None => break,
        }
    }
    drop(chunks);
    match writer.await.map_err(|error| internal("writing an upload", &error))? {
        Ok(turn) => broken.map_or(Ok(turn), Err),
        Err(refusal) => Err(after_rest(body, refusal).await),
    }
}

/// Gives the refusal back when the client can read it.
async fn after_rest(mut body: Body, refusal: ApiError) -> ApiError {
    if body.size_hint().upper().is_some_and(|rest| rest <= REST_BYTES_MAX) {
        while let Some(Ok(_)) = body.frame().await {}
    }
    refusal
}
