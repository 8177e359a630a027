//! Reads the rest of a request that was answered early, such as a refused one.
//!
//! Otherwise HTTP/2 resets the stream. That is allowed, but curl 7.88 then drops the answer that it has received.

use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::Duration;

use axum::body::{Body, Bytes};
use http_body_util::BodyExt;
use hyper::body::{Body as _, Frame, SizeHint};

/// A longer body, or one of unknown length, is an upload. Its stream is reset, so that the client stops sending.
const BYTES_MAX: u64 = 1 << 20;
/// The stream of a client that is slower is reset.
const TIME_MAX: Duration = Duration::from_secs(2);

/// The same body. If it is short and is dropped before its end, a task reads the rest and discards it.
pub fn read_to_end(body: Body) -> Body {
    let is_short = body.size_hint().exact().is_some_and(|bytes| bytes <= BYTES_MAX);
    if is_short { Body::new(ReadToEnd(body)) } else { body }
}

struct ReadToEnd(Body);

impl Drop for ReadToEnd {
    fn drop(&mut self) {
        let mut rest = std::mem::take(&mut self.0);
        if let (false, Ok(runtime)) = (rest.is_end_stream(), tokio::runtime::Handle::try_current()) {
            let discard = async move { while let Some(Ok(_)) = rest.frame().await {} };
            runtime.spawn(async { tokio::time::timeout(TIME_MAX, discard).await });
        }
    }
}

impl hyper::body::Body for ReadToEnd {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        Pin::new(&mut self.0).poll_frame(context)
    }

    fn is_end_stream(&self) -> bool {
        self.0.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.0.size_hint()
    }
}
