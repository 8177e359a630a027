//! Sends heartbeats that fill the largest packet of a path. A switch can drop those alone, and a VM's streams consist of them.

use std::io;
use std::net::{IpAddr, SocketAddr, UdpSocket};

use ev_wire::heartbeat::{Heartbeat, HeartbeatKey};
use rustix::net::sockopt::{ip_mtu, ipv6_mtu};

/// The headers of IP and UDP together.
const HEADERS_V4_BYTES: usize = 28;
const HEADERS_V6_BYTES: usize = 48;
/// More than any jumbo frame. Loopback and `InfiniBand` would take 64 KiB.
const PACKET_BYTES_MAX: u16 = 16 << 10;

/// A socket of its own, so that large heartbeats never fill the send buffer of the small ones.
pub(super) struct LargeSender(UdpSocket);

impl LargeSender {
    pub(super) fn bind(own: IpAddr) -> io::Result<Self> {
        let socket = UdpSocket::bind((own, 0))?;
        socket.set_nonblocking(true)?;
        Ok(Self(socket))
    }

    pub(super) fn send(&self, heartbeat: &Heartbeat, key: &HeartbeatKey, target: SocketAddr) -> io::Result<()> {
        // Linux tells the MTU of the route that it has found when the socket was last connected.
        self.0.connect(target)?;
        let (mtu, headers) = match target {
            SocketAddr::V4(_) => (ip_mtu(&self.0)?, HEADERS_V4_BYTES),
            SocketAddr::V6(_) => (ipv6_mtu(&self.0)?, HEADERS_V6_BYTES),
        };
        let packet = usize::from(u16::try_from(mtu).unwrap_or(u16::MAX).min(PACKET_BYTES_MAX));
        self.0.send(&heartbeat.encode_large(key, packet.saturating_sub(headers))).map(drop)
    }
}
