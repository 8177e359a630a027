//! Reads the rest of a request before its early answer leaves, such as a refusal.
//!
//! curl 7.88 ends its body too soon when it sees a refusal. HTTP/2 then resets the stream, and curl drops the refusal's text.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::middleware::Next;
use axum::response::Response;
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};
use tokio::sync::oneshot;

/// A longer body, or one of unknown length, is an upload. Its stream is reset, so that the client stops sending.
const BYTES_MAX: u64 = 1 << 20;
/// The stream of a client that is slower is reset.
const TIME_MAX: Duration = Duration::from_secs(2);

/// Holds the answer back until the end of a short body that the route has dropped.
pub async fn answer_after_body(request: Request, next: Next) -> Response {
    if request.body().size_hint().exact().is_none_or(|bytes| bytes > BYTES_MAX) {
        return next.run(request).await;
    }
    let (back, mut dropped) = oneshot::channel();
    let response = next.run(request.map(|body| Body::new(Lent { body, back: Some(back) }))).await;
    if let Ok(mut rest) = dropped.try_recv() {
        let discard = async { while let Some(Ok(_)) = rest.frame().await {} };
        let _ = tokio::time::timeout(TIME_MAX, discard).await;
    }
    response
}

/// A body that returns its unread rest when it is dropped.
struct Lent {
    body: Body,
    back: Option<oneshot::Sender<Body>>,
}

impl Drop for Lent {
    fn drop(&mut self) {
        if let Some(back) = self.back.take().filter(|_| !self.body.is_end_stream()) {
            drop(back.send(std::mem::take(&mut self.body)));
        }
    }
}

impl hyper::body::Body for Lent {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.body).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
