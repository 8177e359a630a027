//! Finds out how a machine is connected, for `ev setup` and the daemons (ADR 76).
//!
//! - `interfaces` reads and changes this machine's interfaces.
//! - `discovery` asks on each interface which machines are there, and answers such questions.
//! - `bridge` writes the commands that move a host's address to a bridge.
//! - `nut` reads the configuration of Network UPS Tools, and finds a UPS on USB.
//! - `proposal` decides how a host uses each interface. It does no I/O.

pub mod bridge;
pub mod discovery;
pub mod interfaces;
pub mod nut;
pub mod proposal;

/// Most private links of a host.
pub const PRIVATE_LINKS_MAX: usize = 4;
