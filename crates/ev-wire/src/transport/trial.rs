//! Tries whether a path to a member carries a real connection and large packets. Heartbeats show neither.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use ev_types::ids::PoolId;
use ev_types::troubles::PathFault;
use rustls::ClientConfig;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use crate::frame::{Frame, FrameKind};
use crate::identity::server_name;
use crate::stream::{read_frame, write_frame};

/// For the connection, and then for the answer. TCP repeats a lost packet twice within this time.
const TIME_MAX: Duration = Duration::from_millis(1_500);
/// Fills a frame of the largest usual size, 9,000 bytes.
const FILLER_BYTES: usize = 12 << 10;

/// Keeps its connection from one trial to the next.
#[derive(Debug)]
pub struct PathTrial {
    address: SocketAddr,
    stream: Option<TlsStream<TcpStream>>,
}

impl PathTrial {
    /// `address`: a peer port.
    #[must_use]
    pub fn to(address: SocketAddr) -> Self {
        Self { address, stream: None }
    }

    /// # Errors
    /// The fault of the path. `None`: the other side has ended the connection, which says nothing about the path.
    pub async fn run(&mut self, config: Arc<ClientConfig>, pool: PoolId) -> Result<(), Option<PathFault>> {
        let stream = match self.stream.take() {
            Some(stream) => stream,
            None => {
                let tcp = timeout(TIME_MAX, TcpStream::connect(self.address)).await.ok().and_then(Result::ok);
                let tcp = tcp.ok_or(PathFault::NoConnection { port: self.address.port() })?;
                tcp.set_nodelay(true).map_err(|_| None)?;
                // The packets that open a connection are small. Those of the handshake can be large.
                let secured = timeout(TIME_MAX, TlsConnector::from(config).connect(server_name(pool), tcp)).await;
                secured.map_err(|_| PathFault::LargePackets)?.map_err(|_| None)?
            }
        };
        let answered = timeout(TIME_MAX, exchange(stream)).await.map_err(|_| PathFault::LargePackets)?;
        self.stream = Some(answered.ok_or(None)?);
        Ok(())
    }
}

async fn exchange(mut stream: TlsStream<TcpStream>) -> Option<TlsStream<TcpStream>> {
    write_frame(&mut stream, &Frame { kind: FrameKind::FILLER, body: vec![0; FILLER_BYTES] }).await.ok()?;
    write_frame(&mut stream, &Frame::empty(FrameKind::PING)).await.ok()?;
    (read_frame(&mut stream).await.ok()??.kind == FrameKind::PONG).then_some(stream)
}
