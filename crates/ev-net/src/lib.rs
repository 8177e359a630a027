//! Connects guests with networks:
//!
//! - `links`, `ports` and `keep_out` set up bridges, their uplinks, and tunnels between hosts.
//! - `tap`, `pump`, `gate` and `hold` carry frames between QEMU and a bridge, and decide when a frame may leave.
//! - `private`, `packet_socket` and `frame` let a guest leave checksums and the cutting of TCP segments to the host.
//! - `learned`, `announce` and `forwarding` tell the network where a guest is after a move or a takeover.
//! - `link_watch`, `arp` and `ping` check whether links work and addresses answer.
//! - `trial` finds out which interfaces the kernel supports.

#![warn(missing_docs)]

pub mod announce;
pub mod arp;
mod dump;
mod forwarding;
mod frame;
pub mod gate;
pub mod hold;
mod keep_out;
mod learned;
pub mod link_watch;
pub mod links;
mod name;
mod packet_socket;
mod ping;
pub mod ports;
mod private;
pub mod pump;
pub mod tap;
pub mod trial;

pub use announce::announce;
pub use frame::OFFLOAD_BYTES;
pub use gate::{FrameGate, OpenGate};
pub use hold::{AddedDelay, Direction, OutputHold, Passing, Waiting, WaitingClients};
pub use learned::LEARNED_MAX;
pub use link_watch::{LinkState, LinkWatch, WatchedLink};
pub use links::{Links, LinksError, has_address};
pub use packet_socket::PacketSocket;
pub use ping::Ping;
pub use ports::{FoundPort, TUNNEL_PORT, TunnelEnd};
pub use private::{PrivateNetwork, on_own_thread};
pub use pump::{Continued, NicPump, NicPumpSpec, PumpCounters, QemuEnd};
pub use tap::{Tap, TapError};
