//! HTTP/2: a browser opens at most six connections to a host for all its tabs, and each tab keeps a request open. Here they share one connection.

use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use axum::Router;
use axum::body::{Body, Bytes};
use axum::extract::Request;
use axum::http::{HeaderValue, header};
use axum::middleware::{Next, from_fn};
use hyper::body::{Frame, SizeHint};
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::sync::watch;

/// What a client and this host call the protocol in the TLS handshake.
pub const NAME: &[u8] = b"h2";
/// Most requests at once over one connection.
const REQUESTS_MAX: u32 = 50;
/// An upload that waits for a disk takes this much of the connection's 1 MiB. The rest is for requests of other tabs.
const STREAM_WINDOW_BYTES: u32 = 256 << 10;
/// A connection ends after this time in which nobody waited for this host.
const UNUSED_MAX: Duration = Duration::from_secs(15);

/// Serves a connection until it ends, or until nobody uses it.
pub async fn serve(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, router: Router) -> hyper::Result<()> {
    let work = Arc::new(watch::Sender::new(0));
    let mut running = work.subscribe();
    let router = router.layer(from_fn(move |request, next| answer(Arc::clone(&work), request, next)));
    let mut connection = pin!(
        hyper::server::conn::http2::Builder::new(TokioExecutor::new())
            .timer(TokioTimer::new())
            .max_concurrent_streams(REQUESTS_MAX)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .serve_connection(TokioIo::new(stream), TowerToHyperService::new(router))
    );
    tokio::select! {
        end = connection.as_mut() => return end,
        () = unused(&mut running) => connection.as_mut().graceful_shutdown(),
    }
    // A request can have been on its way.
    tokio::select! {
        end = connection => end,
        () = unused(&mut running) => Ok(()),
    }
}

/// Returns when this host has had nothing to do for a while.
async fn unused(running: &mut watch::Receiver<usize>) {
    // Work that is done and begun again at once counts, too.
    while running.wait_for(|running| *running == 0).await.is_ok() {
        if tokio::time::timeout(UNUSED_MAX, running.changed()).await.is_err() {
            return;
        }
    }
}

async fn answer(work: Arc<watch::Sender<usize>>, mut request: Request, next: Next) -> axum::response::Response {
    let running = Running::new(&work);
    // HTTP/2 names the host in the address of the request, and HTTP/1.1 in a header.
    if let Some(Ok(host)) = request.uri().authority().map(|host| HeaderValue::from_str(host.as_str())) {
        request.headers_mut().insert(header::HOST, host);
    }
    let response = super::unread::answer_after_body(request, next).await;
    response.map(|body| Body::new(Counted { body, work, running: Some(running) }))
}

/// Counts as long as a client waits for this host.
struct Running(Arc<watch::Sender<usize>>);

impl Running {
    fn new(work: &Arc<watch::Sender<usize>>) -> Self {
        work.send_modify(|running| *running += 1);
        Self(Arc::clone(work))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.send_modify(|running| *running -= 1);
    }
}

/// An answer. While its client does not take what is ready, nobody asks it for more, and it does not count.
struct Counted {
    body: Body,
    work: Arc<watch::Sender<usize>>,
    running: Option<Running>,
}

impl hyper::body::Body for Counted {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let this = &mut *self;
        this.running.get_or_insert_with(|| Running::new(&this.work));
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        this.running = None;
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

#[cfg(test)]
mod tests {
    use axum::http::HeaderMap;
    use axum::routing::get;
    use futures::future::join_all;
    use http_body_util::{BodyExt, Empty};
    use hyper::client::conn::http2::{SendRequest, handshake};
    use tokio::sync::Barrier;
    use tokio::task::JoinHandle;
    use tokio::time::Instant;

    use super::*;

    type Client = SendRequest<Empty<Bytes>>;

    /// A client of a router, and the server's end of the connection.
    async fn connect(router: Router) -> (Client, JoinHandle<hyper::Result<()>>) {
        let (client, server) = tokio::io::duplex(64 << 10);
        let server = tokio::spawn(serve(server, router));
        let (client, connection) = handshake(TokioExecutor::new(), TokioIo::new(client)).await.unwrap();
        tokio::spawn(connection);
        (client, server)
    }

    fn ask(
        client: &mut Client,
        path: &str,
    ) -> impl Future<Output = hyper::Result<hyper::Response<hyper::body::Incoming>>> + use<> {
        client.send_request(Request::get(format!("https://h1:7411{path}")).body(Empty::new()).unwrap())
    }

    #[tokio::test]
    async fn forty_requests_wait_over_one_connection_and_each_names_its_host() {
        let all = Arc::new(Barrier::new(40));
        let meet = async move |headers: HeaderMap| {
            all.wait().await;
            headers[header::HOST].to_str().unwrap().to_owned()
        };
        let (mut client, _server) = connect(Router::new().route("/", get(meet))).await;
        let answers: Vec<_> = (0..40).map(|_| ask(&mut client, "/")).collect();
        for answer in join_all(answers).await {
            assert_eq!(answer.unwrap().collect().await.unwrap().to_bytes(), "h1:7411");
        }
    }

    #[tokio::test(start_paused = true)]
    async fn a_connection_ends_within_30_s_once_nobody_uses_it() {
        let slow = async || tokio::time::sleep(Duration::from_secs(100)).await;
        let endless = async || {
            Body::from_stream(futures::stream::repeat(Ok::<_, std::convert::Infallible>(Bytes::from_static(
                &[0; 4096],
            ))))
        };
        let (mut client, server) =
            connect(Router::new().route("/slow", get(slow)).route("/endless", get(endless))).await;
        // Whoever waits for an answer uses it.
        ask(&mut client, "/slow").await.unwrap().collect().await.unwrap();
        // Whoever does not take an answer does not.
        let _left_alone = ask(&mut client, "/endless").await.unwrap();
        let start = Instant::now();
        server.await.unwrap().unwrap();
        assert!(start.elapsed() <= Duration::from_secs(30), "{:?}", start.elapsed());
    }
}
