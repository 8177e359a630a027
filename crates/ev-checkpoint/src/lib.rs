//! Checkpoints on their way: memory and device state of the active host's guest become the image that the standby could go on from.
//!
//! ```text
//!   active host                                                          standby
//!   EpochBuffer ─► Shipper: differences against what ══ memory stream ══► Receiver: whole epochs, checked ─► Staged
//!                  the standby has (SentPages), packed where that pays                                       │ decided
//!                                                                                                            ▼
//!                                                                  Image (memory of the waiting QEMU) ◄── Applier
//!   ev_engines::checkpoint::Primary ◄═════════════ lane: Begin, Clock, Confirm ═════════════► ev_engines::checkpoint::Standby
//! ```
//! Two streams, both TLS: megabytes of memory must not delay the lane, on which each side shows that it lives.
//! Threads that block carry the memory; decisions are `ev_engines::checkpoint`'s, and `ev-am` brings the two together.

mod check;
mod entry;
mod fitted;
mod image;
mod lane;
mod packing;
mod receive;
mod sent;
mod ship;
mod stream;
#[cfg(test)]
mod tests;
mod wire;

pub use fitted::{BlockMissing, Fitted};
pub use image::{Applier, ApplyError, Image, ImageError, ImageMemory};
pub use lane::{LANE, LaneMessage, MemoryShape};
pub use receive::{ReceiveError, Receiver, Staged, StagedNotice, receive_and_apply};
pub use ship::{ShipCounters, ShipError, ShipNotice, Shipper};
pub use stream::{Cut, MemoryStream};
